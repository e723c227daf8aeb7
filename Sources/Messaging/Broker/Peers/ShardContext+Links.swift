import Hubs
import PeerProtocol
import Primitives
import Raft

/// How messages reach the links to other nodes.
extension ShardContext {
    /// Sends a message to another node, unless it has to give way on a full link. That counts in `messagesShed`.
    func transmit(_ message: PeerMessage, to node: NodeID) {
        let waiting = links.bytesWaiting(for: node)
        guard waiting > settings.link.replies else { return encode(message, for: node) }
        let bytes = message.payloadBytes
        switch settings.link.judge(message, bytes: bytes, behind: waiting, priority: { hub.shedder.priority(of: $0) }) {
        case .send: return encode(message, for: node)
        case .replace(let notice): encode(notice, for: node)
        case .drop: break
        }
        counters.messagesShed += 1
    }

    /// Raft's messages never give way. Leaders hold their entries back instead (`LinkQueues.congestedPeers`).
    func transmit(_ message: RaftMessage, of group: GroupID) {
        let writer = output.peers.writer(for: message.to)
        let bytes = writer.add(message, of: group, bulkBytes: settings.link.bulkBytes)
        if bytes >= settings.link.smallPayload { count(bytes, in: writer) }
    }

    func broadcast(_ message: PeerMessage) {
        for peer in peers where peer.isUp { encode(message, for: peer.id) }
    }

    private func encode(_ message: PeerMessage, for node: NodeID) {
        let writer = output.peers.writer(for: node)
        let size = writer.add(message, lane: message.lane(bulkBytes: settings.link.bulkBytes))
        guard size >= settings.link.smallPayload, case let bytes = message.payloadBytes else { return }
        if bytes >= settings.link.smallPayload { count(bytes, in: writer) }
    }

    /// Shows all shards that these bytes are on their way to the link.
    private func count(_ bytes: Int, in writer: FrameWriter) {
        guard let waiting = links[writer.receiver] else { return }
        waiting.add(bytes)
        writer.countedBytes += bytes
    }
}
