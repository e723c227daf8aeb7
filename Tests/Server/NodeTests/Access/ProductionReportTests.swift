import ClusterConfiguration
import Foundation
import Node
import NodeAccess
import TestKit
import Testing

/// What the production check and `vencejo explain` learn from the access function.
@Suite struct ProductionReportTests {
    private static let tenants = """
        mirror = [{ key_prefix = "acme:stock:", room = "stock" }]
        lifecycle.room = "$lifecycle"
        [[namespace]]
        prefix = "acme:"
        subscribe_roles = ["acme"]
        publish_roles = ["acme"]
        ack_timeout = "1s"
        dead_letter_room = "failed"
        [[namespace]]
        prefix = "acme:board"
        keyed = true
        """

    private func load(_ text: String, access: String? = nil) throws -> ClusterConfiguration {
        var environment = ["VENCEJO_AUTH_ORIGINS": "https://example.org"]
        let text = access.map { "auth.default_access = '\($0)'\n" + text } ?? text
        for name in ["CLUSTER_SECRET", "AUTH_TOKEN_SECRET", "AUTH_API_KEY", "RESP_PASSWORD", "ADMIN_PASSWORD"] {
            environment["VENCEJO_" + name] = "0123456789abcdef" + name
        }
        let node = "node = [{ id = 'a', data_dir = 'd' }]\n"
        return try ClusterConfiguration.load(text: node + text, path: "c", environment: environment)
    }

    @Test("the check names every room that any token can use, and none is left by default")
    func openRooms() throws {
        let openings = ProductionReport(try load(Self.tenants, access: "allow")).openings
        let keys = ["acme:board", ""].flatMap { prefix in
            ["subscribe", "publish"].map { #"namespace[prefix "\#(prefix)"].\#($0)_roles"# }
        }
        try #require(openings.map(\.key) == keys)
        let rooms = ["ws_broadcast", "stock", "failed", "__keyevent@", "$lifecycle"]
        #expect(rooms.map { openings[2].advice.contains($0) } == [true, true, true, true, false])
        #expect(rooms.map { openings[3].advice.contains($0) } == [true, false, true, true, false])
        #expect(ProductionReport(try load(Self.tenants)).openings == [])
    }

    @Test("a namespace below a guarded one is closed, and both the check and explain say so")
    func closedNamespaces() async throws {
        let text = """
            namespace = [
                { prefix = '', anonymous_subscribe = true, anonymous_publish = true },
                { prefix = 'staff:', subscribe_roles = ['staff'], publish_roles = ['staff'] },
                { prefix = 'staff:hr:', retention = { time = '30d' } },
                { prefix = 'news:', subscribe_roles = ['*'] },
                { prefix = 'hooked:', subscribe_url = 'https://127.0.0.1:1', publish_url = 'https://127.0.0.1:1' },
            ]
            """
        let findings = ProductionReport(try load(text)).closedNamespaces
        let closed = Dictionary(uniqueKeysWithValues: findings.map { ($0.key, $0.advice) })
        #expect(closed.count == 2)
        #expect(closed[#"namespace[prefix "staff:hr:"]"#]?.contains("may subscribe or publish only") == true)
        #expect(closed[#"namespace[prefix "news:"]"#]?.contains("may publish only") == true)
        #expect(ProductionReport(try load(text, access: "allow")).closedNamespaces == [])
        for roles in [[], ["staff"]] {
            let user = AccessExplanation.Client.user("ann", roles: roles)
            let answer = try await AccessExplanation.explain(.subscribe, in: "staff:hr:pay", by: user, load(text))
            #expect(!answer.isAllowed && answer.rule == "auth.default_access" && answer.reason.contains("closed"))
        }
    }

    @Test(
        "each means of authentication closes rooms and shared cursors, but not the user's personal room",
        arguments: [
            "token_secret = '0123456789abcdef0123456789abcdef'",
            "token_keys = 'https://127.0.0.1:1/keys', token_issuer = 'shop'",
            "connect_url = 'https://127.0.0.1:1/'", "user_header = 'X-User'",
        ]
    )
    func closedByDefault(setting: String) async throws {
        let text = """
            node = [{ id = 'a', data_dir = 'd' }]
            auth = { \(setting), origins = ['https://example.org'] }
            namespace = [{ prefix = 'jobs', subscribe_roles = ['*'] }]
            """
        let configuration = try ClusterConfiguration.load(text: text, path: "c", environment: [:])
        let cases: [(AccessExplanation.Request, String, Bool)] = [
            (.subscribe, "celery", false), (.publish, "celery", false), (.subscribe, "ws_broadcast", false),
            (.history, "__keyspace@0__:a", false), (.subscribe, "#ann", true), (.subscribe, "jobs", true),
            (.shareCursor, "jobs", false),
        ]
        for (request, room, isAllowed) in cases {
            let answer = try await AccessExplanation.explain(
                request,
                in: room,
                by: .user("ann", roles: []),
                configuration
            )
            #expect(answer.isAllowed == isAllowed, "\(request) \(room)")
        }
        #expect(!configuration.auth.deniesByDefault, "TLS and the Redis user default stay as they are")
    }

    @Test("rooms that are opened explicitly are named, too, by the setting that opens them")
    func explicit() throws {
        for (settings, expected) in [
            ("anonymous_subscribe = true, anonymous_publish = true", ["anonymous_subscribe", "anonymous_publish"]),
            ("subscribe_roles = ['*']", ["subscribe_roles"]), ("anonymous_publish = true, publish_roles = ['a']", []),
            ("subscribe_url = 'https://127.0.0.1:1', publish_url = 'https://127.0.0.1:1'", []),
        ] {
            let report = ProductionReport(try load("namespace = [{ prefix = 'dm:', \(settings) }]"))
            #expect(report.openings.map(\.key) == expected.map { #"namespace[prefix "dm:"].\#($0)"# })
        }
    }

    @Test("rooms that their names reserve for users are not open to any token", arguments: ["inbox#", "#", "dm#ann,"])
    func ownedRooms(prefix: String) async throws {
        let roles = "subscribe_roles = ['*'], publish_roles = ['*']"
        for (settings, access) in [(roles, "deny"), ("presence = true", "allow")] {
            let configuration = try load("namespace = [{ prefix = '\(prefix)', \(settings) }]", access: access)
            let bob = AccessExplanation.Client.user("bob", roles: [])
            #expect(
                try await !AccessExplanation.explain(.subscribe, in: prefix + "eve", by: bob, configuration).isAllowed
            )
            #expect(!ProductionReport(configuration).openings.contains { $0.key.contains(prefix) }, "\(access)")
        }
    }

