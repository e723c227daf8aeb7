import Primitives

/// Identifies a publish of an idempotent producer, whose id the client chooses. `epoch` is the client protocol's name
/// for the producer's generation. It is unrelated to the room's epoch.
package struct ProducerStamp: Equatable, Sendable {
    package var id: ArraySlice<UInt8>
    package var epoch: UInt64
    package var sequence: UInt64

    package init(id: ArraySlice<UInt8>, epoch: UInt64, sequence: UInt64) {
        self.id = id
        self.epoch = epoch
        self.sequence = sequence
    }
}

/// A publish to a stored room, before it has an offset.
package struct PublishCommand: Equatable, Sendable {
    static let authorFlag: UInt8 = 8
    static let changeFlag: UInt8 = 32
    /// It always comes with `authorFlag`, because an `OutboxStamp` begins with this value.
    private static let versionFlag: UInt8 = 64

    package var room: RoomName
    package var producer: ProducerStamp?
    /// The client's idempotency key, or empty.
    package var idempotencyKey: ArraySlice<UInt8>
    /// An encoded `MessageBody`.
    package var body: ArraySlice<UInt8>
    /// Nil unless the message changes its room's table.
    package var terms: TableTerms?
    /// The user to whom the producer, the idempotency key and a new room belong.
    package var author: Author
    /// Nil unless a key partition forwards the message.
    package var forward: ForwardStamp?
    /// Nil unless the message changes an earlier one.
    package var changeTerms: ChangeTerms?
    package var version: MessageVersion?

    package init(
        room: RoomName,
        producer: ProducerStamp? = nil,
        idempotencyKey: ArraySlice<UInt8> = [],
        body: ArraySlice<UInt8>,
        terms: TableTerms? = nil,
        author: Author = .unknown
    ) {
        self.author = author
        self.terms = terms
        self.room = room
        self.producer = producer
        self.idempotencyKey = idempotencyKey
        self.body = body
    }

    package func encode(into writer: inout ByteWriter) {
        PublishCommand.encode(
            room,
            producer,
            idempotencyKey,
            body,
            author,
            terms,
            forward,
            changeTerms,
            version,
            into: &writer
        )
    }

    /// Same as `PublishCommand(…).encoded()`, without a command, which would retain all of its parts.
    package static func encoded(
        room: RoomName,
        producer: ProducerStamp?,
        idempotencyKey: ArraySlice<UInt8>,
        body: ArraySlice<UInt8>,
        author: Author
    ) -> [UInt8] {
        var writer = ByteWriter()
        encode(room, producer, idempotencyKey, body, author, nil, nil, nil, nil, into: &writer)
        return writer.take()
    }

    @inline(__always)
    private static func encode(
        _ room: RoomName,
        _ producer: ProducerStamp?,
        _ idempotencyKey: ArraySlice<UInt8>,
        _ body: ArraySlice<UInt8>,
        _ author: Author,
        _ terms: TableTerms?,
        _ forward: ForwardStamp?,
        _ changeTerms: ChangeTerms?,
        _ version: MessageVersion?,
        into writer: inout ByteWriter
    ) {
        var flags: UInt8 = 0
        if case .some = producer { flags |= 1 }
        if !idempotencyKey.isEmpty { flags |= 2 }
        if case .some = terms { flags |= 4 }
        if author.isKnown { flags |= PublishCommand.authorFlag }
        if forward != nil { flags |= 16 }
        if changeTerms != nil { flags |= PublishCommand.changeFlag }
        if case .some = version { flags |= PublishCommand.versionFlag | PublishCommand.authorFlag }
        writer.write(flags)
        writer.writeBytes(room.bytes)
        if let producer {
            writer.writeBytes(producer.id)
            writer.writeVarint(producer.epoch)
            writer.writeVarint(producer.sequence)
        }
        if !idempotencyKey.isEmpty { writer.writeBytes(idempotencyKey) }
        terms?.encode(into: &writer)
        if flags & PublishCommand.authorFlag != 0 { author.encode(into: &writer) }
        forward?.encode(into: &writer)
        if let changeTerms {
            writer.writeVarint(changeTerms.epoch)
            writer.writeVarint(changeTerms.version)
        }
        version?.encode(into: &writer)
        writer.writeRaw(body)
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        encode(into: &writer)
        return writer.take()
    }

    /// Decodes a command from all of `raw`, which are the bytes of `data`. Its fields are slices of `data`.
    package init(
        decoding raw: UnsafeRawBufferPointer,
        of data: ArraySlice<UInt8>
    ) throws(DecodeError) {
        var reader = ByteReader(raw)
        let flags = try reader.readByte()
        guard flags < 128, flags != PublishCommand.versionFlag else {
            throw .unknown(field: "publish flags", value: UInt64(flags))
        }
        func slice(_ limit: Int, _ field: StaticStringName) throws(DecodeError) -> ArraySlice<UInt8> {
            let count = try reader.readCount(limit: limit, field)
            let start = data.startIndex + reader.position
            _ = try reader.readRaw(count: count)
            return data[start..<(start + count)]
        }
        room = RoomName(try slice(1024, "room"))
        if flags & 1 != 0 {
            let id = try slice(255, "producer id")
            producer = ProducerStamp(id: id, epoch: try reader.readVarint(), sequence: try reader.readVarint())
        } else {
            producer = nil
        }
        idempotencyKey = flags & 2 != 0 ? try slice(255, "idempotency key") : []
        terms = flags & 4 != 0 ? try TableTerms(from: &reader) : nil
        author = flags & PublishCommand.authorFlag != 0 ? try Author(from: &reader) : .unknown
        forward = flags & 16 != 0 ? try ForwardStamp(from: &reader) : nil
        if flags & PublishCommand.changeFlag != 0 {
            changeTerms = ChangeTerms(epoch: try reader.readVarint(), version: try reader.readVarint())
        }
        if flags & PublishCommand.versionFlag != 0 { version = try MessageVersion(from: &reader) }
        body = data[(data.startIndex + reader.position)...]
    }

    /// Decodes a length-prefixed command. `reader` reads `data`, of which the command's fields are slices.
    init(from reader: inout ByteReader, of data: [UInt8]) throws(DecodeError) {
        let count = try reader.readCount(limit: reader.remaining, "publish command")
        let start = reader.position
        try self.init(decoding: try reader.readRaw(count: count), of: data[start..<(start + count)])
    }
}

