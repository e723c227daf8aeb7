import Broker
import Hubs
import PeerProtocol
import Primitives
import Testing

@Suite struct SleepingShardTests {
    /// A node with two shards and one peer. As in a real node, a shard's clock only moves when the shard runs.
    private final class Scene {
        let shards: [Broker]
        private(set) var milliseconds = 0
        var ticks = [0, 0]
        private(set) var suspectedAt: [Int?] = [nil, nil]
        private(set) var busyReports = 0
        private var lastTick = [0, 0]
        private let peer = NodeID(2)

        init() throws {
            let ids = [NodeID(1), NodeID(2)]
            shards = try (0..<2).map { shard in
                var hub = HubSettings(map: PartitionMap(partitions: 2, shards: 2), namespaces: MiniCluster.namespaces)
                hub.shard = shard
                let settings = BrokerSettings(
                    node: ids[0],
                    nodes: ids.map { ClusterNode(id: $0, name: "n\($0)") },
                    controlVoters: ids,
                    hub: hub,
                    replicationFactor: 2,
                    seed: 1
                )
                return try Broker(settings: settings, restored: [], now: .zero, wall: 0)
            }
            for shard in shards {
                shard.onPeerUp(peer)
                shard.onShardMessage(.clusterIsKnown)
            }
        }

        func run(for duration: Int, isPeerAlive: Bool) {
            for _ in 0..<duration / 10 {
                milliseconds += 10
                if isPeerAlive, milliseconds % 100 == 0 { turn(0) { $0.onPeerMessage(from: peer, .keepalive) } }
                for index in 0..<2 where milliseconds - lastTick[index] >= Int(shards[index].idlePause.milliseconds) {
                    lastTick[index] = milliseconds
                    ticks[index] += 1
                    turn(index) { $0.tick() }
                }
            }
        }

        private func turn(_ index: Int, _ input: (Broker) -> Void) {
            let shard = shards[index]
            shard.advance(now: .zero + .milliseconds(UInt64(milliseconds)), wall: UInt64(milliseconds))
            input(shard)
            shard.settle()
            let output = shard.output
            shard.output = BrokerOutput()
            for case .peerSuspected in output.events { suspectedAt[index] = milliseconds }
            for case .peerRecovered in output.events { suspectedAt[index] = nil }
            for case (0, .busy) in output.shards { busyReports += 1 }
            for (target, message) in output.shards { turn(target) { $0.onShardMessage(message) } }
        }
    }

    @Test("a shard with a client tells shard 0 at once, and then every second")
    func reportsClients() throws {
        let scene = try Scene()
        scene.run(for: 8000, isPeerAlive: true)
        let before = scene.busyReports
        let session = try #require(scene.shards[1].hub.openSession())
        scene.run(for: 2010, isPeerAlive: true)
        scene.shards[1].hub.closeSession(session)
        scene.run(for: 2000, isPeerAlive: true)
        #expect(scene.busyReports - before == 3)
    }

    @Test("a sleeping shard ticks about once a second, and suspects a silent peer at the same time as shard 0")
    func suspects() throws {
        let scene = try Scene()
        for _ in 0..<2 {
            scene.run(for: 7000, isPeerAlive: true)
            scene.ticks = [0, 0]
            scene.run(for: 5400, isPeerAlive: true)
            #expect(scene.ticks[1] == 5)
            #expect(scene.suspectedAt == [nil, nil])
            let expected = scene.milliseconds + 410
            scene.run(for: 1000, isPeerAlive: false)
            #expect(scene.suspectedAt == [expected, expected])
        }
    }
}
