import Access
import ClientProtocol
import EventLoops
import Gateway
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// The rules that the `RoomGate` applies to HTTP clients.
@Suite(.serialized, .ownThread)
struct GateTests {
    static let reads = ["GET /sse?room=a", "GET /streams/a?live=sse", "GET /streams/a?live=long-poll"]
    private let ann = GateSite.bearer("ann")

    private func hookedSite(_ change: (inout GatewayConfiguration) -> Void = { _ in }) async throws -> GateSite {
        try await GateSite(
            rules: {
                $0.hooks.subscribe = HookEndpoint(.subscribe, "u")
                $0.hooks.publish = HookEndpoint(.publish, "u")
            },
            change
        )
    }

    // MARK: While a hook decides

    @Test(
        "a revocation reaches a request that waits for a hook",
        arguments: GateTests.reads + ["POST /streams/a"],
        [false, true]
    )
    func revocation(_ line: String, _ isPostdated: Bool) async throws {
        let site = try await hookedSite()
        let body = line.hasPrefix("POST") ? "1" : ""
        let client = try site.request(line, GateSite.bearer(isPostdated ? "postdated" : "ann"), body: body)
        try await site.waitForHook()
        #expect(await site.revoke("ann") == (isPostdated ? [GateSite.postdated] : []))
        try await site.answerHook()
        #expect(client.response().status == 401)
        #expect(await site.stored(in: "a") == 0)
        #expect(!site.audited.contains { $0.hasSuffix("allowed") })
        await site.node.stop()
    }

    @Test("a revocation ends a long poll whose token is postdated")
    func postdatedReader() async throws {
        let site = try await GateSite()
        let client = try site.request("GET /streams/a?live=long-poll", GateSite.bearer("postdated"))
        #expect(await site.node.eventually { _, shard in !shard.edge.streams.readers.isEmpty })
        #expect(await site.revoke("ann") == [GateSite.postdated])
        #expect(client.response().status == 403)
        await site.node.stop()
    }

