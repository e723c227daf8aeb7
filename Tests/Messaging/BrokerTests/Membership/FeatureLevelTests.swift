import Hubs
import Placement
import Primitives
import Raft
import TestKit
import Testing

@testable import Broker

/// The formats that a cluster may use: those that all of its nodes can read.
@Suite(.ownThread(nice: 5)) struct FeatureLevelTests {
    private func levels(_ cluster: MiniCluster, _ numbers: [Int]) -> [UInt16] {
        numbers.map { cluster.broker($0).control.featureLevel }
    }

    @Test(arguments: [FeatureLevel.oldestServed, FeatureLevel.newest])
    func `a cluster is founded at its level, in one step and without gossip`(level: UInt16) throws {
        let cluster = try MiniCluster(partitions: 1) { $0.agreedFeatureLevel = level }
        cluster.run(milliseconds: 2000)
        let commands = try cluster.log(1, .control).filter { $0.kind == .command && !$0.data.isEmpty }
            .map { try ControlCommand(decoding: $0.data) }
        #expect(commands.filter { if case .setFeatureLevel = $0 { true } else { false } } == [.setFeatureLevel(level)])
        #expect(cluster.broker(1).status().readiness == .ready)
    }

    /// Returns three stopped nodes, and the disk that each of them has from version 0.1.0.
    private func oldCluster() throws -> (MiniCluster, [(GroupID, RestoredReplica)]) {
        let cluster = try MiniCluster(partitions: 1)
        let nodes = cluster.broker(1).settings.nodes
        let founding = ControlCommand.initialize(
            nodes: nodes,
            partitions: 1,
            keyPartitions: 0,
            replicationFactor: 3,
            placement: PlacementTable(version: 1, replicas: [nodes.map(\.id)])
        )
        let control = RestoredReplica(
            hardState: HardState(term: 1, vote: NodeID(1), commit: 1),
            lastIndex: 1,
            termStarts: [TermStart(index: 0, term: 0), TermStart(index: 1, term: 1)],
            entries: [Entry(term: 1, index: 1, data: founding.encoded())]
        )
        (1...3).forEach(cluster.kill)
        return (cluster, [(GroupID.control, control)])
    }

    @Test func `old data is served only once a majority has raised its level, which needs no gossip`() throws {
        let (cluster, disk) = try oldCluster()
        try cluster.revive(1, disk) { $0.agreedFeatureLevel = FeatureLevel.initial }
        cluster.run(milliseconds: 10_000)
        #expect(cluster.broker(1).openSession() == nil && levels(cluster, [1]) == [1])

        var servedEarly = false
        cluster.onTurn = { broker, _ in
            let isServing = broker.knowsCluster || broker.isServing(PartitionID(0))
            if isServing, broker.control.featureLevel < FeatureLevel.oldestServed { servedEarly = true }
        }
        // The control group is slower than the partition.
        cluster.isLost = { _, _, message in if case .raft(.control, _) = message { true } else { false } }
        try cluster.revive(2, disk) { $0.agreedFeatureLevel = FeatureLevel.initial }
        cluster.run(milliseconds: 5000)
        cluster.heal()
        cluster.run(milliseconds: 5000)
        #expect(levels(cluster, [1, 2]) == [6, 6] && !servedEarly)
        #expect(try cluster.publishNow("a") != nil)
    }

    @Test("the feature level only rises, and a snapshot that predates levels has level 1")
    func state() throws {
        let nodes = [ClusterNode(id: NodeID(1), name: "n1")]
        let table = PlacementTable(version: 1, replicas: [[NodeID(1)]])
        var state = ControlState()
        let begin = ControlCommand.initialize(
            nodes: nodes,
            partitions: 1,
            keyPartitions: 0,
            replicationFactor: 1,
            placement: table
        )
        var applied = [state.apply(.setFeatureLevel(2)), state.apply(begin)]
        let former = Array(state.encodeSnapshot().dropFirst(2).dropLast(2))
        #expect(try ControlState(snapshot: former) == state && state.featureLevel == 1)
        let command = try ControlCommand(decoding: ControlCommand.setFeatureLevel(3).encoded())
        applied += [state.apply(command), state.apply(.setFeatureLevel(3)), state.apply(.setFeatureLevel(2))]
        #expect(applied == [false, true, true, false, false])
        #expect(state.featureLevel == 3)
        #expect(try ControlState(snapshot: state.encodeSnapshot()) == state)
    }

    @Test("the level rises step by step once every member, reachable or not, has reported support")
    func raising() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) { $0.featureLevel = 8 }
        cluster.run(milliseconds: 2000)
        #expect(levels(cluster, [1, 2, 3]) == [6, 6, 6], "no node has reported its level")
        cluster.announceLevels([1: 8, 2: 8])
        cluster.run(milliseconds: 2000)
        #expect(levels(cluster, [1, 2, 3]) == [6, 6, 6], "n3 has not reported its level")
        cluster.announceLevels([1: 8, 2: 8, 3: 6])
        cluster.run(milliseconds: 2000)
        #expect(levels(cluster, [1, 2, 3]) == [6, 6, 6], "n3 cannot follow")
        cluster.announceLevels([1: 8, 2: 6, 3: 7])
        cluster.run(milliseconds: 500)
        // n3 goes down, and its last report remains valid. Any later leader knows it.
        cluster.kill(3)
        cluster.run(milliseconds: 3000)
        #expect(levels(cluster, [1, 2]) == [6, 6], "n2 cannot follow")
        cluster.announceLevels([1: 8, 2: 8])
        cluster.run(milliseconds: 2000)
        #expect(levels(cluster, [1, 2]) == [7, 7], "n3 can follow to 7, not to 8")
    }

    @Test("a new member's level counts only once it has stopped asking to join, because it may have a pin")
    func joinerWithPin() throws {
        let cluster = try MiniCluster(partitions: 1) { if $0.node == NodeID(3) { $0.highestFeatureLevel = 6 } }
        cluster.announceLevels([1: 7, 2: 7, 3: 6])
        cluster.run(milliseconds: 4000)
        let context = cluster.broker(1).context
        let members = context.control.members
        let seen = NodesSeen()
        func supported(alive: [ClusterNode], joining: [NodeID]) -> UInt16 {
            let levels = Dictionary(uniqueKeysWithValues: alive.map { ($0.id, UInt16(7)) })
            _ = seen.update(alive, joining: joining, levels: levels, members: members)
            return seen.supportedLevel(in: context)
        }
        #expect(supported(alive: members, joining: [NodeID(3)]) == 6)
        #expect(supported(alive: members.filter { $0.id != NodeID(3) }, joining: []) == 6, "it has died meanwhile")
        #expect(supported(alive: members, joining: []) == 7)
    }

    @Test("an operator who holds the level back can roll back to the older version")
    func held() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) {
            $0.featureLevel = 8
            $0.highestFeatureLevel = 7
        }
        cluster.run(milliseconds: 2000)
        cluster.announceLevels([1: 8, 2: 8, 3: 8])
        cluster.run(milliseconds: 3000)
        #expect(levels(cluster, [1, 2, 3]) == [7, 7, 7])
    }

    @Test("a joining node that cannot read the cluster's formats is refused, and both levels are reported")
    func joining() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) { $0.featureLevel = 7 }
        cluster.run(milliseconds: 2000)
        cluster.announceLevels([1: 7, 2: 7, 3: 7])
        cluster.run(milliseconds: 3000)
        #expect(levels(cluster, [1, 2, 3]) == [7, 7, 7])
        cluster.announceLevels([1: 7, 2: 7, 3: 7, 4: 6])
        try cluster.join(4)
        cluster.run(milliseconds: 3000)
        #expect(cluster.broker(1).control.member(NodeID(4)) == nil)
        let refusals = cluster.events.filter {
            if case .joinRefused(NodeID(4), "n4", .featureLevel(6, cluster: 7)) = $0.1 { true } else { false }
        }
        #expect(refusals.count == 1, "said once, by the leader")
        cluster.announceLevels([1: 7, 2: 7, 3: 7, 4: 7])
        cluster.run(milliseconds: 3000)
        #expect(cluster.broker(1).control.member(NodeID(4)) != nil)
        #expect(cluster.broker(4).control.featureLevel == 7, "a joiner takes it with the state")
    }

    @Test("a version that does not support the level on its disk stops, and reports both levels")
    func olderProgram() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) { $0.featureLevel = 7 }
        cluster.run(milliseconds: 2000)
        cluster.announceLevels([1: 7, 2: 7, 3: 7])
        cluster.run(milliseconds: 3000)
        #expect(levels(cluster, [1, 2, 3]) == [7, 7, 7])
        let disk = cluster.disk(3)
        cluster.kill(3)
        try cluster.revive(3, disk) { $0.featureLevel = 6 }
        cluster.run(milliseconds: 2000)
        let reasons = cluster.decisions.compactMap { node, decision in
            if case .end(.control, _, let reason) = decision, node == NodeID(3) { reason as String? } else { nil }
        }
        #expect(reasons.first?.contains("agreed on feature level 7, and this program supports 6") == true)
    }

    @Test("a node that starts again uses the agreed level before it has read the log")
    func restart() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) { $0.featureLevel = 7 }
        cluster.run(milliseconds: 2000)
        cluster.announceLevels([1: 7, 2: 7, 3: 7])
        cluster.run(milliseconds: 3000)
        let disk = cluster.disk(3)
        cluster.kill(3)
        try cluster.revive(3, disk) { $0.agreedFeatureLevel = 7 }
        #expect(cluster.broker(3).featureLevel == 7)
    }
}
