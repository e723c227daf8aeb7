import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms
import Testing

@Suite struct SubscribeStormTests {
    private let resuming = SubscribeOptions(recover: Position(epoch: 5, offset: 4), timeout: .brief)
    private let read = "read 1000 from 5"
    private let recovered = "recovered after 4 [5]"

    /// A hub with a window of two subscribes, in which the room is live.
    private func scene(adjust: (inout HubSettings) -> Void = { _ in }) -> HubScene {
        let scene = HubScene {
            $0.workLimit = 2
            adjust(&$0)
        }
        scene.subscribe()
        scene.wait(milliseconds: 10)
        _ = scene.takeOutput()
        return scene
    }

    @discardableResult
    private func subscribe(_ count: Int, _ options: SubscribeOptions, in scene: HubScene) -> [RequestToken] {
        (0..<count).map { _ in
            let token = RequestToken(session: scene.hub.openSession()!, command: 1)
            scene.hub.subscribe(token, room: scene.room, options: options)
            return token
        }
    }

    /// The output, without the reports of the number of subscribers.
    private func output(of scene: HubScene) -> [String] {
        scene.takeOutput().split(separator: "; ").map(String.init).filter { !$0.hasPrefix("subscriberCount") }
    }

    @Test("a window of subscribes waits for owners, and each answer lets the next one start")
    func window() {
        let scene = scene()
        subscribe(5, resuming, in: scene)
        scene.wait(milliseconds: 10)
        #expect(output(of: scene) == ["2 × \(read)"])
        for _ in 0..<3 {
            scene.answerRead()
            scene.hub.budget.renewForTurn()
            scene.hub.beginTurn()
            #expect(output(of: scene) == [recovered, read])
        }
    }

    @Test("subscribes that get no answer hold up the others only briefly")
    func unanswered() {
        let scene = scene()
        subscribe(3, resuming, in: scene)
        scene.wait(milliseconds: 400)
        #expect(output(of: scene) == ["2 × \(read)"])
        scene.wait(milliseconds: 100)
        #expect(output(of: scene) == [read])
    }

    @Test("a subscribe that gets no turn before its SDK would give up is busy, even behind ones without a timeout")
    func tooLate() {
        let scene = scene()
        subscribe(20, SubscribeOptions(recover: resuming.recover, timeout: .endless), in: scene)
        subscribe(1, resuming, in: scene)
        scene.wait(milliseconds: 2690)
        #expect(!output(of: scene).contains("busy"))
        scene.wait(milliseconds: 10)
        #expect(output(of: scene) == ["busy"])
    }

    @Test("a client that has missed nothing in a live room does not wait for its turn")
    func nothingMissed() {
        let scene = scene()
        subscribe(3, resuming, in: scene)
        _ = output(of: scene)
        subscribe(1, SubscribeOptions(recover: Position(epoch: 5, offset: 5)), in: scene)
        subscribe(1, SubscribeOptions(), in: scene)
        #expect(output(of: scene) == ["recovered after 5 []", "started after 5 []"])
    }

    @Test("the queue of subscribes is bounded")
    func bound() {
        let scene = scene { $0.queuedSubscribes = 3 }
        subscribe(5, resuming, in: scene)
        #expect(output(of: scene) == ["2 × \(read)"])
        subscribe(1, resuming, in: scene)
        #expect(output(of: scene) == ["busy"])
    }

    @Test("a queued subscribe can be withdrawn or replaced, but not repeated")
    func changesOfMind() {
        let scene = scene()
        let queued = subscribe(5, resuming, in: scene).suffix(3).map { $0 }
        _ = output(of: scene)
        #expect(scene.hub.unsubscribe(queued[0].session, room: scene.room))
        scene.hub.closeSession(queued[1].session)
        scene.hub.subscribe(queued[2], room: scene.room, options: resuming)
        #expect(output(of: scene) == ["alreadySubscribed"])
        var replacement = SubscribeOptions(recover: Position(epoch: 5, offset: 3))
        replacement.takesOver = true
        scene.hub.subscribe(queued[2], room: scene.room, options: replacement)
        for _ in 0..<3 { scene.wait(milliseconds: 500) }
        #expect(output(of: scene) == ["read 1000 from 4"])
    }

