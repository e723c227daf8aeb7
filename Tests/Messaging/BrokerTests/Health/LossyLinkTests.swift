import Broker
import PeerProtocol
import Primitives
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct LossyLinkTests {
    private func start() throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: 3, partitions: 8)
        cluster.run(milliseconds: 6000)
        return cluster
    }

    /// Tells each node which of its links are lossy.
    private func report(_ lossy: [Int: [UInt64]], in cluster: MiniCluster, milliseconds: Int = 1000) {
        for number in 1...3 { cluster.broker(number).onLossyLinks((lossy[number] ?? []).map { NodeID($0) }) }
        cluster.run(milliseconds: milliseconds)
    }

    private func verdicts(_ cluster: MiniCluster) -> [Readiness.Verdict] {
        (1...3).map { cluster.broker($0).status().readiness }
    }

    private func owned(by number: Int, in cluster: MiniCluster) -> Int {
        (0..<8).count { cluster.broker(number).isServing(PartitionID($0)) }
    }

    @Test("a node with lossy links is not ready and leads nothing until they have recovered")
    func lossyNode() throws {
        let cluster = try start()
        let share = owned(by: 3, in: cluster)
        #expect(share > 0)
        report([3: [1, 2]], in: cluster)
        for _ in 0..<10 {
            #expect(verdicts(cluster) == [.ready, .ready, .lossy])
            #expect(owned(by: 3, in: cluster) == 0)
            cluster.run(milliseconds: 1000)
        }
        report([:], in: cluster, milliseconds: 5000)
        #expect(verdicts(cluster) == [.ready, .ready, .ready])
        #expect(owned(by: 3, in: cluster) == share)
    }

    @Test("followers that both see the loss take over without waiting for the leader, and give nothing back")
    func takeOver() throws {
        let cluster = try start()
        report([1: [3], 2: [3]], in: cluster, milliseconds: 300)
        for _ in 0..<10 {
            #expect(owned(by: 1, in: cluster) + owned(by: 2, in: cluster) == 8)
            cluster.run(milliseconds: 1000)
        }
    }

    @Test(
        "nothing moves if one link is lossy, or all of them are",
        arguments: [[1: [3], 3: [1]], [1: [2, 3], 2: [1, 3], 3: [1, 2]]] as [[Int: [UInt64]]]
    )
    func nobodyToBlame(lossy: [Int: [UInt64]]) throws {
        let cluster = try start()
        let shares = (1...3).map { owned(by: $0, in: cluster) }
        report(lossy, in: cluster, milliseconds: 8000)
        #expect(verdicts(cluster) == [.ready, .ready, .ready])
        #expect((1...3).map { owned(by: $0, in: cluster) } == shares)
    }

    @Test("a single node that has not noticed a general loss does not put the blame on all others")
    func oneUnaware() throws {
        let cluster = try start()
        report([1: [2, 3], 2: [1, 3]], in: cluster)
        #expect(verdicts(cluster) == [.ready, .ready, .ready])
    }
}
