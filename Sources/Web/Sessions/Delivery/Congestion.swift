import Hubs
import Primitives

/// What a session has to remember while its client does not keep up.
struct Congestion: SparseValue {
    /// Rooms whose messages will be read from the log later.
    var pausedRooms: [HubRoomID] = []
    /// The messages dropped since the last notice.
    private(set) var droppedCount: UInt64 = 0
    /// The name of their room, or empty if there were several rooms. The room's id may be reused before the notice.
    private(set) var droppedRoom: ArraySlice<UInt8> = []
    var stalledSince: Instant?

    static var blank: Congestion { Congestion() }
    var isBlank: Bool { pausedRooms.isEmpty && droppedCount == 0 && stalledSince == nil }

    mutating func countDrops(_ count: UInt64, in room: ArraySlice<UInt8>) {
        droppedRoom = droppedCount == 0 || droppedRoom == room ? room : []
        droppedCount += count
    }

    mutating func forgetDrops() { (droppedCount, droppedRoom) = (0, []) }
}
