import Primitives
import Testing

@testable import HTTP
@testable import WebSocket

@Suite("HTTP/1.1 request heads")
struct HTTPRequestTests {
    private func parse(_ text: String, headerLimit: Int = 64, byteLimit: Int = 8192) throws(HTTPError)
        -> HTTPRequestHead?
    {
        var parser = HTTPRequestParser(headerLimit: headerLimit, byteLimit: byteLimit)
        let bytes = ascii(text)
        return try bytes.withUnsafeBytes { raw in
            Result { () throws(HTTPError) in try parser.parse(raw) }
        }.get()
    }

    private func error(_ text: String, headerLimit: Int = 64, byteLimit: Int = 8192) -> HTTPError? {
        do throws(HTTPError) {
            _ = try parse(text, headerLimit: headerLimit, byteLimit: byteLimit)
            return nil
        } catch {
            return error
        }
    }

    private func get(_ lines: String...) -> String {
        (["GET / HTTP/1.1", "Host: a"] + lines).map { $0 + "\r\n" }.joined() + "\r\n"
    }

    @Test("method, path, query and headers are read")
    func basics() throws {
        let text =
            "POST /api/publish?a=1&b=x%20y+z HTTP/1.1\r\nHost: example.org\r\nX-Api-KEY:  secret \t\r\n"
            + "Content-Length: 42\r\nConnection: keep-alive, Upgrade\r\nConnection: foo\r\nEmpty:\r\n\r\nbody"
        let head = try #require(try parse(text))
        #expect(head.method == .post)
        #expect(try head.path() == "/api/publish")
        #expect(head.isPath("/api/publish") && !head.isPath("/api"))
        #expect(try head.queryValue("a") == ascii("1"))
        #expect(try head.queryValue("b") == ascii("x y z"))
        #expect(try head.queryValue("c") == nil)
        #expect(head.fields.text("x-api-key") == "secret")
        #expect(head.fields.text("empty") == "")
        #expect(head.fields.text("absent") == nil)
        #expect(head.fields.hasToken("upgrade", in: "connection") && head.fields.hasToken("FOO", in: "Connection"))
        #expect(!head.fields.hasToken("keep", in: "connection"))
        #expect(head.contentLength == 42)
        #expect(head.byteCount == text.utf8.count - 4)
        #expect(head.isKeepAlive && !head.expectsContinue)
        #expect(head.fields.count == 6)
        #expect(head.fields[0].name.elementsEqual(ascii("Host")))
    }

