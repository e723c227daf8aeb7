import Primitives

/// Spaces out the flushes that only free memory. Each costs two syncs per group however little it writes, so they get
/// at most a quarter of the time. A slow disk or a high rate thus makes the batches larger instead of slowing appends.
package struct SealPacer {
    private static let shortestRest = Interval.milliseconds(100)
    private static let longestRest = Interval.seconds(10)

    /// Nil once the file has been flushed.
    private var sealedAt: Instant?
    private var restUntil = Instant.zero

    package init() {}

    /// Returns true if the active file should be sealed now. Call it after each sync.
    package mutating func shouldSeal(isOverTarget: Bool, isFlushing: Bool, at now: Instant) -> Bool {
        if isFlushing {
            if let sealedAt { restUntil = max(restUntil, now + min((now - sealedAt) * 3, SealPacer.longestRest)) }
            return false
        }
        sealedAt = nil
        guard isOverTarget, now >= restUntil else { return false }
        sealedAt = now
        restUntil = now + SealPacer.shortestRest
        return true
    }
}
