/// How many commands a node may have in flight before it reads its low-priority clients one request at a time.
///
/// Unlike a rate limit, a window follows the cluster's speed without delay, and lets publishes through in batches.
struct AdaptiveWindow {
    private static let sizes = 64...256
    private static let growth = 4
    private static let periodsRemembered = 20

    private(set) var size = AdaptiveWindow.sizes.lowerBound
    /// The last period had far more in flight: from many connections, or from clients that cannot be slowed down.
    private(set) var isOverrun = false
    private var peak = 0
    private var bindingPeriodsLeft = 0

    /// The window has recently been full under pressure.
    var isBinding: Bool { bindingPeriodsLeft > 0 }

    mutating func note(inFlight: Int) { peak = max(peak, inFlight) }

    /// An unused window shrinks too, so that the next flood starts with a short queue.
    mutating func endPeriod(isCalm: Bool) {
        let wasFull = peak >= size * 3 / 4
        isOverrun = peak > 2 * size
        bindingPeriodsLeft = wasFull && !isCalm ? AdaptiveWindow.periodsRemembered : max(0, bindingPeriodsLeft - 1)
        let wanted = wasFull && isCalm ? size + AdaptiveWindow.growth : size * 3 / 4
        size = min(max(wanted, AdaptiveWindow.sizes.lowerBound), AdaptiveWindow.sizes.upperBound)
        peak = 0
    }
}
