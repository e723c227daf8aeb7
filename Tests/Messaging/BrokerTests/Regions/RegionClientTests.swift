import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

/// What subscribers, consumers and readers see when epochs and roles change.
@Suite(.ownThread(nice: 5)) struct RegionClientTests {
    private func history(of cluster: MiniCluster, since: Position) -> Result<[UInt64], RequestError>? {
        let client = MiniClient(cluster, on: 1)
        let command = client.history("room", since: since, limit: 10)
        cluster.settle()
        MiniClient.deliver(cluster, [client])
        return client.histories[command]?.map { $0.publications.map(\.offset) }
    }

    /// Lets a client without positions do what Redis connections do when the server cancels their subscriptions.
    private func renew(_ room: String, of client: MiniClient) throws {
        MiniClient.deliver(client.cluster, [client])
        try #require(client.resubscribed == [room])
        client.subscribe(room)
        client.cluster.settle()
        MiniClient.deliver(client.cluster, [client])
    }

    @Test("clients that are catching up at the moment of a forced promotion recover in the new epoch")
    func catchingUp() throws {
        let pair = try RegionPair(westNodes: 1)
        let first = try #require(try pair.east.publishNow("a"))
        for text in ["b", "c"] { try pair.east.publishNow(text) }
        pair.run(500)
        let (slow, late) = (MiniClient(pair.west, on: 1), MiniClient(pair.west, on: 1))
        slow.subscribe("room", SubscribeOptions(fromBeginning: true, ackWindow: 1))
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        for _ in 0..<100 where pair.west.roomsCopy?.renewedSeed == 0 { pair.run(10) }
        MiniClient.deliver(pair.west, [slow])
        try #require(slow.resubscribed.isEmpty, "the hub has not heard of the new epoch yet")
        try pair.west.broker(1).hub.acknowledge(slow.session, room: RoomName("room"), position: first)
        late.subscribe("room", SubscribeOptions(recover: first))
        pair.west.broker(1).settle()
        #expect(!pair.west.broker(1).hasPostponed)
        pair.run(100)
        MiniClient.deliver(pair.west, [slow, late])
        #expect(slow.resubscribed == ["room"] && late.resubscribed.isEmpty)
        #expect(try late.subscribed["room"]?.get().recovered == true)
        #expect(late.received["room"]?.map(\.text) == ["b", "c"])
    }

    @Test("a turn ends even if each answer causes another request")
    func endlessTurn() throws {
        let pair = try RegionPair(westNodes: 1)
        let broker = pair.west.broker(1)
        var refusals = 0
        func write() {
            broker.context.write(KeyBatch(kind: .commands).encoded(), toKeyPartition: 0) { _ in
                refusals += 1
                if refusals < 5000 { write() }
            }
        }
        write()
        broker.settle()
        #expect(refusals < 5000 && broker.hasPostponed)
        pair.west.settle()
        #expect(refusals == 5000)
    }

    @Test(
        "the standby's subscribers miss nothing when the primary deletes their room or another one",
        arguments: ["short:a", "unused"]
    )
    func deletions(room: String) throws {
        let pair = try RegionPair { ($1.vacancy, $1.registrationTime) = (.milliseconds(100), .milliseconds(100)) }
        let client = MiniClient(pair.west, on: 1)
        client.subscribe(room)
        pair.run(100)
        try pair.east.publishNow("expires", to: "short:a")
        for _ in 0..<300 where pair.west.broker(1).partitionState(PartitionID(0))?.era == 0 { pair.run(100) }
        for text in ["a", "b"] { try pair.east.publishNow(text, to: room) }
        pair.run(200)
        try renew(room, of: client)
        #expect(client.received[room]?.map(\.text) == (room == "unused" ? [] : ["expires"]) + ["a", "b"])
    }

    @Test("subscribers without positions get each message once across a forced promotion, in both regions")
    func withoutPositions() throws {
        let pair = try RegionPair(westNodes: 1)
        try pair.east.publishNow("before")
        pair.run(500)
        let (east, west) = (MiniClient(pair.east, on: 1), MiniClient(pair.west, on: 1))
        for client in [east, west] { client.subscribe("room") }
        pair.run(100)
        pair.cut()
        east.publish("room", "lost")
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(300)
        west.publish("room", "new")
        pair.heal()
        pair.run(1500)
        #expect(pair.east.request(1, .region(.follow)) == .accepted)
        pair.run(3000)
        for client in [east, west] { try renew("room", of: client) }
        #expect([east, west].map { $0.received["room"]?.map(\.text) } == [["lost", "new"], ["new"]])
    }

    @Test("history continues from a position that forced promotions have kept, and refuses a lost one")
    func historySince() throws {
        let pair = try RegionPair(westNodes: 1)
        let copied = try #require(try pair.east.publishNow("copied"))
        pair.run(500)
        pair.cut()
        let lost = try #require(try pair.east.publishNow("lost"))
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.heal()
        pair.run(1500)
        // Nothing is published in this epoch.
        let epoch = try #require(pair.west.broker(1).partitionState(PartitionID(0))?.head(of: RoomName("room")).epoch)
        #expect(pair.east.request(1, .region(.follow)) == .accepted)
        pair.run(3000)
        #expect(pair.east.request(1, .region(.forcePromote)) == .accepted)
        pair.run(300)
        try pair.east.publishNow("new")
        #expect(history(of: pair.east, since: copied) == .success([2]))
        #expect(history(of: pair.east, since: Position(epoch: epoch, offset: 1)) == .success([2]))
        #expect(history(of: pair.east, since: Position(epoch: 7, offset: 0)) == .success([1, 2]))
        #expect(history(of: pair.east, since: lost) == .failure(.badPosition))
    }

    @Test("history refuses a lost position in a room that a forced promotion has left empty")
    func historySinceLostRoom() throws {
        let pair = try RegionPair(westNodes: 1)
        pair.run(500)
        pair.cut()
        let lost = try #require(try pair.east.publishNow("lost"))
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(1500)
        #expect(history(of: pair.west, since: lost) == .failure(.badPosition))
    }

    @Test("a switch-over sends named consumers to the new primary, and keeps other subscribers")
    func consumers() throws {
        let pair = try RegionPair(westNodes: 1)
        let (worker, reader) = (MiniClient(pair.east, on: 1), MiniClient(pair.east, on: 1))
        let options = SubscribeOptions(ackWindow: 10, consumer: Array("billing".utf8))
        worker.subscribe("room", options)
        reader.subscribe("room", SubscribeOptions(ackWindow: 10))
        pair.run(500)
        #expect(pair.west.request(1, .region(.promote)) == .accepted)
        pair.run(2000)
        try pair.west.publishNow("a")
        pair.run(1000)
        worker.subscribe("room", options)
        pair.run(10)
        MiniClient.deliver(pair.east, [worker, reader])
        #expect(worker.resubscribed == ["room"] && worker.received.isEmpty)
        #expect(throws: RequestError.standby(primary: "west")) { try worker.subscribed["room"]?.get() }
        #expect(reader.resubscribed.isEmpty && reader.received["room"]?.map(\.text) == ["a"])
    }
}
