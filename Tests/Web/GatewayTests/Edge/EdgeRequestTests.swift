import Access
import ClientProtocol
import Gateway
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

/// HTTP requests and upgrades, without sockets.
@Suite struct EdgeRequestTests {
    private typealias Node = SessionTests.Node
    private let app = PusherApp(PusherApp.Settings(id: "1", key: "k", roomPrefix: "p:"), signer: GateSite.secrets)
    private let withKey = ["X-API-Key: key"]

    @Test("a request with invalid parameters is refused with the reason")
    func parameters() {
        let node = Node.quiet { ($0.tokens, $0.roomNameBytes, $0.maxSize, $0.pusherApps) = (nil, 3, 4, [app]) }
        let answers = [
            "/ws?user=ab&room=abc": " 101 ", "/ws?user=abc": " 400 …user must", "/ws?room=abcd": " 400 …room must",
            "/ws?user=a&user=b": " 400 ", "/ws?room=a&room=b": " 400 ", "/sse": "room is missing",
            "/connection/sse": "cf_connect must be", "/connection/sse?cf_connect=1234": "may only hold",
            "/connection/sse?cf_connect=12345": " 413 ", "/streams/abcd": " 400 ", "/apps/2/channels": " 404 ",
            "/app/x": "'code':4001", "/app/k?protocol=x": "'code':4006", "/app/k?protocol=4": "'code':4007",
            "/app/k?protocol=8": "'code':4007", "/app/k?protocol=5": "connection_established",
        ]
        for (target, answer) in answers { EdgePeer(node, "GET \(target)").gets(answer) }
        EdgePeer(.quiet { ($0.tokens, $0.allowsAnonymous) = (nil, false) }, "GET /connection/websocket").gets(" 401 ")
    }

    @Test("a stale or foreign cookie does not keep a trusted proxy from naming the user")
    func cookies() {
        let proxies = [IPNetwork("10.0.0.0/8")].compactMap { $0 }
        let node = Node.quiet { ($0.userHeader, $0.tokenCookie, $0.trustedProxies) = ("x-user", [0x73], proxies) }
        for (token, answer) in ["ann": "#ann", "old": "#bob", "forged": "#bob", "plan": " 401 "] {
            EdgePeer(node, "GET /sse", ["Cookie: s=\(token)", "X-User: bob"]).gets(answer)
        }
    }

    @Test("a body that has arrived with its head is invited if the client asks, and closes the connection if unread")
    func shortBodies() {
        let (node, body) = (Node.quiet(), "{'channel':'a','data':1}")
        let invited = EdgePeer(node, "POST /api/publish", withKey + ["Expect: 100-continue"], body: body)
        invited.gets(" 100 Continue… 200 OK…'offset':1", without: "Connection: close")
        EdgePeer(node, "OPTIONS /ws", body: body).gets(" 204 …Connection: close")
    }

    @Test("browsers revalidate files, and only listed pages may send cookies")
    func files() {
        let file = StaticFile(path: "/f", type: "text/plain", body: Array("123456789".utf8))
        let (open, origin) = (Node.quiet { $0.files = [file] }, ["Origin: null"])
        EdgePeer(open, "GET /f", origin).gets("Allow-Origin: null…no-cache…nosniff…123456789", without: "Credentials")
        EdgePeer(open, "GET /f", ["If-None-Match: W/'e3069283'"]).gets(" 304 …Vary: Origin")
        EdgePeer(.quiet { $0.origins = OriginPatterns(["null"]) }, "OPTIONS /ws", origin).gets("Credentials: true")
    }

    @Test("a crowded node sends away the clients that cannot follow a redirect, and a full one only answers so many")
    func crowding() {
        let node = Node.quiet { ($0.redirectAbove, $0.pusherApps) = (1, [app]) }
        node.edge.redirectTargets = RedirectTargets([.init(name: "n2", address: "n2:8000", free: 1)])
        for (target, answer) in ["/app/k": "'code':4100", "/sse?room=a": " 503 ", "/connection/sse": " 503 "] {
            EdgePeer(node, "GET \(target)").gets(answer)
        }
        let full = Node.quiet()
        full.broker.maxSessions = 0
        EdgePeer(full, "GET /ws").gets(" 503 …Retry-After")
        EdgePeer(full, "POST /api/info", withKey, body: "{}").gets(" 503 ")
        let accepted = (0..<258).map { full.edge.accept(full.stream, isShort: true, isLast: $0 == 0) != nil }
        #expect(accepted.indices.filter { !accepted[$0] } == [0, 257] && full.edge.metrics.refusedByStatus[503] == 4)
    }

    @Test("a backed-up node has 16 KiB of a broadcast in flight, and the end of a drain counts the call as cut off")
    func window() {
        let (node, rooms) = (Node.quiet(), (0..<100).map { "\($0)" })
        node.broker.isSilent = true
        node.broker.isBackedUp = true
        _ = EdgePeer(node, "POST /api/broadcast", withKey, body: "{'channels':\(rooms),'data':1}")
        #expect([node.broker.silenced.count, node.edge.cut(), node.broker.openSessions] == [32, 1, 0])
    }

