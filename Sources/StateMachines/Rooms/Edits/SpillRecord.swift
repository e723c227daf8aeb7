import Primitives

/// The command that *spills* a room's folded messages (messages with their changes applied). It writes them to the log,
/// so that replicas need not keep their bodies in memory. Since feature level 6.
package struct SpillRecord: Sendable {
    enum Purpose: Sendable {
        /// Frees memory: the messages are the least recently changed of those that the room has in memory.
        case eviction
        /// Moves spilled messages out of a part of the log that is about to be dropped.
        case relocation
        /// `FoldReplay` has built the messages from the room's history. `unfolded` is the range of offsets that the
        /// room had yet to fold. This record covers those below `end`, and leaves the rest to later records.
        ///
        /// - Parameter erasures: the partition's number of erasures before the replay read the history. The record is
        ///   ignored if a later erasure may concern the room.
        case replay(unfolded: Range<UInt64>, end: UInt64, erasures: UInt64)
        /// One piece of a body that is too large for a record. Replicas join the pieces into the body of the last
        /// message in the next `replay` record. `position` is where the piece begins in the body, and `erasures` is as
        /// for `replay`.
        case part([UInt8], position: Int, erasures: UInt64)
    }

    /// A record takes no more messages once it has `messagesMax` of them, or `bytesMax` bytes of bodies. Records are
    /// kept small, because reading one message means reading its whole record from the log, and changing one means
    /// scanning the record's index in memory (`SpillBlock`).
    static let messagesMax = 64
    static let bytesMax = 20 << 10

    package let room: RoomName
    let epoch: UInt64
    let purpose: Purpose
    /// In the order of their versions. A message's version is the offset of its latest change, or else its own offset.
    ///
    /// In a record that is about to be written, the messages hold their bodies. In a decoded record, they hold only the
    /// places of their bodies in the log entry.
    let messages: [FoldedMessage]

    init(room: RoomName, epoch: UInt64, purpose: Purpose, messages: [FoldedMessage]) {
        self.room = room
        self.epoch = epoch
        self.purpose = purpose
        self.messages = messages.map(\.spilledForm)
    }

    package var lastVersion: UInt64 { messages.last?.version ?? 0 }
    package var bodyBytes: Int { messages.reduce(0) { $0 + $1.size } }

    func encode(into writer: inout ByteWriter) {
        writer.writeBytes(room.bytes)
        writer.write(epoch)
        switch purpose {
        case .eviction: writer.write(UInt8(0))
        case .relocation: writer.write(UInt8(1))
        case .replay(let unfolded, let end, let erasures):
            writer.write(UInt8(2))
            writer.writeVarints(unfolded.lowerBound, unfolded.upperBound, end, erasures)
        case .part(let bytes, let position, let erasures):
            writer.write(UInt8(3))
            writer.writeVarints(UInt64(position), erasures)
            writer.writeBytes(bytes)
        }
        let base = FoldedMessage.Base(version: messages.first?.version ?? 0, time: messages.first?.time ?? 0)
        writer.writeVarints(base.version, base.time, UInt64(messages.count))
        for message in messages { message.pack(into: &writer, from: base) }
    }

    /// - Parameter reader: must span all the data of `entry`, because its positions become the places of the bodies.
    init(from reader: inout ByteReader, in entry: LogIndex) throws(DecodeError) {
        room = RoomName(try reader.readBytes(limit: 1024, "room"))
        epoch = try reader.read()
        var versions: Range<UInt64> = 1..<UInt64.max
        switch try reader.readByte() {
        case 0: purpose = .eviction
        case 1: purpose = .relocation
        case 2:
            let start = try reader.readVarint()
            let stop = try reader.readVarint()
            let end = try reader.readVarint()
            guard start < end, end <= stop else { throw .malformed("replayed offsets") }
            purpose = .replay(unfolded: start..<stop, end: end, erasures: try reader.readVarint())
            versions = start..<end
        case 3:
            let position = try reader.readCount(limit: Int(Int32.max), "position of a part")
            let erasures = try reader.readVarint()
            purpose = .part(
                try reader.readBytes(limit: reader.remaining, "part"),
                position: position,
                erasures: erasures
            )
        case let tag: throw .unknown(field: "purpose of a spill record", value: UInt64(tag))
        }
        let base = try FoldedMessage.Base(version: reader.readVarint(), time: reader.readVarint(), entry: entry)
        var messages: [FoldedMessage] = []
        for _ in 0..<(try reader.readCount(limit: SpillRecord.messagesMax, "spilled messages")) {
            let message = try FoldedMessage(unpacking: &reader, from: base)
            guard versions.contains(message.version) else { throw .malformed("version of a spilled message") }
            versions = (message.version + 1)..<versions.upperBound
            messages.append(message)
        }
        self.messages = messages
    }
}

