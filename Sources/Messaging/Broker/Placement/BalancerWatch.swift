import Primitives

/// Decides whether a drain has to wait for a load balancer to stop sending clients. Only repeated readiness checks that
/// pass indicate a balancer. A single one may come from a script that waits for the node to start.
package struct BalancerWatch: Sendable {
    /// Twice the longest interval that balancers use by default.
    private static let memory = Interval.seconds(60)

    /// The first and the last of the latest series of passed checks.
    private var checks: (first: Instant, last: Instant)?

    package init() {}

    /// The node has answered that it is ready.
    package mutating func notePassedCheck(at now: Instant) {
        let first = checks.flatMap { now - $0.last <= BalancerWatch.memory ? $0.first : nil }
        checks = (first ?? now, now)
    }

    /// An idle node expects no clients, and the balancer of a single member has no other node to turn to.
    ///
    /// - Parameter lastUse: when the node last had a client or a request.
    package func expectsClients(lastUse: Instant?, isAlone: Bool, at now: Instant) -> Bool {
        guard !isAlone, let checks, let lastUse, checks.last - checks.first >= .milliseconds(500) else { return false }
        return now - checks.last <= BalancerWatch.memory && now - lastUse <= BalancerWatch.memory
    }
}
