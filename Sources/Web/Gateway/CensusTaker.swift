import EventLoops
import Primitives
import Sessions

/// Spreads a `SessionCensus` over turns of the loop. Taken at once, it would hold up all of the shard's clients for
/// about a millisecond per thousand sessions. Confined to the shard's loop.
package final class CensusTaker: @unchecked Sendable {
    private static let shortestSlice = Interval.microseconds(200)

    private let shard: GatewayShard
    private var census: SessionCensus
    private let done: (SessionCensus) -> Void

    private init(_ shard: GatewayShard, _ done: @escaping (SessionCensus) -> Void) {
        self.shard = shard
        self.done = done
        census = SessionCensus(of: shard.edge)
    }

    package static func count(_ shard: GatewayShard, done: @escaping (SessionCensus) -> Void) {
        CensusTaker(shard, done).resume(pausedAt: MonotonicClock.now())
    }

    private func resume(pausedAt: Instant) {
        // Slices grow with the turns between them, so that an overloaded shard still answers a scrape.
        let start = MonotonicClock.now()
        let end = start + max(CensusTaker.shortestSlice, Interval(nanoseconds: (start - pausedAt).nanoseconds / 2))
        while census.step(shard.edge) {
            let now = MonotonicClock.now()
            if now >= end { return shard.loop.loop.execute { self.resume(pausedAt: now) } }
        }
        done(census)
    }
}
