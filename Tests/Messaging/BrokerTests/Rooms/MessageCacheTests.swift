import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@Suite("Which messages stay in memory", .ownThread(nice: 5))
struct MessageCacheTests {
    private func cluster() throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: 3, partitions: 1) { $0.tailBytesPerPartition = 256 << 10 }
        cluster.run(milliseconds: 1000)
        return cluster
    }

    /// Publishes 100 KB, and returns how many replicas have all of it in memory.
    private func cachingReplicas(of room: String, _ cluster: MiniCluster, _ client: MiniClient) -> Int {
        for _ in 0..<20 { client.publish(room, String(repeating: "x", count: 5000)) }
        cluster.run(milliseconds: 50)
        return replicasWithNewest(of: room, cluster)
    }

    private func replicasWithNewest(of room: String, _ cluster: MiniCluster) -> Int {
        cluster.brokers.values.compactMap { $0.partitionState(PartitionID(0)) }.count { state in
            #expect(state.tailBytes <= 256 << 10)
            let offsets = (1..<state.head(of: RoomName(room)).next).suffix(20)
            let read = state.read(RoomName(room), from: offsets.lowerBound, limit: 100, maxBytes: .max)
            guard case .publications(let cached) = read else { return false }
            return cached.count == 20 && cached.map(\.offset) == Array(offsets)
        }
    }

    @Test("a room without readers is served from the log, and cached from its first read on")
    func unread() throws {
        let cluster = try cluster()
        let client = MiniClient(cluster, on: 1)
        #expect(cachingReplicas(of: "a", cluster, client) == 0)
        let command = client.history("a", limit: 100)
        cluster.run(milliseconds: 10)
        MiniClient.deliver(cluster, [client])
        #expect(try client.histories[command]?.get().publications.map(\.offset) == Array(1...20))
        #expect(replicasWithNewest(of: "a", cluster) == 1)
        #expect(cachingReplicas(of: "a", cluster, client) == 1)
        #expect(cachingReplicas(of: "b", cluster, client) == 0)
    }

    @Test("the owner caches a room while it has subscribers, and for a while after the last has left")
    func subscribed() throws {
        let cluster = try cluster()
        let client = MiniClient(cluster, on: 1)
        client.subscribe("a")
        cluster.run(milliseconds: 50)
        for _ in 0..<4 { #expect(cachingReplicas(of: "a", cluster, client) == 1) }
        client.unsubscribe("a")
        cluster.run(milliseconds: 59_000)
        #expect(cachingReplicas(of: "a", cluster, client) == 1)
        cluster.run(milliseconds: 65_000)
        #expect(cachingReplicas(of: "a", cluster, client) == 0)
    }

    @Test("a new owner caches all rooms, because it cannot know where clients will resume")
    func failover() throws {
        let cluster = try cluster()
        let owner = try #require((1...3).first { cluster.broker($0).isServing(PartitionID(0)) })
        let client = MiniClient(cluster, on: owner % 3 + 1)
        #expect(cachingReplicas(of: "a", cluster, client) == 0)
        cluster.kill(owner)
        cluster.run(milliseconds: 2000)
        #expect(cachingReplicas(of: "a", cluster, client) == 1)
    }
}
