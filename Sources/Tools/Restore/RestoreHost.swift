import BackupEngine
import ClusterConfiguration

/// What a restore needs from the node, which is in a higher layer.
package protocol RestoreHost: Sendable {
    /// Throws unless the node's data directory exists and is empty.
    func directory(of node: ClusterConfiguration.Node, _ configuration: ClusterConfiguration) throws
        -> any RestoreDirectory
    /// Runs a node on restored data, in this process, until the task is cancelled.
    func serve(_ configuration: ClusterConfiguration, node name: String) async throws
}
