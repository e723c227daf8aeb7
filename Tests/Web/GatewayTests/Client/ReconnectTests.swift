import Access
import ClientProtocol
import Gateway
import Hubs
import Locks
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

@testable import VencejoClient

@Suite(.serialized, .ownThread)
struct ReconnectTests {
    /// Accepts every token but "old" for one second, and records it.
    private final class ShortTokens: TokenVerifier {
        let seen = Lock([String]())

        func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims {
            let name = String(decoding: token, as: UTF8.self)
            guard name != "old" else { throw TokenRefusal(.expired, "expired") }
            seen.withLock { $0.append(name) }
            var claims = TokenClaims()
            claims.user = Array("ann".utf8)
            claims.end = time + 1000
            return claims
        }
    }

    @Test("the random pause doubles up to its limit, and starts over after a connection")
    func backoff() {
        var plan = ReconnectPlan(nodes: 2, backoff: 100...1000)
        var pauses: [ClosedRange<Int64>] = []
        for attempt in 1...7 {
            if attempt < 7 { plan.failed(retryAfter: nil, now: 0) } else { plan.connected() }
            pauses.append(plan.advance(now: 0))
        }
        #expect(pauses.map(\.lowerBound) == [0, 100, 100, 100, 100, 100, 0])
        #expect(pauses.map(\.upperBound) == [100, 200, 400, 800, 1000, 1000, 100])
    }

    @Test("Retry-After holds back only the node that has sent it")
    func retryAfter() {
        var plan = ReconnectPlan(nodes: 2, backoff: 100...100)
        var attempts: [String] = []
        for hint: Interval? in [.seconds(5), nil, .seconds(9)] {
            plan.failed(retryAfter: hint, now: 0)
            let pause = plan.advance(now: 0)
            attempts.append("\(plan.node) after \(pause.lowerBound)")
        }
        #expect(attempts == ["1 after 0", "1 after 100", "0 after 5100"])
        #expect(plan.expectsRetry(before: 5001, now: 0))
        #expect(!plan.expectsRetry(before: 5000, now: 0) && !plan.expectsRetry(before: 6000, now: 6000))
        plan.failed(retryAfter: nil, now: 0)
        #expect(!plan.expectsRetry(before: 5001, now: 0), "a node's latest answer counts")
    }

    @Test("the client waits for Retry-After, follows a redirect, and gives up on a redirect loop")
    func redirects() async throws {
        let node = try await TestNode.start()
        let responses = Lock([
            HookServer.response(
                "",
                status: "307 Temporary Redirect",
                headers: "Location: \(node.url)/connection/websocket\r\n"
            ),
            HookServer.response("", status: "503 Service Unavailable", headers: "Retry-After: 1\r\n"),
        ])
        let server = try HookServer { _ in
            responses.withLock { $0.popLast() }
                ?? HookServer.response("", status: "302 Found", headers: "Location: /again\r\n")
        }
        var settings = ClientSettings()
        settings.connectMilliseconds = 60_000
        let (url, start) = ("ws://127.0.0.1:\(server.port)", ContinuousClock.now)
        let client = try await VencejoClient.connect(url, settings: settings)
        #expect(ContinuousClock.now - start >= .seconds(1))
        #expect(try await client.ping() > .zero)
        await #expect(throws: ClientFailure.self) { try await VencejoClient.connect(url) }
        #expect(server.received.count == 8)
        await client.close()
        await node.stop()
    }

    @Test("an expired token is replaced, and the next one is refreshed without reconnecting")
    func tokens() async throws {
        let tokens = ShortTokens()
        let calls = Lock(0)
        let node = try await TestNode.start { $0.tokens = tokens }
        var settings = ClientSettings()
        settings.token = "old"
        settings.reconnects = false
        settings.getToken = {
            calls.withLock {
                $0 += 1
                return "token\($0)\n"
            }
        }
        let client = try await VencejoClient.connect(node.url, settings: settings)
        #expect(await node.eventually { _, _ in tokens.seen.withLock { $0.contains("token2") } })
        try await client.publish("a", Array("1".utf8))
        await client.close()
        await node.stop()
    }

    @Test("a message that is older than the subscription allows is reported as dropped")
    func staleMessages() async throws {
        let node = try await TestNode.start()
        await node.onLoop { broker, _ in broker.publishTimestampShift = 60_000 }
        await node.publish("a", "1")
        let client = try await VencejoClient.connect(node.url)
        var options = SubscriptionOptions(start: .beginning)
        options.maxAgeMilliseconds = 1000
        var events = client.subscribe("a", options).dropFirst().makeAsyncIterator()
        #expect(await events.next() == .dropped(count: 1))
        await client.close()
        await node.stop()
    }

