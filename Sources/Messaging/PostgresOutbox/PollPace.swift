import Primitives

/// How long a reader waits after it has found the table empty. Without notifications, it asks again at once while rows
/// keep coming, and ever less often once they have stopped.
struct PollPace {
    private static let shortest = Interval.milliseconds(5)

    private let longest: Interval
    private var lastRow: Instant?
    private var lastNotification: Instant?

    init(pollInterval: Interval) { longest = pollInterval }

    mutating func noteRows(at now: Instant) { lastRow = now }
    mutating func noteNotification(at now: Instant) { lastNotification = now }

    func pause(at now: Instant) -> Interval {
        guard let lastRow, lastNotification.map({ $0 + .seconds(10) < lastRow }) ?? true else { return longest }
        return min(longest, max(PollPace.shortest, Interval(nanoseconds: (now - lastRow).nanoseconds / 4)))
    }
}
