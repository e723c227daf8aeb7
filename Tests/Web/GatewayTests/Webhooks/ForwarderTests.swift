import Gateway
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

/// Webhooks in virtual time, without sockets.
@Suite struct ForwarderTests {
    private final class Loop: EdgeLoop {
        var now = Instant.zero + .seconds(1)
        var wall: Timestamp { 1_700_000_000_000 }
        func needsSettling() {}
        func needsFlush() {}
        func randomNumber() -> UInt64 { 7 }
        func sha1(_ bytes: [UInt8]) -> [UInt8] { [] }
    }

    private final class Receiver: EventReceiver {
        var requests: [[ForwardedEvent]] = []
        var pending: ((ForwardFailure?) -> Void)?

        func send(_ events: [ForwardedEvent], _ done: @escaping (ForwardFailure?) -> Void) {
            #expect(pending == nil, "only one request is in flight")
            requests.append(events)
            pending = done
        }
    }

    private typealias Owned = RoomForwarder.Progress

    private struct Node {
        let loop = Loop()
        let broker = FakeBroker()
        let receiver = Receiver()
        let edge: ClientEdge
        let forwarder: RoomForwarder

        init(events: Int, names: [String] = [], attempts: Int = 125, batchSize: Int = 100, prefix: Owned? = nil) {
            edge = ClientEdge(configuration: GatewayConfiguration(), loop: loop, broker: broker)
            let room = prefix == nil ? RoomName("orders") : nil
            var settings = RoomForwarder.Settings(name: "shop", room: room, events: names, attempts: attempts)
            settings.batchSize = batchSize
            settings.backlogLimit = 1000
            forwarder = RoomForwarder(settings, edge, receiver, progress: prefix ?? { _ in nil }) { _ in }
            for _ in 0..<events { broker.append(RoomName("orders"), ForwarderTests.body) }
        }

        var offsets: [[UInt64]] { receiver.requests.map { $0.map(\.offset) } }

        /// Answers up to ten requests a second.
        func run(seconds: Int, _ answer: ([UInt64]) -> ForwardFailure? = { _ in nil }) {
            for _ in 0..<seconds * 10 {
                loop.now = loop.now + .milliseconds(100)
                edge.readClocks()
                forwarder.tick(isOwner: true)
                let directives = broker.directives
                broker.directives = []
                forwarder.handle(directives)
                if let done = receiver.pending.take() { done(answer(offsets.last ?? [])) }
            }
        }

        func deliver(_ body: ArraySlice<UInt8>, at offset: UInt64, in room: String) {
            let id = HubRoomID(broker.index(of: RoomName(room)))
            let message = Publication(offset: offset, timestamp: loop.wall, body: body)
            forwarder.handle([.publications(SessionID(slot: 0, generation: 1), id, [message])])
        }
    }

