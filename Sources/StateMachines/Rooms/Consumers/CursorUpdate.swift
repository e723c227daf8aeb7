import Primitives

/// How many times a message was delivered to a consumer without being acknowledged. Values only grow, so the greater of
/// two is the more recent.
package struct FailedAttempts: Comparable, Sendable {
    package var offset: UInt64
    package var count: UInt32

    package static let zero = FailedAttempts(0, at: 0)

    package init(_ count: Int, at offset: UInt64) {
        self.count = UInt32(clamping: count)
        self.offset = offset
    }

    package func count(at offset: UInt64) -> Int { offset == self.offset ? Int(count) : 0 }

    package static func < (one: FailedAttempts, other: FailedAttempts) -> Bool {
        (one.offset, one.count) < (other.offset, other.count)
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(offset)
        writer.writeVarint(UInt64(count))
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        offset = try reader.readVarint()
        count = UInt32(clamping: try reader.readVarint())
    }
}

/// What is stored with a cursor besides its position. Since feature level 4.
package struct CursorDetails: Equatable, Sendable {
    /// The user whose limits the cursor counts against.
    package var author: Author
    package var failures: FailedAttempts
    /// The room keeps up to this many bytes of unacknowledged messages for the consumer, even beyond its retention.
    package var backlogLimit: UInt64

    package init(author: Author = .unknown, failures: FailedAttempts = .zero, backlogLimit: UInt64 = 0) {
        self.author = author
        self.failures = failures
        self.backlogLimit = backlogLimit
    }

    package var isEmpty: Bool { self == CursorDetails() }

    package func encode(into writer: inout ByteWriter) {
        author.encode(into: &writer)
        failures.encode(into: &writer)
        writer.writeVarint(backlogLimit)
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        author = try Author(from: &reader)
        failures = try FailedAttempts(from: &reader)
        backlogLimit = try reader.readVarint()
    }
}

/// The new position of a named consumer's durable cursor. The consumer has acknowledged everything up to it.
package struct CursorUpdate: Equatable, Sendable {
    package var room: RoomName
    package var consumer: [UInt8]
    package var position: Position
    package var details: CursorDetails
    /// The update may create a cursor, but must not move one: it can be from an abandoned subscribe, and arrive after
    /// the consumer has begun elsewhere. It is not encoded; see `CursorStarts`.
    package var isStart = false

    package init(room: RoomName, consumer: [UInt8], position: Position, details: CursorDetails = CursorDetails()) {
        self.room = room
        self.consumer = consumer
        self.position = position
        self.details = details
    }
}

extension [CursorUpdate] {
    /// Whether the list needs the encoding of feature level 4, which has its own tag in the log and between nodes.
    package var hasDetails: Bool { contains { !$0.details.isEmpty } }

    package func encode(into writer: inout ByteWriter) {
        let hasDetails = hasDetails
        writer.writeVarint(UInt64(count))
        for update in self {
            writer.writeBytes(update.room.bytes)
            writer.writeBytes(update.consumer)
            writer.write(update.position.epoch)
            writer.writeVarint(update.position.offset)
            if hasDetails { update.details.encode(into: &writer) }
        }
    }

    init(from reader: inout ByteReader, hasDetails: Bool) throws(DecodeError) {
        self = []
        for _ in 0..<(try reader.readCount(limit: 1 << 20, "cursor updates")) {
            let room = RoomName(try reader.readBytes(limit: 1024, "room"))
            let consumer = try reader.readBytes(limit: ConsumerName.limit, "consumer")
            let position = Position(epoch: try reader.read(), offset: try reader.readVarint())
            let details = hasDetails ? try CursorDetails(from: &reader) : CursorDetails()
            append(CursorUpdate(room: room, consumer: consumer, position: position, details: details))
        }
    }
}
