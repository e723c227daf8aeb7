import Access
import Locks
import Primitives
import Sessions

/// Counts the WebSockets of each user, each role and each address at this node.
package final class ConnectionCounts: ConnectionQuota {
    private enum Owner: Hashable {
        /// The first 64 bits of an IPv6 address, because one client controls a whole /64 network.
        case network(UInt64)
        case address(IPAddress)
        case user([UInt8])
        case role(String)
    }

    private final class Permit: ConnectionPermit {
        let places: ConnectionCounts
        let owners: [Owner]

        init(_ places: ConnectionCounts, _ owners: [Owner]) {
            self.places = places
            self.owners = owners
        }

        deinit { places.leave(owners) }
    }

    /// The permit of a client that no limit applies to.
    private final class Uncounted: ConnectionPermit {}
    private static let uncounted = Uncounted()

    private let perAddress: Int
    private let perUser: Int
    private let roles: RoleLimits
    private let proxies: [IPNetwork]
    private let taken = RankedLock(.registry, [Owner: Int]())

    /// - Parameters:
    ///   - perAddress: 0 means unlimited.
    ///   - perUser: 0 means unlimited.
    ///   - roles: overrides for clients with certain roles.
    ///   - proxies: trusted to report their clients' addresses. Their own connections are not limited.
    package init(perAddress: Int, perUser: Int, roles: RoleLimits = RoleLimits(), proxies: [IPNetwork]) {
        self.perAddress = perAddress
        self.perUser = perUser
        self.roles = roles
        self.proxies = proxies
    }

    package func permit(at address: IPAddress?) -> (any ConnectionPermit)? {
        guard perAddress > 0, let client = address, !ClientAddress.isProxy(client, among: proxies) else {
            return ConnectionCounts.uncounted
        }
        return enter([(client.isVersion4 ? .address(client) : .network(client.high), perAddress)])
    }

    package func permit(
        of identity: Identity,
        insteadOf former: (any ConnectionPermit)?
    ) -> (any ConnectionPermit)? {
        var wanted = roles.connections(of: identity).map { (Owner.role($0.role), $0.limit) }
        let perUser = roles.connectionsPerUser(identity, else: perUser)
        if perUser > 0, !identity.user.isEmpty { wanted.append((.user(identity.user), perUser)) }
        return wanted.isEmpty ? ConnectionCounts.uncounted : enter(wanted, leaving: (former as? Permit)?.owners ?? [])
    }

    /// The WebSockets of each role that has limits.
    package var roleCounts: [(role: String, count: Int)] {
        taken.withLock { taken in roles.names.map { ($0, taken[.role($0), default: 0]) } }
    }

    /// Counts a connection for all owners or for none. A limit of 0 means unlimited. The owners in `left` are about to
    /// release a connection.
    private func enter(
        _ wanted: [(owner: Owner, limit: Int)],
        leaving left: [Owner] = []
    ) -> (any ConnectionPermit)? {
        let isFree = taken.withLock { taken in
            let isFree = wanted.allSatisfy { owner, limit in
                limit == 0 || taken[owner, default: 0] - (left.contains(owner) ? 1 : 0) < limit
            }
            guard isFree else { return false }
            for (owner, _) in wanted { taken[owner, default: 0] += 1 }
            return true
        }
        return isFree ? Permit(self, wanted.map(\.owner)) : nil
    }

    private func leave(_ owners: [Owner]) {
        taken.withLock { taken in
            for owner in owners {
                guard let count = taken[owner] else { preconditionFailure("more permits were released than acquired") }
                taken[owner] = count > 1 ? count - 1 : nil
            }
        }
    }
}
