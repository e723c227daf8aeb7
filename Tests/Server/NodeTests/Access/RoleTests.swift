import Access
import ClusterConfiguration
import Gateway
import Primitives
import Testing

@testable import Node

@Suite struct RoleTests {
    private func identity(_ user: String, _ roles: String...) -> Identity {
        var claims = TokenClaims()
        claims.user = Array(user.utf8)
        claims.roles = roles
        return Identity(claims)
    }

    @Test("each limit of a [[role]] limits what its name says")
    func limits() throws {
        let text = """
            cluster.mode = 'standalone'
            [[node]]
            id = 'solo'
            data_dir = 'd'
            [[role]]
            name = 'guest'
            connections = 3
            connections_per_user = 2
            publishes_per_user = 1
            """
        let configuration = try ClusterConfiguration.load(text: text, path: "r", environment: [:])
        let places = try #require(ConnectionCounts(configuration))
        let taken = ["ann", "ann", "ann", "bob", "cleo"].map {
            places.permit(of: identity($0, "guest"), insteadOf: nil)
        }
        #expect(taken.map { $0 != nil } == [true, true, false, true, false])
        let rates = try #require(UserRates(configuration))
        let now = Instant(nanoseconds: 1_000_000_000)
        #expect(rates.take(identity("ann", "guest"), at: now) && !rates.take(identity("ann", "guest"), at: now))
        #expect((0..<9).allSatisfy { _ in rates.take(identity("dan", "editor"), at: now) })
    }
}
