import DequeModule
import Primitives

/// The order of a folded read. Since feature level 5.
package enum FoldOrder: UInt8, Sendable {
    /// For subscriptions. A publication's offset is its message's version, so a reader that has got as far as some
    /// offset has every message that has not changed since.
    case versions
    case offsets
    /// Newest first, starting below the given offset.
    case reversed
}

/// The messages of an editable room with their changes applied. They leave in the order of their versions, and always
/// as a whole.
struct FoldedRoom: Sendable {
    private struct Row: Sendable {
        let offset: UInt64
        let timestamp: Timestamp
        var version: UInt64
        /// An encoded `MessageBody`, whose payload is at its end and so can grow in place. Empty after a removal,
        /// and a tombstone after an erasure.
        var body: [UInt8]
        /// Who made the latest change. Nil if there is none, or if it was made below feature level 6.
        var editor: MessageChange.Editor?
        /// After a removal, the user who sent the message. The log may still have a backend's edits of its text.
        var formerSender = UserKey.unknown
    }

    /// The latest publication of a message.
    private struct Mark: Sendable {
        let version: UInt64
        let offset: UInt64
        let time: Timestamp
    }

    /// About the memory that a message takes besides its body.
    static let overheadPerMessage = 128
    private static let departedMax = 256
    private static let quote = UInt8(ascii: "\"")

    /// Sorted by offset.
    private var rows: Deque<Row> = []
    /// Sorted by version, and so by time.
    private var marks: Deque<Mark> = []
    /// All messages with a later version are here.
    private var floor: UInt64
    /// All messages with a later offset are here, or in `departed`.
    private var knownAbove: UInt64
    /// The offsets of messages that have left before an older one. Sorted.
    private var departed: Deque<UInt64> = []
    private var bodyBytes = 0

    init(after floor: UInt64) {
        self.floor = floor
        knownAbove = floor
    }

    var size: Int { bodyBytes + rows.count * FoldedRoom.overheadPerMessage }
    /// The time of the latest change to the message that leaves next. Nil if there is none.
    var oldestTime: Timestamp? { marks.first?.time }

    private func row(of offset: UInt64) -> Int? {
        let row = rows.firstSorted { $0.offset >= offset }
        return row < rows.count && rows[row].offset == offset ? row : nil
    }

    /// The highest version that has left, or has expired because its time is below `horizon`.
    private func lastGone(before horizon: Timestamp) -> UInt64 {
        let expired = marks.firstSorted { $0.time >= horizon }
        return expired > 0 ? marks[expired - 1].version : floor
    }

    // MARK: Deciding

    /// Returns why `piece` cannot change the message at `offset`, which the room has had, or nil if it can.
    ///
    /// - Parameter version: the expected one, or 0.
    func refusal(
        of piece: MessageBody,
        to offset: UInt64,
        version: UInt64,
        isFromBackend: Bool,
        maxBytes: Int,
        horizon: Timestamp,
        now: Timestamp
    ) -> PublishOutcome? {
        let gone = lastGone(before: horizon)
        guard let index = row(of: offset) else { return .changeRefused(offset > gone ? .notAMessage : .expired) }
        let found = rows[index]
        let published = Publication(offset: offset, timestamp: found.timestamp, body: found.body[...])
        let followsLevel6 = piece.change?.editor != nil
        // Histories serve a message beyond its time to live, so it must stay removable.
        let isStale = published.isStale(at: now) && !(followsLevel6 && piece.change?.kind == .remove)
        guard found.version > gone, !isStale else { return .changeRefused(.expired) }
        if MessageBody.isTombstone(published.body) { return .changeRefused(.erased) }
        guard let message = try? MessageBody(decoding: published.body) else { return .changeRefused(.removed) }
        let user: ArraySlice<UInt8> = piece.sender?.user ?? []
        guard isFromBackend || !user.isEmpty && user == message.sender?.user else { return .changeRefused(.notOwn) }
        if followsLevel6, !isFromBackend, message.isLocked { return .changeRefused(.locked) }
        guard version == 0 || version == found.version else {
            return .changeRefused(.wrongVersion, number: found.version)
        }
        var size = piece.change?.kind == .remove ? 0 : piece.payload.count
        if piece.change?.kind == .append {
            guard piece.isJSON == message.isJSON, FoldedRoom.content(of: message) != nil,
                let added = FoldedRoom.content(of: piece)
            else { return .changeRefused(.notAppendable) }
            size = message.payload.count + added.count
        }
        return size > maxBytes ? .changeRefused(.tooLarge, number: UInt64(maxBytes)) : nil
    }

