import EventLoops
import Foundation
import Gateway
import Hubs
import Primitives
import Rooms
import Sessions
import SystemOpenSSL
import TestKit
import Testing

@Suite(.serialized, .ownThread)
struct DrainTests {
    /// The whole seconds of a `Retry-After`.
    private func retryAfter(_ head: String) -> Int? {
        head.split(separator: "\r\n").first { $0.lowercased().hasPrefix("retry-after: ") }
            .flatMap { Int($0.dropFirst(13)) }
    }

    @Test(
        """
        a drained node refuses clients with Retry-After, and closes the others with 3001 and \
        1012
        """
    )
    func courses() async throws {
        let node = try await TestNode.start()
        let centrifugo = try RawClient(port: node.port)
        _ = centrifugo.connect()
        let plain = try RawClient(port: node.port)
        #expect(plain.upgrade("/ws") == 101)
        #expect(await node.eventually { broker, _ in broker.rooms.first?.live.count == 2 })
        await node.onLoop { _, edge in edge.retire() }
        var waits: Set<Int> = []
        for path in ["/ws", "/connection/websocket", "/ws", "/ws", "/ws", "/ws", "/ws", "/ws"] {
            let late = try RawClient(port: node.port)
            late.send("GET \(path) HTTP/1.1\r\nHost: x\r\n\r\n")
            let answer = late.response()
            #expect(answer.status == 503 && answer.body.contains("draining"))
            waits.insert(try #require(retryAfter(answer.head)))
        }
        #expect(waits.allSatisfy { (5...10).contains($0) } && waits.count > 1, "not all at once: \(waits)")
        #expect(centrifugo.ask(#"{"id":2,"ping":{}}"#, id: 2) == #"{"id":2,"ping":{}}"#, "until they are told to go")
        #expect(await node.onLoop { _, edge in edge.move(1) } == 1)
        #expect(await node.eventually { _, edge in edge.metrics.activeSessions == 1 })
        #expect(await node.onLoop { _, edge in edge.move(.max) } == 1)
        #expect(centrifugo.frame() == .close(3001))
        #expect(plain.frame() == .close(1012))
        #expect(await node.eventually { _, edge in edge.clientsLeft == 0 && edge.metrics.activeSessions == 0 })
        let metrics = await node.metrics
        #expect(metrics.moved == 2 && metrics.cut == 0)

        await node.onLoop { _, edge in edge.serve() }
        let again = try RawClient(port: node.port)
        #expect(again.connect().contains("\"client\""))
        await node.onLoop { _, edge in edge.retire() }
        #expect(await node.onLoop { _, edge in edge.move(.max) } == 1, "a client that connected between two drains")
        #expect(again.frame() == .close(3001))
        await node.stop()
    }

    @Test("a publish that was accepted is answered before its connection closes, and nothing more is read")
    func answered() async throws {
        let node = try await TestNode.start()
        let client = try RawClient(port: node.port)
        _ = client.connect()
        await node.onLoop { broker, _ in broker.isSilent = true }
        client.say(#"{"id":5,"publish":{"channel":"a","data":1}}"#)
        #expect(await node.eventually { broker, _ in broker.silenced.count == 1 })
        await node.onLoop { _, edge in
            edge.retire()
            _ = edge.move(.max)
        }
        client.say(#"{"id":6,"publish":{"channel":"a","data":2}}"#)
        await node.publish("ws_broadcast", "7")
        #expect(client.text()?.contains("ws_broadcast") == true, "what is sent meanwhile arrives")
        #expect(await node.onLoop { broker, edge in broker.silenced.count == 1 && edge.metrics.activeSessions == 1 })
        await node.onLoop { broker, _ in
            let position = Position(epoch: 0xabc, offset: 9)
            broker.directives.append(.published(broker.silenced[0], .success(.appended(position))))
        }
        #expect(client.text()?.hasPrefix(#"{"id":5,"publish""#) == true)
        #expect(client.frame() == .close(3001))
        await node.stop()
    }

    @Test("a subscribe that waits for its room's owner is answered before its connection closes")
    func joining() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        await node.onLoop { broker, _ in broker.ownerless = ["a"] }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        client.say(#"{"id":5,"subscribe":{"channel":"a"}}"#)
        #expect(await node.eventually { _, edge in edge.metrics.messagesReceived == 2 })
        await node.onLoop { _, edge in
            edge.retire()
            _ = edge.move(.max)
        }
        #expect(await node.metrics.activeSessions == 1)
        await node.onLoop { broker, _ in broker.find("a") }
        #expect(client.text()?.hasPrefix(#"{"id":5,"subscribe""#) == true)
        #expect(client.frame() == .close(3001))
        await node.stop()
    }

    /// A client that does not read, with `count` messages of 4 KiB for it.
    private func slowReader(_ node: TestNode, _ count: Int) async throws -> RawClient {
        let client = try RawClient(port: node.port, receiveBuffer: 4096)
        #expect(client.upgrade("/ws?room=live:a") == 101)
        #expect(client.text()?.contains("joined") == true)
        let payload = String(repeating: "x", count: 4096)
        for number in 0..<count { await node.publish("live:a", #"{"n":\#(number),"p":"\#(payload)"}"#) }
        #expect(await node.eventually { _, edge in edge.metrics.queuedBytes > 0 })
        return client
    }

    private static func small(_ configuration: inout GatewayConfiguration) {
        configuration.socketSendBuffer = 8192
        configuration.writeLimit = 1 << 20
    }

    @Test("everything that was queued for a slow reader arrives before the close")
    func queueArrives() async throws {
        let node = try await TestNode.start(Self.small)
        let client = try await slowReader(node, 100)
        await node.onLoop { _, edge in
            edge.retire()
            _ = edge.move(.max)
        }
        #expect(await node.onLoop { _, edge in edge.clientsLeft } == 1, "it waits for the reader")
        await node.publish("live:a", #"{"n":100}"#)
        for number in 0..<100 { #expect(client.text()?.hasPrefix(#"{"n":\#(number),"#) == true) }
        // Messages published after the drain began may be dropped, but then the client must be notified.
        var last = client.frame()
        if case .text(let notice) = last {
            #expect(notice.contains("dropped"))
            last = client.frame()
        }
        #expect(last == .close(1012))
        #expect(await node.eventually { _, edge in edge.clientsLeft == 0 && edge.metrics.moved == 1 })
        await node.stop()
    }

    @Test("a client that does not read is cut off at the deadline")
    func cut() async throws {
        let node = try await TestNode.start(Self.small)
        let client = try await slowReader(node, 100)
        await node.onLoop { _, edge in
            edge.retire()
            _ = edge.move(.max)
        }
        #expect(await node.onLoop { _, edge in edge.cut() } == 1)
        #expect(await node.eventually { broker, edge in edge.clientsLeft == 0 && broker.openSessions == 0 })
        let metrics = await node.metrics
        #expect(metrics.cut == 1 && metrics.moved == 0 && metrics.queuedBytes == 0)
        _ = client.readToEnd()
        await node.stop()
    }

    @Test("connected backends can still publish and get Connection: close, and idle connections are closed")
    func http() async throws {
        let node = try await TestNode.start()
        let body = #"{"channel":"a","data":1}"#
        let request = "POST /api/publish HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
        let resting = try RawClient(port: node.port)
        let busy = try RawClient(port: node.port)
        for client in [resting, busy] {
            client.send(request)
            #expect(client.response().status == 200)
        }
        await node.onLoop { _, edge in edge.retire() }
        busy.send(request)
        let answer = busy.response()
        #expect(answer.status == 200 && answer.head.contains("Connection: close"))
        #expect(busy.readToEnd().isEmpty)
        #expect(await node.onLoop { _, edge in edge.move(.max) } == 0, "no session, nothing to wait for")
        #expect(resting.readToEnd().isEmpty)
        let late = try RawClient(port: node.port)
        late.send(request)
        let last = late.response()
        #expect(last.status == 200 && last.head.contains("Connection: close"))
        #expect(await node.eventually { _, edge in edge.clientsLeft == 0 })
        await node.stop()
    }

    @Test("a node that waits for its balancer admits clients, and keeps no HTTP connection open")
    func delay() async throws {
        let node = try await TestNode.start()
        await node.onLoop { _, edge in edge.edge.expectDrain() }
        let client = try RawClient(port: node.port)
        client.send("POST /api/info HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}")
        #expect(client.response().head.contains("Connection: close"))
        let browser = try RawClient(port: node.port)
        browser.send("GET /sse?room=a HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(await node.eventually { _, edge in edge.metrics.activeSessions == 1 })
        await node.stop()
    }

    @Test(
        "a drained node fails health checks and sends live readers elsewhere",
        arguments: ["OPTIONS /", "GET /streams/a?offset=-1&live=long-poll"]
    )
    func passing(request: String) async throws {
        let node = try await TestNode.start()
        await node.onLoop { _, edge in edge.retire() }
        let client = try RawClient(port: node.port)
        client.send("\(request) HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(client.response().status == 503)
        await node.stop()
    }

    @Test("a stopping node waits for a request that it has begun to read, although the drain does not")
    func lastRequest() async throws {
        let node = try await TestNode.start()
        await node.onLoop { _, edge in edge.retire() }
        let (client, body) = (try RawClient(port: node.port), #"{"channel":"a","data":1}"#)
        client.send("POST /api/publish HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n")
        #expect(await node.eventually { _, edge in edge.edge.lastUse != nil })
        #expect(
            await node.onLoop { _, edge in [edge.move(.max), edge.clientsLeft, edge.edge.finishRequests()] } == [
                0, 0, 1,
            ]
        )
        client.send(body)
        #expect(client.response().status == 200)
        #expect(await node.eventually { _, edge in edge.edge.finishRequests() == 0 })
        await node.stop()
    }

    @Test("a session is closed only once the cluster has its acknowledgements")
    func acknowledgements() async throws {
        let node = try await TestNode.start()
        let browser = try RawClient(port: node.port)
        browser.send("GET /sse?room=a HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(await node.eventually { _, edge in edge.metrics.activeSessions == 1 })
        await node.onLoop { broker, edge in
            broker.savesCursors = false
            edge.retire()
            _ = edge.move(.max)
        }
        try await Task.sleep(for: .milliseconds(100))
        #expect(await node.onLoop { _, edge in edge.metrics.moved } == 0)
        await node.onLoop { broker, _ in broker.savesCursors = true }
        #expect(await node.eventually { _, edge in edge.metrics.moved == 1 })
        await node.stop()
    }

    @Test("a node that does not know its cluster refuses every request for the time being")
    func unknownCluster() async throws {
        let node = try await TestNode.start()
        await node.onLoop { broker, _ in broker.knowsCluster = false }
        let client = try RawClient(port: node.port)
        client.send("GET /streams/a HTTP/1.1\r\nHost: x\r\n\r\n")
        let answer = client.response()
        #expect(answer.status == 503 && answer.head.contains("Retry-After"))
        await node.stop()
    }

    @Test("a node without memory refuses new sessions with that reason, but still answers single requests")
    func noMemory() async throws {
        let node = try await TestNode.start()
        await node.onLoop { broker, _ in broker.memory = .severe }
        let answers = try ["/sse?room=a", "/streams/a"].map { path in
            let client = try RawClient(port: node.port)
            client.send("GET \(path) HTTP/1.1\r\nHost: x\r\n\r\n")
            return client.response()
        }
        #expect(answers[0].status == 503 && answers[0].body.contains("out of memory for new connections"))
        #expect(answers[1].status != 503)
        await node.stop()
    }

    @Test("a connection that came just before the node knew its cluster is not told of a limit")
    func earlyConnection() async throws {
        let node = try await TestNode.start()
        await node.onLoop { broker, _ in broker.knowsCluster = false }
        let client = try RawClient(port: node.port)
        #expect(await node.eventually { _, edge in edge.metrics.activeConnections == 1 })
        await node.onLoop { broker, _ in broker.knowsCluster = true }
        client.send("GET /streams/a HTTP/1.1\r\nHost: x\r\n\r\n")
        let answer = client.response()
        #expect(answer.status == 503 && answer.body.contains("waiting for the state of its cluster"))
        await node.stop()
    }

    @Test("a request waits while the node catches up with its cluster, and is then answered")
    func deferred() async throws {
        let node = try await TestNode.start()
        await node.onLoop { broker, _ in broker.defersInputAfter = .zero }
        let (client, body) = (try RawClient(port: node.port), #"{"channel":"a","data":1}"#)
        client.send("POST /api/publish HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)")
        try await Task.sleep(for: .milliseconds(100))
        #expect(await node.onLoop { _, edge in edge.metrics.bytesIn } == 0)
        await node.onLoop { broker, _ in broker.defersInputAfter = .distantFuture }
        #expect(client.response().status == 200)
        await node.stop()
    }

    // MARK: Redirection

    private static let targets = RedirectTargets([
        RedirectTargets.Target(name: "n2", address: "10.0.0.2:8000", free: 800),
        RedirectTargets.Target(name: "n3", address: "10.0.0.3:8000", free: 0),
    ])

    @Test("a busy node redirects new clients to one with capacity: 307 over HTTP, 3011 for Centrifugo clients")
    func redirects() async throws {
        let node = try await TestNode.start {
            $0.maxConnections = 100
            $0.redirectAbove = 1
        }
        let first = try RawClient(port: node.port)
        _ = first.connect()
        let unknown = try RawClient(port: node.port)
        #expect(unknown.connect().contains("\"client\""), "no redirect until a node with capacity is known")
        await node.onLoop { _, edge in edge.redirectTargets = Self.targets }

        let plain = try RawClient(port: node.port)
        plain.send("GET /ws?room=a&user=b HTTP/1.1\r\nHost: x\r\n\r\n")
        let moved = plain.response()
        #expect(moved.status == 307)
        #expect(moved.head.contains("Location: ws://10.0.0.2:8000/ws?room=a&user=b\r\n"), "\(moved.head)")
        #expect(retryAfter(moved.head) != nil)
        let backend = try RawClient(port: node.port)
        backend.send("POST /api/publish HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}")
        let published = backend.response()
        #expect(published.status == 307 && published.head.contains("Location: http://10.0.0.2:8000/api/publish"))
        let centrifugo = try RawClient(port: node.port)
        #expect(centrifugo.upgrade("/connection/websocket") == 101)
        #expect(centrifugo.frame() == .close(3011))
        #expect(first.ask(#"{"id":2,"ping":{}}"#, id: 2) == #"{"id":2,"ping":{}}"#, "connected clients stay")
        #expect(await node.metrics.redirects == 3)
        #expect(await node.eventually { broker, edge in broker.openSessions == 2 && edge.metrics.activeSessions == 2 })
        await node.stop()
    }

    @Test("a TLS client is redirected to a TLS URL", .enabled(if: Certificates.canBeMade))
    func encryptedRedirects() async throws {
        let files = try Certificates()
        let context = try TLSContext(serving: [(files.path("server.crt"), files.path("server.key"))])
        let node = try await TestNode.start(tls: ClientTLS(context, isRequired: false)) {
            $0.maxConnections = 100
            $0.redirectAbove = 1
        }
        let first = try RawClient(port: node.port)
        _ = first.connect()
        await node.onLoop { _, edge in edge.redirectTargets = Self.targets }
        for (path, location) in [("/ws", "wss://10.0.0.2:8000/ws"), ("/api/info", "https://10.0.0.2:8000/api/info")] {
            let request = "printf 'GET \(path) HTTP/1.1\\r\\nHost: x\\r\\nConnection: close\\r\\n\\r\\n'"
            let command = "\(request) | openssl s_client -quiet -ign_eof -connect 127.0.0.1:\(node.port) 2>/dev/null"
            let answer = try runProgram("/bin/sh", ["-c", command]).output
            #expect(answer.contains("Location: \(location)\r\n"), "\(answer)")
        }
        await node.stop()
    }

    @Test("a full node redirects if that is enabled and another node has capacity, and refuses otherwise")
    func full() async throws {
        let node = try await TestNode.start {
            $0.maxConnections = 1
            $0.redirectAbove = 1
        }
        let first = try RawClient(port: node.port)
        _ = first.connect()
        let refused = try RawClient(port: node.port)
        refused.send("GET /ws HTTP/1.1\r\nHost: x\r\n\r\n")
        let answer = refused.response()
        #expect(answer.status == 503 && (5...10).contains(retryAfter(answer.head) ?? 0))
        await node.onLoop { _, edge in edge.redirectTargets = Self.targets }
        let moved = try RawClient(port: node.port)
        moved.send("GET /ws HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(moved.response().status == 307)
        // Centrifugo's SDKs do not follow redirects. A load balancer that sees the status picks another node.
        let centrifugo = try RawClient(port: node.port)
        #expect(centrifugo.upgrade("/connection/websocket") == 503)
        await node.stop()
    }

    @Test("without limits.redirect_above no internal address is revealed: a full or drained node answers 503")
    func refusesForBalancers() async throws {
        let node = try await TestNode.start { $0.maxConnections = 1 }
        await node.onLoop { _, edge in edge.redirectTargets = Self.targets }
        let first = try RawClient(port: node.port)
        _ = first.connect()
        #expect(await node.onLoop { _, edge in edge.isFull })
        for isDraining in [false, true] {
            if isDraining { await node.onLoop { _, edge in edge.retire() } }
            for path in ["/connection/websocket", "/ws"] {
                let client = try RawClient(port: node.port)
                client.send(
                    "GET \(path) HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                        + "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
                )
                let answer = client.response()
                #expect(answer.status == 503 && retryAfter(answer.head) != nil, "\(path) \(answer)")
                #expect(answer.body.contains(isDraining ? "draining" : "limit of connections"))
                #expect(!answer.head.contains("Location") && !answer.body.contains("10.0.0.2"))
            }
        }
        await node.stop()
    }

    @Test("targets are drawn at random by capacity: never a full node, and most often but not always the emptiest")
    func choice() {
        #expect(RedirectTargets().choose(1, 2) == nil)
        #expect(RedirectTargets([.init(name: "full", address: "a", free: 0)]).choose(1, 2) == nil)
        let targets = RedirectTargets(
            [("a", 500), ("b", 400), ("c", 100), ("full", 0)].map { .init(name: $0.0, address: "\($0.0)", free: $0.1) }
        )
        var random = Xoshiro256(seed: 7)
        var counts: [String: Int] = [:]
        for _ in 0..<10_000 {
            counts[targets.choose(random.next(), random.next())?.name ?? "nobody", default: 0] += 1
        }
        // The node with more capacity wins out of two draws: 1 - 0.5^2, 0.5^2 - 0.1^2 and 0.1^2.
        #expect(counts["full"] == nil && counts["nobody"] == nil)
        #expect((7200...7800).contains(counts["a"] ?? 0), "\(counts)")
        #expect((2100...2700).contains(counts["b"] ?? 0), "\(counts)")
        #expect((50...200).contains(counts["c"] ?? 0), "\(counts)")
        #expect(targets.choose(.max, .max)?.name == "c" && targets.choose(0, .max)?.name == "a")
    }
}
