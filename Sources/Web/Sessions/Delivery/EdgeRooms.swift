import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms

/// The edge's data about a room. It is needed while some session of the shard is subscribed.
struct RoomRecord {
    var name: ArraySlice<UInt8>
    var epoch: UInt64
    var isStored: Bool
    var deliveryClass: DeliveryClass
    var priority: RoomPriority
    /// Publications are compressed for clients that support it.
    var isDeflated: Bool
    var hasDeltas = false
    var isEditable = false
    var countsDeliveries = false
    /// See `NamespaceLatencies`.
    var latencySlot: UInt8 = 0
}

/// The shard's rooms, indexed by the hub's dense numbers.
struct EdgeRooms {
    private var records: ContiguousArray<RoomRecord?> = []

    var all: Range<HubRoomID> { 0..<HubRoomID(records.count) }

    subscript(room: HubRoomID) -> RoomRecord? {
        room >= 0 && Int(room) < records.count ? records[Int(room)] : nil
    }

    mutating func set(_ room: HubRoomID, _ record: RoomRecord) {
        guard room >= 0 else { return }
        while records.count <= Int(room) { records.append(nil) }
        records[Int(room)] = record
    }
}

/// Generates the ids of messages. Every message needs one, including those of unstored rooms, which have no offsets.
struct MessageIDs {
    private let node: UInt64
    private let shard: UInt32
    private let start: Timestamp
    private var count: UInt64 = 0

    init(node: NodeID, shard: Int, start: Timestamp) {
        (self.node, self.shard, self.start) = (node.rawValue, UInt32(shard), start)
    }

    /// The id of a message: the position at which it was stored, or else the next number of this shard.
    mutating func next(epoch: UInt64, offset: UInt64, isStored: Bool) -> MessageID {
        guard !isStored else { return .stored(epoch: epoch, offset: offset) }
        count += 1
        return .unstored(node: node, shard: shard, start: start, number: count)
    }
}

/// A publication and its frames, which are encoded once per form and only when needed.
struct EncodedPublication {
    let room: HubRoomID
    let record: RoomRecord
    let publication: Publication
    let id: MessageID
    /// Non-zero for a redelivery. Set it before encoding a frame.
    var attempt: UInt64 = 0
    var tagsAttempt = false
    /// See `OutboundFrame.traceNumber`.
    var traceNumber: UInt32 = 0
    var deltaFrames: DeltaFrames?
    /// The message exceeds a connection's entire write limit. Clients get a notice instead.
    let isSkipped: Bool
    /// While a room's delivery class is changing, it may carry both stored and unstored messages.
    var isStored: Bool { record.isStored && publication.offset > 0 }
    private var frames: ContiguousArray<(form: UInt16, frame: OutboundFrame)> = []

    init(
        _ publication: Publication,
        room: HubRoomID,
        record: RoomRecord,
        ids: inout MessageIDs,
        writeLimit: Int
    ) {
        isSkipped =
            publication.body.count > writeLimit && EncodedPublication.isSkippable(publication, above: writeLimit)
        self.publication = publication
        self.room = room
        self.record = record
        let isStored = record.isStored && publication.offset > 0 || publication.formerEpoch != 0
        id = ids.next(
            epoch: publication.originalEpoch(in: record.epoch),
            offset: publication.offset,
            isStored: isStored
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
    /// message has the position of its latest change.
    func isSame(_ other: Publication, room: HubRoomID, epoch: UInt64) -> Bool {
        isStored && publication.offset == other.offset && self.room == room && record.epoch == epoch
            && (!MessageBody.isChange(other.body) || publication.body == other.body)
    }

    mutating func frame(as form: PublicationForm) -> OutboundFrame {
        let number = form.number
        if let known = frames.first(where: { $0.form == number }) { return known.frame }
        var frame: OutboundFrame
        if let (source, deflater) = form.compression {
            frame = deflated(self.frame(as: source), by: deflater)
        } else {
            frame = OutboundFrame(
                bytes: isSkipped ? form.frame(loss) : encoded(as: form),
                room: room,
                offset: publication.offset,
                priority: record.priority,
                isStored: isStored
            )
        }
        frame.traceNumber = traceNumber
        if let deltaFrames { frame.deltaFrames = deltaFrames }
        frames.append((number, frame))
        return frame
    }

    private func encoded(as form: PublicationForm) -> [UInt8] {
        let message = RoomPublication(
            room: record.name,
            epoch: record.epoch,
            publication: publication,
            isStored: isStored,
            isEditable: record.isEditable,
            id: id,
            attempt: attempt,
            tagsAttempt: tagsAttempt
        )
        let size = publication.body.count + record.name.count + 96
        return form.frame(expecting: size) { form.encoding.append(message, to: &$0) }
    }

    private var loss: MessageLoss {
        let gap = MessageLoss.Extent.gap(epoch: record.epoch, first: publication.offset, last: publication.offset)
        return MessageLoss(room: record.name, extent: isStored ? gap : .dropped(count: 1), reason: "too_large")
    }

    /// Returns the compressed frame, or the original if compression gains nothing. Binary payloads are not compressed:
    /// most of them already are (images, sound), and a failed attempt costs as much as a successful one.
    private func deflated(_ frame: OutboundFrame, by deflater: TimedDeflater) -> OutboundFrame {
        guard record.isDeflated, !isSkipped, !frame.bytes.isEmpty else { return frame }
        let body = MessageLayout(of: publication.body)
        guard body.isJSON || PayloadForm.classifyOpaque(publication.body[body.payload]) == .text,
            let bytes = deflater.deflate(frame.bytes)
        else { return frame }
        var deflated = frame
        deflated.bytes = bytes
        return deflated
    }
}
