import BackupEngine
import Broker
import ClusterConfiguration
import Hubs
import LogFormat
import LogStorage
import NodeSettings
import PeerProtocol
import Primitives
import SystemOpenSSL

/// The data directory of a node that founds a cluster on its own, after a restore or for a takeover.
package struct FounderDirectory: RestoreDirectory {
    private let configuration: ClusterConfiguration
    private let own: ClusterConfiguration.Node
    private let directory: NewDirectory

    /// Throws unless the node's data directory exists and is empty.
    package init(_ configuration: ClusterConfiguration, node own: ClusterConfiguration.Node) throws {
        self.configuration = configuration
        self.own = own
        directory = try NewDirectory(own.dataDirectory)
    }

    package var staging: String { directory.staging }

    package var hubSettings: HubSettings {
        HubSettings(configuration, shard: 0, map: PartitionMap(configuration, shards: 1))
    }

    package func finish() throws { try directory.finish() }

    package func abandon() { directory.abandon() }

    package func openLog() throws -> LogStore<PosixDisk> {
        let settings = LogSettings(configuration)
        let seed = try SecureRandom.number()
        return try LogStore.open(disk: PosixDisk(), directory: directory.path, settings: settings, seed: seed).0
    }

    package func member(in store: LogStore<PosixDisk>) throws -> ClusterNode {
        try ClusterNode(own, NodeIdentity.load(from: store).node)
    }

    package func found(_ cluster: RestoredCluster, in store: LogStore<PosixDisk>, after index: LogIndex) throws
        -> String
    {
        let control = cluster.control
        let snapshot = cluster.controlSnapshot(after: index)
        try store.installSnapshot(
            group: .control,
            descriptor: snapshot.descriptor,
            state: snapshot.state,
            entries: []
        )
        let state = HardState(term: cluster.term, vote: cluster.node, commit: snapshot.descriptor.index)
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
        if control.records.revision > 0 { try store.writeMeta(RecordsFile.name, cluster.records) }
        try store.writeMeta(Formation.file, formation.encoded)
        try store.writeMeta(MemberList.file, list.encoded)
        return control.cluster.map { "\($0)" } ?? ""
    }
}

extension ClusterNode {
    package init(_ node: ClusterConfiguration.Node, _ id: NodeID) {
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
