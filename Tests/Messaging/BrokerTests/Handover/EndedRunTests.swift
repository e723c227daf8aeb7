import Broker
import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import Testing

/// What clients leave in the cluster ends with the run of their node.
@Suite struct EndedRunTests {
    private func block(_ cluster: MiniCluster, on number: Int) -> MiniClient {
        let worker = MiniClient(cluster, on: number)
        worker.execute("BLPOP jobs 0", waits: true)
        cluster.run(milliseconds: 100)
        return worker
    }

    @Test func `the workers of a node that was once away for long end with it`() throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.keyOwner())
        let node = cluster.others(than: owner).0
        _ = block(cluster, on: node)
        cluster.pause(node)
        cluster.run(milliseconds: 6000)
        cluster.resume(node)
        cluster.run(milliseconds: 1000)
        _ = block(cluster, on: node)
        cluster.kill(node)
        cluster.run(milliseconds: 5500)
        #expect(cluster.lengthAfterPushingFiveJobs(on: owner) == ":5\r\n")
    }

    @Test func `a worker outlasts a short absence of its node, and a change of owner`() throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.keyOwner())
        let (node, other) = cluster.others(than: owner)
        let worker = block(cluster, on: node)
        cluster.disconnect(owner, node)
        cluster.run(milliseconds: 300)
        cluster.connect(owner, node)
        cluster.broker(owner).resign()
        cluster.run(milliseconds: 7000)
        #expect(cluster.lengthAfterPushingFiveJobs(on: other) == ":4\r\n")
        MiniClient.deliver(cluster, [worker])
        #expect(worker.served.values.map { $0?.last { $0 > 32 } } == [UInt8(ascii: "1")])
    }

    @Test(arguments: [true, false])
    func `the workers of a node that has just died take no job`(isOwner: Bool) throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.keyOwner())
        let dead = isOwner ? owner : cluster.others(than: owner).0
        _ = block(cluster, on: dead)
        cluster.kill(dead)
        #expect(cluster.lengthAfterPushingFiveJobs(on: cluster.others(than: dead).0) == ":5\r\n")
    }

    @Test(arguments: [true, false])
    func `a worker gets its job when its node is back, unless the node cancels its command`(isCancelled: Bool) throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.keyOwner())
        let node = cluster.others(than: owner).0
        let worker = block(cluster, on: node)
        cluster.pause(node)
        cluster.run(milliseconds: 600)
        #expect(cluster.lengthAfterPushingFiveJobs(on: owner) == ":5\r\n")
        cluster.resume(node)
        cluster.reconnect(node)
        cluster.run(milliseconds: 100)
        if isCancelled { cluster.broker(node).cancel(ticket: try #require(worker.tickets.first), keyPartition: 0) }
        cluster.run(milliseconds: 1000)
        MiniClient.deliver(cluster, [worker])
        #expect(worker.served.count == (isCancelled ? 0 : 1))
        #expect(cluster.lengthAfterPushingFiveJobs(on: owner) == (isCancelled ? ":10\r\n" : ":9\r\n"))
    }

    @Test func `a worker gets no job until its node knows who was locked out during its absence`() throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.keyOwner())
        let node = cluster.others(than: owner).0
        _ = block(cluster, on: node)
        cluster.pause(node)
        cluster.run(milliseconds: 2500)
        #expect(cluster.lengthAfterPushingFiveJobs(on: owner) == ":5\r\n")
        cluster.isLost = { _, _, message in if case .recordsReply = message { true } else { false } }
        cluster.resume(node)
        cluster.reconnect(node)
        cluster.run(milliseconds: 1000)
        #expect(cluster.lengthAfterPushingFiveJobs(on: owner) == ":10\r\n")
        cluster.isLost = { _, _, _ in false }
        cluster.run(milliseconds: 1000)
        #expect(cluster.lengthAfterPushingFiveJobs(on: owner) == ":14\r\n")
    }

    @Test func `no job goes to the workers from before a restart of the whole cluster`() throws {
        let cluster = try MiniCluster.three()
        for number in 1...3 { _ = block(cluster, on: number) }
        let disks = (1...3).map(cluster.disk)
        for number in 1...3 { cluster.kill(number) }
        for number in 1...3 {
            try cluster.revive(number, disks[number - 1]) { $0.agreedFeatureLevel = FeatureLevel.newest }
        }
        #expect(cluster.lengthAfterPushingFiveJobs(on: 2) == ":5\r\n")
    }

    // MARK: Rows of connections

    private static func withClientRows(_ settings: inout BrokerSettings) {
        let prefix = Array("cursors".utf8)
        settings.hub.keyedRooms = KeyedRooms(namespaces: [(prefix, true)], byClient: [prefix])
        settings.run = RunID(settings.seed)
    }

    /// The id of a connection to this node.
    private func id(at cluster: MiniCluster, _ number: Int) -> [UInt8] {
        let low = String(cluster.broker(number).settings.run!.embeddedInUUID(high: 0, low: 0x8000 << 48), radix: 16)
        return Array("00000000-0000-0000-\(low.prefix(4))-\(low.dropFirst(4))".utf8)
    }

    private func set(_ key: [UInt8], at cluster: MiniCluster, _ number: Int) {
        let body = MessageBody(payload: Array("1".utf8)[...], key: key)
        cluster.broker(number).hub.change(.nobody, PublishCommand(RoomName("cursors"), body, TableTerms([])))
        cluster.run(milliseconds: 100)
    }

    private func keys(at cluster: MiniCluster, _ number: Int) -> Set<[UInt8]> {
        var state = cluster.broker(number).partitionState(PartitionID(0))
        let rows = state?.table(of: RoomName("cursors")).page(after: [], limit: 10, bytes: 1 << 20, at: 0).publications
        return Set(rows?.compactMap { MessageBody.key(of: $0.body).map { Array($0) } } ?? [])
    }

    @Test(arguments: [true, false])
    func `the rows of a restarted node's former connections are removed, and all others stay`(isOwner: Bool) throws {
        let cluster = try MiniCluster.three(adjust: EndedRunTests.withClientRows)
        let owner = try #require(cluster.owner(of: "cursors"))
        let dead = isOwner ? owner : cluster.others(than: owner).0
        let (one, other) = cluster.others(than: dead)
        let staying = [
            id(at: cluster, one), id(at: cluster, other), Array("3f2504e0-4f89-41d3-9a0c-0305e82c3301".utf8),
        ]
        for key in staying + [id(at: cluster, dead)] { set(key, at: cluster, one) }
        cluster.pause(dead)
        cluster.run(milliseconds: 5000)
        cluster.resume(dead)
        cluster.reconnect(dead)
        cluster.run(milliseconds: 2000)
        #expect(keys(at: cluster, one).count == 4, "the clients of a node that was only away are still connected")
        let disk = cluster.disk(dead)
        cluster.kill(dead)
        try cluster.revive(dead, disk) { $0.run = RunID(77_777) }
        cluster.run(milliseconds: 3000)
        #expect(keys(at: cluster, one) == Set(staying))
    }

    @Test func `a promotion removes the rows of the former primary's connections`() throws {
        let pair = try RegionPair { _, settings in EndedRunTests.withClientRows(&settings) }
        set(id(at: pair.east, 1), at: pair.east, 1)
        pair.run(1000)
        #expect(keys(at: pair.west, 1).count == 1)
        #expect(pair.west.request(1, .region(.promote)) == .accepted)
        pair.run(4000)
        #expect(keys(at: pair.west, 1) == [])
    }

    @Test func `the row of a client that leaves without a quorum is removed when there is one`() throws {
        let cluster = try MiniCluster.three(adjust: EndedRunTests.withClientRows)
        let key = id(at: cluster, 1)
        set(key, at: cluster, 1)
        for number in 1...3 { cluster.blackhole(number) }
        cluster.run(milliseconds: 4000)
        let removal = PublishCommand(RoomName("cursors"), MessageBody(removing: key), TableTerms([.present(key)]))
        cluster.broker(1).hub.change(.departure, removal)
        cluster.run(milliseconds: 8000)
        cluster.heal()
        cluster.run(milliseconds: 4000)
        #expect(keys(at: cluster, 1) == [])
    }
}
