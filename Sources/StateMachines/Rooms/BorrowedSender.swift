import Primitives

/// The parts of a `MessageBody.Sender` where they already are, so that encoding them retains nothing.
///
/// It is only valid inside the closure that provides it.
package struct BorrowedSender {
    private let user, client, info, roomInfo: UnsafeRawBufferPointer

    /// - Parameter client: must stay valid during the call.
    package static func lend(
        user: [UInt8],
        client: UnsafeRawBufferPointer,
        info: [UInt8],
        roomInfo: [UInt8],
        to body: (BorrowedSender) -> Void
    ) {
        user.withUnsafeBytes { user in
            info.withUnsafeBytes { info in
                roomInfo.withUnsafeBytes { body(BorrowedSender(user: user, client: client, info: info, roomInfo: $0)) }
            }
        }
    }

    package static func lend(_ sender: MessageBody.Sender?, to body: (BorrowedSender?) -> Void) {
        guard let sender else { return body(nil) }
        sender.user.withUnsafeBytes { user in
            sender.client.withUnsafeBytes { client in
                sender.info.withUnsafeBytes { info in
                    sender.roomInfo.withUnsafeBytes {
                        body(BorrowedSender(user: user, client: client, info: info, roomInfo: $0))
                    }
                }
            }
        }
    }

    var flag: UInt8 { roomInfo.isEmpty ? MessageBody.signed : MessageBody.signedForRoom }

    func encode(into writer: inout ByteWriter) {
        writer.writeBytes(user)
        writer.writeBytes(client)
        writer.writeBytes(info)
        if !roomInfo.isEmpty { writer.writeBytes(roomInfo) }
    }
}
