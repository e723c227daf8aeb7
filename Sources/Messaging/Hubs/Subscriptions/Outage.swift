import Primitives

/// Decides when a node that is cut off asks its clients to reconnect. It cannot know whether other nodes are better
/// off, so it asks once per outage, and an outage in which it has asked only ends after a stretch of readiness.
package struct Outage {
    package enum Standing: Sendable {
        case ready
        case cutOff
        /// Not ready, for another reason.
        case other
    }

    package struct Timing: Sendable {
        /// How long the node is cut off before it asks. Load balancers must have noticed by then.
        package var delay = Interval.seconds(4)
        /// How long it must be ready again before it asks those who have subscribed since.
        package var calm = Interval.seconds(30)

        package init() {}
    }

    package private(set) var isOn = false
    /// The node is cut off, and has been for long enough.
    package private(set) var isDue = false
    package private(set) var hasBeenDue = false
    /// Every node begins without its peers, which is no outage.
    private var wasReady = false
    private var standing = Standing.other
    private var since = Instant.zero

    package init() {}

    package mutating func note(_ new: Standing, at now: Instant, _ timing: Timing) {
        if new != standing { (standing, since) = (new, now) }
        switch standing {
        case .ready:
            wasReady = true
            if !hasBeenDue || now - since >= timing.calm { (isOn, hasBeenDue) = (false, false) }
        case .cutOff: isOn = wasReady
        case .other: break
        }
        isDue = isOn && standing == .cutOff && now - since >= timing.delay
        if isDue { hasBeenDue = true }
    }
}
