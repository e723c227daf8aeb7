import JSON
import Primitives

/// What one erasure removes. Since feature level 5.
package enum ErasureScope: Equatable, Sendable {
    /// These messages of a room. A single offset must be that of a message. Of several, the others are ignored.
    case messages([UInt64])
    /// A room's history, rows and scheduled messages.
    case room
    /// The user's scheduled messages in the whole partition, and whatever of theirs has expired but is still in the
    /// log. Retained messages have to be found, and erased by their offsets.
    case user(UserKey)

    package static let offsetsMax = 1024

    /// Callers name one message, a room or a user. Only a search names several messages.
    var isFromSearch: Bool { if case .messages(let offsets) = self { offsets.count > 1 } else { false } }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .messages(let offsets):
            writer.write(UInt8(0))
            writer.writeVarint(UInt64(offsets.count))
            for offset in offsets { writer.writeVarint(offset) }
        case .room: writer.write(UInt8(1))
        case .user(let user):
            writer.write(UInt8(2))
            writer.writeVarint(user.rawValue)
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let tag = try reader.readByte()
        switch tag {
        case 0:
            var offsets: [UInt64] = []
            for _ in 0..<(try reader.readCount(limit: ErasureScope.offsetsMax, "erased offsets")) {
                offsets.append(try reader.readVarint())
            }
            self = .messages(offsets)
        case 1: self = .room
        case 2: self = .user(UserKey(rawValue: try reader.readVarint()))
        default: throw .unknown(field: "scope of an erasure", value: UInt64(tag))
        }
    }
}

/// An erasure that has taken place, with enough to recognize copies of its messages.
package struct ErasureRecord: Equatable, Sendable {
    package let room: RoomName
    package let scope: ErasureScope
    /// The room's epoch and its former ones. They tell it from a deleted room of the same name.
    package let epochs: [UInt64]
    /// Where the former ones ended. Other copies of the room may have gone on in them, with other messages.
    var lineage = EpochLineage()
    /// Everything that it has erased has an earlier timestamp.
    let before: Timestamp
    /// The room's next offset at that time. 0 once reads need not hide the messages any more.
    var hidesBelow: UInt64 = 0

    package init(room: RoomName, scope: ErasureScope, epochs: [UInt64], before: Timestamp = .max) {
        self.room = room
        self.scope = scope
        self.epochs = epochs
        self.before = before
    }

    package var isOfUser: Bool { if case .user = scope { true } else { false } }
    var offsets: [UInt64] { if case .messages(let offsets) = scope { offsets } else { [] } }

    /// The `epochs` without the former ones that ended before this offset. A message with such an epoch and this offset
    /// was lost in a restore or a forced promotion, and is not the message that was erased.
    package func epochs(at offset: UInt64) -> [UInt64] {
        epochs.filter { epoch in !lineage.ends.contains { $0.epoch == epoch && $0.offset < offset } }
    }

    /// About its size in memory and in a snapshot.
    var weight: Int {
        let words: Int = epochs.count + offsets.count + 2 * lineage.ends.count
        return 64 + room.count + 8 * words
    }

    /// Whether the payload is a dead letter, of a consumer or a webhook, with a copy of one of its messages. The copy
    /// may itself be a dead letter.
    package func covers(letter payload: ArraySlice<UInt8>) -> Bool {
        ErasureRecord.hasCopy(in: payload) { copy, origin in covers(copy, from: origin) }
    }

    fileprivate static func hasCopy(in payload: ArraySlice<UInt8>, where matches: (JSONMembers, RoomName) -> Bool)
        -> Bool
    {
        var next = try? JSONMembers(Array(payload))
        for _ in 0..<4 {
            guard let letter = next, let channel = letter.text("channel") else { return false }
            let copy = letter.object("pub") ?? letter
            if matches(copy, RoomName(channel)) { return true }
            next = copy.object("data")
        }
        return false
    }

    fileprivate static func sender(of copy: JSONMembers) -> [UInt8]? {
        if let info = copy.object("info") { return info.text("user") }
        return copy.has("change") ? nil : copy.object("data")?.userOfPlainMessage
    }

    fileprivate func covers(_ copy: JSONMembers, from origin: RoomName) -> Bool {
        switch scope {
        case .room: return origin == room
        case .user(let user):
            guard let name = ErasureRecord.sender(of: copy) else { return false }
            return UserKey(user: name) == user
        case .messages(let offsets):
            guard origin == room, let id = copy.text("id"), let dash = id.firstIndex(of: UInt8(ascii: "-")),
                let epoch = EpochText.parse(id[..<dash]),
                let digits = copy.object("change")?.valueText("message") ?? copy.valueText("offset"),
                let offset = UInt64(String(decoding: digits, as: UTF8.self))
            else { return false }
            return offsets.contains(offset) && epochs(at: offset).contains(epoch)
        }
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeBytes(room.bytes)
        scope.encode(into: &writer)
        writer.writeVarint(UInt64(epochs.count))
        for epoch in epochs { writer.write(epoch) }
        writer.writeVarints(before, hidesBelow)
        lineage.encode(into: &writer)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let room = RoomName(try reader.readBytes(limit: 1024, "room"))
        let scope = try ErasureScope(from: &reader)
        var epochs: [UInt64] = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "epochs")) {
            epochs.append(try reader.read(UInt64.self))
        }
        let before = try reader.readVarint()
        self.init(room: room, scope: scope, epochs: epochs, before: before)
        hidesBelow = try reader.readVarint()
        lineage = try EpochLineage(from: &reader)
    }
}

/// Recognizes erased messages in an older copy of their partition, such as a backup.
package struct ErasureFilter: Sendable {
    private var records: [RoomName: [ErasureRecord]] = [:]
    private var senders: [UserKey: Timestamp] = [:]

    package init(_ all: [ErasureRecord]) {
        for record in all {
            if case .user(let user) = record.scope {
                let known = senders[user] ?? 0
                senders[user] = max(known, record.before)
            } else {
                records[record.room, default: []].append(record)
            }
        }
    }

    package var hasUsers: Bool { !senders.isEmpty }

    /// Whether the publication is a dead letter of a message that was erased afterwards.
    package func covers(letter: Publication) -> Bool {
        guard hasUsers || !records.isEmpty, let body = try? MessageBody(decoding: letter.body) else { return false }
        return ErasureRecord.hasCopy(in: body.payload) { (copy: JSONMembers, origin: RoomName) -> Bool in
            if let user = ErasureRecord.sender(of: copy), let end = senders[UserKey(user: user)], letter.timestamp < end
            {
                return true
            }
            let candidates: [ErasureRecord] = records[origin] ?? []
            return candidates.contains(where: { letter.timestamp < $0.before && $0.covers(copy, from: origin) })
        }
    }

    /// The users' messages that have been removed from an editable room. Their edits by backends name no sender.
    package func removedMessages(of room: RoomName, in state: PartitionState) -> [UInt64] {
        guard hasUsers, let slot = state.roomIndex[room] else { return [] }
        return state.folds[slot]?.removedMessages { senders[$0] != nil } ?? []
    }

    package func messages(of room: RoomName, in state: PartitionState) -> ErasedMessages {
        var erased = ErasedMessages()
        erased.senders = senders
        for record in records[room] ?? [] {
            if record.scope == .room { erased.before = max(erased.before, record.before) }
            let known = state.offsets(erasedBy: record)
            erased.offsets.formUnion(known)
            if known.count < record.offsets.count { erased.unknownBefore = max(erased.unknownBefore, record.before) }
        }
        return erased
    }
}
