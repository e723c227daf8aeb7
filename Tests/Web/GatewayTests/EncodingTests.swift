import Hubs
import Primitives
import Rooms
import Sessions
import TestKit
import Testing
import WebSocket

/// Subscribers of one room that use different encodings.
@Suite(.serialized, .ownThread)
struct EncodingTests {
    private static let protobuf = "Sec-WebSocket-Protocol: centrifuge-protobuf\r\n"
    private static let deflate = "Sec-WebSocket-Extensions: permessage-deflate; client_max_window_bits\r\n"
    /// `{"id":1,"connect":{}}` and `{"id":2,"subscribe":{"channel":"a"}}`.
    private static let connect: [UInt8] = [4, 0x08, 1, 0x22, 0]
    private static let subscribe: [UInt8] = [7, 0x08, 2, 0x2A, 3, 0x0A, 1, UInt8(ascii: "a")]

    private static func node() async throws -> TestNode {
        try await TestNode.start {
            var namespace = GatewayNamespace()
            namespace.compression = true
            $0.namespaces = [namespace]
        }
    }

    /// Strips the varint length prefix.
    private static func withoutLength(_ bytes: some Sequence<UInt8>) -> [UInt8] {
        Array(bytes.drop { $0 >= 0x80 }.dropFirst())
    }

    private static func inflated(_ frame: RawClient.Frame) throws -> [UInt8]? {
        guard case .deflated(let payload) = frame else { return nil }
        return try payload.withUnsafeBytes { try MessageInflater().inflate($0, limit: 1 << 20) }
    }

    @Test("a client of centrifuge-protobuf is answered and served in binary frames")
    func binary() async throws {
        let node = try await TestNode.start()
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/connection/websocket", headers: Self.protobuf) == 101)
        // Both commands in one frame.
        client.send(RawClient.frame(Self.connect + Self.subscribe, opcode: 2))
        guard case .binary(let connected) = client.frame(), case .binary(let subscribed) = client.frame() else {
            Issue.record("no binary replies")
            return
        }
        #expect(Self.withoutLength(connected).starts(with: [0x08, 1, 0x2A]), "a connect result: \(connected)")
        #expect(Self.withoutLength(subscribed).starts(with: [0x08, 2, 0x32]), "a subscribe result: \(subscribed)")
        await node.publish("a", #"{"n":1}"#)
        guard case .binary(let push) = client.frame() else {
            Issue.record("no binary push")
            return
        }
        let channelAndPublication: [UInt8] = [0x12, 1, UInt8(ascii: "a"), 0x22]
        let content = Self.withoutLength(push)
        #expect(content.first == 0x22, "a push: \(push)")
        #expect(Self.withoutLength(content.dropFirst()).starts(with: channelAndPublication), "\(push)")
        #expect(String(decoding: push, as: UTF8.self).contains(#"{"n":1}"#))
        // Frames of the other format are refused.
        client.say(#"{"id":3,"ping":{}}"#)
        #expect(client.frame() == .close(3506))
        await node.stop()
    }

    @Test("a room's messages are compressed once, for the clients that negotiated it")
    func compressed() async throws {
        let node = try await Self.node()
        let plain = try RawClient(port: node.port)
        #expect(plain.connect().contains("connect"))
        #expect(plain.ask(#"{"id":2,"subscribe":{"channel":"a"}}"#, id: 2).contains("subscribe"))
        var compressed: [RawClient] = []
        for _ in 0..<3 {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket", headers: Self.deflate) == 101)
            client.say(#"{"id":1,"connect":{}}"#)
            #expect(client.text()?.contains("connect") == true, "replies are not compressed")
            #expect(client.ask(#"{"id":2,"subscribe":{"channel":"a"}}"#, id: 2).contains("subscribe"))
            compressed.append(client)
        }
        let binary = try RawClient(port: node.port)
        #expect(binary.upgrade("/connection/websocket", headers: Self.deflate + Self.protobuf) == 101)
        binary.send(RawClient.frame(Self.connect + Self.subscribe, opcode: 2))
        _ = (binary.frame(), binary.frame())

        let text = String(repeating: "the bridge is closed until noon, ", count: 20)
        await node.publish("a", "\"\(text)\"")
        let message = try #require(plain.text())
        #expect(message.contains(text))
        for client in compressed {
            let frame = client.frame()
            let inflated = try #require(try Self.inflated(frame))
            #expect(String(decoding: inflated, as: UTF8.self) == message)
        }
        let frame = binary.frame()
        #expect(String(decoding: try #require(try Self.inflated(frame)), as: UTF8.self).contains(text))
        let metrics = await node.metrics
        #expect(metrics.plainBytes > UInt64(2 * text.utf8.count) && metrics.plainBytes < UInt64(3 * text.utf8.count))
        #expect(metrics.deflatedBytes > 0 && metrics.deflatedBytes * 3 < metrics.plainBytes)
        // Too short to gain anything.
        await node.publish("a", "1")
        #expect(compressed[0].text()?.contains(#""data":1"#) == true)
        await node.stop()
    }

    @Test("compressed commands are read; one that inflates beyond the limit closes with 1009")
    func bomb() async throws {
        let node = try await Self.node()
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/ws", headers: Self.deflate) == 101)
        let deflater = MessageDeflater()
        func compressed(_ text: String) throws -> [UInt8] {
            try #require(Array(text.utf8).withUnsafeBytes { deflater.deflate($0) })
        }
        let room = String(repeating: "r", count: 200)
        client.send(RawClient.frame(try compressed(#"{"type":"join","room":"\#(room)"}"#), opcode: 0x41))
        #expect(client.text()?.contains(room) == true)
        let bomb = try compressed(String(repeating: " ", count: 10 << 20))
        #expect(bomb.count < 64 << 10, "within the limit while compressed")
        client.send(RawClient.frame(bomb, opcode: 0x41))
        #expect(client.frame() == .close(1009))
        await node.stop()
    }

    @Test("compression is off unless a namespace enables it")
    func off() async throws {
        let node = try await TestNode.start()
        let client = try RawClient(port: node.port)
        client.send(
            "GET /ws HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\(Self.deflate)"
                + "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
        )
        let answer = client.response()
        #expect(answer.status == 101 && !answer.head.lowercased().contains("extensions"))
        client.send(RawClient.frame([0xAA], opcode: 0x41))
        #expect(client.frame() == .close(1002))
        await node.stop()
    }
}
