import Primitives

/// Reads the messages of a log entry: publishes, runs of messages that were moved or imported there, and spilled
/// folded messages. Skips everything else.
struct CommandReader {
    enum Message {
        /// A publish, and its position among the entry's publishes.
        case publish(ordinal: UInt32, PublishCommand)
        /// A run, and its position among the runs that were moved to the entry.
        case run(ordinal: UInt32, RoomName, MovedRoom.Run)
        case spill(SpillRecord)
    }

    private var reader: ByteReader
    private let data: [UInt8]
    private let index: LogIndex
    private let wanted: ArraySlice<UInt8>?
    /// The length and the last byte of `wanted`, because names tend to differ at the end.
    private let ending: (count: Int, last: UInt8)?
    private var publishes: UInt32 = 0
    private var runs: UInt32 = 0
    /// The remaining runs of the current `move` command, last first.
    private var moved: [(RoomName, MovedRoom.Run)] = []
    /// The remaining messages of the current `StreamCommand`.
    private var batch: StreamBatchReader?
    /// The position of the first publish of the current command. A rejected command is listed under it. In a batch
    /// with idempotency keys, each message counts as a command.
    private(set) var commandOrdinal: UInt32 = 0

    /// `raw` must be the bytes of `data`. With a room, most publishes to others are skipped without being decoded.
    ///
    /// - Parameter index: that of the entry, for the places of spilled messages.
    init(_ raw: UnsafeRawBufferPointer, _ data: [UInt8], index: LogIndex = 0, lookingFor room: RoomName? = nil) {
        self.index = index
        wanted = room?.bytes
        ending = room.map { ($0.count, $0.bytes.last ?? 0) }
        reader = ByteReader(raw)
        self.data = data
    }

    /// Reads the entry's timestamp. Call this first.
    mutating func readTimestamp() throws(DecodeError) -> Timestamp {
        guard try reader.readByte() == RoomEntryWriter.version else { throw .malformed("command batch version") }
        return try reader.readVarint()
    }

    /// Skips the publishes before an ordinal, as far as they belong to the same command as the last one.
    mutating func skipInCommand(to ordinal: UInt32) throws(DecodeError) {
        guard batch?.hasKeys == false else { return }
        let count = min(batch?.remaining ?? 0, Int(ordinal - publishes))
        try batch?.skip(count)
        publishes += UInt32(count)
    }

    /// An encoded `PublishCommand` begins with its flags and its room.
    @inline(__always) private func isWanted(publish bytes: UnsafeRawBufferPointer) throws(DecodeError) -> Bool {
        guard let ending else { return true }
        var command = ByteReader(bytes)
        _ = try command.readByte()
        let count = try command.readCount(limit: 1024, "room")
        guard count <= command.remaining else { throw .truncated }
        let end = command.position + count
        guard count == ending.count, count == 0 || bytes[end - 1] == ending.last else { return false }
        let name = UnsafeRawBufferPointer(rebasing: bytes[command.position..<end])
        return wanted?.withUnsafeBytes { RoomName.isEqual($0, name) } ?? true
    }

    /// Returns nil at the end of the entry.
    mutating func next() throws(DecodeError) -> Message? {
        while true {
            if !moved.isEmpty, let (room, run) = moved.popLast() {
                defer { runs += 1 }
                return .run(ordinal: runs, room, run)
            }
            if let room = batch?.room, let range = try batch?.next() {
                if batch?.hasKeys == true { commandOrdinal = publishes }
                defer { publishes += 1 }
                return .publish(ordinal: publishes, PublishCommand(room: room, body: data[range]))
            }
            commandOrdinal = publishes
            guard !reader.isAtEnd else { return nil }
            let tag = try reader.readByte()
            switch RoomEntryWriter.Tag(rawValue: tag) {
            case .publish:
                _ = try reader.read(UInt64.self)
                _ = try reader.readVarint()
                _ = try reader.readVarint()
                let count = try reader.readCount(limit: reader.remaining, "publish command")
                let start = reader.position
                let command = reader
                let bytes = try reader.readRaw(count: count)
                if RoomPart.isEncoded(in: bytes) {
                    let part = try RoomPart(decoding: bytes, of: data[start..<(start + count)])
                    if !part.publications.isEmpty {
                        moved = [(part.room, MovedRoom.Run(bytesBefore: 0, publications: part.publications))]
                    }
                    continue
                }
                if OutboxStamp.isEncoded(in: bytes) {
                    let stamped = try StampedCommand(decoding: bytes, of: data[start..<(start + count)])
                    guard case .publish(let publish) = stamped.content else { continue }
                    publishes += 1
                    if let wanted, publish.room != RoomName(wanted) { continue }
                    return .publish(ordinal: publishes - 1, publish)
                }
                if RoomOperation.isStreamCommand(bytes) { batch = try StreamBatchReader(command) }
                if RoomOperation.isEncoded(in: bytes) { continue }
                defer { publishes += 1 }
                guard try isWanted(publish: bytes) else { continue }
                return .publish(
                    ordinal: publishes,
                    try PublishCommand(decoding: bytes, of: data[start..<(start + count)])
                )
            case .release:
                defer { publishes += 1 }
                return .publish(ordinal: publishes, try Release(from: &reader, of: data).command)
            case .change:
                defer { publishes += 1 }
                return .publish(ordinal: publishes, try PublishCommand(from: &reader, of: data))
            case .cursors: _ = try [CursorUpdate](from: &reader, hasDetails: false)
            case .detailedCursors: _ = try [CursorUpdate](from: &reader, hasDetails: true)
            case .configure:
                _ = try reader.read(UInt64.self)
                _ = try NamespaceTable(from: &reader)
            case .housekeeping, .newEra: break
            case .expire:
                for _ in 0..<(try reader.readCount(limit: reader.remaining, "rooms")) { _ = try reader.readVarint() }
            case .recover: _ = try reader.read(UInt64.self)
            case .rewritten, .idempotencyLimit: _ = try reader.readVarint()
            case .adopt: _ = try reader.readByte()
            case .end:
                for _ in 0..<2 {
                    for _ in 0..<(try reader.readCount(limit: reader.remaining, "rooms")) {
                        _ = try reader.readBytes(limit: 1024, "room")
                    }
                }
            case .move:
                let rooms = try MovedRoom.readMove(&reader, of: data).rooms
                moved = rooms.flatMap { room in room.runs.map { (room.room, $0) } }.reversed()
            case .spill: return .spill(try SpillRecord(from: &reader, in: index))
            case .load: _ = try LoadedMessage(from: &reader)
            case nil: throw .unknown(field: "command", value: UInt64(tag))
            }
        }
    }
}
