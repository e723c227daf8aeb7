import Primitives

/// The state of the node's link to Redis, and the time of the next attempt.
///
/// The link consists of all dedicated connections, which are established and closed together. After a loss, the node
/// retries with exponential backoff. When the retries are used up, the breaker opens, and the node falls back to local
/// delivery. Attempts continue in the half-open state with ever longer pauses, and the first one that restores all
/// subscriptions ends the fallback.
package struct LinkState: Sendable {
    package enum Phase: Equatable, Sendable {
        case down
        /// The connections are being established.
        case connecting
        /// The connections are established, but the subscriptions are not restored yet.
        case restoring
        case up
    }

    package private(set) var phase = Phase.down
    package private(set) var breaker: CircuitBreaker
    /// Rooms are served locally.
    package private(set) var isFallback = false
    package private(set) var hasBeenUp = false
    /// The reason for the last failure.
    package private(set) var reason = "not connected yet"
    /// The number of connection attempts since the start.
    package private(set) var attempts: UInt64 = 0
    /// When the next attempt is due.
    package private(set) var nextAttempt = Instant.zero
    private let backoff: Backoff
    private var failures = 0
    private var random: Xoshiro256

    /// `retries` is the number of further attempts after the first failure, before the fallback.
    package init(retries: Int, base: Interval, ceiling: Interval, seed: UInt64) {
        breaker = CircuitBreaker(threshold: retries + 1)
        backoff = Backoff(first: base, longest: ceiling)
        random = Xoshiro256(seed: seed)
    }

    /// Starts an attempt and returns true if one is due.
    package mutating func begin(at now: Instant) -> Bool {
        guard phase == .down, now >= nextAttempt, breaker.allows(at: now) else { return false }
        phase = .connecting
        attempts += 1
        return true
    }

    package mutating func connected() {
        guard phase == .connecting else { return }
        phase = .restoring
    }

    /// All subscriptions are confirmed.
    package mutating func restored() {
        guard phase == .restoring else { return }
        phase = .up
        hasBeenUp = true
        breaker.succeeded()
        failures = 0
        isFallback = false
        reason = ""
    }

    /// An attempt has failed, or the link is lost.
    package mutating func failed(at now: Instant, _ reason: String) {
        guard phase != .down else { return }
        phase = .down
        self.reason = reason
        let pause = backoff.pause(doubled: failures, jitter: &random)
        failures += 1
        nextAttempt = now + pause
        breaker.failed(at: now, pause: pause)
        if breaker.state == .open { isFallback = true }
    }

    /// A server is known to be available again. The next attempt is due immediately, and the backoff is reset.
    package mutating func retryNow(at now: Instant) {
        guard phase == .down else { return }
        failures = 0
        nextAttempt = now
        breaker.retryNow(at: now)
    }
}
