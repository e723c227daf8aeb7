import Primitives

/// A token bucket that finds its own rate: it has no limit until it is cut, and then grows until the limit is no longer
/// reached. The units are those of `WorkBudget`.
struct AdaptiveRate {
    private static let smallestBurst = 32.0
    private static let burstSeconds = 0.02
    /// Bounds how long a large message, or a client that cannot be paused, keeps others waiting.
    private static let debtSeconds = 0.5
    private static let liftAfter = Interval.seconds(1)

    /// Units per second that are always allowed.
    private let floor: Double
    /// Units per second. Nil means unlimited.
    private(set) var limit: Double?
    private(set) var tokens = 0.0
    /// The smoothed rate at which units were taken.
    private var rate = 0.0
    private var taken = 0.0
    private var ranOut = false
    private var sinceRunningOut = Interval.zero
    private var raisesInARow = 0

    init(floor: Double) { self.floor = floor }

    var hasTokens: Bool { limit == nil || tokens > 0 }
    /// The limit held traffic back in the last period.
    var isBinding: Bool { limit != nil && sinceRunningOut == .zero }

    mutating func take(_ units: Int) {
        taken += Double(units)
        guard let limit else { return }
        tokens = max(tokens - Double(units), -limit * AdaptiveRate.debtSeconds)
    }

    mutating func refill(after elapsed: Interval) {
        guard let limit else { return }
        if tokens <= 0 { ranOut = true }
        let burst = max(AdaptiveRate.smallestBurst, limit * AdaptiveRate.burstSeconds)
        tokens = min(tokens + limit * elapsed.seconds, burst)
    }

    mutating func endPeriod(of length: Interval) {
        rate = (rate + taken / length.seconds) / 2
        sinceRunningOut = ranOut || limit == nil ? .zero : sinceRunningOut + length
        taken = 0
        ranOut = false
        if sinceRunningOut >= AdaptiveRate.liftAfter { limit = nil }
    }

    /// Returns false if the traffic is already at the floor or below it.
    mutating func cut(to share: Double) -> Bool {
        raisesInARow = 0
        let current = min(rate, limit ?? rate)
        guard current > floor else { return false }
        if limit == nil { tokens = AdaptiveRate.smallestBurst }
        limit = max(floor, current * share)
        return true
    }

    /// The first steps after a cut are small, because the capacity is probably near.
    mutating func raise() {
        raisesInARow += 1
        limit = limit.map { $0 * (raisesInARow > 10 ? 1.1 : 1.04) + 25 }
    }
}
