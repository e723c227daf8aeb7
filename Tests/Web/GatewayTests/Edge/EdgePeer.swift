import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// A client of an edge without sockets. In all texts, `'` stands for `"`. In patterns, `…` stands for any text.
struct EdgePeer {
    let node: SessionTests.Node
    let stream = SessionTests.Stream(highWater: .max)

    /// Sends a request from 10.0.0.1. A GET offers to upgrade to a WebSocket.
    init(_ node: SessionTests.Node, _ line: String, _ headers: [String] = [], body: String = "", settles: Bool = true) {
        let key = "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="
        let upgrade = ["Upgrade: websocket", "Connection: Upgrade", "Sec-WebSocket-Version: 13", key]
        var head = ["\(line) HTTP/1.1", "Host: test"] + headers
        head += line.hasPrefix("GET") ? upgrade : ["Content-Length: \(body.utf8.count)"]
        self.node = node
        stream.peerAddress = "10.0.0.1"
        stream.handler = node.edge.accept(stream, isShort: false, isLast: false)
        stream.receive(Self.bytes("\(head.joined(separator: "\r\n"))\r\n\r\n\(body)"))
        if settles { node.settle() }
    }

    /// A connected SDK.
    init(_ node: SessionTests.Node, token: String = "") {
        self.init(node, "GET /connection/websocket")
        ask("'connect':{'token':'\(token)'}", "'connect':{'client'")
    }

    static func bytes(_ text: String) -> [UInt8] { text.utf8.map { $0 == 0x27 ? 0x22 : $0 } }

    static func expect(_ text: String, _ pattern: String, at location: SourceLocation = #_sourceLocation) {
        var rest: ArraySlice<UInt8>? = ArraySlice(text.utf8)
        for part in pattern.split(separator: "…") {
            rest = rest?.firstRange(of: bytes(String(part))).flatMap { rest?[$0.upperBound...] }
        }
        #expect(rest != nil, "\(pattern) is not in \(text)", sourceLocation: location)
    }

    func say(_ text: String, settles: Bool = true) {
        stream.receive(RawClient.frame(Self.bytes(text), opcode: 1))
        if settles { node.settle() }
    }

    /// Checks what the client has been sent since the last check.
    func gets(_ pattern: String, without unwanted: String? = nil, at location: SourceLocation = #_sourceLocation) {
        let text = stream.takeText()
        Self.expect(text, pattern, at: location)
        if let unwanted { #expect(!text.contains(unwanted), sourceLocation: location) }
    }

    func ask(_ command: String, _ pattern: String, at location: SourceLocation = #_sourceLocation) {
        say("{'id':2,\(command)}")
        gets(pattern, at: location)
    }
}

extension SessionTests.Node {
    /// A node with one namespace, tokens and the API key "key", and without pings or a broadcast room.
    static func quiet(_ change: (inout GatewayConfiguration) -> Void = { _ in }) -> Self {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", roles: ["editor"])
        tokens.add("old", user: "ann", end: 1)
        tokens.add("plan", user: "ann", for: "$plan")
        return Self(highWater: .max) {
            $0.tokens = tokens
            $0.namespaces = [GatewayNamespace()]
            $0.apiKey = Array("key".utf8)
            $0.pingInterval = .seconds(86_400)
            $0.idleTimeout = .zero
            $0.broadcastRoom = ""
            change(&$0)
        }
    }

    func publish(_ room: String, _ texts: String...) {
        for text in texts { broker.append(RoomName(room), MessageBody(payload: ArraySlice(text.utf8)).encoded()[...]) }
        settle()
    }

    /// A message that was published 300 ms ago.
    func message(_ text: String, at offset: UInt64, timeToLive: UInt64 = 0) -> Publication {
        let body = MessageBody(payload: ArraySlice(text.utf8), timeToLive: timeToLive)
        return Publication(offset: offset, timestamp: loop.wall - 300, body: body.encoded()[...])
    }

    func tell(_ directives: EdgeDirective...) {
        broker.directives += directives
        settle()
    }

    /// Ends all subscriptions, as the broker does when it cannot continue them.
    func cancelSubscriptions() {
        for (row, room) in broker.rooms.enumerated() {
            broker.directives += room.live.map { .resubscribe(SessionID(slot: $0, generation: 1), room.name) }
            broker.rooms[row].live = []
        }
        settle()
    }
}
