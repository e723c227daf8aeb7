import Locks
import Primitives

/// Lets other shards write to idle links themselves, which saves waking the mesh's loop for each message.
///
/// Whatever finds its link in use goes through that loop, and so does everything else until the loop has caught up.
/// This keeps each shard's messages in order, and lets a busy node batch those of all shards.
package final class DirectSender: Sendable {
    private struct State {
        var sockets: [NodeID: SharedSocket] = [:]
        /// Lists of batches on their way to the mesh's loop.
        var forwarded = 0
    }

    /// Each takes a system call, which the mesh's loop would share among the shards.
    private static let maxReceivers = 4
    private static let largestBatch = 64 << 10

    private let state = RankedLock(.registry, State())
    private let maxBytes: Int

    init(maxFrame: Int) { maxBytes = min(maxFrame, DirectSender.largestBatch) }

    /// Sends as many of the first batches as it can, and returns their number. The caller must pass the rest to
    /// `Mesh.forward`.
    package func send(_ batches: [FrameBatch]) -> Int {
        var sent = 0
        if batches.reduce(0, { $0 + $1.bytes.count }) <= maxBytes, batches.allSatisfy({ $0.isLive }) {
            for batch in batches.prefix(DirectSender.maxReceivers) {
                guard let socket = state.withLock({ $0.forwarded == 0 ? $0.sockets[batch.receiver] : nil }),
                    socket.send(batch.bytes, count: batch.frames.count)
                else { break }
                sent += 1
            }
        }
        if sent < batches.count { state.withLock { $0.forwarded += 1 } }
        return sent
    }

    /// The links have queued what `send` had left over.
    func noteQueued() {
        state.withLock { state in
            precondition(state.forwarded > 0, "every batch is offered to the direct sender first")
            state.forwarded -= 1
        }
    }

    func use(_ socket: SharedSocket?, for node: NodeID) { state.withLock { $0.sockets[node] = socket } }
}
