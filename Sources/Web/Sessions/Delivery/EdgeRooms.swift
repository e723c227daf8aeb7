import ClientProtocol
import Hubs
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
