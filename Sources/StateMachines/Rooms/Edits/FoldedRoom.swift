import DequeModule
import Primitives

/// The messages of an editable room with their changes applied. They leave in the order of their versions, and always
/// as a whole.
///
/// The newest versions are resident in memory, and all older ones are spilled to the log. A change makes its message
/// resident again.
struct FoldedRoom: Sendable {
    private static let departedMax = 256

    private(set) var resident = ResidentMessages()
    private(set) var spilled = SpilledMessages()
    /// The offsets of the history that have yet to be folded, because the room was not editable then, or because an
    /// earlier feature level has dropped their messages. The owner replays them: see `FoldReplay`.
    private(set) var unfolded: Range<UInt64>?
    /// The beginning of an oversized body that the replay is passing through the log.
    private var arriving: [UInt8] = []
    /// All messages with a later version are here, or in `unfolded`.
    private var floor: UInt64
    /// All messages with a later offset are here, or in `departed`.
    private var knownAbove: UInt64
    /// The offsets of messages that have left before an older one. Sorted.
    private var departed: Deque<UInt64> = []

    init(after floor: UInt64) {
        self.floor = floor
        knownAbove = floor
    }

    private var count: Int { resident.count + spilled.count }
    var isEmpty: Bool { count == 0 && unfolded == nil }
    /// The time of the latest change to the message that leaves next. Nil if there is none.
    var oldestTime: Timestamp? { spilled.oldest?.time ?? resident.oldest?.time }

    subscript(offset: UInt64) -> FoldedMessage? { resident[offset] ?? spilled[offset] }

    /// The highest version that has left, or has expired because its time is below `horizon`.
    private func lastGone(before horizon: Timestamp) -> UInt64 {
        max(floor, resident.lastVersion(before: horizon) ?? spilled.lastVersion(before: horizon) ?? 0)
    }

    // MARK: Deciding

    enum Lookup {
        case found(FoldedMessage)
        /// It may be among the offsets that have yet to be folded.
        case unfolded
        case missing(ChangeRefusal)
    }

    /// - Parameter offset: one that the room has had.
    func lookUp(_ offset: UInt64, horizon: Timestamp) -> Lookup {
        let gone = lastGone(before: horizon)
        if let message = self[offset] { return message.version > gone ? .found(message) : .missing(.expired) }
        if let unfolded, offset < unfolded.upperBound { return .unfolded }
        return .missing(offset > gone ? .notAMessage : .expired)
    }

    /// Refuses to erase a change by its own offset, because its content would stay in its message.
    ///
    /// - Parameter offset: one that the room has had.
    /// - Parameter isInHistory: whether the room's history still has that offset.
    func refusal(ofErasing offset: UInt64, isInHistory: Bool) -> PublishOutcome? {
        guard self[offset] == nil, !departed.contains(offset) else { return nil }
        if offset > knownAbove { return .changeRefused(.notAMessage) }
        if offset > floor, isInHistory {
            guard let unfolded else { return .changeRefused(.notAMessage) }
            // The replay takes an erased change for a removal, but it does not fold a message that is already here.
            let mustWait = offset < unfolded.lowerBound || message(mayHaveChangeAt: offset) != nil
            return mustWait ? .changeRefused(.loading) : nil
        }
        // The offset has expired, and the room does not know what it was.
        return message(mayHaveChangeAt: offset).map {
            .changeRefused($0.version == offset ? .notAMessage : .mayBeChange, number: $0.offset)
        }
    }

    /// The first message that may still have the content of a change at this offset.
    func message(mayHaveChangeAt offset: UInt64) -> FoldedMessage? {
        guard min(resident.lowestOffset ?? .max, spilled.lowestChangedOffset ?? .max) < offset else { return nil }
        return messages(in: .offsets, from: 0).lazy.prefix { $0.offset < offset }.first { $0.mayHave(changeAt: offset) }
    }

    // MARK: Changing

