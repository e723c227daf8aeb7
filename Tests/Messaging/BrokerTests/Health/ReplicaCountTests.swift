import Broker
import PeerProtocol
import Primitives
import Raft
import TestKit
import Testing

/// Every node knows whether the cluster is fully replicated, and whether it is ready for clients itself.
@Suite(.ownThread(nice: 5)) struct ReplicaCountTests {
    private func missing(_ cluster: MiniCluster, _ numbers: [Int]) -> [Int?] {
        numbers.map { [cluster.broker($0).status()].missingCopies }
    }

    /// Every group has a filled replica on each of these nodes, and all of them vote.
    private func isWhole(_ cluster: MiniCluster, _ numbers: [Int], partitions: Int) -> Bool {
        (0...partitions).allSatisfy { row in
            let rafts = numbers.map { cluster.broker($0).raftNode(GroupID(rawValue: UInt32(row))) }
            return rafts.allSatisfy { raft in
                guard let raft else { return false }
                return !raft.isFaulty && raft.membership.voters == numbers.map { NodeID(UInt64($0)) }
            }
        }
    }

    @Test("while a replacement node is being filled, every node reports how many replicas are missing")
    func replacedDisk() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 16)
        cluster.run(milliseconds: 3000)
        #expect(missing(cluster, [1, 2, 3]) == [0, 0, 0])
        cluster.kill(3)
        cluster.run(milliseconds: 1000)
        #expect(missing(cluster, [1, 2]) == [17, 17], "one of each partition and of the control group")

        try cluster.join(4, as: "n3")
        var seen: Set<Int> = []
        var isDone = false
        for _ in 0..<3000 where !isDone {
            cluster.run(milliseconds: 10)
            let counts = missing(cluster, [1, 2, 4])
            isDone = counts == [0, 0, 0]
            for count in counts { if let count { seen.insert(count) } }
            if counts.contains(0) { #expect(isWhole(cluster, [1, 2, 4], partitions: 16), "nobody says so too early") }
        }
        #expect(isDone)
        #expect(seen.count > 4, "the number falls step by step: \(seen.sorted())")
    }

    @Test("a leader counts again after it has led, lost the lead and won it back")
    func otherOwners() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 8)
        cluster.run(milliseconds: 3000)
        cluster.broker(1).resign()
        cluster.run(milliseconds: 1000)
        #expect(missing(cluster, [1, 2, 3]) == [0, 0, 0])
        cluster.broker(1).standAgain()
        cluster.run(milliseconds: 10_000)
        #expect(cluster.broker(1).status().partitions.contains { $0.owner == NodeID(1) })
        #expect(missing(cluster, [1, 2, 3]) == [0, 0, 0])
    }

    @Test("partitions without an owner make no node unready, but the loss of the majority does")
    func readiness() throws {
        let cluster = try MiniCluster(nodes: 5, partitions: 32)
        #expect(cluster.broker(1).status().readiness == .unplaced)
        cluster.run(milliseconds: 3000)
        for number in 1...5 { #expect(cluster.broker(number).status().readiness == .ready) }
        cluster.kill(4)
        cluster.kill(5)
        cluster.run(milliseconds: 3000)
        for number in 1...3 {
            let status = cluster.broker(number).status()
            #expect(status.partitions.contains { $0.owner == nil }, "some had two of three replicas there")
            #expect(status.readiness == .ready)
        }
        cluster.kill(3)
        cluster.run(milliseconds: 1000)
        #expect(cluster.broker(1).status().readiness == .cutOff(reached: 2, members: 5))
    }

    @Test("a node that has just started waits for the owners, but not forever")
    func starting() throws {
        let cluster = try MiniCluster(nodes: 5, partitions: 32)
        cluster.run(milliseconds: 3000)
        let disk = cluster.disk(3)
        cluster.kill(3)
        cluster.kill(4)
        cluster.run(milliseconds: 1000)
        try cluster.revive(3, disk)
        cluster.kill(5)
        cluster.run(milliseconds: 5000)
        #expect(cluster.broker(3).status().readiness == .starting)
        cluster.run(milliseconds: 30_000)
        #expect(cluster.broker(3).status().readiness == .ready, "no other node serves these partitions better")
    }
}
