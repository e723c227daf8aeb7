import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// How many bytes may wait for a link before each kind of traffic gives way. A link is thus filled, but never
/// overflows, which would reset it and lose votes and heartbeats with everything else.
package struct LinkLimits: Sendable {
    /// Above this, relays keep their commands.
    package var commands: Int
    /// Above this, leaders keep their entries. It is higher, because commands wait for entries.
    package var entries: Int
    /// Above this, large replies to reads are not sent, and their relays ask again.
    package var replies: Int
    /// Above this, messages of rooms are not sent. Relays read those of stored rooms from the log later.
    package var publications: Int
    /// Up to this, a partition with nothing in flight may always send, so that a flood of messages cannot stop writes.
    package var reserve: Int
    /// Up to this, relays trickle best-effort messages. The rest of the reserve is left to writes.
    var bestEffortReserve: Int { publications + (reserve - publications) / 2 }
    /// Smaller payloads are not counted before they reach the link.
    package var smallPayload = 1024
    /// See `PeerMessage.lane`.
    package var bulkBytes = PeerMessage.bulkBytes

    /// - Parameter capacity: the bytes at which the link is reset.
    package init(capacity: Int) {
        commands = capacity / 64
        entries = capacity / 32
        replies = capacity / 8
        publications = capacity / 2
        reserve = capacity / 8 * 5
    }

    /// True if the owner should keep a write's reply of this size, and let the relay fetch it in parts.
    func defersReply(bytes: Int, behind waiting: Int) -> Bool {
        bytes >= PeerMessage.bulkBytes && waiting > replies && waiting + bytes > reserve
    }

    /// `publications` for a room of this priority.
    private func limit(for priority: RoomPriority) -> Int {
        priority == .low ? publications / 2 : priority == .normal ? publications : bestEffortReserve
    }

    enum Verdict {
        case send
        /// A small message tells the receiver to ask again.
        case replace(PeerMessage)
        case drop
    }

    /// Decides about a message with a payload of `bytes`, in front of which `waiting` bytes are queued.
    func judge(_ message: PeerMessage, bytes: Int, behind waiting: Int, priority: (RoomName) -> RoomPriority) -> Verdict
    {
        guard waiting > replies else { return .send }
        switch message {
        case .publications(let partition, let room, let epoch, _) where waiting > limit(for: priority(room)):
            guard epoch != 0 else { return .drop }
            return .replace(.publications(partition, room, epoch: epoch, []))
        case .fetched(var reply) where bytes >= smallPayload:
            // Relays repeat the read after this status. They would pass `.busy` on to the client.
            reply.status = .notOwner(nil)
            reply.publications = []
            return .replace(.fetched(reply))
        case .keyReadReply(var reply) where bytes >= smallPayload:
            reply.status = .busy
            return .replace(.keyReadReply(reply))
        case .marked where waiting > publications: return .drop
        case .channelReply where bytes >= smallPayload && waiting > publications: return .drop
        default: return .send
        }
    }
}

extension PeerMessage {
    /// The bytes of clients' data in the message that count against `LinkLimits`.
    var payloadBytes: Int {
        func size(_ publications: [Publication]) -> Int { publications.reduce(0) { $0 + $1.body.count } }
        switch self {
        case .raft(_, let message): return message.load(bulkBytes: PeerMessage.bulkBytes).entryBytes
        case .publish(let stream): return stream.commands.reduce(0) { $0 + $1.count }
        case .announce(_, _, let body), .announceCounted(_, _, _, let body), .offer(_, _, _, let body):
            return body.count
        case .publications(_, _, _, let publications): return size(publications)
        // The bulk lane has its own limit, and takes no capacity from live messages.
        case .fetched(let reply): return lane() == .bulk ? 0 : size(reply.publications)
        case .channelReply(_, _, .table(let page)): return size(page.publications)
        case .channelReply(_, _, .scheduled(let page)): return page.messages.reduce(0) { $0 + $1.body.count }
        case .channelReply(_, _, .unread(let page)): return page.weight
        case .marked(_, _, let summary): return summary.room.count + summary.byTags.weight
        case .keyResults(let message): return message.results.reduce(0) { $0 + $1.outcome.byteCount }
        case .keyServed(let message): return message.replies.reduce(0) { $0 + $1.bytes.count }
        case .keyRead(let read): return read.batch.count
        case .keyReadReply(let reply):
            guard case .ok(.replied(let bytes)) = reply.status else { return 0 }
            return bytes.count
        default: return 0
        }
    }
}
