import Primitives
import Rooms

/// Where subscriptions continue when clients renew them, after their room has become stored or begun a new epoch. Each
/// is kept until the new subscription has started.
struct Renewals {
    /// How long clients have to resubscribe.
    private static let timeout = Interval.seconds(60)

    private var starts: [SessionID: [RoomName: EpochChange]] = [:]
    private var deadline = Instant.zero

    subscript(session: SessionID, room: RoomName) -> EpochChange? { starts.isEmpty ? nil : starts[session]?[room] }

    func isExpected(from session: SessionID) -> Bool { starts[session] != nil }

    mutating func expect(_ session: SessionID, in room: RoomName, after change: EpochChange, now: Instant) {
        starts[session, default: [:]][room] = change
        deadline = now + Renewals.timeout
    }

    mutating func rewind(_ session: SessionID, in room: RoomName, to next: UInt64) {
        if let change = self[session, room] { starts[session]?[room] = change.rewound(to: next) }
    }

    mutating func remove(_ session: SessionID, in room: RoomName) {
        guard self[session, room] != nil else { return }
        starts[session]?[room] = nil
        if starts[session]?.isEmpty == true { starts[session] = nil }
    }

    mutating func expire(at now: Instant) {
        if !starts.isEmpty, deadline <= now { starts.removeAll() }
    }
}
