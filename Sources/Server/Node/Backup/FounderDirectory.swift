import Broker
import ClusterConfiguration
import LogFormat
import LogStorage
import PeerProtocol
import Primitives

extension RestoredCluster {
    /// Writes the state of the control group, and the files that make the directory a node's. Returns the cluster's
    /// identity.
    ///
    /// - Parameter index: the last entry of the group's old log.
    func begin(in store: LogStore<PosixDisk>, after index: LogIndex) throws -> String {
        let snapshot = controlSnapshot(after: index)
        try store.installSnapshot(
            group: .control,
            descriptor: snapshot.descriptor,
            state: snapshot.state,
            entries: []
        )
        let state = HardState(term: term, vote: node, commit: snapshot.descriptor.index)
        try store.append([LogItem(group: .control, hardState: state)])
        try store.sync()
        let formation = Formation(
            Dictionary(uniqueKeysWithValues: control.members.map { ($0.name, $0.id) }),
            order: control.members.map(\.name)
        )
        let list = MemberList(
            nodes: control.members,
            former: control.formerNodes,
            featureLevel: control.featureLevel
        )
        if control.records.revision > 0 { try store.writeMeta(NodeRecords.file, records) }
        try store.writeMeta(Formation.file, formation.encoded)
        try store.writeMeta(MemberList.file, list.encoded)
        return control.cluster.map { "\($0)" } ?? ""
    }
}

extension ClusterNode {
    init(_ node: ClusterConfiguration.Node, _ id: NodeID) {
        self.init(
            id: id,
            name: node.id,
            host: node.host,
            meshPort: UInt16(clamping: node.meshPort),
            zone: node.zone,
            weight: node.weight
        )
    }
}
