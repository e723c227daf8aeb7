import Access
import Gateway
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

@Suite(.serialized, .ownThread)
struct EventStreamTests {
    @Test("a stream resumes after any event, even before the first message, and with its rooms reordered")
    func resumes() async throws {
        let node = try await TestNode.start()
        await node.publish("a", "0")
        let first = try StreamClient(node, "/sse?room=a&room=b")
        #expect(first.event().hasPrefix(#"joined {"room":"a""#))
        var ids = [first.lastID]
        let sent = ["1", "2", "3", "4"]
        for (room, text) in zip(["a", "b", "b", "a"], sent) { await node.publish(room, text) }
        for text in sent {
            #expect(first.payload() == text)
            ids.append(first.lastID)
        }
        await node.publish("a", "5")
        for (seen, id) in ids.enumerated() {
            let next = try StreamClient(node, "/sse?room=b&room=a&last_event_id=0", headers: "Last-Event-ID: \(id)\r\n")
            let rest = Array(sent[seen...]) + ["5"]
            #expect(rest.map { _ in next.payload() }.sorted() == rest)
        }
        await node.stop()
    }

    @Test("clients that get the same events have ids for their own rooms")
    func ownIDs() async throws {
        let node = try await TestNode.start()
        let clients = try ["a", "a", "a&room=b", "a"].map { try StreamClient(node, "/sse?room=" + $0) }
        await node.publish("a", "1")
        #expect(clients.allSatisfy { $0.payload() == "1" && $0.lastID.contains("_0000000000000001") })
        #expect(clients.map { $0.lastID.contains(",") } == [false, false, true, false])
        await node.stop()
    }

    @Test("a stalled reader is bounded, and gets every message with its own id")
    func stalled() async throws {
        let node = try await TestNode.start { ($0.writeLimit, $0.socketSendBuffer) = (16 << 10, 8 << 10) }
        let slow = try StreamClient(node, "/sse?room=a", receiveBuffer: 8 << 10)
        for n in 1...300 { await node.publish("a", "[\(n),\"\(String(repeating: "x", count: 500))\"]") }
        let metrics = await node.metrics
        #expect(metrics.pauses > 0 && metrics.queuedBytes <= 16 << 10)
        #expect((1...300).allSatisfy { (n: Int) in slow.payload() == "[\(n)" && Int(slow.lastID.suffix(16)) == n })
        await node.stop()
    }

    @Test("no payload can forge an event, and typed bytes stay bytes")
    func payloads() async throws {
        let node = try await TestNode.start()
        let client = try StreamClient(node, "/sse?room=a")
        await node.onLoop { broker, _ in
            let body = MessageBody(payload: ArraySlice("x\n\nid: 9\r".utf8), isJSON: false)
            broker.append(RoomName("a"), body.encoded()[...])
            return ()
        }
        #expect(client.payload() == #""x\n\nid: 9\r""#)
        // MessagePack for 49, which is also text, and JSON.
        _ = try StreamClient(
            node,
            "/api/publish?channel=a",
            headers: "Content-Type: application/msgpack\r\n",
            body: "1"
        )
        let typed = client.event()
        #expect(typed.contains(#""b64data":"MQ==""#) && typed.contains(#"{"content_type":"application/msgpack"}"#))
        await node.stop()
    }

    @Test("a request that cannot be served gets a status")
    func refusals() async throws {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", rooms: ["$board"])
        let node = try await TestNode.start { ($0.tokens, $0.roomsPerConnection) = (tokens, 2) }
        let statuses = [
            "room=": 400, "room=a%0Ab": 400, "room=a&room=b&room=c": 400, "room=a&last_event_id=x": 400,
            "room=a&room=b&last_event_id=1-1": 400, "room=a&token=forged": 401, "room=a&room=$board": 403,
            "room=$board&token=ann": 200, "token=ann": 200,
        ]
        for (query, status) in statuses {
            #expect(try StreamClient(node, "/sse?" + query).status == status, "\(query)")
        }
        await node.stop()
    }

    @Test("a silent client stays until a drain, which an EventSource survives")
    func drain() async throws {
        let node = try await TestNode.start {
            ($0.pingInterval, $0.pingTimeout, $0.idleTimeout) = (
                .milliseconds(50), .milliseconds(50), .milliseconds(50)
            )
        }
        let client = try StreamClient(node, "/sse?room=a")
        _ = client.event()
        #expect((0..<4).allSatisfy { _ in client.read(upTo: "\n") == ": ping" })
        _ = await node.onLoop { _, edge in
            edge.retire()
            return edge.move(1)
        }
        #expect(client.event() == #"disconnect {"code":3001,"reason":"shutdown","reconnect":true}"#)
        #expect(try StreamClient(node, "/sse?room=a").status == 503)
        let browser = try StreamClient(node, "/sse?room=a", headers: "Accept: text/event-stream\r\n")
        #expect(browser.status == 200 && browser.read(upTo: "\n").hasPrefix("retry: "))
        await node.stop()
    }

    @Test("the reserved connections only admit their roles")
    func reserved() async throws {
        var tokens = NamedTokens()
        tokens.add("nurse", user: "ann", roles: ["critical"])
        let node = try await TestNode.start {
            $0.tokens = tokens
            $0.maxConnections = 4
            $0.reservedConnections = 3
            $0.reservedRoles = ["critical"]
        }
        let clients = try ["", "", "&token=nurse"].map { try StreamClient(node, "/sse?room=a" + $0) }
        #expect(clients.map(\.status) == [200, 429, 200])
        await node.stop()
    }
}
