import Gateway
import Hubs
import Primitives
import Rooms
import TestKit
import Testing
import Tracing

@testable import Sessions

/// Messages that a consumer does not acknowledge.
@Suite(.serialized, .ownThread)
struct RedeliveryTests {
    private static let rules = RedeliveryRules(timeout: .seconds(10), attempts: 3, deadLetterRoom: Array("dead".utf8))
    private func at(_ seconds: UInt64) -> Instant { Instant.zero + .seconds(seconds) }

    @Test("only the first unacknowledged message has a timeout, which doubles per attempt and ignores later messages")
    func deadlines() {
        var redelivery = Redelivery(RedeliveryTests.rules, after: 4)
        redelivery.hand(upTo: 5, at: at(0))
        redelivery.hand(upTo: 7, at: at(5))
        redelivery.settle(upTo: 4, at: at(6))
        #expect(redelivery.due == at(10))
        let waits = (0..<6).map { _ in
            redelivery.repeated(at: at(0))
            return redelivery.due
        }
        #expect(waits == [20, 40, 80, 160, 160, 160].map(at) && redelivery.isExhausted)
        redelivery.settle(upTo: 5, at: at(100))
        #expect(redelivery.due == at(110) && redelivery.attempts == 1 && !redelivery.isExhausted)
        redelivery.refuse(because: [], at: at(102))
        #expect(redelivery.due == at(103))
        redelivery.settle(upTo: 7, at: at(102))
        #expect(redelivery.due == .distantFuture && redelivery.nackReason == nil)
    }

    /// Returns a consumer that has been given the messages 1 and 2 of the room, whose epoch is abc0.
    private func start(room: String = "jobs", attempts: Int = 2) async throws -> (TestNode, RawClient) {
        let node = try await TestNode.start { configuration in
            var namespace = GatewayNamespace()
            namespace.redelivery = RedeliveryTests.rules
            namespace.redelivery?.timeout = .milliseconds(60)
            namespace.redelivery?.attempts = attempts
            configuration.namespaces = [namespace]
            configuration.broadcastRoom = ""
        }
        for text in ["1", "2"] { await node.publish(room, text) }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        let reply = client.ask(
            #"{"id":2,"subscribe":{"channel":"\#(room)","recover":true,"ack":{"cursor":"c"}}}"#,
            id: 2
        )
        try #require(reply.contains(#""epoch":"abc0""#) && reply.contains(#""data":2"#), "\(reply)")
        return (node, client)
    }

    private func letters(_ node: TestNode) async -> [String] {
        await node.onLoop { broker, _ in
            broker.rooms[broker.index(of: RoomName("dead"))].log.map {
                String(decoding: $0.body.dropFirst(), as: UTF8.self)
            }
        }
    }

    @Test("a silent consumer gets a message again, and advances only when its dead letter is stored")
    func silence() async throws {
        let (node, client) = try await start()
        await node.onLoop { broker, _ in broker.nextError = .noQuorum }
        for offset in 1...2 {
            let again = try #require(client.text())
            #expect(again.contains(#""data":\#(offset),"offset":\#(offset)"#) && again.contains(#""attempt":2"#))
            #expect(client.text() == #"{"push":{"channel":"jobs","given_up":{"offset":\#(offset)}}}"#)
            #expect(await letters(node).count >= offset)
        }
        let start =
            #"{"channel":"jobs","cursor":"c","user":"","attempts":2,"cause":"timeout","pub":{"data":1,"offset":1"#
        #expect(await letters(node).map { $0.hasPrefix(start) } == [true, false])
        let metrics = await node.metrics
        #expect(metrics.redeliveries == 2 && metrics.deadLetters == 2 && metrics.acknowledged == 0)
        let events = await node.onLoop { _, shard in
            shard.edge.diagnostics.incidents.takeSummaries(at: .zero).map(\.text)
        }
        #expect(events.contains { $0.hasPrefix("consumers gave up on a message 2 times; reasons: cursor c (2)") })
        await node.stop()
    }

    @Test func `only a dead letter that is too large has its data in Base64`() async throws {
        let (node, client) = try await start()
        await node.onLoop { broker, _ in broker.nextError = .messageTooLarge(limit: 1) }
        while try !#require(client.text()).contains(#""given_up":{"offset":2}"#) {}
        let written = await letters(node)
        try #require(written.count == 2)
        #expect(written[0].contains(#""pub":{"b64data":"MQ==""#))
        #expect(written[1].contains(#""pub":{"data":2"#))
        await node.stop()
    }

    @Test("a consumer of the dead-letter room is retried indefinitely, and causes no further dead letters")
    func noCircle() async throws {
        let (node, client) = try await start(room: "dead", attempts: 1)
        #expect(client.text()?.contains(#""attempt":2"#) == true && client.text()?.contains(#""attempt":3"#) == true)
        #expect(await letters(node) == ["1", "2"])
        await node.stop()
    }

    @Test("expired messages are skipped together, immediately and without dead letters")
    func expired() async throws {
        let node = try await TestNode.start { configuration in
            var namespace = GatewayNamespace()
            namespace.redelivery = RedeliveryTests.rules
            namespace.redelivery?.timeout = .seconds(3600)
            configuration.namespaces = [namespace]
            configuration.broadcastRoom = ""
        }
        await node.onLoop { broker, _ in broker.publishTimestampShift = 5000 }
        for text in ["1", "2", "3"] { await node.publish("jobs", text, timeToLive: 1) }
        await node.publish("jobs", "4")
        let client = try RawClient(port: node.port)
        _ = client.connect()
        _ = client.ask(#"{"id":2,"subscribe":{"channel":"jobs","recover":true,"ack":{}}}"#, id: 2)
        #expect(client.text() == #"{"push":{"channel":"jobs","given_up":{"offset":3}}}"#)
        #expect(await letters(node).isEmpty)
        await node.stop()
    }

    @Test("a nack must name an unacknowledged message")
    func positions() async throws {
        let (node, client) = try await start(attempts: 100)
        func nack(_ id: Int, _ offset: Int, in room: String = "jobs") -> String {
            client.ask(#"{"id":\#(id),"nack":{"channel":"\#(room)","epoch":"abc0","offset":\#(offset)}}"#, id: id)
        }
        #expect(nack(3, 3).contains("112") && nack(4, 0).contains("112") && nack(5, 1, in: "other").contains("103"))
        #expect(nack(6, 2) == #"{"id":6,"nack":{}}"# && nack(7, 1).contains("112"))
        await node.stop()
    }

    @Test("earlier attempts count, and leaving is a failure until the consumer has made progress, or after a nack")
    func leaving() {
        var rules = RedeliveryTests.rules
        let spent = Redelivery(rules, after: 4, failed: 3)
        #expect(spent.hasDisconnected && spent.isExhausted && spent.due == .zero)
        var redelivery = Redelivery(rules, after: 4, failed: 2)
        redelivery.hand(upTo: 7, at: at(0))
        #expect(redelivery.attempt(at: 5) == 3 && redelivery.attempt(at: 6) == 0)
        redelivery.settle(upTo: 5, at: at(0), byConsumer: false)
        #expect(redelivery.failsByLeaving(isNavigating: false))
        redelivery.settle(upTo: 6, at: at(0))
        #expect(!redelivery.failsByLeaving(isNavigating: false))
        redelivery.refuse(because: [], at: at(0))
        #expect(redelivery.failsByLeaving(isNavigating: true))
        rules.countsDisconnects = false
        #expect(!Redelivery(rules, after: 4).failsByLeaving(isNavigating: false))
    }
}