    /// Takes the room's next publication. A change to a message that is not here is ignored.
    ///
    /// - Parameter loaded: the body of the message that it changes, if that is spilled.
    mutating func add(_ publication: Publication, loaded: [UInt8]? = nil) {
        guard MessageBody.isChange(publication.body) else { return resident.append(FoldedMessage(publication)) }
        guard let piece = try? MessageBody(decoding: publication.body), let offset = piece.change?.message,
            !resident.apply(piece, of: publication, to: offset), var message = spilled[offset]
        else { return }
        spilled.remove(message)
        if message.place != nil, let loaded { message.content = .resident(loaded) }
        message.apply(piece, of: publication)
        resident.append(message)
    }

    mutating func erase(_ offsets: [UInt64]) {
        arriving = []
        for offset in offsets {
            resident.erase(offset)
            spilled.erase(offset)
        }
    }

    /// Applies retention. The limit on bytes spares the last message.
    ///
    /// - Parameter dropped: gets the offset of each message that leaves.
    mutating func trim(to policy: NamespacePolicy, horizon: Timestamp, dropped: (UInt64) -> Void = { _ in }) {
        let countMax = policy.retentionCount
        let bytesMax = policy.retentionBytes
        while let time = oldestTime {
            let isTooMany = countMax > 0 && UInt64(count) > countMax
            let isTooLarge = bytesMax > 0 && UInt64(resident.bodyBytes + spilled.bodyBytes) > bytesMax && count > 1
            guard time < horizon || isTooMany || isTooLarge else { return }
            if let offset = dropOldest() { dropped(offset) }
        }
    }

    /// Returns the message's offset.
    @discardableResult
    mutating func dropOldest() -> UInt64? {
        let oldest = spilled.oldest
        if let oldest { spilled.remove(oldest) }
        guard let dropped = oldest ?? resident.removeOldest() else { return nil }
        floor = dropped.version
        // Whatever a replay could find is older still.
        if floor >= unfolded?.upperBound ?? .max { (unfolded, arriving) = (nil, []) }
        noteDeparture(of: dropped.offset)
        return dropped.offset
    }

    private mutating func noteDeparture(of offset: UInt64) {
        // The changes of the remaining messages all come after the first of them. Unchanged ones are above the floor.
        let first = min(resident.lowestOffset ?? .max, spilled.lowestChangedOffset ?? .max)
        knownAbove = max(knownAbove, min(floor, first))
        while let oldest = departed.first, oldest <= knownAbove { departed.removeFirst() }
        guard offset > knownAbove else { return }
        let place = departed.firstSorted { $0 >= offset }
        departed.insert(offset, at: place)
        if departed.count > FoldedRoom.departedMax { knownAbove = departed.removeFirst() }
    }

    // MARK: Spilling

    /// Lets the oldest resident messages go, as far as a record has their current bodies.
    mutating func evict(_ copies: [FoldedMessage], to entry: LogIndex) {
        var leaving: [FoldedMessage] = []
        for copy in copies where copy.version == resident.oldest?.version && resident[copy.offset] != nil {
            guard var message = resident.removeOldest() else { break }
            // An erasure does not change the version.
            if message.body != nil, !copy.isOversized { message.content = copy.content }
            leaving.append(message)
        }
        spilled.insert(leaving, in: entry)
    }

    mutating func relocate(_ copies: [FoldedMessage], to entry: LogIndex) { spilled.relocate(copies, to: entry) }
    mutating func renumberEntries(_ local: (LogIndex) -> LogIndex) { spilled.renumberEntries(local) }

    /// Has the history folded from `first` on, as far as its messages are missing.
    mutating func reopen(from first: UInt64) {
        guard first <= floor, unfolded == nil else { return }
        unfolded = first..<(floor + 1)
        knownAbove = max(knownAbove, floor)
        floor = first - 1
    }

    /// Takes a part of the oversized body with which the replay's next record ends.
    mutating func receive(_ part: [UInt8], at position: Int) {
        if position != arriving.count { arriving = [] }
        if position == arriving.count, unfolded != nil { arriving += part }
    }

    /// Takes the messages whose versions are in `offsets` and below `end`, unless the replay is outdated.
    mutating func restore(_ messages: [FoldedMessage], of offsets: Range<UInt64>, upTo end: UInt64, in entry: LogIndex)
    {
        let body = exchange(&arriving, with: [])
        var messages = messages
        for row in messages.indices where messages[row].isOversized {
            guard messages[row].size == body.count else { return }
            messages[row].content = .resident(body)
        }
        guard offsets == unfolded else { return }
        unfolded = end < offsets.upperBound ? end..<offsets.upperBound : nil
        spilled.insert(messages, in: entry)
    }

