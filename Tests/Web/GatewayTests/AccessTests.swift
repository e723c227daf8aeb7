import Access
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

@Suite(.serialized, .ownThread)
struct AccessTests {
    @Test("a token's pattern allows exactly what its glob matches, among few patterns or many", arguments: [0, 20])
    func patterns(others: Int) {
        let patterns = [
            "$t:42:chat:*", "$t:42:chat", "$t:4?:chat:a", "$t:[45]*a", #"$t\*"#, "*", "$*", "$t:42:chat:*a",
        ]
        let rooms = ["$t:42:chat:a", "$t:42:chat:", "$t:42:chat", "$t:43:chat:a", "$u:42:chat:a", "$t*", "$t", "$"]
        for pattern in patterns {
            var claims = TokenClaims()
            claims.permissions = ([pattern] + (0..<others).map { "other\($0)" }).map {
                RoomPermission(pattern: Glob(Array($0.utf8)), actions: [.publish])
            }
            for room in rooms {
                let refusals = [Action.publish, .read].map {
                    Access.decide(Identity(claims), $0, RoomName(room), under: .tokensOnly)
                }
                let matches = Glob(Array(pattern.utf8)).matches(Array(room.utf8))
                #expect(refusals == [matches ? nil : .privateRoom, .privateRoom], "\(pattern) \(room)")
            }
        }
    }

    @Test("roles match as strings do, and a refresh leaves the copies of an identity as they were")
    func refreshedRoles() {
        var claims = TokenClaims()
        (claims.user, claims.roles) = ([97], (0..<200).map { "role\($0)" })
        let first = Identity(claims)
        var (second, result) = (first, HookResult())
        result.roles = ["caf\u{e9}", "\u{212a}"]
        second.refresh(by: result)
        let allowed = ["role7", "role200", "cafe\u{301}", "K", "k"].map { role in
            let rules = AccessRules(publishRoles: [role])
            return [first, second].map { Access.decide($0, .publish, RoomName("a"), under: rules) == nil }
        }
        #expect(allowed == [[true, false], [false, false], [false, true], [false, true], [false, false]])
    }

    @Test("only its user reads a personal room, namespace rules apply to all clients, and backends are exempt")
    func decide() {
        let open = AccessRules()
        let closed = AccessRules(
            anonymousSubscribe: false,
            anonymousPublish: false,
            subscribeRoles: [],
            publishRoles: []
        )
        let roles = AccessRules(
            anonymousSubscribe: true,
            anonymousPublish: true,
            subscribeRoles: ["operator"],
            publishRoles: ["anonymous", "operator"]
        )
        let (nobody, ann) = (Identity(), Identity(user: Array("ann".utf8)))
        let backend = Identity(isBackend: true)
        let cases: [(Identity, Action, String, AccessRules, PolicyRefusal?)] = [
            (ann, .read, "#ann", open, nil), (ann, .read, "#bob", open, .personalRoom),
            (ann, .read, "#ann2", open, .personalRoom), (ann, .read, "#an", open, .personalRoom),
            (ann, .read, "#", open, .personalRoom), (nobody, .read, "#", open, .personalRoom),
            (nobody, .read, "#ann", open, .personalRoom), (ann, .read, "lobby", open, nil),
            (ann, .read, "a#bob", open, nil), (ann, .publish, "#bob", open, nil),
            (ann, .read, "#ann", closed, .anonymousSubscribe), (ann, .publish, "#ann", closed, .anonymousPublish),
            (ann, .read, "a", roles, .subscribeRole), (ann, .publish, "a", roles, nil),
            (ann, .presence, "#ann", open, nil), (ann, .presence, "#bob", open, .personalRoom),
            (ann, .presence, "a", roles, .subscribeRole), (backend, .presence, "a", closed, nil),
            (backend, .read, "#bob", closed, nil), (backend, .publish, "a", closed, nil),
        ]
        for (identity, action, room, rules, refusal) in cases {
            let decision = Access.decide(identity, action, RoomName(room), under: rules)
            #expect(decision == refusal, "\(identity) \(action) \(room)")
        }
    }

    @Test("with tokens, rooms belong to the users in their names, and roles open what is closed to others")
    func users() {
        func identity(_ user: String, _ roles: String...) -> Identity {
            var claims = TokenClaims()
            claims.user = Array(user.utf8)
            claims.roles = roles
            return Identity(claims)
        }
        func rules(_ roles: [String], anonymous: Bool = false) -> AccessRules {
            AccessRules(
                anonymousSubscribe: anonymous,
                anonymousPublish: anonymous,
                subscribeRoles: roles,
                publishRoles: roles,
                knowsUsers: true
            )
        }
        let (ann, editor, nobody) = (identity("ann"), identity("eve", "editor", "x"), Identity())
        let (open, edited) = (rules([], anonymous: true), rules(["editor"]))
        let cases: [(Identity, String, AccessRules, PolicyRefusal?)] = [
            (ann, "lobby", rules([]), nil), (ann, "lobby", edited, .subscribeRole), (editor, "lobby", edited, nil),
            (nobody, "lobby", open, nil), (nobody, "lobby", rules([]), .anonymousSubscribe),
            (ann, "#ann", open, nil), (ann, "#bob", open, .personalRoom), (ann, "dm#bob,ann", open, nil),
            (ann, "dm#ann2,bob", open, .personalRoom), (ann, "ann#x", open, .personalRoom),
            (ann, "a#bob#ann", open, nil), (nobody, "lang:c#", open, nil), (nobody, "dm#ann,", open, .personalRoom),
            (ann, "$board", open, .privateRoom),
        ]
        for (identity, room, rules, refusal) in cases {
            #expect(Access.decide(identity, .read, RoomName(room), under: rules) == refusal, "\(identity.user) \(room)")
        }
        #expect(Access.decide(ann, .publish, RoomName("#bob"), under: open) == .personalRoom)
    }

