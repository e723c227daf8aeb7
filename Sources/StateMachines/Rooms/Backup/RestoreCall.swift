import Primitives

/// A request from `vencejo restore` to a node's admin port. Names and messages are sent in their stored form, because
/// no client protocol can represent all of them.
package enum RestoreCall: Equatable, Sendable {
    case history(RoomName, after: UInt64, limit: Int)
    case scheduled(RoomName, after: SchedulePosition)
    case publish([PublishCommand])
    case operation([RoomOperation])
    /// Like `history`, for folded messages. The page is empty unless the room is editable.
    case folded(RoomName, after: UInt64)

    /// The maximum number of commands in one call.
    package static let commandLimit = 256

    package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        func write(_ tag: UInt8, _ room: RoomName, _ numbers: UInt64...) {
            writer.write(tag)
            writer.writeBytes(room.bytes)
            for number in numbers { writer.writeVarint(number) }
        }
        func write(_ tag: UInt8, commands: [[UInt8]]) {
            writer.write(tag)
            writer.writeVarint(UInt64(commands.count))
            for command in commands { writer.writeBytes(command) }
        }
        switch self {
        case .history(let room, let after, let limit): write(0, room, after, UInt64(limit))
        case .scheduled(let room, let position): write(1, room, position.due, position.serial)
        case .publish(let commands): write(2, commands: commands.map { $0.encoded() })
        case .operation(let operations): write(3, commands: operations.map { $0.encoded() })
        case .folded(let room, let after): write(4, room, after)
        }
        return writer.bytes
    }

    /// Also refuses messages that replicas or subscribers could not read.
    package init(decoding bytes: [UInt8]) throws(DecodeError) {
        self = try bytes.decoded { (reader) throws(DecodeError) in
            switch try reader.readByte() {
            case 0:
                let room = RoomName(try reader.readBytes(limit: 1024, "room"))
                return .history(room, after: try reader.readVarint(), limit: try reader.readCount(limit: .max, "limit"))
            case 1:
                let room = RoomName(try reader.readBytes(limit: 1024, "room"))
                return .scheduled(
                    room,
                    after: SchedulePosition(due: try reader.readVarint(), serial: try reader.readVarint())
                )
            case 2: return .publish(try RestoreCall.readCommands(&reader, of: bytes))
            case 3: return .operation(try RestoreCall.readOperations(&reader))
            case 4:
                let room = RoomName(try reader.readBytes(limit: 1024, "room"))
                return .folded(room, after: try reader.readVarint())
            case let tag: throw .unknown(field: "call", value: UInt64(tag))
            }
        }
    }

    private static func readCommands(_ reader: inout ByteReader, of bytes: [UInt8]) throws(DecodeError)
        -> [PublishCommand]
    {
        var commands: [PublishCommand] = []
        for _ in 0..<(try reader.readCount(limit: commandLimit, "commands")) {
            let command = try PublishCommand(from: &reader, of: bytes)
            let key = try MessageBody(decoding: command.body).key ?? []
            guard command.terms == nil || (1...TableTerms.keyBytesMax).contains(key.count) else {
                throw .malformed("key")
            }
            commands.append(command)
        }
        return commands
    }

    private static func readOperations(_ reader: inout ByteReader) throws(DecodeError) -> [RoomOperation] {
        var operations: [RoomOperation] = []
        for _ in 0..<(try reader.readCount(limit: commandLimit, "room operations")) {
            let count = try reader.readCount(limit: reader.remaining, "room operation")
            let operation = try RoomOperation(decoding: try reader.readRaw(count: count))
            switch operation {
            case .schedule(_, let message, _): _ = try MessageBody(decoding: message.body[...])
            case .stream(_, let command) where command.action != .delete && command.messages.isEmpty: break
            default: throw .malformed("room operation")
            }
            operations.append(operation)
        }
        return operations
    }
}

/// The answer to a `RestoreCall`. Each call sets only the fields that belong to it.
package struct RestoreAnswer: Equatable, Sendable {
    /// For `history`: the room's last offset, its limits (0: none), and a page of its messages.
    package var top: UInt64 = 0
    package var retentionCount: UInt64 = 0
    package var retentionBytes: UInt64 = 0
    package var publications: [Publication] = []
    /// For `scheduled`: a page of ids, and where the next one begins.
    package var scheduledIDs: [[UInt8]] = []
    package var next: SchedulePosition?
    /// For `publish` and `operation`.
    package var outcomes: [PublishOutcome] = []

    package init() {}

    package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        for number in [top, retentionCount, retentionBytes, next?.due ?? 0, next?.serial ?? 0] {
            writer.writeVarint(number)
        }
        writer.writeVarint(UInt64(publications.count))
        for publication in publications {
            writer.writeVarint(publication.offset)
            writer.writeVarint(publication.timestamp)
            writer.writeBytes(publication.body)
        }
        writer.writeVarint(UInt64(scheduledIDs.count))
        for id in scheduledIDs { writer.writeBytes(id) }
        for outcome in outcomes { outcome.encode(into: &writer) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(DecodeError) {
        self = try bytes.decoded { (reader) throws(DecodeError) in
            var answer = RestoreAnswer()
            answer.top = try reader.readVarint()
            (answer.retentionCount, answer.retentionBytes) = (try reader.readVarint(), try reader.readVarint())
            let next = SchedulePosition(due: try reader.readVarint(), serial: try reader.readVarint())
            if next != SchedulePosition() { answer.next = next }
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "messages")) {
                let (offset, time) = (try reader.readVarint(), try reader.readVarint())
                let body = try reader.readBytes(limit: reader.remaining, "message")
                answer.publications.append(Publication(offset: offset, timestamp: time, body: body[...]))
            }
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "ids")) {
                answer.scheduledIDs.append(try reader.readBytes(limit: ScheduledMessage.idLimit, "schedule id"))
            }
            while !reader.isAtEnd { answer.outcomes.append(try PublishOutcome(from: &reader)) }
            return answer
        }
    }
}
