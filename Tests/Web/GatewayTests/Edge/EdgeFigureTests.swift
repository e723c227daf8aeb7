import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import Testing
import Tracing

@testable import Sessions

@Suite struct EdgeFigureTests {
    private typealias Node = SessionTests.Node

    private struct Trail: DenialAudit, SpanSink {
        let lines = BackendTests.Lines()
        func add(_ span: Span) {
            lines.add(span.texts["vencejo.region"] ?? (span.failure == nil ? span.step.rawValue : "failed"))
        }
        func note(refusal: String, _ text: String) { lines.add(refusal) }
        func note(_ identity: Identity, _ room: RoomName, operation: String, conflict: String) { lines.add(conflict) }
        func note(_ identity: Identity, _ action: Action, _ room: RoomName, operation: String, refusal: PolicyRefusal?)
        { lines.add(refusal.map { "\($0)" } ?? operation) }
    }

    @Test("the audit has a line for each message and operation, and the denials omit errors and overload")
    func audit() throws {
        let (uses, denials, room) = (Trail(), Trail(), RoomName("a"))
        let node = Node.quiet { ($0.audit, $0.denials, $0.namespaces[0].isAudited) = (uses, denials, true) }
        let operations: [AccessRequest.Operation] = [
            .publish(count: 2, largest: 1, isKeyed: false), .publish(count: 0, largest: 0, isKeyed: false),
            .describeMember, .listScheduled, .unschedule, .manage,
        ]
        for use in operations { _ = try node.edge.gate.admit(AccessRequest(Identity(isBackend: true), use, in: room)) }
        #expect(uses.lines.all == ["", "", "change_stream", "scheduled", "unschedule", "remove"])
        for refusal in ClientRefusal.allCases { node.edge.context.recordRefusal(refusal, "no", client: "c") }
        node.edge.policy.deny(.read, room, to: Identity(), because: .roomLimit)
        _ = node.edge.policy.shed(.read, room, of: Identity())
        var claims = TokenClaims()
        claims.user = [97]
        claims.end = 1
        for _ in 0..<2 {
            _ = try? node.edge.gate.admit(AccessRequest(Identity(claims), .read, in: room))
            _ = node.edge.use(Revocations([[97]: node.loop.wall]))
        }
        let expected = ["origin", "credentials", "backend", "limit", "slow", "roomLimit", "expired", "revoked"]
        #expect(denials.lines.all == expected)
        let summaries = node.edge.diagnostics.incidents.takeSummaries(at: .zero).map(\.text)
        EdgePeer.expect(summaries.joined(), "refused 10 times")
    }

    @Test("API keys and tokens are counted by verdict, and a hook's outage is not counted as its refusal")
    func credentials() throws {
        let node = Node.quiet { $0.namespaces[0].hooks.subscribe = HookEndpoint(.subscribe, "u") }
        for key in ["key", "x", "y"] { _ = EdgePeer(node, "GET /streams/a", ["X-API-Key: \(key)"]) }
        for token in ["forged", "old"] { EdgePeer(node, "GET /ws?token=\(token)").gets(" 401 …Authenticate: Bearer") }
        for isOutage in [true, false, false] {
            let client = EdgePeer(node, "GET /sse?room=a&token=ann")
            let error = ClientError(code: isOutage ? 100 : 1000, message: "no", isTemporary: isOutage)
            try node.answerHook(.failure(ConnectRefusal(.error(error), because: "", isOutage: isOutage)))
            client.gets(isOutage ? " 503 …Retry-After: 1\r" : " 403 ")
        }
        var metrics = node.edge.metrics
        metrics.refuse(TokenRefusal.Reason.key)
        #expect([metrics.apiKeys.accepted, metrics.apiKeys.refused] == [1, 2])
        #expect([metrics.tokensWithWrongSignature, metrics.identification.count] == [2, 5])
        #expect([metrics.refused(ClientRefusal.credentials), metrics.refused(ClientRefusal.backend)] == [4, 1])
        #expect(metrics.refused(PolicyRefusal.hook) == 2)
    }