/// The command that carries a spilled message's body, just before a change to that message. It lets replicas check and
/// apply the change without reading their disks. Since feature level 6.
package struct LoadedMessage: Sendable {
    let room: RoomName
    let offset: UInt64
    let version: UInt64
    package private(set) var body: [UInt8]

    package init(_ target: ChangedMessage, version: UInt64, body: [UInt8]) {
        room = target.room
        offset = target.offset
        self.version = version
        self.body = body
    }

    /// Whether `change` and the message that it changes fit into one log entry, which they have to share. Each of the
    /// two commands has the room's name, and 256 bytes are reserved for their other fields.
    static func fits(messageBytes: Int, beside change: PublishCommand) -> Bool {
        messageBytes + change.body.count + 2 * change.room.count + 256 <= RoomEntryWriter.commandBytesMax
    }

    /// Returns this message as it is logged in front of a change. For an edit, the payload is left out, because the
    /// edit replaces it. Nil if `command` is not a change, or if the two do not fit into one log entry.
    ///
    /// - Parameter command: the encoded change, as a relay has sent it.
    package func fitting(beside command: ArraySlice<UInt8>) -> LoadedMessage? {
        guard let change = PublishCommand(changeIn: command) else { return nil }
        var loaded = self
        if change.changeKind == .edit, var message = try? MessageBody(decoding: body[...]) {
            message.payload = []
            loaded.body = message.encoded()
        }
        return LoadedMessage.fits(messageBytes: loaded.body.count, beside: change) ? loaded : nil
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeBytes(room.bytes)
        writer.writeVarints(offset, version)
        writer.writeBytes(body)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        room = RoomName(try reader.readBytes(limit: 1024, "room"))
        offset = try reader.readVarint()
        version = try reader.readVarint()
        body = try reader.readBytes(limit: reader.remaining, "loaded message")
    }
}

/// Identifies the message that a command changes. The initializers return nil if the command is not a change.
package struct ChangedMessage: Hashable, Sendable {
    package let room: RoomName
    let offset: UInt64

    init?(_ command: PublishCommand) {
        guard command.changeTerms != nil, let change = (try? MessageBody(decoding: command.body))?.change else {
            return nil
        }
        room = command.room
        offset = change.message
    }

    /// - Parameter command: an encoded command, as a relay has sent it.
    package init?(encoded command: ArraySlice<UInt8>) {
        guard let change = PublishCommand(changeIn: command) else { return nil }
        self.init(change)
    }
}

extension PublishCommand {
    /// Decodes a command that a relay has sent. Nil unless it is a change to a message.
    fileprivate init?(changeIn command: ArraySlice<UInt8>) {
        // A command from a PostgreSQL outbox begins with a stamp. The publish that follows begins with its flags, whose
        // five lowest bits only say which optional fields it has.
        let content = OutboxStamp.content(of: command) ?? command
        guard let flags = content.first, flags & ~31 == PublishCommand.changeFlag,
            let change = content.withUnsafeBytes({ try? PublishCommand(decoding: $0, of: content) })
        else { return nil }
        self = change
    }

    fileprivate var changeKind: MessageChange.Kind? { (try? MessageBody(decoding: body))?.change?.kind }
}
