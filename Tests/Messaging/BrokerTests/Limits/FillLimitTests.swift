import Broker
import Hubs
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
}
