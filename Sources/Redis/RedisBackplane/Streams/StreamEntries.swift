import JSON
import Primitives
import RESP
import Rooms

/// The id of a stream entry: `<milliseconds>-<sequence>`.
package struct StreamID: Equatable, Comparable, Sendable, CustomStringConvertible {
    package var milliseconds: UInt64
    package var sequence: UInt64

    package init(_ milliseconds: UInt64, _ sequence: UInt64) {
        self.milliseconds = milliseconds
        self.sequence = sequence
    }

    package init?(_ text: String) {
        // Works on UTF-8, because splitting by `Character` would take longer than all other work on an entry.
        guard let dash = text.utf8.firstIndex(of: UInt8(ascii: "-")), let milliseconds = UInt64(text[..<dash]),
            let sequence = UInt64(text[text.utf8.index(after: dash)...])
        else { return nil }
        self.init(milliseconds, sequence)
    }

    package init?(_ value: RESPValue) {
        guard let text = value.text else { return nil }
        self.init(text)
    }

    package var description: String { "\(milliseconds)-\(sequence)" }

    package static func < (a: StreamID, b: StreamID) -> Bool {
        (a.milliseconds, a.sequence) < (b.milliseconds, b.sequence)
    }
}

/// The mapping between positions and stream ids.
///
/// A position is (epoch, offset), and offsets count from 1 without gaps. A stream id also has two numbers, and since
/// Redis 7.0, `XADD key E-*` keeps the first and increments the second. So the epoch is the first number, and offset n
/// has the id `E-(n-1)`. The server numbers the entries atomically and without gaps. No separate counter or script is
/// needed, and an `XRANGE` from a position is an `XRANGE` from its id.
///
/// The node that creates a stream chooses the epoch: its wall-clock time in milliseconds. All nodes must agree on it,
/// so it is stored as the last-delivered id of the stream's consumer group `vencejo`. `XGROUP CREATE … MKSTREAM`
/// creates the stream and the group in one step, and fails for all but the first node. The group belongs to the key, so
/// a stream that is deleted, evicted or lost takes its epoch with it, and the next stream gets a newer one. `XADD …
/// NOMKSTREAM` never creates a stream without an epoch. The second number of the group's id tells where the epoch's own
/// offsets begin (`StreamLineage`).
package enum StreamPosition {
    package static let epochGroup = "vencejo"
    /// The prefix of the groups for earlier epochs of the same numbering. Each has the last-delivered id that
    /// `epochGroup` had during its epoch.
    package static let formerGroups = "epoch:"
    /// The prefix of the group that names the server's history to which the epoch belongs. On Redis Cluster, its
    /// last-delivered id is `0-<stamp>` (see `SlotMigrations`).
    package static let historyGroups = "history:"
    /// The group whose last-delivered id has two epochs, between which the room has only moved to other masters.
    package static let movesGroup = "moves"

    /// Returns the id of an offset. Offset 0 gives the largest id before the first one of the epoch.
    package static func id(_ position: Position) -> StreamID {
        position.offset > 0
            ? StreamID(position.epoch, position.offset - 1) : StreamID(position.epoch &- 1, .max)
    }

    /// Failed attempts as the last-delivered id of a group. The second number has the offset, then 20 bits of count.
    static func id(_ failures: FailedAttempts, in epoch: UInt64) -> StreamID {
        StreamID(epoch, failures.offset << 20 | UInt64(min(failures.count, 0xf_ffff)))
    }

    static func failures(_ id: StreamID) -> FailedAttempts {
        FailedAttempts(Int(id.sequence & 0xf_ffff), at: id.sequence >> 20)
    }

    /// Returns the offset of an id, or nil if the id does not belong to the epoch.
    package static func offset(_ id: StreamID, epoch: UInt64) -> UInt64? {
        if id.milliseconds == epoch { return id.sequence == .max ? nil : id.sequence + 1 }
        return id.milliseconds == epoch &- 1 && id.sequence == .max ? 0 : nil
    }
}

