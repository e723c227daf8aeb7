import Broker
import Hubs
import Primitives
import Raft
import Rooms
import TestKit
import Testing

/// Histories that are no longer in the owner's memory.
@Suite("Histories from the log", .ownThread(nice: 5))
struct HistoryReadTests {
    private func cluster(adjust: (inout BrokerSettings) -> Void = { _ in }) throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: 3, partitions: 1) {
            $0.hub.namespaces = NamespaceTable([
                NamespacePolicy(prefix: Array("long:".utf8)), NamespacePolicy(retentionMilliseconds: 500),
            ])
            $0.tailBytesPerPartition = 0
            // A comparison of the replicas reads the log too.
            $0.comparisonInterval = .seconds(86_400)
            adjust(&$0)
        }
        cluster.run(milliseconds: 3000)
        return cluster
    }

    private func offsets(_ client: MiniClient, _ command: UInt64) -> [UInt64]? {
        guard case .success(let history)? = client.histories[command] else { return nil }
        return history.publications.map(\.offset)
    }

    @Test("messages that were moved one by one are read many at a time")
    func moved() throws {
        let cluster = try cluster {
            $0.housekeeping = .seconds(1)
            $0.cleanup = .seconds(2)
            $0.sweepBytes = 1000
            $0.moveBytes = 1
            $0.snapshotEntries = 20
        }
        let client = MiniClient(cluster, on: 1)
        for number in 0..<60 {
            client.publish("long:\(number % 2)", "\(number)")
            client.publish("busy", String(repeating: "x", count: 500))
            cluster.settle()
        }
        let group = GroupID(partition: PartitionID(0))
        let written = try #require(cluster.broker(1).raftNode(group)).lastIndex
        cluster.run(milliseconds: 20_000)
        #expect(try #require(cluster.log(1, group).first).index > written, "everything was moved")
        let before = cluster.reads
        let command = client.history("long:1", limit: 100)
        cluster.run(milliseconds: 10)
        MiniClient.deliver(cluster, [client])
        #expect(offsets(client, command) == (1...30).map { UInt64($0) })
        #expect(cluster.reads - before <= 2)
    }

    @Test("however often a slow disk makes nodes ask again, the log is read once, and all of them are answered")
    func repeated() throws {
        let cluster = try cluster()
        let publisher = MiniClient(cluster, on: 1)
        for number in 0..<20 { publisher.publish("long:a", "\(number)") }
        cluster.run(milliseconds: 100)
        cluster.holdsReads = true
        let before = cluster.reads
        let clients = (1...3).map { MiniClient(cluster, on: $0) }
        for client in clients { client.subscribe("long:a", SubscribeOptions(fromBeginning: true, timeout: .endless)) }
        cluster.run(milliseconds: 60_000)
        #expect(cluster.reads - before == 1)
        for _ in 0..<10 {
            cluster.releaseReads()
            cluster.run(milliseconds: 50)
        }
        MiniClient.deliver(cluster, clients)
        for client in clients { #expect(client.received["long:a"]?.map(\.offset) == (1...20).map { UInt64($0) }) }
    }

    @Test("messages past their retention time are read for the cursor that holds them, and for nobody else")
    func held() throws {
        let cluster = try cluster()
        cluster.run(milliseconds: 3000)
        var options = SubscribeOptions(ackWindow: 10, consumer: [1])
        options.backlogLimit = 20_000
        let client = MiniClient(cluster, on: 1)
        client.subscribe("a", options)
        cluster.run(milliseconds: 200)
        client.unsubscribe("a")
        for text in ["1", "2"] { client.publish("a", text) }
        cluster.run(milliseconds: 1000)
        client.subscribe("a", options)
        let plain = client.history("a", limit: 10)
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [client])
        #expect(client.received["a"]?.map(\.text) == ["1", "2"])
        #expect(offsets(client, plain) == [])
    }

    @Test("a read that began before its consumer's cursor was stored returns what that cursor holds")
    func heldDuringRead() throws {
        let cluster = try cluster()
        cluster.run(milliseconds: 3000)
        let client = MiniClient(cluster, on: 1)
        for text in ["1", "2"] { client.publish("a", text) }
        cluster.run(milliseconds: 50)
        var options = SubscribeOptions(ackWindow: 10, consumer: [1])
        options.backlogLimit = 20_000
        options.fromBeginning = true
        cluster.holdsReads = true
        client.subscribe("a", options)
        cluster.run(milliseconds: 10)
        #expect(!cluster.readsHeld.isEmpty)
        for node in 1...3 {
            _ = cluster.broker(node).watch(prefix: "a", excluded: "x", consumer: [1], backlogLimit: 20_000).takeRooms()
        }
        cluster.run(milliseconds: 700)
        cluster.holdsReads = false
        cluster.releaseReads()
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [client])
        #expect(client.received["a"]?.map(\.text) == ["1", "2"])
    }

    /// Gives each room `count` messages, each in an entry of its own, with 20 kB of another room after every round.
    private func spread(_ count: Int, over rooms: [String], _ cluster: MiniCluster) {
        let publisher = MiniClient(cluster, on: 1)
        for number in 0..<count {
            for room in rooms {
                publisher.publish(room, "\(number)")
                cluster.settle()
            }
            publisher.publish("long:busy", String(repeating: "x", count: 20_000))
            cluster.run(milliseconds: 10)
        }
    }

    @Test("pages and catch-up reads skip the entries of other rooms")
    func skipping() throws {
        let cluster = try cluster()
        spread(80, over: ["long:a"], cluster)
        let client = MiniClient(cluster, on: 2)
        let before = cluster.bytesRead
        let last = client.history("long:a", limit: 20, reverse: true)
        let middle = client.history("long:a", since: Position(epoch: 0, offset: 50), limit: 20)
        client.subscribe("long:a", SubscribeOptions(fromBeginning: true))
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        #expect(offsets(client, last) == Array((61...80).reversed()))
        #expect(offsets(client, middle) == Array(51...70))
        #expect(client.received["long:a"]?.map(\.offset) == Array(1...80))
        #expect(cluster.bytesRead - before < 20_000)
    }

    @Test(
        "the last messages take one request to the owner, or two below feature level 7",
        arguments: [(6, 2), (7, 1)] as [(UInt16, UInt64)],
        [0, 1 << 20]
    )
    func lastMessages(level: (number: UInt16, requests: UInt64), cache: Int) throws {
        let cluster = try cluster {
            $0.agreedFeatureLevel = level.number
            $0.tailBytesPerPartition = cache
        }
        spread(8, over: ["long:a"], cluster)
        let owner = try #require(cluster.owner(of: "long:a"))
        let client = MiniClient(cluster, on: owner % 3 + 1)
        for (before, expected): (UInt64, [UInt64]) in [(.max, [8, 7, 6]), (8, [7, 6, 5]), (3, [2, 1]), (1, [])] {
            let fetches = cluster.broker(owner).counters.fetches
            let command = client.history("long:a", since: Position(epoch: 0, offset: before), limit: 3, reverse: true)
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, [client])
            #expect(offsets(client, command) == expected)
            #expect(cluster.broker(owner).counters.fetches - fetches == (expected.isEmpty ? 1 : level.requests))
        }
    }

    @Test("reads wait for a slow disk without timing out, and another node's read does not wait for all of them")
    func queued() throws {
        let cluster = try cluster()
        let rooms = (0..<60).map { "long:\($0)" }
        spread(10, over: rooms, cluster)
        let (crowd, single) = (MiniClient(cluster, on: 1), MiniClient(cluster, on: 2))
        cluster.holdsReads = true
        let commands = rooms.dropLast().map { crowd.history($0, limit: 10, reverse: true) }
        cluster.run(milliseconds: 100)
        let late = single.history(rooms[59], limit: 10, reverse: true)
        var seconds = 0
        while !cluster.readsHeld.isEmpty, seconds < 100 {
            cluster.run(milliseconds: 2000)
            cluster.releaseReads()
            cluster.run(milliseconds: 10)
            seconds += 2
        }
        MiniClient.deliver(cluster, [crowd, single])
        #expect(seconds > 15, "the queue outlasts the timeout of a request")
        let expected: [UInt64] = Array((1...10).reversed())
        #expect(commands.allSatisfy { offsets(crowd, $0) == expected })
        #expect(offsets(single, late) == expected)
    }

    @Test("reads that a relay holds back are answered, or time out if the disk hangs", arguments: [false, true])
    func heldBack(hangs: Bool) throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 1) {
            $0.tailBytesPerPartition = 0
            $0.hub.requestTimeout = .milliseconds(500)
        }
        cluster.run(milliseconds: 1000)
        spread(2, over: ["a"], cluster)
        let client = MiniClient(cluster, on: 1)
        cluster.holdsReads = true
        let commands = (0..<600).map { _ in client.history("a", limit: 2) }
        let reads = (0..<600).map { _ in client.history("a", limit: 2, reverse: true) }
        cluster.run(milliseconds: 20)
        if hangs {
            cluster.run(milliseconds: 1200)
        } else {
            cluster.holdsReads = false
            cluster.releaseReads()
        }
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        #expect(client.histories.count == 1200)
        #expect(commands.allSatisfy { offsets(client, $0) == (hangs ? nil : [1, 2]) })
        #expect(reads.allSatisfy { offsets(client, $0) == (hangs ? nil : [2, 1]) })
    }

    @Test("a replica that was filled from a snapshot builds its index from the log")
    func filled() throws {
        let cluster = try cluster()
        spread(30, over: ["long:a"], cluster)
        let owner = try #require(cluster.owner(of: "long:a"))
        let follower = owner % 3 + 1
        try cluster.restart(follower, hasLostRecords: true)
        cluster.run(milliseconds: 10_000)
        let state = try #require(cluster.broker(follower).partitionState(PartitionID(0)))
        #expect(cluster.events.contains { if case .snapshotInstalled = $0.1 { true } else { false } })
        guard case .log(let scan) = state.read(RoomName("long:a"), from: 11, limit: 20, maxBytes: .max) else {
            Issue.record("the messages are not cached")
            return
        }
        #expect(state.hasIndex && scan.wanted(upTo: state.applied).count == 20)
    }

    @Test(arguments: [0, 1, 2])
    func `a history that is being read when the owner changes is answered by the new owner`(distance: Int) throws {
        let cluster = try cluster()
        spread(2, over: ["long:a"], cluster)
        let owner = try #require(cluster.owner(of: "long:a"))
        let successor = owner % 3 + 1
        let client = MiniClient(cluster, on: (owner - 1 + distance) % 3 + 1)
        cluster.holdsReads = true
        let command = client.history("long:a", limit: 10)
        cluster.run(milliseconds: 10)
        try #require(!cluster.readsHeld.isEmpty)
        // The disk answers as soon as the former owner has stopped serving.
        cluster.onTurn = { [unowned cluster] _, _ in
            guard cluster.holdsReads, !cluster.broker(owner).isServing(PartitionID(0)) else { return }
            cluster.holdsReads = false
            cluster.releaseReads()
        }
        _ = cluster.request(owner, .move(PartitionID(0), NodeID(UInt64(successor))))
        cluster.run(milliseconds: 2000)
        MiniClient.deliver(cluster, [client])
        #expect(cluster.owner(of: "long:a") == successor)
        #expect(offsets(client, command) == [1, 2], "\(client.histories)")
    }

    @Test("a history that nobody waits for any more is not read to its end")
    func abandoned() throws {
        let cluster = try cluster { $0.fetchBytes = 8 << 20 }
        let client = MiniClient(cluster, on: 1)
        for _ in 0..<5 {
            // Only one of them fits into a read.
            client.publish("long:a", String(repeating: "x", count: 300_000))
            cluster.run(milliseconds: 20)
        }
        let start = cluster.reads
        let whole = client.history("long:a", limit: 10)
        cluster.run(milliseconds: 10)
        MiniClient.deliver(cluster, [client])
        #expect(offsets(client, whole) == [1, 2, 3, 4, 5])
        #expect(cluster.reads - start == 5)

        cluster.holdsReads = true
        let command = client.history("long:a", limit: 10)
        cluster.run(milliseconds: 60_000)
        MiniClient.deliver(cluster, [client])
        guard case .failure? = client.histories[command] else {
            Issue.record("the client did not give up")
            return
        }
        cluster.releaseReads()
        #expect(cluster.reads - start == 6 && cluster.readsHeld.isEmpty)
    }
}
