import Access
import ClientProtocol
import Gateway
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

/// Credentials, permissions and hooks, without sockets.
@Suite struct EdgeAccessTests {
    private typealias Node = SessionTests.Node
    private let ann = Array("ann".utf8)

    @Test("an API key must match in full, a hook guards only its own action, and a guest has no roles")
    func rules() {
        let key = BackendKey(secret: Array("key".utf8))
        let matching = ["key", "ke", "keykey", "", "xey", "kex"].filter { key.matches(ArraySlice($0.utf8)) }
        #expect(matching == ["key"])
        var (reads, writes, claims) = (GatewayNamespace(), GatewayNamespace(), TokenClaims())
        reads.hooks.subscribe = HookEndpoint(.subscribe, "u")
        reads.anonymousSubscribe = false
        writes.hooks.publish = HookEndpoint(.publish, "u")
        writes.subscribeRoles = ["editor"]
        writes.privatePrefixes = [Array("p-".utf8)]
        claims.user = ann
        claims.roles = ["editor"]
        let user = Identity(claims)
        claims.isGuest = true
        let cases: [(Identity, Action, String, GatewayNamespace, denies: Bool, PolicyRefusal?)] = [
            (user, .publish, "a", reads, false, nil), (user, .shareCursor, "a", reads, false, nil),
            (user, .read, "dm#ann", reads, false, nil), (user, .read, "dm#ann", reads, true, .hook),
            (user, .read, "a", writes, false, nil), (user, .publish, "p-a", writes, false, .privateRoom),
            (Identity(claims), .read, "a", writes, false, .subscribeRole),
        ]
        for (client, action, room, namespace, denies, expected) in cases {
            let rules = namespace.accessRules(knowsUsers: true, deniesByDefault: denies)
            #expect(Access.decide(client, action, RoomName(room), under: rules) == expected, "\(action) \(room)")
        }
        let unverified = reads.accessRules(knowsUsers: false, deniesByDefault: false)
        #expect(Access.decide(user, .read, RoomName("dm#bob"), under: unverified) == .hook)
    }

    @Test("the gate wants both permissions for a schedule, charges every write, and ends a login on time")
    func gate() {
        let node = Node.quiet {
            $0.namespaces[0].anonymousSubscribe = false
            $0.publishQuota = UserRates(perSecond: 2)
            $0.addressQuota = AddressRates(upgrades: 0, publishes: 3, proxies: [])
            $0.namespaces.append(GatewayNamespace(prefix: Array("urgent".utf8)))
            $0.namespaces[1].isCritical = true
        }
        var (claims, guest) = (TokenClaims(), Identity())
        claims.user = ann
        claims.end = node.loop.wall
        guest.address = "192.0.2.1"
        let expired = Identity(claims)
        claims.end = node.loop.wall + 1
        let (user, one) = (Identity(claims), AccessRequest.Operation.publish(count: 1, largest: 1, isKeyed: false))
        let steps: [(Identity, AccessRequest.Operation, String, Bool)] = [
            (guest, .listScheduled, "a", false), (user, .listScheduled, "a", true), (expired, .read, "a", false),
            (user, .describeMember, "a", true), (user, .publish(count: 0, largest: 0, isKeyed: false), "a", true),
            (user, one, "a", false), (guest, one, "a", true), (guest, one, "a", true), (guest, one, "a", true),
            (guest, one, "a", false), (guest, one, "urgent", true),
        ]
        for (index, step) in steps.enumerated() {
            let pass = try? node.edge.gate.admit(AccessRequest(step.0, step.1, in: RoomName(step.2)))
            let isAdmitted = pass != nil
            #expect(isAdmitted == step.3, "step \(index)")
        }
    }

    @Test("a revocation closes a connection that began before it, and spares names that are only claimed")
    func revocations() {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", issued: 1_700_000_003_000)
        for hasTokens in [true, false] {
            let node = Node.quiet { $0.tokens = hasTokens ? tokens : nil }
            let client = EdgePeer(node, "GET /ws?token=ann&user=ann")
            node.run(seconds: 5)
            _ = node.edge.use(Revocations([ann: 1_700_000_002_000]))
            client.say("{'type':'join','room':'a'}")
            #expect(client.stream.isClosed == hasTokens)
            if !hasTokens { client.gets("'joined'") }
        }
    }

