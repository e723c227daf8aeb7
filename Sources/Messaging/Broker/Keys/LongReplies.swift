import Hubs
import Keys
import PeerProtocol
import Primitives

/// Replies that are too long to send to another node unasked: it may have no memory for them, and they would keep both
/// nodes' loops busy. The owner keeps them until that node's relay has fetched them in parts.
struct LongReplies {
    /// A relay's read, or its batch in the log.
    struct Name: Hashable {
        var relay: RelayID
        var isRead: Bool
        /// The read's token, or the batch's number in the stream.
        var number: UInt64
    }

    private struct Row {
        var bytes: [UInt8]
        let node: NodeID
        var usedAt: Instant
        let share: ReplyMemory.Share
    }

    /// The length of the parts without a size, which version 0.6.0 asks for until it has read the control log.
    static let partBytes = 8 << 20
    /// The length of each part but the last, which is shorter. Each ends with the length of all replies.
    static let sizedPartBytes = 1 << 20
    /// Longer replies to a read come in sized parts. A relay drops a shorter one if it has no memory, and asks again.
    /// It cannot repeat a write, so only a reply of up to one part is sent unasked.
    static let wholeReadBytes = 4 << 20
    /// Replies that nobody has asked for during this time are dropped. Their relay is gone.
    static let timeout = Interval.seconds(10)

    private var rows: [Name: Row] = [:]

    /// The bytes of the replies to writes that are being fetched. Those of a relay that has stopped do not count.
    func bytesOfWrites(at now: Instant) -> Int {
        guard !rows.isEmpty else { return 0 }
        return rows.reduce(0) { $0 + ($1.key.isRead || now - $1.value.usedAt > .seconds(1) ? 0 : $1.value.bytes.count) }
    }

    /// Takes the replies that have to be fetched out of the results for another node.
    mutating func fit(_ message: inout KeyResults, for node: NodeID, _ context: ShardContext) {
        let waiting = context.links.bytesWaiting(for: node)
        for (row, result) in message.results.enumerated() {
            let isDeferred = context.settings.link.defersReply(bytes: result.outcome.byteCount, behind: waiting)
            guard case .replied(let bytes) = result.outcome, isDeferred || bytes.count > LongReplies.sizedPartBytes
            else { continue }
            keep(bytes, as: Name(relay: message.relay, isRead: false, number: result.sequence), for: node, context)
            message.results[row].outcome = .unknown
        }
    }

    /// The same for the replies to blocked commands, which all replicas keep. An empty reply tells the relay to poll.
    static func fit(_ message: inout KeyServed, for node: NodeID, _ context: ShardContext) {
        let waiting = context.links.bytesWaiting(for: node)
        for (row, reply) in message.replies.enumerated() {
            let isTooLong = reply.bytes.count > PeerFrame.repliesLimit
            if context.featureLevel >= FeatureLevel.boundedReplies {
                let isDeferred = context.settings.link.defersReply(bytes: reply.bytes.count, behind: waiting)
                if isTooLong || isDeferred { message.replies[row].bytes = [] }
            } else if isTooLong {
                let text = "the command was executed, but its reply is too long to pass between nodes of version 0.6.0"
                message.replies[row].bytes = Array("-ERR \(text)\r\n".utf8)
            }
        }
    }

    /// Returns the outcome to send for the read of another node: `.unknown` if its replies have to be fetched.
    mutating func fit(_ outcome: KeyOutcome, of read: PendingKeyRead, token: UInt64, _ context: ShardContext)
        -> KeyOutcome
    {
        guard case .replied(let bytes) = outcome, bytes.count > LongReplies.wholeReadBytes,
            case .relay(let node, _) = read.requester
        else { return outcome }
        if outcome.fitsFrame, read.batch.first != KeyBatch.Kind.commands.rawValue { return outcome }
        keep(bytes, as: Name(relay: read.relay, isRead: true, number: token), for: node, context)
        return .unknown
    }

