import Access
import Primitives

/// Decides whether a client may have one more WebSocket. All shards of a node share it.
package protocol ConnectionQuota: AnyObject, Sendable {
    /// Acquires a permit for the client's address. Returns nil if the limit is reached.
    func permit(at address: IPAddress?) -> (any ConnectionPermit)?

    /// Acquires a permit for the user and all of its roles. Returns nil if any of them is at its limit.
    ///
    /// - Parameter former: the permit of the client's previous identity, which the new one replaces.
    func permit(of identity: Identity, insteadOf former: (any ConnectionPermit)?) -> (any ConnectionPermit)?
}

/// The publish rate limit per user. All shards of a node share it.
package protocol PublishQuota: AnyObject, Sendable {
    func take(_ identity: Identity, count: Int, at now: Instant) -> Bool
    /// The most publications that can be taken at once. Nil means unlimited.
    func burst(of identity: Identity) -> Int?
}

/// The connect and publish rate limits per IP address. All shards of a node share them.
package protocol AddressQuota: AnyObject, Sendable {
    func takeUpgrade(from address: IPAddress?, at now: Instant) -> Bool
    /// Rooms of critical priority have an allowance of their own, which other traffic cannot use up.
    func takePublish(of identity: Identity, count: Int, isCritical: Bool, at now: Instant) -> Bool
    /// As in `PublishQuota`.
    func publishBurst(of identity: Identity) -> Int?
}

/// The quotas that count the clients of all nodes. All shards of a node share it.
package protocol ClusterQuota: AnyObject, Sendable {
    /// As in `ConnectionQuota`.
    func permit(of identity: Identity, insteadOf former: (any ConnectionPermit)?) -> (any ConnectionPermit)?
    /// Returns nil if the namespace is at its connection limit.
    func permit(inNamespace prefix: [UInt8]) -> (any ConnectionPermit)?
    /// Counts a connection that is in the namespace already, even beyond the limit.
    func permit(ofMemberIn prefix: [UInt8]) -> (any ConnectionPermit)?
    /// Counts publications, or returns which quota is used up.
    func publishRefusal(of identity: Identity, count: Int, inNamespace prefix: [UInt8], at now: Instant)
        -> PolicyRefusal?
    /// The most publications that each quota takes at once. Nil means unlimited.
    func bursts(of identity: Identity, inNamespace prefix: [UInt8]) -> (user: Int?, namespace: Int?)
}

/// Counts one connection against a quota until this object is released.
package protocol ConnectionPermit: AnyObject, Sendable {}
