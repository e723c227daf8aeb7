import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

/// Durable streams of text whose appends end anywhere.
@Suite struct TextStreamTests {
    private typealias Node = SessionTests.Node

    private let room = RoomName("a")
    private let declared = "text/plain; charset=utf-8"
    /// "aü🐦z". The bird is spread over four appends.
    private let chunks: [[UInt8]] = [[0x61, 0xC3], [0xBC, 0xF0], [0x9F], [0x90], [0xA6, 0x7A]]

    private func makeNode(_ type: String, with chunks: [[UInt8]] = [], end: UInt64? = nil) -> Node {
        let node = Node.quiet()
        var status = StreamStatus()
        status.options.contentType = type
        status.end = end
        node.broker.streams[room] = status
        for chunk in chunks { append(chunk, at: node) }
        return node
    }

    private func append(_ chunk: [UInt8], at node: Node) {
        node.broker.append(room, MessageBody(payload: chunk[...]).encoded()[...])
        node.settle()
    }

    private func after(_ offset: Int) -> String { "offset=000000000000abc0_000000000000000\(offset)" }

    /// The data events that the reader has got since the last call.
    private func eventText(of reader: EdgePeer) -> String {
        let lines = reader.stream.takeText().split(separator: "\n")
        return lines.filter { $0.hasPrefix("data:") && !$0.hasPrefix("data:{") }.map { String($0.dropFirst(5)) }
            .joined(separator: "\n")
    }

    private func responseText(_ query: String, at node: Node) -> String {
        let text = EdgePeer(node, "GET /streams/a?\(query)").stream.takeText()
        return text.firstRange(of: "\r\n\r\n").map { String(text[$0.upperBound...]) } ?? "no response"
    }

    @Test(
        "each event has whole characters, as soon as they are complete",
        arguments: ["text/plain", #"text/markdown;variant=GFM; Charset="UTF-8""#]
    )
    func events(_ type: String) {
        let node = makeNode(type)
        let reader = EdgePeer(node, "GET /streams/a?live=sse")
        var texts: [String] = []
        for chunk in chunks {
            append(chunk, at: node)
            texts.append(eventText(of: reader))
        }
        #expect(texts == ["a", "ü", "", "", "🐦z"])
    }

    @Test("a reader continues inside a character at a node that has not served it before", arguments: 1...4)
    func resuming(_ offset: Int) {
        let (before, rest) = offset == 1 ? ("a", "ü🐦z") : ("aü", "🐦z")
        #expect(responseText("offset=-1", at: makeNode(declared, with: Array(chunks[..<offset]))) == before)
        for mode in ["false", "long-poll"] {
            #expect(responseText("\(after(offset))&live=\(mode)", at: makeNode(declared, with: chunks)) == rest)
        }
        let reader = EdgePeer(makeNode(declared, with: chunks), "GET /streams/a?live=sse&\(after(offset))")
        #expect(eventText(of: reader) == rest)
    }

    @Test("no byte is withheld at the end of a closed stream, or from a read of text in an unknown charset")
    func plainBytes() {
        let start = [chunks[0]]
        #expect(responseText("offset=-1", at: makeNode(declared, with: start, end: 1)) == "a\u{FFFD}")
        #expect(responseText("offset=-1", at: makeNode("text/plain", with: start)) == "a\u{FFFD}")
    }

    @Test("a live reader at the end gets the withheld bytes when the stream is closed inside a character")
    func closedLater() {
        for type in [declared, "text/plain"] {
            let node = makeNode(type, with: [chunks[0]])
            let reader = EdgePeer(node, "GET /streams/a?live=sse")
            #expect(eventText(of: reader) == "a")
            node.broker.streams[room]?.end = 1
            node.run(seconds: 21)
            #expect(eventText(of: reader) == "\u{FFFD}", "\(type)")
        }
        let closed = makeNode(declared, with: [chunks[0]], end: 1)
        #expect(responseText("\(after(1))&live=long-poll", at: closed) == "\u{FFFD}")
        #expect(responseText(after(1), at: closed) == "")
    }

    @Test("a page omits the rest of a character whose beginning has expired")
    func retention() throws {
        let body = MessageBody(payload: chunks[4][...]).encoded()
        let publications = [Publication(offset: 5, timestamp: 0, body: body[...])]
        var history = HistoryResult(epoch: 1, offset: 5, publications: publications)
        history.stream = makeNode(declared).broker.streams[room]
        let page = try StreamPage(history, from: .beginning, isStrict: false, at: 0)
        #expect(page.body == [0x7A])
    }

    @Test("events convert Latin-1, and have one line break for a CRLF that spans two appends")
    func conversions() {
        let node = makeNode("text/plain; charset=ISO-8859-1", with: [[0xFC, 0x0D]])
        let reader = EdgePeer(node, "GET /streams/a?live=sse")
        #expect(eventText(of: reader) == "ü\n")
        append([0x0A, 0xE9], at: node)
        #expect(eventText(of: reader) == "é")
    }

    @Test("a stream keeps the parameters of its content type, unless it is JSON or they are not printable")
    func parameters() {
        let types = [
            "Text/Plain ; charset=UTF-8": "text/plain; charset=UTF-8", "text/plain; name=ü": "text/plain",
            "application/json; charset=utf-8": "application/json",
        ]
        for (given, kept) in types {
            let node = Node.quiet()
            _ = EdgePeer(node, "PUT /streams/a", ["X-API-Key: key", "Content-Type: \(given)"])
            var stored: [String] = []
            for case .stream(_, let command) in node.broker.operations { stored.append(command.options.contentType) }
            #expect(stored == [kept])
        }
    }

    @Test("an EventSource is told to stay away once it has read a closed stream, and no sooner")
    func closed() {
        EdgePeer(makeNode(declared, with: chunks), "GET /streams/a?live=sse").gets("upToDate", without: "retry")
        for query in ["offset=-1", after(5)] {
            let reader = EdgePeer(makeNode(declared, with: chunks, end: 5), "GET /streams/a?live=sse&\(query)")
            reader.gets("'streamClosed':true…\nretry: 86400000\n\n")
        }
    }
}