    /// Whether an offset that the room has had is known to be that of a change.
    func isChange(at offset: UInt64) -> Bool {
        offset > knownAbove && row(of: offset) == nil && !departed.contains(offset)
    }

    /// What an append joins: bytes, or a JSON string without its quotes. Nil for other JSON.
    private static func content(of message: MessageBody) -> ArraySlice<UInt8>? {
        guard message.isJSON else { return message.payload }
        let value = message.payload.drop { $0 <= UInt8(ascii: " ") }
        guard value.first == quote, let end = value.dropFirst().lastIndex(of: quote) else { return nil }
        return value[(value.startIndex + 1)..<end]
    }

    // MARK: Changing

    /// Takes the room's next publication. A change to a message that is not here is ignored.
    mutating func add(_ publication: Publication) {
        let (version, time) = (publication.offset, publication.timestamp)
        guard MessageBody.isChange(publication.body) else {
            // A slice would keep the whole entry in memory.
            let body = publication.body.withUnsafeBytes { [UInt8]($0) }
            rows.append(Row(offset: version, timestamp: time, version: version, body: body))
            marks.append(Mark(version: version, offset: version, time: time))
            bodyBytes += body.count
            return
        }
        guard let piece = try? MessageBody(decoding: publication.body), let change = piece.change,
            let index = row(of: change.message)
        else { return }
        let (former, formerBytes) = (rows[index].version, rows[index].body.count)
        if change.kind == .remove, change.editor != nil,
            let user = (try? MessageBody(decoding: rows[index].body[...]))?.senderName
        {
            rows[index].formerSender = UserKey(user: user)
        }
        FoldedRoom.apply(piece, to: &rows[index].body)
        rows[index].version = version
        rows[index].editor = change.editor
        bodyBytes += rows[index].body.count - formerBytes
        let mark = marks.firstSorted { $0.version >= former }
        marks.remove(at: mark)
        marks.append(Mark(version: version, offset: change.message, time: time))
    }

    private static func apply(_ piece: MessageBody, to body: inout [UInt8]) {
        if piece.change?.replacesTags == true, var message = try? MessageBody(decoding: body[...]) {
            message.tags = piece.tags
            body = message.encoded()
        }
        switch piece.change?.kind {
        case .remove?: body = []
        case .append? where piece.isJSON:
            guard let added = content(of: piece), let end = body.lastIndex(of: quote) else { return }
            body.removeLast(body.count - end)
            body.append(contentsOf: added)
            body.append(quote)
        case .append?: body.append(contentsOf: piece.payload)
        default:
            guard var message = try? MessageBody(decoding: body[...]) else { return }
            (message.payload, message.isJSON) = (piece.payload, piece.isJSON)
            body = message.encoded()
        }
    }

    mutating func erase(_ offsets: [UInt64]) {
        for offset in offsets {
            guard let index = row(of: offset) else { continue }
            bodyBytes += 1 - rows[index].body.count
            rows[index].body = [MessageBody.tombstoneFlags]
            rows[index].formerSender = .unknown
        }
    }

    /// Applies retention. The limit on bytes spares the last message.
    mutating func trim(to policy: NamespacePolicy, horizon: Timestamp) {
        let (count, bytes) = (policy.retentionCount, policy.retentionBytes)
        while let time = oldestTime {
            let isTooMany = count > 0 && UInt64(rows.count) > count
            let isTooLarge = bytes > 0 && UInt64(bodyBytes) > bytes && rows.count > 1
            guard time < horizon || isTooMany || isTooLarge else { return }
            dropOldest()
        }
    }

    mutating func dropOldest() {
        guard let mark = marks.popFirst(), let index = row(of: mark.offset) else { return }
        let dropped = rows.remove(at: index)
        bodyBytes -= dropped.body.count
        floor = mark.version
        noteDeparture(of: mark.offset)
    }

    private mutating func noteDeparture(of offset: UInt64) {
        // The changes of the remaining messages all come after the first of them.
        let first: UInt64 = rows.first?.offset ?? UInt64.max
        knownAbove = max(knownAbove, min(floor, first))
        while let oldest = departed.first, oldest <= knownAbove { departed.removeFirst() }
        guard offset > knownAbove else { return }
        let place = departed.firstSorted { $0 >= offset }
        departed.insert(offset, at: place)
        if departed.count > FoldedRoom.departedMax { knownAbove = departed.removeFirst() }
    }

    // MARK: Reading

