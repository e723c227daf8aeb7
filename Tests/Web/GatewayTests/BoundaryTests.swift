import Access
import Gateway
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

/// Edge cases of isolation between users, and inputs right at the limits.
@Suite(.serialized, .ownThread)
struct BoundaryTests {
    private let rules = AccessRules(
        anonymousSubscribe: true,
        anonymousPublish: true,
        subscribeRoles: [],
        publishRoles: [],
        knowsUsers: true
    )

    private func identity(_ user: String, rooms: [String] = []) -> Identity {
        var claims = TokenClaims()
        claims.user = Array(user.utf8)
        claims.rooms = rooms.map { RoomName($0) }
        return Identity(claims)
    }

    @Test("a user whose name begins or ends like an owner's is not an owner", arguments: [Action.read, .publish])
    func similarNames(_ action: Action) {
        let room = RoomName("dm#ann,bob")
        #expect(Access.decide(identity("bob"), action, room, under: rules) == nil)
        for user in ["bobby", "bo", "joann", "Bob", "ann,bob"] {
            #expect(Access.decide(identity(user), action, room, under: rules) == .personalRoom, "\(user)")
        }
    }

    @Test("a token that names a private room grants permission to read it, and not to publish")
    func privateRooms() {
        let (member, room) = (identity("ann", rooms: ["$board"]), RoomName("$board"))
        #expect(Access.decide(member, .read, room, under: rules) == nil)
        for user in [member, identity("bob")] {
            #expect(Access.decide(user, .publish, room, under: rules) == .privateRoom)
        }
    }

    @Test("users who choose the same name have cursors of their own, unless they say that it is shared")
    func cursorsOfUsers() async throws {
        var tokens = NamedTokens()
        for user in ["ann", "carl"] { tokens.add(user, user: user) }
        let node = try await TestNode.start { $0.tokens = tokens }
        func subscribe(_ user: String, _ ack: String) throws -> String {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket") == 101)
            _ = client.ask(#"{"id":1,"connect":{"token":"\#(user)"}}"#, id: 1)
            return client.ask(#"{"id":2,"subscribe":{"channel":"jobs","ack":\#(ack)}}"#, id: 2)
        }
        let (own, shared) = (#"{"cursor":"phone"}"#, #"{"cursor":"phone","shared":true}"#)
        for (user, ack) in [("ann", own), ("carl", own), ("ann", own), ("ann", shared), ("carl", shared)] {
            #expect(try subscribe(user, ack).contains(#""subscribe":{"#))
        }
        #expect(try subscribe("carl", #"{"cursor":"phone\u0000ann","shared":true}"#).contains(#""code":107"#))
        let names = await node.onLoop { broker, _ in broker.consumers.map { String(decoding: $0, as: UTF8.self) } }
        #expect(names == ["phone\0ann", "phone\0carl", "phone\0ann", "phone", "phone"])
        await node.stop()
    }

    @Test("the HTTP API takes a message with 64 levels of JSON, and refuses one with 65")
    func depth() async throws {
        let node = try await TestNode.start()
        for (levels, answer) in [(64, #""offset":1"#), (65, #""code":107"#)] {
            let data = String(repeating: "[", count: levels) + String(repeating: "]", count: levels)
            let body = #"{"channel":"a","data":\#(data)}"#
            let client = try RawClient(port: node.port)
            client.send("POST /api/publish HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)")
            let response = client.response()
            #expect(response.body.contains(answer), "\(levels)")
        }
        await node.stop()
    }
}
