import Primitives
import Rooms

/// Where subscriptions continue when clients renew them, after their room has become stored or begun a new epoch. Each
/// is kept until the new subscription has started.
struct Renewals {
    private struct Renewal {
        var start: EpochChange
        /// When to stop waiting for the client's request.
        var deadline: Instant
    }

    /// How long clients have to resubscribe.
    private static let timeout = Interval.seconds(60)

    private var renewals: [SessionID: [RoomName: Renewal]] = [:]
    private var nextSweep = Instant.zero

    func isExpected(from session: SessionID) -> Bool { renewals[session] != nil }

    /// The rooms in which only this node knows where the client continues.
    func roomsWithoutPosition(of session: SessionID) -> [RoomName] {
        let rooms = renewals[session]?.filter(\.value.start.followsBestEffort).keys
        return rooms?.sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) } ?? []
    }

    mutating func expect(_ session: SessionID, in room: RoomName, after change: EpochChange, now: Instant) {
        renewals[session, default: [:]][room] = Renewal(start: change, deadline: now + Renewals.timeout)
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
        if renewals[session]?.isEmpty == true { forget(session) }
    }

    mutating func forget(_ session: SessionID) { if !renewals.isEmpty { renewals[session] = nil } }

    mutating func expire(at now: Instant) {
        guard !renewals.isEmpty, now >= nextSweep else { return }
        nextSweep = now + .seconds(10)
        renewals = renewals.mapValues { $0.filter { $0.value.deadline > now } }.filter { !$0.value.isEmpty }
    }
}
