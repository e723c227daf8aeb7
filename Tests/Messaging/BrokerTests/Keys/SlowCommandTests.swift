import Broker
import Keys
import Primitives
import Raft
import TestKit
import Testing

@Suite(.ownThread(nice: 5))
struct SlowCommandTests {
    /// Commands on the whole of the set `large` are slow, and do not end by themselves.
    static func start(ack: BrokerSettings.KeyAck = .quorum) throws -> KeyScene {
        let scene = try KeyScene {
            $0.slowElements = 10
            $0.keyAck = ack
        }
        for member in 0..<10 { _ = scene.ask("SADD large m\(member)") }
        scene.cluster.holdsSlowCommands = true
        return scene
    }

    static func areEqual(_ scene: KeyScene) -> Bool {
        scene.cluster.holdsSlowCommands = false
        scene.cluster.endSlowCommands()
        scene.cluster.run(milliseconds: 2000)
        return Set((1...3).map { scene.cluster.broker($0).keyPartition(scene.group.partition!)?.digest }).count == 1
    }

    @Test("rooms and heartbeats continue during a slow command, and its partition waits", arguments: [true, false])
    func neighbours(answersEarly: Bool) throws {
        let scene = try SlowCommandTests.start(ack: answersEarly ? .owner : .quorum)
        let term = scene.cluster.broker(scene.owner).raftNode(scene.group)?.term
        let slow = scene.send("SUNIONSTORE copy large")
        let write = scene.send("SADD copy more", at: scene.followers[0])
        let read = scene.send("SISMEMBER copy m1", isReadOnly: true)
        let publishes = scene.clients.map { $0.publish("room", "hello") }
        scene.cluster.run(milliseconds: 1500)
        #expect([slow(), write(), read()] == ["no answer", "no answer", "no answer"] && !scene.readsAtOnce)
        for (client, publish) in zip(scene.clients, publishes) {
            #expect((try? client.published[publish]?.get()) != nil)
        }
        while scene.cluster.endSlowCommands() > 0 {}
        #expect([slow(), write(), read()] == [":10\r\n", ":1\r\n", ":1\r\n"])
        #expect(scene.cluster.broker(scene.owner).raftNode(scene.group)?.term == term)
        #expect(SlowCommandTests.areEqual(scene))
    }

    @Test("whoever waits for a slow command is served before the next one")
    func turns() throws {
        let scene = try SlowCommandTests.start()
        let first = scene.send("SUNIONSTORE a large")
        let write = scene.send("INCR count")
        let second = scene.send("SUNIONSTORE b large")
        let read = scene.send("EXISTS a b", isReadOnly: true)
        scene.cluster.endSlowCommands()
        #expect([first(), write(), second(), read()] == [":10\r\n", ":1\r\n", "no answer", ":1\r\n"])
        // Slow reads and slow writes alternate.
        let reads = (0..<2).map { _ in scene.send("SDIFF large a", isReadOnly: true) }
        let third = scene.send("SUNIONSTORE c large")
        var order: [Int] = []
        for _ in 0..<4 {
            scene.cluster.endSlowCommands()
            let replies = [second, reads[0], third, reads[1]].map { $0() }
            order += replies.indices.filter { replies[$0] != "no answer" && !order.contains($0) }
            #expect(order == Array(0..<order.count))
        }
        #expect(order.count == 4 && SlowCommandTests.areEqual(scene))
    }

    @Test("a slow read that its relay repeats runs once")
    func repeatedRead() throws {
        let scene = try SlowCommandTests.start()
        let read = scene.send("SDIFF large large", at: scene.followers[0], isReadOnly: true)
        scene.cluster.run(milliseconds: 2500)
        #expect(scene.cluster.endSlowCommands() == 1 && scene.cluster.endSlowCommands() == 0 && read() == "*0\r\n")
    }

    @Test("slow reads that their clients have abandoned are not run", arguments: [true, false])
    func overdueReads(isAtOwner: Bool) throws {
        let scene = try SlowCommandTests.start()
        let node = isAtOwner ? scene.owner : scene.followers[0]
        // They arrive together, and so are all confirmed before the first begins.
        for _ in 0..<3 { _ = scene.clients[node - 1].execute("SDIFF large large", isReadOnly: true) }
        scene.cluster.run(milliseconds: 3 * Int(scene.cluster.broker(1).settings.requestTimeout.milliseconds))
        #expect(scene.cluster.endSlowCommands() == 1 && scene.cluster.endSlowCommands() == 0)
    }

    @Test("a node reserves space for a snapshot that is much larger than the keys in memory")
    func roomForSnapshot() throws {
        let scene = try KeyScene()
        let members = (0..<500).map(String.init).joined(separator: " ")
        for set in 0..<300 { _ = scene.ask("SADD s\(set) \(members)") }
        let broker = scene.cluster.broker(scene.owner)
        let inMemory = broker.memoryUse.keyBytes
        _ = broker.saveKeys()
        scene.cluster.settle()
        // Each member takes two bytes in memory, and eight in a snapshot.
        #expect(inMemory < 300 * 500 * 3 && broker.memoryUse.keyBytes > 300 * 500 * 8)
    }

    @Test("slow commands are answered, and take effect once, if the owner changes meanwhile", arguments: [true, false])
    func failover(isReadOnly: Bool) throws {
        let scene = try SlowCommandTests.start()
        let command = scene.send(isReadOnly ? "SDIFF large large" : "SUNIONSTORE a large", isReadOnly: isReadOnly)
        scene.isolateOwner()
        #expect(scene.awaitNewOwner() < 100)
        scene.cluster.heal()
        for follower in scene.followers { scene.cluster.broker(follower).onPeerUp(NodeID(UInt64(scene.owner))) }
        scene.cluster.run(milliseconds: 200)
        #expect(SlowCommandTests.areEqual(scene) && command() == (isReadOnly ? "*0\r\n" : ":10\r\n"))
    }

    @Test("a removed large value is freed by another thread", arguments: ["DEL big", "SET big 1", "PEXPIRE big 1"])
    func garbage(line: String) throws {
        let scene = try KeyScene()
        let element = String(repeating: "x", count: 20_000)
        for _ in 0..<60 { _ = scene.ask("RPUSH big " + element) }
        _ = (scene.ask("RPUSH small x"), scene.ask("DEL small"))
        scene.cluster.run(milliseconds: 20)
        #expect(scene.cluster.garbageFreed == 0)
        _ = scene.ask(line)
        scene.cluster.run(milliseconds: 100)
        #expect(scene.cluster.garbageFreed == 3)
    }
}
