import Admin
import Primitives
import Rooms

/// Decides from successive surveys which named consumers have stopped, or are too slow for their rooms.
///
/// In a quiet room, even a healthy consumer has been idle for long when a message arrives, and looks stalled until it
/// acknowledges. A waiting message therefore counts only if an earlier survey has seen it waiting too.
struct ConsumerJudge {
    /// A backlog of this size is reported after two minutes at the latest. Devices that are offline rarely have one.
    private static let longBacklog: UInt64 = 100
    private static let longBacklogLimit = Interval.seconds(120)

    private let limit: Interval
    /// For each consumer, the newest message that waited at some earlier survey and still does.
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