    @Test("where guests are admitted to a namespace of owned rooms, the check names the only rooms that they can use")
    func ownerlessRooms() async throws {
        let configuration = try load("namespace = [{ prefix = 'inbox#', anonymous_publish = true }]")
        let advice = ProductionReport(configuration).openings.map(\.advice)
        #expect(advice.count == 1 && advice[0].contains("publish to the rooms of this namespace that end in #"))
        for (room, isAllowed) in [("inbox#ann", false), ("inbox#ann#", true)] {
            let answer = try await AccessExplanation.explain(.publish, in: room, by: .anonymous, configuration)
            #expect(answer.isAllowed == isAllowed)
        }
    }

    @Test("the check recommends denying by default, a permission to share cursors, and limits per user")
    func recommendations() throws {
        let keys = [
            "auth.default_access", #"namespace[prefix ""].shared_cursor_roles"#, "limits.cursors_per_user",
            "limits.rooms_per_user",
        ]
        #expect(ProductionReport(try load("", access: "allow")).recommendations.map(\.key) == keys)
        let redis = try load("cluster.backplane = 'redis'\nadmin.room_metrics = 1", access: "deny")
        #expect(ProductionReport(redis).recommendations.map(\.key) == ["admin.room_metrics"])
    }

    @Test("the tenants in docs/web/permissions.md pass the check, and are explained as the page says")
    func documented() async throws {
        let page = try Checkout.text("docs/web/permissions.md").components(separatedBy: "\n## Tenants\n")[1]
        let configuration = try load(page.components(separatedBy: "```toml")[1].components(separatedBy: "```")[0])
        let report = ProductionReport(configuration)
        #expect(report.openings == [])
        #expect(report.recommendations == [])
        for (request, room) in [(AccessExplanation.Request.subscribe, "acme:chat"), (.publish, "ws_broadcast")] {
            let gus = AccessExplanation.Client.user("gus", roles: ["globex"])
            let answer = try await AccessExplanation.explain(request, in: room, by: gus, configuration)
            #expect(!answer.isAllowed)
            #expect(page.contains("denied by \(answer.rule): \(answer.reason)\n"))
        }
    }

    @Test("explain names the rule that decides")
    func rules() async throws {
        let configuration = try load(Self.tenants, access: "allow")
        let ann = AccessExplanation.Client.user("ann", roles: ["acme"])
        let cases: [(AccessExplanation.Client, AccessExplanation.Request, String, Bool, String)] = [
            (ann, .publish, "acme:1", true, "publish_roles"), (ann, .history, "stock", true, "auth.default_access"),
            (ann, .subscribe, "#bob", false, "room"), (ann, .presence, "acme:1", false, "presence"),
            (.anonymous, .shareCursor, "a", false, "anonymous_subscribe"), (.backend, .publish, "stock", false, "room"),
            (.backend, .publish, "$a", true, "auth.api_key"), (.token("a.b.c"), .subscribe, "a", false, "token"),
        ]
        for (client, request, room, isAllowed, rule) in cases {
            let answer = try await AccessExplanation.explain(request, in: room, by: client, configuration)
            #expect(answer.isAllowed == isAllowed && answer.rule.hasSuffix(rule), "\(answer)")
        }
    }

    @Test("a dead-letter room that another tenant can read is reported")
    func deadLetters() throws {
        func findings(room: String) throws -> [String] {
            let text = """
                namespace = [
                    { prefix = 'acme:', subscribe_roles = ['acme'], ack_timeout = '1s', dead_letter_room = '\(room)' },
                    { prefix = 'acme:ops:', subscribe_roles = ['acme-ops'] },
                    { prefix = 'failed:acme', subscribe_roles = ['acme'] },
                    { prefix = 'globex:', subscribe_roles = ['globex'] },
                ]
                """
            return ProductionReport(try load(text)).openings.map(\.key)
        }
        #expect(try findings(room: "globex:failed") == [#"namespace[prefix "acme:"].dead_letter_room"#])
        for room in ["acme:failed", "acme:ops:failed", "failed:acme", "closed"] {
            #expect(try findings(room: room) == [], "\(room)")
        }
    }
}
