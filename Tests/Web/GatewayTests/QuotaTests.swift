import Gateway
import Primitives
import Sessions
import TestKit
import Testing

@Suite(.serialized, .ownThread)
struct QuotaTests {
    private func start(perAddress: Int = 0, perUser: Int = 0, tokens: NamedTokens? = nil) async throws -> TestNode {
        let proxies = ["127.0.0.0/8", "10.0.0.0/8"].compactMap { IPNetwork($0) }
        return try await TestNode.start {
            $0.quota = ConnectionCounts(perAddress: perAddress, perUser: perUser, proxies: proxies)
            $0.trustedProxies = proxies
            $0.tokens = tokens
        }
    }

    @Test("WebSockets are limited per address, and closing one frees its permit")
    func addresses() async throws {
        let node = try await start(perAddress: 2)
        func upgrade(_ forwarded: String) throws -> (client: RawClient, status: Int) {
            let client = try RawClient(port: node.port)
            let header = forwarded.isEmpty ? "" : "X-Forwarded-For: \(forwarded)\r\n"
            return (client, client.upgrade("/ws?room=news", headers: header))
        }
        var open: [RawClient] = []
        // Addresses that the client forges ahead of the one that the proxy saw are ignored.
        for forwarded in [
            "192.0.2.1", "192.0.2.9, 192.0.2.1, 10.0.0.1", "2001:db8::1", "[2001:db8::2]:443", "192.0.2.2:8080",
        ] {
            let (client, status) = try upgrade(forwarded)
            #expect(status == 101, "\(forwarded)")
            open.append(client)
        }
        for forwarded in ["192.0.2.1", "192.0.2.3, ::ffff:192.0.2.1", "2001:db8::ffff:3"] {
            #expect(try upgrade(forwarded).status == 429, "\(forwarded)")
        }
        // Connections from the proxies' own hosts are not counted.
        for _ in 0..<4 { open.append(try upgrade("").client) }
        #expect(try upgrade("").status == 101)

        open.removeFirst()
        #expect(await node.eventually { _, edge in edge.metrics.activeSessions == 8 })
        #expect(try upgrade("192.0.2.1").status == 101)
        await node.stop()
    }

    @Test("a request that is refused by the user limit releases the permit of its address")
    func refusedRequests() async throws {
        let node = try await start(perAddress: 1, perUser: 1)
        func upgrade(_ client: RawClient, _ user: String, from address: String) -> Int {
            client.upgrade("/ws?user=\(user)", headers: "X-Forwarded-For: \(address)\r\n")
        }
        let (first, second, third) = (
            try RawClient(port: node.port), try RawClient(port: node.port), try RawClient(port: node.port)
        )
        #expect(upgrade(first, "ann", from: "192.0.2.1") == 101)
        #expect(upgrade(second, "ann", from: "192.0.2.2") == 429)
        #expect(upgrade(third, "bob", from: "192.0.2.2") == 101)
        await node.stop()
    }