    @Test("a subscribe that times out is busy while its partition has an owner, and lacks a quorum only without one")
    func truth() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 1000)
        let room = try #require((0..<40).map { "r\($0)" }.first { cluster.owner(of: $0) != 1 })
        let client = MiniClient(cluster, on: 1)
        func answer() -> RequestError? {
            client.subscribe(room, SubscribeOptions(timeout: .brief))
            cluster.run(milliseconds: 2100)
            MiniClient.deliver(cluster, [client])
            return if case .failure(let error)? = client.subscribed[room] { error } else { nil }
        }
        cluster.isLost = { _, _, message in if case .fetched = message { true } else { false } }
        #expect(answer() == .busy)
        for node in 2...3 { cluster.pause(node) }
        #expect(answer() == .noQuorum)
        for node in 2...3 { cluster.resume(node) }
        cluster.run(milliseconds: 3000)
        // An owner on the client's node would answer.
        #expect(answer() == (cluster.owner(of: room) == 1 ? nil : .busy))
    }

    @Test("a crowd that resumes during a failover recovers, with a bounded number of requests at a time")
    func failover() throws {
        let cluster = try MiniCluster { $0.hub.workLimit = 32 }
        cluster.run(milliseconds: 1000)
        let rooms = (0..<100).map { "r\($0)" }
        let publisher = MiniClient(cluster, on: 1)
        for room in rooms { publisher.publish(room, "missed") }
        cluster.run(milliseconds: 100)
        var mostRequests = 0
        cluster.onTurn = { _, output in
            mostRequests = max(
                mostRequests,
                output.peers.sent.count { if case .fetch = $0.message { true } else { false } }
            )
        }
        cluster.kill(1)
        let crowd = (0..<10).map { MiniClient(cluster, on: 2 + $0 % 2) }
        let options = SubscribeOptions(recover: Position(epoch: 0, offset: 0), timeout: .brief)
        for client in crowd { for room in rooms { client.subscribe(room, options) } }
        cluster.run(milliseconds: 2000)
        MiniClient.deliver(cluster, crowd)
        for client in crowd {
            #expect(client.subscribed.values.count { (try? $0.get())?.recovered == true } == rooms.count)
            #expect(client.received.values.count { $0.map(\.text) == ["missed"] } == rooms.count)
        }
        #expect((1...64).contains(mostRequests))
    }

    @Test("subscribes time out in all rooms, even if there are more of them than a tick looks at")
    func manyRooms() {
        let scene = HubScene { $0.workLimit = 5000 }
        func refusals() -> Int { scene.hub.directives.count { if case .subscribed = $0 { true } else { false } } }
        for number in 0..<3000 { scene.hub.subscribe(scene.token, room: RoomName("r\(number)"), options: resuming) }
        scene.wait(milliseconds: 2000)
        let first = refusals()
        scene.wait(milliseconds: 10)
        #expect(first < 3000 && first + refusals() == 3000)
    }

    @Test("a question about presence that times out while the owner answers others is busy")
    func presence() throws {
        let scene = try PresenceScene()
        let node = try #require(scene.cluster.owner(of: "hall")) % 3 + 1
        let ann = scene.visit("ann", "hall", on: node)
        scene.run(milliseconds: 4000)
        var isFirst = true
        scene.cluster.change = { _, message in
            guard case .presence(let partition, .toRelay(.news(let call, let number, let news))) = message,
                news.contains(where: { if case .answer = $0 { true } else { false } }), exchange(&isFirst, with: false)
            else { return }
            message = .presence(partition, .toRelay(.news(call: call, number: number, [])))
        }
        scene.ask(ann)
        scene.run(milliseconds: 2000)
        scene.ask(ann)
        scene.run(milliseconds: 2100)
        #expect(ann.answers.count == 2 && ann.answers.last == .failure(.busy))
    }
}
