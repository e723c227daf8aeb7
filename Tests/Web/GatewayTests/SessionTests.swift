import Access
import ClientProtocol
import Primitives
import Rooms
import Testing
import WebSocket

@testable import Sessions

/// Sessions without sockets: the test is the event loop and the kernel.
@Suite struct SessionTests {
    /// A fake event loop for one client edge.
    final class Loop: EdgeLoop {
        var now = Instant(nanoseconds: 1_000_000_000)
        var wall: Timestamp { 1_700_000_000_000 + now.nanoseconds / 1_000_000 }
        func needsSettling() {}
        var flushTime: Instant?
        func needsFlush() { flushTime = now }
        func needsFlush(at time: Instant) { flushTime = time }
        func randomNumber() -> UInt64 { 7 }
        func sha1(_ bytes: [UInt8]) -> [UInt8] { Array(repeating: 1, count: 20) }
    }

    /// A connection whose peer never reads. Like a socket's stream it alone keeps its handler alive.
    final class Stream: ByteStreamOutput {
        var handler: (any ByteStreamHandler)?
        var bytesNeeded = 1
        var queuedBytes = 0
        var hasEnded: Bool { false }
        var isFromLoopback: Bool { false }
        var peerAddress = ""
        var isPaused = false
        var hasFailedWrite = false
        var isClosed: Bool { handler == nil }
        var last: [UInt8] = []
        private var unseen: [UInt8] = []
        var onFlush = {}
        let highWater: Int

        init(highWater: Int) { self.highWater = highWater }

        func receive(_ bytes: [UInt8]) {
            var bytes = bytes
            _ = bytes.withUnsafeMutableBytes { handler?.received($0) }
        }

        func write(_ bytes: [UInt8]) {
            let wasWritable = queuedBytes <= highWater
            queuedBytes += bytes.count
            last = bytes
            unseen += bytes
            if wasWritable, queuedBytes > highWater { handler?.writabilityChanged(false) }
        }

        /// What was written since the last call.
        func takeText() -> String {
            defer { unseen = [] }
            return String(decoding: unseen, as: UTF8.self)
        }

        func peerHasReadAll() {
            queuedBytes = 0
            handler?.writabilityChanged(true)
        }

        func flush() { onFlush() }
        func send(_ bytes: [UInt8]) { write(bytes) }
        func flushAtEndOfTurn() {}
        func pauseReading() { isPaused = true }
        func resumeReading() { isPaused = false }
        func finish(linger: Interval) { close() }

        func close() {
            let ended = handler
            handler = nil
            ended?.closed(.local)
        }
    }

    /// Serves all hooks, and answers when the test says so.
    final class Backend: BackendHook {
        var calls: [(HookBackends.Answer) -> Void] = []
        var requests: [HookRequest] = []

        func call(_ request: HookRequest, _ done: @escaping (HookBackends.Answer) -> Void) {
            requests.append(request)
            calls.append(done)
        }
    }

    struct Node {
        let loop = Loop()
        let broker = FakeBroker()
        let backend = Backend()
        let edge: ClientEdge
        let stream: Stream

        init(highWater: Int = 1 << 20, _ change: (inout GatewayConfiguration) -> Void = { _ in }) {
            var configuration = GatewayConfiguration()
            change(&configuration)
            edge = ClientEdge(configuration: configuration, loop: loop, broker: broker)
            stream = Stream(highWater: highWater)
            for endpoint in configuration.hookEndpoints { edge.backends.use(backend, for: endpoint) }
            stream.handler = edge.accept(stream, isShort: false, isLast: false)
        }

        var lastText: String { String(decoding: stream.last, as: UTF8.self) }

        func say(_ text: String) {
            stream.receive(SessionTests.frame(.text, text))
            settle()
        }

        func readStream(with header: String) {
            stream.receive(Array("GET /streams/a?live=sse HTTP/1.1\r\nHost: test\r\n\(header)\r\n\r\n".utf8))
            settle()
        }

        func answerHook(_ answer: HookBackends.Answer) throws {
            try #require(backend.calls.count == 1)
            backend.calls.removeLast()(answer)
            settle()
        }

