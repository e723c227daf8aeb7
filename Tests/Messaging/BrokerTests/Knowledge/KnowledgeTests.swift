import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import Testing

@testable import Broker

/// A node serves only what it knows.
@Suite struct KnowledgeTests {
    private static let ann = Array("ann".utf8)

    @discardableResult
    private func revoke(at cluster: MiniCluster, _ number: Int) -> ControlReply? {
        let revision = cluster.broker(number).control.records.revision
        let row = ClusterRecords.Change.Row.revocation(of: KnowledgeTests.ann, RevocationRecord(since: 1, until: .max))
        return cluster.request(number, .write(ClusterRecords.Change(revision: revision, rows: [row])))
    }

    private func knowsRevocation(_ broker: Broker) -> Bool {
        broker.control.records.revocations[KnowledgeTests.ann] != nil
    }

    @Test(arguments: [FeatureLevel.newest, FeatureLevel.oldestServed])
    func `a joining node opens no session before it has the records and the feature level`(level: UInt16) throws {
        let cluster = try MiniCluster.three(level: level)
        revoke(at: cluster, 1)
        try cluster.join(4)
        let broker = cluster.broker(4)
        var waited = 0
        while broker.openSession() == nil, waited < 5000 {
            cluster.run(milliseconds: 10)
            waited += 10
        }
        #expect((10..<5000).contains(waited))
        #expect(knowsRevocation(broker))
        #expect(broker.featureLevel == level)
    }

    @Test(arguments: 1...3)
    func `a revocation leaves at its end, whichever node's clock jumps ahead`(number: Int) throws {
        let cluster = try MiniCluster.three(level: FeatureLevel.newest)
        let record = RevocationRecord(since: 1, until: 1_700_000_040_000)
        let revision = cluster.broker(1).control.records.revision
        let change = ClusterRecords.Change(revision: revision, rows: [.revocation(of: KnowledgeTests.ann, record)])
        _ = cluster.request(1, .write(change))
        cluster.ahead[cluster.broker(number).settings.node] = 86_400_000
        cluster.run(milliseconds: 25_000)
        #expect(knowsRevocation(cluster.broker(1)))
        cluster.run(milliseconds: 30_000)
        #expect(!knowsRevocation(cluster.broker(1)))
    }

    @Test(arguments: [FeatureLevel.newest, FeatureLevel.oldestServed])
    func `a member admits clients when it restarts without a quorum`(level: UInt16) throws {
        let cluster = try MiniCluster.three(level: level)
        let disk = cluster.disk(1)
        for number in 1...3 { cluster.kill(number) }
        try cluster.revive(1, disk)
        #expect(cluster.broker(1).openSession() != nil)
        cluster.run(milliseconds: 1600)
        #expect(cluster.broker(1).defersInputAfter > cluster.broker(1).context.now)
    }

    @Test func `a new standby opens no session before it has the primary's records`() throws {
        let standby = try MiniCluster(nodes: 1, partitions: 1) { $0.region.startsAsStandby = true }
        standby.run(milliseconds: 3000)
        #expect(standby.broker(1).placement != nil && standby.broker(1).openSession() == nil)

        let pair = try RegionPair(westNodes: 1)
        #expect(pair.west.broker(1).openSession() != nil)
        pair.cut()
        try pair.west.revive(1, pair.west.disk(1))
        pair.run(100)
        #expect(pair.west.broker(1).openSession() != nil)
    }

    @Test func `a standby that restarts copies a new revocation without waiting for a steady leader`() throws {
        let pair = try RegionPair(westNodes: 1)
        let disk = pair.west.disk(1)
        pair.cut()
        #expect(revoke(at: pair.east, 1) == .accepted)
        try pair.west.revive(1, disk)
        pair.heal()
        pair.run(1500)
        #expect(knowsRevocation(pair.west.broker(1)))
    }

    /// Returns a subscriber whose node has missed a revocation and a message, and is back.
    private func returning(to cluster: MiniCluster) throws -> MiniClient {
        let leaders = [cluster.owner(of: "room"), cluster.controlLeader]
        let away: Int = try #require((1...3).first { !leaders.contains($0) })
        let subscriber = MiniClient(cluster, on: away)
        subscriber.subscribe("room")
        cluster.run(milliseconds: 100)
        cluster.pause(away)
        cluster.run(milliseconds: 2000)
        let other = cluster.others(than: away).0
        revoke(at: cluster, other)
        MiniClient(cluster, on: other).publish("room", "later")
        cluster.run(milliseconds: 100)
        cluster.isLost = { _, to, message in message.appendGroup == .control && to == NodeID(UInt64(away)) }
        cluster.resume(away)
        cluster.reconnect(away)
        return subscriber
    }

