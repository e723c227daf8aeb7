import Admin
import Primitives

/// Keeps the answers of costly room surveys, so that the consoles that watch a node share one every few minutes.
struct RecentSurveys {
    private struct Entry {
        var survey: RoomSurvey
        var list: RoomList
        var expires: Instant
    }

    /// Visiting a room takes about 6 µs, so repeating a request takes less than a hundredth of a core.
    private static let lifetimePerRoom = Interval.milliseconds(1)
    private static let longestLifetime = Interval.seconds(300)
    /// Smaller surveys are cheap enough to be always fresh.
    private static let roomsMin = 5000
    /// The console's overview asks for this many rooms. Longer or filtered lists are an operator's, and always fresh.
    private static let rowsMax = 5
    private static let entriesMax = 8

    private var entries: [Entry] = []

    /// - Parameter partitions: those that the node owns now, in order.
    func answer(to survey: RoomSurvey, partitions: [Int], at now: Instant) -> RoomList? {
        entries.last { $0.survey == survey && now < $0.expires && $0.list.partitions == partitions }?.list
    }

    /// Rankings by rate are not kept, because they change by the second.
    mutating func keep(_ list: RoomList, of survey: RoomSurvey, visited rooms: Int, at now: Instant) {
        entries.removeAll { $0.survey == survey || $0.expires <= now }
        guard rooms >= RecentSurveys.roomsMin, survey.order != .rate, survey.pattern == nil,
            survey.limit <= RecentSurveys.rowsMax
        else { return }
        let lifetime = min(RecentSurveys.lifetimePerRoom * UInt64(rooms), RecentSurveys.longestLifetime)
        if entries.count >= RecentSurveys.entriesMax { entries.removeFirst() }
        entries.append(Entry(survey: survey, list: list, expires: now + lifetime))
    }
}
