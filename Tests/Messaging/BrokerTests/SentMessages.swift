import Broker
import PeerProtocol
import Primitives
import Testing

extension FrameBatch {
    var messages: [PeerMessage] {
        var rest = bytes[...]
        return frames.compactMap { frame in
            defer { rest = rest.dropFirst(frame.size) }
            do {
                return try PeerMessage(decoding: rest.prefix(frame.size).dropFirst(PeerFrame.prefixBytes))
            } catch {
                Issue.record("a broker has sent a frame that cannot be decoded: \(error)")
                return nil
            }
        }
    }
}

extension PeerOutput {
    /// The decoded messages, node by node.
    var sent: [(to: NodeID, message: PeerMessage)] {
        var sent: [(to: NodeID, message: PeerMessage)] = []
        forEachBatch { batch in sent += batch.messages.map { (batch.receiver, $0) } }
        return sent
    }
}
