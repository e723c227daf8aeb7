import Primitives

/// The replicated state of a room that was written through the Durable Streams protocol.
///
/// Closing and deleting are new powers over a room, so the permission to publish is not enough for them. Apart from
/// backends, only a stream's creator may close it, and may only delete it (or let it expire) while all its messages are
/// the creator's own. Publishes through other protocols are never refused because of this state.
///
/// In all methods, `next` is the offset of the room's next message.
struct StreamState: Sendable {
    /// How long an unused stream without retained messages keeps its room from being deleted.
    private static let emptyIdle: UInt64 = 24 * 3600 * 1000

    private var status = StreamStatus()
    /// Unknown if the room had messages before its first stream command.
    private var creator = UserKey.unknown
    /// The creator has written all messages below this offset. For a deleted stream, the room's `next` at that time.
    private var ownedBelow: UInt64 = 0
    private var writerSequence: [UInt8] = []

    /// The state of a room that only other protocols have written to.
    init() {}

    init(createdBy command: StreamCommand, next: UInt64) {
        status.options = command.options
        creator = command.author.user
        ownedBelow = next
    }

    init(deletedAt next: UInt64) {
        status.isDeleted = true
        ownedBelow = next
    }

    var keepsRoom: Bool { !status.isDeleted }

    /// Returns the status at `time`, which may be later than the log's time.
    func status(next: UInt64, at time: Timestamp) -> StreamStatus {
        // A message from another protocol has made it an ordinary room again.
        if status.isDeleted { return next == ownedBelow ? status : StreamStatus() }
        var current = status
        if !mayDelete(creator, next: next) { current.options.lifetime = .unlimited }
        return current.expiry <= time ? StreamState(deletedAt: next).status : current
    }

    func hasExpired(next: UInt64, at time: Timestamp) -> Bool { keepsRoom && status(next: next, at: time).isDeleted }

    /// From this time on, the state is dropped if the room retains no message.
    var idleEnd: Timestamp { status.lastUse.later(by: StreamState.emptyIdle) }

    /// When the stream expires or is dropped, or `.max` for never.
    func nextExpiry(next: UInt64, hasMessages: Bool) -> Timestamp {
        guard keepsRoom else { return .max }
        return min(mayDelete(creator, next: next) ? status.expiry : .max, hasMessages ? .max : idleEnd)
    }

    private func mayClose(_ user: UserKey) -> Bool { user == .backend || user == creator && user != .unknown }
    private func mayDelete(_ user: UserKey, next: UInt64) -> Bool {
        user == .backend || mayClose(user) && ownedBelow == next
    }

    /// Decides a command on this stream, which exists. Its producer has already been checked.
    func verdict(on command: StreamCommand, next: UInt64) -> StreamReceipt.Verdict {
        let isClosed = status.end != nil
        let (named, own) = (command.options.withoutParameters, status.options.withoutParameters)
        switch command.action {
        case .create: return named == own && command.closes == isClosed ? .unchanged : .mismatch
        case .delete: return mayDelete(command.author.user, next: next) ? .applied : .forbidden
        case .touch: return .applied
        case .append, .appendOrCreate:
            let onlyCloses = command.messages.isEmpty
            if isClosed { return onlyCloses && command.producer == nil ? .unchanged : .closed }
            guard onlyCloses || named.contentType == own.contentType else { return .mismatch }
            guard !command.closes || mayClose(command.author.user) else { return .forbidden }
            let sequence = command.writerSequence
            return sequence.isEmpty || writerSequence.lexicographicallyPrecedes(sequence)
                ? .applied : .staleWriterSequence
        }
    }

    /// Notes an accepted command, whose messages have got these offsets.
    mutating func record(_ command: StreamCommand, offsets: Range<UInt64>, at now: Timestamp) {
        assert(!status.isDeleted, "a deleted stream is replaced, not written to")
        if command.author.user == creator, ownedBelow == offsets.lowerBound { ownedBelow = offsets.upperBound }
        if !command.writerSequence.isEmpty { writerSequence = command.writerSequence }
        if command.closes { status.end = offsets.upperBound - 1 }
        status.lastUse = now
    }

    mutating func noteUse(at now: Timestamp) { status.lastUse = now }

    func encode(into writer: inout ByteWriter) {
        status.encode(into: &writer)
        writer.writeVarint(creator.rawValue)
        writer.writeVarint(ownedBelow)
        writer.writeBytes(writerSequence)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        status = try StreamStatus(from: &reader)
        creator = UserKey(rawValue: try reader.readVarint())
        ownedBelow = try reader.readVarint()
        writerSequence = try reader.readBytes(limit: StreamCommand.fieldBytesMax, "writer sequence")
    }
}