    /// Returns up to `limit` messages and about `maxBytes`, and the first offset of that order that may have one.
    func read(_ order: FoldOrder, from: UInt64, limit: Int, maxBytes: Int, horizon: Timestamp) -> FoldedPage {
        let gone = lastGone(before: horizon)
        var page = FoldedPage(first: order == .versions ? gone + 1 : rows.first?.offset ?? gone + 1)
        var place = rows.firstSorted { $0.offset >= from }
        if order == .versions { place = marks.firstSorted { $0.version >= from && $0.version > gone } }
        if order == .reversed { place -= 1 }
        var bytes = 0
        while rows.indices.contains(place), page.publications.count < limit {
            guard let index = order == .versions ? row(of: marks[place].offset) : place else { break }
            place += order == .reversed ? -1 : 1
            let found = rows[index]
            guard found.version > gone else { continue }
            bytes += found.body.count
            guard bytes <= maxBytes || page.publications.isEmpty else { break }
            let offset = order == .versions ? found.version : found.offset
            page.publications.append(
                Publication(offset: offset, timestamp: found.timestamp, body: body(of: found)[...])
            )
        }
        return page
    }

    /// The offsets of the removed messages that one of these users has sent.
    func removedMessages(of isWanted: (UserKey) -> Bool) -> [UInt64] {
        rows.filter { $0.formerSender != .unknown && isWanted($0.formerSender) }.map(\.offset)
    }

    private func body(of row: Row) -> [UInt8] {
        let content: ArraySlice<UInt8> = MessageBody.isTombstone(row.body[...]) ? [] : row.body[...]
        guard row.version != row.offset || content.isEmpty else { return row.body }
        let kept = try? MessageBody(decoding: content)
        var change = MessageChange(kept == nil ? .remove : .folded, of: row.offset)
        change.foldedVersion = row.version
        change.editor = row.editor
        if row.editor != nil { change.time = marks[marks.firstSorted { $0.version >= row.version }].time }
        var message = kept ?? MessageBody(payload: ArraySlice("null".utf8))
        message.change = change
        return message.encoded()
    }

    // MARK: Snapshots

    func encode(into writer: inout ByteWriter, format: UInt8) {
        writer.writeVarint(floor)
        writer.writeVarint(UInt64(marks.count))
        for mark in marks {
            guard let index = row(of: mark.offset) else { preconditionFailure("each mark has its row") }
            writer.writeVarint(mark.version)
            writer.writeVarint(mark.offset)
            writer.writeVarint(mark.time)
            writer.writeVarint(rows[index].timestamp)
            writer.writeBytes(rows[index].body)
            guard format >= PartitionState.editorFormat else { continue }
            writer.write(rows[index].editor?.rawValue ?? 0)
            writer.writeVarint(rows[index].formerSender.rawValue)
        }
        writer.writeVarint(knownAbove)
        writer.writeVarint(UInt64(departed.count))
        for offset in departed { writer.writeVarint(offset) }
    }

    /// - Parameter next: the offset of the room's next publication.
    init(from reader: inout ByteReader, next: UInt64, format: UInt8) throws(DecodeError) {
        self.init(after: try reader.readVarint())
        var unsorted: [Row] = []
        var offsets: Set<UInt64> = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "folded messages")) {
            let (version, offset) = (try reader.readVarint(), try reader.readVarint())
            let (time, timestamp) = (try reader.readVarint(), try reader.readVarint())
            let body = try reader.readBytes(limit: reader.remaining, "folded message")
            let previous = marks.last?.version ?? floor
            guard version > previous, version < next, offset <= version, offsets.insert(offset).inserted else {
                throw .malformed("folded message")
            }
            marks.append(Mark(version: version, offset: offset, time: time))
            var row = Row(offset: offset, timestamp: timestamp, version: version, body: body)
            if format >= PartitionState.editorFormat {
                row.editor = MessageChange.Editor(rawValue: try reader.readByte())
                row.formerSender = UserKey(rawValue: try reader.readVarint())
            }
            unsorted.append(row)
            bodyBytes += body.count
        }
        knownAbove = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: FoldedRoom.departedMax, "departed messages")) {
            departed.append(try reader.readVarint())
        }
        guard !marks.isEmpty else { throw .malformed("folded room") }
        rows = Deque(unsorted.sorted { $0.offset < $1.offset })
    }
}

/// The result of a folded read.
package struct FoldedPage: Sendable {
    /// No message is below this offset. In the order of versions, everything from here on is retained.
    package var first: UInt64
    package var publications: [Publication] = []
}
