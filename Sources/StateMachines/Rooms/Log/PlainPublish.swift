import Primitives

/// A view of an encoded `PublishCommand` without producer, idempotency key or terms. Most publishes are like this, and
/// reading them in place spares every replica the reference counting of a command's slices.
package struct PlainPublish {
    let room: UnsafeRawBufferPointer
    /// The body is this many bytes at the end of the command.
    let bodyLength: Int

    /// Returns nil for any other command.
    @inline(__always)
    init?(_ command: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ByteReader(command)
        let flags = try reader.readByte()
        guard flags & ~PublishCommand.authorFlag == 0 else { return nil }
        room = try reader.readRaw(count: try reader.readCount(limit: 1024, "room"))
        // The author only matters for a new room.
        if flags != 0 { _ = try Author(from: &reader) }
        bodyLength = reader.remaining
    }
}
