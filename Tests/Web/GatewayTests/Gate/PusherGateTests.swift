import Access
import ClientProtocol
import EventLoops
import Gateway
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// The rules that the `RoomGate` applies to Pusher clients.
@Suite(.serialized, .ownThread)
struct PusherGateTests {
    @Test("revoking any user that a client has in a presence channel closes it", arguments: [7, 8])
    func revocation(_ user: Int) async throws {
        let site = try await GateSite()
        let (tab, idle) = (try PusherTab(site), try PusherTab(site))
        try tab.join("presence-a", as: 7)
        try tab.join("presence-b", as: 8)
        await site.revoke("shop:\(user)")
        #expect(tab.next().contains("4009"))
        // Its signature may be older than the revocation.
        try idle.subscribe(to: "presence-a", as: user)
        #expect(idle.next().contains("4100"))
        try await Task.sleep(for: .milliseconds(2))
        try PusherTab(site).join("presence-a", as: user)
        await site.node.stop()
    }

    @Test("the HTTP API only takes a request with the app's key, and with the body that its signature covers")
    func signedBody() async throws {
        func digest(_ text: String) -> String {
            "&body_md5=" + String(decoding: GateSite.secrets.md5(of: Array(text.utf8)) ?? [], as: UTF8.self)
        }
        let site = try await GateSite()
        let body = #"{"name":"a","channel":"orders","data":"1"}"#
        let requests = [("k", ""), ("k", digest("{}")), ("other", digest(body)), ("k", digest(body))]
        var statuses: [Int] = []
        for (key, digest) in requests {
            let query = "auth_key=\(key)&auth_timestamp=\(WallClock.now() / 1000)\(digest)"
            let signature = try GateSite.secrets.signature(of: Array("POST\n/apps/1/events\n\(query)".utf8))
            statuses.append(try site.status("POST /apps/1/events?\(query)&auth_signature=\(signature)", body: body))
        }
        #expect(statuses == [401, 401, 401, 200])
        #expect(await site.stored(in: "shop:orders") == 1)
        await site.node.stop()
    }

    @Test("a user's channel needs a sign-in with that user's signature, after which the connection keeps its user")
    func signIn() async throws {
        let site = try await GateSite()
        let tab = try PusherTab(site)
        #expect(try tab.signIn(as: 7, signedFor: 8).contains("invalid signature"))
        try tab.subscribe(to: "#server-to-user-7")
        #expect(tab.next().contains("sign in as this user"))
        #expect(try tab.signIn(as: 7, signedFor: 7).contains("signin_success"))
        #expect(try tab.signIn(as: 8, signedFor: 8).contains("another user"))
        try tab.join("#server-to-user-7")
        await site.node.stop()
    }

