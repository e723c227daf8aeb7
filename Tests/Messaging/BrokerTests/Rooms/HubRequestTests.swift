import Hubs
import Primitives
import Rooms
import Testing

/// How a hub refuses, delays and gives up requests.
@Suite struct HubRequestTests {
    private let bestEffort = RoomName("be:a")
    private let body = MessageBody(payload: [1]).encoded()[...]

    @Test("a query to all partitions is answered once: after the last reply, or with the first error")
    func queries() {
        let scene = HubScene(partitions: 3)
        for _ in 1...2 { scene.hub.channels(scene.token, query: .names(nil)) }
        for _ in 1...3 { scene.answerQuestion(.failure(.timeout)) }
        for _ in 1...2 { scene.answerQuestion(.success(.names([]))) }
        scene.expect("6 × query; timeout")
        scene.answerQuestion(.success(.names([])))
        scene.hub.channels(scene.token, query: .counts([]))
        scene.expect("2 × ok")
    }

    @Test("requests for pages wait for a place in the window, and fail together with one that was sent")
    func pages() {
        let scene = HubScene()
        scene.hub.hasCluster = true
        func ask(_ limits: ClosedRange<Int>) {
            for limit in limits { scene.hub.table(scene.token, query: TableQuery(room: scene.room, limit: limit)) }
        }
        ask(11...30)
        scene.answerQuestion(.success(.table(TablePage(position: Position(epoch: 5, offset: 5), count: 0))))
        scene.answerQuestion(.failure(.timeout))
        ask(31...32)
        scene.expect("16 × query; ok; query; 4 × timeout; query")
    }

    @Test("a pattern starts once all owners know it or its time is up, and its last subscriber frees its place")
    func patterns() {
        let scene = HubScene(partitions: 2) { $0.maxPatterns = 1 }
        for isOwnerSilent in [false, true] {
            _ = scene.hub.subscribePattern(scene.token, pattern: Glob([1]))
            scene.hub.flushPatterns()
            scene.answerQuestion()
            scene.wait(milliseconds: 9999)
            scene.expect("2 × patterns [\(isOwnerSilent ? 2 : 1)]")
            if isOwnerSilent { scene.wait(milliseconds: 1) } else { scene.answerQuestion() }
            scene.expect("ok")
        }
        scene.answerQuestion()
        for expected in ["2 × patterns [1]", "2 × patterns [0, 1]"] {
            scene.hub.unsubscribePattern(Glob([1]))
            _ = scene.hub.subscribePattern(scene.token, pattern: Glob([2]))
            scene.hub.flushPatterns()
            scene.expect(expected)
        }
    }

    @Test("best-effort publishes are answered in order, when backpressure ends or the oldest has waited 200 ms")
    func pacing() {
        let scene = HubScene()
        func publish() { scene.hub.publish(scene.token, room: bestEffort, body: body) }
        scene.hub.inFlight = InFlight(limit: InFlight.Amount(commands: 10, bytes: 1000))
        scene.hub.inFlight.replace(InFlight.Amount(), with: InFlight.Amount(commands: 5))
        for milliseconds: UInt64 in [150, 49] {
            publish()
            scene.wait(milliseconds: milliseconds)
        }
        scene.expect("2 × announce")
        scene.wait(milliseconds: 1)
        scene.expect("2 × ok")
        publish()
        scene.hub.inFlight.replace(InFlight.Amount(commands: 1), with: InFlight.Amount())
        publish()
        scene.expect("2 × announce")
        scene.wait(milliseconds: 1)
        publish()
        scene.hub.inFlight.replace(InFlight.Amount(), with: InFlight.Amount(bytes: 1000))
        publish()
        scene.expect("3 × ok; busy; announce")
    }

    @Test("each threshold of the in-flight budget is reached by commands alone, and by bytes alone")
    func thresholds() {
        let cases: [(commands: Int, bytes: Int, isReached: (Hub) -> Bool)] = [
            (2, 8, { $0.isBackedUp(for: .low) }), (50, 250, { $0.isBackedUp }),
            (50, 500, { $0.isBackedUp(for: .critical) }), (75, 750, { $0.inFlight.isTight }),
            (100, 1000, { $0.inFlight.isFull }), (125, 1250, { !$0.inFlight.hasReserve }),
            (65_636, 33_555_432, { $0.inFlight.isOverdrawn }),
        ]
        let hub = HubScene().hub
        hub.inFlight = InFlight(limit: InFlight.Amount(commands: 100, bytes: 1000))
        for (commands, bytes, isReached) in cases {
            let amounts: [(Int, Int)] = [(commands - 1, bytes - 1), (commands, 0), (0, bytes)]
            let reached: [Bool] = amounts.map {
                hub.inFlight.replace(hub.inFlight.total, with: InFlight.Amount(commands: $0.0, bytes: $0.1))
                return isReached(hub)
            }
            #expect(reached == [false, true, true], "\(commands) commands, \(bytes) bytes")
        }
    }

    @Test("while it is unknown where the rooms are, reads wait until they time out, and counted publishes fail")
    func undecidedRoute() {
        let scene = HubScene()
        scene.hub.follow(.undecided)
        scene.hub.publishCounted(scene.token, PlainMessage(room: scene.room, body: body))
        scene.hub.publish(scene.token, room: bestEffort, body: body)
        for milliseconds: UInt64 in [5000, 4999] {
            scene.hub.history(scene.token, room: scene.room, since: nil, limit: 0, reverse: false)
            scene.wait(milliseconds: milliseconds)
        }
        scene.expect("noQuorum; ok; announce")
        scene.wait(milliseconds: 1)
        scene.hub.follow(.cluster)
        scene.expect("noQuorum; look up with quorum")
    }

