import Access
import ClientProtocol
import Foundation
import Hubs
import Primitives
import Rooms
import TestKit
import Testing
import WebSocket

@testable import Sessions

/// A page with 1,000 rooms on default limits, and the bounds on what such pages send.
@Suite struct ManyRoomsTests {
    private typealias Node = SessionTests.Node
    private static let rooms = (0..<1000).map { "chat:acme:0f8fad5b-d9cb-469f-a165-70867728950e:\($0)" }
    private var rooms: [String] { Self.rooms }
    /// A token with all rooms, as long as a real one.
    private let token = "all@" + String(repeating: "@", count: 70_000)

    private func node(_ change: (inout GatewayConfiguration) -> Void = { _ in }) -> Node {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann")
        tokens.add("all", user: "ann", rooms: rooms)
        tokens.add("two", user: "ann", rooms: ["a", "b"])
        tokens.add("three", user: "ann", rooms: ["a", "b", "c"])
        return .quiet {
            $0.tokens = tokens
            change(&$0)
        }
    }

    /// What an SDK sends after a reconnect, with data in place of subscription tokens.
    private func subscribes(padding: Int = 100) -> String {
        let data = String(repeating: "7", count: padding)
        return rooms.enumerated().map { "{'id':\($0 + 2),'subscribe':{'channel':'\($1)','data':\(data)}}" }
            .joined(separator: "\n")
    }

    private func count(_ text: String, in output: String) -> Int {
        output.components(separatedBy: text.replacingOccurrences(of: "'", with: "\"")).count - 1
    }

    private func finish(_ peer: EdgePeer) -> String {
        peer.node.run(seconds: 4)
        return peer.stream.takeText()
    }

    /// Sends the start of a frame that is never completed.
    private func stall(_ node: Node, after bytes: Int) -> EdgePeer {
        let peer = EdgePeer(node, "GET /connection/websocket")
        let start = UnsafeMutableRawBufferPointer.allocate(byteCount: 14 + bytes, alignment: 1)
        defer { start.deallocate() }
        // The payload of an unfinished frame is not read.
        start.copyBytes(from: [0x81, 0xFF, 0, 0, 0, 0, 0, 0xFF, 0, 0, 0, 0, 0, 0] as [UInt8])
        _ = peer.stream.handler?.received(start)
        node.settle()
        return peer
    }

    // MARK: Resuming

    @Test("connect and 1,000 subscribes work in one message", arguments: ["whole", "fragments", "compressed"])
    func oneMessage(form: String) throws {
        let node = node { $0.namespaces[0].compression = true }
        let peer = EdgePeer(node, "GET /connection/websocket", ["Sec-WebSocket-Extensions: permessage-deflate"])
        let message = EdgePeer.bytes("{'id':1,'connect':{'token':'ann'}}\n" + subscribes())
        switch form {
        case "whole": peer.stream.receive(RawClient.frame(message, opcode: 1))
        case "compressed":
            let deflated = try #require(message.withUnsafeBytes(MessageDeflater().deflate))
            peer.stream.receive(RawClient.frame(deflated, opcode: 0x41))
        default:
            for start in stride(from: 0, to: message.count, by: 50_000) {
                var frame = RawClient.frame(Array(message[start...].prefix(50_000)), opcode: start == 0 ? 1 : 0)
                if start + 50_000 < message.count { frame[0] &= 0x7F }
                peer.stream.receive(frame)
            }
        }
        node.settle()
        #expect((1..<1000).contains(node.broker.subscriptions.count), "others are served in between")
        #expect(count("'epoch'", in: finish(peer)) == 1001 && !peer.stream.isClosed)
    }

