import DequeModule
import Primitives
import Rooms

/// The rooms in which a session waits for a hook, and the session's later commands in each of them. Commands in other
/// rooms do not wait, so that a page with twenty subscriptions pays for one round trip.
struct PendingRooms {
    private struct Lane {
        var isBlocked = true
        /// The hook decides whether the client may read the room.
        var isRead = false
        /// A backend has removed the client from the room since the hook was asked.
        var isWithdrawn = false
        var commands: Deque<() -> Void> = []
    }

    private var lanes: [RoomName: Lane] = [:]
    /// When the session's input first had to wait for these rooms.
    private(set) var fullSince: Instant?

    var isEmpty: Bool { lanes.isEmpty }

    func isBlocked(_ room: RoomName) -> Bool { !lanes.isEmpty && lanes[room]?.isBlocked == true }

    func awaitsAccess(to room: RoomName) -> Bool { lanes[room].map { $0.isBlocked && $0.isRead } ?? false }

    mutating func block(_ room: RoomName, isRead: Bool = false) {
        lanes[room, default: Lane()].isBlocked = true
        lanes[room]?.isRead = isRead
        lanes[room]?.isWithdrawn = false
    }

    mutating func noteFull(at now: Instant) { fullSince = fullSince ?? now }

    mutating func withdraw(from room: RoomName) { lanes[room]?.isWithdrawn = true }
    func isWithdrawn(from room: RoomName) -> Bool { lanes[room]?.isWithdrawn == true }

    /// Call `next` afterwards, until it returns nil.
    mutating func unblock(_ room: RoomName) { lanes[room]?.isBlocked = false }

    mutating func append(_ command: @escaping () -> Void, in room: RoomName) {
        assert(isBlocked(room), "only a blocked room has waiting commands")
        lanes[room]?.commands.append(command)
    }

    /// Nil if no command is left, or if the previous one has blocked the room again.
    mutating func next(in room: RoomName) -> (() -> Void)? {
        guard !isBlocked(room) else { return nil }
        if let command = lanes[room]?.commands.popFirst() { return command }
        lanes[room] = nil
        if lanes.isEmpty { self = PendingRooms() }
        return nil
    }
}
