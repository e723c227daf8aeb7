import Admin
import Primitives
import Rooms

/// Decides which consumers with named cursors have stopped, or are too slow for their rooms. Its input is a series of
/// *surveys*: the lists of lagging consumers that `ConsumerWatch` collects periodically.
///
/// In a quiet room, even a healthy consumer has been idle for a long time when a message arrives, and looks stalled
/// until it acknowledges. A waiting message therefore counts only if an earlier survey has seen it waiting too.
struct ConsumerJudge {
    /// A consumer that is at least this many messages behind is reported once a message has waited for
    /// `longBacklogLimit`, even if `limit` is longer. Devices that are merely offline are rarely that far behind.
    private static let longBacklog: UInt64 = 100
    private static let longBacklogLimit = Interval.seconds(120)

    /// How long a lagging consumer may be idle, or leave a message waiting (`slo.consumer_idle`).
    private let limit: Interval
    /// For each lagging consumer, the offset that it has to reach: its room's last offset in the survey at `since`.
    /// Once the consumer has reached it, the next survey sets a new one.
    private var awaited: [LaggingConsumer.ID: (offset: UInt64, since: Timestamp)] = [:]

    init(limit: Interval) { self.limit = limit }

    /// Returns the stalled consumers, the highest lag first.
    mutating func judge(_ lagging: [LaggingConsumer], at now: Timestamp) -> [StalledConsumer] {
        let earlier = exchange(&awaited, with: [:])
        var stalled: [StalledConsumer] = []
        for consumer in lagging {
            guard let known = earlier[consumer.id], consumer.offset < known.offset else {
                awaited[consumer.id] = (consumer.offset + consumer.lag, now)
                continue
            }
            awaited[consumer.id] = known
            let since = min(consumer.lastUsed, known.since)
            let isOverdue =
                since + limit.milliseconds < now
                || consumer.lag >= ConsumerJudge.longBacklog
                    && known.since + ConsumerJudge.longBacklogLimit.milliseconds <= now
            if isOverdue { stalled.append(StalledConsumer(consumer, since: since)) }
        }
        return stalled.sorted { $0.lag > $1.lag }
    }
}