    @Test("every message and byte is counted, whether it is written directly, from a queue or over HTTP")
    func traffic() {
        let (node, request) = (Node.quiet(), Array("OPTIONS / HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
        node.stream.receive(request + [71])
        #expect(node.edge.metrics.bytesIn == UInt64(request.count))
        var peers = ["ws", "ws", "sse"].map { EdgePeer(node, "GET /\($0)?room=a") }
        let before = node.edge.metrics.messagesSent
        peers[0].stream.handler?.writabilityChanged(false)
        peers.append(EdgePeer(node, "POST /streams/a", ["Content-Type: application/json"], body: "[1,2,3]"))
        peers[0].stream.handler?.writabilityChanged(true)
        for mode in ["false", "sse"] { peers.append(EdgePeer(node, "GET /streams/a?live=\(mode)")) }
        let written: Int = peers.reduce(node.stream.queuedBytes) { $0 + $1.stream.queuedBytes }
        #expect(node.edge.metrics.bytesOut == UInt64(written))
        peers[0].stream.close()
        for index in 1...3 { peers[index].stream.handler?.closed(.failed("reset")) }
        let metrics = node.edge.metrics
        #expect(metrics.messagesSent - before == 15)
        #expect([metrics.messagesReceived, metrics.messageSizes.count, metrics.latency.count] == [3, 3, 9])
        #expect([metrics.resets, metrics.cleanups.count] == [2, 3])
        #expect(metrics.closedByCode[1006] == 3)
    }

    @Test("deliveries and drops count once per subscriber, and a message may be as large as the write limit")
    func fanOut() {
        let node = Node.quiet { ($0.writeLimit, $0.maxSize, $0.namespaces[0].countsDeliveries) = (2048, 1024, true) }
        for _ in 0..<3 { _ = EdgePeer(node, "GET /ws?room=a") }
        for size in [2048, 2049] { node.publish("a", String(repeating: "7", count: size)) }
        node.tell(.broadcast(0, node.message("1", at: 3, timeToLive: 1)))
        for reason in [DropReason.size, .stale] { #expect(node.edge.metrics.dropped(.guaranteed, reason) == 3) }
        #expect(node.edge.dispatcher.reports[RoomName("a")].delivered == 3)
    }

    @Test("a slow client is one incident for its drops, one for its pause and one for its close")
    func slowClients() {
        let node = Node.quiet { ($0.writeMessages, $0.slowTimeout) = (2, .seconds(3)) }
        for room in ["live:a", "a"] {
            EdgePeer(node, "GET /ws?room=\(room)").stream.handler?.writabilityChanged(false)
            node.publish(room, "1", "2", "3", "4")
        }
        node.run(seconds: 2)
        #expect(node.edge.metrics.activeSessions == 2)
        #expect(node.edge.metrics.pauses == 1)
        node.run(seconds: 2)
        let summaries = node.edge.diagnostics.incidents.takeSummaries(at: .zero).map(\.text)
        EdgePeer.expect(summaries.joined(), "fell behind 4 times")
    }

    @Test("a backend's call counts sessions and readers of streams", arguments: ["unsubscribe", "disconnect"])
    func matches(name: String) throws {
        let (node, method) = (Node.quiet(), try #require(ServerMethod(rawValue: name)))
        for path in ["ws?room=a", "streams/a?live=sse", "streams/b?live=sse"] {
            _ = EdgePeer(node, "GET /\(path)&token=ann")
        }
        let call = try #require(try SessionCall(method, EdgePeer.bytes("{'user':'ann','channel':'a'}")[...]))
        let report = node.edge.execute(call).report
        #expect([report.matched, node.edge.streams.readers.count] == [2, 1])
    }

    @Test("the span of a publish ends with its refusal, or after 30 seconds without an answer")
    func spans() {
        let (node, trail) = (Node.quiet(), Trail())
        let tracer = SpanTracer(node.edge, to: trail, ratio: nil, hasOwners: true)
        let tags = EdgePeer.bytes("{'traceparent':'00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'}")
        let body = MessageBody(payload: [49], tags: tags[...]).encoded()
        for wait: UInt64 in [29_999, 30_000] {
            tracer.willPublish(body[...], to: RoomName("a"), .nobody, isAnswered: true)
            tracer.expire(at: node.loop.wall + wait)
            tracer.observe(.published(.nobody, .failure(.busy)))
        }
        withExtendedLifetime(node) { #expect(trail.lines.all == ["failed", "accepted"]) }
    }

    @Test func `the spans of a standby say so`() {
        let (node, trail) = (Node.quiet(), Trail())
        let tracer = SpanTracer(node.edge, to: trail, ratio: nil, hasOwners: true) { false }
        let tags = EdgePeer.bytes("{'traceparent':'00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'}")
        let body = MessageBody(payload: [49], tags: tags[...]).encoded()
        tracer.willPublish(body[...], to: RoomName("a"), .nobody, isAnswered: true)
        tracer.observe(.published(.nobody, .failure(.busy)))
        withExtendedLifetime(node) { #expect(trail.lines.all == ["standby"]) }
    }
}
