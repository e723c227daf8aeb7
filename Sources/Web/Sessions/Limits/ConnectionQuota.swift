import Access
import Primitives

/// Decides whether a client may have one more WebSocket. All shards of a node share it.
package protocol ConnectionQuota: Sendable {
    /// Takes one of the places of the client's address. Returns nil if there is none left.
    ///
    /// - Parameters:
    ///   - peer: the address at the other end of the connection, which may be a proxy.
    ///   - forwarded: the addresses in the request's `X-Forwarded-For`.
    func place(at peer: String, forwarded: [String]) -> (any ConnectionPlace)?

    /// Takes a place of the user, and of each of the client's roles. Returns nil if one of them has none left.
    ///
    /// - Parameter former: what the client had before it showed who it is, and gives back.
    func place(of identity: Identity, insteadOf former: (any ConnectionPlace)?) -> (any ConnectionPlace)?
}

/// Decides whether a user may publish once more. All shards of a node share it.
package protocol PublishQuota: Sendable {
    func take(_ identity: Identity, at now: Instant) -> Bool
}

/// Decides whether an address may connect or publish once more. All shards of a node share it.
package protocol AddressQuota: Sendable {
    func takeUpgrade(from address: String, at now: Instant) -> Bool
    /// Rooms of critical priority have an allowance of their own, which other traffic cannot use up.
    func takePublish(of identity: Identity, isCritical: Bool, at now: Instant) -> Bool
}

/// The quotas that count the clients of all nodes. All shards of a node share it.
package protocol ClusterQuota: Sendable {
    /// As in `ConnectionQuota`.
    func place(of identity: Identity, insteadOf former: (any ConnectionPlace)?) -> (any ConnectionPlace)?
    /// Returns nil if the namespace has all the connections that it may have.
    func place(inNamespace prefix: [UInt8]) -> (any ConnectionPlace)?
    /// Counts a publication, or returns which quota is used up.
    func publishRefusal(of identity: Identity, inNamespace prefix: [UInt8], at now: Instant) -> PolicyRefusal?
}

/// A place in the quota. It is free again when this object is released.
package protocol ConnectionPlace: AnyObject, Sendable {}
