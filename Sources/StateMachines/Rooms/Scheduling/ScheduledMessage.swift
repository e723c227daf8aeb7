import Primitives

/// A message that is published at a later time.
package struct ScheduledMessage: Equatable, Sendable {
    package static let idLimit = 255

    /// Identifies the message in its room until it is published.
    package var id: [UInt8]
    package var due: Timestamp
    /// Checked and recorded when the message is published. A backend that retries after a timeout therefore causes no
    /// duplicate, even if the first message has been published in the meantime.
    package var idempotencyKey: [UInt8]
    /// An encoded `MessageBody`.
    package var body: [UInt8]
    /// Not part of `encode`, because lists of messages do not show it.
    package var author = Author.unknown

    package init(id: [UInt8], due: Timestamp, idempotencyKey: [UInt8] = [], body: [UInt8]) {
        self.id = id
        self.due = due
        self.idempotencyKey = idempotencyKey
        self.body = body
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeBytes(id)
        writer.writeVarint(due)
        writer.writeBytes(idempotencyKey)
        writer.writeBytes(body)
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        id = try reader.readBytes(limit: ScheduledMessage.idLimit, "schedule id")
        due = try reader.readVarint()
        idempotencyKey = try reader.readBytes(limit: 255, "idempotency key")
        body = try reader.readBytes(limit: reader.remaining, "message")
    }
}

/// A position in the order in which a room's scheduled messages are published: by time, and then as they were
/// scheduled.
package struct SchedulePosition: Comparable, Sendable {
    package var due: Timestamp
    package var serial: UInt64

    /// Without arguments, the position before all messages.
    package init(due: Timestamp = 0, serial: UInt64 = 0) {
        self.due = due
        self.serial = serial
    }

    package static func < (one: SchedulePosition, other: SchedulePosition) -> Bool {
        (one.due, one.serial) < (other.due, other.serial)
    }
}

/// Some of a room's scheduled messages, in the order in which they will be published.
package struct SchedulePage: Equatable, Sendable {
    package static let limitMax = 1000
    static let bytesMax = 1 << 20

    /// The number of scheduled messages in the whole room.
    package var total: UInt64
    package var messages: [ScheduledMessage]
    /// The position of the last message. Nil on the last page.
    package var next: SchedulePosition?

    package init(total: UInt64, messages: [ScheduledMessage], next: SchedulePosition? = nil) {
        self.total = total
        self.messages = messages
        self.next = next
    }
}
