import Hubs
import PeerProtocol
import Placement
import Primitives
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct ControlRequestTests {
    private func node(_ id: UInt64, _ name: String) -> ClusterNode { ClusterNode(id: NodeID(id), name: name) }

    private var founding: ControlCommand {
        let table = PlacementTable(version: 1, replicas: [[NodeID(1)]])
        let nodes = [node(1, "a"), node(2, "b")]
        return .initialize(nodes: nodes, partitions: 1, keyPartitions: 0, replicationFactor: 1, placement: table)
    }

    @Test func `an operator is told why a request is not carried out`() throws {
        let cluster = try MiniCluster(partitions: 1) { $0.hub.requestTimeout = .milliseconds(500) }
        cluster.run(milliseconds: 3000)
        let leader = try #require(cluster.controlLeader)
        let table = try #require(cluster.broker(1).placement)
        let other = leader % 3 + 1
        let unknown = ControlReply.refused("9 is not a node of this cluster")
        let large = ClusterRecords.Change.Row(name: [1], value: Array(repeating: 0, count: 1 << 20))
        let cases: [(ControlRequest, ControlReply)] = [
            (.setLeaving(NodeID(9), true), unknown), (.setWeight(NodeID(9), 2), unknown),
            (.forget(NodeID(9)), .notMember),
            (.setLeaving(NodeID(1), false), .accepted), (.write(.init(revision: 7, rows: [])), .outdated),
            (.setWeight(NodeID(1), 101), .refused("the weight must be between 1 and 100")),
            (.move(PartitionID(1), NodeID(1)), .refused("there is no \(PartitionID(1))")),
            (.move(PartitionID(0), table.replicas[0][0]), .refused("that node is already the preferred owner")),
            (
                .write(.init(revision: 0, rows: [large])),
                .refused("the cluster's records would take more than 1048576 bytes: remove Redis users or ACL rules")
            ),
        ]
        for (request, reply) in cases { expectSame(cluster.request(other, request), reply) }

        cluster.isLost = { _, _, message in if case .controlRequest = message { true } else { false } }
        _ = cluster.request(other, .plan)
        cluster.run(milliseconds: 490)
        expectSame(cluster.controlReplies, [])
        cluster.run(milliseconds: 210)
        let silence = ControlReply.refused("the control leader did not answer: check the status, then retry")
        expectSame(cluster.controlReplies, [silence])

        cluster.controlReplies = []
        for weight: UInt8 in [100, 2] { cluster.broker(leader).requestControl(1, .setWeight(NodeID(1), weight)) }
        cluster.settle()
        expectSame(cluster.controlReplies, [.accepted, .isChanging])
        cluster.disconnect(leader, other)
        expectSame(cluster.request(other, .plan), .unavailable("no control leader: a majority of its voters is needed"))
    }

    @Test func `a command that does not fit the control state changes nothing`() {
        let steps: [(ControlCommand, Bool)] = [
            (founding, true), (founding, false), (.setFeatureLevel(3), true),
            (.admit(node(3, "a"), replacing: nil), false), (.admit(node(1, "a"), replacing: nil), false),
            (.place(PlacementTable(version: 3, replicas: [[NodeID(2)]]), for: []), false),
            (.place(PlacementTable(version: 2, replicas: [[NodeID(2)], [NodeID(2)]]), for: []), false),
            (.setWeight(NodeID(2), 0), false), (.setWeight(NodeID(2), 1), true), (.setWeight(NodeID(2), 1), false),
            (.admit(node(3, "b"), replacing: NodeID(2)), true), (.admit(node(4, "c"), replacing: nil), true),
            (.setLeaving(NodeID(4), false), false), (.setLeaving(NodeID(4), true), true), (.remove(NodeID(4)), true),
            (.setWeight(NodeID(3), 5), true), (.remove(NodeID(3)), true), (.admit(node(3, "b"), replacing: nil), false),
            (.remove(NodeID(1)), false),
        ]
        var state = ControlState()
        expectSame(steps.map { state.apply($0.0) }, steps.map(\.1))
        expectSame([state.members.map(\.id), state.formerNodes.map(\.id)], [[NodeID(1)], [NodeID(3)]])
        expectSame(state.weighted, [])
        // A recovery skips the revisions that only lost nodes may have seen.
        let recovery = ControlCommand.recover(QuorumRecovery(time: 1, lost: [], partitions: []))
        let agreement = ControlCommand.agree(SharedSettings(), weighted: [])
        for command in [agreement, .setRegion(RegionState(role: .standby)), recovery] { _ = state.apply(command) }
        expectSame([state.agreed?.revision, state.region?.revision], [0x1_0000_0001, 0x1_0000_0001])
        state.found(by: node(5, "e"))
        expectSame(state.region?.role, .primary)
    }

    @Test func `an empty shard tells the first one, and a node stops once, and only if it was leaving`() throws {
        var settings = try MiniCluster(partitions: 1).broker(2).settings
        settings.hub.shard = 1
        settings.hub.map = PartitionMap(partitions: 1, shards: 2)
        let broker = try Broker(settings: settings, restored: [], now: .zero, wall: 0)
        let departure = NodeDeparture(broker.context)
        for (command, count) in [(founding, 0), (.setLeaving(NodeID(2), true), 1)] {
            _ = broker.context.control.apply(command)
            departure.tick()
            departure.receive(.accepted)
            expectSame(broker.output.decisions.count, 0)
            for _ in 0..<2 { departure.receive(.notMember) }
            expectSame(broker.output.shards.count { if case (0, .emptied(1)) = $0 { true } else { false } }, count)
            expectSame(broker.output.decisions.count { if case .leave = $0 { true } else { false } }, count)
        }
    }
}
