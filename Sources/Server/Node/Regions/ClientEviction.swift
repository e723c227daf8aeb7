import Broker
import Primitives

/// Decides when a former primary asks its clients to reconnect. It waits for the global balancer, which would otherwise
/// send them straight back. A standby asks once, because readers are welcome there. A fenced cluster keeps asking,
/// because its subscribers get nothing.
struct ClientEviction {
    private let delay: Interval
    /// Clients may have connected because they took this cluster for the primary.
    private var hasStrays = false
    private var deadline: Instant?

    init(delay: Interval) { self.delay = delay }

    mutating func isDue(_ role: RegionState.Role, at now: Instant) -> Bool {
        if role == .primary || role == .handingOver {
            hasStrays = true
            deadline = nil
            return false
        }
        if deadline == nil, hasStrays || role == .fenced { deadline = now + delay }
        guard now >= deadline ?? .distantFuture else { return false }
        hasStrays = false
        deadline = nil
        return true
    }
}
