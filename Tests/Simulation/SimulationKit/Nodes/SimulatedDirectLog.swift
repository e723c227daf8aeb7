import Broker
import DiskSimulation
import LogStorage
import Primitives

/// The log for a broker's synchronous writes. It is only sometimes available, like the real one, which requires a turn
/// with a single input.
final class SimulatedDirectLog: DirectLog {
    private unowned let node: SimulatedNode
    private var random: Xoshiro256

    init(_ node: SimulatedNode, seed: UInt64) {
        self.node = node
        random = Xoshiro256(seed: seed)
    }

    var now: Instant { node.now }

    func timeIfFree() -> (now: Instant, wall: Timestamp)? {
        let faults = node.disk.faults
        let isHealthy = faults.powerOffAt == nil && faults.failSyncAfter == nil && faults.capacity == nil
        guard node.appends.isEmpty, !node.isWriting, isHealthy, random.chance(2, in: 3) else { return nil }
        return (now, node.wall)
    }

    func write(_ entry: Entry, of group: GroupID) -> Bool {
        guard let store = node.store, store.hasSpace(bytes: entry.data.count + 16, items: 1) else { return false }
        do throws(StorageError) {
            try store.append(entry, of: group, hardState: nil)
            try store.sync()
        } catch {
            node.cluster.fail("node \(node.id): \(error), but no disk fault was injected")
            return false
        }
        let item = LogItem(group: group, entries: [entry])
        node.cluster.oracle.handedOut(item, node)
        node.cluster.oracle.becameDurable(item, node)
        node.cluster.sometimes.note(.writtenAtOnce)
        return true
    }
}
