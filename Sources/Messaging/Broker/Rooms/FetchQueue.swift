import DequeModule
import Hubs
import Primitives

/// The reads that a relay holds back while its owner has enough to do. Sent reads are checked on every tick and
/// repeated every few seconds, so a crowd of them would leave no time to answer any.
struct FetchQueue {
    typealias Row = (fetch: RoomRequest.Fetch, hub: Int, since: Instant)

    /// Reads wait while a relay has this many requests in flight.
    static let window = 512

    private var rows: Deque<Row> = []
    /// When an answer last made room for one of them.
    private var lastAdvance = Instant.zero

    var count: Int { rows.count }
    var isEmpty: Bool { rows.isEmpty }

    /// Returns false if the read should be sent now. A read of the head is cheap, and one with a deadline cannot wait.
    mutating func hold(_ fetch: RoomRequest.Fetch, hub: Int, inFlight: Int, at now: Instant) -> Bool {
        guard inFlight >= FetchQueue.window || !isEmpty, fetch.limit > 0 || fetch.last != nil,
            fetch.deadline == .distantFuture
        else { return false }
        rows.append((fetch, hub, now))
        return true
    }

    mutating func noteAnswer(inFlight: Int, at now: Instant) { if inFlight < FetchQueue.window { lastAdvance = now } }

    mutating func takeNext(inFlight: Int) -> Row? { inFlight < FetchQueue.window ? rows.popFirst() : nil }

    /// Takes the oldest read if it has not advanced for this long.
    mutating func take(stalledFor timeout: Interval, at now: Instant) -> Row? {
        guard let first = rows.first, now - max(first.since, lastAdvance) >= timeout else { return nil }
        return rows.popFirst()
    }
}
