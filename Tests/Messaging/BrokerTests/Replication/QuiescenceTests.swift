import Broker
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@Suite(.ownThread(nice: 5))
struct QuiescenceTests {
    private func idleCluster(milliseconds: Int = 5000) throws -> MiniCluster {
        let cluster = try MiniCluster(partitions: 2)
        cluster.skipsIdleTicks = true
        cluster.run(milliseconds: milliseconds)
        return cluster
    }

    private func sleepingCluster() throws -> MiniCluster {
        let cluster = try idleCluster(milliseconds: 12_000)
        try #require((1...3).allSatisfy { cluster.broker($0).isAsleep })
        return cluster
    }

    private func raftMessages(in cluster: MiniCluster, milliseconds: Int) -> Int {
        var count = 0
        cluster.change = { _, message in if case .raft = message { count += 1 } }
        cluster.run(milliseconds: milliseconds)
        return count
    }

    /// The milliseconds until another node serves the room.
    private func failover(in cluster: MiniCluster, from owner: Int) -> Int {
        let partition = cluster.broker(owner % 3 + 1).partition(of: RoomName("a"))
        return stride(from: 10, to: 10_000, by: 10).first { _ in
            cluster.run(milliseconds: 10)
            return (1...3).contains { $0 != owner && cluster.broker($0).isServing(partition) }
        } ?? .max
    }

    @Test("idle groups send no heartbeats")
    func quiet() throws {
        let cluster = try idleCluster()
        #expect(raftMessages(in: cluster, milliseconds: 6000) == 0)
        #expect((1...3).allSatisfy { cluster.broker($0).idlePause > .zero })
    }

    @Test("a quiet group commits without waiting for a tick, and goes quiet again")
    func wakes() throws {
        let cluster = try idleCluster()
        let owner = try #require(cluster.owner(of: "a"))
        let client = MiniClient(cluster, on: owner % 3 + 1)
        let command = client.publish("a", "1")
        cluster.settle()
        MiniClient.deliver(cluster, [client])
        #expect(try client.published[command]?.get() != nil && cluster.broker(owner).idlePause == .zero)
        cluster.run(milliseconds: 1500)
        #expect(raftMessages(in: cluster, milliseconds: 1000) == 0 && cluster.owner(of: "a") == owner)
    }

    @Test("a quiet group fails over as fast as one with heartbeats", arguments: [true, false])
    func failsOver(isKilled: Bool) throws {
        let times = try [false, true].map { (isQuiet: Bool) in
            let cluster = try idleCluster()
            if !isQuiet {
                try cluster.publishNow("1", to: "a")
                cluster.run(milliseconds: 200)
            }
            let owner = try #require(cluster.owner(of: "a"))
            if isKilled { cluster.kill(owner) } else { cluster.blackhole(owner) }
            return failover(in: cluster, from: owner)
        }
        #expect(times[1] <= times[0] + 100)
    }

    @Test("sleeping nodes send a keepalive every 180 ms, and their owners' announcements keep the partitions quiet")
    func sleeps() throws {
        let cluster = try sleepingCluster()
        var (keepalives, aboutGroups) = (0, 0)
        cluster.change = { _, message in
            switch message {
            case .keepalive: keepalives += 1
            case .raft, .wake, .quiesce: if message.partition != nil { aboutGroups += 1 }
            default: break
            }
        }
        cluster.run(milliseconds: 30 * 180)
        #expect((6 * 29...6 * 32).contains(keepalives) && aboutGroups == 0)
    }

    @Test("a sleeping cluster replaces a silent owner as soon as it is suspected", arguments: [10, 70, 130])
    func failsOverAsleep(phase: Int) throws {
        let cluster = try sleepingCluster()
        cluster.run(milliseconds: phase)
        let owner = try #require(cluster.owner(of: "a"))
        cluster.blackhole(owner)
        #expect((220...440).contains(failover(in: cluster, from: owner)))
    }

    @Test("after a last command, housekeeping runs once on time, then every few minutes until the relay is forgotten")
    func forgetsRelays() throws {
        let cluster = try MiniCluster(partitions: 1) { $0.keyPartitions = 1 }
        cluster.skipsIdleTicks = true
        cluster.run(milliseconds: 5000)
        let client = MiniClient(cluster, on: 1)
        _ = (client.publish("a", "1"), client.execute("SET a 1"))
        cluster.run(milliseconds: 1000)
        let (rooms, keys) = (PartitionID(0), PartitionID(1))
        func ends() -> [LogIndex] {
            [rooms, keys].compactMap { cluster.broker(1).raftNode(GroupID(partition: $0))?.lastIndex }
        }
        let before = ends()
        cluster.run(milliseconds: 13 * 60_000)
        #expect(zip(ends(), before).map { $0 - $1 } == [4, 4])
        #expect(cluster.broker(1).partitionState(rooms)?.remembersRelays == false)
        #expect(cluster.broker(1).keyPartition(keys)?.remembersRelays == false)
    }

    @Test("an operator's request wakes a sleeping shard")
    func wakesForInput() throws {
        let broker = try sleepingCluster().broker(1)
        broker.resign()
        #expect(broker.needsFullTick && broker.idlePause <= broker.settings.idleTick)
    }

    @Test("shard 0 does not pause while another shard is busy, and falls asleep afterwards")
    func staysUpForOthers() throws {
        let cluster = try sleepingCluster()
        let broker = cluster.broker(1)
        broker.onShardMessage(.busy)
        #expect(broker.idlePause == .zero)
        cluster.run(milliseconds: 1500)
        #expect(broker.idlePause == .zero)
        cluster.run(milliseconds: 5000)
        #expect(broker.isAsleep)
    }

    @Test("a hung shard is replaced although its node sends keepalives", arguments: [true, false])
    func hungShard(isClientWaiting: Bool) throws {
        let cluster = try sleepingCluster()
        let owner = try #require(cluster.owner(of: "a"))
        cluster.isLost = { from, to, message in
            if case .owners = message { return from == NodeID(UInt64(owner)) }
            return message.partition != nil && [from, to].contains(NodeID(UInt64(owner)))
        }
        if isClientWaiting { _ = MiniClient(cluster, on: owner % 3 + 1).publish("a", "1") }
        #expect(failover(in: cluster, from: owner) < (isClientWaiting ? 1500 : 4000))
    }

    @Test("a quiet leader that is cut off steps down")
    func stepsDown() throws {
        let cluster = try idleCluster()
        let owner = try #require(cluster.owner(of: "a"))
        cluster.blackhole(owner)
        cluster.run(milliseconds: 1500)
        #expect(!cluster.broker(owner).owns(RoomName("a")))
    }
}
