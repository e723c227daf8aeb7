import Broker
import ClusterConfiguration
import Hubs
import LogStorage
import PeerProtocol
import Primitives

/// What `NodeBackup` needs from the running node. All members can be used from any thread.
package protocol BackupHost: Sendable {
    var configuration: ClusterConfiguration { get }
    /// This node's entry in the configuration.
    var own: ClusterConfiguration.Node { get }
    /// The names of the cluster's current members.
    var members: [String] { get }
    /// Whether this is the temporary node that `vencejo restore` starts on a backup.
    var isBackupViewer: Bool { get }
    var writer: LogWriter { get }
    var heldLog: HeldLog { get }
    var shards: Range<Int> { get }

    /// Schedules `body` on the event loop of a shard.
    func run(onShard shard: Int, _ body: @escaping @Sendable (Broker, OperatorRequests) -> Void)
    /// Changes the cluster's records. Returns the reason if that fails.
    func record(_ rows: [ClusterRecords.Change.Row]) async -> String?
    /// Sends a request to another member. Returns the body of the reply, or nil unless that member reported success.
    func send(_ request: AdminRequest, to member: String, timeout: Interval) async -> [UInt8]?
}