    @Test func `a node that was away delivers nothing before it has the newest records`() throws {
        let cluster = try MiniCluster.three()
        let subscriber = try returning(to: cluster)
        cluster.run(milliseconds: 1000)
        MiniClient.deliver(cluster, [subscriber])
        #expect(subscriber.received["room"] == nil)
        #expect(cluster.broker(subscriber.number).defersInputAfter < cluster.broker(subscriber.number).context.now)
        cluster.heal()
        cluster.run(milliseconds: 500)
        #expect(cluster.broker(subscriber.number).defersInputAfter > cluster.broker(subscriber.number).context.now)
        MiniClient.deliver(cluster, [subscriber])
        #expect(knowsRevocation(cluster.broker(subscriber.number)))
        #expect(subscriber.received["room"]?.map(\.text) == ["later"])
    }

    @Test func `a node whose first link returns delivers nothing before a majority has answered`() throws {
        let cluster = try MiniCluster(nodes: 5, partitions: 1)
        cluster.run(milliseconds: 3000)
        let owner = try #require(cluster.owner(of: "room"))
        let away: Int = try #require((1...5).first { $0 != owner && $0 != cluster.controlLeader })
        let subscriber = MiniClient(cluster, on: away)
        subscriber.subscribe("room")
        cluster.run(milliseconds: 100)
        let (id, ownerID) = (NodeID(UInt64(away)), NodeID(UInt64(owner)))
        cluster.isLost = { from, to, _ in from == id || to == id }
        cluster.run(milliseconds: 3000)
        revoke(at: cluster, owner)
        MiniClient(cluster, on: owner).publish("room", "later")
        cluster.run(milliseconds: 100)
        cluster.isLost = { from, to, _ in (from == id || to == id) && from != ownerID && to != ownerID }
        cluster.run(milliseconds: 2000)
        MiniClient.deliver(cluster, [subscriber])
        #expect(subscriber.received["room"] == nil)
        cluster.heal()
        cluster.run(milliseconds: 1500)
        MiniClient.deliver(cluster, [subscriber])
        #expect(subscriber.received["room"]?.map(\.text) == ["later"])
    }

    @Test func `a node that cannot get the records goes on after a timeout`() throws {
        let cluster = try MiniCluster.three()
        let subscriber = try returning(to: cluster)
        cluster.run(milliseconds: 3200)
        MiniClient.deliver(cluster, [subscriber])
        #expect(subscriber.received["room"]?.map(\.text) == ["later"])
    }

    @Test func `a member lacks a change until it has confirmed it`() throws {
        let cluster = try MiniCluster.three()
        let leader = try #require(cluster.controlLeader)
        let late = cluster.others(than: leader).0
        cluster.isLost = { _, to, message in message.appendGroup == .control && to == NodeID(UInt64(late)) }
        revoke(at: cluster, leader)
        #expect(spread(cluster, from: leader) == RecordSpread(unreached: ["n\(late)"]))
        cluster.heal()
        #expect(spread(cluster, from: leader) == RecordSpread(unreached: []))
        cluster.kill(late)
        #expect(spread(cluster, from: leader, milliseconds: 100)?.unreached == ["n\(late)"])
    }

    private func spread(_ cluster: MiniCluster, from number: Int, milliseconds: Int = 2100) -> RecordSpread? {
        var spread: RecordSpread?
        let broker = cluster.broker(number)
        broker.awaitMembers(withRecords: broker.control.records.revision) { spread = $0 }
        cluster.run(milliseconds: milliseconds)
        return spread
    }

    @Test func `a standby is not said to be complete while it lacks a change of the records`() throws {
        let pair = try RegionPair(westNodes: 1)
        var times: [Timestamp?] { [pair.east, pair.west].map { $0.broker(1).regionStatus().recordsCompleteUntil } }
        #expect(times == [nil, nil])
        pair.isLost = { _, message in if case .records = message.body { true } else { false } }
        revoke(at: pair.east, 1)
        let changed = pair.east.broker(1).context.wall
        pair.run(2000)
        #expect(times.allSatisfy { (1...changed + 500).contains($0 ?? 0) })
        pair.heal()
        pair.run(5000)
        #expect(times == [nil, nil])
    }

    @Test func `a user can be revoked at a fenced cluster, but not at a standby`() throws {
        let pair = try RegionPair()
        #expect(revoke(at: pair.west, 1) != .accepted)
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(3000)
        #expect(pair.roles == [.fenced, .primary])
        #expect(revoke(at: pair.east, 1) == .accepted)
        #expect(knowsRevocation(pair.east.broker(1)))
    }
}
