import Primitives
import Testing

@testable import HTTP

@Suite("HTTP/1.1 request bodies")
struct HTTPBodyTests {
    private func head(_ header: String) throws -> HTTPRequestHead {
        var parser = HTTPRequestParser()
        let bytes = ascii("POST / HTTP/1.1\r\nHost: a\r\n\(header)\r\n\r\n")
        return try #require(try bytes.withUnsafeBytes { try parser.parse($0) })
    }

    /// Reads `text` in pieces of `step` bytes; returns the body and what is left for the next request.
    private func read(
        _ text: String,
        _ header: String = "Transfer-Encoding: chunked",
        limit: Int = 100,
        step: Int = .max
    ) throws -> (body: String, rest: String)? {
        var reader = HTTPBodyReader(try head(header), limit: limit)
        let bytes = ascii(text)
        var done = 0
        var end = 0
        while end < bytes.count {
            end = step > bytes.count - end ? bytes.count : end + step
            var consumed = 0
            let body = try bytes[done..<end].withUnsafeBytes { raw in
                Result { () throws(HTTPError) in try reader.read(raw, consumed: &consumed) }
            }.get()
            done += consumed
            if let body {
                return (String(decoding: body, as: UTF8.self), String(decoding: bytes[done...], as: UTF8.self))
            }
        }
        return nil
    }

    private func error(_ text: String, limit: Int = 100) -> HTTPError? {
        do {
            _ = try read(text, limit: limit)
            return nil
        } catch {
            return error as? HTTPError
        }
    }

    @Test("chunks form one body however reads are split, without extensions, trailers or the next request")
    func chunks() throws {
        let text =
            "4\r\nWiki\r\n0005;a=b;c=\"d e\"\r\npedia\r\nB \r\n in\r\nchunks\r\n0\r\nExpires: 0\r\nX: y\r\n\r\nGET /"
        for step in 1...text.utf8.count {
            let found = try #require(try read(text, step: step), "\(step)")
            #expect(found.body == "Wikipedia in\r\nchunks", "\(step)")
            #expect("GET /".hasPrefix(found.rest), "\(step)")
        }
        #expect(try read(text)?.rest == "GET /")
    }

    @Test("a body of a given length is read when all of it is there")
    func lengths() throws {
        let found = try #require(try read("hello next", "Content-Length: 5"))
        #expect(found.body == "hello" && found.rest == " next")
        #expect(try read("hell", "Content-Length: 5") == nil)
        #expect(try read("x", "Content-Length: 0")?.rest == "x")
        #expect(HTTPBodyReader(try head("Content-Length: 5"), limit: 9).bytesNeeded == 5)
    }

    @Test(
        "ambiguous framing is refused",
        arguments: [
            "\r\n", "x\r\n", ";\r\n", "-1\r\n", "0x4\r\nWiki\r\n", "4\nWiki\r\n", "4\r\nWikiX", "4\r\nWiki\n0\r\n",
            "4\r\rWiki\r\n", "4;a\u{0}\r\nWiki\r\n", "0\r\n\r\r", "0\r\nX: \u{1}\r\n\r\n", "0000000000000000\r\n\r\n",
            "FFFFFFFFFFFFFFFF\r\n",
        ]
    )
    func malformed(text: String) {
        #expect(error(text) == .malformedChunk, "\(text.debugDescription)")
    }

    @Test("a body in chunks is bounded as a whole, before the chunk is read, and so are its extensions and trailers")
    func bounds() throws {
        #expect(try read("5\r\n12345\r\n5\r\n12345\r\n0\r\n\r\n", limit: 10)?.body == "1234512345")
        #expect(error("5\r\n12345\r\n6\r\n", limit: 10) == .bodyTooLarge(limit: 10))
        #expect(error("FFFFFFFFFFFFFFF\r\n") == .bodyTooLarge(limit: 100))
        #expect(HTTPError.bodyTooLarge(limit: 10).status == .contentTooLarge)
        let long = String(repeating: "x", count: HTTPBodyReader.overheadLimit + 1)
        #expect(error("1;\(long.prefix(16_384))") == nil)
        #expect(error(String(repeating: "1\r\na\r\n", count: 16)) == nil, "digits are counted for each chunk")
        #expect(error("1;\(long)") == .trailersTooLarge(limit: HTTPBodyReader.overheadLimit))
        #expect(error("0\r\n" + String(repeating: "a: b\r\n", count: 5000)) != nil)
    }
}
