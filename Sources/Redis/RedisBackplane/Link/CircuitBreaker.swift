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

/// Exponential backoff with jitter, so that the nodes do not all reconnect at the same time after a server has failed.
/// Source: "Exponential Backoff And Jitter", AWS Architecture Blog, 2015 ("equal jitter").
package struct Backoff: Sendable {
    private let base: Interval
    private let ceiling: Interval
    private var step: UInt64 = 0

    package init(base: Interval, ceiling: Interval) {
        self.base = base
        self.ceiling = ceiling
    }

    package mutating func reset() { step = 0 }

    /// Returns a random pause between half and all of `base` × 2^n, which is at most `ceiling`.
    package mutating func next(_ random: inout Xoshiro256) -> Interval {
        var full = ceiling.nanoseconds
        if step < 32 {
            let (product, overflow) = base.nanoseconds.multipliedReportingOverflow(by: 1 << step)
            if !overflow { full = min(full, product) }
        }
        step = min(step + 1, 32)
        return Interval(nanoseconds: full / 2 + random.below(full / 2 + 1))
    }
}
