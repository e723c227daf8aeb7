import Broker
import Keys
import PeerProtocol
import Primitives
import Raft
import TestKit
import Testing

/// Reads and writes agree on when keys expire.
@Suite(.ownThread(nice: 5))
struct KeyTimeTests {
    @Test(
        "no read reports a key or field as expired while its renewal is on the way",
        arguments: [
            "GET key", "MGET other key", "EXISTS key", "KEYS k*", "SCAN 0 MATCH k*", "OBJECT ENCODING key",
            "EVAL_RO return(redis.call('get','key')) 0", "SORT_RO list BY nosort GET k*", "HGET hash field",
        ]
    )
    func renewal(line: String) throws {
        let scene = try KeyScene()
        for write in ["SET key A PX 50", "RPUSH list ey", "HSET hash field A", "HPEXPIRE hash 50 FIELDS 1 field"] {
            _ = scene.ask(write)
        }
        let alive = scene.ask(line, isReadOnly: true)
        scene.cluster.isLost = { _, _, message in
            if case .raft(_, let raft) = message, case .append = raft.body { true } else { false }
        }
        scene.send(line.hasPrefix("HGET") ? "HPEXPIRE hash 60000 FIELDS 1 field" : "PEXPIRE key 60000")
        scene.cluster.run(milliseconds: 60)
        #expect(scene.ask("LLEN list", isReadOnly: true) == ":1\r\n", "other keys do not wait")
        #expect(scene.cluster.broker(scene.owner).read(keyPartition: 0, batch: KeyTests.batch(line)) == nil)
        let reads = (1...3).map { scene.send(line, at: $0, isReadOnly: true) }
        scene.cluster.heal()
        scene.cluster.run(milliseconds: 1000)
        #expect(reads.map { $0() } == [alive, alive, alive])
    }

    @Test("a read that arrives during a pause of the process does not see a key that has expired meanwhile")
    func afterPause() throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 1) { $0.keyPartitions = 1 }
        cluster.run(milliseconds: 3000)
        #expect(cluster.executeNow("SET lock mine PX 500") == "+OK\r\n")
        let time = try #require(cluster.writeDirectly().timeIfFree())
        let resumed = MiniDirectLog(time: { (time.now + .seconds(1), time.wall + 1000) }, write: { _, _ in })
        withExtendedLifetime(resumed) {
            cluster.broker(1).directLog = resumed
            #expect(cluster.broker(1).read(keyPartition: 0, batch: KeyTests.batch("GET lock")) == nil)
            #expect(cluster.executeNow("GET lock") == "$-1\r\n")
        }
    }

    @Test(
        "a time to live begins when the slow command before it has ended",
        arguments: [BrokerSettings.KeyAck.quorum, .owner],
        ["SUNIONSTORE copy large", "SDIFF large large"]
    )
    func behindSlowCommand(ack: BrokerSettings.KeyAck, line: String) throws {
        let scene = try SlowCommandTests.start(ack: ack)
        let client = scene.clients[scene.owner - 1]
        // A write arrives in the same turn as the lock.
        if line.hasPrefix("SDIFF") { scene.send(line, isReadOnly: true) } else { client.execute(line) }
        let lock = scene.send("SET lock a NX PX 400")
        repeat {
            scene.cluster.run(milliseconds: 500)
        } while scene.cluster.endSlowCommands() > 0 && lock() == "no answer"
        #expect(lock() == "+OK\r\n" && scene.ask("SET lock b NX PX 400") == "$-1\r\n")
        #expect(scene.ask("PTTL lock") == ":400\r\n")
        #expect(SlowCommandTests.areEqual(scene))
    }

    @Test("a write does not wait for a slow command that arrived after it", arguments: [true, false])
    func beforeSlowCommand(isReadOnly: Bool) throws {
        let scene = try SlowCommandTests.start()
        _ = scene.ask("GET key", isReadOnly: true)
        let client = scene.clients[scene.owner - 1]
        let lock = client.execute("SET lock a NX PX 400")
        let slow = scene.send("SDIFF large large", isReadOnly: isReadOnly)
        #expect(slow() == "no answer" && client.reply(lock) == "+OK\r\n")
        #expect(SlowCommandTests.areEqual(scene) && slow() == "*0\r\n")
    }
}
