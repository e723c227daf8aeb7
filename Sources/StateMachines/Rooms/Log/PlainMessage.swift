import Primitives

/// A message without producer, idempotency key or terms, encoded as the command that stores it. The room's name and the
/// body are parts of that command, so the message takes one allocation, whichever way it goes on.
package struct PlainMessage: Sendable {
    /// The same as `PublishCommand(room:body:).encoded()`.
    package let command: [UInt8]
    private let name: Range<Int>

    package var room: RoomName { RoomName(command[name]) }
    /// An encoded `MessageBody`.
    package var body: ArraySlice<UInt8> { command[name.upperBound...] }

    package init(room: RoomName, body: ArraySlice<UInt8>) {
        self = room.bytes.withUnsafeBytes { PlainMessage(room: $0) { $0.writeRaw(body) } }
    }

    /// A message whose body has no options.
    package init(room: UnsafeRawBufferPointer, payload: UnsafeRawBufferPointer, isJSON: Bool) {
        self.init(room: room) { MessageBody.encode(payload: payload, isJSON: isJSON, into: &$0) }
    }

    @inline(__always)
    private init(room: UnsafeRawBufferPointer, writeBody: (inout ByteWriter) -> Void) {
        var writer = ByteWriter()
        writer.write(UInt8(0))
        writer.writeBytes(room)
        name = (writer.count - room.count)..<writer.count
        writeBody(&writer)
        command = writer.take()
    }
}
