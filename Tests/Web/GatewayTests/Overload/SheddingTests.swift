import Access
import Gateway
import Hubs
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

@Suite(.serialized, .ownThread) struct SheddingTests {
    /// The shedder stays in this state, because nothing else ticks it.
    private func start(loop: Pressure = .calm, isInFlightTight: Bool = false, pings: Bool = false) async throws -> (
        TestNode, RawClient
    ) {
        let node = try await TestNode.start {
            $0.writeMessages = 10_000
            $0.writeLimit = 4 << 20
            if pings { ($0.pingInterval, $0.pingTimeout) = (.milliseconds(100), .seconds(1)) }
        }
        await node.onLoop { broker, _ in
            broker.priorities = ["low": .low, "live:low": .low]
            let policies = broker.priorities.map { NamespacePolicy(prefix: Array($0.utf8), priority: $1) }
            broker.shedder.follow(NamespaceTable(policies))
            broker.shedder.tick(at: .zero, loopPressure: loop, isInFlightTight: isInFlightTight)
        }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        return (node, client)
    }

    private func publish(_ id: Int, _ room: String) -> String {
        #"{"id":\#(id),"publish":{"channel":"\#(room)","data":1}}"#
    }

    private func subscribe(_ id: Int, _ room: String) -> String { #"{"id":\#(id),"subscribe":{"channel":"\#(room)"}}"# }

    @Test("a shed publish is answered, a client that persists is paused, and it is told when to resume")
    func publishes() async throws {
        let (node, client) = try await start(loop: .mild, isInFlightTight: true)
        client.say((2...13).map { publish($0, "low") }.joined(separator: "\n"))
        for id in 2...13 {
            #expect(client.text()?.hasPrefix(#"{"id":\#(id),"error":{"code":111,"message":"overloaded"#) == true)
        }
        #expect(client.ask(publish(14, "a"), id: 14).contains(#""publish""#))
        let metrics = await node.metrics
        #expect(metrics.refused(PolicyRefusal.overload) == 12)
        #expect(metrics.readPauses > 0)
        await node.onLoop { broker, _ in broker.shedder.tick(at: .zero) }
        #expect(client.text() == #"{"push":{"drain":{}}}"#)
        #expect(client.ask(publish(15, "low"), id: 15).contains(#""offset":1"#))
        await node.stop()
    }

    @Test("a paused client is not closed for the pong that the node has not read yet")
    func heartbeat() async throws {
        let (node, client) = try await start(loop: .mild, isInFlightTight: true, pings: true)
        // One command is read per tick, which takes longer than the timeout.
        client.say((2...170).map { publish($0, "low") }.joined(separator: "\n"))
        while try !#require(client.text()).hasPrefix(#"{"id":170,"#) {}
        await node.stop()
    }

    @Test("a saturated loop sheds only low-priority best-effort fan-out, and tells subscribers how much")
    func fanOut() async throws {
        let (node, client) = try await start(loop: .severe)
        for (id, room) in [(2, "live:low"), (3, "low"), (4, "live:a")] { _ = client.ask(subscribe(id, room), id: id) }
        await node.onLoop { broker, _ in
            let body = MessageBody(payload: [49]).encoded()[...]
            for room in Array(repeating: "live:low", count: 4100) + ["low", "live:a"] {
                broker.append(RoomName(room), body)
            }
        }
        let others = try (0..<4099).map { _ in try #require(client.text()) }.filter { $0.contains("dropped") }
        #expect(others == [#"{"push":{"channel":"live:low","dropped":{"count":4,"reason":"overload"}}}"#])
        #expect(await node.metrics.dropped(.bestEffort, .overload) == 4)
        await node.stop()
    }

    @Test("a plain client is told that overload is why it has missed messages")
    func plainNotice() async throws {
        let (node, _) = try await start(loop: .severe)
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/ws?room=live:low") == 101)
        #expect(client.text()?.contains("joined") == true)
        await node.onLoop { broker, _ in
            for _ in 0..<4100 { broker.append(RoomName("live:low"), MessageBody(payload: [49]).encoded()[...]) }
        }
        let notices = try (0..<4097).map { _ in try #require(client.text()) }.filter { $0.contains("dropped") }
        #expect(notices == [#"{"type":"dropped","count":4,"room":"live:low","reason":"overload"}"#])
        await node.stop()
    }

    @Test("only a saturated loop defers a burst of low-priority subscribes", arguments: [Pressure.calm, .mild])
    func subscribes(pressure: Pressure) async throws {
        let (node, client) = try await start(loop: pressure)
        client.say(((2...200).map { subscribe($0, "low") } + [subscribe(201, "a")]).joined(separator: "\n"))
        let shed = try (2...201).map { _ in try #require(client.text()) }.filter { $0.contains("overloaded") }
        #expect(shed.isEmpty == (pressure == .calm) && !shed.contains { $0.hasPrefix(#"{"id":201"#) })
        await node.stop()
    }

    @Test("a lowered max_size closes an open connection that exceeds it")
    func loweredSize() async throws {
        let (node, client) = try await start()
        let command = publish(2, "a")
        await node.onLoop { _, shard in
            var configuration = shard.configuration
            configuration.maxSize = command.utf8.count
            shard.edge.adopt(configuration)
        }
        #expect(client.ask(command, id: 2).contains(#""publish""#))
        client.say(publish(3, "ab"))
        #expect(client.frame() == .close(1009))
        await node.stop()
    }
}