/// Writes the data of a partition's log entry: all commands that the owner has gathered in one turn.
///
/// Format: version u8 = 1, timestamp varint, then commands, each with a tag u8 and its fields.
package struct RoomEntryWriter {
    package static let version: UInt8 = 1
    /// A log entry has at most 16 MiB. This leaves space for what surrounds a message, also when a sweep moves it.
    package static let commandBytesMax = 16 << 20 - 128
    /// A larger command gets an entry of its own.
    package static let largeCommandBytes = 1 << 20
    /// A `ByteWriter` stages this much.
    private static let shortEntryBytes = 384
    /// Readers of the log reject longer names. No room has one, but a faulty node may send one.
    private static let roomBytesMax = 1024
    /// Empty until the first command, which is written together with the header.
    private var written: [UInt8] = []
    package private(set) var count = 0
    package let timestamp: Timestamp

    enum Tag: UInt8 {
        case publish = 1
        case cursors = 2
        case configure = 3
        case housekeeping = 4
        case recover = 5
        // Since feature level 2.
        case adopt = 6
        case end = 7
        case move = 8
        // Since feature level 3.
        case release = 9
        case change = 10
        // Since feature level 4.
        case detailedCursors = 11
        case expire = 12
        // Since feature level 5.
        case rewritten = 13
        // Since feature level 6.
        case spill = 14
        case load = 15
        // Since feature level 7.
        case idempotencyLimit = 16
        case newEra = 17
    }

    /// - Parameter capacity: the expected size. A short entry needs none, and is allocated with its exact size.
    package init(timestamp: Timestamp, capacity: Int = 0) {
        self.timestamp = timestamp
        if capacity > RoomEntryWriter.shortEntryBytes { written.reserveCapacity(capacity) }
    }

    package var isEmpty: Bool { count == 0 }
    package var byteCount: Int { isEmpty ? bytes.count : written.count }

    package var bytes: [UInt8] {
        guard isEmpty else { return written }
        var header: [UInt8] = []
        header.write(writeHeader)
        return header
    }

    private func writeHeader(into writer: inout ByteWriter) {
        writer.write(RoomEntryWriter.version)
        writer.writeVarint(timestamp)
    }

    /// `commands` returns how many it has written, which is at least one.
    @inline(__always)
    private mutating func write(_ commands: (inout ByteWriter) -> Int) {
        var writer = ByteWriter(exchange(&written, with: []))
        if isEmpty { writeHeader(into: &writer) }
        count += commands(&writer)
        written = writer.take()
    }

    @inline(__always)
    private mutating func add(_ tag: Tag, _ fields: (inout ByteWriter) -> Void = { _ in }) {
        write { writer in
            writer.write(tag.rawValue)
            fields(&writer)
            return 1
        }
    }

    /// Whether replicas can decode a command of a relay's stream. One that they cannot would stop them all.
    package static func isWellFormed(_ command: ArraySlice<UInt8>) -> Bool {
        command.withUnsafeBytes { raw in
            if (try? PlainPublish(raw)) != nil { return true }
            if RoomPart.isEncoded(in: raw) { return (try? RoomPart(decoding: raw, of: command)) != nil }
            if OutboxStamp.isEncoded(in: raw) { return (try? StampedCommand(decoding: raw, of: command)) != nil }
            if RoomOperation.isEncoded(in: raw) { return (try? RoomOperation(decoding: raw)) != nil }
            return (try? PublishCommand(decoding: raw, of: command)) != nil
        }
    }

    /// Writes a publish that arrived as number `sequence` in the stream of `relay`. The relay has seen the outcomes
    /// of all publishes below `acknowledgedBelow`.
    package mutating func publish(
        relay: RelayID,
        sequence: UInt64,
        acknowledgedBelow: UInt64,
        command: ArraySlice<UInt8>
    ) {
        _ = publish(relay: relay, first: sequence, acknowledgedBelow: acknowledgedBelow, [command], 0..<1, upTo: 0)
    }

    /// The same for some of the consecutive `commands`, which are numbered from `first`. Writes the first of `rows`,
    /// and further ones until the entry has `limit` bytes or the next is large. Returns the rows that are left.
    package mutating func publish(
        relay: RelayID,
        first: UInt64,
        acknowledgedBelow: UInt64,
        _ commands: [ArraySlice<UInt8>],
        _ rows: Range<Int>,
        upTo limit: Int
    ) -> Range<Int> {
        var next = rows.lowerBound
        write { writer in
            repeat {
                commands[next].withUnsafeBytes { command in
                    writer.writeFields(atMost: 5) {
                        $0.write(Tag.publish.rawValue)
                        $0.write(relay.rawValue)
                        $0.writeVarint(first + UInt64(next))
                        $0.writeVarint(acknowledgedBelow)
                        $0.writeVarint(UInt64(command.count))
                    }
                    writer.writeRaw(command)
                }
                next += 1
            } while next < rows.upperBound && writer.count < limit
                && commands[next].count <= RoomEntryWriter.largeCommandBytes
            return next - rows.lowerBound
        }
        return next..<rows.upperBound
    }

    package mutating func cursors(_ updates: [CursorUpdate]) {
        let updates = updates.filter {
            $0.room.count <= RoomEntryWriter.roomBytesMax && $0.consumer.count <= ConsumerName.limit
        }
        add(updates.hasDetails ? .detailedCursors : .cursors) { writer in
            updates.encode(into: &writer)
        }
    }

    /// Writes the namespaces that apply from this entry on. They are in the log because all replicas must agree on
    /// retention, whatever is in their configuration files. A new partition also takes `epochSeed`, from which the
    /// epochs of its rooms are derived.
    package mutating func configure(_ table: NamespaceTable, epochSeed: UInt64) {
        add(.configure) { writer in
            writer.write(epochSeed)
            table.encode(into: &writer)
        }
    }

    /// Sets `PartitionState.idempotencyLimit`.
    package mutating func idempotencyLimit(_ bytes: Int) {
        add(.idempotencyLimit) { writer in
            writer.writeVarint(UInt64(bytes))
        }
    }

    /// Begins a new epoch in all rooms, derived from `epochSeed`. Written after a majority of the partition's replicas
    /// was lost for good. Acknowledged messages may be missing then, so clients with an old position must be told.
    package mutating func recover(epochSeed: UInt64) {
        add(.recover) { writer in
            writer.write(epochSeed)
        }
    }

    /// Switches the state to the rules and the snapshot format `format`. Written when every member of the cluster
    /// supports them.
    package mutating func adopt(format: UInt8) {
        add(.adopt) { writer in
            writer.write(format)
        }
    }

    /// Deletes these rooms, except those that still contain something when the command is applied. `told` lists rooms
    /// that do not exist but whose epochs clients already know: they keep these epochs.
    package mutating func end(_ rooms: [RoomName], told: [RoomName]) {
        add(.end) { writer in
            for list in [told.filter { $0.count <= RoomEntryWriter.roomBytesMax }, rooms] {
                writer.writeVarint(UInt64(list.count))
                for room in list { writer.writeBytes(room.bytes) }
            }
        }
    }

    /// Begins a new era without deleting a room. That changes the epochs of all plain channels, except those that `end`
    /// has been told of.
    package mutating func newEra() {
        add(.newEra)
    }

    /// Copies retained messages from the log below entry `upTo` to this entry, so that the log can be dropped up to
    /// there. `rooms` contains everything that is still needed from that part. `clock` is the log's time right before
    /// `upTo`.
    package mutating func move(_ rooms: [MovedRoom], upTo: LogIndex, clock: Timestamp) {
        add(.move) { writer in
            writer.writeVarint(upTo)
            writer.writeVarint(clock)
            writer.writeVarint(UInt64(rooms.count))
            for room in rooms { room.encode(into: &writer) }
        }
    }

    /// Says that every retained message has been moved or written since the erasure with this number.
    package mutating func rewritten(after erasure: UInt64) {
        add(.rewritten) { writer in
            writer.writeVarint(erasure)
        }
    }

    package mutating func spill(_ record: SpillRecord) {
        add(.spill) { writer in
            record.encode(into: &writer)
        }
    }

    /// The change that needs this message must follow in the same entry.
    package mutating func load(_ message: LoadedMessage) {
        add(.load) { writer in
            message.encode(into: &writer)
        }
    }

    /// Publishes a scheduled message, unless it has left the schedule by the time this is applied.
    package mutating func release(_ release: Release) {
        add(.release) { writer in
            release.encode(into: &writer)
        }
    }

    /// Changes a table, if the command's terms hold when it is applied.
    package mutating func change(_ command: PublishCommand) {
        add(.change) { writer in
            writer.writeBytes(command.encoded())
        }
    }

    /// Applies retention by time and removes expired state, as of this entry's timestamp.
    package mutating func housekeeping() {
        add(.housekeeping)
    }

    /// Like `housekeeping`, but only for the rooms in these slots, so that the work of one entry is bounded.
    package mutating func expire(slots: [Int]) {
        add(.expire) { writer in
            writer.writeVarint(UInt64(slots.count))
            for slot in slots { writer.writeVarint(UInt64(slot)) }
        }
    }
}
