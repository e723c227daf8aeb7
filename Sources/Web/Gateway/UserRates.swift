import Access
import Locks
import Primitives
import Sessions

/// Counts the publications of each user at this node, whatever connections they come from.
package final class UserRates: PublishQuota {
    private let perSecond: Int
    private let roles: RoleLimits
    private let buckets = RankedLock(.registry, RateBuckets<[UInt8]>())

    /// - Parameters:
    ///   - perSecond: 0 means unlimited.
    ///   - roles: overrides for users with certain roles.
    package init(perSecond: Int, roles: RoleLimits = RoleLimits()) {
        self.perSecond = perSecond
        self.roles = roles
    }

    package func take(_ identity: Identity, count: Int = 1, at now: Instant) -> Bool {
        guard let perSecond = burst(of: identity) else { return true }
        let rate = RateLimit(perSecond: perSecond, burst: perSecond)
        return buckets.withLock { $0.take(rate, count: count, for: identity.user, at: now) }
    }

    package func burst(of identity: Identity) -> Int? {
        let limit = roles.publishesPerUser(identity, else: perSecond)
        return limit > 0 ? limit : nil
    }
}
