import Keys
import Primitives
import Raft
import TestKit
import Testing

@testable import Broker

/// What the very first clients of a cluster get.
@Suite(.ownThread(nice: 5)) struct FormationTests {
    private static let newest = [1: FeatureLevel.newest, 2: FeatureLevel.newest, 3: FeatureLevel.newest]
    private static let profiles = KeyCategory(
        name: "profiles",
        prefix: Array("profile:".utf8),
        timeToLive: 600_000,
        maxTimeToLive: 0,
        spread: 0,
        rules: InvalidationRules(dependencies: ["user:{id}"], rooms: ["be:{id}"])
    )

    /// Returns a cluster that has been founded, but has heard nothing from gossip.
    private func found(oddFile: Int = 0, adjust: (inout BrokerSettings) -> Void = { _ in }) throws -> MiniCluster {
        let cluster = try MiniCluster(partitions: 2) {
            $0.gossips = true
            $0.agreedFeatureLevel = FeatureLevel.newest
            $0.keyPartitions = 1
            if $0.node != NodeID(UInt64(oddFile)) { $0.keyCategories = KeyCategories([Self.profiles]) }
            adjust(&$0)
        }
        for _ in 0..<500 where !(1...3).allSatisfy(cluster.hasPlaced) { cluster.run(milliseconds: 10) }
        return cluster
    }

    /// Returns a client of the first node that admits one, and the milliseconds that it has waited.
    private func firstClient(of cluster: MiniCluster) throws -> (client: MiniClient, waited: Int) {
        func admitting() -> Int? { cluster.brokers.filter(\.value.knowsCluster).keys.min().map { Int($0.rawValue) } }
        var waited = 0
        while admitting() == nil, waited < 10_000 {
            cluster.run(milliseconds: 10)
            waited += 10
        }
        return (MiniClient(cluster, on: try #require(admitting())), waited)
    }

    private func reply(to line: String, _ client: MiniClient) -> String {
        let command = client.execute(line)
        for _ in 0..<200 where client.keys[command] == nil {
            client.cluster.run(milliseconds: 10)
            MiniClient.deliver(client.cluster, [client])
        }
        return client.reply(command)
    }

    @Test("the first client's writes follow the majority's categories and rules", arguments: 0...3, [0, 1500])
    func firstWrites(oddFile: Int, gossipDelay: Int) throws {
        let cluster = try found(oddFile: oddFile)
        cluster.run(milliseconds: gossipDelay)
        cluster.announceLevels(Self.newest)
        let (client, waited) = try firstClient(of: cluster)
        #expect(waited < 500)
        let replies = ["INCR profile:1", "TTL profile:1", "INCR user:1", "EXISTS profile:1"].map {
            reply(to: $0, client)
        }
        expectSame(replies, [":1\r\n", ":600\r\n", ":1\r\n", ":0\r\n"])
        cluster.run(milliseconds: 1000)
        #expect(cluster.broker(1).control.agreed?.revision == 1, "the first agreement needed no correction")
    }

    @Test("an owner that learns the settings after the client's node does not serve with its own file")
    func lateOwner() throws {
        let trial = try found()
        trial.run(milliseconds: 500)
        let keys = GroupID(partition: PartitionID(2))
        let owner = try #require((1...3).first { trial.broker($0).raftNode(keys)?.role == .leader })
        let cluster = try found(oddFile: owner)
        cluster.run(milliseconds: 500)
        try #require(cluster.broker(owner).raftNode(keys)?.role == .leader && cluster.controlLeader != owner)
        var isLate = true
        cluster.isLost = { _, to, message in
            guard case .raft(.control, _) = message, to == NodeID(UInt64(owner)) else { return false }
            return isLate
        }
        cluster.announceLevels(Self.newest)
        let client = try firstClient(of: cluster).client
        let write = client.execute("INCR profile:1")
        cluster.run(milliseconds: 100)
        try #require(cluster.broker(owner).control.agreed == nil)
        isLate = false
        expectSame([reply(to: "TTL profile:1", client), client.reply(write)], [":600\r\n", ":1\r\n"])
    }

    @Test("the only member raises its level and agrees on its new file before it reads input or admits a node")
    func soleMember() throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 1) { $0.featureLevel = FeatureLevel.oldestServed }
        cluster.run(milliseconds: 2000)
        try cluster.revive(1, cluster.disk(1)) {
            $0.featureLevel = FeatureLevel.newest
            $0.keyCategories = KeyCategories([Self.profiles])
        }
        try cluster.join(2)
        let broker = cluster.broker(1)
        for _ in 0..<200 {
            let isDeferring = broker.defersInputAfter < broker.context.now
            try #require(isDeferring || broker.featureLevel == FeatureLevel.newest)
            try #require(broker.context.shared.keyCategories == KeyCategories([Self.profiles]))
            cluster.run(milliseconds: 10)
        }
        #expect(broker.control.members.count == 2 && broker.defersInputAfter > broker.context.now)
    }

    /// Stops all nodes of a cluster, and returns a function that starts one of them with the newest version.
    private func stopAll(_ cluster: MiniCluster) -> (Int) throws -> Void {
        let saved = (1...3).map { (disk: cluster.disk($0), control: cluster.broker($0).control) }
        (1...3).forEach(cluster.kill)
        cluster.announceLevels([:])
        return { number in
            let (disk, control) = saved[number - 1]
            try cluster.revive(number, disk) {
                $0.featureLevel = FeatureLevel.newest
                $0.agreedFeatureLevel = control.featureLevel
                $0.lastAgreed = control.agreed
            }
        }
    }

    private func runningCluster(at level: UInt16) throws -> MiniCluster {
        let cluster = try found { ($0.featureLevel, $0.agreedFeatureLevel) = (level, level) }
        cluster.announceLevels([1: level, 2: level, 3: level])
        cluster.run(milliseconds: 2000)
        return cluster
    }

    /// Returns the milliseconds until node 1 reads its clients' input.
    private func awaitInput(of cluster: MiniCluster) -> Int {
        var waited = 0
        repeat {
            cluster.run(milliseconds: 10)
            waited += 10
        } while cluster.broker(1).defersInputAfter < cluster.broker(1).context.now && waited < 20_000
        return waited
    }

    @Test("members that all restart for an upgrade read no input before the level has risen", arguments: [0, 6000])
    func fullRestart(headStart: Int) throws {
        let cluster = try runningCluster(at: FeatureLevel.oldestServed)
        let start = stopAll(cluster)
        try start(1)
        cluster.run(milliseconds: headStart)
        if headStart > 0 { #expect(awaitInput(of: cluster) == 10, "a node without a majority waits for no level") }
        try [2, 3].forEach(start)
        cluster.announceLevels(Self.newest)
        #expect(awaitInput(of: cluster) < 4000)
        #expect(cluster.broker(1).featureLevel == FeatureLevel.newest)
        #expect(cluster.broker(1).control.agreed?.settings.keyCategories == KeyCategories([Self.profiles]))
    }

    @Test("an upgraded member waits briefly if another one is unheard, and not at all if one is older")
    func rollingUpgrade() throws {
        let cases: [(levels: [Int: UInt16], wait: ClosedRange<Int>)] = [
            ([2: 7], 3000...3600), ([2: 7, 3: 6], 0...600),
        ]
        for (levels, wait) in cases {
            let cluster = try runningCluster(at: 6)
            let (disk, agreed) = (cluster.disk(1), cluster.broker(1).control.agreed)
            cluster.kill(1)
            cluster.run(milliseconds: 3000)
            try cluster.revive(1, disk) {
                ($0.featureLevel, $0.agreedFeatureLevel, $0.lastAgreed) = (FeatureLevel.newest, 6, agreed)
            }
            cluster.announceLevels(levels)
            let waited = awaitInput(of: cluster)
            #expect(wait.contains(waited) && cluster.broker(1).featureLevel == 6, "\(waited) ms with \(levels)")
        }
    }

    @Test("a new cluster without gossip does not wait for it")
    func withoutGossip() throws {
        #expect(try firstClient(of: found { $0.gossips = false }).waited < 200)
    }

    @Test("a founder that dies before gossip has heard it costs the cluster nothing")
    func lostFounder() throws {
        let cluster = try found()
        cluster.kill(3)
        cluster.announceLevels([1: FeatureLevel.newest, 2: FeatureLevel.newest])
        let (client, waited) = try firstClient(of: cluster)
        #expect(waited < 2000)
        let replies = ["INCR profile:1", "INCR user:1", "EXISTS profile:1"].map { reply(to: $0, client) }
        expectSame(replies, [":1\r\n", ":1\r\n", ":0\r\n"])
        #expect(cluster.broker(client.number).control.weighted.isEmpty, "its weight still follows its file")
    }
}