    @Test("a redirect never leaves TLS")
    func secureRedirects() throws {
        let url = try NodeURL("wss://a.test")
        let ports = ["ws://b.test:1/", "http://b.test:1/", "wss://b.test:2/", "/path"].map { url.following($0)?.port }
        #expect(ports == [nil, nil, 2, 443])
    }

    @Test("after a reconnect, only a publish with an idempotency key is sent again", .timeLimit(.minutes(3)))
    func pendingRequests() async throws {
        let node = try await TestNode.start { $0.pingInterval = .milliseconds(100) }
        var settings = ClientSettings()
        settings.requestsInFlight = 2
        settings.requestMilliseconds = 120_000
        let client = try await VencejoClient.connect(node.url, settings: settings)
        await node.onLoop { broker, _ in broker.isSilent = true }
        let publishes = ["", "k"].map { key in Task { try await client.publish("a", [49], idempotencyKey: key) } }
        #expect(await node.eventually { broker, edge in broker.silenced.count == 2 && edge.metrics.lastPong > 0 })
        await #expect(throws: ClientFailure.tooManyRequests) { try await client.ping() }
        let body = ArraySlice(#"{"address":"127.0.0.1","disconnect":{"code":4000}}"#.utf8)
        let call = try #require(try SessionCall(.disconnect, body))
        await node.onLoop { broker, shard in
            broker.isSilent = false
            _ = shard.edge.execute(call)
        }
        await #expect(throws: ClientFailure.self) { try await publishes[0].value }
        #expect(try await publishes[1].value.position?.offset == 1)
        await client.close()
        await node.stop()
    }

    @Test("a subscription is retried and renewed, and a request without a reply times out", .timeLimit(.minutes(3)))
    func subscriptions() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        let client = try await VencejoClient.connect(node.url)
        await node.onLoop { broker, _ in broker.nextError = .noQuorum }
        var events = client.subscribe("a", SubscriptionOptions(acknowledgement: .init(cursor: "c"))).makeAsyncIterator()
        let start = RoomPosition(epoch: 0xabc0, offset: 0)
        #expect(await events.next() == .subscribed(position: start, wasRecovering: false, recovered: false))
        await node.onLoop { broker, _ in
            broker.rooms[0].live = []
            broker.directives.append(.resubscribe(SessionID(slot: 0, generation: 1), RoomName("a")))
        }
        #expect(await events.next() == .subscribed(position: start, wasRecovering: true, recovered: true))
        let denied = "permission denied: only the users after the # in its name may use this room"
        for (room, code, message) in [("a", UInt32(105), "already subscribed"), ("#bob", 103, denied)] {
            let first = await client.subscribe(room).first { _ in true }
            #expect(first == .ended(.server(code: code, message: message, isTemporary: false)))
        }
        client.unsubscribe("a")
        #expect(await node.eventually { broker, _ in broker.rooms[0].live.isEmpty && broker.consumers.count == 2 })
        var settings = ClientSettings()
        settings.requestMilliseconds = 1
        settings.connectMilliseconds = 60_000
        let hasty = try await VencejoClient.connect(node.url, settings: settings)
        await node.onLoop { broker, _ in broker.isSilent = true }
        await #expect(throws: ClientFailure.timeout) { try await hasty.publish("a", [49]) }
        for client in [client, hasty] { await client.close() }
        await node.stop()
    }

    @Test("a subscription resumes after a gap, and ends if the server says so", .timeLimit(.minutes(3)))
    func endings() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        let client = try await VencejoClient.connect(node.url + "/?user=ann")
        var events = client.subscribe("a").makeAsyncIterator()
        _ = await events.next()
        await node.onLoop { broker, _ in
            broker.directives.append(.gap(SessionID(slot: 0, generation: 1), 1, Gap(from: 1, to: 4, reason: .trimmed)))
        }
        #expect(await events.next() == .gap(from: 1, to: 4, reason: "trimmed"))
        await node.onLoop { broker, _ in
            broker.rooms[1].live = []
            broker.directives.append(.resubscribe(SessionID(slot: 0, generation: 1), RoomName("a")))
        }
        let position = RoomPosition(epoch: 0xabc1, offset: 4)
        #expect(await events.next() == .subscribed(position: position, wasRecovering: true, recovered: true))
        let call = try #require(try SessionCall(.unsubscribe, ArraySlice(#"{"user":"ann","channel":"a"}"#.utf8)))
        await node.onLoop { _, shard in _ = shard.edge.execute(call) }
        #expect(await events.next() == .ended(nil))
        await client.close()
        await node.stop()
    }
}
