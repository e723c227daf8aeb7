import Access
import Locks
import Primitives
import Sessions

/// Limits how fast the clients of one IPv4 address, or of one IPv6 network (/64), connect and publish at this node.
package final class AddressRates: AddressQuota {
    private enum Activity: Hashable {
        case upgrade
        /// Clients whose roles have different limits do not use up each other's allowance.
        case publish(perSecond: Int, isCritical: Bool)
    }

    private enum Key: Hashable {
        case address(IPAddress, Activity)
        case network(UInt64, Activity)
    }

    private let upgrades: Int
    private let publishes: Int
    private let roles: RoleLimits
    private let proxies: [IPNetwork]
    private let buckets = RankedLock(.registry, RateBuckets<Key>())

    /// - Parameters:
    ///   - upgrades: per second. 0: unlimited.
    ///   - publishes: per second, unless `roles` says otherwise. 0: unlimited.
    ///   - proxies: their own addresses are not limited.
    package init(upgrades: Int, publishes: Int, roles: RoleLimits = RoleLimits(), proxies: [IPNetwork]) {
        self.upgrades = upgrades
        self.publishes = publishes
        self.roles = roles
        self.proxies = proxies
    }

    package func takeUpgrade(from address: String, at now: Instant) -> Bool {
        take(.upgrade, perSecond: upgrades, from: address, at: now)
    }

    package func takePublish(of identity: Identity, isCritical: Bool, at now: Instant) -> Bool {
        let limit = identity.isBackend ? 0 : roles.publishesPerAddress(identity, else: publishes)
        return take(
            .publish(perSecond: limit, isCritical: isCritical),
            perSecond: limit,
            from: identity.address,
            at: now
        )
    }

    private func take(_ activity: Activity, perSecond: Int, from address: String, at now: Instant) -> Bool {
        guard perSecond > 0, let client = IPAddress(address), !proxies.contains(where: { $0.contains(client) }) else {
            return true
        }
        let key: Key = client.isVersion4 ? .address(client, activity) : .network(client.high, activity)
        return buckets.withLock { $0.take(RateLimit(perSecond: perSecond, burst: perSecond), for: key, at: now) }
    }
}
