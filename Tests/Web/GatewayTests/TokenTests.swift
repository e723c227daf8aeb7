import Access
import Gateway
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

/// Fake tokens that are looked up by name and have no signatures.
struct NamedTokens: TokenVerifier {
    var claims: [String: TokenClaims] = [:]

    /// - Parameter end: seconds since 1970.
    mutating func add(
        _ name: String,
        user: String = "",
        roles: [String] = [],
        rooms: [String] = [],
        for subscription: String? = nil,
        end: Timestamp? = nil,
        issued: Timestamp? = nil,
        info: String = ""
    ) {
        var made = TokenClaims()
        made.user = Array(user.utf8)
        made.roles = roles
        made.rooms = rooms.map { RoomName($0) }
        made.subscription = subscription.map { RoomName($0) }
        made.end = end.map { $0 * 1000 }
        made.issued = issued
        made.info = Array(info.utf8)
        claims[name] = made
    }

    func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims {
        // "name@id" is the token, but only for the connection with this id.
        let parts = String(decoding: token, as: UTF8.self).split(separator: "@")
        guard var claims = claims[String(parts.first ?? "")] else { throw TokenRefusal(.signature, "unknown") }
        if parts.count == 2 { claims.connection = Array(parts[1].utf8) }
        if let end = claims.end, end <= time { throw TokenRefusal(.expired, "expired") }
        return claims
    }
}

@Suite(.serialized, .ownThread)
struct TokenTests {
    private static let tokens: NamedTokens = {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", roles: ["editor"], rooms: ["$board", "offers"])
        tokens.add("ann2", user: "ann")
        tokens.add("bob", user: "bob", end: 4_000_000_000)
        tokens.add("old", user: "ann", end: 1)
        tokens.add("ann-plan", user: "ann", for: "$plan", end: 4_000_000_000)
        tokens.add("bob-plan", user: "bob", for: "$plan")
        return tokens
    }()

    private func start(_ change: (inout GatewayConfiguration) -> Void = { _ in }) async throws -> TestNode {
        try await TestNode.start { configuration in
            var edited = GatewayNamespace(prefix: Array("edited:".utf8))
            edited.subscribeRoles = ["editor"]
            edited.publishRoles = ["editor"]
            configuration.namespaces = [edited]
            configuration.tokens = TokenTests.tokens
            change(&configuration)
        }
    }

