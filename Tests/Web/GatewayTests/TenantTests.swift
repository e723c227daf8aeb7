import Access
import Gateway
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

/// Clients that are admitted must not reach each other's rooms, names and cursors.
@Suite(.serialized, .ownThread)
struct TenantTests {
    private static let future: Timestamp = 4_000_000_000_000

    private func start(denies: Bool = false) async throws -> TestNode {
        var tokens = NamedTokens()
        for user in ["gus", "ann#1234", "1234", "Doe,John", "John", "c#"] { tokens.add(user, user: user) }
        tokens.add("ann", user: "ann", roles: ["acme"], rooms: ["given"])
        tokens.add("worker", user: "gus", roles: ["worker"])
        tokens.add("guest", rooms: ["given"])
        tokens.add("service", roles: ["acme"])
        tokens.add("postdated", user: "ann", issued: TenantTests.future)
        func namespace(_ prefix: String, _ roles: [String] = [], isOpen: Bool = false) -> GatewayNamespace {
            var namespace = GatewayNamespace(prefix: Array(prefix.utf8))
            namespace.subscribeRoles = roles
            namespace.publishRoles = roles
            namespace.anonymousSubscribe = isOpen
            namespace.anonymousPublish = isOpen
            return namespace
        }
        var jobs = namespace("jobs:", isOpen: true)
        jobs.sharedCursorRoles = ["worker"]
        return try await TestNode.start {
            $0.tokens = tokens
            $0.deniesByDefault = denies
            $0.namespaces = [
                namespace(""), namespace("acme:", ["acme"]), namespace("acme:board"), namespace("all:", ["*"]),
                namespace("open:", isOpen: true), jobs,
            ]
        }
    }

    private func connect(_ node: TestNode, _ token: String) throws -> RawClient {
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/connection/websocket") == 101)
        #expect(client.ask(#"{"id":1,"connect":{"token":"\#(token)"}}"#, id: 1).contains(#""client":"#))
        return client
    }

