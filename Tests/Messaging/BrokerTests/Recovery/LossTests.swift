import Hubs
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@testable import Broker

/// How a node recovers from the loss of a message, an owner or other nodes.
@Suite(.ownThread(nice: 5)) struct LossTests {
    @Test("a publish that is lost on its way to the owner is sent again, although nothing follows it")
    func lastPublish() throws {
        let (cluster, clients) = try ChannelTests.start()
        let client = clients[try #require(cluster.owner(of: "jobs")) % 3]
        cluster.isLost = { _, _, message in if case .publish = message { true } else { false } }
        let command = client.publish("jobs", "1")
        cluster.run(milliseconds: 20)
        cluster.heal()
        cluster.run(milliseconds: 2500)
        MiniClient.deliver(cluster, clients)
        #expect(try client.published[command]?.get() != nil)
    }

    @Test("a blocked command that was given up while its node was away ends when the node is back")
    func forgottenWait() throws {
        let (cluster, clients) = try KeyTests.start()
        let client = clients[try #require(cluster.keyOwner()) % 3]
        client.execute("BLPOP jobs 0", waits: true)
        cluster.run(milliseconds: 50)
        let others = (1...3).filter { $0 != client.number }
        for other in others { cluster.disconnect(client.number, other) }
        cluster.run(milliseconds: 7000)
        for other in others { cluster.connect(client.number, other) }
        cluster.run(milliseconds: 3000)
        MiniClient.deliver(cluster, clients)
        #expect(client.served.count == 1)
        #expect(client.served.values.allSatisfy { $0 == nil })
    }

    @Test("a node that reaches only half of the members is not ready")
    func half() throws {
        let cluster = try MiniCluster(nodes: 4)
        cluster.run(milliseconds: 3000)
        #expect(cluster.broker(1).status().readiness == .ready)
        for number in [3, 4] { cluster.kill(number) }
        cluster.run(milliseconds: 1000)
        #expect(cluster.broker(1).status().readiness == .cutOff(reached: 2, members: 4))
    }

    @Test("a replica is retired only by a current leader's word, and takes no chunk that is old or out of turn")
    func outdatedLeader() throws {
        let cluster = try MiniCluster(partitions: 1)
        cluster.run(milliseconds: 1000)
        let owner = try #require(cluster.owner(of: "a"))
        let group = GroupID(partition: PartitionID(0))
        let context = cluster.broker(owner % 3 + 1).context
        let replica = try #require(context.replicas[group])
        let term = replica.raft.term
        let leader = NodeID(UInt64(owner))
        for (sentIn, replies): (Term, Int) in [(term - 1, 0), (term, 1), (term, 1)] {
            let chunk = SnapshotChunk(
                group: group,
                term: sentIn,
                descriptor: SnapshotDescriptor(index: 99, term: term, membership: replica.raft.membership),
                stateBytes: 9,
                firstEntry: 100,
                offset: 0,
                state: [0],
                entries: []
            )
            replica.receiver.receive(chunk, from: leader)
            expectSame(context.output.peers.sent.count, replies)
        }
        replica.receiver.peerIsDown(leader)
        expectSame(context.replicas.retire(group, version: 99, term: term) == nil, true)
        let next = try #require(context.control.placement).version + 1
        _ = context.control.apply(.place(PlacementTable(version: next, replicas: [[leader]]), for: []))
        let requests: [(UInt64, Term)] = [(next - 1, term), (next, term - 1), (next, term)]
        let retired = requests.map { context.replicas.retire(group, version: $0.0, term: $0.1)?.group }
        expectSame(retired, [nil, nil, group])
    }
}
