import Locks
import Primitives

/// Lets other shards write to idle links themselves, which saves waking the mesh's loop for each message.
///
/// Whatever finds its link in use goes through that loop, and so does everything else until the loop has caught up.
/// This keeps each shard's messages in order, and lets a busy node batch those of all shards.
package final class DirectSender: Sendable {
    private struct State {
        var sockets: [NodeID: SharedSocket] = [:]
        /// Batches on their way to the mesh's loop.
        var forwarded = 0
    }

    /// Each takes a system call, which the mesh's loop would share among the shards.
    private static let maxReceivers = 4
    private static let largestBatch = 64 << 10

    private let state = RankedLock(.registry, State())
    private let maxBytes: Int

    init(maxFrame: Int) { maxBytes = min(maxFrame, DirectSender.largestBatch) }

    /// Sends and removes what it can. Unless nothing is left, the caller must pass the rest to `Mesh.send`.
    package func send(_ messages: inout EncodedMessages) {
        if messages.bytes.count <= maxBytes, messages.areLive {
            for _ in 0..<DirectSender.maxReceivers {
                guard let receiver = messages.frames.first?.receiver,
                    let socket = state.withLock({ $0.forwarded == 0 ? $0.sockets[receiver] : nil }),
                    messages.remove(for: receiver, if: socket.send)
                else { break }
            }
        }
        if !messages.isEmpty { state.withLock { $0.forwarded += 1 } }
    }

    /// The links have queued a batch that `send` had left over.
    func noteQueued() {
        state.withLock { state in
            precondition(state.forwarded > 0, "every batch is offered to the direct sender first")
            state.forwarded -= 1
        }
    }

    func use(_ socket: SharedSocket?, for node: NodeID) { state.withLock { $0.sockets[node] = socket } }
}
