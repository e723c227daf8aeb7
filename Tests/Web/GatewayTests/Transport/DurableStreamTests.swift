import HTTP
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

/// `/streams` without sockets. Like Redis mode, the fake broker keeps no state of streams.
@Suite struct DurableStreamTests {
    private typealias Node = SessionTests.Node
    private typealias Exchange = (request: String, headers: [String], body: String, answer: String)

    private static let json = "Content-Type: application/json"

    /// A node whose room `a` has the messages 1, 2 and 3.
    private func node(_ change: (inout GatewayConfiguration) -> Void = { _ in }) -> Node {
        let node = Node(highWater: 1 << 20, change)
        for number in 1...3 { append(number, at: node) }
        return node
    }

    private func append(_ number: Int, at node: Node) {
        node.broker.append(RoomName("a"), MessageBody(payload: Array("\(number)".utf8)[...]).encoded()[...])
        node.settle()
    }

    private func after(_ offset: Int) -> String { "000000000000abc0_000000000000000\(offset)" }

    private func send(_ line: String, _ headers: [String] = [], body: String = "", to node: Node, highWater: Int = .max)
        -> SessionTests.Stream
    {
        let stream = SessionTests.Stream(highWater: highWater)
        stream.handler = node.edge.accept(stream, isShort: false, isLast: false)
        let head = ["\(line) HTTP/1.1", "Host: test", "Content-Length: \(body.utf8.count)"] + headers
        stream.receive(Array("\(head.joined(separator: "\r\n"))\r\n\r\n\(body)".utf8))
        node.settle()
        return stream
    }

    private func expect(_ exchanges: [Exchange], at node: Node) {
        for exchange in exchanges {
            let stream = send(exchange.request, exchange.headers, body: exchange.body, to: node)
            let answer = stream.takeText()
            stream.close()
            #expect(answer.contains(exchange.answer), "\(exchange): \(answer)")
        }
    }

    @Test("a read starts after its offset, but an EventSource that reconnects starts after its last event")
    func starts() {
        let (events, resumed) = ("GET /streams/a?live=sse&offset=-1", ["Last-Event-ID: \(after(2))"])
        let poll = "GET /streams/a?live=long-poll"
        let exchanges: [Exchange] = [
            (events, resumed, "", "data:[3]\nid: \(after(3))"), ("\(events)&lastEventId=\(after(1))", [], "", ":[2,3]"),
            ("\(events)&lastEventId=null", [], "", "data:[1,2,3]"), (events, ["Last-Event-ID: 2"], "", "offset must"),
            ("GET /streams/a?offset=-1", resumed, "", "\r\n[1,2,3]"),
            ("GET /streams/a?offset=\(after(1))&live=false", [], "", "\r\n[2,3]"),
            ("GET /streams/a?offset=now", [], "", "Cache-Control: no-store"),
            ("GET /streams/a?offset=\(after(4))", [], "", "past the end"),
            (poll, [], "", "public, max-age=0, s-maxage=1"), ("\(poll)&cursor=70", [], "", "Stream-Cursor: 71"),
            ("\(poll)&offset=\(after(1))", [], "", "public, max-age=60"),
        ]
        expect(exchanges, at: node())
        expect([(poll, [], "", "offset must be")], at: node { $0.hasStrictStreams = true })
        let full = node()
        full.broker.maxSessions = 0
        let refused: [Exchange] = [(poll, [], "", "Retry-After: 1"), ("POST /streams/a", [Self.json], "4", " 429 ")]
        expect(refused, at: full)
    }

    @Test("a write with invalid headers is refused with the reason, and one that could block others needs the API key")
    func writes() {
        let (post, put, json) = ("POST /streams/a", "PUT /streams/a", Self.json)
        let (expiry, producer) = (
            "Stream-Expires-At: 2100-01-01T00:00:00Z", [json, "Producer-Id: p", "Producer-Seq: 0"]
        )
        let zeros = String(repeating: "0,", count: StreamCommand.messagesMax)
        let exchanges: [Exchange] = [
            (post, [], "4", "Content-Type is missing"), (post, ["Content-Type: json"], "4", "must be a media type"),
            (post, [json, "Stream-Seq: 1", "Stream-Seq: 2"], "4", "must occur once"),
            (post, producer + ["Producer-Epoch: 9007199254740992"], "4", "below 2^53"),
            (post, producer + ["Producer-Epoch: 9007199254740991"], "4", " 501 "),
            (post, [json], "[\(zeros)0]", "messages per request"), (put, ["Stream-TTL: 01"], "", "leading zeros"),
            (put, ["Stream-Expires-At: soon"], "", "Stream-Expires-At must be"),
            (put, ["Stream-TTL: 1", expiry], "", "not both"), (post, [json, "Stream-Seq: 1"], "4", " 403 "),
            (post, ["Stream-Closed: true"], "", " 403 "), (put, [expiry], "", " 403 "),
            ("DELETE /streams/a", [], "", " 403 "),
            (post, ["\(json); charset=utf-8"], "[4,5]", "Stream-Next-Offset: \(after(5))"),
        ]
        expect(exchanges, at: node { $0.protectsStreams = true })
    }

