import JSON
import Primitives
import Rooms

/// Identifies a message in traces.
///
/// The correlation id is the publisher's `correlation_id` tag, or else a digest of the room and the payload. Every node
/// derives the same one, so nothing has to travel with the messages that nobody traces.
package struct TracedMessage: Sendable {
    static let idBytesMax = 128

    package let room: RoomName
    package let correlationID: String
    package let payloadBytes: Int
    /// The authenticated user who published it, or empty.
    let sender: [UInt8]
    /// The id that subscribers see. Only stored messages have one that all nodes agree on.
    private(set) var messageID: String?
    private var acceptedAt: Timestamp?

    /// - Parameter body: an encoded `MessageBody`.
    package init(body: ArraySlice<UInt8>, in room: RoomName) {
        let message = (try? MessageBody(decoding: body)) ?? MessageBody(payload: body)
        self.room = room.compacted()
        correlationID = TracedMessage.taggedID(message.tags) ?? TracedMessage.digest(message.payload, room)
        payloadBytes = message.payload.count
        sender = Array(message.sender?.user ?? [])
    }

    /// - Parameter epoch: 0 if the room is not stored.
    package init(_ publication: Publication, in room: RoomName, epoch: UInt64) {
        self.init(body: publication.body, in: room)
        acceptedAt = publication.timestamp
        locate(at: Position(epoch: publication.originalEpoch(in: epoch), offset: publication.offset))
    }

    package mutating func locate(at position: Position) { messageID = position.messageID ?? messageID }

    /// Milliseconds since the room's owner accepted the message.
    package func age(at time: Timestamp) -> UInt64 { time - min(time, acceptedAt ?? time) }

    private static func digest(_ payload: ArraySlice<UInt8>, _ room: RoomName) -> String {
        func checksum(_ bytes: ArraySlice<UInt8>) -> UInt64 { UInt64(bytes.withUnsafeBytes { CRC32C.checksum($0) }) }
        return String(SplitMix64.mix(checksum(room.bytes) << 32 | checksum(payload)) >> 16 | 1 << 47, radix: 16)
    }

    private static func taggedID(_ tags: ArraySlice<UInt8>) -> String? {
        guard !tags.isEmpty, let id = (try? JSONMembers(Array(tags)))?.text("correlation_id"), !id.isEmpty else {
            return nil
        }
        return String(decoding: id.prefix(idBytesMax), as: UTF8.self)
    }
}

extension Position {
    /// Nil unless the message is stored.
    var messageID: String? { epoch != 0 && offset != 0 ? "\(String(epoch, radix: 16))-\(offset)" : nil }
}
