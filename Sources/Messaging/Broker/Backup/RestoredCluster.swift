import BackupFormat
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// A new single-node cluster whose rooms come from a backup of another cluster, or from Redis.
///
/// After a backup, the groups continue its logs, as after the loss of a majority (`RecoveryPlan`): with a membership in
/// which only the new node votes, in a term in which nobody has voted, and with new epochs for all rooms. The old nodes
/// are removed by force, so that none of them can be mistaken for a member.
package struct RestoredCluster: Sendable {
    package private(set) var control: ControlState
    package let node: NodeID
    /// The term of the first entries that are not from the backup.
    package let term: Term
    private let time: Timestamp

    /// - Parameters:
    ///   - snapshot: the last snapshot of the control group, or nothing.
    ///   - entries: the entries between the snapshot and the cut.
    ///   - keyPartitions: their new number, if it changes.
    package init(
        _ cut: ClusterCut,
        snapshot: [UInt8],
        entries: [Entry],
        node: ClusterNode,
        time: Timestamp,
        keyPartitions: Int? = nil
    ) throws(DecodeError) {
        var control = try ControlState(snapshot: snapshot)
        for entry in entries where entry.kind == .command {
            _ = control.apply(try ControlCommand(decoding: entry.data))
        }
        guard control.placement != nil else { throw .malformed("control group") }
        control.found(by: node, keyPartitions: keyPartitions)
        self.control = control
        self.node = node.id
        self.time = time
        term = RestoredCluster.firstTerm(after: cut)
    }

    /// Makes the cluster an isolated copy. Its feature level rises at once, which shuts out the nodes that would ignore
    /// that. Returns false if its records are full.
    package mutating func isolate() -> Bool {
        _ = control.apply(.setFeatureLevel(FeatureLevel.isolatedCopies))
        return control.apply(
            .write(ClusterRecords.Change(revision: control.records.revision, rows: [.isolation(true)]))
        )
    }

    /// Far above the term of any entry in the backup.
    package static func firstTerm(after cut: ClusterCut) -> Term {
        (cut.groups.map(\.term).max() ?? 0) + RecoveryPlan.termsAhead
    }

    /// Creates a brand-new cluster whose rooms are still in Redis.
    package init(
        takingOverBy node: ClusterNode,
        partitions: Int,
        keyPartitions: Int,
        replicationFactor: Int,
        featureLevel: UInt16,
        time: Timestamp
    ) {
        let replicas = Array(repeating: [node.id], count: partitions + keyPartitions)
        var control = ControlState()
        let first = ControlCommand.initialize(
            nodes: [node],
            partitions: partitions,
            keyPartitions: keyPartitions,
            replicationFactor: replicationFactor,
            placement: PlacementTable(version: 1, replicas: replicas)
        )
        _ = control.apply(first)
        _ = control.apply(.setFeatureLevel(featureLevel))
        let row = ClusterRecords.Change.Row(name: Takeover.name, value: Takeover().encoded)
        _ = control.apply(.write(ClusterRecords.Change(revision: 0, rows: [row])))
        self.control = control
        self.node = node.id
        self.time = time
        term = 1
    }

    /// The state of the control group, which has no log yet. `index` is the last entry of its old log.
    package func controlSnapshot(after index: LogIndex) -> (descriptor: SnapshotDescriptor, state: [UInt8]) {
        let membership = Membership(voters: [node])
        return (
            SnapshotDescriptor(index: index + 1, term: term, membership: membership), control.encodeSnapshot()
        )
    }

    /// The records as nodes keep them for their next start.
    package var records: [UInt8] {
        var writer = ByteWriter()
        control.records.encode(into: &writer)
        return writer.bytes
    }

    /// The first entries of a partition that are not from the backup. They replace everything after `index`.
    package func beginning(
        of partition: PartitionID,
        after index: LogIndex,
        random: inout Xoshiro256
    ) -> LogItem {
        let change = MembershipChange.recover(voters: [node]).encoded()
        var entries = [Entry(term: term, index: index + 1, kind: .membership, data: change)]
        // Clients hold no positions in keys, so there is no epoch to renew.
        if Int(partition.rawValue) < control.partitions {
            var batch = RoomEntryWriter(timestamp: time)
            batch.recover(epochSeed: random.next() | 1)
            entries.append(Entry(term: term, index: index + 2, data: batch.bytes))
        }
        let state = HardState(term: term, vote: node, commit: index + LogIndex(entries.count))
        return LogItem(group: GroupID(partition: partition), hardState: state, entries: entries)
    }
}