    @Test("a long poll waits for the next message, or for at most 20 seconds, and leaves no subscription behind")
    func longPolls() {
        let node = node { $0.pingInterval = .seconds(60) }
        let served = send("GET /streams/a?live=long-poll&offset=now", to: node)
        append(4, at: node)
        #expect(served.takeText().hasSuffix("\r\n[4]"))
        let idle = send("GET /streams/a?live=long-poll&offset=\(after(4))", to: node)
        node.run(seconds: 19)
        #expect(idle.takeText().isEmpty)
        node.run(seconds: 2)
        #expect(idle.takeText().hasPrefix("HTTP/1.1 204 "))
        node.run(seconds: 3)
        #expect(node.broker.openSessions == 0)
    }

    @Test("a slow reader gets more only when it has caught up, and is closed after the slow timeout")
    func slowReaders() {
        let node = node { $0.slowTimeout = .seconds(10) }
        let reader = send("GET /streams/a?live=sse", to: node, highWater: 10)
        append(4, at: node)
        node.run(seconds: 9)
        #expect(!reader.takeText().contains("data:[4]"))
        reader.peerHasReadAll()
        node.settle()
        node.run(seconds: 9)
        #expect(reader.takeText().contains("data:[4]") && !reader.isClosed)
        node.run(seconds: 2)
        #expect(reader.isClosed)
    }

    @Test("a page skips expired messages, ends where its stream was closed, and sends binary events as base64")
    func pages() throws {
        let lifetimes: [UInt64] = [10, 500, 0, 0]
        let publications = zip(UInt64(1)..., lifetimes).map { offset, lifetime in
            let body = MessageBody(payload: Array("\(offset)".utf8)[...], timeToLive: lifetime)
            return Publication(offset: offset, timestamp: 1000, body: body.encoded()[...])
        }
        var history = HistoryResult(epoch: 1, offset: 4, publications: publications)
        var status = StreamStatus()
        status.end = 3
        status.options.contentType = "image/png"
        history.stream = status
        let page = try StreamPage(history, from: .beginning, isStrict: false, at: 1100)
        var events: [UInt8] = []
        page.appendEvents(cursor: 1, to: &events)
        #expect(page.isPerishable && page.range.isFinal)
        #expect(events.starts(with: "event: data\ndata:MjM=\n".utf8))
    }

    @Test("an append may have 50,000 messages and a Stream-Seq of 255 bytes, but no more")
    func appendLimits() throws {
        func parse(messages: Int, sequenceBytes: Int) throws -> StreamWriteRequest {
            let sequence = String(repeating: "s", count: sequenceBytes)
            let text = "POST /streams/a HTTP/1.1\r\nHost: test\r\n\(Self.json)\r\nStream-Seq: \(sequence)\r\n\r\n"
            var parser = HTTPRequestParser()
            let parsed = try Array(text.utf8).withUnsafeBytes { try parser.parse($0) }
            let head = try #require(parsed)
            let zeros = String(repeating: "0,", count: messages - 1)
            return try StreamWriteRequest(head, body: Array("[\(zeros)0]".utf8), isStrict: false)
        }
        let largest = try parse(messages: 50_000, sequenceBytes: 255)
        #expect(largest.payloads.count == 50_000)
        #expect(largest.command.writerSequence.count == 255)
        let tooMany = #expect(throws: StreamFailure.self) { try parse(messages: 50_001, sequenceBytes: 1) }
        #expect(tooMany?.status == HTTPStatus.contentTooLarge)
        let tooLong = #expect(throws: StreamFailure.self) { try parse(messages: 1, sequenceBytes: 256) }
        #expect(tooLong?.status == HTTPStatus.badRequest)
    }

    @Test("an append without messages, an incomplete producer and a fork are refused with the reason")
    func incompleteWrites() {
        let (post, json) = ("POST /streams/a", Self.json)
        let exchanges: [Exchange] = [
            (post, [json], "", "needs a body"), (post, [json], "[]", "appends nothing"),
            (post, [json], "[4] 5", "invalid JSON"),
            (post, [json, "Producer-Id: p", "Producer-Seq: 0"], "4", "must be sent together"),
            ("PUT /streams/b", ["Stream-Forked-From: /streams/a"], "", "forks are not supported"),
            (post, [json], "[[]]", "Stream-Next-Offset: \(after(4))"),
        ]
        expect(exchanges, at: node())
    }
}