    private func connect(_ node: TestNode, token: String, query: String = "") throws -> (RawClient, String) {
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/connection/websocket" + query) == 101)
        client.say(#"{"id":1,"connect":{"token":"\#(token)"}}"#)
        return (client, client.text() ?? "")
    }

    private func subscribe(_ client: RawClient, _ room: String, id: Int, token: String = "") -> String {
        client.ask(#"{"id":\#(id),"subscribe":{"channel":"\#(room)","token":"\#(token)"}}"#, id: id)
    }

    private func isRefused(_ reply: String, code: Int = 103) -> Bool { reply.contains(#""error":{"code":\#(code),"#) }

    @Test("the token identifies the client, and a user name in the URL is ignored")
    func identity() async throws {
        let node = try await start()
        let (ann, reply) = try connect(node, token: "ann", query: "?user=bob")
        #expect(reply.contains("\"#ann\"") && reply.contains("\"$board\"") && !reply.contains("#bob"), "\(reply)")
        #expect(!reply.contains("expires"))
        #expect(subscribe(ann, "edited:1", id: 2).contains("\"subscribe\":{"))
        #expect(subscribe(ann, "dm#bob,ann", id: 3).contains("\"subscribe\":{"))
        #expect(isRefused(subscribe(ann, "dm#bob,carl", id: 4)) && isRefused(subscribe(ann, "#bob", id: 5)))
        #expect(isRefused(subscribe(ann, "$plan", id: 6)))
        #expect(isRefused(ann.ask(##"{"id":7,"publish":{"channel":"#bob","data":1}}"##, id: 7)))

        let (nobody, other) = try connect(node, token: "", query: "?user=bob")
        #expect(!other.contains("#bob") && isRefused(subscribe(nobody, "#bob", id: 2)))
        #expect(isRefused(subscribe(nobody, "edited:1", id: 3)) && isRefused(subscribe(nobody, "dm#bob,ann", id: 4)))
        let (bob, third) = try connect(node, token: "bob")
        #expect(third.contains("\"expires\":true,\"ttl\":") && isRefused(subscribe(bob, "edited:1", id: 2)))
        #expect(await node.metrics.tokensAccepted == 2)
        let metrics = await node.metrics
        #expect(metrics.refused(.privateRoom) == 1 && metrics.refused(.personalRoom) == 5)
        await node.stop()
    }

    @Test("an expired token is distinguished from an invalid one, which closes the connection")
    func refused() async throws {
        let node = try await start { $0.allowsAnonymous = false }
        let (expired, reply) = try connect(node, token: "old")
        #expect(isRefused(reply, code: 109))
        expired.say(#"{"id":2,"connect":{"token":"ann"}}"#)
        #expect(expired.text()?.contains("\"client\":") == true, "the same connection may bring a new one")
        for token in ["forged", "", "ann-plan"] {
            let (client, reply) = try connect(node, token: token)
            #expect(isRefused(reply, code: 101) && client.frame() == .close(3500), "\(reply)")
        }
        #expect(await node.metrics.refused(TokenRefusal.Reason.expired) == 1)
        #expect(await node.metrics.refused(TokenRefusal.Reason.signature) == 1)
        #expect(await node.metrics.refused(TokenRefusal.Reason.mismatch) == 1, "a token for a subscription")
        await node.stop()
    }

    @Test("an upgrade can carry the token in four ways, and is refused without a valid one if that is required")
    func upgrade() async throws {
        let node = try await start {
            $0.needsTokenAtUpgrade = true
            $0.tokenCookie = Array("session".utf8)
        }
        let places = [
            ("?token=ann", ""), ("", "Authorization: Bearer ann\r\n"), ("", "Cookie: a=b; session=ann; c=d\r\n"),
            ("", "Sec-WebSocket-Protocol: token.ann\r\n"),
        ]
        for (query, headers) in places {
            for path in ["/ws", "/connection/websocket"] {
                let client = try RawClient(port: node.port)
                #expect(client.upgrade(path + query, headers: headers) == 101, "\(path) \(query) \(headers)")
                if path == "/ws" {
                    client.say(#"{"type":"join","room":"edited:1","id":1}"#)
                } else {
                    client.say(#"{"id":1,"connect":{}}"#)
                }
                let reply = client.text() ?? ""
                #expect(reply.contains("#ann") || reply.contains("edited:1") && !reply.contains("error"), "\(reply)")
            }
        }
        for (query, headers) in [("", ""), ("?token=forged", ""), ("?token=old", ""), ("", "Cookie: session=\r\n")] {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket" + query, headers: headers) == 401)
        }
        #expect(await node.metrics.sessionsTotal == 8)
        await node.stop()
    }

    @Test("a page with an expired cookie can reconnect, and is not treated as anonymous")
    func outdatedCookie() async throws {
        let node = try await start { $0.tokenCookie = Array("session".utf8) }
        for (token, isIn) in [("", false), (#""token":"ann""#, true)] {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket", headers: "Cookie: session=old\r\n") == 101)
            client.say(#"{"id":1,"connect":{\#(token)}}"#)
            if isIn {
                #expect(client.text()?.contains("#ann") == true)
            } else {
                #expect(client.frame() == .close(3005))
            }
        }
        await node.stop()
    }

    @Test("on /ws, a client with a token publishes as its own user")
    func speaker() async throws {
        let node = try await start { $0.broadcastRoom = "" }
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/ws?token=ann2&room=lobby") == 101)
        client.say(#"{"content":"hello","user":"bob","room":"lobby"}"#)
        while let text = client.text() {
            guard text.contains("hello") else { continue }
            #expect(text.contains(#""user":"ann""#), "\(text)")
            break
        }
        await node.stop()
    }

    @Test("on /ws, a client joins the room that it names, even if its token names it, too")
    func sameRoom() async throws {
        let node = try await start { $0.broadcastRoom = "" }
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/ws?token=ann&room=offers") == 101)
        #expect(client.text() == #"{"type":"joined","room":"offers"}"#)
        client.say(#"{"type":"join","room":"$board","id":1}"#)
        #expect(client.text() == #"{"type":"joined","room":"$board"}"#)
        #expect(client.text()?.hasPrefix(#"{"type":"ack","id":1"#) == true)
        client.say(#"{"type":"join","room":"$board","id":2}"#)
        #expect(client.text()?.contains(#""code":105"#) == true)
        for room in ["$board", "offers"] {
            await node.publish(room, #"{"to":"\#(room)"}"#)
            #expect(client.text()?.contains(room) == true, "once")
        }
        client.say(#"{"type":"ping"}"#)
        #expect(client.text() == #"{"type":"pong"}"#)
        await node.stop()
    }

    @Test("a subscription token that is bound to a connection is refused on any other")
    func otherConnection() async throws {
        let node = try await start()
        let (ann, reply) = try connect(node, token: "ann2")
        let mark = try #require(reply.range(of: #""client":""#))
        let id = String(reply[mark.upperBound...].prefix { $0 != "\"" })
        // SDKs reuse their token after a brief network outage. This error makes them fetch a new one.
        #expect(isRefused(subscribe(ann, "$plan", id: 2, token: "ann-plan@another"), code: 109))
        #expect(subscribe(ann, "$plan", id: 3, token: "ann-plan@\(id)").contains("\"subscribe\":{"))
        #expect(
            isRefused(ann.ask(#"{"id":4,"sub_refresh":{"channel":"$plan","token":"ann-plan@x"}}"#, id: 4), code: 109)
        )
        await node.stop()
    }

    /// A verifier whose keys have not been fetched yet.
    private struct LateKeys: TokenVerifier {
        func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims {
            if token.elementsEqual("known".utf8) { return TokenClaims() }
            throw TokenRefusal(.key, "there is no key", remedy: .retryLater)
        }
    }

    @Test("a token whose key may yet be fetched is a temporary error, so that SDKs keep it and try again")
    func lateKeys() async throws {
        let node = try await start { $0.tokens = LateKeys() }
        let (_, reply) = try connect(node, token: "new")
        #expect(isRefused(reply, code: 100) && reply.contains(#""temporary":true"#))
        let (client, _) = try connect(node, token: "known")
        let refusal = subscribe(client, "a", id: 2, token: "new")
        #expect(isRefused(refusal, code: 100) && refusal.contains(#""temporary":true"#))
        let late = client.ask(#"{"id":3,"refresh":{"token":"new"}}"#, id: 3)
        #expect(isRefused(late, code: 100), "it keeps the connection")
        await node.stop()
    }

    @Test("a client that refreshes its token leaves the rooms that the new one does not allow, or no longer names")
    func refresh() async throws {
        let node = try await start()
        let (ann, _) = try connect(node, token: "ann")
        _ = subscribe(ann, "edited:1", id: 2)
        _ = subscribe(ann, "dm#ann", id: 3)
        ann.say(#"{"id":4,"refresh":{"token":"ann2"}}"#)
        let replies = (0..<4).map { _ in ann.text() ?? "" }
        #expect(replies[0].contains(#"{"push":{"channel":"$board","unsubscribe":{"code":2000,"#), "\(replies)")
        #expect(replies[1].contains(#"{"push":{"channel":"edited:1","unsubscribe":{"code":2000,"#), "\(replies)")
        #expect(replies[2].contains(#""id":4,"refresh":{"#), "\(replies)")
        #expect(replies[3].contains(#"{"push":{"channel":"offers","unsubscribe":{"code":2000,"#), "\(replies)")
        ann.say(#"{"id":5,"refresh":{"token":"bob"}}"#)
        #expect(ann.frame() == .close(3500), "another user's")
        await node.stop()
    }

    @Test("a subscription token opens one room to one user")
    func subscription() async throws {
        let node = try await start()
        let (ann, _) = try connect(node, token: "ann2")
        #expect(
            isRefused(subscribe(ann, "$plan", id: 2)) && isRefused(subscribe(ann, "$plan", id: 3, token: "bob-plan"))
        )
        #expect(isRefused(subscribe(ann, "$other", id: 4, token: "ann-plan")))
        #expect(isRefused(subscribe(ann, "$plan", id: 5, token: "old"), code: 109))
        let reply = subscribe(ann, "$plan", id: 6, token: "ann-plan")
        #expect(reply.contains("\"expires\":true,\"ttl\":"), "\(reply)")
        let renewed = ann.ask(#"{"id":7,"sub_refresh":{"channel":"$plan","token":"ann-plan"}}"#, id: 7)
        #expect(renewed.contains(#""sub_refresh":{"expires":true,"ttl":"#), "\(renewed)")
        #expect(ann.ask(#"{"id":9,"history":{"channel":"$plan","limit":1}}"#, id: 9).contains("\"history\":{"))
        #expect(isRefused(ann.ask(#"{"id":10,"publish":{"channel":"$plan","data":1}}"#, id: 10)))
        let wrong = ann.ask(#"{"id":8,"sub_refresh":{"channel":"$plan","token":"bob-plan"}}"#, id: 8)
        #expect(isRefused(wrong))
        await node.stop()
    }
}