    @Test("a proxy's user needs a valid name and outlasts an earlier revocation, and no page hides its origin")
    func logins() {
        let node = Node.quiet {
            $0.userHeader = "x-user"
            $0.trustedProxies = [IPNetwork("10.0.0.0/8")].compactMap { $0 }
            $0.allowsAnonymous = false
            $0.roomNameBytes = 4
            $0.origins = OriginPatterns(["null"])
        }
        _ = node.edge.use(Revocations([ann: node.loop.wall]))
        let (user, site) = ("X-User: ann", "Sec-Fetch-Site: same-site")
        let answers: [[String]: String] = [
            [user]: " 200 ", ["X-User: anna"]: " 401 ", ["X-User: "]: " 401 ", [user, site]: " 403 ",
            [user, site, "Origin: null"]: " 200 ",
        ]
        for (headers, answer) in answers { EdgePeer(node, "GET /sse?room=a", headers).gets(answer) }
        EdgePeer(.quiet(), "GET /sse?room=a", [site]).gets(" 200 ")
        #expect(ClientAddress.find(behind: IPAddress("192.0.2.9"), ["192.0.2.1"], proxies: []) == nil)
    }

    @Test("new tokens extend a connection and a subscription, move the role's permit, and keep the hidden meta")
    func refreshes() {
        var tokens = NamedTokens()
        tokens.add("short", user: "ann", end: 1_700_000_003)
        tokens.add("short-plan", user: "ann", for: "$plan", end: 1_700_000_003)
        tokens.add("ann", user: "ann", roles: ["editor"])
        tokens.add("plan", user: "ann", for: "$plan")
        tokens.claims["short"]?.meta = [49]
        let roles = RoleLimits(["editor": RoleLimits.Row(connections: 9)])
        let counts = ConnectionCounts(perAddress: 0, perUser: 0, roles: roles, proxies: [])
        let node = Node.quiet { ($0.tokens, $0.quota) = (tokens, counts) }
        let client = EdgePeer(node, token: "short")
        node.run(seconds: 1)
        client.ask("'subscribe':{'channel':'$plan','token':'short-plan'}", "'ttl':1,")
        client.ask("'sub_refresh':{'channel':'$plan','token':'plan'}", "'sub_refresh':{}")
        client.ask("'refresh':{'token':'ann'}", "'refresh'")
        node.run(seconds: 30)
        client.ask("'history':{'channel':'$plan'}", "'history':{")
        let identity = node.edge.sessions.all { _ in true }.first?.identity ?? Identity()
        #expect(identity.meta == [49] && identity.address == "10.0.0.1")
        #expect(counts.roleCounts.first?.count == 1)
        #expect(node.edge.authenticator.timeToLive(until: node.loop.wall + 1) == 1, "0 would mean never")
    }

    @Test("a new token that hides the client or withdraws publishing applies to the rooms that it is in")
    func restrictingRefreshes() {
        var (tokens, hidden) = (NamedTokens(), RoomDetails())
        hidden.isHidden = true
        for name in ["writer", "reader", "hidden"] { tokens.add(name, user: "ann", rooms: ["$a"]) }
        for name in ["plan", "hidden-plan"] { tokens.add(name, user: "ann", for: "$plan") }
        tokens.claims["writer"]?.details[RoomName("$a")] = RoomDetails(mayPublish: true)
        tokens.claims["hidden"]?.details[RoomName("$a")] = hidden
        tokens.claims["hidden-plan"]?.details[RoomName("$plan")] = hidden
        let client = EdgePeer(.quiet { $0.tokens = tokens }, token: "writer")
        client.ask("'publish':{'channel':'$a','data':1}", "'publish':{")
        client.ask("'refresh':{'token':'reader'}", "'refresh'")
        client.ask("'publish':{'channel':'$a','data':1}", ":103,")
        client.ask("'subscribe':{'channel':'$plan','token':'plan'}", "'epoch'")
        client.ask("'sub_refresh':{'channel':'$plan','token':'hidden-plan'}", "'unsubscribe':{'code':2500")
        client.say("{'id':2,'refresh':{'token':'hidden'}}")
        #expect(client.node.edge.metrics.closedByCode[3010] == 1)
    }