    private static let body = MessageBody(payload: Array(#"{"id":"inner"}"#.utf8)[...]).encoded()[...]

    /// At Sun, 06 Nov 1994 08:49:37 GMT.
    private func response(_ status: Int, _ headers: [String: String] = [:]) -> ForwardFailure? {
        WebhookResponse.failure(status: status, permanent: [410], at: 784_111_777_000) { headers[$0] }
    }

    @Test("messages that a list of events leaves out are no backlog")
    func filteredBacklog() {
        for (names, bytes) in [(["order"], 0), ([], 7)] {
            let node = Node(events: 1, names: names)
            node.run(seconds: 1) { _ in response(500) }
            _ = node.forwarder.checkBacklog { _ in ConsumerBacklog(bytes: 7) }
            #expect(node.edge.metrics.forwarders.values.map(\.backlogBytes) == [bytes])
        }
    }

    @Test("changes pass a list of events")
    func changes() {
        let node = Node(events: 1, names: ["order"])
        node.broker.append(RoomName("orders"), MessageBody(removingMessage: 1).encoded()[...])
        node.run(seconds: 1)
        #expect(node.offsets == [[2]])
    }

    @Test("a message that is erased while it waits for a retry is sent as its marker")
    func erasure() throws {
        let node = Node(events: 2)
        node.run(seconds: 1) { _ in response(500) }
        node.forwarder.erasedMessages = { _ in ErasedMessages(offsets: [1]) }
        let before = node.receiver.requests.count
        node.run(seconds: 60)
        let events: [ForwardedEvent] = node.receiver.requests[before...].flatMap { $0 }
        let texts: [String] = events.map { String(decoding: $0.json, as: UTF8.self) }
        try #require(events.map(\.offset) == [1, 2])
        EdgePeer.expect(texts[0], "'data':null…'change':{'kind':'remove','message':1")
        EdgePeer.expect(texts[1], "inner")
    }

    @Test func `the marker of an erased event still says how many messages were missed before it`() throws {
        let node = Node(events: 1)
        node.run(seconds: 1)
        node.forwarder.handle([.gap(SessionID(slot: 0, generation: 1), 0, Gap(from: 2, to: 4, reason: .trimmed))])
        node.deliver(ForwarderTests.body, at: 5, in: "orders")
        node.run(seconds: 1) { _ in response(500) }
        node.forwarder.erasedMessages = { _ in ErasedMessages(offsets: [5]) }
        node.run(seconds: 60)
        let event = String(decoding: try #require(node.receiver.requests.last?.last).json, as: UTF8.self)
        #expect(!event.contains("inner"))
        #expect(event.contains(#""missed":3"#))
    }

    @Test("Retry-After is read as seconds or as a date on the receiver's clock, up to an hour")
    func retryAfter() {
        let milliseconds: [String: UInt64] = [
            "3": 3000, "1.5": 1500, "-1": 0, "soon": 0, "nan": 0, "": 0, "99999999999999999999999": 3_600_000,
            "Sun, 06 Nov 1994 08:50:37 GMT": 60_000, "Sun Nov  6 08:49:39 1994": 2000,
            "Sat, 05 Nov 1994 08:50:37 GMT": 0,
        ]
        for (text, wait) in milliseconds {
            #expect(response(429, ["retry-after": text])?.retryAfter == .milliseconds(wait), "\(text)")
        }
        let dated = ["date": "Thu, 31 Dec 2026 23:59:58 GMT", "retry-after": "Friday, 01-Jan-27 00:00:05 GMT"]
        #expect(response(503, dated)?.retryAfter == .seconds(7))
        #expect(response(204, dated) == nil)
    }

    @Test("after the requested pause, a batch is sent again unchanged although more events have arrived")
    func pause() {
        let node = Node(events: 3)
        node.run(seconds: 1) { _ in response(429, ["retry-after": "10"]) }
        node.deliver(ForwarderTests.body, at: 4, in: "orders")
        node.run(seconds: 8)
        #expect(node.offsets == [[1, 2, 3]])
        node.run(seconds: 2)
        #expect(node.offsets == [[1, 2, 3], [1, 2, 3], [4]])
    }

    @Test("batches keep their configured size through an outage", arguments: zip([500, 503], [3, 100]))
    func outage(status: Int, seconds: Int) {
        let node = Node(events: 5, batchSize: 2)
        node.run(seconds: seconds) { _ in response(status) }
        node.run(seconds: 31)
        #expect(Set(node.offsets) == [[1, 2], [3, 4], [5]] && node.offsets.count > 5)
    }

    @Test("only the event that keeps failing becomes a dead letter", arguments: [422, 500, 503, 504], [1, 3, 7])
    func isolation(status: Int, attempts: Int) {
        let node = Node(events: 20, attempts: attempts)
        node.run(seconds: 90) { $0.contains(13) ? response(status) : nil }
        let accepted = node.offsets.filter { !$0.contains(13) }.flatMap { $0 }
        #expect(accepted == Array(1...20).filter { $0 != 13 })
        #expect(node.edge.metrics.forwarders.values.map(\.deadLetters) == [1])
    }

    @Test("a permanent error makes a dead letter immediately, which is retried with its original id")
    func permanent() throws {
        let node = Node(events: 4)
        node.run(seconds: 1) { $0.contains(2) ? response(410) : nil }
        try #require(node.offsets == [[1, 2, 3, 4], [1, 2], [1], [2], [3, 4]])
        node.deliver(RoomForwarder.retry, at: 2, in: "$webhook:shop")
        node.run(seconds: 1)
        #expect(node.receiver.requests.dropFirst(5).map { $0[0].id } == [node.receiver.requests[3][0].id])
    }

    @Test("the rooms of a prefix take turns, and a turn only ends once the room's cursor is stored")
    func turns() {
        var stored: UInt64 = 0
        let node = Node(events: 0, prefix: { _ in (1, stored) })
        let rooms = (0..<200).map { RoomName("chat:\($0)") }
        for room in rooms { node.broker.append(room, ForwarderTests.body) }
        for room in rooms + rooms { node.forwarder.wake(room) }
        node.run(seconds: 2)
        #expect(node.offsets.map(\.count) == [64])
        stored = 1
        node.run(seconds: 15)
        #expect(node.receiver.requests.joined().map(\.room) == rooms)
        #expect(node.broker.rooms.filter { !$0.live.isEmpty }.map(\.name) == [node.forwarder.homeRoom])
    }

    @Test("the next event says how many messages were removed or had expired before it")
    func missed() {
        let (node, session) = (Node(events: 1), SessionID(slot: 0, generation: 1))
        node.run(seconds: 1)
        let stale = Publication(offset: 5, timestamp: 1, body: MessageBody(payload: [49], timeToLive: 1).encoded()[...])
        node.forwarder.handle([
            .gap(session, 0, Gap(from: 2, to: 4, reason: .trimmed)), .publications(session, 0, [stale]),
        ])
        for offset: UInt64 in [6, 7] { node.deliver(ForwarderTests.body, at: offset, in: "orders") }
        node.run(seconds: 1)
        let events = node.receiver.requests.joined().map { String(decoding: $0.json, as: UTF8.self) }
        #expect(events.map { $0.contains(#""missed":4"#) } == [false, true, false])
        #expect(node.edge.metrics.forwarders.values.flatMap { [$0.missed, $0.delivered] } == [4, 3])
    }

    @Test("a dead letter is only removed once a retry that was requested after it has succeeded")
    func failedRetry() {
        let node = Node(events: 1)
        node.run(seconds: 1) { _ in response(410) }
        for (offset, status, changes) in [(UInt64(1), 200, 1), (2, 500, 1), (3, 200, 2)] {
            node.deliver(RoomForwarder.retry, at: offset, in: "$webhook:shop")
            node.run(seconds: 1) { _ in response(status) }
            #expect(node.broker.terms.count == changes)
        }
    }

    @Test("only the chosen events are sent, by a cursor that holds the backlog and passes the others")
    func chosen() {
        let node = Node(events: 0, names: ["paid"])
        for text in [#"{"event":"paid"}"#, #"{"event":"sent"}"#, #"{"other":"paid"}"#] {
            node.broker.append(RoomName("orders"), MessageBody(payload: ArraySlice(text.utf8)).encoded()[...])
        }
        node.run(seconds: 1)
        #expect(node.offsets == [[1]] && node.broker.acknowledged == 3)
        #expect(node.broker.subscriptions.first?.backlogLimit == 1000)
    }

    @Test("failures are stored and make a backlog worth a warning, and an event stays until it is a dead letter")
    func unwrittenDeadLetter() {
        let node = Node(events: 1)
        func warns(_ bytes: UInt64) -> Bool {
            node.forwarder.checkBacklog { _ in ConsumerBacklog(bytes: bytes, exceedsRetention: true) } != nil
        }
        #expect(!warns(99) && warns(100))
        node.run(seconds: 1) { _ in
            node.broker.nextError = .noQuorum
            return response(410)
        }
        #expect(node.broker.acknowledged == 0 && warns(99))
        #expect(node.broker.failures.contains(FailedAttempts(2, at: 1)))
        node.run(seconds: 3) { _ in response(410) }
        #expect(node.broker.acknowledged == 1 && !warns(99))
    }

    @Test func `a dead letter that is too large is written again with its data in Base64`() {
        let node = Node(events: 1)
        node.run(seconds: 1) { _ in
            node.broker.nextError = .messageTooLarge(limit: 1)
            return response(410)
        }
        #expect(node.offsets == [[1]])
        #expect(node.broker.acknowledged == 1)
        let letter = node.broker.rooms.last?.log.first?.body ?? []
        EdgePeer.expect(String(decoding: letter, as: UTF8.self), "'b64data':'eyJpZCI6ImlubmVyIn0='")
    }

    @Test("only the owner forwards, and an answer that comes after it has lost the room is ignored")
    func ownership() {
        let node = Node(events: 1)
        for isOwner in [false, true, false] {
            node.forwarder.tick(isOwner: isOwner)
            node.forwarder.handle(node.broker.directives)
            #expect(node.broker.openSessions == (isOwner ? 1 : 0))
        }
        node.receiver.pending?(nil)
        #expect(node.offsets == [[1]] && node.edge.metrics.forwarders.isEmpty)
    }

    @Test("a failing event is sent exactly as often as configured", arguments: [1, 2, 4])
    func attemptLimit(attempts: Int) {
        let node = Node(events: 1, attempts: attempts)
        node.run(seconds: 30) { _ in response(500) }
        #expect(node.offsets.count == attempts)
        #expect(node.edge.metrics.forwarders.values.map(\.deadLetters) == [1])
    }

    @Test("stored failures count as attempts of the first event, but not of the next")
    func storedAttempts() {
        var plan = RetryPlan(attempts: 3, failures: 1)
        let first: [Bool] = (0..<2).map { _ in plan.fail(.other, count: 1, at: .zero) }
        plan.finishBatch()
        let next: [Bool] = (0..<3).map { _ in plan.fail(.other, count: 1, at: .zero) }
        #expect(first == [false, true])
        #expect(next == [false, false, true])
    }

    @Test("a request ends at about 256 KiB and fails as one, and a dead letter has its attempts and a limit")
    func figures() {
        let node = Node(events: 0, attempts: 3)
        let large = MessageBody(payload: [UInt8](repeating: 55, count: 1 << 16)[...]).encoded()
        for _ in 0..<5 { node.broker.append(RoomName("orders"), large[...]) }
        node.run(seconds: 9) { $0 == [5] || node.offsets.count == 1 ? response(503) : nil }
        #expect(node.offsets.map(\.count) == [4, 4, 1, 1, 1])
        #expect(node.edge.metrics.forwarders.values.flatMap { [$0.failures, $0.delivered] } == [4, 4])
        #expect(node.broker.terms.map(\.keysMax) == [10_000])
        let letter = node.broker.rooms.last?.log.first?.body ?? []
        EdgePeer.expect(String(decoding: letter, as: UTF8.self), "'attempts':'3'")
    }

    @Test("the backlog is that of all rooms, a failed start is repeated after 250 ms, and a room idles for 10 seconds")
    func waits() {
        let node = Node(events: 1, prefix: { _ in (1, 1) })
        for room in ["orders", "other"] { node.forwarder.wake(RoomName(room)) }
        _ = node.forwarder.checkBacklog { _ in ConsumerBacklog(bytes: 7) }
        #expect(node.edge.metrics.forwarders.values.map(\.backlogBytes) == [14])
        for (seconds, readers) in [(10, 1), (1, 0)] {
            node.run(seconds: seconds)
            #expect(node.broker.rooms[0].live.count == readers)
        }
        let failing = Node(events: 0)
        failing.broker.nextError = .noQuorum
        failing.forwarder.tick(isOwner: true)
        failing.forwarder.handle(failing.broker.directives)
        for (sessions, wait) in [Interval.milliseconds(249), .milliseconds(1)].enumerated() {
            failing.loop.now = failing.loop.now + wait
            failing.edge.readClocks()
            failing.forwarder.tick(isOwner: true)
            #expect(failing.broker.openSessions == sessions)
        }
    }
}
