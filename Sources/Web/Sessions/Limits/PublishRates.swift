import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// The `RoomGate`'s rules on how fast clients may publish: rate limits, quotas and load shedding.
struct PublishRates {
    private let context: EdgeContext
    private let policy: AccessPolicy

    init(context: EdgeContext, policy: AccessPolicy) {
        self.context = context
        self.policy = policy
    }

    /// Takes `count` tokens from each limit, from the narrowest to the widest. A limit gives all of them or none, so a
    /// refused request never uses up the quota of its tenant.
    func charge(
        _ count: Int,
        for request: AccessRequest,
        _ namespace: Int32,
        _ rules: NamespaceRules,
        _ allowance: inout PublishAllowance
    ) throws(RoomRefusal) {
        if count > 1 { try checkBurst(of: count, in: request.room, namespace, by: request.identity) }
        guard let reason = take(count, for: request.identity, namespace, rules, &allowance) else { return }
        policy.deny(.publish, request.room, to: request.identity, because: reason)
        let text =
            switch reason {
            case .publishRate: ": the rate of this room's namespace is exceeded"
            case .userRate: " of this user"
            case .addressRate: " from this address"
            case .userQuota: ": the quota of this user is used up"
            default: ": the quota of this room's namespace is used up"
            }
        let error = ClientError(code: 111, message: "too many publications\(text); nothing was done", isTemporary: true)
        throw RoomRefusal(error, .tooManyRequests)
    }

    private func take(
        _ count: Int,
        for identity: Identity,
        _ namespace: Int32,
        _ rules: NamespaceRules,
        _ allowance: inout PublishAllowance
    ) -> PolicyRefusal? {
        if let rate = rules.rate, !allowance.take(count, rate, namespace: namespace, by: identity, now: context.now) {
            return .publishRate
        }
        if let quota = context.limits.publishQuota, !identity.user.isEmpty,
            !quota.take(identity, count: count, at: context.now)
        {
            return .userRate
        }
        if let quota = context.limits.addressQuota,
            !quota.takePublish(of: identity, count: count, isCritical: rules.isCritical, at: context.now)
        {
            return .addressRate
        }
        return context.configuration.clusterQuota?.publishRefusal(
            of: identity,
            count: count,
            inNamespace: rules.settings.prefix,
            at: context.now
        )
    }

    /// Refuses more messages than a full bucket has tokens for. Clients would retry a 429 for ever.
    func checkBurst(of count: Int, in room: RoomName, _ namespace: Int32, by identity: Identity) throws(RoomRefusal) {
        let shared = context.configuration.clusterQuota?.bursts(
            of: identity,
            inNamespace: context.namespaces.prefix(namespace)
        )
        let perUser = identity.user.isEmpty ? nil : context.limits.publishQuota?.burst(of: identity)
        let limits: [(burst: Int?, reason: PolicyRefusal, setting: String)] = [
            (context.namespaces.rate(namespace)?.burst, .publishRate, "the namespace's publish_burst"),
            (perUser, .userRate, "publishes_per_user"),
            (context.limits.addressQuota?.publishBurst(of: identity), .addressRate, "publishes_per_address"),
            (shared?.user, .userQuota, "cluster_publishes_per_user"),
            (shared?.namespace, .namespaceQuota, "the namespace's cluster_publish_rate"),
        ]
        guard let least = limits.min(by: { $0.burst ?? .max < $1.burst ?? .max }), let burst = least.burst,
            count > burst
        else { return }
        policy.deny(.publish, room, to: identity, because: least.reason)
        let error = ClientError(code: 107, message: "at most \(burst) messages per request (\(least.setting))")
        throw RoomRefusal(error, .contentTooLarge)
    }

    /// Asks the load shedder, and leaves its decision in the allowance.
    func shedLoad(_ count: Int, ofBytes bytes: Int, for request: AccessRequest, _ allowance: inout PublishAllowance)
        throws(RoomRefusal)
    {
        // A publisher that is neither paused nor rejected must not use up the rate of those that are.
        guard context.shedder.isEnabled, allowance.isOfSession || context.shedder.priority(of: request.room) == .low
        else { return }
        for _ in 0..<count {
            allowance.admission = context.shedder.admit(request.room, bytes: bytes)
            guard allowance.admission?.isRejected == true else { continue }
            throw RoomRefusal(policy.shed(.publish, request.room, of: request.identity), .tooManyRequests)
        }
    }
}
