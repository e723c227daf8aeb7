import Access
import ClientProtocol
import EventLoops
import Gateway
import HTTP
import HTTPClient
import NIOCore
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

/// Forwards calls to the test's only edge.
private final class OwnEdge: SessionFinder {
    private unowned let shard: GatewayShard
    init(_ shard: GatewayShard) { self.shard = shard }

    func ask(_ call: SessionCall, _ done: @escaping (Result<SessionReport, ClientError>) -> Void) {
        let done = NIOLoopBound(done, eventLoop: shard.loop.loop)
        shard.loop.loop.execute { [shard] in done.value(.success(shard.edge.execute(call).report)) }
    }
}

/// Admits every client, but none to the namespace `news:`.
private final class FullNewsQuota: ClusterQuota {
    private final class Granted: ConnectionPermit {}

    func permit(ofMemberIn prefix: [UInt8]) -> (any ConnectionPermit)? { Granted() }

    func permit(of identity: Identity, insteadOf former: (any ConnectionPermit)?) -> (any ConnectionPermit)? {
        Granted()
    }

    func permit(inNamespace prefix: [UInt8]) -> (any ConnectionPermit)? {
        prefix.elementsEqual("news:".utf8) ? nil : Granted()
    }

    func bursts(of identity: Identity, inNamespace prefix: [UInt8]) -> (user: Int?, namespace: Int?) { (nil, nil) }
    func publishRefusal(of identity: Identity, count: Int, inNamespace prefix: [UInt8], at now: Instant)
        -> PolicyRefusal?
    { nil }
}

/// Server API calls about connections and scheduled messages, and RPCs from clients to backends.
@Suite(.serialized, .ownThread)
struct SessionCallTests {
    private func start(key: String = "k", quota: FullNewsQuota? = nil) async throws -> TestNode {
        let node = try await TestNode.start { configuration in
            var closed = GatewayNamespace(prefix: Array("closed:".utf8))
            closed.anonymousSubscribe = false
            closed.anonymousPublish = false
            var readable = GatewayNamespace(prefix: Array("news:".utf8))
            readable.anonymousPublish = false
            configuration.namespaces = [closed, readable]
            configuration.clusterQuota = quota
            configuration.apiKey = Array(key.utf8)
            configuration.broadcastRoom = ""
        }
        await node.onLoop { _, shard in shard.edge.finder = OwnEdge(shard) }
        return node
    }

    private func call(_ node: TestNode, _ method: String, _ body: String) throws -> String {
        let client = try RawClient(port: node.port)
        client.send("POST /api/\(method) HTTP/1.1\r\nHost: x\r\nX-API-Key: k\r\n")
        client.send("Content-Length: \(body.utf8.count)\r\n\r\n\(body)")
        return client.response().body
    }

    private func connect(_ node: TestNode, _ user: String) throws -> (client: RawClient, id: String) {
        let client = try RawClient(port: node.port)
        let match = try #require(client.connect("?user=\(user)").firstMatch(of: /"client":"([^"]+)"/))
        return (client, String(match.1))
    }

