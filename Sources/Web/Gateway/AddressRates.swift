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

    package func takeUpgrade(from address: IPAddress?, at now: Instant) -> Bool {
        take(.upgrade, perSecond: upgrades, from: address, at: now)
    }

    package func takePublish(of identity: Identity, count: Int = 1, isCritical: Bool, at now: Instant) -> Bool {
        let limit = publishLimit(of: identity)
        guard limit > 0 else { return true }
        let activity = Activity.publish(perSecond: limit, isCritical: isCritical)
        return take(activity, count: count, perSecond: limit, from: IPAddress(identity.address), at: now)
    }

    package func publishBurst(of identity: Identity) -> Int? {
        let limit = publishLimit(of: identity)
        return limit > 0 && limitedClient(at: IPAddress(identity.address)) != nil ? limit : nil
    }

    private func publishLimit(of identity: Identity) -> Int {
        identity.isBackend ? 0 : roles.publishesPerAddress(identity, else: publishes)
    }

    private func limitedClient(at address: IPAddress?) -> IPAddress? {
        ClientAddress.isProxy(address, among: proxies) ? nil : address
    }

    private func take(_ activity: Activity, count: Int = 1, perSecond: Int, from address: IPAddress?, at now: Instant)
        -> Bool
    {
        guard perSecond > 0, let client = limitedClient(at: address) else { return true }
        let key: Key = client.isVersion4 ? .address(client, activity) : .network(client.high, activity)
        let rate = RateLimit(perSecond: perSecond, burst: perSecond)
        return buckets.withLock { $0.take(rate, count: count, for: key, at: now) }
    }
}
