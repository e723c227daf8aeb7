import Primitives

/// How long an `OutboxReader` waits before it polls again, after it has found the outbox table empty. If PostgreSQL
/// announces new rows with `NOTIFY`, the reader waits for the whole poll interval, because a notification wakes it.
/// Otherwise it waits for a quarter of the time since it last found rows: at least `shortest`, and at most the poll
/// interval.
struct PollPace {
    private static let shortest = Interval.milliseconds(5)

    private let longest: Interval
    private var lastRow: Instant?
    private var lastNotification: Instant?

    init(pollInterval: Interval) { longest = pollInterval }

    mutating func noteRows(at now: Instant) { lastRow = now }
    mutating func noteNotification(at now: Instant) { lastNotification = now }

    func pause(at now: Instant) -> Interval {
        // Poll faster only if rows arrive unannounced: no notification has ever come, or the reader last found rows
        // more than 10 seconds after the latest notification.
        guard let lastRow, lastNotification.map({ $0 + .seconds(10) < lastRow }) ?? true else { return longest }
        return min(longest, max(PollPace.shortest, Interval(nanoseconds: (now - lastRow).nanoseconds / 4)))
    }
}