    private func may(_ client: RawClient, _ method: String, _ room: String, _ more: String = "") -> Bool {
        let reply = client.ask(#"{"id":2,"\#(method)":{"channel":"\#(room)"\#(more)}}"#, id: 2)
        let isDone = reply.contains(#""\#(method)":{"#)
        #expect(isDone || reply.contains(#""code":103"#), "\(reply)")
        return isDone
    }

    /// For each room, `r` if the client may read it, and `w` if it may publish.
    private func permissions(_ node: TestNode, _ token: String, _ rooms: [String]) throws -> [String] {
        let client = try connect(node, token)
        return rooms.map {
            (may(client, "subscribe", $0) ? "r" : "") + (may(client, "publish", $0, #","data":1"#) ? "w" : "")
        }
    }

    @Test("a namespace without roles is open to every user, or to none if access is denied by default")
    func defaults() async throws {
        let rooms = ["acme:1", "acme:board", "acme:board#gus", "ws_broadcast", "#gus", "all:1", "open:1", "given"]
        let allowing = try await start()
        #expect(try permissions(allowing, "gus", rooms) == ["", "rw", "rw", "rw", "rw", "", "rw", "rw"])
        await allowing.stop()
        let denying = try await start(denies: true)
        #expect(try permissions(denying, "gus", rooms) == ["", "", "", "", "r", "rw", "rw", ""])
        #expect(try permissions(denying, "ann", rooms) == ["rw", "", "", "", "", "rw", "rw", "r"])
        #expect(try permissions(denying, "guest", rooms) == ["", "", "", "", "", "", "rw", "r"])
        await denying.stop()
    }

    @Test("a token without a user is a guest's, and adds only the rooms and roles that it names")
    func guests() async throws {
        let node = try await start()
        let rooms = ["members", "open:1", "given", "acme:1"]
        #expect(try permissions(node, "guest", rooms) == ["", "rw", "r", ""])
        #expect(try permissions(node, "service", rooms) == ["", "rw", "", "rw"])
        #expect(Identity(TokenClaims()).limitedRoles == ["anonymous"])
        await node.stop()
    }

    @Test("a personal room has one owner, whatever characters the name has")
    func personalRooms() async throws {
        let node = try await start()
        let users = ["ann#1234", "1234", "Doe,John", "John", "c#"]
        for user in users {
            #expect(try permissions(node, user, users.map { "#" + $0 }) == users.map { $0 == user ? "rw" : "" })
        }
        await node.stop()
    }

    @Test("sharing a cursor is a permission, which a guest needs for any named cursor", arguments: [false, true])
    func sharedCursors(denies: Bool) async throws {
        let node = try await start(denies: denies)
        let (shared, own) = (#","ack":{"cursor":"w","shared":true}"#, #","ack":{"cursor":"w"}"#)
        for (token, room, options, isAllowed) in [
            ("gus", "jobs:1", shared, false), ("", "jobs:1", shared, false), ("", "jobs:1", own, false),
            ("guest", "jobs:1", own, false), ("gus", "jobs:1", own, true), ("gus", "open:1", shared, !denies),
        ] {
            #expect(may(try connect(node, token), "subscribe", room, options) == isAllowed, "\(token) \(options)")
        }
        let worker = try connect(node, "worker")
        #expect(may(worker, "subscribe", "jobs:1", shared))
        worker.say(#"{"id":3,"refresh":{"token":"gus"}}"#)
        #expect(worker.text()?.contains("unsubscribe") == true, "the new token lacks the role")
        await node.stop()
    }

    @Test("clients of /ws get the true user and room of a client's message, and other payloads unchanged")
    func attribution() async throws {
        let node = try await start()
        await node.onLoop { _, edge in edge.namesSenders = true }
        let (plain, sdk) = (try RawClient(port: node.port), try connect(node, "gus"))
        #expect(plain.upgrade("/ws?room=open:1") == 101 && plain.text()?.contains("joined") == true)
        #expect(may(sdk, "subscribe", "open:1"))
        let forged = #"{"type":"message","user":"boss","content":{"user":1},"room":"x"}"#
        let repeated = #"{"type":1,"user":"ann","typ\u0065":"m\u0065ssage","us\u0065r":"boss"}"#
        for (token, sent, seen) in [
            ("ann", forged, #"{"type":"message","content":{"user":1},"user":"ann","room":"open:1"}"#),
            ("", forged, #"{"type":"message","content":{"user":1},"user":"","room":"open:1"}"#),
            ("ann", repeated, #"{"type":1,"typ\u0065":"m\u0065ssage","user":"ann","room":"open:1"}"#),
            ("ann", #"{"type":"move","user":"boss"}"#, nil), ("ann", "[\(forged)]", nil),
        ] {
            #expect(may(try connect(node, token), "publish", "open:1", #","data":\#(sent)"#))
            #expect(plain.text() == seen ?? sent)
            let push = sdk.text() ?? ""
            #expect(push.contains(sent) && push.contains("info") == !token.isEmpty, "\(push)")
        }
        await node.publish("open:1", forged)
        #expect(plain.text() == forged, "a backend may name any user")
        await node.stop()
    }

    @Test("with tokens, no client chooses its name, even where senders are not stored", arguments: [false, true])
    func attributionWithoutSenders(denies: Bool) async throws {
        let node = try await start(denies: denies)
        let plain = try RawClient(port: node.port)
        #expect(plain.upgrade("/ws?room=open:1") == 101 && plain.text()?.contains("joined") == true)
        #expect(may(try connect(node, "ann"), "publish", "open:1", #","data":{"type":"message","user":"boss"}"#))
        #expect(plain.text() == #"{"type":"message","user":"ann","room":"open:1"}"#)
        plain.say(#"{"content":1,"user":"boss","room":"open:1"}"#)
        #expect(plain.text() == #"{"type":"message","content":1,"user":"","room":"open:1"}"#)
        await node.stop()
    }

    @Test("a revocation closes a connection whose token is dated in the future, and reports that date")
    func postdatedToken() async throws {
        let node = try await start()
        let (client, ann) = (try connect(node, "postdated"), Array("ann".utf8))
        #expect(await node.onLoop { _, edge in edge.use(Revocations([ann: 2000])) } == [ann: TenantTests.future])
        #expect(client.frame() == .close(3503))
        await node.stop()
    }
}
