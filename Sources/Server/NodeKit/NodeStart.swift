import Broker
import ClusterConfiguration
import Logging
import Primitives

/// How a node was started. The parts of a node get this instead of the node, so that they cannot reach each other.
package protocol NodeStart: Sendable {
    /// The configuration at the start, without later reloads.
    var configuration: ClusterConfiguration { get }
    /// This node's entry in the configuration.
    var own: ClusterConfiguration.Node { get }
    /// Gossip addresses of the cluster that the node is to join. Empty if it does not join one.
    var join: [String] { get }
    /// True once `vencejo bootstrap` has asked this node to found a cluster, and the node has agreed.
    var mayFoundCluster: Bool { get }
    /// The node only serves a backup for inspection, so it does not publish scheduled messages.
    var isBackupViewer: Bool { get }
    var isolation: Isolation { get }
    /// When the node began to start, on the monotonic clock.
    var started: Instant { get }
    /// The maximum number of files and sockets that the process may have open.
    var descriptorLimit: UInt64 { get }
    var logger: Logger { get }
}

extension NodeStart {
    /// Whether the node joins a cluster, instead of founding one, if its data directory is empty.
    package var joinsIfEmpty: Bool { !mayFoundCluster && (!join.isEmpty || configuration.discoveryName != nil) }

    /// The logs whose entries may be acknowledged before they are synced. After a power cut, these logs are *in doubt*:
    /// they may lack acknowledged entries.
    package var unsyncedLogs: LogDoubt {
        configuration.log.sync != .always ? .all : configuration.keys.sync != .always ? .keys : .none
    }
}
