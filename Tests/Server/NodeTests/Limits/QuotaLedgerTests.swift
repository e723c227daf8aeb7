import Access
import Admin
import Broker
import ClusterConfiguration
import Gateway
import PeerProtocol
import Primitives
import Sessions
import Testing

@testable import Node
@testable import NodeLimits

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
        #expect(admitted >= 10)
        #expect(admitted <= 10 + 2 * min(perReport, 10))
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
        let key = QuotaKey(.namespacePublishes, [])
        let rate = RateLimit(perSecond: 100, burst: 100)
        var published = 0
        for _ in 0..<1000 {
            for node in 0..<nodesInUse {
                while nodes.ledgers[node].publish([(key, rate)], at: nodes.now) == nil { published += 1 }
            }
            nodes.exchange()
        }
        #expect(published >= 2000)
        #expect(published <= 2000 + 100 * nodesInUse)
        #expect((90...110).contains(nodes.ledgers[2].publications(of: key, rate, at: nodes.now)))
        #expect(nodes.ledgers[2].publications(of: key, rate, at: nodes.now + .seconds(2)) == 0)
    }

    @Test("other nodes count every message of a batch")
    func batchCountsInFullElsewhere() {
        let nodes = Nodes()
        let key = QuotaKey(.namespacePublishes, [])
        let rate = RateLimit(perSecond: 1, burst: 6)
        func admits(_ count: Int, at node: Int) -> Bool {
            nodes.ledgers[node].publish([(key, rate)], count: count, at: nodes.now) == nil
        }
        let first = admits(5, at: 0)
        nodes.exchange()
        let admitted: [Bool] = [first, admits(2, at: 1), admits(1, at: 1)]
        #expect(admitted == [true, false, true])
    }

    private func load(_ sections: String, cluster: String = "mode = 'standalone'") throws -> ClusterConfiguration {
        let text = "cluster.\(cluster)\n[[node]]\nid = 'solo'\ndata_dir = 'd'\n" + sections
        return try ClusterConfiguration.load(text: text, path: "q", environment: [:])
    }

    private func identity(_ user: String, _ roles: String..., from address: String = "") -> Identity {
        var claims = TokenClaims()
        claims.user = Array(user.utf8)
        claims.roles = roles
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
        let quotas = ClusterQuotas(try load(text))
        let ann = identity("ann", "staff")
        let bob = identity("bob", "staff")
        let dan = identity("dan")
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

    @Test("a namespace has its own quotas, a batch counts in full, and guests share no quota of a user")
    func namespaces() throws {
        let limits = "[limits]\ncluster_connections_per_user = 1\ncluster_publishes_per_user = 4\n"
        let rooms = "[[namespace]]\nprefix = 'a:'\ncluster_connections = 2\ncluster_publish_rate = 6"
        let quotas = ClusterQuotas(try load(limits + rooms))
        let prefix = Array("a:".utf8)
        let ann = identity("ann")
        let guest = Identity()
        var places = [prefix, prefix, prefix, []].map { quotas.permit(inNamespace: $0) }
        places += [guest, guest, ann].map { quotas.permit(of: $0, insteadOf: nil) }
        let used: [Int] = ["ann", "bob"].flatMap { quotas.users(named: $0) }.map(\.used)
        #expect(used == [1, 0])
        #expect(places.map { $0 != nil } == [true, true, false, true, true, true, true])
        let batches: [(Identity, Int)] = [(ann, 5), (ann, 4), (ann, 1), (guest, 3), (guest, 2)]
        let refusals = batches.map { quotas.publishRefusal(of: $0.0, count: $0.1, inNamespace: prefix, at: .zero) }
        #expect(refusals == [.userQuota, nil, .userQuota, .namespaceQuota, nil])
        #expect(quotas.publishRefusal(of: guest, count: 9, inNamespace: [], at: .zero) == nil)
        let bursts = [ann, guest].map { quotas.bursts(of: $0, inNamespace: prefix) }
        let sizes: [Int?] = [bursts[0].user, bursts[0].namespace, bursts[1].user]
        #expect(sizes == [4, 6, nil])
        let report = withExtendedLifetime(places) { quotas.report(peers: [ClusterNode(id: NodeID(2), name: "n2")]) }
        let figures = NodeScene.figures(QuotaReport.metrics, of: report)
        let expected: [String: Double] = [
            "quota_refused_total user_publishes": 2, "quota_refused_total namespace_publishes": 1,
            "quota_refused_total namespace_connections": 1, "quota_used namespace_connections a:": 2,
            "quota_used namespace_publishes a:": 0, "quota_limit namespace_publishes a:": 6, "quota_uncounted_nodes": 1,
        ]
        for (name, value) in expected { #expect(figures[name] == value, "\(name)") }
    }

    @Test("a new token keeps its connection's place in a full quota, and the report shows uses and refusals")
    func refresh() throws {
        let text = "[limits]\ncluster_connections_per_user = 1\n[[role]]\nname = 'staff'\ncluster_connections = 1"
        let quotas = ClusterQuotas(try load(text))
        var places: [String: any ConnectionPermit] = [:]
        func admits(_ user: String, as client: Identity) -> Bool {
            guard let place = quotas.permit(of: client, insteadOf: places[user]) else { return false }
            places[user] = place
            return true
        }
        let admitted: [Bool] = [
            admits("ann", as: identity("ann")), admits("ann", as: identity("ann", "staff")),
            admits("bob", as: identity("bob")), admits("bob", as: identity("bob", "staff")),
            admits("ann", as: identity("ann")), admits("bob", as: identity("bob", "staff")),
        ]
        #expect(admitted == [true, true, true, false, true, true])
        let report = quotas.report(peers: [ClusterNode(id: NodeID(2), name: "n2")])
        let rows: [QuotaReport.Row] = report.quotas + quotas.users(named: nil)
        let uses: [String] = rows.map { "\($0.name) \($0.used) of \($0.limit ?? 0)" }.sorted()
        withExtendedLifetime(places) { #expect(uses == ["ann 1 of 1", "bob 1 of 1", "staff 1 of 1"]) }
        let refused: [String: UInt64] = report.refused.filter { $0.value > 0 }
        #expect(refused == ["role_connections": 1])
        #expect(report.uncounted == ["n2"])
    }

    @Test("a reload adopts every rate limit, and message sizes up to limits.max_size at the start")
    func reload() throws {
        func limits(_ number: Int, maxSize: Int) throws -> ClusterConfiguration {
            let text = """
                [limits]
                max_size = \(maxSize)
                publishes_per_user = \(number + 1)
                publishes_per_address = \(number + 2)
                upgrades_per_second = \(number + 3)
                upgrades_per_address = \(number + 4)
                [[role]]
                name = 'staff'
                publishes_per_user = \(number + 5)
                publishes_per_address = \(number + 6)
                [[namespace]]
                prefix = 'a:'
                publish_rate = \(number + 7)
                publish_burst = \(number + 8)
                max_message_size = \(maxSize)
                """
            return try load(text)
        }
        let start = try limits(10, maxSize: 2000)
        for maxSize in [1000, 3000] {
            let running = start.adoptingLimits(of: try limits(20, maxSize: maxSize))
            let differences: [String] = running.differences(from: try limits(20, maxSize: min(maxSize, 2000)))
            #expect(differences == [])
        }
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
        let counts = try #require(ConnectionCounts(try load("[limits]\nconnections_per_address = 1")))
        let places = ["127.0.0.1", "127.0.0.1", "192.0.2.1", "192.0.2.1"].map { counts.permit(at: IPAddress($0)) }
        #expect(places.map { $0 != nil } == [true, true, true, false])
    }

    @Test("a peer gets up to 48 KiB at once, and a heartbeat every 250 ms; it counts for 2 s, and its debts for 4 s")
    func peerTiming() {
        var ledger = QuotaLedger()
        let key = QuotaKey(.userPublishes, [])
        let rate = RateLimit(perSecond: 1, burst: 1)
        for number in 100..<300 { _ = ledger.connect([(user("\(number)" + String(repeating: "x", count: 241)), 1)]) }
        ledger.link(to: NodeID(2), isUp: true)
        ledger.receive(QuotaUsage(rows: [QuotaUsage.Row(key, amount: 1 << 40)]), from: NodeID(2), at: .zero)
        let steps: [(UInt64, Int?)] = [
            (0, 192), (0, 8), (249, nil), (250, 0), (1999, 0), (2000, nil), (3999, 0), (4000, nil),
        ]
        for (time, expected) in steps {
            let now: Instant = Instant.zero + Interval.milliseconds(time)
            let rows: Int? = ledger.reports(at: now).first?.usage.rows.count
            let isRefused: Bool = ledger.publish([(key, rate)], at: now) != nil
            let isCounted: Bool = ledger.counts(NodeID(2))
            #expect(rows == expected, "\(time)")
            #expect(isCounted == (time < 2000))
            #expect(isRefused == (time < 4000))
        }
    }

    @Test("the twenty users with the most connections are listed")
    func busiestUsers() throws {
        let quotas = ClusterQuotas(try load("[limits]\ncluster_connections_per_user = 2"))
        let places = (0...21).map { (number: Int) in quotas.permit(of: identity("u\(number % 21)"), insteadOf: nil) }
        let rows: [QuotaReport.Row] = withExtendedLifetime(places) { quotas.users(named: nil) }
        #expect(rows.count == 20)
        #expect(rows.first?.name == "u0")
    }
}
