import Broker
import PeerProtocol
import Placement
import Primitives
import Raft
import Testing

@Suite struct PreferredOwnerTests {
    private let partition = PartitionID(0)
    private let group = GroupID(partition: PartitionID(0))
    private let cluster: MiniCluster
    private let owner: Int
    private let others: [Int]

    init() throws {
        cluster = try MiniCluster(partitions: 1)
        cluster.run(milliseconds: 8000)
        let owner = Int(try #require(cluster.broker(1).placement).replicas[0][0].rawValue)
        (self.owner, others) = (owner, (1...3).filter { $0 != owner })
    }

    private func serves(_ number: Int) -> Bool { cluster.broker(number).isServing(partition) }

    @Test("a node that has not heard of a move yet does not hand the partition back")
    func moveBeforeTheNews() throws {
        let leader = try #require(cluster.controlLeader)
        let number = try #require(others.first { $0 != leader })
        let target = NodeID(UInt64(number))
        // Its log of the control group lags, and its first entry as a leader is slow to commit.
        cluster.isLost = { from, to, message in
            guard case .raft(let group, let raft) = message, case .append = raft.body else { return false }
            return group == .control ? to == target : from == target
        }
        #expect(cluster.request(leader, .move(partition, target)) == .accepted)
        for _ in 0..<300 where cluster.broker(number).raftNode(group)?.role != .leader { cluster.run(milliseconds: 10) }
        cluster.run(milliseconds: 2050)
        #expect(cluster.broker(number).raftNode(group)?.role == .leader && !serves(number))
        cluster.heal()
        cluster.run(milliseconds: 5000)
        #expect(serves(number))
    }

    @Test("a partition that its preferred owner gave away moves to a third node without delay")
    func moveAfterHandOver() throws {
        cluster.broker(owner).resign()
        cluster.run(milliseconds: 1000)
        try #require(!serves(owner))
        let third = try #require(others.first { !serves($0) })
        #expect(cluster.request(third, .move(partition, NodeID(UInt64(third)))) == .accepted)
        cluster.run(milliseconds: 5000)
        #expect(serves(third))
    }

    @Test("a drain that is cancelled during the hand-over gets its partition back without delay")
    func cancelDuringHandOver() {
        cluster.broker(owner).resign()
        // The relays pause first.
        for _ in 0..<20 where cluster.broker(owner).raftNode(group)?.transferringTo == nil { cluster.settle(times: 1) }
        cluster.settle(times: 1)
        cluster.broker(owner).standAgain()
        cluster.run(milliseconds: 100)
        #expect(!serves(owner))
        cluster.run(milliseconds: 8000)
        #expect(serves(owner))
    }
}