    private func counted(_ count: Int) -> String { #"{"result":{"num_clients":\#(count)}}"# }

    @Test("a backend subscribes a user's connections to a room that they cannot join, and unsubscribes them")
    func subscribe() async throws {
        let node = try await start()
        let (ann, bob) = (try connect(node, "ann").client, try connect(node, "bob").client)
        let plain = try RawClient(port: node.port)
        try #require(plain.upgrade("/ws?user=ann") == 101)
        for _ in 0..<2 {
            #expect(try call(node, "subscribe", #"{"user":"ann","channel":"closed:a","data":[1]}"#) == counted(2))
        }
        await node.publish("closed:a", "7")
        let push = #"{"push":{"channel":"closed:a","#
        #expect(ann.text()?.hasPrefix(push + #""subscribe":{"recoverable":true"#) == true)
        #expect(ann.text()?.hasPrefix(push + #""pub":{"data":7"#) == true)
        #expect(plain.text()?.contains("joined") == true && plain.text() == "7")
        #expect(try call(node, "unsubscribe", #"{"user":"bob","channel":"closed:a"}"#) == counted(0))
        #expect(try call(node, "unsubscribe", #"{"user":"ann","channel":"closed:a"}"#) == counted(2))
        #expect(ann.text() == push + #""unsubscribe":{"code":2000,"reason":"server unsubscribe"}}}"#)
        #expect(plain.text()?.contains("left") == true)
        #expect(ann.ask(#"{"id":2,"history":{"channel":"closed:a"}}"#, id: 2).contains("103"))
        #expect(try call(node, "channels", "{}").contains("closed:a") == false)
        withExtendedLifetime(bob) {}
        await node.stop()
    }

    @Test("subscribe does not count the connections that a namespace's quota refuses")
    func subscribeOverQuota() async throws {
        let node = try await start(quota: FullNewsQuota())
        let ann = try connect(node, "ann").client
        let plain = try RawClient(port: node.port)
        try #require(plain.upgrade("/ws?user=ann") == 101)
        #expect(try call(node, "subscribe", #"{"user":"ann","channel":"news:a"}"#) == counted(0))
        #expect(try call(node, "subscribe", #"{"user":"ann","channel":"closed:a"}"#) == counted(2))
        withExtendedLifetime((ann, plain)) {}
        await node.stop()
    }

    @Test("disconnect closes connections that match all filters and are not whitelisted, with its code and reason")
    func disconnect() async throws {
        let node = try await start()
        let (phone, laptop, bob) = (try connect(node, "ann"), try connect(node, "ann"), try connect(node, "bob"))
        _ = bob.client.ask(#"{"id":2,"subscribe":{"channel":"a"}}"#, id: 2)
        for nobody in [#""user":"bob","channel":"b""#, #""user":"bob","client":"\#(phone.id)""#, #""address":"::2""#] {
            #expect(try call(node, "disconnect", "{\(nobody)}") == counted(0))
        }
        let body = #"{"user":"ann","whitelist":["\#(laptop.id)"],"disconnect":{"code":4501,"reason":"banned"}}"#
        #expect(try call(node, "disconnect", body) == counted(1))
        #expect(phone.client.readToEnd().suffix(8) == [0x11, 0x95] + Array("banned".utf8))
        #expect(try call(node, "disconnect", #"{"channel":"a","address":"127.0.0.1"}"#) == counted(1))
        #expect(try call(node, "refresh", #"{"user":"ann","expire_at":4000000000}"#) == counted(1))
        let left = try call(node, "connections", "{}")
        #expect(left.contains(laptop.id) && left.contains(#""total":1"#))
        #expect(try call(node, "refresh", #"{"user":"ann","expire_at":1}"#) == counted(1))
        #expect(laptop.client.readToEnd().suffix(18) == Array("connection expired".utf8)[...])
        await node.stop()
    }

    @Test("lists return the first connections in sort order, and the matching rooms")
    func lists() async throws {
        let node = try await start()
        let all = try ["carl", "ann", "bob"].map { try connect(node, $0) }
        for room in ["a:1", "b:1"] { _ = all[2].client.ask(#"{"id":2,"subscribe":{"channel":"\#(room)"}}"#, id: 2) }
        _ = all[1].client.ask(#"{"id":2,"subscribe":{"channel":"a:1"}}"#, id: 2)
        for (order, first) in [("age", 0), ("user", 1), ("rooms", 2)] {
            let list = try call(node, "connections", #"{"sort":"\#(order)","limit":1}"#)
            #expect(all.indices.filter { list.contains(all[$0].id) } == [first] && list.contains(#""total":3"#))
        }
        #expect(
            try call(node, "channels", #"{"pattern":"a:*"}"#) == #"{"result":{"channels":{"a:1":{"num_clients":2}}}}"#
        )
        await node.stop()
    }

    @Test("without the API key, connections, histories and the schedule of a read-only room are off limits")
    func permissions() async throws {
        let node = try await start(key: "")
        let calls = [
            ("disconnect", #"{"user":"ann"}"#), ("connections", "{}"), ("history_remove", #"{"channel":"a"}"#),
            ("scheduled", #"{"channel":"news:a"}"#), ("unschedule", #"{"channel":"news:a","schedule_id":"x"}"#),
            ("publish", #"{"channel":"news:a","data":1,"delay_ms":5}"#),
        ]
        for (method, body) in calls { #expect(try call(node, method, body).contains(#""code":103"#), "\(method)") }
        #expect(await node.onLoop { broker, _ in broker.operations }.isEmpty)
        await node.stop()
    }

    @Test("an API key with prefixes neither lists nor changes connections, and reports on no other room")
    func limitedKey() async throws {
        let node = try await start()
        let key = BackendKey(secret: Array("k".utf8), prefixes: [Array("shop:".utf8)])
        await node.onLoop { _, shard in shard.edge.apiKeys = [key] }
        let calls = [
            ("connections", "{}"), ("channels", "{}"), ("info", "{}"), ("report", #"{"channel":"a"}"#),
            ("refresh", #"{"user":"ann","expire_at":1}"#),
        ]
        for (method, body) in calls {
            let answer = try call(node, method, body)
            #expect(answer.contains("outside the prefixes"), "\(method)")
        }
        await node.stop()
    }

    @Test("an invalid call is refused with the name of the field")
    func mistakes() async throws {
        let node = try await start()
        let calls = [
            ("disconnect", #"{"user":""}"#, "whose connections?"),
            ("disconnect", #"{"user":"a","disconnect":{"code":1000}}"#, "from 3000 to 4999"),
            ("subscribe", #"{"user":"a"}"#, "channel is missing"),
            ("subscribe", #"{"channel":"a"}"#, "whose connections?"),
            ("connections", #"{"expression":"user == 1"}"#, "expression must be empty"),
            ("connections", #"{"sort":"size"}"#, "one of age, lag"), ("info", #"{"x":1}"#, "there are none"),
            ("publish", #"{"channel":"a","data":1,"publish_at_ms":1800000000}"#, "not of seconds"),
            ("publish", #"{"channel":"a","data":1,"publish_at":1}"#, "did you mean publish_at_ms?"),
            ("publish", #"{"channel":"a","data":1,"publish_at_ms":1800000000000,"delay_ms":0}"#, "choose one"),
            ("publish", #"{"channel":"a","data":1,"schedule_id":"x"}"#, "needs publish_at_ms or delay_ms"),
            ("scheduled", #"{"channel":"a","cursor":"x"}"#, "cursor must be"),
        ]
        for (method, body, words) in calls {
            let answer = try call(node, method, body)
            #expect(answer.contains(words), "\(answer)")
        }
        await node.stop()
    }

    @Test("a scheduled message has the backend's id, else its idempotency key, else a new one")
    func schedule() async throws {
        let node = try await start()
        let start = #"{"channel":"a","data":{"n":1},"#
        #expect(
            try call(node, "publish", start + #""publish_at_ms":1800000000000,"schedule_id":"x"}"#)
                == #"{"result":{"schedule_id":"x","publish_at_ms":1800000000000}}"#
        )
        #expect(
            try call(node, "publish", start + #""delay_ms":9,"idempotency_key":"k"}"#).contains(
                #""k","publish_at_ms":9"#
            )
        )
        #expect(try call(node, "publish", start + #""delay_ms":0}"#).contains(/"schedule_id":"[-0-9a-f]{36}"/))
        #expect(try call(node, "publish", start + #""delay_ms":null}"#).contains("offset"))
        let page = try call(node, "scheduled", #"{"channel":"a","cursor":"4-1","limit":2}"#)
        #expect(page.contains(#"[{"schedule_id":"x","publish_at_ms":1800000000000,"data":{"n":1}}"#))
        #expect(page.hasSuffix(#""total":3,"cursor":"5-2"}}"#))
        #expect(
            try call(node, "unschedule", #"{"channel":"a","schedule_id":"x"}"#) == #"{"result":{"cancelled":true}}"#
        )
        #expect(try call(node, "history_remove", #"{"channel":"a"}"#) == #"{"result":{"removed":1}}"#)
        let operations = await node.onLoop { broker, _ in broker.operations }
        #expect(operations.suffix(2) == [.cancel(RoomName("a"), id: Array("x".utf8)), .clear(RoomName("a"))])
        await node.stop()
    }

    @Test("an RPC reaches the backend without an unverified user name, and returns its result or error")
    func rpc() async throws {
        let backend = try HookServer { request in
            if request.contains("broken") { return HookServer.response("secret", status: "500 Oops") }
            if request.contains("dies") { return "" }
            if request.contains("stays") { return "HTTP/1.1 200 OK\r\nContent-Length: 13\r\n\r\n{\"result\":{}}" }
            if request.contains("refused") { return HookServer.response(#"{"error":{"code":1000,"message":"no"}}"#) }
            return HookServer.response(#"{"result":{"data":{"sum":3}}}"#)
        }
        let node = try await start()
        let url = try #require(HTTPURL("http://127.0.0.1:\(backend.port)/rpc"))
        let other = try #require(HTTPURL("http://127.0.0.1:\(backend.port)/pay"))
        await node.onLoop { _, shard in
            for (key, url) in [("", url), ("pay", other)] {
                guard let hook = try? HTTPHook(.rpc, url, apiKey: "k", on: shard.loop) else { continue }
                shard.edge.backends.use(hook, forRoutingKey: key)
            }
        }
        let (client, id) = try connect(node, "ann")
        #expect(
            client.ask(#"{"id":2,"rpc":{"method":"add","data":[1,2]}}"#, id: 2) == #"{"id":2,"rpc":{"data":{"sum":3}}}"#
        )
        let request = try #require(backend.received.first)
        #expect(request.contains("X-API-Key: k\r\n") && request.contains(#"{"client":"\#(id)""#))
        #expect(request.hasSuffix(#""data":[1,2],"user":"","method":"add"}"#))
        #expect(client.ask(#"{"id":3,"rpc":{"method":"refused"}}"#, id: 3).contains(#""code":1000,"message":"no""#))
        let broken = client.ask(#"{"id":4,"rpc":{"method":"broken"}}"#, id: 4)
        #expect(broken.contains("has answered 500") && !broken.contains("secret"))
        #expect(client.ask(#"{"id":5,"rpc":{"method":"dies"}}"#, id: 5).contains("does not answer"))
        #expect(backend.received.count { $0.contains("dies") } == 1)
        // An HTTP client would only retry on a reused connection, and the backend would then act twice.
        #expect(client.ask(#"{"id":6,"rpc":{"method":"stays"}}"#, id: 6).hasPrefix(#"{"id":6,"rpc":"#))
        #expect(client.ask(#"{"id":7,"rpc":{"method":"dies"}}"#, id: 7).contains("does not answer"))
        #expect(backend.received.count { $0.contains("dies") } == 2)
        for method in ["pay:now", "pay", "payer:now"] {
            _ = client.ask(#"{"id":8,"rpc":{"method":"\#(method)"}}"#, id: 8)
        }
        #expect(backend.received.suffix(3).map { $0.prefix(9) } == ["POST /pay", "POST /rpc", "POST /rpc"])
        await node.stop()
    }
}
