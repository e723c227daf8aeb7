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

    @Test("a restarted node names the authors of publishes before its first tick", arguments: [UInt16(3), 4])
    func authorsAtStart(level: UInt16) throws {
        var settings = try MiniCluster(partitions: 1).broker(1).settings
        settings.agreedFeatureLevel = level
        let broker = try Broker(settings: settings, restored: [], now: .zero, wall: 0)
        #expect(broker.hub.tracksAuthorsAndAttempts == (level == 4))
    }

    @Test("a new node is not ready while the cluster is about to raise its level")
    func readyAtFullLevel() throws {
        let cluster = try MiniCluster(partitions: 1) { $0.gossips = true }
        let broker = cluster.broker(1)
        for _ in 0..<500 where broker.status().readiness == .unplaced { cluster.run(milliseconds: 10) }
        cluster.run(milliseconds: 600)
        let level = broker.settings.featureLevel
        cluster.announceLevels([1: level, 2: level, 3: level])
        for _ in 0..<500 where broker.status().readiness != .ready { cluster.run(milliseconds: 10) }
        #expect(broker.status().readiness == .ready && broker.control.featureLevel == level)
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
        let cluster = try MiniCluster(nodes: 3, partitions: 2) { $0.featureLevel = 3 }
        cluster.run(milliseconds: 2000)
        #expect(levels(cluster, [1, 2, 3]) == [1, 1, 1], "no node has reported its level")
        cluster.announceLevels([1: 3, 2: 3])
        cluster.run(milliseconds: 2000)
        #expect(levels(cluster, [1, 2, 3]) == [1, 1, 1], "n3 has not reported its level")
        cluster.announceLevels([1: 3, 2: 3, 3: 1])
        cluster.run(milliseconds: 2000)
        #expect(levels(cluster, [1, 2, 3]) == [1, 1, 1], "n3 cannot follow")
        cluster.announceLevels([1: 3, 2: 1, 3: 2])
        cluster.run(milliseconds: 500)
        // n3 goes down, and its last report remains valid. Any later leader knows it.
        cluster.kill(3)
        cluster.run(milliseconds: 3000)
        #expect(levels(cluster, [1, 2]) == [1, 1], "n2 cannot follow")
        cluster.announceLevels([1: 3, 2: 3])
        cluster.run(milliseconds: 2000)
        #expect(levels(cluster, [1, 2]) == [2, 2], "n3 can follow to 2, not to 3")
    }

    @Test("a new member's level counts only once it has stopped asking to join, because it may have a pin")
    func joinerWithPin() throws {
        let cluster = try MiniCluster(partitions: 1) { if $0.node == NodeID(3) { $0.highestFeatureLevel = 5 } }
        cluster.announceLevels([1: 6, 2: 6, 3: 5])
        cluster.run(milliseconds: 4000)
        let context = cluster.broker(1).context
        let members = context.control.members
        let seen = NodesSeen()
        func supported(alive: [ClusterNode], joining: [NodeID]) -> UInt16 {
            let levels = Dictionary(uniqueKeysWithValues: alive.map { ($0.id, UInt16(6)) })
            _ = seen.update(alive, joining: joining, levels: levels, members: members)
            return seen.supportedLevel(in: context)
        }
        #expect(supported(alive: members, joining: [NodeID(3)]) == 5)
        #expect(supported(alive: members.filter { $0.id != NodeID(3) }, joining: []) == 5, "it has died meanwhile")
        #expect(supported(alive: members, joining: []) == 6)
    }

    @Test("an operator who holds the level back can roll back to the older version")
    func held() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) {
            $0.featureLevel = 3
            $0.highestFeatureLevel = 2
        }
        cluster.run(milliseconds: 2000)
        cluster.announceLevels([1: 3, 2: 3, 3: 3])
        cluster.run(milliseconds: 3000)
        #expect(levels(cluster, [1, 2, 3]) == [2, 2, 2])
    }

    @Test("a joining node that cannot read the cluster's formats is refused, and both levels are reported")
    func joining() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) { $0.featureLevel = 2 }
        cluster.run(milliseconds: 2000)
        cluster.announceLevels([1: 2, 2: 2, 3: 2])
        cluster.run(milliseconds: 3000)
        #expect(levels(cluster, [1, 2, 3]) == [2, 2, 2])
        cluster.announceLevels([1: 2, 2: 2, 3: 2, 4: 1])
        try cluster.join(4)
        cluster.run(milliseconds: 3000)
        #expect(cluster.broker(1).control.member(NodeID(4)) == nil)
        let refusals = cluster.events.filter {
            if case .joinRefused(NodeID(4), "n4", .featureLevel(1, cluster: 2)) = $0.1 { true } else { false }
        }
        #expect(refusals.count == 1, "said once, by the leader")
        cluster.announceLevels([1: 2, 2: 2, 3: 2, 4: 2])
        cluster.run(milliseconds: 3000)
        #expect(cluster.broker(1).control.member(NodeID(4)) != nil)
        #expect(cluster.broker(4).control.featureLevel == 2, "a joiner takes it with the state")
    }

    @Test("a version that does not support the level on its disk stops, and reports both levels")
    func olderProgram() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) { $0.featureLevel = 2 }
        cluster.run(milliseconds: 2000)
        cluster.announceLevels([1: 2, 2: 2, 3: 2])
        cluster.run(milliseconds: 3000)
        #expect(levels(cluster, [1, 2, 3]) == [2, 2, 2])
        let disk = cluster.disk(3)
        cluster.kill(3)
        try cluster.revive(3, disk) { $0.featureLevel = 1 }
        cluster.run(milliseconds: 2000)
        let reasons = cluster.decisions.compactMap { node, decision in
            if case .end(.control, _, let reason) = decision, node == NodeID(3) { reason as String? } else { nil }
        }
        #expect(reasons.first?.contains("agreed on feature level 2, and this program supports 1") == true)
    }

    @Test("a node that starts again uses the agreed level before it has read the log")
    func restart() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2) { $0.featureLevel = 2 }
        cluster.run(milliseconds: 2000)
        cluster.announceLevels([1: 2, 2: 2, 3: 2])
        cluster.run(milliseconds: 3000)
        let disk = cluster.disk(3)
        cluster.kill(3)
        try cluster.revive(3, disk) { $0.agreedFeatureLevel = 2 }
        #expect(cluster.broker(3).featureLevel == 2)
    }
}