    @Test("WebSockets are limited per user, whether the token comes with the upgrade or later")
    func users() async throws {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann")
        tokens.add("bob", user: "bob")
        let node = try await start(perUser: 1, tokens: tokens)
        func connect(_ token: String) throws -> (client: RawClient, answer: RawClient.Frame) {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket") == 101)
            client.say(#"{"id":1,"connect":{"token":"\#(token)"}}"#)
            return (client, client.frame())
        }
        let ann = try RawClient(port: node.port)
        #expect(ann.upgrade("/connection/websocket?token=ann") == 101)
        ann.say(#"{"id":1,"connect":{"token":"ann"}}"#)
        #expect(ann.text()?.contains("client") == true, "one client is counted once")
        #expect(try RawClient(port: node.port).upgrade("/ws?token=ann") == 429)
        #expect(try connect("ann").answer == .close(3013))
        let bob = try connect("bob")
        if case .text = bob.answer {} else { Issue.record("bob is refused") }
        // Unauthenticated clients cannot use up a user's quota.
        for _ in 0..<2 { #expect(try RawClient(port: node.port).upgrade("/ws?user=cleo") == 101) }
        await node.stop()
    }

    @Test("a client that authenticates later counts for that user, and no longer as anonymous")
    func lateTokens() async throws {
        var tokens = NamedTokens()
        tokens.add("nobody")
        tokens.add("bob", user: "bob")
        let roles = RoleLimits(["anonymous": RoleLimits.Row(connections: 9)])
        let places = ConnectionCounts(perAddress: 0, perUser: 1, roles: roles, proxies: [])
        let node = try await TestNode.start {
            $0.quota = places
            $0.tokens = tokens
        }
        func connect() throws -> (client: RawClient, answer: RawClient.Frame) {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket?token=nobody") == 101)
            client.say(#"{"id":1,"connect":{"token":"bob"}}"#)
            return (client, client.frame())
        }
        let first = try connect()
        if case .text = first.answer {} else { Issue.record("bob is refused") }
        #expect(try connect().answer == .close(3013))
        #expect(await node.onLoop { _, _ in places.roleCounts.map(\.count) } == [0])
        await node.stop()
    }

    @Test("WebSockets are limited per role, and a role can override the limits per user")
    func roles() async throws {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", roles: ["editor"])
        tokens.add("bob", user: "bob", roles: ["editor", "reader"])
        tokens.add("cleo", user: "cleo")
        let roles = RoleLimits([
            "anonymous": RoleLimits.Row(connections: 1), "editor": RoleLimits.Row(connectionsPerUser: 2),
            "reader": RoleLimits.Row(connectionsPerUser: 3),
        ])
        let places = ConnectionCounts(perAddress: 0, perUser: 1, roles: roles, proxies: [])
        let node = try await TestNode.start {
            $0.quota = places
            $0.tokens = tokens
        }
        var open: [RawClient] = []
        for (query, count) in [("token=ann", 2), ("token=bob", 3), ("token=cleo", 1), ("user=dan", 1)] {
            for _ in 0..<count {
                open.append(try RawClient(port: node.port))
                #expect(open[open.count - 1].upgrade("/ws?\(query)") == 101, "\(query)")
            }
            #expect(try RawClient(port: node.port).upgrade("/ws?\(query)") == 429, "\(query)")
        }
        #expect(places.roleCounts.map(\.count) == [1, 5, 3])
        open.removeAll()
        #expect(await node.eventually { _, _ in places.roleCounts.allSatisfy { $0.count == 0 } })
        await node.stop()
    }

    @Test("a reconnect storm is rate-limited, and refused clients are told when to retry")
    func upgrades() async throws {
        let node = try await TestNode.start { $0.upgradeRate = RateLimit(perSecond: 1, burst: 3) }
        var (clients, statuses): ([RawClient], [Int]) = ([], [])
        for _ in 0..<10 {
            clients.append(try RawClient(port: node.port))
            statuses.append(clients[clients.count - 1].upgrade("/connection/websocket"))
        }
        #expect(statuses.prefix(3) == [101, 101, 101] && statuses.contains(503))
        await node.stop()
    }

    @Test("a user publishes no faster from several connections, and others are not held up")
    func publications() async throws {
        var tokens = NamedTokens()
        for name in ["ann", "bob"] { tokens.add(name, user: name) }
        let node = try await TestNode.start {
            $0.tokens = tokens
            $0.publishQuota = UserRates(perSecond: 3)
        }
        func publish(_ token: String, times: Int) throws -> [Bool] {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket") == 101)
            client.say(#"{"id":1,"connect":{"token":"\#(token)"}}"#)
            _ = client.text()
            return (2..<(2 + times)).map { id in
                client.say(#"{"id":\#(id),"publish":{"channel":"lobby","data":1}}"#)
                return client.text()?.contains("error") == false
            }
        }
        #expect(try publish("ann", times: 2) == [true, true])
        #expect(try publish("ann", times: 20).contains(false))
        #expect(try publish("bob", times: 2) == [true, true])
        await node.stop()
    }
}