    /// A relay that repeats its read gets the first replies, because it may have some parts of them already.
    private mutating func keep(_ bytes: [UInt8], as name: Name, for node: NodeID, _ context: ShardContext) {
        if rows[name] != nil { return rows[name]!.usedAt = context.now }
        let share = ReplyMemory.Share(bytes.capacity, at: .owner, of: context.replyMemory)
        rows[name] = Row(bytes: bytes, node: node, usedAt: context.now, share: share)
    }

    /// Answers a relay's request for a part, or its release of the replies. See `LongReplyParts`.
    mutating func part(for read: PendingKeyRead, at now: Instant) -> KeyOutcome {
        let batch = read.batch.withUnsafeBytes { try? KeyBatch(decoding: $0) }
        guard let tickets = batch?.tickets, tickets.count >= 2 else { return .unknown }
        let name = Name(relay: read.relay, isRead: tickets[0] == 1, number: tickets[1])
        guard tickets.count >= 3 else {
            rows[name] = nil
            return .replied([])
        }
        let offset = Int(clamping: tickets[2])
        guard let bytes = rows[name]?.bytes, offset <= bytes.count else { return .unknown }
        rows[name]?.usedAt = now
        let isSized = tickets.count > 3
        guard isSized else { return .replied(Array(bytes[offset...].prefix(LongReplies.partBytes))) }
        var part = ByteWriter(capacity: LongReplies.sizedPartBytes + 8)
        part.writeRaw(bytes[offset...].prefix(LongReplies.sizedPartBytes))
        part.write(UInt64(bytes.count))
        return .replied(part.bytes)
    }

    /// A relay that has lost its link to the owner gives up its replies, and writes must not wait for their memory.
    mutating func expire(at now: Instant, isReachable: (NodeID) -> Bool) {
        guard !rows.isEmpty else { return }
        for (name, row) in rows where now - row.usedAt > LongReplies.timeout || !isReachable(row.node) {
            rows[name] = nil
        }
    }
}

/// The parts that a relay has fetched so far.
final class LongReplyParts {
    let name: LongReplies.Name
    /// The read, which another owner can repeat. Nil for a batch in the log, whose replies are lost with their owner.
    let read: ArraySlice<UInt8>?
    private(set) var bytes: [UInt8] = []
    /// The length of all replies, which the first part tells.
    private var total = 0
    private var share: ReplyMemory.Share?

    init(_ name: LongReplies.Name, read: ArraySlice<UInt8>? = nil) {
        self.name = name
        self.read = read
    }

    /// The batch that asks for the next part.
    var request: ArraySlice<UInt8> { batch([UInt64(bytes.count), 1]) }
    /// The batch that lets the owner forget the replies.
    var release: ArraySlice<UInt8> { batch([]) }

    private func batch(_ tickets: [UInt64]) -> ArraySlice<UInt8> {
        KeyBatch(kind: .part, tickets: [name.isRead ? 1 : 0, name.number] + tickets).encoded()[...]
    }

    /// Returns true if this was the last part.
    func add(_ part: [UInt8]) -> Bool {
        total = Int(clamping: part.suffix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) })
        // `dropLast` would be the one of sequences here, which copies byte by byte.
        bytes.append(contentsOf: part[..<max(0, part.count - 8)])
        return bytes.count >= total || part.count <= 8
    }

    /// Takes the memory for all parts, once their length is known. Returns false if the next part has to wait for it.
    /// The replies to writes go first, because they are lost if they are not fetched in time.
    func reserve(in memory: ReplyMemory) -> Bool {
        guard share == nil else { return true }
        guard memory.mayFetch(forRead: read != nil) else { return false }
        guard total > 0 else { return true }
        let length = min(total, Int(Int32.max))
        share = ReplyMemory.Share(length, at: .client, of: memory)
        bytes.reserveCapacity(length)
        return true
    }
}

extension KeyOutcome {
    /// The outcome is short enough for a message to another node.
    var fitsFrame: Bool { byteCount <= PeerFrame.repliesLimit }
}
