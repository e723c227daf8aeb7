import Broker
import Hubs
import LogStorage
import PeerProtocol
import Primitives

/// The empty data directory that `NodeRestore` fills. Only the node knows which files it needs besides the log.
package protocol RestoreDirectory {
    /// Where the files of a backup wait until the log adopts them.
    var staging: String { get }
    /// How the node will map channels to rooms, and rooms to partitions.
    var hubSettings: HubSettings { get }

    func openLog() throws -> LogStore<PosixDisk>
    /// Returns the member that the directory belongs to, and creates its identity if there is none.
    func member(in store: LogStore<PosixDisk>) throws -> ClusterNode
    /// Writes the state of the control group and the node's metadata files. Returns the id of the new cluster.
    ///
    /// - Parameter index: the last entry of the control group's old log.
    func found(_ cluster: RestoredCluster, in store: LogStore<PosixDisk>, after index: LogIndex) throws -> String
    /// Marks the directory as complete, so that a node can start in it.
    func finish() throws
    /// Empties the directory again.
    func abandon()
}
