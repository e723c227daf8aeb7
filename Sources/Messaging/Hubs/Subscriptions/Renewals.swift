import Primitives
import Rooms

/// Where subscriptions continue when clients renew them, after their room has changed its class or begun a new epoch.
/// Each is kept until the new subscription has started.
struct Renewals {
    private struct Renewal {
        var start: EpochChange
        /// When to stop waiting for the client's request.
        var deadline: Instant
    }

    /// How long clients have to resubscribe.
    private static let timeout = Interval.seconds(60)

    private var renewals: [SessionID: [RoomName: Renewal]] = [:]
    /// The number of renewals in each room.
    private var counts: [RoomName: Int] = [:]
    private var nextSweep = Instant.zero

    func isExpected(from session: SessionID) -> Bool { renewals[session] != nil }
    func isExpected(in room: RoomName) -> Bool { counts[room] != nil }

    /// The rooms in which only this node knows where the client continues.
    func roomsWithoutPosition(of session: SessionID) -> [RoomName] {
        let rooms = renewals[session]?.filter { $0.value.start.cause == .stored }.keys
        return rooms?.sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) } ?? []
    }

    mutating func expect(_ session: SessionID, in room: RoomName, after change: EpochChange, now: Instant) {
        let renewal = Renewal(start: change, deadline: now + Renewals.timeout)
        if renewals[session, default: [:]].updateValue(renewal, forKey: room) == nil { counts[room, default: 0] += 1 }
    }

    mutating func rewind(_ session: SessionID, in room: RoomName, to next: UInt64) {
        if let start = renewals[session]?[room]?.start { renewals[session]?[room]?.start = start.rewound(to: next) }
    }

    /// The client has subscribed. Returns where it continues, if this is a renewal, which then no longer expires.
    mutating func begin(_ session: SessionID, in room: RoomName) -> EpochChange? {
        guard !renewals.isEmpty else { return nil }
        renewals[session]?[room]?.deadline = .distantFuture
        return renewals[session]?[room]?.start
    }

    mutating func remove(_ session: SessionID, in room: RoomName) {
        guard !renewals.isEmpty, renewals[session]?.removeValue(forKey: room) != nil else { return }
        if renewals[session]?.isEmpty == true { renewals[session] = nil }
        counts[room]? -= 1
        if counts[room] == 0 { counts[room] = nil }
    }

    mutating func forget(_ session: SessionID) {
        guard !renewals.isEmpty, let rooms = renewals[session] else { return }
        for room in rooms.keys { remove(session, in: room) }
    }

    mutating func expire(at now: Instant) {
        guard !renewals.isEmpty, now >= nextSweep else { return }
        nextSweep = now + .seconds(10)
        for (session, rooms) in renewals {
            for (room, renewal) in rooms where renewal.deadline <= now { remove(session, in: room) }
        }
    }
}
