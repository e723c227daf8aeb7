import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

/// Subscribers whose positions the rooms keep.
@Suite(.ownThread(nice: 5)) struct ConsumerTests {
    private func start() throws -> MiniCluster {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 2000)
        return cluster
    }

    private func consumer(_ name: String, _ cluster: MiniCluster, on node: Int) -> MiniClient {
        let client = MiniClient(cluster, on: node)
        client.subscribe("jobs", SubscribeOptions(ackWindow: 10, consumer: Array(name.utf8)))
        return client
    }

    @Test("concurrent consumers get cursors up to the limit, and the others get an error")
    func burstAtLimit() throws {
        let cluster = try start()
        let first = consumer("first", cluster, on: 1)
        first.publish("jobs", "1")
        cluster.run(milliseconds: 1500)
        MiniClient.deliver(cluster, [first])
        let position = Position(epoch: try #require(try first.subscribed["jobs"]?.get()).epoch, offset: 1)
        let hub = cluster.broker(1).hub
        let room = RoomName("jobs")
        let partition = hub.settings.map.partition(of: room)
        for number in 1..<PartitionState.cursorsPerRoom - 5 {
            let update = CursorUpdate(room: room, consumer: Array("c\(number)".utf8), position: position)
            hub.requests.append((hub.settings.map.shard(of: partition), .acknowledge(partition, update)))
        }
        cluster.run(milliseconds: 3000)
        let burst = (0..<30).map { consumer("new\($0)", cluster, on: $0 % 3 + 1) }
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, burst)
        let answers = burst.map { $0.subscribed["jobs"] }
        #expect(answers.count { if case .success = $0 { true } else { false } } == 5)
        #expect(answers.count { if case .failure(.tooManyCursors) = $0 { true } else { false } } == 25)
    }

    @Test("only a consumer's first start is stored", arguments: [0, 200])
    func lateStart(afterMilliseconds delay: Int) throws {
        let cluster = try start()
        let first = consumer("first", cluster, on: 1)
        cluster.run(milliseconds: 200)
        for text in ["1", "2"] { first.publish("jobs", text) }
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [first])
        let epoch = try #require(try first.subscribed["jobs"]?.get()).epoch
        let hub = cluster.broker(1).hub
        let room = RoomName("jobs")
        let partition = hub.settings.map.partition(of: room)
        for offset: UInt64 in [0, 2] {
            var update = CursorUpdate(room: room, consumer: [99], position: Position(epoch: epoch, offset: offset))
            update.isStart = true
            hub.requests.append(
                (hub.settings.map.shard(of: partition), .acknowledge(partition, update, isUrgent: true))
            )
            if delay > 0 { cluster.run(milliseconds: 200) }
        }
        cluster.run(milliseconds: 200)
        let second = consumer("c", cluster, on: 2)
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [second])
        #expect(second.received["jobs"]?.map(\.text) == ["1", "2"])
    }

    @Test("a consumer cannot acknowledge a message that it has not been sent, or one of another epoch")
    func unseenMessages() throws {
        let cluster = try start()
        let client = MiniClient(cluster, on: 1)
        client.subscribe("jobs", SubscribeOptions(ackWindow: 1, consumer: Array("c".utf8)))
        cluster.run(milliseconds: 200)
        for text in ["1", "2"] { client.publish("jobs", text) }
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [client])
        let epoch = try #require(try client.subscribed["jobs"]?.get()).epoch
        let positions = [(epoch, 2), (epoch ^ 2, 1), (epoch, 1)].map { Position(epoch: $0, offset: $1) }
        let hub = cluster.broker(1).hub
        let counts = positions.map { try? hub.acknowledge(client.session, room: RoomName("jobs"), position: $0) }
        #expect(counts == [nil, nil, 1])
    }

    @Test("the highest offset that a client can name is beyond the room's end, like any other there")
    func highestOffset() throws {
        let cluster = try start()
        let client = MiniClient(cluster, on: 1)
        client.publish("jobs", "1")
        cluster.run(milliseconds: 50)
        let position = Position(epoch: 0, offset: .max)
        let reads = [false, true].map { client.history("jobs", since: position, limit: 5, reverse: $0) }
        client.subscribe("jobs", SubscribeOptions(recover: position))
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        #expect(try reads.map { try client.histories[$0]?.get().publications.count } == [0, 1])
        #expect(try client.subscribed["jobs"]?.get().gap?.reason == .epoch)
    }

    @Test("a session in very many rooms leaves them over several ticks, and its slot is free only then")
    func manyRooms() throws {
        var settings = HubSettings(map: PartitionMap(partitions: 1, shards: 1), namespaces: NamespaceTable([]))
        settings.maxSessions = 1
        let hub = Hub(settings: settings, now: .zero)
        let session = try #require(hub.openSession())
        for number in 0..<UInt64(1200) {
            let token = RequestToken(session: session, command: number)
            hub.subscribe(token, room: RoomName("r\(number)"), options: SubscribeOptions())
        }
        // The last subscribes have to wait for their turn.
        hub.advance(now: .zero + .seconds(1), wall: 1000)
        for _ in 0..<2 { hub.tick() }
        for _ in 0..<2 { hub.closeSession(session) }
        #expect(hub.roomCount == 688)
        #expect(hub.openSession() == nil)
        for _ in 0..<3 { hub.tick() }
        #expect(hub.roomCount == 0)
        #expect(hub.openSession() != nil)
    }

    @Test("a consumer whose cursor is from an earlier epoch gets a gap, and continues at its position")
    func formerEpoch() throws {
        let cluster = try start()
        let node = try #require(cluster.owner(of: "jobs")) % 3 + 1
        let publisher = MiniClient(cluster, on: node)
        for number in 1...3 { publisher.publish("jobs", "\(number)") }
        cluster.run(milliseconds: 50)
        // The owner's reply for a position that was stored before the room's new epoch.
        cluster.change = { _, message in
            guard case .fetched(var reply) = message else { return }
            reply.cursor = 2
            reply.isCursorOfFormerEpoch = true
            message = .fetched(reply)
        }
        let reader = consumer("phone", cluster, on: node)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [reader])
        let answer = try #require(try reader.subscribed["jobs"]?.get())
        #expect(answer.gap?.reason == .epoch)
        #expect(!answer.recovered)
        #expect(reader.received["jobs"]?.map(\.text) == ["3"])
    }

    @Test("a worker that is back before its failure is committed is told of it, and waits behind an exhausted message")
    func quickReturn() throws {
        let cluster = try start()
        cluster.run(milliseconds: 2000)
        let owner = try #require(cluster.owner(of: "jobs"))
        let first = consumer("worker", cluster, on: owner)
        let hub = cluster.broker(owner).hub
        cluster.run(milliseconds: 200)
        for text in ["1", "2"] { first.publish("jobs", text) }
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [first])
        let former = try #require(try first.subscribed["jobs"]?.get())
        #expect(hub.storeCursor(first.session, former.room, failures: FailedAttempts(3, at: 1)))
        let second = MiniClient(cluster, on: owner)
        var options = SubscribeOptions(ackWindow: 10, consumer: Array("worker".utf8))
        options.maxAttempts = 3
        second.subscribe("jobs", options)
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [second])
        #expect(try second.subscribed["jobs"]?.get().failedAttempts == 3)
        #expect(second.received["jobs", default: []].isEmpty)
        try hub.acknowledge(second.session, room: RoomName("jobs"), position: Position(epoch: former.epoch, offset: 1))
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [second])
        #expect(second.received["jobs"]?.map(\.text) == ["2"])
    }
}
