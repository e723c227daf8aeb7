import Access
import Gateway
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// Presence as clients and backends see it.
@Suite(.serialized, .ownThread)
struct PresenceTests {
    private static let tokens: NamedTokens = {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", info: #"{"name":"Ann"}"#)
        tokens.add("bob", user: "bob", rooms: ["all:hall"])
        tokens.add("ann-plan", user: "ann", for: "$plan")
        tokens.claims["ann-plan"]?.details[RoomName("$plan")] = RoomDetails(info: Array("7".utf8))
        tokens.add("ann-desk", user: "ann", for: "$desk")
        tokens.claims["ann-desk"]?.details[RoomName("$desk")] = RoomDetails(mayPublish: true)
        tokens.add("porter", user: "porter")
        tokens.claims["porter"]?.permissions = [
            RoomPermission(pattern: Glob(Array("$plan".utf8)), actions: [.presence])
        ]
        return tokens
    }()

    private func start(_ change: (inout GatewayConfiguration) -> Void = { _ in }) async throws -> TestNode {
        try await TestNode.start { configuration in
            configuration.namespaces = [
                ("", PresenceRules(answers: true, announces: true)),
                ("all:", PresenceRules(announces: true, announcesToAll: true)),
                ("quiet:", PresenceRules(answers: true)),
                ("off:", PresenceRules()),
            ].map { (prefix: String, rules: PresenceRules) in
                var namespace = GatewayNamespace(prefix: Array(prefix.utf8))
                namespace.presence = rules
                return namespace
            }
            configuration.broadcastRoom = ""
            configuration.tokens = PresenceTests.tokens
            change(&configuration)
        }
    }