        /// A backend's call about connections.
        func call(_ method: ServerMethod, _ body: String) throws {
            let call = try SessionCall(method, Array(body.utf8)[...])
            _ = edge.execute(try #require(call))
            settle()
        }

        func run(seconds: Int) {
            for _ in 0..<2 * seconds {
                loop.now = loop.now + .milliseconds(500)
                edge.tick(now: loop.now, wall: loop.wall)
                settle()
            }
        }

        /// Delivers what the broker has answered, and ends the turn.
        func settle() {
            while !broker.directives.isEmpty {
                let directives = broker.directives
                broker.directives = []
                edge.handle(directives)
            }
            loop.flushTime = nil
            edge.endTurn()
        }

        /// Connects clients to the broadcast room. Each later write to one of them takes 10 µs.
        func crowd(_ count: Int) -> [Stream] {
            let streams = (0..<count).map { _ in Stream(highWater: 1 << 30) }
            for stream in streams {
                stream.handler = edge.accept(stream, isShort: false, isLast: false)
                stream.receive(SessionTests.upgrade + SessionTests.frame(.text, #"{"id":1,"connect":{}}"#))
            }
            settle()
            for stream in streams {
                stream.last = []
                stream.onFlush = { [loop] in loop.now = loop.now + .microseconds(10) }
            }
            return streams
        }

        /// Runs a turn in which these messages arrive.
        func broadcast(_ texts: String...) { broadcast(texts) }

        func broadcast(_ texts: [String]) {
            for text in texts {
                broker.append(RoomName("ws_broadcast"), MessageBody(payload: Array(text.utf8)[...]).encoded()[...])
            }
            settle()
        }
    }

    private static let upgrade = upgrade(to: "/connection/websocket")

    private static func upgrade(to target: String) -> [UInt8] {
        var request: [UInt8] = []
        _ = ClientHandshake.appendRequest(
            host: "test",
            target: target,
            nonce: Array(repeating: 1, count: 16),
            to: &request
        )
        return request
    }

    private static func frame(_ kind: Opcode, _ text: String, isFinal: Bool = true) -> [UInt8] {
        var frame: [UInt8] = []
        FrameWriter.append(
            kind,
            Array(text.utf8),
            isFinal: isFinal,
            mask: MaskingKey(rawValue: 0x0102_0304),
            to: &frame
        )
        return frame
    }

    @Test("a message that arrives during a large fan-out joins the writes that are still to come")
    func slices() {
        let node = Node()
        let streams = node.crowd(200)
        node.broadcast("first")
        #expect(streams.count { !$0.last.isEmpty } == 64)
        node.broadcast("second")
        for _ in 0..<10 where node.loop.flushTime != nil { node.settle() }
        let lastWrites = streams.map { String(decoding: $0.last, as: UTF8.self) }
        #expect(lastWrites.count { $0.contains("second") } == 200)
        #expect(lastWrites.count { $0.contains("first") } == 136)
        #expect(node.loop.flushTime == nil)
    }

    @Test(
        "a server-side room is left out of the connect reply if the same frame subscribes to it",
        arguments: ["ws_broadcast", #"ws\u005fbroadcast"#, "other"]
    )
    func pipelinedSubscribe(channel: String) {
        let node = Node()
        let commands = [#"{"id":1,"connect":{}}"#, #"{"id":2,"subscribe":{"channel":"\#(channel)"}}"#]
        node.stream.receive(SessionTests.upgrade + SessionTests.frame(.text, commands.joined(separator: "\n")))
        node.settle()
        let replies = String(decoding: node.stream.last, as: UTF8.self)
        #expect(replies.contains(#""id":1,"connect""#) && replies.contains(#""id":2,"subscribe""#))
        #expect(replies.contains(#""subs":"#) == (channel == "other"))
    }

    @Test("fragments that arrive in separate reads are joined for each connection")
    func fragments() {
        let node = Node()
        let streams = node.crowd(2)
        for stream in streams { stream.receive(SessionTests.frame(.text, "", isFinal: false)) }
        for (id, stream) in zip(5..., streams) {
            stream.receive(SessionTests.frame(.continuation, #"{"id":\#(id),"#, isFinal: false))
        }
        for (id, stream) in zip(5..., streams) {
            stream.receive(SessionTests.frame(.continuation, #""subscribe":{"channel":"news"}}"#))
            node.settle()
            #expect(String(decoding: stream.last, as: UTF8.self).contains(#"{"id":\#(id),"subscribe""#))
        }
    }

    @Test("timers that are due together are spread over five ticks")
    func spreadsTimers() {
        let node = Node { $0.handshakeTimeout = .seconds(1) }
        let streams = (0..<300).map { _ in Stream(highWater: 1 << 20) }
        for stream in streams { stream.handler = node.edge.accept(stream, isShort: false, isLast: false) }
        var closed: Set<Int> = []
        for _ in 0..<115 {
            node.loop.now = node.loop.now + .milliseconds(10)
            node.edge.tick(now: node.loop.now, wall: node.loop.wall)
            closed.insert(streams.count(where: \.isClosed))
        }
        #expect(closed.sorted().map { $0 / 60 } == Array(0...5))
    }

    @Test("a closed connection's timer does not close its successor")
    func reusedSlot() {
        let node = Node { $0.handshakeTimeout = .seconds(10) }
        node.stream.close()
        let next = Stream(highWater: 1 << 20)
        for second in 1...16 {
            node.loop.now = node.loop.now + .seconds(1)
            if second == 5 { next.handler = node.edge.accept(next, isShort: false, isLast: false) }
            node.edge.tick(now: node.loop.now, wall: node.loop.wall)
            if second >= 5 { #expect(next.isClosed == (second == 16)) }
        }
    }

    @Test("a client id is a version 4 UUID with all its other bits")
    func clientID() {
        let id = ClientIDs.uuid(0x0123_4567_89AB_CDEF, 0xFEDC_BA98_7654_3210)
        #expect(String(decoding: id, as: UTF8.self) == "01234567-89ab-4def-bedc-ba9876543210")
    }

    @Test("long turns do not starve a fan-out")
    func slicesGrow() {
        let node = Node()
        let streams = node.crowd(200)
        node.broadcast("first")
        node.loop.now = node.loop.now + .milliseconds(1)
        node.settle()
        #expect(streams.allSatisfy { !$0.last.isEmpty })
    }

    @Test("a stream of small messages rests between rounds, unless it is critical", arguments: [false, true])
    func rests(isCritical: Bool) {
        let node = Node()
        node.broker.priorities["ws_broadcast"] = isCritical ? .critical : .normal
        let streams = node.crowd(512)
        for _ in 0..<8 { node.broadcast("a", "b", "c") }
        let restEnd = node.loop.flushTime ?? .zero
        #expect(restEnd == node.loop.now + .microseconds(isCritical ? 0 : 10240))
        let flushes = node.edge.metrics.flushes
        node.broadcast("final")
        #expect((node.edge.metrics.flushes > flushes) == isCritical)
        node.loop.now = max(node.loop.now, restEnd)
        for _ in 0..<10 { node.settle() }
        #expect(streams.allSatisfy { String(decoding: $0.last, as: UTF8.self).contains("final") })
    }

    @Test(
        "a shard's part of a busy room rests for twice its round, within limits",
        arguments: [(127, 8, 0), (256, 1, 0), (256, 2, 5120), (1024, 1, 12_000)]
    )
    func restLength(clients: Int, messagesPerTurn: Int, microseconds: UInt64) {
        let node = Node()
        let streams = node.crowd(clients)
        // A turn writes to 64 of them.
        for _ in stride(from: 0, to: clients, by: 64) {
            node.broadcast(Array(repeating: "a", count: messagesPerTurn))
        }
        #expect(streams.allSatisfy { !$0.last.isEmpty })
        #expect(node.loop.flushTime ?? node.loop.now == node.loop.now + .microseconds(microseconds))
    }

    @Test("a reply neither waits for a rest nor ends it", arguments: [7, 8])
    func replyDuringRest(turnsBefore: Int) {
        let node = Node()
        let streams = node.crowd(512)
        // The rest begins at the end of the eighth turn.
        for _ in 0..<turnsBefore { node.broadcast("a", "b", "c") }
        streams[0].receive(SessionTests.frame(.text, #"{"id":9,"publish":{"channel":"news","data":1}}"#))
        node.broadcast("final")
        #expect(String(decoding: streams[0].last, as: UTF8.self).contains(#"{"id":9,"publish""#))
        #expect(!String(decoding: streams[1].last, as: UTF8.self).contains("final"))
    }

    @Test("a connect reply that finds the queue full of other replies ends its session, and no other")
    func fullQueue() {
        let node = Node {
            $0.writeMessages = 4
            $0.broadcastRoom = "everybody"
        }
        node.broker.ownerless = ["everybody"]
        node.stream.receive(SessionTests.upgrade)
        node.stream.receive(SessionTests.frame(.text, #"{"id":1,"connect":{}}"#))
        // The room makes space for two more.
        for _ in 0..<6 { node.stream.receive(SessionTests.frame(.ping, "")) }
        node.settle()
        #expect(!node.stream.isClosed)
        node.broker.find("everybody")
        node.settle()
        #expect(node.stream.isClosed)
        #expect(node.edge.metrics.activeSessions == 0 && node.broker.openSessions == 0)
        let next = Stream(highWater: 1 << 20)
        next.handler = node.edge.accept(next, isShort: false, isLast: false)
        next.receive(SessionTests.upgrade)
        #expect(node.edge.metrics.activeSessions == 1)
    }

    @Test("a census counts sessions, congestion and queues in several steps, between which sessions may close")
    func census() {
        let node = Node()
        let streams = node.crowd(300)
        streams[7].handler?.writabilityChanged(false)
        var census = SessionCensus(of: node.edge)
        let hasMore = census.step(node.edge)
        #expect(hasMore && census.queues.count < 200)
        streams[299].close()
        node.settle()
        while census.step(node.edge) {}
        withExtendedLifetime(streams) { #expect(census.byTransport == ["websocket": 299]) }
        let groups: [Int] = census.byHeartbeat.values.flatMap { [$0.sessions, $0.congested, $0.queuedBytes] }
        let queued = census.queues.reduce(0, +)
        #expect(groups == [299, 1, queued] && queued > 0)
        #expect(census.sendQueues.count == 151, "every second socket, and the one that is furthest behind")
    }

    @Test("a close counts as a reconnect by its cause, and as churn for a minute unless it is part of a deploy")
    func turnover() {
        let causes: [ReconnectCause?: [UInt16]] = [
            .deploy: [3001, 1012], .broker: [3004, 3010, 1011, 1013], .network: [3009, 3012], .slow: [3008],
            .token: [3005, 3006], .other: [3011], nil: [3500, 1009],
        ]
        var turnover = SessionTurnover()
        for (cause, codes) in causes {
            for code in codes {
                #expect(ReconnectCause(Disconnect(code: code, reason: "")) == cause, "\(code)")
                turnover.recordClose(cause, at: .zero + .seconds(1))
            }
        }
        var closes = [turnover.closesInLastMinute(at: .zero + .seconds(60))]
        turnover.recordClose(nil, at: .zero + .seconds(61))
        closes.append(turnover.closesInLastMinute(at: .zero + .seconds(61)))
        #expect(closes == [12, 1])
    }

    @Test("only a verified name has its own idempotency keys, cursors and rooms, and a backend has no room limit")
    func authors() {
        let name = Array("ann".utf8)
        var claims = TokenClaims()
        let nameless = Identity(claims)
        claims.user = name
        var vouched = Identity()
        vouched.vouch(for: name, since: 0)
        let identities = [Identity(claims), vouched, Identity(user: name), nameless, Identity(isBackend: true)]
        let users: [UserKey] = [UserKey(user: name), UserKey(user: name), .anonymous, .anonymous, .backend]
        let limits = UserLimits(rooms: 2, cursors: 3)
        let (limited, unlimited) = (Node { $0.userLimits = limits }, Node())
        for (identity, user) in zip(identities, users) {
            let authors = [limited, unlimited].map(\.edge.policy).flatMap {
                [$0.knownAuthor(identity), $0.author(identity), $0.cursorAuthor(identity)]
            }
            let known = Author(user, limits: UserLimits(rooms: user == .backend ? 0 : 2))
            let publisher = user == .backend ? Author.unknown : known
            let expected: [Author] = [known, publisher, Author(user, limits: limits), Author(user), .unknown, .unknown]
            #expect(authors == expected)
        }
    }

    @Test("a Pusher channel with over 100 subscribers gets its count at most every five seconds, and misses no change")
    func pusherCounts() {
        var app = PusherApp.Settings(id: "1", key: "k", roomPrefix: "")
        app.announcesCounts = true
        let node = node(tokenSeconds: 1) { $0.pusherApps = [PusherApp(app, signer: GateSite.secrets)] }
        node.stream.receive(SessionTests.upgrade(to: "/app/k"))
        node.say(#"{"event":"pusher:subscribe","data":{"channel":"hall"}}"#)
        let member = PresenceMember(client: [1], user: [], since: 0)
        let (join, leave) = ([PresenceEvent.joined(member)], [PresenceEvent.left(member)])
        let steps: [(events: [PresenceEvent], seconds: Int, announced: [String])] = [
            ([], 1, ["1"]), (join + leave, 1, []), (Array(repeating: join[0], count: 99), 1, ["100"]),
            (join, 1, ["101"]), (join, 4, []), ([], 1, ["102"]), (leave, 6, ["101"]),
        ]
        for step in steps {
            if !step.events.isEmpty { node.broker.announce(step.events, in: "hall") }
            node.settle()
            node.run(seconds: step.seconds)
            let parts = node.stream.takeText().split(separator: #"subscription_count\":"#).dropFirst()
            let counts = parts.map { String($0.prefix(while: \.isNumber)) }
            #expect(counts == step.announced)
        }
        node.say(#"{"event":"pusher:unsubscribe","data":{"channel":"hall"}}"#)
        #expect(node.broker.rosters.isEmpty)
    }

    @Test("handshakes, pings and churn are measured, and a reset alone is not a send error", arguments: [false, true])
    func measurements(writeFails: Bool) {
        let node = Node { ($0.broadcastRoom, $0.pingInterval, $0.pingTimeout) = ("", .seconds(5), .seconds(5)) }
        func advance(_ time: Interval) {
            node.loop.now = node.loop.now + time
            node.edge.tick(now: node.loop.now, wall: node.loop.wall)
            node.settle()
        }
        node.stream.receive(SessionTests.upgrade)
        advance(.milliseconds(40))
        node.stream.receive(SessionTests.frame(.text, #"{"id":1,"connect":{}}"#))
        node.settle()
        #expect(node.edge.metrics.handshakes.sum == 0.04)
        for roundTrip: UInt64 in [20, 50] {
            node.stream.last = []
            for _ in 0..<80 where node.stream.last.isEmpty { advance(.milliseconds(100)) }
            advance(.milliseconds(roundTrip))
            for _ in 0..<2 { node.stream.receive(SessionTests.frame(.pong, "")) }
        }
        let pings: [Double] = node.edge.metrics.pings.values.flatMap { [$0.roundTrips.sum, $0.jitter.sum] }
        #expect(pings == [0.07, 0.03])
        var census = SessionCensus(of: node.edge)
        while census.step(node.edge) {}
        #expect(census.byTransport == ["websocket": 1])

        node.stream.hasFailedWrite = writeFails
        node.stream.handler?.closed(.failed("reset"))
        #expect(node.edge.metrics.sendErrors == (writeFails ? 1 : 0))
        #expect(node.edge.metrics.turnover.reconnects == [.network: 1])
        for closes in [1, 0] {
            advance(.seconds(31))
            #expect(SessionCensus(of: node.edge).closesInLastMinute == closes)
        }
    }

    @Test("an idle HTTP connection is closed even if its timeout is beyond the range of the timer wheel")
    func idleRequests() {
        let node = Node { $0.idleTimeout = .seconds(300) }
        node.stream.receive(Array("OPTIONS / HTTP/1.1\r\nHost: test\r\n\r\n".utf8))
        for second in 1...305 {
            #expect(!node.stream.isClosed || second > 300, "\(second)")
            node.loop.now = node.loop.now + .seconds(1)
            node.edge.tick(now: node.loop.now, wall: node.loop.wall)
        }
        #expect(node.stream.isClosed)
    }

    @Test("a connection and a subscription expire 25 seconds after their tokens, unless refreshed")
    func expiredTokens() {
        var tokens = NamedTokens()
        tokens.add("hour", user: "ann", end: 1_700_003_600)
        tokens.add("day", user: "ann", end: 1_700_086_400)
        tokens.add("minute", user: "ann", for: "$plan", end: 1_700_000_060)
        let node = Node {
            $0.tokens = tokens
            $0.broadcastRoom = ""
            (($0.pingInterval, $0.pingTimeout), $0.idleTimeout) = ((.seconds(86_400), .seconds(10)), .zero)
        }
        func pass(until second: UInt64) {
            node.loop.now = Instant(nanoseconds: second * 1_000_000_000)
            // After the loop has stalled, timeouts are suspended for a second.
            for _ in 0..<4 {
                node.edge.tick(now: node.loop.now, wall: node.loop.wall)
                node.loop.now = node.loop.now + .milliseconds(500)
            }
            node.settle()
        }
        node.stream.receive(SessionTests.upgrade)
        node.say(#"{"id":1,"connect":{"token":"hour"}}"#)
        node.say(#"{"id":2,"subscribe":{"channel":"$plan","token":"minute"}}"#)
        pass(until: 80)
        #expect(!node.lastText.contains("unsubscribe"))
        pass(until: 86)
        #expect(node.lastText.contains(#""unsubscribe":{"code":2501,"#))
        node.say(#"{"id":3,"refresh":{"token":"day"}}"#)
        #expect(node.lastText.contains(#""expires":true,"ttl":863"#))
        pass(until: 4000)
        #expect(!node.stream.isClosed)
        pass(until: 86_500)
        #expect(node.stream.isClosed && node.edge.metrics.closedByCode[3005] == 1)
    }

    /// When a `Node` starts, in seconds since 1970.
    private static let start: Timestamp = 1_700_000_001

    /// A node without heartbeats, on which the token "ann" is valid for this long.
    private func node(tokenSeconds: Timestamp, _ change: (inout GatewayConfiguration) -> Void = { _ in }) -> Node {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", end: SessionTests.start + tokenSeconds)
        return Node {
            $0.tokens = tokens
            $0.pingInterval = .seconds(86_400)
            $0.idleTimeout = .zero
            change(&$0)
        }
    }

    private func consent(seconds: Timestamp, isExpired: Bool = false) -> HookBackends.Answer {
        var result = HookResult()
        result.end = (SessionTests.start + seconds) * 1000
        result.isExpired = isExpired
        return .success(result)
    }

    @Test("a live read of a stream ends with the earliest of its expiries", arguments: ["token", "hook", "backend"])
    func streamExpiry(earliest: String) throws {
        func seconds(_ source: String) -> Timestamp { source == earliest ? 5 : 40 }
        var rooms = GatewayNamespace()
        rooms.hooks.subscribe = HookEndpoint(.subscribe, "u")
        let node = node(tokenSeconds: seconds("token")) { $0.namespaces = [rooms] }
        node.readStream(with: "Authorization: Bearer ann")
        try node.answerHook(consent(seconds: seconds("hook")))
        try node.call(.refresh, #"{"user":"ann","expire_at":\#(SessionTests.start + seconds("backend"))}"#)
        node.run(seconds: 4)
        #expect(!node.stream.isClosed)
        node.run(seconds: 2)
        #expect(node.stream.isClosed)
    }

    @Test("a live read of a stream ends when a reload removes its API key, or takes the room from it")
    func replacedKey() {
        let secret = Array("key".utf8)
        let reloads: [(key: BackendKey, endsRead: Bool)] = [
            (BackendKey(secret: secret), false), (BackendKey(secret: [1]), true),
            (BackendKey(secret: secret, prefixes: [Array("b".utf8)]), true),
        ]
        for (key, endsRead) in reloads {
            let node = Node { $0.apiKey = secret }
            node.readStream(with: "X-API-Key: key")
            node.edge.apiKeys = [key]
            node.broker.append(RoomName("a"), MessageBody(payload: Array("7".utf8)[...]).encoded()[...])
            node.settle()
            #expect(node.stream.isClosed == endsRead)
        }
    }

    @Test("a subscription that a backend has made ends at its expire_at, without a grace period")
    func givenSubscriptionExpiry() throws {
        let node = node(tokenSeconds: 3600)
        node.stream.receive(SessionTests.upgrade)
        node.say(#"{"id":1,"connect":{"token":"ann"}}"#)
        try node.call(.subscribe, #"{"user":"ann","channel":"$a","expire_at":\#(SessionTests.start + 5)}"#)
        node.run(seconds: 4)
        #expect(node.lastText.contains(#""channel":"$a","subscribe""#))
        node.run(seconds: 2)
        #expect(node.lastText.contains(#""unsubscribe":{"code":2501,"#))
    }

    /// A node whose refresh hook has given this answer about its client, 6 seconds after the start.
    private func node(refreshedBy answer: HookBackends.Answer) throws -> Node {
        let node = node(tokenSeconds: 5) { $0.refreshHook = HookEndpoint(.refresh, "u") }
        node.stream.receive(SessionTests.upgrade)
        node.say(#"{"id":1,"connect":{"token":"ann"}}"#)
        node.run(seconds: 6)
        try node.answerHook(answer)
        return node
    }

    @Test("a connection ends unless the refresh hook names a time in the future")
    func refusedRefresh() throws {
        let cases: [(HookBackends.Answer, code: UInt16)] = [
            (.success(HookResult()), 3005), (consent(seconds: 5), 3005), (consent(seconds: 66, isExpired: true), 3005),
            (.failure(ConnectRefusal(.error(.permissionDenied), because: "")), 3005),
            (.failure(ConnectRefusal(.disconnect(Disconnect(code: 4500, reason: "")), because: "")), 4500),
        ]
        for (answer, code) in cases {
            let closes = try node(refreshedBy: answer).edge.metrics.closedByCode
            #expect(closes[code] == 1, "\(answer)")
        }
    }

    @Test("the refresh hook is asked again at the time that it has named, or a minute after an outage")
    func repeatedRefresh() throws {
        let outage = ConnectRefusal(.error(.internalError), because: "", isOutage: true)
        for answer in [consent(seconds: 66), .failure(outage)] {
            let node = try node(refreshedBy: answer)
            node.run(seconds: 59)
            #expect(node.backend.calls.isEmpty)
            node.run(seconds: 2)
            #expect(node.backend.calls.count == 1)
        }
    }

    @Test("a client that does not read its HTTP responses is not read from either")
    func unreadResponses() {
        let node = Node(highWater: 100)
        let request = Array("OPTIONS / HTTP/1.1\r\nHost: test\r\n\r\n".utf8)
        while !node.stream.isPaused, node.stream.queuedBytes < 10_000 { node.stream.receive(request) }
        #expect(node.stream.isPaused && node.stream.queuedBytes < 1000)
        node.stream.peerHasReadAll()
        #expect(!node.stream.isPaused)
    }

    @Test("a session whose client has not read the HTTP responses before it is closed after the slow timeout")
    func unreadBeforeUpgrade() {
        let node = Node(highWater: 100) { $0.slowTimeout = .seconds(10) }
        let request = Array("OPTIONS / HTTP/1.1\r\nHost: test\r\n\r\n".utf8)
        node.stream.receive(request + request + request + SessionTests.upgrade)
        node.stream.receive(SessionTests.frame(.text, #"{"id":1,"connect":{}}"#))
        node.settle()
        #expect(node.edge.metrics.activeSessions == 1)
        for _ in 0..<12 {
            node.loop.now = node.loop.now + .seconds(1)
            node.edge.tick(now: node.loop.now, wall: node.loop.wall)
            node.settle()
        }
        #expect(node.stream.isClosed)
    }
}
