import Broker
import ClusterConfiguration
import LogStorage
import NodeKit
import Primitives

/// Recognizes a data directory that holds nothing of use, so that nobody has to delete it by hand. Example: three
/// nodes ran in standalone mode for a moment, before they were started as a cluster. Each of them founded a cluster of
/// its own then, and they would never find each other.
extension NodeStorage {
    /// The marker file of a directory that is being erased.
    static let unused = "unused"
    /// The marker file of a node that left after all its replicas had moved. One that was removed by force or replaced
    /// has none, so only an operator can discard its data.
    package static let handedOver = "handed-over"
    /// A log with more entries counts as used.
    private static let entriesMax: LogIndex = 2000

    /// Returns why the node starts over with an empty directory, or nil if it keeps what it has.
    static func reasonToErase(
        _ setup: any NodeStart,
        _ store: LogStore<PosixDisk>,
        _ recovery: Recovery
    ) throws -> String? {
        if try store.readMeta(unused) != nil { return "this node was interrupted while it erased its data directory" }
        if setup.configuration.discoveryName != nil, try store.readMeta(handedOver) != nil {
            return "this node has handed its data over and left its cluster: it joins again as a new node"
        }
        guard try isUnused(setup, store, recovery) else { return nil }
        return "this node has only run alone and stored nothing: it starts over with the other configured nodes"
    }

    /// Returns whether the directory belongs to a cluster of this node alone that never held anything, although the
    /// configuration has other nodes, too.
    private static func isUnused(_ setup: any NodeStart, _ store: LogStore<PosixDisk>, _ recovery: Recovery) throws
        -> Bool
    {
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