    @Test("a head reads the same however the reads are split")
    func splits() throws {
        let text = get("Upgrade: websocket", "Cookie: a=b; c=d")
        let bytes = ascii(text)
        for cut in 0..<bytes.count {
            var parser = HTTPRequestParser()
            #expect(try bytes[..<cut].withUnsafeBytes { try parser.parse($0) } == nil)
            let head = try #require(try bytes.withUnsafeBytes { try parser.parse($0) })
            #expect(head.fields.count == 3 && head.byteCount == bytes.count)
        }
        var drip = HTTPRequestParser()
        for count in 0..<bytes.count { #expect(try bytes[..<count].withUnsafeBytes { try drip.parse($0) } == nil) }
        #expect(try bytes.withUnsafeBytes { try drip.parse($0) } != nil)
    }

    @Test(
        "malformed heads get a 4xx or 5xx",
        arguments: [
            ("GET  / HTTP/1.1\r\nHost: a\r\n\r\n", HTTPError.unsupportedTarget),
            ("GET / HTTP/1.1 \r\nHost: a\r\n\r\n", .malformedStartLine),
            (" GET / HTTP/1.1\r\nHost: a\r\n\r\n", .malformedStartLine),
            ("GET /\r\n\r\n", .malformedStartLine),
            ("\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n", .malformedStartLine),
            ("G(T / HTTP/1.1\r\nHost: a\r\n\r\n", .malformedStartLine),
            ("GET /a b HTTP/1.1\r\nHost: a\r\n\r\n", .malformedStartLine),
            ("GET /#x HTTP/1.1\r\nHost: a\r\n\r\n", .malformedStartLine),
            ("GET /é HTTP/1.1\r\nHost: a\r\n\r\n", .malformedStartLine),
            ("GET * HTTP/1.1\r\nHost: a\r\n\r\n", .unsupportedTarget),
            ("GET ftp://a/ HTTP/1.1\r\nHost: a\r\n\r\n", .unsupportedTarget),
            ("GET http:///x HTTP/1.1\r\nHost: a\r\n\r\n", .malformedStartLine),
            ("CONNECT a:80 HTTP/1.1\r\nHost: a\r\n\r\n", .unsupportedTarget),
            ("GET / HTTP/2.0\r\nHost: a\r\n\r\n", .unsupportedVersion),
            ("GET / HTTP/1.2\r\nHost: a\r\n\r\n", .unsupportedVersion),
            ("GET / http/1.1\r\nHost: a\r\n\r\n", .malformedStartLine),
            ("GET / HTTP/1.1\r\n\r\n", .missingHost),
            ("GET / HTTP/1.1\r\nHost: a\r\nHost: a\r\n\r\n", .duplicateHost),
            ("GET / HTTP/1.1\nHost: a\n\n", .bareLineBreak),
            ("GET / HTTP/1.1\r\nHost: a\rX: b\r\n\r\n", .bareLineBreak),
            ("GET / HTTP/1.1\r\nHost: a\u{0}b\r\n\r\n", .controlCharacter),
            ("GET / HTTP/1.1\r\nHost: a\u{7F}\r\n\r\n", .controlCharacter),
            ("GET /\u{1B}[2J HTTP/1.1\r\nHost: a\r\n\r\n", .controlCharacter),
            ("\u{16}\u{3}\u{1}", .controlCharacter),
            ("GET / HTTP/1.1\r\nHost: a\r\nX: b\r\n c\r\n\r\n", .obsoleteFolding),
            ("GET / HTTP/1.1\r\n Host: a\r\n\r\n", .obsoleteFolding),
            ("GET / HTTP/1.1\r\nHost : a\r\n\r\n", .malformedHeader),
            ("GET / HTTP/1.1\r\nHost\r\n\r\n", .malformedHeader),
            ("GET / HTTP/1.1\r\n: a\r\n\r\n", .malformedHeader),
            ("GET / HTTP/1.1\r\nHost: a\r\nX\u{e9}: b\r\n\r\n", .malformedHeader),
            ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\nContent-Length: 5\r\n\r\n", .duplicateContentLength),
            ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5, 5\r\n\r\n", .invalidContentLength),
            ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: +5\r\n\r\n", .invalidContentLength),
            ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: -5\r\n\r\n", .invalidContentLength),
            ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0x5\r\n\r\n", .invalidContentLength),
            ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length:\r\n\r\n", .invalidContentLength),
            ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999999999999999\r\n\r\n", .invalidContentLength),
            ("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip, chunked\r\n\r\n", .transferEncoding),
            ("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding:\r\n\r\n", .invalidTransferEncoding),
            (
                "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n",
                .invalidTransferEncoding
            ),
            ("POST / HTTP/1.0\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n", .invalidTransferEncoding),
            (
                "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
                .lengthAndEncoding
            ),
            (
                "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nTransfer-Encoding: identity\r\n\r\n",
                .transferEncoding
            ),
            ("POST / HTTP/1.1\r\nHost: a\r\nExpect: 200-ok\r\n\r\n", .unsupportedExpectation),
        ]
    )
    func refusals(text: String, expected: HTTPError) {
        let found = error(text)
        #expect(found == expected, "\(text.debugDescription)")
        #expect((400..<600).contains(found?.status.rawValue ?? 0))
    }

    @Test("an absolute URL as the target reads like its path, as clients of proxies send it")
    func wholeURLs() throws {
        for (target, path, query) in [
            ("http://a.example:8000/ws?x=/1", "/ws", "x=/1"), ("HTTPS://a", "/", nil), ("ws://[::1]?q", "/", "q"),
            ("http://a//b", "//b", nil),
        ] as [(String, String, String?)] {
            let head = try #require(try parse("GET \(target) HTTP/1.1\r\nHost: other\r\n\r\n"), "\(target)")
            #expect(head.isPath(path), "\(target)")
            #expect(head.rawQuery.map { String(decoding: $0, as: UTF8.self) } == query, "\(target)")
        }
        #expect(try parse("OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n")?.isPath("*") == true)
    }

    @Test("a head keeps a short body that has arrived completely, and nothing of the next request")
    func shortBodies() throws {
        let head = get("Content-Length: 3")
        #expect(try parse(head + "abcGET")?.shortBody.map(Array.init) == ascii("abc"))
        #expect(try parse(get() + "GET")?.shortBody == [])
        let long = get("Content-Length: 5000") + String(repeating: "a", count: 5000)
        for text in [head + "ab", long, get("Transfer-Encoding: chunked") + "0\r\n\r\n"] {
            let parsed = try #require(try parse(text))
            #expect(parsed.shortBody == nil && parsed.shortBodyCount == 0)
        }
    }

    @Test("names of the same length and initial are told apart")
    func similarNames() throws {
        let fields = try #require(try parse(get("X-Api-Key: 1", "X-Real-IP: 2", "X-API-KEY: 3"))).fields
        let counts = ["x-api-key", "X-Real-ip", "x-missing", ""].map { HTTPFieldName.lend($0, to: fields.count(of:)) }
        #expect(counts == [2, 1, 0, 0])
        #expect(fields.only("x-api-key") == nil && fields.only("x-real-ip").map(Array.init) == ascii("2"))
    }

    @Test("a reused array shows nothing of its earlier request, and a head that is still kept does not change")
    func reuse() throws {
        var spare = SpareHeads()
        func read(_ text: String) throws -> HTTPRequestHead {
            var parser = HTTPRequestParser()
            let parsed = try ascii(text).withUnsafeBytes { try parser.parse($0, reusing: &spare) }
            let head = try #require(parsed)
            spare.keep(arrayOf: head)
            return head
        }
        let kept = try read(get("Cookie: first", "Content-Length: 6") + "secret")
        _ = try read(get("Cookie: other", "Content-Length: 6") + "hidden")
        let last = try read(get("Content-Length: 6"))
        #expect(last.shortBody == nil && last.fields.count == 2 && !last.fields.contains("cookie"))
        #expect(kept.fields.text("cookie") == "first" && kept.shortBody.map(Array.init) == ascii("secret"))
        for _ in 0..<5000 { spare.keep(arrayOf: kept) }
        #expect(spare.byteCount <= 256 << 10)
    }

    @Test("credentials are read by their scheme")
    func credentials() throws {
        let head = try #require(try parse(get("Authorization: ApiKey  s3cret ")))
        #expect(head.credentials("apikey").map(Array.init) == ascii("s3cret"))
        #expect(head.credentials("bearer") == nil)
        #expect(try parse(get("Authorization: apikey"))?.credentials("apikey") == nil)
    }

    @Test("dates are those of the calendar, leap days and centuries included")
    func dates() {
        for (seconds, text) in [
            (784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"), (0, "Thu, 01 Jan 1970 00:00:00 GMT"),
            (951_782_400, "Tue, 29 Feb 2000 00:00:00 GMT"), (4_107_542_399, "Sun, 28 Feb 2100 23:59:59 GMT"),
            (4_107_542_400, "Mon, 01 Mar 2100 00:00:00 GMT"), (1_735_689_599, "Tue, 31 Dec 2024 23:59:59 GMT"),
        ] as [(UInt64, String)] {
            #expect(HTTPDate.text(seconds: seconds) == text)
        }
        var date = HTTPDate()
        #expect(date.text(at: 1) == "Thu, 01 Jan 1970 00:00:01 GMT" && date.text(at: 2).contains(":02 GMT"))
        var field: [UInt8] = []
        field.write { date.writeField(at: 3, to: &$0) }
        #expect(field == ascii("Date: Thu, 01 Jan 1970 00:00:03 GMT\r\n"))
    }

    @Test("heads are bounded in bytes and headers")
    func bounds() throws {
        #expect(try parse(get("A: 1"), headerLimit: 2) != nil)
        #expect(error(get("A: 1", "B: 2"), headerLimit: 2) == .tooManyHeaders(limit: 2))
        let text = get()
        #expect(try parse(text, byteLimit: text.utf8.count) != nil)
        #expect(error(text, byteLimit: text.utf8.count - 1) == .headTooLarge(limit: text.utf8.count - 1))
        #expect(error("GET /" + String(repeating: "a", count: 9000)) == .targetTooLong(limit: 8192))
        #expect(HTTPError.targetTooLong(limit: 1).status == .uriTooLong)
        #expect(HTTPError.headTooLarge(limit: 1).status == .headersTooLarge)
        #expect(HTTPError.transferEncoding.status == .notImplemented)
        #expect(HTTPError.trailersTooLarge(limit: 1).status == .headersTooLarge)
        #expect(error(get("Expect: 100-continue", "Expect: 100-continue"))?.status == .expectationFailed)
        #expect(error(get("Content-Length: 999999999999999999")) == nil)
        let longMethod = String(repeating: "A", count: 17) + text
        #expect(error(longMethod) == nil && error("A" + longMethod) == .malformedStartLine)
        #expect(error("GET /", byteLimit: 5) == .targetTooLong(limit: 5))
        // An unfinished head below the limit just waits.
        #expect(try parse(String(text.dropLast(2))) == nil)
    }

    @Test("percent-encoding is decoded once and checked")
    func percentEncoding() throws {
        func head(_ target: String) throws -> HTTPRequestHead {
            try #require(try parse("GET \(target) HTTP/1.1\r\nHost: a\r\n\r\n"))
        }
        #expect(try head("/caf%C3%A9%2Fx+y").path() == "/café/x+y")
        #expect(try head("/%2561").path() == "/%61")
        for bad in ["/%", "/%2", "/%zz", "/%-1"] {
            #expect(throws: HTTPError.malformedPercentEncoding) { try head(bad).path() }
        }
        for bad in ["/%00", "/%0d%0aSet-Cookie:x", "/%7F", "/%FF", "/%C0%AF"] {
            #expect(throws: HTTPError.forbiddenText) { try head(bad).path() }
        }
        let json = try head("/s?cf_connect=%7B%22a%22%3A%0A1%7D&x")
        #expect(try json.queryValue("cf_connect") == ascii("{\"a\":\n1}"))
        #expect(try json.queryValue("x") == [])
        #expect(throws: HTTPError.duplicateQueryParameter) { try head("/?a=1&b=2&%61=3").queryValue("a") }
        #expect(throws: HTTPError.forbiddenText) { try head("/?a=%00").queryValue("a") }
        #expect(throws: HTTPError.forbiddenText) { try head("/?a=%80").queryValue("a") }
        #expect(try head("/").queryValue("a") == nil)
    }

    @Test("a query is split at each ampersand and at the first equals sign, and empty parts are skipped")
    func queryParameters() {
        let parameters = QueryParameters(ascii("&a=1=2&&b&=c&d=&")[...]).map { [Array($0.name), Array($0.value)] }
        #expect(parameters == [["a", "1=2"], ["b", ""], ["", "c"], ["d", ""]].map { $0.map { ascii($0) } })
    }

    @Test("a plus is a space only in a query", arguments: [(true, "a b c d"), (false, "a+b c+d")])
    func plus(isQuery: Bool, decoded: String) throws {
        let text = ascii("/a+b%20c+d").dropFirst()
        #expect(Array(try PercentDecoding.decode(text, plusIsSpace: isQuery)) == ascii(decoded))
    }

    @Test("keep-alive and expectations")
    func connectionHandling() throws {
        #expect(try parse(get("Connection: Close"))?.isKeepAlive == false)
        #expect(try parse("GET / HTTP/1.0\r\n\r\n")?.isKeepAlive == false)
        #expect(try parse("GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n")?.isKeepAlive == true)
        #expect(try parse("POST / HTTP/1.0\r\nExpect: 100-continue\r\n\r\n")?.expectsContinue == false)
        #expect(try parse(get("Expect: 100-Continue"))?.expectsContinue == true)
        #expect(try parse(get())?.contentLength == nil)
    }

    @Test("a header value cannot add a header to a response")
    func responses() throws {
        var out: [UInt8] = []
        HTTPResponse.append(
            .ok,
            headers: [("X", "a\r\nSet-Cookie: b")],
            body: ascii("hi")[...],
            keepAlive: true,
            to: &out
        )
        #expect(
            String(decoding: out, as: UTF8.self)
                == "HTTP/1.1 200 OK\r\nX: a  Set-Cookie: b\r\nContent-Length: 2\r\n\r\nhi"
        )
        out = []
        HTTPResponse.append(HTTPError.tooManyHeaders(limit: 3), to: &out)
        var parser = HTTPResponseParser()
        let head = try #require(try out.withUnsafeBytes { try parser.parse($0) })
        #expect(head.status == .headersTooLarge)
        #expect(head.contentLength == out.count - head.byteCount)
        #expect(head.fields.hasToken("close", in: "connection"))
    }

    @Test("mutated heads never trap and never yield more than the limit")
    func fuzz() {
        let seed = ascii(
            "GET /ws?a=%41 HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                + "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n"
                + "Content-Length: 0\r\n\r\n"
        )
        let interesting = ascii("\r\n\0:% \t,=") + [0x7F, 0x80, 0xFF]
        var random = Xoshiro256(seed: 7)
        var accepted = 0
        for _ in 0..<20_000 {
            var bytes = seed
            for _ in 0...random.below(3) {
                let index = Int(random.below(UInt64(bytes.count)))
                switch random.below(4) {
                case 0: bytes[index] = interesting[Int(random.below(UInt64(interesting.count)))]
                case 1: bytes.remove(at: index)
                case 2: bytes.insert(interesting[Int(random.below(UInt64(interesting.count)))], at: index)
                default: bytes[index] = UInt8(truncatingIfNeeded: random.next())
                }
            }
            var parser = HTTPRequestParser(headerLimit: 8, byteLimit: 300)
            guard let head = try? bytes.withUnsafeBytes({ try parser.parse($0) }) else { continue }
            accepted += 1
            #expect(head.byteCount <= 300 && head.fields.count <= 8)
            #expect(head.rawPath.first == UInt8(ascii: "/"))
            _ = try? head.path()
            _ = try? head.queryValue("a")
            _ = try? Handshake.evaluate(head)
        }
        #expect(accepted > 0)
    }

    @Test("a response has a length only if its status allows a body, and a malformed status line is refused")
    func statusLines() {
        var out: [UInt8] = []
        for status in [HTTPStatus.continue, .noContent, .notModified] {
            HTTPResponse.append(status, keepAlive: true, to: &out)
        }
        let expected = ["100 Continue", "204 No Content", "304 Not Modified"].map { "HTTP/1.1 \($0)\r\n\r\n" }
        #expect(out == ascii(expected.joined()))
        let codes = ["200", "20", "2000", "2x0 OK", "099 OK"].map { status in
            var parser = HTTPResponseParser()
            return ascii("HTTP/1.1 \(status)\r\n\r\n").withUnsafeBytes { try? parser.parse($0)?.status.rawValue }
        }
        #expect(codes == [200, nil, nil, nil, nil])
        #expect(HTTPDate.rfc3339(milliseconds: 784_111_777_005) == "1994-11-06T08:49:37.005Z")
    }
}
