import Primitives
import Rooms

/// Rooms that may have no subscribers, but are likely to be read soon: by a client that reconnects, or one that polls.
/// Their owner keeps caching their messages, because finding them in a busy partition's log takes a long scan.
struct ExpectedReaders {
    /// A room is remembered for one to two periods.
    private static let period = Interval.seconds(60)
    private static let roomsPerPeriod = 4096

    private var current: Set<RoomName> = []
    private var previous: Set<RoomName> = []
    private var periodEnd = Instant.zero
    private var allUntil = Instant.zero

    func isEmpty(at now: Instant) -> Bool { now >= allUntil && current.isEmpty && previous.isEmpty }

    func contains(_ room: RoomName, at now: Instant) -> Bool {
        now < allUntil || current.contains(room) || previous.contains(room)
    }

    mutating func add(_ room: RoomName, at now: Instant) {
        guard !current.contains(room) else { return }
        guard current.count < ExpectedReaders.roomsPerPeriod else { return addAll(at: now) }
        current.insert(room.compacted())
    }

    /// After a failure, clients may resume in any room.
    mutating func addAll(at now: Instant) { allUntil = now + ExpectedReaders.period }

    mutating func expire(at now: Instant) {
        guard now >= periodEnd else { return }
        previous = current
        current = []
        periodEnd = now + ExpectedReaders.period
    }
}
