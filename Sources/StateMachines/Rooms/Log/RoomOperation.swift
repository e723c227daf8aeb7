import Primitives

/// A change to a stored room other than a publish. It reaches the log in the same way, and so takes effect only once,
/// whatever fails on the way. Since feature level 3.
package enum RoomOperation: Equatable, Sendable {
    /// Keeps a message until `message.due`, and for at least `delay` milliseconds of the log's time. It replaces one
    /// with the same id. The outcome is `scheduled`, or `duplicate` if the room knows its idempotency key.
    case schedule(RoomName, ScheduledMessage, delay: UInt64)
    /// Removes the scheduled message with this id. The outcome is `removed`.
    case cancel(RoomName, id: [UInt8])
    /// Removes all messages that the room has retained. It keeps its epoch, and its offsets continue. The outcome is
    /// `removed`.
    case clear(RoomName)
    /// Removes all keys of a keyed room. The outcome is `removed`.
    case clearTable(RoomName)
    /// The outcome is `stream`, unless a limit is reached. Since feature level 4.
    case stream(RoomName, StreamCommand)
    /// Erases messages, unless the room lacks the epoch, of which 0 accepts any. The outcome is `removed`, or
    /// `changeRefused`. For one message whose erasure is finished, it is `erasureFinished`. Since feature level 5.
    case erase(RoomName, ErasureScope, epoch: UInt64)
    /// Notes that the erasures of the room's partition have reached a stage, up to this one. The outcome is
    /// `erasureFinished`, or `changeRefused`. Since feature level 6.
    case advanceErasures(RoomName, to: ErasureLedger.Stage, upTo: ErasureLedger.Mark)
    /// The owner logs this in place of a command for which a replica has no memory. It changes nothing, but takes the
    /// command's number in its relay's stream. The outcome is `noMemory`. Since feature level 7.
    case refuse(RoomName, Growth)
    /// Moves a user's read marker forward. An epoch of 0 accepts any, and an offset of `.max` stands for the room's
    /// end. The outcome is `marked` or `markRefused`. Since feature level 7.
    case markRead(RoomName, UserKey, upTo: Position)

    /// The first byte of the encoding. No `PublishCommand` or `RoomPart` starts with one of these.
    private enum Tag: UInt8 {
        case schedule = 0x81
        case cancel = 0x82
        case clear = 0x83
        case clearTable = 0x84
        case stream = 0x85
        case erase = 0x86
        case advanceErasures = 0x87
        case refuse = 0x88
        case markRead = 0x89
    }

    package var room: RoomName {
        switch self {
        case .schedule(let room, _, _), .cancel(let room, _), .clear(let room), .clearTable(let room),
            .stream(let room, _), .erase(let room, _, _), .advanceErasures(let room, _, _), .refuse(let room, _),
            .markRead(let room, _, _):
            room
        }
    }

    /// Whether a command of a relay's stream is a room operation.
    static func isEncoded(in command: UnsafeRawBufferPointer) -> Bool { command.first ?? 0 >= Tag.schedule.rawValue }
    static func isStreamCommand(_ command: UnsafeRawBufferPointer) -> Bool { command.first == Tag.stream.rawValue }

    /// Whether a command of a relay's stream only removes data. It may be a room operation or a change to a table.
    package static func onlyRemoves(_ command: ArraySlice<UInt8>) -> Bool {
        // The reader of a PostgreSQL outbox needs its claim for a removal.
        if let content = OutboxStamp.content(of: command) { return content.isEmpty || onlyRemoves(content) }
        return command.withUnsafeBytes { raw in
            guard isEncoded(in: raw) else {
                guard let change = try? PublishCommand(decoding: raw, of: command) else { return false }
                return change.terms != nil && MessageBody.isRemoval(change.body)
            }
            switch try? RoomOperation(decoding: raw) {
            case .cancel, .clear, .clearTable, .erase, .advanceErasures: return true
            case .stream(_, let command): return command.action == .delete
            default: return false
            }
        }
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        func begin(_ tag: Tag) {
            writer.write(tag.rawValue)
            writer.writeBytes(room.bytes)
        }
        switch self {
        case .schedule(_, let message, let delay):
            begin(.schedule)
            writer.writeVarint(delay)
            message.encode(into: &writer)
            if message.author.isKnown { message.author.encode(into: &writer) }
        case .cancel(_, let id):
            begin(.cancel)
            writer.writeBytes(id)
        case .clear: begin(.clear)
        case .clearTable: begin(.clearTable)
        case .stream(_, let command):
            begin(.stream)
            command.encode(into: &writer)
        case .erase(_, let scope, let epoch):
            begin(.erase)
            writer.writeVarint(epoch)
            scope.encode(into: &writer)
        case .advanceErasures(_, let stage, let mark):
            begin(.advanceErasures)
            writer.write(stage.rawValue)
            writer.writeVarints(mark.number, mark.time)
        case .refuse(_, let growth):
            begin(.refuse)
            writer.write(growth.rawValue)
        case .markRead(_, let user, let position):
            begin(.markRead)
            writer.writeVarints(user.rawValue, position.epoch, position.offset)
        }
        return writer.bytes
    }

    init(decoding raw: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ByteReader(raw)
        let tag = try reader.readByte()
        let room = RoomName(try reader.readBytes(limit: 1024, "room"))
        switch Tag(rawValue: tag) {
        case .schedule:
            let delay = try reader.readVarint()
            var message = try ScheduledMessage(from: &reader)
            if !reader.isAtEnd { message.author = try Author(from: &reader) }
            self = .schedule(room, message, delay: delay)
        case .cancel: self = .cancel(room, id: try reader.readBytes(limit: ScheduledMessage.idLimit, "schedule id"))
        case .clear: self = .clear(room)
        case .clearTable: self = .clearTable(room)
        case .stream: self = .stream(room, try StreamCommand(from: &reader))
        case .erase:
            let epoch = try reader.readVarint()
            self = .erase(room, try ErasureScope(from: &reader), epoch: epoch)
        case .advanceErasures:
            guard let stage = ErasureLedger.Stage(rawValue: try reader.readByte()) else {
                throw .malformed("stage of an erasure")
            }
            let mark = try ErasureLedger.Mark(number: reader.readVarint(), time: reader.readVarint())
            self = .advanceErasures(room, to: stage, upTo: mark)
        case .refuse: self = .refuse(room, try Growth(from: &reader))
        case .markRead:
            let user = UserKey(rawValue: try reader.readVarint())
            self = .markRead(room, user, upTo: try Position(epoch: reader.readVarint(), offset: reader.readVarint()))
        case nil: throw .unknown(field: "room operation", value: UInt64(tag))
        }
        try reader.expectEnd()
    }
}
