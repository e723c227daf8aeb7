import Primitives
import Rooms

/// Where subscriptions continue when clients renew them, after their room has become stored or begun a new epoch.
struct Renewals {
    private struct Key: Hashable {
        var session: SessionID
        var room: RoomName
    }

    /// How long clients have to resubscribe.
    private static let timeout = Interval.seconds(60)

    private var starts: [Key: EpochChange] = [:]
    private var deadline = Instant.zero

    mutating func expect(_ session: SessionID, in room: RoomName, after change: EpochChange, now: Instant) {
        starts[Key(session: session, room: room)] = change
        deadline = now + Renewals.timeout
    }

    mutating func rewind(_ session: SessionID, in room: RoomName, to next: UInt64) {
        let key = Key(session: session, room: room.compacted())
        starts[key] = starts[key]?.rewound(to: next)
    }

    mutating func take(_ session: SessionID, in room: RoomName) -> EpochChange? {
        starts.isEmpty ? nil : starts.removeValue(forKey: Key(session: session, room: room.compacted()))
    }

    mutating func expire(at now: Instant) {
        if !starts.isEmpty, deadline <= now { starts.removeAll() }
    }
}
