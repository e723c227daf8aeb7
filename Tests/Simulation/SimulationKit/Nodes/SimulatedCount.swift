import DequeModule
import Hubs
import Primitives

/// A number that the shards of a simulated node share. Sendable, because a cluster has one thread.
final class SimulatedCount: SharedCount, @unchecked Sendable {
    private(set) var value = 0

    func add(_ delta: Int) { value += delta }
}

/// The bytes that wait for a link: the oldest frames that are overdue, because the link is cut or their receiver is
/// paused. Sendable, because a cluster has one thread.
final class SimulatedLinkQueue: SharedCount, @unchecked Sendable {
    private unowned let cluster: SimulatedCluster
    private let row: Int

    init(_ cluster: SimulatedCluster, row: Int) {
        self.cluster = cluster
        self.row = row
    }

    var value: Int {
        var bytes = 0
        for frame in cluster.network.directions[row].live.frames.prefix(64) {
            guard frame.arrival < cluster.now else { break }
            bytes += frame.bytes.count
        }
        return bytes
    }

    /// Frames reach the link immediately.
    func add(_ delta: Int) {}
}
