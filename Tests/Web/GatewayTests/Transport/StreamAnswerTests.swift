import Hubs
import Testing

@testable import Rooms
@testable import Sessions

@Suite struct StreamAnswerTests {
    private let json = ["Content-Type: application/json"]

    @Test("each verdict on a write has the protocol's status and headers")
    func verdicts() {
        let cases: [(String, StreamReceipt.Verdict, String)] = [
            ("PUT", .applied, " 201 …Location: /streams/a"), ("PUT", .unchanged, " 200 "), ("PUT", .mismatch, " 409 "),
            ("POST", .applied, " 200 …Producer-Epoch: 2…Producer-Seq: 5"), ("POST", .unchanged, " 204 "),
            ("POST", .notFound, " 404 "), ("POST", .mismatch, " 409 "), ("POST", .closed, " 409 …Stream-Closed: true"),
            ("POST", .staleWriterSequence, " 409 "), ("POST", .fenced, " 403 …Producer-Epoch: 5"),
            ("POST", .sequenceGap, " 409 …Expected-Seq: 5…Received-Seq: 7"), ("POST", .generationWithoutStart, " 400 "),
            ("DELETE", .forbidden, " 403 "),
        ]
        let (node, tail) = (SessionTests.Node.quiet(), Position(epoch: 1, offset: 1))
        let headers = json + ["Producer-Id: p", "Producer-Epoch: 2", "Producer-Seq: 7"]
        for (method, verdict, answer) in cases {
            let writer = EdgePeer(node, "\(method) /streams/a", headers, body: "1", settles: false)
            let receipt = StreamReceipt(tail: tail, producerNumber: 5, verdict: verdict, isClosed: verdict == .closed)
            if case .published(let token, _)? = node.broker.directives.popLast() {
                node.tell(.published(token, .success(.stream(receipt))))
            }
            writer.gets(answer)
        }
        #expect(node.edge.metrics.refusedByStatus[409] == 5)
    }

    @Test("a write that fails halfway says how much is stored, and only stored rooms without keys are streams")
    func failures() {
        let node = SessionTests.Node.quiet()
        let writer = EdgePeer(node, "POST /streams/a", json, body: "[1,2,3]", settles: false)
        if let unsupported = node.broker.directives.popLast() { node.edge.handle([unsupported]) }
        node.broker.nextError = .timeout
        node.settle()
        writer.gets(" 503 …Retry-After: 1\r…after 1 stored messages")
        EdgePeer(node, "POST /streams/live:a", json, body: "1").gets(" 404 ")
        EdgePeer(.quiet { $0.namespaces[0].table = TableRules() }, "GET /streams/a").gets(" 400 …keyed")
        EdgePeer(.quiet { $0.roomNameBytes = 3 }, "GET /streams/abc").gets(" 200 ")
    }

    @Test("a page ends at 1 MiB, a response at about 64 MiB, and the cursor advances every 20 seconds")
    func bounds() throws {
        let body = MessageBody(payload: [UInt8](repeating: 55, count: 1 << 16)[...]).encoded()
        let messages = (1...17).map { (offset: UInt64) in Publication(offset: offset, timestamp: 0, body: body[...]) }
        var history = HistoryResult(epoch: 1, offset: 9999, publications: messages)
        history.stream = StreamStatus()
        history.stream?.options.contentType = "image/png"
        let page = try StreamPage(history, from: .beginning, isStrict: false, at: 0)
        #expect(page.count == 16)
        #expect((1000...1150).contains(Int(page.catchUpRange.next.offset)))
        #expect(StreamProtocol.cursor(after: 0, at: 1_728_432_099_999) == 4)
        #expect(StreamProtocol.cursor(after: 0, at: 1_728_432_100_000) == 5)
    }
}
