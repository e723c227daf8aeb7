import Primitives

/// Decides whether a drain has to wait for a load balancer to stop sending clients to this node. It infers a balancer
/// from repeated readiness checks that pass. A single check is not enough, because it may come from a script that waits
/// for the node to start.
package struct BalancerWatch: Sendable {
    /// How long a passed check, or the node's last use, counts as recent. It is twice the longest interval between
    /// checks that balancers use by default.
    private static let memory = Interval.seconds(60)

    /// When the latest series of passed checks began, and when it had its last check. A pause longer than `memory`
    /// starts a new series.
    private var checks: (first: Instant, last: Instant)?

    package init() {}

    /// Records that the node has answered a readiness check with "ready".
    package mutating func notePassedCheck(at now: Instant) {
        let first = checks.flatMap { now - $0.last <= BalancerWatch.memory ? $0.first : nil }
        checks = (first ?? now, now)
    }

    /// Whether a balancer is likely to send more clients, so that the drain should wait. That takes a recent series of
    /// checks that spans at least 500 ms, and recent use of the node. It is false for the only member of a cluster
    /// (`isAlone`), because its balancer has no other node to turn to.
    ///
    /// - Parameter lastUse: when the node last had a client or a request.
    package func expectsClients(lastUse: Instant?, isAlone: Bool, at now: Instant) -> Bool {
        guard !isAlone, let checks, let lastUse, checks.last - checks.first >= .milliseconds(500) else { return false }
        return now - checks.last <= BalancerWatch.memory && now - lastUse <= BalancerWatch.memory
    }
}
