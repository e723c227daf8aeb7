import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

@Suite struct EdgeThresholdTests {
    private typealias Node = SessionTests.Node

    @Test("presence data and an RPC's answer may reach their limits, and pages only take their share of the queue")
    func sizes() throws {
        let node = Node.quiet {
            $0.writeLimit = 4096
            $0.namespaces[0].presence = PresenceRules(answers: true, dataBytes: 2)
        }
        for _ in 0..<6 { node.publish("a", String(repeating: "7", count: 100)) }
        let client = EdgePeer(node)
        client.ask("'subscribe':{'channel':'a','recover':true}", "'offset':2,'publications'…'push'…'offset':3")
        client.say("{'id':2,'history':{'channel':'a','limit':9,'reverse':true}}")
        client.gets("'offset':2", without: #""offset":1"#)
        client.ask("'rpc':{'method':'vencejo.presence','data':{'channel':'a','data':12}}", "'rpc':{")
        node.edge.backends.use(node.backend, forRoutingKey: "")
        client.say("{'id':3,'rpc':{'method':'m'}}")
        var result = HookResult()
        result.data = Array(repeating: 0x37, count: 1024)
        try node.answerHook(.success(result))
        client.gets("'rpc':{'data':")
    }

    @Test("a broadcast has 1 MiB in flight, and each answer makes way for one more message")
    func window() throws {
        let (node, rooms, data) = (Node.quiet(), (0..<40).map { "\($0)" }, String(repeating: "x", count: 32_254))
        node.broker.isSilent = true
        _ = EdgePeer(node, "POST /api/broadcast", ["X-API-Key: key"], body: "{'channels':\(rooms),'data':'\(data)'}")
        try #require(node.broker.silenced.count == 32)
        node.tell(.published(node.broker.silenced[0], .failure(.busy)))
        #expect(node.broker.silenced.count == 33)
    }

    @Test("posted commands of the largest size keep a session alive, and only count while they wait")
    func emulation() throws {
        let node = Node.quiet { $0.idleTimeout = .seconds(5) }
        let client = EdgePeer(node, "POST /connection/http_stream", body: "{'id':1,'connect':{}}")
        let session = try #require(node.edge.sessions.occupant(of: 0) as? CentrifugoSession)
        let key = try #require(EmulationKey(ArraySlice(session.emulationKey ?? [])))
        let ping = EdgePeer.bytes("{'id':2,\(String(repeating: " ", count: 65_518))'ping':{}}")
        for _ in 0..<18 {
            _ = EmulatedMessage(key: key, data: ping).deliver(at: node.edge)
            node.run(seconds: 1)
            client.gets("'ping':{}")
        }
    }

    @Test("a cache channel finds its event behind 1,000 client events, but no more", arguments: [1000, 1001])
    func cacheSearch(count: Int) {
        let app = PusherApp(PusherApp.Settings(id: "1", key: "k", roomPrefix: ""), signer: GateSite.secrets)
        let node = Node.quiet { $0.pusherApps = [app] }
        for number in 0...count {
            let tags = EdgePeer.bytes(number == 0 ? "{'event':'price'}" : "{'event':'client-a','pusher_sender':'1.1'}")
            node.broker.append(RoomName("cache-a"), MessageBody(payload: [49], tags: tags[...]).encoded()[...])
        }
        node.broker.directives = []
        node.broker.foldedPage = []
        let answer = count == 1000 ? "'event':'price'" : "cache_miss"
        EdgePeer(node, "GET /app/k").ask("'event':'pusher:subscribe','data':{'channel':'cache-a'}", answer)
    }

    @Test("a missing pong is counted after the ping timeout, and one tick closes at most 256 sessions")
    func timeouts() {
        let node = Node.quiet { ($0.pingInterval, $0.pingTimeout) = (.milliseconds(1900), .seconds(5)) }
        EdgePeer(node, "GET /connection/websocket").ask("'connect':{}", "'ping':2,")
        for expected: [UInt64] in [[], [1]] {
            node.run(seconds: 5)
            #expect(node.edge.metrics.pings.values.map(\.timeouts) == expected)
        }
        let idle = Node.quiet { $0.idleTimeout = .milliseconds(100) }
        for _ in 0..<260 { _ = EdgePeer(idle, "GET /ws") }
        for expected: UInt64 in [256, 260] {
            idle.tick(milliseconds: 500)
            #expect(idle.edge.metrics.closedByCode[1001] == expected)
        }
    }

    @Test("a verdict of readiness and the wait for a stranded client last 500 ms, and a token's grace 25 seconds")
    func durations() {
        let node = Node.quiet()
        let end = node.edge.authenticator.deadline(ofTokenUntil: node.loop.wall, withGrace: true)
        #expect(end == node.loop.now + Interval.seconds(25))
        node.edge.readinessCheck.judge = { done in done(false) }
        EdgePeer(node, "OPTIONS /?ready").gets(" 503 ")
        node.edge.readinessCheck.judge = { done in done(true) }
        node.broker.isSilent = true
        EdgePeer(node).say("{'id':2,'publish':{'channel':'a','data':1}}")
        node.tell(.stranded(SessionID(slot: 0, generation: 1), acceptsLoss: false))
        for isOver in [false, true] {
            node.tick(milliseconds: isOver ? 1 : 499)
            EdgePeer(node, "OPTIONS /?ready").gets(isOver ? " 204 " : " 503 ")
            #expect(node.edge.metrics.turnover.reconnects.keys.contains(.broker) == isOver)
        }
        node.edge.retire()
        node.stream.receive(Array("OPTIONS /?ready HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
        EdgePeer.expect(node.stream.takeText(), " 503 ")
    }

    @Test("a webhook's pause doubles up to 30 seconds, and a redelivery that cannot be made now waits one second")
    func pauses() {
        var plan = RetryPlan(attempts: nil)
        for pause: UInt64 in [250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000] {
            _ = plan.fail(.other, count: 1, at: .zero)
            #expect(plan.nextAttempt == Instant.zero + Interval.milliseconds(pause))
        }
        plan.finishBatch()
        #expect(plan.nextAttempt == Instant.zero)
        var redelivery = Redelivery(RedeliveryRules(timeout: .seconds(60), attempts: 3, deadLetterRoom: []), after: 0)
        #expect(redelivery.failures == nil)
        redelivery.ask(1)
        redelivery.refuse(because: [1], at: .zero)
        #expect(redelivery.due == Instant.distantFuture)
        redelivery.postpone(at: .zero)
        redelivery.refuse(because: [1], at: .zero)
        #expect(redelivery.due == Instant.zero + Interval.seconds(1))
        redelivery.repeated(at: .zero)
        #expect(redelivery.nackReason == nil)
    }
}

extension SessionTests.Node {
    func tick(milliseconds: UInt64) {
        loop.now = loop.now + .milliseconds(milliseconds)
        edge.tick(now: loop.now, wall: loop.wall)
        settle()
    }
}
