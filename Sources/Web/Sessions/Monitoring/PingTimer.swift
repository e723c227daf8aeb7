import Primitives

/// The pings of the sessions that share a heartbeat profile.
package struct PingStatistics: Sendable {
    package fileprivate(set) var roundTrips = Histogram(milliseconds: [1, 5, 10, 20, 30, 50, 100, 250, 500, 1000, 5000])
    /// The differences between a connection's consecutive round trips.
    package fileprivate(set) var jitter = Histogram.latency
    package internal(set) var timeouts: UInt64 = 0

    package init() {}
}

/// Measures the round trips of one connection's pings.
struct PingTimer {
    /// When the oldest unanswered ping was sent.
    private var sentAt = Instant.distantFuture
    /// In microseconds.
    private var lastRoundTrip: UInt32?

    /// The last round trip, rounded up.
    var milliseconds: Int? { lastRoundTrip.map { (Int($0) + 999) / 1000 } }

    mutating func sent(at now: Instant) { sentAt = min(sentAt, now) }

    /// Ignores unsolicited pongs.
    mutating func answered(at now: Instant, _ statistics: inout PingStatistics) {
        guard sentAt <= now else { return }
        statistics.roundTrips.add(now - sentAt)
        let roundTrip = UInt32(clamping: (now - sentAt).nanoseconds / 1000)
        if let last = lastRoundTrip {
            statistics.jitter.add(Interval(nanoseconds: UInt64(max(last, roundTrip) - min(last, roundTrip)) * 1000))
        }
        sentAt = .distantFuture
        lastRoundTrip = roundTrip
    }
}
