import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct RequestLimitTests {
    @Test func `reads of keys are limited in number and time out, at the owner and elsewhere`() throws {
        let scene = try KeyScene { ($0.pendingFetches, $0.hub.requestTimeout) = (2, .milliseconds(300)) }
        for node in [scene.owner, scene.followers[0]] {
            let isOwner = node == scene.owner
            scene.cluster.isLost = { _, _, message in
                if case .raft = message { isOwner } else if case .keyRead = message { true } else { false }
            }
            let reads = (0..<3).map { _ in scene.send("GET key", at: node, isReadOnly: true) }
            scene.cluster.run(milliseconds: 280)
            expectSame(reads.map { $0() }, ["no answer", "no answer", "busy"])
            scene.cluster.run(milliseconds: 40)
            expectSame(reads.map { $0() }, ["timeout", "timeout", "busy"])
        }
    }

    @Test func `publishes beyond a partition's window are refused and counted, and so is a script's to a keyed room`()
        throws
    {
        let cluster = try MiniCluster(nodes: 1, partitions: 1) {
            $0.publishWindow = 2
            $0.publishWindowBytes = 1000
            $0.keyPartitions = 1
            $0.hub.keyedRooms = KeyedRooms(names: [RoomName("table")])
        }
        cluster.run(milliseconds: 4000)
        let client = MiniClient(cluster, on: 1)
        let commands = [1001, 600, 600, 1, 1].map { client.publish("a", String(repeating: "x", count: $0)) }
        cluster.settle()
        MiniClient.deliver(cluster, [client])
        let errors = commands.map {
            if case .failure(let error)? = client.published[$0] { error } else { nil } as RequestError?
        }
        expectSame(errors, [.messageTooLarge(limit: 1000), nil, .busy, nil, .busy])
        expectSame(cluster.executeNow("EVAL redis.call('publish','table','x') 0"), "$-1\r\n")
        expectSame(cluster.texts(in: "table"), [])
        expectSame(cluster.broker(1).counters.publishesRefused, 3)
    }

    @Test(arguments: [true, false])
    func `reads of the log are limited in number, and refused if the disk fails or lacks the entry`(hasFailed: Bool)
        throws
    {
        let cluster = try MiniCluster(partitions: 1) { ($0.tailBytesPerPartition, $0.pendingFetches) = (0, 2) }
        cluster.run(milliseconds: 3000)
        try cluster.publishNow("x", to: "a")
        let number = try #require(cluster.owner(of: "a"))
        let owner = cluster.broker(number)
        var (reads, refused): ([UInt64], [UInt64]) = ([], [])
        cluster.holdsReads = true
        cluster.onTurn = { _, output in
            for case .readEach(let token, _, _, _) in output.storage { reads.append(token) }
            for case .fetched(let reply) in output.peers.sent.map(\.message) where reply.status == .busy {
                refused.append(reply.token)
            }
        }
        var request = FetchRequest(partition: PartitionID(0), token: 0, room: RoomName("a"), register: false)
        request.from = 1
        request.limit = 9
        for token: UInt64 in [1, 2, 1, 3] {
            request.token = token
            owner.onPeerMessage(from: cluster.ids[number % 3], .fetch(request))
        }
        cluster.run(milliseconds: 10)
        owner.onEntriesRead(token: try #require(reads.first), hasFailed ? nil : [])
        cluster.settle()
        expectSame(refused, [3, 1, 2])
        expectSame(cluster.events.contains { if case .replicaFaulty = $0.1 { true } else { false } }, hasFailed)
    }
}
