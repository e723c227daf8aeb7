import Broker
import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct CursorTests {
    @Test(
        "a consumer's cursor is durable: it outlives its session and the owner"
    )
    func cursors() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "jobs"))
        let others = (1...3).filter { $0 != owner }
        let publisher = MiniClient(cluster, on: others[0])
        let worker = MiniClient(cluster, on: others[1])
        worker.subscribe("jobs", SubscribeOptions(ackWindow: 4, consumer: Array("w".utf8)))
        cluster.run(milliseconds: 20)
        for n in 1...20 { publisher.publish("jobs", "\(n)") }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [publisher, worker])
        #expect(worker.received["jobs"]?.map(\.offset) == [1, 2, 3, 4], "the window holds back the rest")
        guard case .success(let answer) = worker.subscribed["jobs"] else { Issue.record("not subscribed"); return }
        let broker = cluster.broker(others[1])
        try broker.hub.acknowledge(
            worker.session,
            room: RoomName("jobs"),
            position: Position(epoch: answer.epoch, offset: 3)
        )
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [worker])
        #expect(worker.received["jobs"]?.map(\.offset) == [1, 2, 3, 4, 5, 6, 7])
        cluster.run(milliseconds: 1200)
        broker.hub.closeSession(worker.session)
        cluster.kill(owner)
        cluster.run(milliseconds: 1500)
        let next = MiniClient(cluster, on: others[0])
        next.subscribe("jobs", SubscribeOptions(ackWindow: 100, consumer: Array("w".utf8)))
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [next])
        #expect(next.received["jobs"]?.map(\.offset) == (4...20).map { UInt64($0) })
    }

    @Test("an acknowledgement that is lost with the owner is sent to the next one while the consumer stays")
    func acknowledgementLostWithOwner() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "jobs"))
        let others = (1...3).filter { $0 != owner }
        let publisher = MiniClient(cluster, on: others[0])
        let worker = MiniClient(cluster, on: others[1])
        worker.subscribe("jobs", SubscribeOptions(ackWindow: 4, consumer: Array("w".utf8)))
        cluster.run(milliseconds: 20)
        for n in 1...10 { publisher.publish("jobs", "\(n)") }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [publisher, worker])
        guard case .success(let answer) = worker.subscribed["jobs"] else { Issue.record("not subscribed"); return }
        cluster.cut.insert([NodeID(UInt64(others[1])), NodeID(UInt64(owner))])
        try cluster.broker(others[1]).hub.acknowledge(
            worker.session,
            room: RoomName("jobs"),
            position: Position(epoch: answer.epoch, offset: 3)
        )
        cluster.run(milliseconds: 1200)
        cluster.kill(owner)
        cluster.run(milliseconds: 3000)
        cluster.broker(others[1]).hub.closeSession(worker.session)
        let next = MiniClient(cluster, on: others[0])
        next.subscribe("jobs", SubscribeOptions(ackWindow: 100, consumer: Array("w".utf8)))
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [next])
        #expect(next.received["jobs"]?.map(\.offset) == (4...10).map { UInt64($0) })
    }

    @Test("a consumer that leaves as soon as it is subscribed gets what comes meanwhile")
    func cursorBeforeReply() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "jobs"))
        let publisher = MiniClient(cluster, on: owner)
        publisher.publish("jobs", "old")
        cluster.run(milliseconds: 20)
        let worker = MiniClient(cluster, on: owner == 1 ? 2 : 1)
        let options = SubscribeOptions(ackWindow: 4, consumer: Array("w".utf8))
        worker.subscribe("jobs", options)
        for _ in 0..<500 where worker.subscribed["jobs"] == nil {
            cluster.run(milliseconds: 1)
            MiniClient.deliver(cluster, [worker])
        }
        guard case .success = worker.subscribed["jobs"] else { Issue.record("not subscribed"); return }
        cluster.broker(worker.number).hub.closeSession(worker.session)
        for n in 1...3 { publisher.publish("jobs", "\(n)") }
        cluster.run(milliseconds: 20)
        let next = MiniClient(cluster, on: owner)
        next.subscribe("jobs", options)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [next])
        #expect(next.received["jobs"]?.map(\.text) == ["1", "2", "3"])
    }

    @Test("messages of a best-effort room cannot be acknowledged")
    func acknowledgementWithoutHistory() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let worker = MiniClient(cluster, on: 1)
        worker.subscribe("be:chat", SubscribeOptions(ackWindow: 4))
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [worker])
        guard case .failure(.notStored) = worker.subscribed["be:chat"] else { Issue.record("subscribed"); return }
    }

    @Test("a consumer that subscribes with its own position gets a cursor")
    func placeWithoutCursor() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "jobs"))
        let publisher = MiniClient(cluster, on: owner)
        for n in 1...10 { publisher.publish("jobs", "\(n)") }
        cluster.run(milliseconds: 20)
        // Its relay died before it had passed the first acknowledgement on.
        let worker = MiniClient(cluster, on: owner == 1 ? 2 : 1)
        let consumer = Array("w".utf8)
        let place = Position(epoch: 0, offset: 3)
        worker.subscribe("jobs", SubscribeOptions(recover: place, ackWindow: 4, consumer: consumer))
        cluster.run(milliseconds: 1200)
        MiniClient.deliver(cluster, [worker])
        #expect(worker.received["jobs"]?.map(\.offset) == [4, 5, 6, 7])
        cluster.broker(worker.number).hub.closeSession(worker.session)
        let next = MiniClient(cluster, on: owner)
        next.subscribe("jobs", SubscribeOptions(ackWindow: 100, consumer: consumer))
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [next])
        #expect(next.received["jobs"]?.map(\.offset) == (4...10).map { UInt64($0) })
    }
}
