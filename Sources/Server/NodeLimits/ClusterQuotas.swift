import Access
import Admin
import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Gateway
import Locks
import PeerProtocol
import Primitives
import Sessions

/// Enforces the cluster-wide quotas of the configuration. It gives a node's shards and its mesh access to one
/// `QuotaLedger`.
package final class ClusterQuotas: ClusterQuota {
    /// They outlast the limits, which a reload replaces.
    private final class Counts: Sendable {
        let ledger = RankedLock(.registry, QuotaLedger())
        let refusals = QuotaKey.Kind.allCases.map { _ in SharedCounter() }
    }

    private final class Permit: ConnectionPermit {
        let counts: Counts
        let keys: [QuotaKey]

        init(_ counts: Counts, _ keys: [QuotaKey]) {
            self.counts = counts
            self.keys = keys
        }

        deinit { if !keys.isEmpty { counts.ledger.withLock { $0.disconnect(keys) } } }
    }

    private static let listedUsers = 20

    private let connectionsPerUser: Int
    private let connectionsPerUserByRole: [String: Int]
    private let publishesPerUser: Int
    private let roles: RoleLimits
    /// The quotas of roles and namespaces that have one.
    private let limits: [QuotaKey: Int]
    private let counts: Counts
    /// False if the configuration has no such quotas.
    package let isUsed: Bool

    package init(_ configuration: ClusterConfiguration, after former: ClusterQuotas? = nil) {
        counts = former?.counts ?? Counts()
        isUsed = !configuration.clusterQuotaKeys.isEmpty
        connectionsPerUser = configuration.limits.clusterConnectionsPerUser
        let overrides = configuration.roles.map { ($0.name, $0.clusterConnectionsPerUser) }.filter { $0.1 > 0 }
        connectionsPerUserByRole = Dictionary(overrides, uniquingKeysWith: max)
        publishesPerUser = configuration.limits.clusterPublishesPerUser
        var rows = [String: RoleLimits.Row]()
        var limits = [QuotaKey: Int]()
        for role in configuration.roles {
            limits[QuotaKey(.roleConnections, Array(role.name.utf8))] = role.clusterConnections
            rows[role.name] = RoleLimits.Row(
                connectionsPerUser: role.clusterConnectionsPerUser,
                publishesPerUser: role.clusterPublishesPerUser
            )
        }
        for namespace in configuration.namespaces {
            limits[QuotaKey(.namespaceConnections, namespace.prefixBytes)] = namespace.clusterConnections
            limits[QuotaKey(.namespacePublishes, namespace.prefixBytes)] = namespace.clusterPublishRate
        }
        roles = RoleLimits(rows)
        self.limits = limits.filter { $0.value > 0 }
    }

    // MARK: Clients

    package func permit(of identity: Identity, insteadOf former: (any ConnectionPermit)?) -> (any ConnectionPermit)? {
        var wanted = Set(identity.limitedRoles).flatMap { quota(.roleConnections, Array($0.utf8)) }
        let perUser = roles.connectionsPerUser(identity, else: connectionsPerUser)
        if perUser > 0, !identity.user.isEmpty { wanted.append((QuotaKey(.userConnections, identity.user), perUser)) }
        let held = (former as? Permit)?.keys ?? []
        if let former, Set(held) == Set(wanted.map(\.key)) { return former }
        return permit(wanted.map { ($0.key, held.contains($0.key) ? .max : $0.limit) })
    }

    package func permit(inNamespace prefix: [UInt8]) -> (any ConnectionPermit)? {
        permit(quota(.namespaceConnections, prefix))
    }

    package func permit(ofMemberIn prefix: [UInt8]) -> (any ConnectionPermit)? {
        permit(quota(.namespaceConnections, prefix).map { ($0.key, .max) })
    }

    package func publishRefusal(of identity: Identity, count: Int = 1, inNamespace prefix: [UInt8], at now: Instant)
        -> PolicyRefusal?
    {
        var wanted = quota(.namespacePublishes, prefix)
        let perUser = roles.publishesPerUser(identity, else: publishesPerUser)
        if perUser > 0, !identity.user.isEmpty { wanted.append((QuotaKey(.userPublishes, identity.user), perUser)) }
        let rates = wanted.map { (key: $0.key, rate: RateLimit(perSecond: $0.limit, burst: $0.limit)) }
        guard !rates.isEmpty, let empty = counts.ledger.withLock({ $0.publish(rates, count: count, at: now) }) else {
            return nil
        }
        counts.refusals[Int(empty.kind.rawValue)].increment()
        return empty.kind == .userPublishes ? .userQuota : .namespaceQuota
    }

    package func bursts(of identity: Identity, inNamespace prefix: [UInt8]) -> (user: Int?, namespace: Int?) {
        let perUser = identity.user.isEmpty ? 0 : roles.publishesPerUser(identity, else: publishesPerUser)
        return (perUser > 0 ? perUser : nil, limits[QuotaKey(.namespacePublishes, prefix)])
    }

    /// Returns the quota of a role or a namespace, or nothing.
    private func quota(_ kind: QuotaKey.Kind, _ name: [UInt8]) -> [(key: QuotaKey, limit: Int)] {
        let key = QuotaKey(kind, name)
        return limits[key].map { [(key, $0)] } ?? []
    }

    private func permit(_ wanted: [(key: QuotaKey, limit: Int)]) -> Permit? {
        if !wanted.isEmpty, let full = counts.ledger.withLock({ $0.connect(wanted) }) {
            counts.refusals[Int(full.kind.rawValue)].increment()
            return nil
        }
        return Permit(counts, wanted.map(\.key))
    }

    // MARK: Peers

    /// Starts to report to the other nodes. Called on the loop of the mesh.
    package func startReporting(on shard: Shard, _ mesh: Mesh, while isWanted: @escaping () -> Bool) {
        var due = Instant.zero
        shard.atEveryTick { [self] now, _ in
            guard due <= now else { return }
            due = max(due + QuotaLedger.reportInterval, now)
            guard isWanted() else { return }
            for (node, usage) in counts.ledger.withLock({ $0.reports(at: now) }) {
                mesh.send(to: node, PeerMessage.quotaUsage(usage))
            }
        }
    }

    package func link(to node: NodeID, isUp: Bool) { counts.ledger.withLock { $0.link(to: node, isUp: isUp) } }

    package func receive(_ usage: QuotaUsage, from node: NodeID) {
        let now = MonotonicClock.now()
        counts.ledger.withLock { $0.receive(usage, from: node, at: now) }
    }

    // MARK: Operators

    /// - Parameter peers: the other members of the cluster.
    package func report(peers: [ClusterNode]) -> QuotaReport {
        let now = MonotonicClock.now()
        var report = QuotaReport()
        for (key, limit) in limits {
            let rate = RateLimit(perSecond: limit, burst: limit)
            let used = counts.ledger.withLock {
                key.kind.isRate ? $0.publications(of: key, rate, at: now) : $0.connections(of: key)
            }
            report.quotas.append(QuotaReport.Row(key, used: used, limit: limit))
        }
        report.quotas.sort { ($0.kind, $0.name) < ($1.kind, $1.name) }
        report.uncounted = peers.filter { peer in !counts.ledger.withLock { $0.counts(peer.id) } }.map(\.name).sorted()
        for (kind, count) in zip(QuotaKey.Kind.allCases, counts.refusals) { report.refused[kind.label] = count.value }
        return report
    }

    /// The connections of one user, or of those who have the most.
    package func users(named name: String?) -> [QuotaReport.Row] {
        // A copy, so that no shard waits while the users are sorted.
        let ledger = counts.ledger.withLock { $0 }
        if let name, case let key = QuotaKey(.userConnections, Array(name.utf8)) {
            return [userRow(key, used: ledger.connections(of: key))]
        }
        let users = ledger.allConnections.filter { $0.key.kind == .userConnections }.sorted { $0.value > $1.value }
        return users.prefix(ClusterQuotas.listedUsers).map { userRow($0.key, used: $0.value) }
    }

    private func userRow(_ key: QuotaKey, used: Int) -> QuotaReport.Row {
        let limit = connectionsPerUser > 0 ? connectionsPerUser : nil
        return QuotaReport.Row(key, used: used, limit: limit, roleLimits: connectionsPerUserByRole)
    }
}