    @Test("a standby refuses best-effort publishes, and consumers that are new or still starting")
    func standby() {
        let scene = HubScene()
        let consumer = SubscribeOptions(ackWindow: 2, consumer: [1])
        scene.subscribe(consumer)
        scene.hub.writeRefusal = .shed
        scene.answerRead(cursor: 5)
        scene.hub.subscribe(scene.token, room: scene.room, options: consumer)
        scene.hub.publish(scene.token, room: bestEffort, body: body)
        scene.hub.publishCounted(scene.token, PlainMessage(room: bestEffort, body: body))
        scene.expect("look up with quorum; 4 × shed; saveCursors(hub: 0, p0, a, token: 0); unregister")
    }

    @Test("a history is cut to the limit, and fails if its epoch changes again while it is read")
    func histories() {
        let scene = HubScene { $0.historyLimit = 2 }
        scene.hub.history(scene.token, room: scene.room, since: Position(epoch: 4, offset: 0), limit: 9, reverse: false)
        scene.answerRead()
        scene.head = RoomHead(epoch: 6, first: 1, next: 2)
        scene.answerRead()
        scene.expect("2 × read 2 from 1 with quorum; busy")
    }

    @Test("operations and tables need a stored room that is in the cluster")
    func operations() {
        let scene = HubScene()
        scene.hub.hasCluster = true
        func request(_ room: RoomName) {
            let schedule = RoomOperation.schedule(room, ScheduledMessage(id: [1], due: 0, body: Array(body)), delay: 0)
            for operation in [schedule, .clear(room), .clearTable(room)] { scene.hub.perform(scene.token, operation) }
            scene.hub.change(scene.token, PublishCommand(room: room, body: body))
            scene.hub.table(scene.token, query: TableQuery(room: room, limit: 9))
        }
        request(bestEffort)
        scene.hub.follow(.paused)
        request(scene.room)
        scene.hub.scheduled(scene.token, room: scene.room, after: SchedulePosition(), limit: 1)
        scene.expect("5 × notStored; 6 × operationsUnsupported")
    }

    @Test("a message gets its namespace's time to live on every path, unless it has its own", arguments: [0, 900])
    func timeToLive(own: Int) {
        let live = NamespacePolicy(prefix: Array("be:".utf8), deliveryClass: .bestEffort, messageTimeToLive: 500)
        let scene = HubScene { $0.namespaces = NamespaceTable([live, NamespacePolicy(messageTimeToLive: 500)]) }
        var message = MessageBody(payload: [1])
        message.timeToLive = UInt64(own)
        let sent = message.encoded()[...]
        for room in [bestEffort, scene.room] {
            scene.hub.publish(scene.token, room: room, body: sent)
            scene.hub.publishCounted(scene.token, PlainMessage(room: room, body: sent))
        }
        let stamp = ForwardStamp(source: PartitionID(1), stream: 1, number: 1, previous: 0)
        scene.hub.forward(scene.token, room: scene.room, body: sent, stamp: stamp)
        message.timeToLive = own == 0 ? 500 : 900
        var bodies: [ArraySlice<UInt8>?] = []
        for (_, request) in scene.hub.requests {
            switch request {
            case .announce(_, _, let bytes), .announceCounted(_, _, _, _, let bytes): bodies.append(bytes)
            case .publish(_, _, _, let command, _, _):
                let decoded = command.withUnsafeBytes { try? PublishCommand(decoding: $0, of: command) }
                bodies.append(decoded?.body)
            default: break
            }
        }
        let expected: ArraySlice<UInt8>? = message.encoded()[...]
        expectSame(bodies, Array(repeating: expected, count: 5))
    }

    @Test("a turn's own publishes count as in flight, and only urgent best-effort messages use the reserve")
    func reserve() {
        let urgent = NamespacePolicy(prefix: Array("be:high".utf8), deliveryClass: .bestEffort, priority: .high)
        let table = NamespaceTable([urgent, NamespacePolicy(prefix: Array("be:".utf8), deliveryClass: .bestEffort)])
        let scene = HubScene { ($0.namespaces, $0.overloadDelay) = (table, .milliseconds(25)) }
        scene.hub.inFlight = InFlight(limit: InFlight.Amount(commands: 4, bytes: 1000))
        for (bytes, expected) in [(1000, "busy; announce"), (250, "2 × busy")] {
            scene.hub.inFlight.replace(InFlight.Amount(), with: InFlight.Amount(bytes: bytes))
            for room in [bestEffort, RoomName("be:high")] { scene.hub.publish(scene.token, room: room, body: body) }
            scene.expect(expected)
        }
        scene.hub.inFlight.replace(InFlight.Amount(bytes: 1250), with: InFlight.Amount())
        for isBackedUp in [false, true] {
            scene.hub.publish(scene.token, room: scene.room, body: body)
            expectSame(scene.hub.isBackedUp, isBackedUp)
        }
    }

    @Test("a subscription waits for its room for exactly its timeout")
    func subscribeTimeouts() {
        for (timeout, limit): (SubscribeOptions.Timeout, UInt64) in [(.brief, 2000), (.usual, 10_000)] {
            let scene = HubScene()
            scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions(timeout: timeout))
            scene.wait(milliseconds: limit - 1)
            scene.expect("register")
            expectSame(scene.hub.subscribersByRoom.map { $0.count }, [1])
            scene.wait(milliseconds: 1)
            scene.expect("noQuorum; unregister")
            expectSame([scene.hub.subscribersByRoom.count, scene.hub.roomCount], [0, 0])
        }
    }
}
