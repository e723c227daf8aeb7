import Broker
import ClusterConfiguration
import LogStorage
import Primitives

/// Recognizes a data directory that was only tried out, so that nobody has to delete it by hand. Example: each of three
/// nodes ran in standalone mode for a moment, before they were started as a cluster. Each of them founded a cluster of
/// its own then, and they would never find each other.
extension NodeStorage {
    /// The marker file of a directory that is being erased.
    static let unused = "unused"
    /// A log with more entries counts as used.
    private static let entriesMax: LogIndex = 2000

    /// Returns whether the directory belongs to a cluster of this node alone that never held anything, although the
    /// configuration has other nodes, too.
    static func isUnused(_ setup: NodeSetup, _ store: LogStore<PosixDisk>, _ recovery: Recovery) throws -> Bool {
        if try store.readMeta(unused) != nil { return true }
        let configuration = setup.configuration
        guard configuration.mode == .cluster, configuration.nodes.count > 1 || !setup.join.isEmpty else { return false }
        let node = try NodeIdentity.load(from: store).node
        guard let list = try MemberList.load(from: store, own: setup.own.id, node: node),
            list.nodes.map(\.id) == [node], list.former.isEmpty, recovery.report.damages.isEmpty
        else { return false }
        let partitions = configuration.cluster.partitions
        return try recovery.replicas.allSatisfy { group, replica in
            guard replica.lastIndex <= entriesMax else { return false }
            var reader = ContentReader(
                group,
                replica,
                partitions: partitions,
                keyPartitions: configuration.keys.partitions
            )
            var next: LogIndex = 1
            while next <= replica.lastIndex, replica.snapshot == nil {
                let entries = try store.read(group: group, from: next, upTo: replica.lastIndex, maxBytes: 1 << 20)
                guard let last = entries.last else { return false }
                try reader.read(entries)
                next = last.index + 1
            }
            return reader.isEmpty
        }
    }
}