/// The state of a stream, from `XINFO STREAM` and `XINFO GROUPS`.
package struct StreamHead: Equatable, Sendable {
    package let head: RoomHead
    package let lineage: StreamLineage
    /// The server's history in which the epoch began. Nil if it is unknown.
    package let history: String?
    /// See `SlotMigrations`.
    let stamp: UInt64?
    /// The oldest epoch since which no message can have been lost.
    let intactEpoch: UInt64
    /// The last generated id, even if no entry has it any more.
    package let last: StreamID
    /// The last entry. Nil if the stream is empty.
    let newest: (id: StreamID, time: Timestamp)?
    private var cursorIDs: [(consumer: [UInt8], id: StreamID)] = []
    /// By the name of the group.
    private var attempts: [[UInt8]: StreamID] = [:]

    package static func == (a: StreamHead, b: StreamHead) -> Bool {
        a.head == b.head && a.lineage == b.lineage && a.history == b.history
    }

    /// Another program has written to the stream, and the epoch has no free ids left.
    package var isOverrun: Bool { last >= StreamID(head.epoch, .max - 1) }

    /// Returns nil if the replies do not have the format of Redis 7, or if the epoch is missing.
    package init?(groups: RESPValue, stream: RESPValue) {
        guard let rows = groups.elements, let last = stream.member("last-generated-id").flatMap(StreamID.init) else {
            return nil
        }
        var current: StreamLineage.Epoch?
        var former: [StreamLineage.Epoch] = []
        var history: String?
        var stamp: UInt64?
        var moves = StreamID(0, 0)
        for row in rows {
            guard let name = row.member("name")?.bytes, let id = row.member("last-delivered-id").flatMap(StreamID.init)
            else { continue }
            let epoch = StreamLineage.Epoch(id.milliseconds, start: id.sequence)
            if name == Array(StreamPosition.epochGroup.utf8) {
                current = epoch
            } else if name == Array(StreamPosition.movesGroup.utf8) {
                moves = id
            } else if name.starts(with: StreamPosition.formerGroups.utf8) {
                former.append(epoch)
            } else if name.starts(with: StreamPosition.historyGroups.utf8) {
                history = String(decoding: name.dropFirst(StreamPosition.historyGroups.utf8.count), as: UTF8.self)
                stamp = id.milliseconds == 0 ? id.sequence : nil
            } else if name.starts(with: RedisNames.attemptsGroup([])) {
                attempts[Array(name)] = id
            } else if name.starts(with: RedisNames.group([])) {
                cursorIDs.append((Array(name.dropFirst(RedisNames.group([]).count)), id))
            }
        }
        guard let current else { return nil }
        let lineage = StreamLineage(current, former: former)
        let next = last.milliseconds == current.number ? last.sequence &+ 2 : current.start + 1
        var first = next
        if let id = stream.member("first-entry")?.elements?.first.flatMap(StreamID.init) {
            // Earlier entries with another numbering are ignored.
            first = min(next, lineage.offset(ofEntry: id) ?? lineage.epochs[0].start + 1)
        }
        head = RoomHead(epoch: current.number, first: first, next: next)
        self.lineage = lineage
        self.history = history
        self.stamp = stamp
        intactEpoch = moves.sequence == current.number ? moves.milliseconds : current.number
        self.last = last
        newest = stream.member("last-entry").flatMap(StreamEntry.init).map { ($0.id, $0.publication.timestamp) }
    }

    var hasCursors: Bool { !cursorIDs.isEmpty }

    package typealias Cursor = (consumer: [UInt8], offset: UInt64, isOfFormerEpoch: Bool)

    /// The last offset that each named consumer has acknowledged. With `isOfFormerEpoch`, messages may be missing:
    /// a server that loses messages loses their acknowledgements too, so the offset cannot tell.
    package var cursors: [Cursor] { cursorIDs.map(cursor) }

    package func cursor(of consumer: [UInt8]) -> (offset: UInt64, isOfFormerEpoch: Bool)? {
        cursorIDs.first { $0.consumer == consumer }.map(cursor).map { ($0.offset, $0.isOfFormerEpoch) }
    }

    /// Failed attempts to deliver a lost message do not count against the message that now has its offset.
    func failures(of consumer: [UInt8]) -> FailedAttempts {
        guard let id = attempts[RedisNames.attemptsGroup(consumer)] else { return .zero }
        let failures = StreamPosition.failures(id)
        let message = StreamPosition.id(Position(epoch: id.milliseconds, offset: failures.offset))
        return lineage.resolveCursor(at: message)?.isTruncated == false ? failures : .zero
    }

    private func cursor(_ row: (consumer: [UInt8], id: StreamID)) -> Cursor {
        guard let resolved = lineage.resolveCursor(at: row.id) else { return (row.consumer, head.first - 1, true) }
        return (row.consumer, resolved.offset, row.id < StreamPosition.id(Position(epoch: intactEpoch, offset: 0)))
    }
}

/// A publication as a stream entry. Other programs can read its fields, too.
package struct StreamEntry: Equatable, Sendable {
    package var id: StreamID
    package var publication: Publication
    /// The publisher's idempotency key. Empty if there is none.
    package var key: [UInt8] = []

    /// Returns the fields and values for an XADD.
    package static func fields(
        _ body: ArraySlice<UInt8>,
        key: ArraySlice<UInt8>,
        time: Timestamp
    ) -> [RESPArgument] {
        var message = (try? MessageBody(decoding: body)) ?? MessageBody(payload: body, isJSON: false)
        message.moveMarkToPayload()
        var fields: [RESPArgument] = ["data", RESPArgument(message.payload), "time", RESPArgument(time)]
        if !message.isJSON { fields += ["form", "bytes"] }
        if message.timeToLive > 0 { fields += ["ttl", RESPArgument(message.timeToLive)] }
        if !message.tags.isEmpty { fields += ["tags", RESPArgument(message.tags)] }
        if !key.isEmpty { fields += ["id", RESPArgument(key)] }
        return fields
    }

    /// Parses `[id, [field, value, …]]`. Returns nil for anything else.
    package init?(_ value: RESPValue) {
        guard let parts = value.elements, parts.count == 2, let id = StreamID(parts[0]), let fields = parts[1].elements
        else { return nil }
        var message = MessageBody(payload: [])
        var time: Timestamp = 0
        var index = 0
        while index + 1 < fields.count {
            let content = fields[index + 1].bytes ?? []
            switch fields[index].text {
            case "data": message.payload = content[...]
            case "time": time = fields[index + 1].text.flatMap { UInt64($0) } ?? 0
            case "form": message.isJSON = false
            case "ttl": message.timeToLive = fields[index + 1].text.flatMap { UInt64($0) } ?? 0
            case "tags": message.tags = content[...]
            case "id": key = content
            default: break
            }
            index += 2
        }
        // Any program may have written the entry, and invalid JSON must not get into a client's frame.
        if message.isJSON, PayloadForm.classify(message.payload) != .json { message.isJSON = false }
        if PayloadForm.classify(message.tags) != .json { message.tags = [] }
        message.moveMarkToTags()
        self.id = id
        publication = Publication(offset: id.sequence &+ 1, timestamp: time, body: message.encoded()[...])
    }
}
