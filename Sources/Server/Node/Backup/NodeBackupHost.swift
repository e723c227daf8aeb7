import BackupEngine
import Broker
import ClusterConfiguration
import Hubs
import LogStorage
import NodeData
import PeerProtocol
import Primitives

/// Connects `NodeBackup` and `NodeErasure` to a node's shards, log and peers.
struct NodeBackupHost: BackupHost {
    let node: NodeRuntime
    /// Nil if the node has no peers.
    let relay: AdminRelay?

    var configuration: ClusterConfiguration { node.configuration }
    var own: ClusterConfiguration.Node { node.setup.own }
    var members: [String] { node.members.list.nodes.map(\.name) }
    var isBackupViewer: Bool { node.setup.isBackupViewer }
    var writer: LogWriter { node.writer }
    var heldLog: HeldLog { node.storage.heldLog }
    var shards: Range<Int> { node.inboxes.indices }

    func run(onShard shard: Int, _ body: @escaping @Sendable (Broker, OperatorRequests) -> Void) {
        node.inboxes.post(.call { body($0.broker, $0.operatorRequests) }, to: shard)
    }

    func record(_ rows: [ClusterRecords.Change.Row]) async -> String? {
        if case .failed(let reason) = await node.records.change(rows) { reason } else { nil }
    }

    func send(_ request: AdminRequest, to member: String, timeout: Interval) async -> [UInt8]? {
        let reply = await relay?.pass(request, to: member, within: timeout)
        return reply?.status == 200 && reply?.node == member ? reply?.body : nil
    }
}
