import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Replays a group's log to find out whether it holds any user data.
package struct ContentReader: Sendable {
    private enum Machine: Sendable {
        case control(ControlState)
        case rooms(PartitionState)
        case keys(KeyPartition)
    }

    private var machine: Machine
    private let isRestored: Bool

    /// - Parameters:
    ///   - partitions: how many partitions of rooms there are. Those of keys follow.
    ///   - keyPartitions: how many partitions of keys there are.
    package init(_ group: GroupID, _ restored: RestoredReplica, partitions: Int, keyPartitions: Int) {
        isRestored = restored.snapshot != nil || restored.isFaulty
        guard let partition = group.partition else {
            machine = .control(ControlState())
            return
        }
        let number = Int(partition.rawValue)
        machine =
            number < partitions
            ? .rooms(PartitionState(partition: partition))
            : .keys(
                KeyPartition(
                    partition: partition,
                    share: KeyShare(partition: number - partitions, of: max(1, keyPartitions))
                )
            )
    }

    /// Takes the entries of the log, from the first one on.
    package mutating func read(_ entries: [Entry]) throws(DecodeError) {
        let commands = entries.filter { $0.kind == .command }
        switch machine {
        case .control(var state):
            for entry in commands { _ = state.apply(try ControlCommand(decoding: entry.data)) }
            machine = .control(state)
        case .rooms(var state):
            var effects: [PartitionState.Effect] = []
            for entry in commands { try state.apply(index: entry.index, data: entry.data, into: &effects) }
            machine = .rooms(state)
        case .keys(var state):
            var effects: [KeyPartition.Effect] = []
            for entry in commands { try state.apply(index: entry.index, data: entry.data, into: &effects) }
            machine = .keys(state)
        }
    }

    /// True if no room has ever had a message or a cursor, no command has changed a key, and there are no cluster
    /// records. A group that has been in use long enough to have a snapshot never counts as empty.
    package var isEmpty: Bool {
        guard !isRestored else { return false }
        switch machine {
        case .control(let state):
            // Backing up an unused cluster does not make it used.
            let backups = state.records.rows(RecordPrefix.backups).count
            let hasOnlyBackups = backups > 0 && backups == state.records.rows().count + state.records.revocations.count
            return (state.records.revision == 0 || hasOnlyBackups) && state.members.count <= 1
        case .rooms(let state): return state.roomCount == 0 && state.era == 0 && state.scheduledCount == 0
        case .keys(let state): return state.keyspace.statistics.changes == 0
        }
    }
}
