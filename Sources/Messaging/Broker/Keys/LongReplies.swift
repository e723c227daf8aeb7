import Keys
import PeerProtocol
import Primitives

/// Replies that are too long for one message to another node, or that would keep both nodes' loops busy for too long.
/// The owner keeps them until that node's relay has fetched them in parts.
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
        var usedAt: Instant
    }

    /// The length of the parts without a size, which version 0.6.0 asks for until it has read the control log.
    static let partBytes = 8 << 20
    /// The length of each part but the last, which is shorter. Each ends with the length of all replies.
    static let sizedPartBytes = 1 << 20
    /// Longer replies to a read come in sized parts. Those to a write only do if they must, because they are lost with
    /// their owner.
    static let wholeReadBytes = 4 << 20
    static let byteLimit = 1 << 30
    /// Replies that nobody has asked for during this time are dropped. Their relay is gone.
    static let timeout = Interval.seconds(10)

    private var rows: [Name: Row] = [:]
    private var byteCount = 0

    /// Returns `count` error replies.
    static func errors(_ count: Int, _ text: String) -> [UInt8] {
        Array(repeatElement(Array("-ERR \(text)\r\n".utf8), count: count).joined())
    }

    /// Takes the replies that have to be fetched out of the results for another node.
    mutating func fit(_ message: inout KeyResults, for node: NodeID, _ context: ShardContext) {
        let waiting = context.links.bytesWaiting(for: node)
        for (row, result) in message.results.enumerated() {
            let isDeferred = context.settings.link.defersReply(bytes: result.outcome.byteCount, behind: waiting)
            guard isDeferred || !result.outcome.fitsFrame else { continue }
            let name = Name(relay: message.relay, isRead: false, number: result.sequence)
            let isKept = keep(result.outcome, as: name, context)
            if isKept || !result.outcome.fitsFrame { message.results[row].outcome = .unknown }
        }
    }

    /// Returns the outcome to send for the read of another node: `.unknown` if its replies have to be fetched.
    mutating func fit(_ outcome: KeyOutcome, of read: PendingKeyRead, token: UInt64, _ context: ShardContext)
        -> KeyOutcome
    {
        guard outcome.byteCount > LongReplies.wholeReadBytes else { return outcome }
        if outcome.fitsFrame, read.batch.first != KeyBatch.Kind.commands.rawValue { return outcome }
        if keep(outcome, as: Name(relay: read.relay, isRead: true, number: token), context) { return .unknown }
        if outcome.fitsFrame { return outcome }
        let batch = read.batch.withUnsafeBytes { try? KeyBatch(decoding: $0) }
        let text = "\(outcome.byteCount) bytes of replies are too many to pass between nodes at once"
        return .replied(LongReplies.errors(batch?.items.count ?? 0, text))
    }

    /// Returns false if the memory limit is reached. A relay that repeats its read gets the first replies, because it
    /// may have some parts of them already. Replies that could also be sent whole leave half of the capacity to those
    /// that cannot.
    private mutating func keep(_ outcome: KeyOutcome, as name: Name, _ context: ShardContext) -> Bool {
        guard case .replied(let bytes) = outcome else { return false }
        if rows[name] != nil {
            rows[name]!.usedAt = context.now
            return true
        }
        let limit = bytes.count <= PeerFrame.repliesLimit ? LongReplies.byteLimit / 2 : LongReplies.byteLimit
        guard byteCount + bytes.count <= limit else { return false }
        byteCount += bytes.count
        rows[name] = Row(bytes: bytes, usedAt: context.now)
        return true
    }

    /// Answers a relay's request for a part, or its release of the replies. See `LongReplyParts`.
    mutating func part(for read: PendingKeyRead, at now: Instant) -> KeyOutcome {
        let batch = read.batch.withUnsafeBytes { try? KeyBatch(decoding: $0) }
        guard let tickets = batch?.tickets, tickets.count >= 2 else { return .unknown }
        let name = Name(relay: read.relay, isRead: tickets[0] == 1, number: tickets[1])
        guard tickets.count >= 3 else {
            remove(name)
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

    private mutating func remove(_ name: Name) { byteCount -= rows.removeValue(forKey: name)?.bytes.count ?? 0 }

    mutating func expire(at now: Instant) {
        assert(!rows.isEmpty || byteCount == 0, "only stored replies count against the limit")
        guard !rows.isEmpty else { return }
        for (name, row) in rows where now - row.usedAt > LongReplies.timeout { remove(name) }
    }
}

/// The parts that a relay has fetched so far.
final class LongReplyParts {
    let name: LongReplies.Name
    /// The read, which another owner can repeat. Nil for a batch in the log, whose replies are lost with their owner.
    let read: ArraySlice<UInt8>?
    private(set) var bytes: [UInt8] = []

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
        let total = part.suffix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
        // Otherwise, all parts so far would be copied again and again.
        bytes.reserveCapacity(min(Int(clamping: total), LongReplies.byteLimit))
        bytes += part.dropLast(8)
        return bytes.count >= total || part.count <= 8
    }
}

extension KeyOutcome {
    /// The outcome is short enough for a message to another node.
    var fitsFrame: Bool { byteCount <= PeerFrame.repliesLimit }
}