    @Test("a backend's disconnect reaches a request that waits for a hook", arguments: GateTests.reads)
    func disconnect(_ line: String) async throws {
        let site = try await hookedSite()
        let client = try site.request(line, ann)
        try await site.waitForHook()
        let body = Array(#"{"user":"ann"}"#.utf8)[...]
        let call = try #require(try SessionCall(.disconnect, body))
        #expect(await site.node.onLoop { _, shard in shard.edge.execute(call).report.matched } == 1)
        try await site.answerHook()
        #expect(client.response().status == 403)
        await site.node.stop()
    }

    @Test("credentials that expire while a hook decides are refused", arguments: GateTests.reads + ["POST /streams/a"])
    func expiry(_ line: String) async throws {
        let site = try await hookedSite { $0.hasAuthorizer = true }
        var wasAsked = false
        // On a busy machine, short credentials can expire before the hook is asked, which would test nothing.
        for lifetime: Timestamp in [500, 4000, 16_000] where !wasAsked {
            let client = try site.request(line, body: line.hasPrefix("POST") ? "1" : "")
            try await site.answerLogin(as: "ann", lasting: lifetime)
            let end = WallClock.now() + lifetime
            try #require(try await eventually { WallClock.now() > end })
            wasAsked = await site.isHookAsked()
            if wasAsked { try await site.answerHook() }
            #expect(client.response().status == 401)
        }
        #expect(wasAsked)
        await site.node.stop()
    }

    @Test(
        "a hook's consent is not enough if a new token has dropped the client's role meanwhile",
        arguments: ["subscribe", "publish"]
    )
    func droppedRole(_ command: String) async throws {
        var tokens = NamedTokens()
        tokens.add("editor", user: "ann", roles: ["editor"])
        tokens.add("ann", user: "ann")
        let site = try await hookedSite {
            $0.tokens = tokens
            $0.namespaces[0].subscribeRoles = ["editor"]
            $0.namespaces[0].publishRoles = ["editor"]
        }
        let client = try site.sdk("editor")
        client.say(#"{"id":2,"\#(command)":{"channel":"a","data":{}}}"#)
        try await site.waitForHook()
        _ = client.ask(#"{"id":3,"refresh":{"token":"ann"}}"#, id: 3)
        try await site.answerHook()
        let reply = client.text() ?? ""
        #expect(reply.hasPrefix(#"{"id":2,"error":{"code":103,"#))
        await site.node.stop()
    }

    @Test("a hook's disconnect is temporary for HTTP clients if SDKs would reconnect", arguments: GateTests.reads)
    func hookDisconnects(_ line: String) async throws {
        let site = try await hookedSite()
        for (code, status) in [(UInt16(4000), 503), (4500, 403)] {
            let client = try site.request(line, ann)
            try await site.answerHook(
                .failure(ConnectRefusal(.disconnect(Disconnect(code: code, reason: "")), because: ""))
            )
            #expect(client.response().status == status)
        }
        await site.node.stop()
    }

    // MARK: Logins

    @Test("the connect hook cannot admit a client until a time that has passed")
    func pastLogin() async throws {
        let site = try await GateSite(rules: { _ in }, { $0.hasAuthorizer = true })
        let client = try site.request("GET /sse?room=a")
        try await site.answerLogin(as: "ann", lasting: 0)
        #expect(client.response().status == 403)
        await site.node.stop()
    }

    @Test("the connect hook cannot admit a guest to a node that takes none")
    func guestLogin() async throws {
        let site = try await GateSite(rules: { _ in }, { ($0.hasAuthorizer, $0.allowsAnonymous) = (true, false) })
        let client = try site.request("GET /sse?room=a")
        try await site.answerLogin {
            var claims = TokenClaims()
            claims.isGuest = true
            return .success(claims)
        }
        #expect(client.response().status == 403)
        await site.node.stop()
    }

    @Test(
        "the connect hook decides on a bearer token that is not ours, if it gets the header",
        arguments: [true, false]
    )
    func foreignToken(_ isForwarded: Bool) async throws {
        let site = try await GateSite(
            rules: { _ in },
            {
                ($0.hasAuthorizer, $0.forwardedHeaders) = (
                    true, ForwardedHeaders(passed: isForwarded ? ["Authorization"] : [])
                )
            }
        )
        let client = try site.request("GET /streams/a", GateSite.bearer("12|laravel"))
        if isForwarded { try await site.answerLogin(as: "bob") }
        #expect(client.response().status == (isForwarded ? 200 : 401))
        await site.revoke("ann")
        for own in ["old", "ann"] { #expect(try site.status("GET /streams/a", GateSite.bearer(own)) == 401) }
        await site.node.stop()
    }

    // MARK: Rates

    @Test("clients that share a proxy's connection have their own publish_rate")
    func sharedConnection() async throws {
        let site = try await GateSite(
            rules: { ($0.publishRate, $0.publishBurst) = (1, 200) },
            { $0.trustedProxies = [IPNetwork("127.0.0.0/8")].compactMap { $0 } }
        )
        let proxy = try RawClient(port: site.node.port)
        let batch = "\(Array(0..<200))"
        let clients = [ann, GateSite.bearer("bob"), "X-Forwarded-For: 192.0.2.1\r\n", "X-Forwarded-For: 192.0.2.2\r\n"]
        for status in [204, 429] {
            for client in clients {
                #expect(try site.status("POST /streams/a", client, body: batch, over: proxy) == status)
            }
        }
        await site.node.stop()
    }

    @Test("a batch that no retry could get past a limit gets 413, and uses nothing up", arguments: [true, false])
    func largeBatch(_ isPerUser: Bool) async throws {
        let site = try await GateSite(
            rules: { _ in },
            {
                $0.publishQuota = isPerUser ? UserRates(perSecond: 20) : nil
                $0.addressQuota = isPerUser ? nil : AddressRates(upgrades: 0, publishes: 20, proxies: [])
            }
        )
        #expect(try site.status("POST /streams/a", ann, body: "\(Array(0..<21))") == 413)
        #expect(site.audited.isEmpty)
        #expect(try site.status("POST /streams/a", ann, body: "\(Array(0..<20))") == 204)
        await site.node.stop()
    }

    // MARK: Streams

    @Test("protect_streams leaves to backends what makes others' appends fail", arguments: [true, false])
    func protection(_ isProtected: Bool) async throws {
        let site = try await GateSite(rules: { _ in }, { $0.protectsStreams = isProtected })
        let writes = [
            ("POST", "Stream-Closed: true\r\n"), ("POST", "Stream-Seq: zzzz\r\n"), ("DELETE", ""),
            ("PUT", "Content-Type: text/plain\r\n"), ("PUT", "Stream-TTL: 1\r\n"),
        ]
        for (method, header) in writes {
            let isRefused = try site.status("\(method) /streams/a", ann + header, body: "1") == 403
            #expect(isRefused == isProtected)
            #expect(try site.status("\(method) /streams/a", GateSite.apiKey + header, body: "1") != 403)
        }
        #expect(await site.node.onLoop { broker, _ in broker.operations.count } == (isProtected ? 5 : 10))
        #expect(try site.status("POST /streams/a", ann, body: "1") == 204)
        await site.node.stop()
    }

    @Test("a batch that grows too large with the sender of each message is refused as a whole")
    func expandedBatch() async throws {
        let site = try await GateSite(rules: { _ in }, { $0.httpBody = 1000 })
        let statuses = try [100, 10].map { try site.status("POST /streams/a", ann, body: "\(Array(0..<$0))") }
        #expect(statuses == [413, 204])
        #expect(await site.stored(in: "a") == 10)
        await site.node.stop()
    }

    @Test("a stream leaves out messages that are past their time to live")
    func staleMessages() async throws {
        let site = try await GateSite()
        await site.node.onLoop { broker, _ in broker.publishTimestampShift = 10_000 }
        await site.node.publish("a", "1", timeToLive: 1000)
        await site.node.publish("a", "2", timeToLive: 3_600_000)
        let body = try site.request("GET /streams/a").response().body
        #expect(body == "[2]")
        await site.node.stop()
    }

    @Test("a polyfill's lastEventId wins over the position in the original URL")
    func polyfill() async throws {
        let site = try await GateSite()
        let first = try StreamClient(site.node, "/sse?room=a&lastEventId=null")
        await site.node.publish("a", "1")
        #expect(first.payload() == "1")
        await site.node.publish("a", "2")
        #expect(try StreamClient(site.node, "/sse?room=a&last_event_id=0&lastEventId=\(first.lastID)").payload() == "2")
        let reader = try StreamClient(site.node, "/streams/a?live=sse&offset=-1&lastEventId=\(first.lastID)")
        let page = reader.read(upTo: "control")
        #expect(page.contains("[2]"), "\(page)")
        await site.node.stop()
    }

    // MARK: Audit and senders

    @Test("calls about scheduled messages are audited")
    func scheduling() async throws {
        let site = try await GateSite()
        #expect(try site.status("POST /api/scheduled", GateSite.apiKey, body: #"{"channel":"a"}"#) == 200)
        #expect(
            try site.status("POST /api/unschedule", GateSite.apiKey, body: #"{"channel":"a","schedule_id":"x"}"#) == 200
        )
        #expect(site.audited == ["read a allowed", "publish a allowed"])
        await site.node.stop()
    }

    @Test("a publish whose client leaves while the hook decides is not audited as allowed")
    func abandoned() async throws {
        let site = try await hookedSite()
        let client = try site.sdk("ann")
        client.say(#"{"id":2,"publish":{"channel":"a","data":1}}"#)
        try await site.waitForHook()
        await site.revoke("ann")
        try await site.answerHook()
        #expect(await site.stored(in: "a") == 0)
        #expect(!site.audited.contains("publish a allowed"))
        await site.node.stop()
    }

    @Test("SDKs get the sender of a message from /ws, and clients of /ws the same bytes as without it")
    func plainSender() async throws {
        let site = try await GateSite(rules: { _ in }, { $0.broadcastRoom = "all" })
        let reader = try site.sdk("bob")
        let writer = try RawClient(port: site.node.port)
        _ = reader.ask(#"{"id":2,"subscribe":{"channel":"a"}}"#, id: 2)
        #expect(writer.upgrade("/ws?room=a", headers: ann) == 101)
        #expect(writer.text()?.contains("joined") == true)
        for room in [#","room":"a""#, ""] {
            writer.say(#"{"type":"message","content":1,"user":"boss"\#(room)}"#)
            #expect(writer.text() == #"{"type":"message","content":1,"user":"ann"\#(room)}"#)
        }
        #expect(reader.text()?.contains(#""info":{"user":"ann""#) == true)
        await site.node.stop()
    }
}
