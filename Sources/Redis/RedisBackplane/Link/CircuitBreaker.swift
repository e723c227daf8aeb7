import Primitives

/// Stops a program from using a service that does not answer. A closed breaker allows all attempts, an open one refuses
/// them immediately, and a half-open one allows a single attempt as a test (M. Nygard, Release It!, "Circuit Breaker").
package struct CircuitBreaker: Sendable {
    package enum State: String, Sendable {
        case closed, open
        case halfOpen = "half-open"
    }

    package private(set) var state = State.closed
    /// The number of consecutive failures.
    package private(set) var failures = 0
    /// How often the breaker has opened since the start.
    package private(set) var openings: UInt64 = 0
    private let threshold: Int
    private let successesNeeded: Int
    private var successes = 0
    private var opensUntil = Instant.zero

    /// The breaker opens after `threshold` consecutive failures, and closes after `successes` in the half-open state.
    package init(threshold: Int, successes: Int = 1) {
        self.threshold = max(1, threshold)
        successesNeeded = max(1, successes)
    }

    /// Returns whether an attempt may be made now. If the pause of an open breaker is over, this call makes it
    /// half-open.
    package mutating func allows(at now: Instant) -> Bool {
        if state == .open, now >= opensUntil {
            state = .halfOpen
            successes = 0
        }
        return state != .open
    }

    package mutating func succeeded() {
        failures = 0
        guard state == .halfOpen else { return }
        successes += 1
        if successes >= successesNeeded { state = .closed }
    }

    /// Records a failure. If this opens the breaker, it stays open for `pause`.
    package mutating func failed(at now: Instant, pause: Interval) {
        failures += 1
        guard state == .halfOpen || failures >= threshold else { return }
        state = .open
        openings += 1
        opensUntil = now + pause
    }

    /// Allows the next attempt immediately.
    package mutating func retryNow(at now: Instant) { opensUntil = min(opensUntil, now) }
}