    @Test("a refresh hook can take roles away, and cannot extend a connection on terms that are not supported")
    func restrictingRefreshHook() throws {
        let node = Node.quiet {
            $0.refreshHook = HookEndpoint(.refresh, "u")
            $0.namespaces[0].subscribeRoles = ["editor"]
        }
        let client = EdgePeer(node, token: "ann")
        client.ask("'subscribe':{'channel':'a'}", "'epoch'")
        try node.call(.refresh, #"{"user":"ann","expire_at":1700000003}"#)
        node.run(seconds: 3)
        var result = HookResult()
        (result.end, result.roles) = (node.loop.wall + 2000, [])
        try node.answerHook(.success(result))
        client.gets("'channel':'a','unsubscribe':{'code':2000")
        node.run(seconds: 3)
        (result.end, result.unsupported) = (node.loop.wall + 2000, ["override in this form"])
        try node.answerHook(.success(result))
        #expect(node.edge.metrics.closedByCode[3005] == 1)
    }

    @Test("a late answer of the refresh hook does not undo a backend's extension")
    func lateRefresh() throws {
        let node = Node.quiet { $0.refreshHook = HookEndpoint(.refresh, "u") }
        let client = EdgePeer(node, token: "ann")
        try node.call(.refresh, #"{"user":"ann","expire_at":1700000003}"#)
        node.run(seconds: 3)
        try node.call(.refresh, #"{"user":"ann","expire_at":1700000060}"#)
        try node.answerHook(.success(HookResult()))
        #expect(!client.stream.isClosed)
        try node.call(.refresh, #"{"user":"ann","expired":true}"#)
        #expect(node.edge.metrics.closedByCode[3005] == 1)
    }

    @Test("a hook's consent counts only while it is valid and supported, and gets only the listed headers")
    func consents() throws {
        let node = Node.quiet {
            $0.namespaces[0].hooks.subscribe = HookEndpoint(.subscribe, "u")
            $0.namespaces[0].hooks.subRefresh = HookEndpoint(.subRefresh, "u")
            $0.namespaces[0].presence = PresenceRules(announces: true, announcesToAll: true)
            $0.forwardedHeaders = ForwardedHeaders(passed: ["Cookie"], emulated: ["A"])
        }
        let client = EdgePeer(node, "GET /connection/websocket", ["Cookie: c"])
        client.ask("'connect':{'headers':{'A':'1','B':'2'}}", "'client'")
        var (expired, past, filtered, brief) = (HookResult(), HookResult(), HookResult(), HookResult())
        expired.isExpired = true
        past.end = node.loop.wall
        filtered.unsupported = ["override in this form"]
        brief.end = node.loop.wall + 2000
        brief.details.forcesJoinLeave = false
        for (result, answer) in zip([expired, past, filtered, brief], [":110,", ":110,", ":108,", "'epoch'"]) {
            client.say("{'id':2,'subscribe':{'channel':'a'}}")
            try node.answerHook(.success(result))
            client.gets(answer, without: "ttl")
        }
        #expect(node.broker.members.first?.watches == false)
        node.run(seconds: 3)
        try node.answerHook(.success(expired))
        client.gets("'unsubscribe':{'code':2501")
        node.edge.backends.use(node.backend, forRoutingKey: "")
        client.say("{'id':3,'rpc':{'method':'m'}}")
        let headers: [[String]] = node.backend.requests.suffix(2).map { $0.caller.headers.map { $0.value } }
        #expect(headers == [["1", "c"], []])
    }

    @Test("the consent to a table's first page lasts a minute, unless it ends or is withdrawn sooner")
    func pagedConsent() throws {
        let cases: [(seconds: Int, lifetime: UInt64, isWithdrawn: Bool, cursor: String, calls: Int)] = [
            (59, 99, false, "YQ", 0), (60, 99, false, "YQ", 1), (5, 5, false, "YQ", 1), (0, 99, true, "YQ", 1),
            (0, 99, false, "", 1),
        ]
        for (seconds, lifetime, isWithdrawn, cursor, calls) in cases {
            let node = Node.quiet {
                $0.namespaces[0].table = TableRules()
                $0.namespaces[0].hooks.subscribe = HookEndpoint(.subscribe, "u")
            }
            let (client, step) = (EdgePeer(node, token: "ann"), "{'id':2,'subscribe':{'channel':'t','type':1,'phase':2")
            var result = HookResult()
            result.end = node.loop.wall + lifetime * 1000
            client.say("\(step)}}")
            try node.answerHook(.success(result))
            node.run(seconds: seconds)
            if isWithdrawn { try node.call(.unsubscribe, #"{"user":"ann","channel":"t"}"#) }
            client.say("\(step),'cursor':'\(cursor)'}}")
            #expect(node.backend.calls.count == calls, "after \(seconds) s")
        }
    }

    @Test("a list of members ends with the subscription that allowed it, and connect cannot take a shared cursor")
    func sideDoors() {
        let node = Node.quiet {
            $0.namespaces[0].presence.answers = true
            $0.namespaces[0].sharedCursorRoles = ["worker"]
        }
        let (client, list) = (EdgePeer(node, "GET /connection/websocket"), "'subscribe':{'channel':'clients:$plan'")
        client.ask("'connect':{'token':'ann','subs':{'#ann':{'ack':{'cursor':'c','shared':true}}}}", "'#ann'")
        #expect(node.broker.consumers.isEmpty)
        client.ask("'subscribe':{'channel':'$plan','token':'plan'}", "'epoch'")
        client.ask("\(list),'type':2,'phase':2}", "'state'")
        client.ask("\(list),'type':2,'phase':1,'offset':1,'epoch':'7'}", "{'type':2}")
        client.ask("'unsubscribe':{'channel':'$plan'}", "'channel':'clients:$plan','unsubscribe':{'code':2500")
    }

    @Test("backends may only discard and retry dead letters in the nodes' rooms, and a limited key stays in its own")
    func ownRooms() {
        let node = Node.quiet { ($0.ownRooms, $0.deadLetterRooms) = ([RoomName("life")], [RoomName("$webhook:a")]) }
        node.edge.apiKeys.append(BackendKey(secret: Array("u".utf8), prefixes: [Array("u".utf8)]))
        let (dead, user, outside) = ("'channel':'$webhook:a','key':'k'", "'user':'ann'", "outside the prefixes")
        let calls: [(key: String, method: String, fields: String, answer: String)] = [
            ("key", "map_clear", "'channel':'life'", " 403 "), ("key", "map_publish", "\(dead),'data':1", " 403 "),
            ("key", "map_remove", "'channel':'life','key':'k'", " 403 "), ("key", "map_remove", dead, " 200 "),
            ("key", "webhook_retry", "'name':'a'", " 200 "), ("key", "webhook_retry", "'name':'b'", "'code':102"),
            ("u", "subscribe", "\(user),'channel':'a'", outside), ("u", "disconnect", user, outside),
            ("u", "unsubscribe", "\(user),'channel':'a'", outside), ("u", "subscribe", "\(user),'channel':'u'", ":108"),
        ]
        for (key, method, fields, answer) in calls {
            EdgePeer(node, "POST /api/\(method)", ["X-API-Key: \(key)"], body: "{\(fields)}").gets(answer)
        }
    }

    @Test("shared caches only keep reads that anyone would get, and not for long if a message expires")
    func caching() {
        let (node, read, hidden) = (Node.quiet(), "GET /streams/a", "Cache-Control: private, no-store")
        for header in ["Cookie: a=b", "Authorization: Basic eA==", "X-API-Key: key"] {
            EdgePeer(node, read, [header]).gets(hidden)
        }
        EdgePeer(.quiet { $0.tokens = nil }, "\(read)?user=ann").gets(hidden)
        EdgePeer(.quiet { $0.namespaces[0].isAudited = true }, read).gets(hidden)
        node.broker.rooms[0].log = [node.message("1", at: 1), node.message("2", at: 2, timeToLive: 9000)]
        EdgePeer(node, "\(read)?live=long-poll&offset=000000000000abc0_0000000000000001").gets("public, max-age=0,")
    }

    @Test("Pusher signatures cover the key, channel and member, and client events need a subscription and a rate")
    func pusherClients() throws {
        var settings = PusherApp.Settings(id: "1", key: "k", roomPrefix: "")
        settings.clientEventRate = RateLimit(perSecond: 1, burst: 1)
        let node = Node.quiet { $0.pusherApps = [PusherApp(settings, signer: GateSite.secrets)] }
        let tab = EdgePeer(node, "GET /app/k")
        func join(_ name: String, signing text: String, key: String = "k", _ more: String = "") throws -> String {
            let signature = try GateSite.secrets.signature(of: EdgePeer.bytes("0.0:\(text)"))
            return "'event':'pusher:subscribe','data':{'channel':'\(name)','auth':'\(key):\(signature)'\(more)}"
        }
        let (secret, member) = ("private-encrypted-a", ",'channel_data':{'user_id':7}")
        tab.ask(try join("private-a", signing: "private-a", key: "x"), "subscription_error")
        tab.ask(try join(secret, signing: "private-a"), "subscription_error")
        tab.ask(try join("presence-a", signing: "presence-a", member), "subscription_error")
        tab.ask("'event':'client-a','channel':'private-a'", "not subscribed")
        for name in ["a", secret, "private-a"] { tab.ask(try join(name, signing: name), "subscription_succeeded") }
        for name in ["a", secret] { tab.ask("'event':'client-a','channel':'\(name)'", "it needs a presence channel") }
        node.broker.nextOutcome = .limitReached
        for answer in ["limit reached", "rate is exceeded"] {
            tab.ask("'event':'client-a','channel':'private-a'", answer)
        }
        tab.say("{\(try join("presence-a", signing: "presence-a:{'user_id':7}", member))}", settles: false)
        // The owner confirms the subscription, but its list of members never arrives.
        node.edge.handle(node.broker.directives)
        node.broker.directives = []
        node.run(seconds: 19)
        #expect(node.broker.pauses == 1 && !tab.stream.isClosed)
        node.run(seconds: 2)
        tab.gets("'code':4100")
    }

    @Test("a Pusher batch needs its signed body, fails whole for one large event, and reports a failed publish")
    func pusherBatches() throws {
        let app = PusherApp(PusherApp.Settings(id: "1", key: "k", roomPrefix: ""), signer: GateSite.secrets)
        let node = Node.quiet { ($0.pusherApps, $0.namespaces[0].maxMessageSize) = ([app], 2) }
        node.broker.nextError = .noQuorum
        for (data, isSent, answer) in [("1", false, " 401 "), ("123", true, " 413 "), ("12", true, " 503 …1 of 2")] {
            let body = "{'batch':[{'name':'e','channel':'a','data':'1'},{'name':'e','channel':'a','data':'\(data)'}]}"
            let digest = String(decoding: GateSite.secrets.md5(of: EdgePeer.bytes(body)) ?? [], as: UTF8.self)
            let (path, query) = ("/apps/1/batch_events", "auth_key=k&auth_timestamp=1700000001&body_md5=\(digest)")
            let signature = try GateSite.secrets.signature(of: EdgePeer.bytes("POST\n\(path)\n\(query)"))
            EdgePeer(node, "POST \(path)?\(query)&auth_signature=\(signature)", body: isSent ? body : "").gets(answer)
        }
    }

    @Test("an outage of its refresh hook extends a subscription by a minute, and an answer without an expiry for ever")
    func extendedSubscription() throws {
        let node = Node.quiet {
            $0.namespaces[0].hooks.subscribe = HookEndpoint(.subscribe, "u")
            $0.namespaces[0].hooks.subRefresh = HookEndpoint(.subRefresh, "u")
        }
        let client = EdgePeer(node)
        var brief = HookResult()
        brief.end = node.loop.wall + 2000
        client.say("{'id':2,'subscribe':{'channel':'a'}}")
        try node.answerHook(.success(brief))
        node.run(seconds: 3)
        try node.answerHook(.failure(ConnectRefusal(.error(.internalError), because: "", isOutage: true)))
        node.run(seconds: 59)
        #expect(node.backend.calls.isEmpty)
        node.run(seconds: 2)
        try node.answerHook(.success(HookResult()))
        node.run(seconds: 120)
        #expect(node.backend.calls.isEmpty)
        node.publish("a", "7")
        client.gets("'data':7", without: "unsubscribe")
    }
}
