import ClientProtocol
import Hubs
import Primitives
import Rooms

/// How a protocol writes what all subscribers of a room get. Sessions with equal encodings and transports share the
/// bytes. The methods append a bare message, or nothing if the protocol has none for the occasion.
protocol PushEncoding: Hashable {
    /// Whether messages are text or binary.
    var format: ClientFormat { get }
    /// The protocol's name in lists of connections.
    var name: String { get }
    /// A WebSocket frame may hold several messages.
    var batchesMessages: Bool { get }

    func append(_ publication: borrowing RoomPublication, to out: inout ByteWriter)
    func append(_ loss: MessageLoss, to out: inout ByteWriter)
    /// - Parameter channel: the subscription's name, which ends in `*`.
    func append(_ push: PrefixPush, under channel: RoomName, to out: inout ByteWriter)
}

extension PushEncoding {
    var batchesMessages: Bool { false }

    func append(_ push: PrefixPush, under channel: RoomName, to out: inout ByteWriter) {}
}

/// A publication as a `PushEncoding` sees it.
struct RoomPublication: ~Copyable {
    let room: ArraySlice<UInt8>
    let epoch: UInt64
    let publication: Publication
    let isStored: Bool
    let isEditable: Bool
    let id: MessageID
    /// Non-zero for a redelivery.
    var attempt: UInt64 = 0
    var tagsAttempt = false

    var body: MessageBody { EncodedPublication.decode(publication) }

    var outgoing: OutgoingPublication {
        var outgoing = OutgoingPublication(publication, isStored: isStored, id: id)
        outgoing.attempt = attempt
        if isEditable { outgoing.keepBytesExact(of: publication) }
        return outgoing
    }
}

/// Messages that a client will not get.
struct MessageLoss {
    enum Extent {
        /// These offsets of a stored room.
        case gap(epoch: UInt64, first: UInt64, last: UInt64)
        case dropped(count: UInt64)
    }

    /// Empty if messages of several rooms were dropped.
    let room: ArraySlice<UInt8>
    let extent: Extent
    let reason: String
}

extension MessageLoss {
    init(_ gap: Gap, in room: ArraySlice<UInt8>, epoch: UInt64) {
        let reason = "\(gap.reason)"
        self.init(room: room, extent: .gap(epoch: epoch, first: gap.from, last: gap.to), reason: reason)
    }
}