    /// Returns the client and its id.
    private func connect(_ node: TestNode, _ token: String = "", receiveBuffer: Int32 = 0) throws -> (RawClient, String)
    {
        let client = try RawClient(port: node.port, receiveBuffer: receiveBuffer)
        #expect(client.upgrade("/connection/websocket") == 101)
        client.say(#"{"id":1,"connect":{"token":"\#(token)"}}"#)
        let reply = try #require(client.text())
        let start = #"{"id":1,"connect":{"client":""#
        try #require(reply.hasPrefix(start), "\(reply)")
        return (client, String(reply.dropFirst(start.count).prefix(36)))
    }

    @discardableResult
    private func ask(_ client: RawClient, _ method: String, _ room: String, _ more: String = "") -> String {
        client.ask(#"{"id":2,"\#(method)":{"channel":"\#(room)"\#(more)}}"#, id: 2)
    }

    private func post(_ node: TestNode, _ method: String, _ body: String, key: String = "") throws -> String {
        let client = try RawClient(port: node.port)
        let headers = "Host: x\r\nX-API-Key: \(key)\r\nContent-Length: \(body.utf8.count)\r\n"
        client.send("POST /api/\(method) HTTP/1.1\r\n\(headers)\r\n\(body)")
        let response = client.response()
        return "\(response.status) \(response.body)"
    }

    private static func crowd(_ numbers: Range<Int>) -> [PresenceMember] {
        numbers.map { PresenceMember(client: Array("\($0)".utf8)[...], user: [], since: 0) }
    }

    @Test("presence lists each subscriber with the info from its tokens, and presence_stats counts them")
    func lists() async throws {
        let node = try await start()
        let (ann, id) = try connect(node, "ann")
        ask(ann, "subscribe", "$plan", #","token":"ann-plan""#)
        let member = #""\#(id)":{"user":"ann","client":"\#(id)","conn_info":{"name":"Ann"},"chan_info":7}"#
        #expect(ask(ann, "presence", "$plan") == #"{"id":2,"presence":{"presence":{\#(member)}}}"#)
        #expect(ask(ann, "presence_stats", "$plan") == #"{"id":2,"presence_stats":{"num_clients":1,"num_users":1}}"#)
        #expect(ask(ann, "presence", "empty") == #"{"id":2,"presence":{"presence":{}}}"#)
        await node.stop()
    }

    @Test("querying presence requires permission to read the room, or the capability prs")
    func permissions() async throws {
        let node = try await start()
        let (bob, _) = try connect(node, "bob")
        let (porter, _) = try connect(node, "porter")
        for method in ["presence", "presence_stats"] {
            #expect(
                ask(bob, method, "$plan").contains(#""code":103"#) && ask(bob, method, "#ann").contains(#""code":103"#)
            )
            #expect(!ask(bob, method, "#bob").contains("error"))
            #expect(!ask(porter, method, "$plan").contains("error"))
            #expect(try post(node, method, #"{"channel":"$plan"}"#).hasPrefix("403 "))
        }
        #expect(ask(porter, "subscribe", "$plan").contains(#""code":103"#))
        await node.stop()
    }

    @Test("the token of a subscription can allow publishing to its room, and to no other, while the client is in it")
    func publishing() async throws {
        let node = try await start()
        let (ann, _) = try connect(node, "ann")
        func isDenied(_ room: String) -> Bool {
            ann.say(#"{"id":9,"publish":{"channel":"\#(room)","data":1}}"#)
            while let text = ann.text() {
                if text.contains(#"{"id":9"#) { return text.contains(#""code":103"#) }
            }
            return true
        }
        ask(ann, "subscribe", "$plan", #","token":"ann-plan""#)
        ask(ann, "subscribe", "$desk", #","token":"ann-desk""#)
        #expect(!isDenied("$desk"))
        #expect(isDenied("$plan"))
        ann.say(#"{"id":3,"unsubscribe":{"channel":"$desk"}}"#)
        #expect(isDenied("$desk"))
        await node.stop()
    }

    @Test("rooms whose namespace has no presence have no members, and the error names the setting")
    func off() async throws {
        let node = try await start()
        let (client, _) = try connect(node)
        ask(client, "subscribe", "off:a", #","join_leave":true"#)
        for room in ["off:a", "all:a"] {
            #expect(ask(client, "presence", room).contains(#""code":108,"message":"the room has no presence: its"#))
        }
        #expect(await node.onLoop { broker, _ in broker.members.isEmpty })
        await node.stop()
    }

    @Test("joins and leaves go to subscribers that ask for them, where the namespace announces them")
    func pushes() async throws {
        let node = try await start()
        let (ann, annID) = try connect(node, "ann")
        let (other, otherID) = try connect(node)
        ask(ann, "subscribe", "quiet:a", #","join_leave":true"#)
        ann.say(#"{"id":3,"subscribe":{"channel":"a","join_leave":true}}"#)
        #expect(ann.text()?.hasPrefix(#"{"id":3,"subscribe""#) == true)
        let own = #"{"user":"ann","client":"\#(annID)","conn_info":{"name":"Ann"}}"#
        #expect(ann.text() == #"{"push":{"channel":"a","join":{"info":\#(own)}}}"#)
        ask(other, "subscribe", "quiet:a")
        ask(other, "subscribe", "a")
        other.say(#"{"id":3,"unsubscribe":{"channel":"a"}}"#)
        #expect(other.text() == #"{"id":3,"unsubscribe":{}}"#)
        for kind in ["join", "leave"] {
            #expect(ann.text() == #"{"push":{"channel":"a","\#(kind)":{"info":{"user":"","client":"\#(otherID)"}}}}"#)
        }
        await node.stop()
    }

    @Test("force_push_join_leave reaches server-side rooms, after the connect reply; /ws clients are members")
    func forced() async throws {
        let node = try await start()
        let (bob, id) = try connect(node, "bob")
        #expect(bob.text() == #"{"push":{"channel":"all:hall","join":{"info":{"user":"bob","client":"\#(id)"}}}}"#)
        let plain = try RawClient(port: node.port)
        #expect(plain.upgrade("/ws?room=all:hall&token=ann") == 101)
        #expect(plain.text() == #"{"type":"joined","room":"all:hall"}"#)
        #expect(bob.text()?.contains(#""join":{"info":{"user":"ann""#) == true)
        plain.say(#"{"type":"ping"}"#)
        #expect(plain.text() == #"{"type":"pong"}"#, "and get no pushes")
        let ids = await node.onLoop { broker, _ in broker.members.filter { $0.member.info.count > 0 }.map(\.member.id) }
        #expect(ids.count == 2 && ids[0] == ids[1], "the connection is the same in #ann and all:hall")
        await node.stop()
    }

    @Test("the id of a client is a UUID of version 4")
    func clientID() {
        let id = ClientIDs.uuid(0x0123_4567_89AB_CDEF, 0xFEDC_BA98_7654_3210)
        #expect(String(decoding: id, as: UTF8.self) == "01234567-89ab-4def-bedc-ba9876543210")
    }

    @Test("Protobuf clients get joins and counts")
    func protobuf() async throws {
        let node = try await start()
        let client = try RawClient(port: node.port)
        #expect(
            client.upgrade("/connection/websocket", headers: "Sec-WebSocket-Protocol: centrifuge-protobuf\r\n") == 101
        )
        // connect, and subscribe to "a" with join_leave.
        client.send(RawClient.frame([4, 8, 1, 0x22, 0, 9, 8, 2, 0x2A, 5, 0x0A, 1, 0x61, 0x58, 1], opcode: 2))
        _ = (client.frame(), client.frame())
        let frame = client.frame()
        let member = try #require(await node.onLoop { broker, _ in broker.members.first?.member })
        let join: [UInt8] = [47, 0x22, 45, 0x12, 1, 0x61, 0x2A, 40, 0x0A, 38, 0x12, 36] + member.client
        #expect(frame == .binary(join))
        client.send(RawClient.frame([7, 8, 3, 0x4A, 3, 0x0A, 1, 0x61], opcode: 2))
        #expect(client.frame() == .binary([8, 8, 3, 0x52, 4, 8, 1, 0x10, 1]))
        await node.stop()
    }

    @Test("a page has a limit, fits into the client's queue, and names the cursor of the next one")
    func pages() async throws {
        let node = try await start()
        let (client, _) = try connect(node)
        await node.onLoop { broker, _ in broker.nextPage = .success(PresencePage(next: 0xABC)) }
        let reply = ask(client, "presence", "a", #","limit":5,"cursor":"ff""#)
        #expect(reply == #"{"id":2,"presence":{"presence":{},"cursor":"abc"}}"#)
        ask(client, "presence", "a", #","limit":5000"#)
        _ = try post(node, "presence", #"{"channel":"a","cursor":"abc"}"#)
        let room = RoomName("a")
        #expect(
            await node.onLoop { broker, _ in broker.queries } == [
                PresenceQuery(room: room, from: 0xFF, limit: 5, bytes: 96 << 10),
                PresenceQuery(room: room, limit: 1000, bytes: 96 << 10),
                PresenceQuery(room: room, from: 0xABC, limit: 1000),
            ]
        )
        #expect(ask(client, "presence", "a", #","cursor":"x""#).contains(#""code":107"#))
        await node.stop()
    }

    @Test("backends ask with /api/presence and /api/presence_stats, and are told what is wrong")
    func serverAPI() async throws {
        let node = try await start { $0.apiKey = Array("k".utf8) }
        let (bob, id) = try connect(node, "bob")
        _ = bob.text()
        func call(_ method: String, _ body: String = ##"{"channel":"#bob"}"##) throws -> String {
            try post(node, method, body, key: "k")
        }
        #expect(try call("presence") == #"200 {"result":{"presence":{"\#(id)":{"user":"bob","client":"\#(id)"}}}}"#)
        #expect(try call("presence_stats") == #"200 {"result":{"num_clients":1,"num_users":1}}"#)
        #expect(try post(node, "presence", #"{"channel":"a"}"#, key: "wrong").hasPrefix("401 "))
        #expect(try call("presence", #"{"channel":"off:a"}"#).hasPrefix(#"400 {"error":{"code":108"#))
        #expect(try call("presence", #"{"room":"a"}"#).contains("did you mean channel?"))
        for (error, start) in [
            (PresenceError.noQuorum, "503 "), (.timeout, "503 "), (.busy, "429 "),
        ] {
            await node.onLoop { broker, _ in broker.nextPage = .failure(error) }
            #expect(try call("presence_stats").hasPrefix(start))
        }
        await node.stop()
    }

    // MARK: Bursts

    @Test("a burst of joins that is larger than the queue reaches a client that reads late, whole and in order")
    func burst() async throws {
        let node = try await start { ($0.writeLimit, $0.socketSendBuffer) = (64 << 10, 16 << 10) }
        let (client, _) = try connect(node, receiveBuffer: 16 << 10)
        ask(client, "subscribe", "all:a")
        _ = client.text()
        for part in [0..<4000, 4000..<4001, 4001..<6000] {
            await node.onLoop { broker, _ in broker.announce(PresenceTests.crowd(part).map { .joined($0) }, in: "all:a")
            }
        }
        var pushes: [Substring] = []
        while pushes.count < 6000 { pushes += try #require(client.text()).split(separator: "\n") }
        let expected = (0..<6000).map { #"{"push":{"channel":"all:a","join":{"info":{"user":"","client":"\#($0)"}}}}"# }
        let isWhole = pushes.map { String($0) } == expected
        #expect(isWhole)
        await node.stop()
    }

    @Test("unsent joins are discarded when a client leaves the room")
    func burstOfFormerSubscription() async throws {
        let node = try await start { ($0.writeLimit, $0.socketSendBuffer) = (64 << 10, 16 << 10) }
        let (client, _) = try connect(node, receiveBuffer: 16 << 10)
        ask(client, "subscribe", "all:a")
        await node.onLoop { broker, _ in
            broker.announce(PresenceTests.crowd(0..<20_000).map { .joined($0) }, in: "all:a")
        }
        ask(client, "unsubscribe", "all:a")
        try await Task.sleep(for: .milliseconds(100))
        client.say(#"{"id":3,"ping":{}}"#)
        #expect(client.text() == #"{"id":3,"ping":{}}"#)
        await node.stop()
    }

    @Test("the queue of presence pushes is bounded, and connections that fall behind it cannot continue")
    func boundedPushes() {
        var pushes = PresencePushes()
        let (early, late, busy) = (
            SessionID(slot: 1, generation: 1), SessionID(slot: 2, generation: 1), SessionID(slot: 3, generation: 1)
        )
        let large = [UInt8](repeating: 0, count: 1 << 20)
        pushes.enqueue(pushes.keep([[1]]), of: RoomName("a"), to: early)
        pushes.enqueue(pushes.keep(Array(repeating: large, count: 16)), of: RoomName("b"), to: late)
        var frames = 0
        let outcomes = [early, late].map { session in
            pushes.flush(session) { _ in
                frames += 1
                return true
            }
        }
        #expect(outcomes == [false, true])
        #expect(frames == 16)
        #expect(pushes.isEmpty)
        for number in 0...4096 { pushes.enqueue(pushes.keep([[1]]), of: RoomName("\(number % 2)"), to: busy) }
        let goesOn = pushes.flush(busy) { _ in false }
        #expect(!goesOn)
    }
}
