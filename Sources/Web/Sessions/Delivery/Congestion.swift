import Hubs
import Primitives

/// What a session has to remember while its client does not keep up.
struct Congestion: SparseValue {
    /// Rooms whose messages will be read from the log later.
    var pausedRooms: [HubRoomID] = []
    /// The messages dropped since the last notice.
    private(set) var droppedCount: UInt64 = 0
    /// Their room, or -1 if there were several rooms.
    private(set) var droppedRoom: HubRoomID?
    var stalledSince: Instant?

    static var blank: Congestion { Congestion() }
    var isBlank: Bool { pausedRooms.isEmpty && droppedCount == 0 && stalledSince == nil }

    mutating func countDrop(in room: HubRoomID) {
        droppedRoom = droppedCount == 0 || droppedRoom == room ? room : -1
        droppedCount += 1
    }

    mutating func forgetDrops() { (droppedCount, droppedRoom) = (0, nil) }
}
