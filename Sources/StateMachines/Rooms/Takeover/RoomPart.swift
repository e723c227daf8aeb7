import Primitives

/// A part of a room that another system has kept until now. Messages keep their epoch, offsets and times, so that
/// clients resume where they left off.
///
/// A part travels to the log like a publish. Its outcome is the room's last position, which tells the sender where to
/// continue.
package struct RoomPart: Equatable, Sendable {
    /// The position of a named consumer.
    package struct Cursor: Equatable, Sendable {
        package var consumer: [UInt8]
        package var offset: UInt64
        /// Messages after it may be missing.
        package var isOfFormerEpoch: Bool

        package init(consumer: [UInt8], offset: UInt64, isOfFormerEpoch: Bool = false) {
            self.consumer = consumer
            self.offset = offset
            self.isOfFormerEpoch = isOfFormerEpoch
        }
    }

    /// The idempotency key of a message, which may be gone.
    package struct Key: Equatable, Sendable {
        package var key: [UInt8]
        package var offset: UInt64
        package var time: Timestamp

        package init(key: [UInt8], offset: UInt64, time: Timestamp) {
            self.key = key
            self.offset = offset
            self.time = time
        }
    }

    package var room: RoomName
    /// Epochs only grow in the other system. A part of a newer one replaces the room.
    package var epoch: UInt64
    /// The offset of the first publication. In a part without publications, it means that all earlier messages are
    /// gone.
    package var first: UInt64
    /// Their offsets are consecutive.
    package var publications: [Publication]
    package var cursors: [Cursor]
    package var keys: [Key]
    /// Empty below feature level 4.
    package var lineage = EpochLineage()

    package init(
        room: RoomName,
        epoch: UInt64,
        first: UInt64,
        publications: [Publication] = [],
        cursors: [Cursor] = [],
        keys: [Key] = []
    ) {
        self.room = room
        self.epoch = epoch
        self.first = first
        self.publications = publications
        self.cursors = cursors
        self.keys = keys
    }

    /// The first byte of the encoding. No `PublishCommand` starts with it. Since feature level 3.
    private static let tag: UInt8 = 0x80

    /// Whether a command of a relay's stream is a part, and not a publish.
    static func isEncoded(in command: UnsafeRawBufferPointer) -> Bool { command.first == tag }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 256)
        writer.write(RoomPart.tag)
        writer.writeBytes(room.bytes)
        writer.write(epoch)
        writer.writeVarint(first)
        writer.writeVarint(UInt64(publications.count))
        for (row, publication) in publications.enumerated() {
            invariant(
                publication.offset == first + UInt64(row),
                "the messages of a part are consecutive",
                "offset \(publication.offset) is message \(row) from \(first) on"
            )
            writer.writeVarint(publication.timestamp)
            writer.writeBytes(publication.body)
        }
        writer.writeVarint(UInt64(cursors.count))
        for cursor in cursors {
            writer.writeBytes(cursor.consumer)
            writer.writeVarint(cursor.offset)
            writer.write(UInt8(cursor.isOfFormerEpoch ? 1 : 0))
        }
        writer.writeVarint(UInt64(keys.count))
        for key in keys {
            writer.writeBytes(key.key)
            writer.writeVarint(key.offset)
            writer.writeVarint(key.time)
        }
        if !lineage.isEmpty { lineage.encode(into: &writer) }
        return writer.bytes
    }

    /// Decodes a part from all of `raw`, which are the bytes of `data`. Message bodies are slices of `data`.
    init(decoding raw: UnsafeRawBufferPointer, of data: ArraySlice<UInt8>) throws(DecodeError) {
        var reader = ByteReader(raw)
        _ = try reader.readByte()
        room = RoomName(try reader.readBytes(limit: 1024, "room"))
        epoch = try reader.read()
        first = try reader.readVarint()
        guard epoch != 0, (1..<(1 << 39)).contains(first) else { throw .malformed("part of a room") }
        publications = []
        cursors = []
        keys = []
        for row in 0..<(try reader.readCount(limit: reader.remaining, "messages")) {
            let time = try reader.readVarint()
            let count = try reader.readCount(limit: reader.remaining, "message")
            let start = data.startIndex + reader.position
            _ = try reader.readRaw(count: count)
            let body = data[start..<(start + count)]
            publications.append(Publication(offset: first + UInt64(row), timestamp: time, body: body))
        }
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "cursors")) {
            let consumer = try reader.readBytes(limit: ConsumerName.limit, "consumer")
            let offset = try reader.readVarint()
            cursors.append(Cursor(consumer: consumer, offset: offset, isOfFormerEpoch: try reader.readByte() != 0))
        }
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "idempotency keys")) {
            let key = try reader.readBytes(limit: 255, "idempotency key")
            keys.append(Key(key: key, offset: try reader.readVarint(), time: try reader.readVarint()))
        }
        if !reader.isAtEnd { lineage = try EpochLineage(from: &reader) }
        try reader.expectEnd()
    }

    /// Whether a part with this room name and head could be decoded. Any program may have written them to Redis.
    package static func fits(room: RoomName, head: RoomHead) -> Bool {
        room.count <= 1024 && head.epoch != 0 && head.first > 0 && head.next < 1 << 39
    }
}