    @Test("a token's 1,000 rooms resume from their positions, with a bounded reply, and survive a refresh")
    func positions() throws {
        let (node, text) = (node(), "1" + String(repeating: "7", count: 999))
        for room in rooms {
            node.broker.append(RoomName(room), MessageBody(payload: ArraySlice(text.utf8)).encoded()[...])
        }
        node.settle()
        let subs = node.broker.rooms.map { "'\($0.name)':{'recover':true,'epoch':'\(String($0.epoch, radix: 16))'}" }
        let peer = EdgePeer(node, "GET /connection/websocket")
        peer.say("{'id':1,'connect':{'token':'\(token)','subs':{\(subs.joined(separator: ","))}}}")
        let output = peer.stream.takeText()
        #expect(count("'recovered':true", in: output) == 1000)
        let inReply = count(text, in: output.components(separatedBy: #"{"push""#)[0])
        #expect((1...100).contains(inReply), "the others follow as publications")
        peer.ask("'refresh':{'token':'\(token)'}", "'refresh'")
        #expect(!peer.stream.isClosed && node.edge.sessions.all { $0.memberships.count == 1001 }.count == 1)
    }

    @Test("a room that the client subscribes to at the end of a large frame is not a server-side one too")
    func chosenAndGiven() {
        let peer = EdgePeer(node(), "GET /connection/websocket")
        peer.say("{'id':1,'connect':{'token':'\(token)'}}\n" + subscribes(padding: 1))
        #expect(count("chat:acme", in: finish(peer)) == 0)
    }

    @Test("an HTTP stream takes 1,000 subscribes in one request, even above the size of a message between nodes")
    func emulation() throws {
        let node = node()
        let peer = EdgePeer(node, "POST /connection/http_stream", body: "{'id':1,'connect':{'token':'ann'}}")
        let session = try #require(node.edge.sessions.all { _ in true }.first as? CentrifugoSession)
        let key = String(decoding: session.emulationKey ?? [], as: UTF8.self)
        let data = subscribes(padding: 1100).replacingOccurrences(of: "'", with: #"\'"#)
            .replacingOccurrences(of: "\n", with: #"\n"#)
        EdgePeer(node, "POST /emulation", body: "{'node':'n','session':'\(key)','data':'\(data)'}").gets(" 204 ")
        #expect(count("'epoch'", in: finish(peer)) == 1001)
    }

    @Test("rooms, positions and tokens may exceed http_head, and nothing else may")
    func heads() throws {
        let (node, query) = (node(), rooms.map { "room=\($0)" }.joined(separator: "&"))
        let first = EdgePeer(node, "GET /sse?token=ann&\(query)").stream.takeText()
        #expect(count("event: joined", in: first) == 1000)
        let id = try #require(first.components(separatedBy: "id: ").last?.prefix { $0 != "\n" })
        node.publish(rooms[999], "4711")
        EdgePeer(node, "GET /sse?token=ann&\(query)", ["Last-Event-ID: \(id)"]).gets(" 200 …4711")
        EdgePeer(node, "GET /ws", ["Authorization: Bearer \(token)"]).gets(" 101 ")
        let connect = "%7B%22id%22:1,%22connect%22:%7B%22token%22:%22\(token)%22%7D%7D"
        EdgePeer(node, "GET /connection/sse?cf_connect=\(connect)").gets(" 200 …\(rooms[999])")
        EdgePeer(node, "GET /sse?room=a&other=\(token)").gets(" 431 ")
        EdgePeer(node, "POST /api/info", ["Authorization: Bearer \(token)"]).gets(" 431 ")
    }

    @Test("subscribes of a large frame that a slow node reaches too late are refused for now")
    func lateSubscribes() {
        let peer = EdgePeer(node(), token: "ann")
        peer.say(subscribes())
        let begun = count("'epoch'", in: peer.stream.takeText())
        peer.node.loop.now = peer.node.loop.now + .seconds(3)
        #expect((1..<1000).contains(begun))
        #expect(count("'code':111", in: finish(peer)) == 1000 - begun)
    }

    // MARK: Hooks

    @Test("subscribes that a slow hook would let time out are refused for now")
    func slowHook() {
        let node = node { $0.namespaces[0].hooks.subscribe = HookEndpoint(.subscribe, "u") }
        let peer = EdgePeer(node, token: "ann")
        // In one small frame, only the hook can make them overdue.
        peer.say((0..<1000).map { "{'id':\($0 + 2),'subscribe':{'channel':'\($0)'}}" }.joined(separator: "\n"))
        var errors: [Int] = []
        for _ in 0..<5 {
            node.run(seconds: 1)
            for _ in 0..<min(32, node.backend.calls.count) { node.backend.calls.removeFirst()(.success(HookResult())) }
            node.settle()
            errors.append(count("'code':111", in: peer.stream.takeText()))
        }
        #expect(errors.prefix(2) == [0, 0] && errors.reduce(0, +) == 1000 - 64 - 2 * 32, "\(errors)")
    }

    @Test("an event stream asks the hook about max_queue rooms at a time")
    func streamHook() {
        let node = node { $0.namespaces[0].hooks.subscribe = HookEndpoint(.subscribe, "u") }
        let peer = EdgePeer(node, "GET /sse?token=ann&" + rooms.map { "room=\($0)" }.joined(separator: "&"))
        var most = 0
        while !node.backend.calls.isEmpty {
            most = max(most, node.backend.calls.count)
            node.backend.calls.removeFirst()(.success(HookResult()))
        }
        #expect(most == 64 && count("event: joined", in: finish(peer)) == 1000)
    }

    // MARK: The limit

    @Test("the limit applies to chosen and to given rooms, names itself, and reloads")
    func limit() throws {
        let node = node { ($0.roomsPerConnection, $0.broadcastRoom) = (2, "all") }
        let refused = EdgePeer(node, "GET /connection/websocket")
        refused.ask("'connect':{'token':'three'}", "names 3 rooms, but limits.rooms_per_connection is 2")
        let peer = EdgePeer(node, token: "two")
        for room in ["x", "y"] { peer.ask("'subscribe':{'channel':'\(room)'}", "'epoch'") }
        for room in ["z", "a"] { peer.ask("'subscribe':{'channel':'\(room)'}", "106…limits.rooms_per_connection") }
        try node.call(.subscribe, #"{"user":"ann","channel":"c"}"#)
        peer.gets("", without: "subscribe")
        var raised = node.edge.configuration
        raised.roomsPerConnection = 3
        node.edge.adopt(raised)
        peer.ask("'subscribe':{'channel':'z'}", "'epoch'")
        try node.call(.subscribe, #"{"user":"ann","channel":"c"}"#)
        peer.gets("'channel':'c','subscribe'")
        _ = EdgePeer(node, token: "three")
    }

    @Test("each room is found while many others come and go")
    func index() throws {
        let peer = EdgePeer(node(), token: "ann")
        let session = try #require(peer.node.edge.sessions.all { _ in true }.first)
        var (random, held) = (Xoshiro256(seed: 1), Set<String>())
        for _ in 0..<600 {
            let room = rooms[Int(random.below(62))]
            let method = held.remove(room) == nil && held.insert(room).inserted ? "subscribe" : "unsubscribe"
            peer.ask("'\(method)':{'channel':'\(room)'}", "'\(method)'")
            #expect(Set(rooms.prefix(62).compactMap { session[RoomName($0)]?.name.description }) == held)
        }
    }

    @Test("many names and patterns in a token grant what a few would")
    func grants() {
        var claims = TokenClaims()
        claims.rooms = rooms.map { RoomName("$" + $0) }
        claims.permissions = [("$" + rooms[0], Action.publish), ("$one", .read), ("$team:*", .read), (#"$\*"#, .read)]
            .map { RoomPermission(pattern: Glob(Array($0.utf8)), actions: [$1]) }
        let identity = Identity(claims)
        func allowed(_ action: Action) -> [String] {
            [rooms[0], rooms[999], "one", "team:a", "*", "other"]
                .filter { Access.decide(identity, action, RoomName("$" + $0), under: .tokensOnly) == nil }
        }
        #expect(allowed(.read) == [rooms[0], rooms[999], "one", "team:a", "*"] && allowed(.publish) == [rooms[0]])
    }

    // MARK: Memory

    @Test("large inputs share a budget, and those that stall make way after a while")
    func budget() {
        let node = node { $0.handshakeTimeout = .seconds(60) }
        let stalled = (0..<5).map { _ in stall(node, after: 8 << 20) }
        #expect(stalled.map(\.stream.isClosed) == [false, false, false, false, true])
        stalled[4].gets(LargeInputs.refusal)
        let body = String(repeating: "a", count: 600 << 10)
        EdgePeer(node, "POST /emulation", body: body).gets(" 503 ")
        EdgePeer(node, "GET /sse?room=\(body)").gets(" 503 ")
        EdgePeer(node).ask("'ping':{}", "'ping'")
        node.run(seconds: 5)
        #expect(!stall(node, after: 8 << 20).stream.isClosed)
        #expect(stalled.map(\.stream.isClosed) == [true, false, false, false, true])
        stalled[1].stream.close()
        #expect(!stall(node, after: 8 << 20).stream.isClosed && !stalled[2].stream.isClosed)
    }

    @Test("a frame that is too large for any page is refused at its header, and so is a large message on /ws")
    func tooLarge() {
        for (path, length) in [("/connection/websocket", [2, 0, 0, 0]), ("/ws", [0, 1, 0, 1] as [UInt8])] {
            let peer = EdgePeer(node(), "GET \(path)")
            peer.stream.receive([0x81, 0xFF, 0, 0, 0, 0] + length)
            peer.gets("message too large")
        }
    }
}
