import Access
import ClusterConfiguration
import Gateway
import PeerProtocol
import Primitives
import Sessions
import Testing

@testable import Node

@Suite struct QuotaLedgerTests {
    /// Three ledgers in virtual time.
    private final class Nodes {
        var ledgers = [QuotaLedger](repeating: QuotaLedger(), count: 3)
        var now = Instant(nanoseconds: 1_000_000_000)
        /// This node sends nothing, and keeps its links.
        var hung: Int?

        init() {
            for node in 0..<3 { reconnect(node, (node + 1) % 3) }
            exchange(2)
        }

        func reconnect(_ one: Int, _ other: Int) {
            ledgers[one].link(to: NodeID(UInt64(other)), isUp: true)
            ledgers[other].link(to: NodeID(UInt64(one)), isUp: true)
        }

        func exchange(_ rounds: Int = 1) {
            for _ in 0..<rounds {
                now = now + QuotaLedger.reportInterval
                for sender in 0..<3 where sender != hung {
                    for (node, usage) in ledgers[sender].reports(at: now) {
                        ledgers[Int(node.rawValue)].receive(usage, from: NodeID(UInt64(sender)), at: now)
                    }
                }
            }
        }

        func connect(_ key: QuotaKey, at node: Int, limit: Int = .max) -> Bool {
            ledgers[node].connect([(key, limit)]) == nil
        }
    }

    private func user(_ name: String) -> QuotaKey { QuotaKey(.userConnections, Array(name.utf8)) }

    @Test("a quota is exceeded by no more than what other nodes admit between two reports", arguments: [1, 3, 50])
    func overshoot(perReport: Int) {
        let nodes = Nodes()
        var admitted = 0
        for _ in 0..<20 {
            for attempt in 0..<(3 * perReport) where nodes.connect(user("ann"), at: attempt % 3, limit: 10) {
                admitted += 1
            }
            nodes.exchange()
        }
        #expect(admitted >= 10 && admitted <= 10 + 2 * min(perReport, 10))
    }

    @Test("the clients of a hung node stop counting, and count again when it is back")
    func hungNode() {
        let nodes = Nodes()
        #expect(nodes.connect(user("ann"), at: 0))
        nodes.exchange(200)
        nodes.hung = 0
        nodes.exchange(50)
        #expect(!nodes.connect(user("ann"), at: 1, limit: 1))
        nodes.exchange(51)
        #expect(nodes.connect(user("ann"), at: 1, limit: 1))
        nodes.hung = nil
        nodes.exchange(2)
        #expect(nodes.ledgers.map { $0.connections(of: user("ann")) } == [2, 2, 2])
    }

    @Test("after hangs and lost links, all nodes have the true counts", arguments: UInt64(1)...10)
    func convergence(seed: UInt64) {
        let nodes = Nodes()
        var random = Xoshiro256(seed: seed)
        // These do not fit into one report.
        var open = (0..<300).map { (node: 0, key: user("\($0)" + String(repeating: "x", count: 250))) }
        for client in open { _ = nodes.connect(client.key, at: client.node) }
        for _ in 0..<150 {
            let node = Int(random.below(3))
            switch random.below(25) {
            case 0: nodes.reconnect(node, (node + 1) % 3)
            case 1, 2:
                nodes.hung = node
                nodes.exchange(110)
            case 3...8: nodes.exchange()
            case 9...16:
                let client = open.remove(at: Int(random.below(UInt64(open.count))))
                nodes.ledgers[client.node].disconnect([client.key])
            default:
                open.append((node, user("\(random.below(5))")))
                _ = nodes.connect(open[open.count - 1].key, at: node)
            }
        }
        nodes.hung = nil
        nodes.exchange(20)
        let counts = Dictionary(open.map { ($0.key, 1) }, uniquingKeysWith: +)
        let agree = nodes.ledgers.map { $0.allConnections == counts }
        #expect(agree == [true, true, true])
    }

    @Test("publishers get the quota's rate, whether they use one node or all", arguments: [1, 3])
    func rates(nodesInUse: Int) {
        let nodes = Nodes()
        let (key, rate) = (QuotaKey(.namespacePublishes, []), RateLimit(perSecond: 100, burst: 100))
        var published = 0
        for _ in 0..<1000 {
            for node in 0..<nodesInUse {
                while nodes.ledgers[node].publish([(key, rate)], at: nodes.now) == nil { published += 1 }
            }
            nodes.exchange()
        }
        #expect(published >= 2000 && published <= 2000 + 100 * nodesInUse)
        #expect((90...110).contains(nodes.ledgers[2].publications(of: key, rate, at: nodes.now)))
    }

    private func load(_ sections: String, cluster: String = "mode = 'standalone'") throws -> ClusterConfiguration {
        let text = "cluster.\(cluster)\n[[node]]\nid = 'solo'\ndata_dir = 'd'\n" + sections
        return try ClusterConfiguration.load(text: text, path: "q", environment: [:])
    }

    private func identity(_ user: String, _ roles: String..., from address: String = "") -> Identity {
        var claims = TokenClaims()
        (claims.user, claims.roles) = (Array(user.utf8), roles)
        var identity = Identity(claims)
        identity.address = address
        return identity
    }

    @Test("roles have quotas and override those of users, and a refusal uses up nothing")
    func roles() throws {
        let text = """
            [limits]
            cluster_connections_per_user = 1
            cluster_publishes_per_user = 1
            [[role]]
            name = 'staff'
            cluster_connections = 3
            cluster_connections_per_user = 2
            cluster_publishes_per_user = 5
            [[namespace]]
            prefix = 'a:'
            cluster_publish_rate = 3
            """
        let quotas = try #require(ClusterQuotas(try load(text)))
        let (ann, bob, dan) = (identity("ann", "staff"), identity("bob", "staff"), identity("dan"))
        let places = [ann, ann, ann, bob, bob, dan, dan].map { quotas.permit(of: $0, insteadOf: nil) }
        #expect(places.map { $0 != nil } == [true, true, false, true, false, true, false])
        #expect(quotas.permit(of: ann, insteadOf: places[0]) != nil)
        let refusals = [dan, dan, ann, ann, ann].map {
            quotas.publishRefusal(of: $0, inNamespace: Array("a:".utf8), at: .zero)
        }
        #expect(refusals == [nil, .userQuota, nil, nil, .namespaceQuota])
        let error = #expect(throws: (any Error).self) { try load(text, cluster: "backplane = 'redis'") }
        #expect(String(describing: error).contains("Redis mode has no cluster-wide quotas"))
    }

    @Test("the rate limit per address depends on role and priority, covers an IPv6 network, and exempts proxies")
    func addresses() throws {
        let text = "[limits]\npublishes_per_address = 2\n[[role]]\nname = 'staff'\npublishes_per_address = 4"
        let rates = try #require(AddressRates(try load(text)))
        func taken(_ identity: Identity, isCritical: Bool = false) -> Int {
            (0..<9).count { _ in rates.takePublish(of: identity, isCritical: isCritical, at: .zero) }
        }
        #expect(taken(identity("ann", from: "2001:db8::1")) == 2)
        #expect(taken(identity("bob", from: "2001:db8::2")) == 0)
        #expect(taken(identity("bob", from: "2001:db8::2"), isCritical: true) == 2)
        #expect(taken(identity("cleo", "staff", from: "2001:db8::2")) == 4)
        #expect(taken(identity("bob", from: "192.0.2.1")) == 2)
        #expect(taken(identity("bob", from: "127.0.0.1")) == 9)
    }
}
