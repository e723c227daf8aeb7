import Broker
import PeerProtocol
import Primitives
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct LossyLinkTests {
    private func start(level: UInt16 = FeatureLevel.newest) throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: 3, partitions: 8)
        cluster.announceLevels([1: level, 2: level, 3: level])
        cluster.run(milliseconds: 6000)
        return cluster
    }

    /// The links fall silent one after the other, so that no leader loses its majority.
    private func stall(_ links: [(UInt64, UInt64)], rounds: Int, in cluster: MiniCluster) {
        for _ in 0..<rounds {
            for (a, b) in links {
                cluster.cut = [[NodeID(a), NodeID(b)], [NodeID(b), NodeID(a)]]
                cluster.run(milliseconds: 500)
                cluster.cut = []
                cluster.run(milliseconds: 500)
            }
        }
    }

    private func verdicts(_ cluster: MiniCluster) -> [Readiness.Verdict] {
        (1...3).map { cluster.broker($0).status().readiness }
    }

    private func owned(by number: Int, in cluster: MiniCluster) -> Int {
        (0..<8).count { cluster.broker(number).isServing(PartitionID($0)) }
    }

    @Test("a node whose links keep stalling is not ready and leads nothing until they have recovered")
    func lossyNode() throws {
        let cluster = try start()
        let share = owned(by: 3, in: cluster)
        #expect(share > 0)
        stall([(1, 3), (2, 3)], rounds: 1, in: cluster)
        #expect(verdicts(cluster) == [.ready, .ready, .ready])
        stall([(1, 3), (2, 3)], rounds: 2, in: cluster)
        for _ in 0..<10 {
            #expect(verdicts(cluster) == [.ready, .ready, .lossy])
            #expect(owned(by: 3, in: cluster) == 0)
            cluster.run(milliseconds: 1000)
        }
        cluster.run(milliseconds: 15_000)
        #expect(verdicts(cluster) == [.ready, .ready, .ready])
        #expect(owned(by: 3, in: cluster) == share)
    }

    @Test("one lossy link is reported, and takes no node out")
    func oneLink() throws {
        let cluster = try start()
        stall([(1, 3)], rounds: 4, in: cluster)
        #expect(cluster.broker(1).peerStatus.map(\.isLossy) == [false, true])
        #expect(verdicts(cluster) == [.ready, .ready, .ready])
    }

    @Test("if all links are lossy, all nodes stay ready")
    func allLinks() throws {
        let cluster = try start()
        stall([(1, 3), (2, 3), (1, 2)], rounds: 3, in: cluster)
        #expect(verdicts(cluster) == [.ready, .ready, .ready])
    }

    @Test("pauses of the other nodes are not blamed on this node's network", arguments: [4, FeatureLevel.newest])
    func pausedPeers(level: UInt16) throws {
        let cluster = try start(level: level)
        for number in [1, 2, 1, 2, 1, 2] {
            cluster.freeze(number, milliseconds: 600)
            cluster.run(milliseconds: 600)
        }
        #expect(cluster.broker(3).peerStatus.map(\.isLossy) == [false, false])
        #expect(verdicts(cluster) == [.ready, .ready, .ready])
    }
}
