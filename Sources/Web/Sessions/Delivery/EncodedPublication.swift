import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms

/// A publication and its frames, which are encoded once per form and only when needed.
struct EncodedPublication: ~Copyable {
    let room: HubRoomID
    /// Set its attempt before encoding a frame.
    var message: RoomPublication
    private let priority: RoomPriority
    let isDeflated: Bool
    /// The message exceeds a connection's entire write limit. Clients get a notice instead.
    let isSkipped: Bool
    /// See `OutboundFrame.traceNumber`.
    var traceNumber: UInt32 = 0
    var deltaFrames: DeltaFrames?
    private var frames = ShortList<(bytes: [UInt8], form: UInt16)>()

    @inline(__always)
    init(_ publication: Publication, room: HubRoomID, record: RoomRecord, ids: inout MessageIDs, writeLimit: Int) {
        isSkipped =
            publication.body.count > writeLimit && EncodedPublication.isSkippable(publication, above: writeLimit)
        (self.room, priority, isDeflated) = (room, record.priority, record.isDeflated)
        // While a room's delivery class is changing, it may carry both stored and unstored messages.
        let isStored = record.isStored && publication.offset > 0
        message = RoomPublication(
            room: record.name,
            epoch: record.epoch,
            publication: publication,
            isStored: isStored,
            isEditable: record.isEditable,
            id: ids.next(
                epoch: publication.originalEpoch(in: record.epoch),
                offset: publication.offset,
                isStored: isStored || publication.formerEpoch != 0
            )
        )
    }

    /// Changes to a keyed room or to a message are never skipped, because the client's copy would stay wrong.
    private static func isSkippable(_ publication: Publication, above limit: Int) -> Bool {
        let body = MessageLayout(of: publication.body)
        return body.payload.count > limit && body.key == nil && body.change == nil
    }

    /// A body that cannot be decoded is delivered as opaque bytes rather than lost.
    static func decode(_ publication: Publication) -> MessageBody {
        (try? MessageBody(decoding: publication.body)) ?? MessageBody(payload: publication.body, isJSON: false)
    }

    /// Returns true if this is the same message. Only stored messages can be compared, by their positions. A folded
    /// message has the position of its latest change, and a retraction that of what it hides.
    func isSame(_ other: Publication, room: HubRoomID, epoch: UInt64) -> Bool {
        message.isStored && offset == other.offset && self.room == room && message.epoch == epoch
            && (!other.mayDifferByReader && !message.publication.mayDifferByReader
                || message.publication.body == other.body)
    }

    private var offset: UInt64 { message.publication.offset }

    mutating func frame(as form: PublicationForm) -> OutboundFrame {
        var frame = OutboundFrame(
            bytes: bytes(as: form),
            room: room,
            offset: offset,
            priority: priority,
            isStored: message.isStored
        )
        (frame.traceNumber, frame.deltaFrames) = (traceNumber, deltaFrames)
        return frame
    }

    private mutating func bytes(as form: PublicationForm) -> [UInt8] {
        for row in frames.indices where frames[row].form == form.number { return frames[row].bytes }
        let bytes: [UInt8]
        if let (source, deflater) = form.compression {
            bytes = deflated(self.bytes(as: source), by: deflater)
        } else if isSkipped {
            bytes = form.frame(loss)
        } else {
            bytes = form.frame(message)
        }
        frames.append((bytes, form.number))
        return bytes
    }

    private var loss: MessageLoss {
        let gap = MessageLoss.Extent.gap(epoch: message.epoch, first: offset, last: offset)
        return MessageLoss(room: message.room, extent: message.isStored ? gap : .dropped(count: 1), reason: "too_large")
    }

    /// Returns the compressed frame, or the original if compression gains nothing. Binary payloads are not compressed:
    /// most of them already are (images, sound), and a failed attempt costs as much as a successful one.
    private func deflated(_ frame: [UInt8], by deflater: TimedDeflater) -> [UInt8] {
        guard isDeflated, !isSkipped, !frame.isEmpty else { return frame }
        let body = MessageLayout(of: message.publication.body)
        guard body.isJSON || PayloadForm.classifyOpaque(message.publication.body[body.payload]) == .text else {
            return frame
        }
        return deflater.deflate(frame) ?? frame
    }
}

extension Publication {
    fileprivate var mayDifferByReader: Bool { MessageBody.isChange(body) || MessageBody.isRemoval(body) }

    /// The id of the connection that must not get it.
    var excludedClient: ArraySlice<UInt8>? { ExclusionTag.client(in: body[MessageLayout(of: body).tags]) }
}