    // MARK: Reading

    /// Returns up to `limit` messages and about `maxBytes`, and the first offset of that order that may have one.
    func read(_ order: FoldOrder, from: UInt64, limit: Int, maxBytes: Int, horizon: Timestamp) -> FoldedPage {
        let gone = lastGone(before: horizon)
        let start = order == .versions ? max(from, gone + 1) : from
        var found: [FoldedMessage] = []
        var bytes = 0
        for message in messages(in: order, from: start) where message.version > gone {
            // A subscriber that resumes may have a lost message, and has to drop it.
            guard order == .versions || !message.isLost else { continue }
            bytes += message.size
            guard found.count < limit, bytes <= maxBytes || found.isEmpty else { break }
            found.append(message)
        }
        let lowest = order == .versions ? nil : messages(in: .offsets, from: 0).next()?.offset
        return FoldedPage(first: lowest ?? gone + 1, found, in: order)
    }

    /// Merges the resident and the spilled messages.
    private func messages(in order: FoldOrder, from: UInt64) -> AnyIterator<FoldedMessage> {
        guard spilled.count > 0 else { return resident.messages(in: order, from: from) }
        let sources = spilled.messages(in: order, from: from) + [resident.messages(in: order, from: from)]
        var heads = sources.map { $0.next() }
        func rank(_ message: FoldedMessage?) -> UInt64 {
            guard let message else { return .max }
            return order == .versions ? message.version : order == .offsets ? message.offset : .max - message.offset
        }
        return AnyIterator {
            guard let next = heads.indices.min(by: { rank(heads[$0]) < rank(heads[$1]) }) else { return nil }
            return exchange(&heads[next], with: sources[next].next())
        }
    }

    /// The offsets of the removed messages that one of these users has sent.
    func removedMessages(of isWanted: (UserKey) -> Bool) -> [UInt64] {
        let offsets: [UInt64] = messages(in: .versions, from: 0).compactMap { message in
            guard case .removed(let sender) = message.content else { return nil }
            return sender != .unknown && isWanted(sender) ? message.offset : nil
        }
        return offsets.sorted()
    }

    // MARK: Snapshots

    func encode(into writer: inout ByteWriter, format: UInt8) {
        writer.writeVarints(floor, UInt64(resident.count))
        for message in resident.messages(in: .versions, from: 0) { message.encode(into: &writer, format: format) }
        writer.writeVarints(knownAbove, UInt64(departed.count))
        for offset in departed { writer.writeVarint(offset) }
        guard format >= PartitionFormat.spill else { return }
        writer.writeVarints(unfolded?.lowerBound ?? 0, UInt64(unfolded?.count ?? 0))
        writer.writeBytes(arriving)
        spilled.encode(into: &writer)
    }

    /// - Parameter next: the offset of the room's next publication.
    init(from reader: inout ByteReader, next: UInt64, format: UInt8) throws(DecodeError) {
        self.init(after: try reader.readVarint())
        guard floor < next else { throw .malformed("folded room") }
        var messages: [FoldedMessage] = []
        var offsets: Set<UInt64> = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "folded messages")) {
            let message = try FoldedMessage(from: &reader, format: format)
            guard message.version > messages.last?.version ?? floor, message.version < next,
                message.offset <= message.version, offsets.insert(message.offset).inserted
            else { throw .malformed("folded message") }
            messages.append(message)
        }
        resident = ResidentMessages(messages)
        knownAbove = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: FoldedRoom.departedMax, "departed messages")) {
            departed.append(try reader.readVarint())
        }
        if format >= PartitionFormat.spill {
            let start = try reader.readVarint()
            let length = try reader.readVarint()
            guard start <= next, length <= next - start else { throw .malformed("unfolded offsets") }
            unfolded = length > 0 ? start..<(start + length) : nil
            arriving = try reader.readBytes(limit: reader.remaining, "part of a message")
            spilled = try SpilledMessages(from: &reader, versions: (floor + 1)..<(messages.first?.version ?? next))
        }
        guard !isEmpty else { throw .malformed("folded room") }
    }
}