    @Test("permission to read does not imply permission to publish, whether from a role or a token")
    func readersOnly() {
        let rules = AccessRules(
            anonymousSubscribe: false,
            anonymousPublish: false,
            subscribeRoles: ["reader"],
            publishRoles: ["writer"]
        )
        var (reader, guest) = (TokenClaims(), TokenClaims())
        reader.roles = ["reader"]
        guest.permissions = [RoomPermission(pattern: Glob(Array("news".utf8)), actions: [.read])]
        for claims in [reader, guest] {
            #expect(Access.decide(Identity(claims), .read, RoomName("news"), under: rules) == nil)
            #expect(Access.decide(Identity(claims), .publish, RoomName("news"), under: rules) == .publishRole)
        }
    }

    /// One way to read a room: a request, and the kind of connection to send it on.
    private struct ReadPath: Sendable {
        var name: String
        var path = "/connection/websocket"
        var connect = "{}"
        var ask: @Sendable (_ room: String) -> String = { _ in "" }
    }

    private static let readPaths = [
        ReadPath(name: "subscribe") { #"{"id":2,"subscribe":{"channel":"\#($0)"}}"# },
        ReadPath(name: "subscribe from the beginning") {
            #"{"id":2,"subscribe":{"channel":"\#($0)","recover":true}}"#
        },
        ReadPath(name: "subscribe with a cursor") {
            #"{"id":2,"subscribe":{"channel":"\#($0)","ack":{"cursor":"c"}}}"#
        },
        ReadPath(name: "history") { #"{"id":2,"history":{"channel":"\#($0)","limit":5}}"# },
        ReadPath(name: "ack") { #"{"id":2,"ack":{"channel":"\#($0)","offset":1,"epoch":"abc0"}}"# },
        ReadPath(name: "connect.subs", connect: ##"{"subs":{"#bob":{"recover":true,"epoch":"abc0"}}}"##),
        ReadPath(name: "/ws join", path: "/ws") { #"{"type":"join","room":"\#($0)"}"# },
        ReadPath(name: "/ws room", path: "/ws?room=%23bob"),
    ]

    @Test("every way of reading serves a user's own room, and none exposes another user's")
    func everyReadPath() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        await node.publish("#bob", #""secret""#)
        for readPath in AccessTests.readPaths {
            for user in ["carl", "", "bob"] {
                let client = try RawClient(port: node.port)
                let query = (readPath.path.contains("?") ? "&" : "?") + "user=" + user
                #expect(client.upgrade(readPath.path + query) == 101)
                var said: [String] = []
                if !readPath.path.hasPrefix("/ws") {
                    client.say(#"{"id":1,"connect":\#(readPath.connect)}"#)
                    said.append(client.text() ?? "")
                }
                let question = readPath.ask("#bob")
                if !question.isEmpty { client.say(question) }
                // A live publication, followed by a sentinel that the client does receive.
                await node.publish("#bob", #""later secret""#)
                client.say(readPath.path.hasPrefix("/ws") ? #"{"type":"ping"}"# : #"{"id":9,"ping":{}}"#)
                while let text = client.text() {
                    said.append(text)
                    if text.hasPrefix(#"{"id":9,"#) || text == #"{"type":"pong"}"# { break }
                }
                let isRead = said.contains { $0.contains("secret") }
                #expect(isRead == (user == "bob"), "\(readPath.name) as \"\(user)\": \(said)")
                if user != "bob", readPath.name != "connect.subs" {
                    #expect(said.contains { $0.contains(#""code":103"#) }, "\(readPath.name): \(said)")
                }
            }
        }
        #expect(await node.metrics.refused(.personalRoom) == 14)
        await node.stop()
    }

    @Test("a browser whose request a proxy sends over a backend's connection does not inherit its permissions")
    func sharedConnection() async throws {
        let closed = GatewayNamespace.closed("closed:")
        let node = try await TestNode.start {
            $0.apiKey = Array("secret".utf8)
            $0.namespaces = [closed]
        }
        let client = try RawClient(port: node.port)
        let body = #"{"channel":"closed:a","data":1}"#
        client.send(
            "POST /api/publish HTTP/1.1\r\nHost: x\r\nX-API-Key: secret\r\nContent-Length: \(body.utf8.count)\r\n\r\n"
                + body
        )
        #expect(client.response().status == 200)
        _ = client.connect("?user=carl")
        for command in [
            ##""history":{"channel":"#bob","limit":1}"##, #""history":{"channel":"closed:a","limit":1}"#,
            #""publish":{"channel":"closed:a","data":1}"#,
        ] {
            #expect(client.ask("{\"id\":2,\(command)}", id: 2).contains(#""code":103"#), "\(command)")
        }
        await node.stop()
    }
}

extension GatewayNamespace {
    /// Clients neither read nor publish there.
    fileprivate static func closed(_ prefix: String) -> GatewayNamespace {
        var namespace = GatewayNamespace(prefix: Array(prefix.utf8))
        namespace.anonymousSubscribe = false
        namespace.anonymousPublish = false
        return namespace
    }
}
