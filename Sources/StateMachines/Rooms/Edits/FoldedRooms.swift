import Primitives

/// The folded messages of a partition's editable rooms, by the rooms' slots. A room without any has no entry.
struct FoldedRooms: Sendable {
    /// Above this size, the messages whose latest change is oldest are dropped. Replicas must agree on it.
    static let bytesMax = 64 << 20

    private var rooms: [Int: FoldedRoom] = [:]
    /// By room: its `oldestTime`. Slots break ties, so that all replicas drop the same message.
    private var oldest = SlotQueue()
    private(set) var size = 0

    var isEmpty: Bool { rooms.isEmpty }
    var slots: [Int] { rooms.keys.sorted() }

    subscript(slot: Int) -> FoldedRoom? { rooms[slot] }

    /// Takes a room's next publication, and applies its retention.
    mutating func add(_ publication: Publication, to slot: Int, _ policy: NamespacePolicy, horizon: Timestamp) {
        change(slot, after: publication.offset - 1) {
            $0.add(publication)
            $0.trim(to: policy, horizon: horizon)
        }
        while size > FoldedRooms.bytesMax, let next = oldest.first { change(next.slot) { $0.dropOldest() } }
    }

    mutating func remove(_ slot: Int) { change(slot) { $0 = FoldedRoom(after: 0) } }

    /// Changes a room in place, because a copy would make each append cost as much as the whole message.
    ///
    /// - Parameter floor: for a room that has no entry yet.
    mutating func change(_ slot: Int, after floor: UInt64 = 0, _ body: (inout FoldedRoom) -> Void) {
        func measure(_ room: inout FoldedRoom) -> (growth: Int, time: Timestamp?) {
            let before = room.size
            body(&room)
            return (room.size - before, room.oldestTime)
        }
        let (growth, time) = measure(&rooms[slot, default: FoldedRoom(after: floor)])
        size += growth
        if let time { return oldest.set(slot, to: time, rank: UInt32(slot)) }
        rooms[slot] = nil
        oldest.remove(slot)
    }
}
