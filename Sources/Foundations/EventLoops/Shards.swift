import Dispatch
import NIOCore
import Primitives

/// The shards of a process: one event loop and thread each.
package final class Shards: Sendable {
    package let all: [Shard]

    /// For `pollsIfBusy`, see `BusyPolling`.
    package init(count: Int, uring: UringUse = .whereFaster, pollsIfBusy: Bool = true) {
        precondition(count > 0)
        all = (0..<count).map { Shard(index: $0, uring: uring, pollsIfBusy: pollsIfBusy) }
    }

    package var count: Int { all.count }

    package subscript(index: Int) -> Shard { all[index] }

    /// Returns the indices of the shards whose loop has not ticked for longer than `limit`. It is used by the liveness
    /// probe, from a thread that belongs to no shard.
    package func stalled(longerThan limit: Interval, at now: Instant) -> [Int] {
        all.filter { $0.pulse.silence(at: now) > limit }.map(\.index)
    }

    /// Closes every socket and stops the threads.
    package func shutDown() async throws { for shard in all { try await shard.loop.shutdownGracefully() } }

    /// Like `shutDown`, for callers outside of tasks. Must not be called on a shard's thread.
    package func shutDownBlocking() throws { for shard in all { try shard.loop.syncShutdownGracefully() } }
}
