import Access
import Gateway
import Primitives
import Sessions
import Testing

@Suite struct NodeQuotaTests {
    private let roles = RoleLimits([
        "a": RoleLimits.Row(connections: 2, publishesPerUser: 3, publishesPerAddress: 4), "b": RoleLimits.Row(),
    ])

    private func user(_ roles: String...) -> Identity {
        var claims = TokenClaims()
        claims.user = [97]
        claims.roles = roles
        var identity = Identity(claims)
        identity.address = "192.0.2.1"
        return identity
    }

    @Test("the highest rate of a client's roles replaces the general one, unless it is 0")
    func rates() {
        let users = UserRates(perSecond: 1, roles: roles)
        let addresses = AddressRates(upgrades: 0, publishes: 9, roles: roles, proxies: [])
        let clients = [user("a", "b"), user("b"), Identity()]
        let perUser: [Int?] = clients.map { users.burst(of: $0) }
        let perAddress: [Int?] = clients.map { addresses.publishBurst(of: $0) }
        #expect(perUser == [3, 1, 1])
        #expect(perAddress == [4, 9, nil])
    }

    @Test("a connection takes one place of its role, keeps it for a new token, and frees only its own")
    func places() {
        let counts = ConnectionCounts(perAddress: 0, perUser: 0, roles: roles, proxies: [])
        var held: [any ConnectionPermit] = (0..<3).compactMap { _ in counts.permit(of: user("a", "a"), insteadOf: nil) }
        #expect(held.count == 2)
        func isRenewed() -> Bool { counts.permit(of: user("a"), insteadOf: held.first) != nil }
        #expect(isRenewed())
        held.removeLast()
        let left: [Int] = withExtendedLifetime(held) { counts.roleCounts.map { $0.count } }
        #expect(left == [1, 0])
    }
}
