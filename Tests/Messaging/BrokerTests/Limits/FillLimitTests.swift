import Broker
import Hubs
import PeerProtocol
import Primitives
import Raft
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct FillLimitTests {
    /// Only the test's thread uses it.
    private final class Count: BoundedCount, @unchecked Sendable {
        private(set) var value = 0

        func add(_ delta: Int) { value += delta }

        func increment(upTo limit: Int) -> Bool {
            guard value < limit else { return false }
            value += 1
            return true
        }
    }

    @Test("a shard fills no replica while other shards use the node's limit, and releases its own part afterwards")
    func sharedLimit() throws {
        let damaged = RestoredReplica(hardState: HardState(term: 3, vote: NodeID(1), commit: 0), isFaulty: true)
        let syncs = Count()
        syncs.add(1)
        let cluster = try MiniCluster(restored: [0, 1].map { (GroupID(partition: PartitionID($0)), damaged) }) {
            $0.parallelSyncsPerNode = 1
            $0.nodeSyncs = syncs
        }
        func filled() -> Int { cluster.events.count { if case .snapshotInstalled = $0.1 { true } else { false } } }
        cluster.run(milliseconds: 5000)
        #expect(filled() == 0)
        syncs.add(-1)
        cluster.run(milliseconds: 5000)
        #expect(filled() == 2 && syncs.value == 0)
    }

    @Test("a damaged control replica is filled at once, however low the rate limit is")
    func controlIsNotThrottled() throws {
        let cluster = try MiniCluster { ($0.snapshotChunkBytes, $0.transferRate) = (12, 1) }
        cluster.run(milliseconds: 1000)
        let leader = try #require(cluster.controlLeader)
        let node = leader % 3 + 1
        var disk = cluster.disk(node)
        for row in disk.indices where disk[row].0 == .control { disk[row].1.isFaulty = true }
        cluster.kill(node)
        try cluster.revive(node, disk)
        cluster.run(milliseconds: 3000)
        #expect(cluster.broker(node).counters.snapshotsInstalled > 0 && cluster.broker(node).placement != nil)
    }

    @Test("a damaged control replica is filled while partitions use up the limits of both nodes")
    func controlDoesNotWait() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 1000)
        let leader = try #require(cluster.controlLeader)
        let node = leader % 3 + 1
        var disk = cluster.disk(node)
        for row in disk.indices where disk[row].0 == .control { disk[row].1.isFaulty = true }
        let syncs = Count()
        syncs.add(1)
        cluster.kill(node)
        cluster.isLost = { _, _, message in if case .snapshotRequest = message { true } else { false } }
        try cluster.revive(node, disk) {
            $0.parallelSyncsPerNode = 1
            $0.nodeSyncs = syncs
        }
        cluster.run(milliseconds: 1000)
        // The node has no partitions yet and ignores the chunk, so one transfer holds the leader's slot for 10 s.
        for number in UInt32(0)..<4 {
            let request = PeerMessage.snapshotRequest(GroupID(partition: PartitionID(number)))
            cluster.broker(leader).onPeerMessage(from: NodeID(UInt64(node)), request)
        }
        cluster.settle()
        try #require(cluster.broker(leader).counters.snapshotsSent == 1 && cluster.broker(node).placement == nil)
        cluster.heal()
        cluster.run(milliseconds: 2000)
        #expect(cluster.broker(node).placement != nil)
    }
}
