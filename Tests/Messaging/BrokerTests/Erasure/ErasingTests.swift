import Broker
import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@Suite("Erasing", .ownThread(nice: 5))
struct ErasingTests {
    private static let group = GroupID(partition: PartitionID(0))

    private func start() throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: 3, partitions: 1) {
            $0.hub.namespaces = NamespaceTable([NamespacePolicy(prefix: Array("doc:".utf8), edits: EditRules())])
            $0.tailBytesPerPartition = 0
        }
        cluster.run(milliseconds: 1000)
        cluster.announceLevels([1: FeatureLevel.newest, 2: FeatureLevel.newest, 3: FeatureLevel.newest])
        cluster.run(milliseconds: 3000)
        return cluster
    }

    private func erasure(_ offset: UInt64, in room: String = "a") -> RoomOperation {
        .erase(RoomName(room), .messages([offset]), epoch: 0)
    }

    private func has(_ text: String, _ cluster: MiniCluster, on number: Int) -> Bool {
        let wanted = Array(text.utf8)
        return cluster.log(number, ErasingTests.group).contains { entry in
            entry.data.indices.contains { entry.data[$0...].starts(with: wanted) }
        }
    }

    private func payloads(_ client: MiniClient, _ command: UInt64) throws -> [String] {
        MiniClient.deliver(client.cluster, [client])
        let page = try #require(client.histories[command]).get()
        return try page.publications.map { String(decoding: try MessageBody(decoding: $0.body).payload, as: UTF8.self) }
    }

    @Test("an old primary drops its lost writes on request, although its new state has no erasure and no message")
    func formerLog() throws {
        let pair = try RegionPair(westNodes: 1)
        try pair.east.publishNow("copied")
        pair.run(500)
        pair.cut()
        try pair.east.publishNow("card-1")
        pair.east.executeNow("SET key card-2")
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(1000)
        pair.heal()
        pair.run(2000)
        #expect(pair.east.request(1, .region(.follow)) == .accepted)
        pair.run(10_000)
        for number: UInt32 in [0, 1] { pair.east.broker(1).purgeFormerLog(of: PartitionID(number)) }
        pair.run(10_000)
        let rows: [FormerLogProgress] = pair.east.broker(1).formerLogProgress
        #expect(rows.count == 2)
        for row in rows {
            #expect(row.resetAt > 0 && row.purged == row.resetAt)
            let group = GroupID(partition: PartitionID(UInt32(row.partition)))
            let log: [UInt8] = pair.east.log(1, group).flatMap(\.data)
            #expect(!String(decoding: log, as: UTF8.self).contains("card"))
        }
        #expect(pair.east.texts() == ["copied"])
    }

    @Test("several erasures share one rewrite, after which no replica's log has their messages")
    func sharedRewrite() throws {
        let cluster = try start()
        let client = MiniClient(cluster, on: 2)
        for text in ["card-1", "kept", "card-2"] { client.publish("a", text) }
        for offset: UInt64 in [1, 3] {
            cluster.run(milliseconds: 200)
            client.perform(erasure(offset))
        }
        cluster.run(milliseconds: 200)
        #expect(cluster.broker(1).erasureProgress.map(\.purged) == [0] && has("card", cluster, on: 1))
        let saves = cluster.saves.count
        cluster.run(milliseconds: 8000)
        for number in 1...3 {
            #expect(cluster.broker(number).erasureProgress.map(\.purged) == [2])
            #expect(!has("card", cluster, on: number) && has("kept", cluster, on: number))
        }
        #expect(cluster.saves.dropFirst(saves).filter { $0.group == ErasingTests.group }.count == 3)
        let read = client.history("a", limit: 10)
        cluster.run(milliseconds: 100)
        #expect(try payloads(client, read) == ["null", "kept", "null"])
    }

    @Test("a read that waits for the disk during an erasure returns the marker")
    func readInFlight() throws {
        let cluster = try start()
        let client = MiniClient(cluster, on: 2)
        client.publish("a", "card")
        cluster.run(milliseconds: 100)
        cluster.holdsReads = true
        let read = client.history("a", limit: 10)
        cluster.run(milliseconds: 100)
        client.perform(erasure(1))
        cluster.run(milliseconds: 100)
        cluster.holdsReads = false
        cluster.releaseReads()
        cluster.run(milliseconds: 100)
        #expect(try payloads(client, read) == ["null"])
    }

    @Test("the next owner completes an erasure, and the former one catches up when it returns")
    func failover() throws {
        let cluster = try start()
        let owner = try #require(cluster.owner(of: "a"))
        let client = MiniClient(cluster, on: owner % 3 + 1)
        client.publish("a", "card")
        client.perform(erasure(1))
        cluster.run(milliseconds: 100)
        cluster.pause(owner)
        cluster.run(milliseconds: 12_000)
        #expect(!has("card", cluster, on: client.number) && has("card", cluster, on: owner))
        cluster.resume(owner)
        cluster.run(milliseconds: 12_000)
        #expect(!has("card", cluster, on: owner))
        #expect(cluster.broker(owner).erasureProgress.map(\.purged) == [1])
    }

    @Test("live subscribers are told in editable rooms only")
    func live() throws {
        let cluster = try start()
        let client = MiniClient(cluster, on: 2)
        for room in ["a", "doc:a"] { client.subscribe(room) }
        cluster.run(milliseconds: 100)
        for room in ["a", "doc:a"] {
            client.publish(room, "card")
            client.perform(erasure(1, in: room))
        }
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [client])
        #expect(client.received["a"]?.map(\.text) == ["card"])
        #expect(client.received["doc:a"]?.map(\.text) == ["card", "null"])
    }

    @Test("a history has its partition's number of erasures, also from another node")
    func countInHistory() throws {
        let cluster = try start()
        let owner = try #require(cluster.owner(of: "a"))
        let client = MiniClient(cluster, on: owner % 3 + 1)
        client.publish("a", "card")
        client.perform(erasure(1))
        cluster.run(milliseconds: 200)
        let read = client.history("a", limit: 10)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        let page = try #require(client.histories[read]).get()
        #expect(page.erasures == 1)

        var reply = FetchReply(partition: PartitionID(0), token: 1, room: RoomName("a"), status: .ok)
        reply.erasures = 300
        reply.lineage.close(at: Position(epoch: 7, offset: 5))
        let message = PeerMessage.fetched(reply)
        var frame = ByteWriter()
        message.encode(into: &frame)
        let decoded = try PeerMessage(decoding: frame.bytes[4...])
        #expect(decoded == message)
    }

    @Test("a starting node waits for a snapshot of rooms")
    func readiness() throws {
        let cluster = try start()
        let owner = try #require(cluster.owner(of: "a"))
        let node = owner % 3 + 1
        let disk = cluster.disk(node)
        cluster.kill(node)
        try cluster.revive(node, disk) { $0.agreedFeatureLevel = FeatureLevel.newest }
        let raft = try #require(cluster.broker(owner).raftNode(ErasingTests.group))
        // The rest of it never arrives.
        let chunk = SnapshotChunk(
            group: ErasingTests.group,
            term: raft.term,
            descriptor: SnapshotDescriptor(index: 99, term: raft.term, membership: raft.membership),
            stateBytes: 2,
            firstEntry: 100,
            offset: 0,
            state: [0],
            entries: []
        )
        // The node has no replica until it has replayed the placement.
        for _ in 0..<100 {
            cluster.broker(node).onPeerMessage(from: NodeID(UInt64(owner)), .snapshotChunk(chunk))
            cluster.run(milliseconds: 10)
        }
        cluster.run(milliseconds: 3000)
        let expected: Readiness.Verdict = .replaying(partitions: 1)
        #expect(cluster.broker(node).status().readiness == expected)
    }
}