    @Test("signing in does not lift the expiry of the login that has allowed a client's subscriptions")
    func signInAfterLogin() async throws {
        let site = try await GateSite(rules: { _ in }, { $0.hasAuthorizer = true })
        let tab = try PusherTab(site)
        try tab.subscribe(to: "orders")
        try await site.answerLogin(as: "ann", lasting: 3_600_000)
        #expect(tab.next().contains("subscription_succeeded"))
        #expect(try tab.signIn(as: 7, signedFor: 7).contains("signin_success"))
        let expiring = await site.node.onLoop { _, shard in
            shard.edge.sessions.all { $0.expiry.nextDeadline < .distantFuture }.count
        }
        withExtendedLifetime(tab) { #expect(expiring == 1) }
        await site.node.stop()
    }

    @Test("a client event is stored with its signed-in user, whom other clients do not learn")
    func storedSender() async throws {
        let app = PusherApp.Settings(id: "1", key: "k", roomPrefix: "$pusher:1:")
        let site = try await GateSite(rules: { _ in }, { $0.pusherApps = [PusherApp(app, signer: GateSite.secrets)] })
        let (known, guest) = (try PusherTab(site), try PusherTab(site))
        #expect(try known.signIn(as: 8, signedFor: 8).contains("signin_success"))
        for tab in [known, guest] { try tab.join("private-a") }
        let event = #"{"event":"client-say","channel":"private-a","data":1}"#
        for (writer, reader) in [(known, guest), (guest, known)] {
            writer.raw.say(event)
            #expect(reader.next() == event)
        }
        let log: [Publication] = await site.node.onLoop { broker, _ in
            broker.rooms[broker.index(of: RoomName("$pusher:1:private-a"))].log
        }
        let users: [ArraySlice<UInt8>?] = try log.map { try MessageBody(decoding: $0.body).sender?.user }
        let expected: [ArraySlice<UInt8>?] = [ArraySlice("$pusher:1:8".utf8), nil]
        #expect(users == expected)
        await site.node.stop()
    }

    @Test("an app with client_events = false takes none")
    func disabledClientEvents() async throws {
        var app = PusherApp.Settings(id: "1", key: "k", roomPrefix: "shop:")
        app.allowsClientEvents = false
        let site = try await GateSite(rules: { _ in }, { $0.pusherApps = [PusherApp(app, signer: GateSite.secrets)] })
        let tab = try PusherTab(site)
        try tab.join("private-a")
        tab.raw.say(#"{"event":"client-typing","channel":"private-a","data":1}"#)
        tab.raw.say(#"{"event":"pusher:ping"}"#)
        #expect(tab.next().contains("client_events = false"))
        await site.node.stop()
    }

    @Test("the user of a presence channel counts against limits per user")
    func limits() async throws {
        let site = try await GateSite(
            rules: { _ in },
            { $0.quota = ConnectionCounts(perAddress: 0, perUser: 1, proxies: []) }
        )
        let (first, second) = (try PusherTab(site), try PusherTab(site))
        try first.join("presence-a", as: 7)
        try second.subscribe(to: "presence-a", as: 7)
        #expect(second.next().contains("too many connections"))
        try first.join("presence-b", as: 7)
        await site.node.stop()
    }

    @Test("tags cannot make a client's message look like another user's or the backend's", arguments: ["ann", ""])
    func sender(_ user: String) async throws {
        let site = try await GateSite()
        let (tab, writer) = (try PusherTab(site), try site.sdk(user))
        try tab.join("orders")
        let cases = [
            (#""event":"client-chat","pusher_sender":"1.1","pusher_user":"boss""#, "client-chat"),
            (#""event":"Refund""#, "client-Refund"), (#""pusher_\u0075ser":"boss""#, "message"), ("", "message"),
        ]
        for (tags, name) in cases {
            writer.say(#"{"id":2,"publish":{"channel":"shop:orders","data":1,"tags":{\#(tags)}}}"#)
            let event = tab.next()
            #expect(event.contains(#""event":"\#(name)""#) && event.contains(#""user_id":"\#(user)""#), "\(event)")
        }
        let trigger = #"{"channel":"shop:orders","data":1,"tags":{"event":"Refund"}}"#
        #expect(try site.status("POST /api/publish", GateSite.apiKey, body: trigger) == 200)
        #expect(tab.next() == #"{"event":"Refund","channel":"orders","data":"1"}"#)
        await site.node.stop()
    }

    @Test(
        "a role that all apps of a room trust names events as a backend does, but poses as no other user",
        arguments: [("ann", true, "shipped"), ("bob", true, "client-shipped"), ("ann", false, "client-shipped")]
    )
    func trustedRoles(user: String, isTrustedByAll: Bool, name: String) async throws {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", roles: ["worker"])
        tokens.add("bob", user: "bob", roles: ["visitor"])
        var app = PusherApp.Settings(id: "1", key: "k", roomPrefix: "shop:")
        app.sharesRooms = true
        app.trustedRoles = ["worker"]
        let other = PusherApp.Settings(id: "2", key: "other", roomPrefix: isTrustedByAll ? "blog:" : "shop:")
        let apps: [PusherApp] = [app, other].map { PusherApp($0, signer: GateSite.secrets) }
        let site = try await GateSite(rules: { _ in }, { ($0.tokens, $0.pusherApps) = (tokens, apps) })
        let (tab, writer) = (try PusherTab(site), try site.sdk(user))
        try tab.join("orders")
        for tags in [#""event":"shipped""#, #""event":"shipped","pusher_sender":"1.1","pusher_user":"boss""#] {
            writer.say(#"{"id":2,"publish":{"channel":"shop:orders","data":1,"tags":{\#(tags)}}}"#)
            let event = tab.next()
            #expect(event.contains(#""event":"\#(name)""#) && event.contains(#""user_id":"\#(user)""#), "\(event)")
        }
        await site.node.stop()
    }

    @Test("the connect hook decides once on the unsigned channels of shared rooms, and not on signed ones")
    func refusedLogin() async throws {
        let site = try await GateSite(rules: { _ in }, { $0.hasAuthorizer = true })
        let tab = try PusherTab(site)
        try tab.join("private-a")
        for channel in ["orders", "news"] { try tab.subscribe(to: channel) }
        try await site.answerLogin { .failure(ConnectRefusal(.disconnect(.permissionDenied), because: "")) }
        try tab.subscribe(to: "orders")
        for _ in 0..<3 { #expect(tab.next().contains("subscription_error")) }
        try tab.join("private-b")
        await site.node.stop()
    }

    @Test("a client has the permissions of the user whom the connect hook names, and is revoked with that user")
    func acceptedLogin() async throws {
        let site = try await GateSite(rules: { $0.anonymousSubscribe = false }, { $0.hasAuthorizer = true })
        let tab = try PusherTab(site)
        try tab.subscribe(to: "orders")
        try await site.answerLogin(as: "ann")
        #expect(tab.next().contains("subscription_succeeded"))
        await site.revoke("ann")
        #expect(tab.next().contains("4009"))
        await site.node.stop()
    }

    @Test("a token in the handshake that is not ours leaves the client a guest", arguments: [true, false])
    func foreignToken(admitsGuests: Bool) async throws {
        let site = try await GateSite(rules: { $0.anonymousSubscribe = admitsGuests }, { _ in })
        let tab = try PusherTab(site, headers: GateSite.bearer("a.b.c"))
        try tab.subscribe(to: "orders")
        #expect(tab.next().contains(admitsGuests ? "subscription_succeeded" : "403"))
        await site.node.stop()
    }

    @Test("a guest gets no unsigned channel of shared rooms if tokens are needed at the upgrade")
    func tokenAtUpgrade() async throws {
        let site = try await GateSite(rules: { _ in }, { $0.needsTokenAtUpgrade = true })
        let tab = try PusherTab(site)
        try tab.subscribe(to: "orders")
        #expect(tab.next().contains("a token is needed"))
        await site.node.stop()
    }

    @Test("a subscription above rooms_per_connection gets 429, and can be repeated later")
    func roomLimit() async throws {
        let site = try await GateSite(rules: { _ in }, { $0.roomsPerConnection = 1 })
        let tab = try PusherTab(site)
        try tab.join("private-a")
        try tab.subscribe(to: "private-b")
        #expect(tab.next().contains("429"))
        #expect(await site.node.metrics.refused(PolicyRefusal.roomLimit) == 1)
        tab.raw.say(#"{"event":"pusher:unsubscribe","data":{"channel":"private-a"}}"#)
        try tab.join("private-b")
        await site.node.stop()
    }

    @Test("a client event gets the publish hook's tags, but keeps its name and sender")
    func hookTags() {
        let event = PusherEvent(name: Array("client-a".utf8), excluding: Array("1.1".utf8), isFromClient: true)
        let tags = event.tags(adding: Array(#"{"event":"b","pusher_user":"boss","lang":"en"}"#.utf8)[...])
        #expect(String(decoding: tags, as: UTF8.self) == #"{"event":"client-a","pusher_sender":"1.1","lang":"en"}"#)
    }
}
