import Primitives

/// Finds the messages of an encoded `StreamCommand` one by one, so that reading a page of history does not decode all
/// of a large batch.
struct StreamBatchReader {
    let room: RoomName
    /// The messages have idempotency keys, so each may have been rejected by itself.
    let hasKeys: Bool
    private(set) var remaining: Int
    private var reader: ByteReader

    /// - Parameter operation: is at the start of a `RoomOperation.stream`.
    init(_ operation: ByteReader) throws(DecodeError) {
        reader = operation
        _ = try reader.readByte()
        room = RoomName(try reader.readBytes(limit: 1024, "room"))
        hasKeys = !(try StreamCommand(withoutMessagesFrom: &reader).keys.isEmpty)
        remaining = try reader.readCount(limit: StreamCommand.messagesMax, "messages")
    }

    /// Returns where the next message is in the reader's bytes.
    mutating func next() throws(DecodeError) -> Range<Int>? {
        guard remaining > 0 else { return nil }
        remaining -= 1
        return try StreamCommand.readMessage(&reader)
    }

    mutating func skip(_ count: Int) throws(DecodeError) {
        guard count < remaining else { return remaining = 0 }
        let goal = remaining - count
        while remaining > goal { _ = try next() }
    }
}
