import PeerProtocol
import Primitives

/// A shard's messages for other nodes. They are encoded as they are sent, into one batch for each node.
///
/// A copy shares the buffers of its original, so only one of them may be changed afterwards.
package struct PeerOutput {
    /// After this many turns, the buffers are made anew, so that those for former nodes do not stay.
    private static let turnsPerRenewal = 1 << 12

    private var writers: [FrameWriter] = []
    private var turns = 0
    package private(set) var isEmpty = true

    /// The writer to which the caller adds a message for the node.
    @inline(__always)
    mutating func writer(for node: NodeID) -> FrameWriter {
        isEmpty = false
        for row in writers.indices where writers[row].receiver == node { return writers[row] }
        return addWriter(for: node)
    }

    private mutating func addWriter(for node: NodeID) -> FrameWriter {
        let writer = FrameWriter(for: node)
        writers.append(writer)
        return writer
    }

    package func forEachBatch(_ body: (FrameBatch) -> Void) {
        for writer in writers where !writer.isEmpty { body(writer.batch) }
    }

    package mutating func removeAll() {
        guard !isEmpty else { return }
        isEmpty = true
        turns += 1
        if turns.isMultiple(of: PeerOutput.turnsPerRenewal) { writers = [] }
        for writer in writers where !writer.isEmpty { writer.removeAll() }
    }
}
