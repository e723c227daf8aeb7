import Broker
import Hubs
import Primitives
import Raft
import Rooms
import TestKit
import Testing

/// Rooms that come and go, and what their messages leave behind.
@Suite("Room lifetime", .ownThread(nice: 5))
struct RoomLifeTests {
    private static let group = GroupID(partition: PartitionID(0))

    /// One partition, whose rooms may be deleted.
    private func cluster(rooms: Int = 100, adjust: (inout BrokerSettings) -> Void = { _ in }) throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: 3, partitions: 1) {
            $0.hub.namespaces = NamespaceTable(
                [
                    NamespacePolicy(prefix: Array("long:".utf8), retentionMilliseconds: 30 * 24 * 3_600_000),
                    NamespacePolicy(prefix: Array("20s:".utf8), retentionMilliseconds: 20_000),
                    NamespacePolicy(retentionMilliseconds: 500),
                ],
                limits: RoomLimits(roomsPerPartition: rooms)
            )
            $0.housekeeping = .seconds(1)
            $0.vacancy = .seconds(2)
            $0.registrationTime = .milliseconds(500)
            $0.cleanup = .seconds(2)
            adjust(&$0)
        }
        cluster.run(milliseconds: 1000)
        cluster.run(milliseconds: 2000)
        return cluster
    }

    private func state(_ cluster: MiniCluster, _ number: Int = 1) throws -> PartitionState {
        try #require(cluster.broker(number).partitionState(PartitionID(0)))
    }

    @Test("single-use rooms are never refused, and all of them are deleted")
    func roomAfterRoom() throws {
        let cluster = try cluster()
        let client = MiniClient(cluster, on: 2)
        for round in 0..<25 {
            let commands = (0..<60).map { client.publish("order:\(round):\($0)", "paid") }
            cluster.run(milliseconds: 700)
            MiniClient.deliver(cluster, [client])
            for command in commands {
                guard case .success(.appended(let at))? = client.published[command] else {
                    Issue.record("round \(round): \(String(describing: client.published[command]))")
                    return
                }
                #expect(at.offset == 1)
            }
        }
        cluster.run(milliseconds: 6000)
        for number in 1...3 { #expect(try state(cluster, number).roomCount == 0) }
        #expect(try state(cluster, 1).encodeSnapshot() == state(cluster, 2).encodeSnapshot())
    }

    @Test("a subscriber, with or without messages so far, is unaffected when other rooms are deleted")
    func subscribed() throws {
        let cluster = try cluster()
        let listeners = (1...3).map { MiniClient(cluster, on: $0) }
        let publisher = MiniClient(cluster, on: 1)
        for listener in listeners { for room in ["quiet", "silent"] { listener.subscribe(room) } }
        cluster.run(milliseconds: 100)
        publisher.publish("quiet", "first")
        for round in 0..<20 {
            publisher.publish("order:\(round)", "paid")
            cluster.run(milliseconds: 1000)
            // A new owner knows of the rooms what the former one did.
            if round == 10, let owner = cluster.owner(of: "quiet") {
                cluster.pause(owner)
                cluster.run(milliseconds: 2000)
                cluster.resume(owner)
            }
        }
        #expect(try state(cluster, 2).era > 5, "rooms were deleted meanwhile")
        for room in ["quiet", "silent"] { publisher.publish(room, "last") }
        cluster.run(milliseconds: 2000)
        MiniClient.deliver(cluster, listeners)
        for listener in listeners {
            #expect(listener.resubscribed == [] && listener.gaps.isEmpty)
            #expect(listener.received["quiet"]?.map(\.offset) == [1, 2])
            #expect(listener.received["silent"]?.map(\.text) == ["last"])
        }
    }

    @Test("a client that returns to a deleted room gets a new epoch, and new messages with their own offsets")
    func returning() throws {
        let cluster = try cluster()
        let client = MiniClient(cluster, on: 1)
        client.subscribe("order")
        client.publish("order", "old")
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        guard case .success(let first)? = client.subscribed["order"] else {
            Issue.record("not subscribed")
            return
        }
        client.unsubscribe("order")
        cluster.run(milliseconds: 6000)
        #expect(try state(cluster).roomCount == 0)
        client.publish("order", "new")
        cluster.run(milliseconds: 50)
        client.subscribe("order", SubscribeOptions(recover: Position(epoch: first.epoch, offset: 1)))
        cluster.run(milliseconds: 100)
        client.publish("order", "newer")
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        guard case .success(let second)? = client.subscribed["order"] else {
            Issue.record("not subscribed again")
            return
        }
        #expect(second.epoch != first.epoch && !second.recovered && second.gap?.reason == .epoch)
        #expect(client.received["order"]?.map(\.text) == ["old", "new", "newer"])
        #expect(client.received["order"]?.map(\.offset) == [1, 1, 2])
    }

    @Test(
        "a subscriber without a position gets the messages of a room that was created while its node was cut off",
        arguments: [0, 2, 5]
    )
    func cutOff(earlier: Int) throws {
        let cluster = try cluster()
        cluster.run(milliseconds: 3000)
        let owner = try #require(cluster.owner(of: "20s:order"))
        let (publisher, listener) = (MiniClient(cluster, on: owner), MiniClient(cluster, on: owner % 3 + 1))
        listener.subscribe("20s:order")
        cluster.run(milliseconds: 100)
        for _ in 0..<earlier { publisher.publish("20s:order", "old") }
        cluster.run(milliseconds: 100)
        let others = (1...3).filter { $0 != listener.number }
        for other in others { cluster.disconnect(listener.number, other) }
        cluster.run(milliseconds: 5000)
        publisher.publish("20s:order", "expires unseen")
        cluster.run(milliseconds: 30_000)
        try #require(state(cluster, owner).roomCount == 0)
        for text in ["a", "b", "c"] { publisher.publish("20s:order", text) }
        cluster.run(milliseconds: 100)
        for other in others { cluster.connect(listener.number, other) }
        cluster.run(milliseconds: 5000)
        MiniClient.deliver(cluster, [listener])
        try #require(listener.resubscribed == ["20s:order"])
        listener.subscribe("20s:order")
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [listener])
        #expect(
            listener.received["20s:order"]?.map(\.text) == Array(repeating: "old", count: earlier) + ["a", "b", "c"]
        )
    }

    @Test("at the room limit, a publish to a new room is refused and counted")
    func bound() throws {
        let cluster = try cluster(rooms: 10)
        let client = MiniClient(cluster, on: 1)
        for number in 0..<10 { client.publish("long:\(number)", "kept") }
        cluster.run(milliseconds: 5000)
        let command = client.publish("long:10", "too many")
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        #expect(client.published[command] == .failure(.refused(.limitReached)))
        #expect(cluster.broker(1).counters.publishesRefused == 1)
    }

    @Test("no message is shown beyond its room's retention time, however few there are, and whoever resumes is told")
    func exactTime() throws {
        let cluster = try cluster()
        let client = MiniClient(cluster, on: 1)
        for number in 1...16 {
            client.publish("20s:slow", "\(number)")
            cluster.run(milliseconds: 5000)
            let command = client.history("20s:slow", limit: 100)
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, [client])
            guard case .success(let history)? = client.histories[command] else {
                Issue.record("no history")
                return
            }
            #expect(history.offset == UInt64(number))
            let oldest = max(1, number - 2)
            #expect(history.publications.map(\.offset) == (oldest...number).map { UInt64($0) })
        }
        guard let epoch = cluster.broker(1).partitionState(PartitionID(0))?.head(of: RoomName("20s:slow")).epoch else {
            return
        }
        client.subscribe("20s:slow", SubscribeOptions(recover: Position(epoch: epoch, offset: 5)))
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [client])
        guard case .success(let answer)? = client.subscribed["20s:slow"] else {
            Issue.record("not subscribed")
            return
        }
        #expect(answer.gap == Gap(from: 6, to: 13, reason: .trimmed))
        #expect(answer.publications.map(\.offset) == [14, 15, 16])
    }

    @Test("history read backwards, page by page, has each message once, and ends with the oldest that is kept")
    func backwards() throws {
        let cluster = try cluster()
        let client = MiniClient(cluster, on: 1)
        for number in 1...6 {
            client.publish("20s:slow", "\(number)")
            cluster.run(milliseconds: 5100)
        }
        var pages: [[UInt64]] = []
        var since: Position?
        for _ in 1...4 {
            let command = client.history("20s:slow", since: since, limit: 2, reverse: true)
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, [client])
            let page = try #require(try client.histories[command]?.get()).publications.map(\.offset)
            pages.append(page)
            since = page.last.map { Position(epoch: 0, offset: $0) } ?? since
        }
        #expect(pages == [[6, 5], [4], [], []])
    }

    @Test("expired data leaves an idle partition's log, and then nothing more is written", .thorough)
    func idle() throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 1) { $0.keyPartitions = 1 }
        cluster.run(milliseconds: 500)
        cluster.run(milliseconds: 500)
        let client = MiniClient(cluster, on: 1)
        client.publish("room", "kept")
        client.publish("short:room", "over soon")
        client.execute("SET key secret")
        client.execute("DEL key")
        let groups = [RoomLifeTests.group, GroupID(partition: PartitionID(1))]
        func holds(_ text: String) -> Bool {
            groups.contains { group in
                cluster.log(1, group).contains { String(decoding: $0.data, as: UTF8.self).contains(text) }
            }
        }
        cluster.run(milliseconds: 100)
        #expect(holds("over soon") && holds("secret"))
        cluster.run(milliseconds: 8 * 60_000)
        #expect(!holds("over soon") && !holds("secret") && holds("kept"))
        // A relay is remembered for ten minutes.
        cluster.run(milliseconds: 8 * 60_000)
        let written = groups.map { cluster.broker(1).raftNode($0)?.lastIndex }
        let saves = cluster.saves.count
        cluster.run(milliseconds: 10 * 60_000)
        #expect(groups.map { cluster.broker(1).raftNode($0)?.lastIndex } == written)
        #expect(cluster.saves.count == saves)
    }

    @Test("one message that is kept for a month does not keep everybody's traffic, and can be read all the same")
    func moving() throws {
        let cluster = try cluster {
            $0.sweepBytes = 20_000
            $0.tailBytesPerPartition = 0
            $0.snapshotEntries = 100
        }
        let client = MiniClient(cluster, on: 1)
        for number in 0..<5 { client.publish("long:a", "kept \(number)") }
        client.publish("long:b", "kept too")
        let text = String(repeating: "x", count: 500)
        var most = 0
        for round in 0..<60 {
            for _ in 0..<10 {
                client.publish("busy", text)
                cluster.settle()
            }
            if round == 30 { client.publish("long:a", "kept 5") }
            cluster.run(milliseconds: 500)
            if round >= 20 {
                let bytes = cluster.log(2, RoomLifeTests.group).reduce(0) { $0 + $1.data.count }
                most = max(most, bytes)
            }
        }
        #expect(most < 120_000, "of 300,000 that were written")
        cluster.run(milliseconds: 10_000)
        for number in 1...3 {
            let left = cluster.log(number, RoomLifeTests.group)
            #expect(left.reduce(0) { $0 + $1.data.count } < 2000, "node \(number): what is over has gone")
            #expect(!left.contains { $0.data.count > 500 })
        }
        // Whoever owns it next finds the messages in their new place.
        let owner = try #require(cluster.owner(of: "busy"))
        cluster.kill(owner)
        cluster.run(milliseconds: 3000)
        let other = MiniClient(cluster, on: owner % 3 + 1)
        let (a, b) = (other.history("long:a", limit: 100), other.history("long:b", limit: 100))
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [other])
        func texts(_ command: UInt64) throws -> [String] {
            guard case .success(let history)? = other.histories[command] else { return [] }
            return try history.publications.map {
                String(decoding: try MessageBody(decoding: $0.body).payload, as: UTF8.self)
            }
        }
        #expect(try texts(a) == (0...5).map { "kept \($0)" })
        #expect(try texts(b) == ["kept too"])
    }
}
