import Access
import ClientProtocol
import Gateway
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// Hooks whose backend answers when the test says so. `centrifuge_proxies.py` covers the format on the wire.
@Suite(.serialized, .ownThread)
struct HookTests {
    /// Used on the node's loop only.
    private final class Backend: BackendHook, @unchecked Sendable {
        var calls: [(subject: String, done: (HookBackends.Answer) -> Void)] = []

        func call(_ request: HookRequest, _ done: @escaping (HookBackends.Answer) -> Void) {
            calls.append((String(decoding: (request.room?.bytes ?? []) + request.data, as: UTF8.self), done))
        }
    }

    private static let refusal = ConnectRefusal(.error(ClientError(code: 1000, message: "no")), because: "")
    private let backend = Backend()

    private func start() async throws -> (TestNode, RawClient) {
        let node = try await TestNode.start { configuration in
            var rooms = GatewayNamespace()
            rooms.hooks.subscribe = HookEndpoint(.subscribe, "url")
            rooms.hooks.publish = HookEndpoint(.publish, "url")
            var table = rooms
            table.prefix = Array("t".utf8)
            table.table = TableRules()
            configuration.namespaces = [rooms, table]
            configuration.maxQueue = 8
        }
        await node.onLoop { _, shard in
            for endpoint in shard.configuration.hookEndpoints { shard.edge.backends.use(backend, for: endpoint) }
        }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        return (node, client)
    }

    /// Waits until exactly these calls are pending, and answers the last one.
    private func answer(_ node: TestNode, _ pending: [String], _ answer: HookBackends.Answer = .success(HookResult()))
        async throws
    {
        let arePending = await node.eventually { _, _ in backend.calls.map(\.subject) == pending }
        try #require(arePending, "\(pending)")
        await node.onLoop { _, _ in backend.calls.removeLast().done(answer) }
    }

    @Test("publishes reach the backend and their room in order, and do not delay other rooms")
    func order() async throws {
        let (node, client) = try await start()
        for (id, room) in [(2, "a"), (3, "a"), (4, "a"), (5, "b")] {
            client.say(#"{"id":\#(id),"publish":{"channel":"\#(room)","data":\#(id)}}"#)
        }
        try await answer(node, ["a2", "b5"])
        try await answer(node, ["a2"])
        try await answer(node, ["a3"], .failure(HookTests.refusal))
        try await answer(node, ["a4"])
        let stored = await node.onLoop { broker, _ in
            broker.rooms[broker.index(of: RoomName("a"))].log.compactMap(\.body.last)
        }
        #expect(stored == Array("24".utf8))
        await node.stop()
    }

    @Test("an unsubscribe does not overtake a subscribe that waits for the backend")
    func unsubscribe() async throws {
        let (node, client) = try await start()
        client.say(#"{"id":2,"subscribe":{"channel":"a"}}"# + "\n" + #"{"id":3,"unsubscribe":{"channel":"a"}}"#)
        try await answer(node, ["a"])
        #expect(await node.onLoop { _, shard in shard.edge.sessions.all { !$0.memberships.isEmpty }.isEmpty })
        await node.stop()
    }

    @Test("commands that wait for the backend count towards max_queue")
    func backpressure() async throws {
        let (node, client) = try await start()
        client.say((1...9).map { #"{"id":\#($0),"subscribe":{"channel":"\#($0)"}}"# }.joined(separator: "\n"))
        try await answer(node, "12345678".map(String.init))
        try await answer(node, "12345679".map(String.init))
        await node.stop()
    }

    @Test("the backend is asked once for all pages of a table, and a refused recovery starts from the first page")
    func table() async throws {
        let (node, client) = try await start()
        func step(_ fields: String) { client.say(#"{"id":2,"subscribe":{"channel":"t","type":1,\#(fields)}}"#) }
        for (fields, code) in [(#""phase":1,"recover":true,"epoch":"1""#, 112), (#""phase":2"#, 1000)] {
            step(fields)
            try await answer(node, ["t"], .failure(HookTests.refusal))
            #expect(client.text()?.contains(#""code":\#(code)"#) == true)
        }
        step(#""phase":2,"data":7"#)
        try await answer(node, ["t7"])
        step(#""phase":2,"cursor":"YQ""#)
        #expect([client.text(), client.text()].allSatisfy { $0?.contains(#""phase":2"#) == true })
        await node.stop()
    }

    @Test("hooks decide what the other rules allow or leave open, except reads of a room that names the client")
    func rules() {
        var claims = TokenClaims()
        claims.user = Array("ann".utf8)
        claims.rooms = [RoomName("given")]
        let ann = Identity(claims)
        var namespace = GatewayNamespace()
        namespace.anonymousSubscribe = false
        (namespace.hooks.subscribe, namespace.hooks.publish) = (
            HookEndpoint(.subscribe, "u"), HookEndpoint(.publish, "u")
        )
        let cases: [(Identity, Action, String, PolicyRefusal?)] = [
            (ann, .read, "a", .hook), (ann, .presence, "a", .hook), (ann, .read, "given", nil),
            (ann, .read, "#ann", nil),
            (ann, .read, "a#bob", .personalRoom), (ann, .read, "$a", .privateRoom), (ann, .publish, "$a", .hook),
            (Identity(), .read, "a", .anonymousSubscribe),
            (Identity(isBackend: true), .publish, "a", nil),
        ]
        for denies in [false, true] {
            let rules = namespace.accessRules(knowsUsers: true, deniesByDefault: denies)
            #expect(Access.decide(ann, .publish, RoomName("a"), under: rules, isGranted: true) == .hook)
            for (client, action, room, expected) in cases {
                #expect(Access.decide(client, action, RoomName(room), under: rules) == expected, "\(action) \(room)")
            }
        }
    }
}