    @Test("the server API reads tables in pages, names each reply of a batch, and keeps a key to its prefixes")
    func serverAPI() {
        var table = GatewayNamespace(prefix: Array("t".utf8))
        table.table = TableRules()
        let node = Node.quiet { $0.namespaces = [table] }
        node.edge.apiKeys.append(BackendKey(secret: Array("u".utf8), prefixes: [Array("u".utf8)]))
        let methods = ["map_read_state", "map_stats", "map_clear", "scheduled", "history_remove"]
        let commands = methods.map { "{'\($0)':{'channel':'t'}}" }.joined(separator: ",")
        let calls: [(method: String, fields: String, answer: String)] = [
            ("map_publish", "'channel':'t','key':'a','data':1", "'offset':1"),
            ("map_publish", "'channel':'t','key':'b','data':2", "'offset':2"),
            ("map_publish", "'channel':'t','key':'b','data':3,'version':1", "'code':108"),
            ("map_read_state", "'channel':'t','limit':1", "'key':'a'…'cursor':'YQ'"),
            ("map_read_state", "'channel':'t','cursor':'YQ','revision_epoch':'abc0'", "[{'data':2,'key':'b'"),
            ("map_read_state", "'channel':'t','revision_epoch':'ff'", "'code':112"),
            ("map_stats", "'channel':'a'", "needs keyed = true"), ("report", "'channel':'a'", "needs report = true"),
            ("batch", "'commands':[\(commands)]", methods.map { "{'\($0)':{" }.joined(separator: "…")),
        ]
        for call in calls {
            EdgePeer(node, "POST /api/\(call.method)", withKey, body: "{\(call.fields)}").gets(call.answer)
        }
        EdgePeer(node, "POST /api/map_stats", ["X-API-Key: u"], body: "{'channel':'t'}").gets("outside the prefixes")
        EdgePeer(node, "GET /streams/a", ["X-API-Key: u"]).gets(" 403 ")
        let cbor = withKey + ["Content-Type: application/cbor"]
        EdgePeer(node, "POST /api/publish?channel=a", cbor).gets("the body is empty")
        EdgePeer(node, "POST /api/publish?channel=", cbor, body: "1").gets("channel must be")
    }

    @Test("a read keeps an idle stream alive, and shows the stream's expiry, encoding and change of epoch")
    func streamStatus() {
        let cases: [(request: String, StreamOptions.Lifetime, answer: String, touches: Int)] = [
            ("GET /streams/a?live=sse", .idle(seconds: 9), "Stream-SSE-Data-Encoding: base64", 1),
            ("HEAD /streams/a", .idle(seconds: 9), "Stream-TTL: 9", 0),
            ("HEAD /streams/a", .until(1500), "Stream-Expires-At: 1970-01-01T00:00:01.500Z", 0),
            ("GET /streams/a?offset=000000000000ffff_0000000000000001", .unlimited, " 410 ", 0),
        ]
        for (request, lifetime, answer, touches) in cases {
            let node = Node.quiet()
            let reader = EdgePeer(node, request, settles: false)
            var (history, status) = (HistoryResult(epoch: 1, offset: 0, publications: []), StreamStatus())
            status.options.lifetime = lifetime
            status.options.contentType = "image/png"
            history.stream = status
            if case .history(let token, let room, _)? = node.broker.directives.popLast() {
                node.tell(.history(token, room, .success(history)))
            }
            reader.gets(answer)
            #expect(node.broker.operations.count == touches)
        }
    }

    @Test("a long poll outlasts a failed read and a lost subscription, and its member stays five seconds longer")
    func longPoll() {
        let node = Node.quiet { $0.namespaces[0].presence.answers = true }
        let reader = EdgePeer(node, "GET /streams/a?live=long-poll", settles: false)
        if case .history(let token, let room, _)? = node.broker.directives.popLast() {
            node.tell(.history(token, room, .failure(.noQuorum)))
        }
        node.run(seconds: 1)
        node.cancelSubscriptions()
        node.run(seconds: 1)
        #expect(node.broker.rooms[0].live.count == 2, "the feed and the member")
        node.publish("a", "1")
        reader.gets(" 200 …[1]")
        for sessions in [1, 0] {
            node.run(seconds: 4)
            #expect(node.broker.openSessions == sessions)
        }
    }

    @Test("a Pusher user who has signed in is a member, whom the API lists and the webhook reports")
    func pusherMember() throws {
        var settings = app.settings
        settings.webhookEvents = [.memberAdded]
        let app = PusherApp(settings, signer: GateSite.secrets)
        let node = Node.quiet { ($0.pusherApps, $0.lifecycleRoom, $0.roomNameBytes) = ([app], RoomName("life"), 12) }
        func sign(_ text: String) throws -> String { try GateSite.secrets.signature(of: EdgePeer.bytes(text)) }
        let (tab, user) = (EdgePeer(node, "GET /app/k"), try sign("0.0::user::{'id':7}"))
        let join = "'event':'pusher:subscribe','data':{'channel':'presence-a','auth':'k:\(try sign("0.0:presence-a"))'}"
        tab.ask(join, "needs channel_data")
        tab.ask(#"'event':'pusher:signin','data':{'auth':'k:\#(user)','user_data':'{\'id\':7}'}"#, "signin_success")
        tab.ask(join, #"\'ids\':[\'7\']"#)
        tab.ask("'event':'pusher:subscribe','data':{'channel':'elevenbytes'}", "room_name_bytes")
        let answers = ["presence-a/users": "{'users':[{'id':'7'}]}", "a/users": "only presence", "a/b": " 404 "]
        for (path, answer) in answers {
            let (target, query) = ("/apps/1/channels/\(path)", "auth_key=k&auth_timestamp=1700000001")
            EdgePeer(node, "GET \(target)?\(query)&auth_signature=\(try sign("GET\n\(target)\n\(query)"))").gets(answer)
        }
        tab.say("{'event':'client-a','channel':'presence-a'}")
        tab.stream.close()
        #expect(node.broker.visits.compactMap(\.room?.description) == ["p:presence-a#7", "p:presence-a#7"])
        #expect(node.broker.rooms.map(\.log.count) == [1] && node.broker.rosters.isEmpty)
    }
}
