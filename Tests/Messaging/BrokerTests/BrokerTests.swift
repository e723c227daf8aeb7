import Broker
import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct BrokerTests {
    @Test("a message published on one node reaches a subscriber on another, with its offset")
    func publishAcrossNodes() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let a = MiniClient(cluster, on: 1)
        let c = MiniClient(cluster, on: 3)
        c.subscribe("lobby")
        cluster.run(milliseconds: 20)
        let first = a.publish("lobby", "one")
        let second = a.publish("lobby", "two")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [a, c])
        #expect(c.received["lobby"]?.map(\.offset) == [1, 2])
        #expect(c.received["lobby"]?.map(\.text) == ["one", "two"])
        guard case .success(.appended(let position)) = a.published[first] else {
            Issue.record("\(String(describing: a.published[first]))")
            return
        }
        #expect(position.offset == 1)
        #expect(a.published[second] != nil)
    }

    @Test("a message that is lost on its way to another node arrives there before the next one")
    func lostOnTheWay() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let clients = (1...3).map { MiniClient(cluster, on: $0) }
        for client in clients { client.subscribe("lobby") }
        cluster.run(milliseconds: 20)
        cluster.isLost = { _, _, message in if case .publications = message { true } else { false } }
        clients[0].publish("lobby", "one")
        cluster.run(milliseconds: 20)
        cluster.isLost = { _, _, _ in false }
        clients[0].publish("lobby", "two")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, clients)
        for client in clients { #expect(client.received["lobby"]?.map(\.text) == ["one", "two"]) }
    }

    @Test("a batch of messages with a wrong offset is read from the owner again", arguments: [0, 9, UInt64.max])
    func wrongOffset(_ offset: UInt64) throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "lobby"))
        let publisher = MiniClient(cluster, on: owner)
        let reader = MiniClient(cluster, on: owner % 3 + 1)
        reader.subscribe("lobby")
        cluster.run(milliseconds: 20)
        var changes = 0
        cluster.change = { _, message in
            guard case .publications(let partition, let room, let epoch, var list) = message, list.count == 2 else {
                return
            }
            list[1].offset = offset
            message = .publications(partition, room, epoch: epoch, list)
            changes += 1
        }
        publisher.publish("lobby", "one")
        publisher.publish("lobby", "two")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [reader])
        #expect(changes == 1)
        #expect(reader.received["lobby"]?.map(\.offset) == [1, 2])
    }

    @Test("a snapshot with impossible indexes is ignored")
    func impossibleSnapshot() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "lobby"))
        let follower = cluster.broker(owner % 3 + 1)
        let group = GroupID(partition: follower.partition(of: RoomName("lobby")))
        let raft = try #require(follower.raftNode(group))
        let cases: [(index: LogIndex, first: LogIndex)] = [(.max, .max), (99, .max), (99, 0)]
        for (index, first) in cases {
            let chunk = SnapshotChunk(
                group: group,
                term: raft.term,
                descriptor: SnapshotDescriptor(index: index, term: raft.term, membership: raft.membership),
                stateBytes: 0,
                firstEntry: first,
                offset: 0,
                state: [],
                entries: [Entry(term: raft.term, index: first)]
            )
            follower.onPeerMessage(from: NodeID(UInt64(owner)), .snapshotChunk(chunk))
        }
        MiniClient(cluster, on: owner).publish("lobby", "one")
        cluster.run(milliseconds: 500)
        let commit = try #require(follower.raftNode(group)).commitIndex
        #expect(commit > raft.commitIndex)
        #expect(follower.counters.snapshotsInstalled == 0)
    }

    @Test("a late claim of a former owner does not draw publishes away from the present one")
    func lateClaim() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "lobby"))
        let former = owner % 3 + 1
        let node = (owner + 1) % 3 + 1
        let partition = cluster.broker(node).partition(of: RoomName("lobby"))
        var arrivals: [NodeID] = []
        cluster.isLost = { _, to, message in
            if case .publish = message { arrivals.append(to) }
            return false
        }
        cluster.broker(node).onPeerMessage(
            from: NodeID(UInt64(former)),
            .owners([PeerMessage.Ownership(partition: partition, term: 0)])
        )
        MiniClient(cluster, on: node).publish("lobby", "one")
        cluster.settle()
        #expect(arrivals == [NodeID(UInt64(owner))])
    }

    @Test("a campaign refused by a voter that had not noticed the failure is retried before the election timeout")
    func refusedCampaign() throws {
        for swapped in [false, true] {
            let cluster = try MiniCluster()
            cluster.run(milliseconds: 500)
            let room = "room-1"
            let owner = try #require(cluster.owner(of: room))
            let others = (1...3).filter { $0 != owner }
            // This node may vote but not lead, so everything depends on the other node's campaign.
            let (candidate, voter) = swapped ? (others[1], others[0]) : (others[0], others[1])
            cluster.broker(voter).onDisk(.full)
            cluster.run(milliseconds: 100)
            let partition = cluster.broker(candidate).partition(of: RoomName(room))
            cluster.blackhole(owner)
            cluster.broker(candidate).onPeerDown(NodeID(UInt64(owner)))
            cluster.run(milliseconds: 70)
            #expect(!cluster.broker(candidate).isServing(partition), "the other voter still follows the owner")
            cluster.broker(voter).onPeerDown(NodeID(UInt64(owner)))
            // Below the election timeout, after which it would be tried anyway.
            cluster.run(milliseconds: 400)
            #expect(cluster.broker(candidate).isServing(partition), "\(candidate) after \(owner)")
        }
    }

    @Test("when the owner dies, all publishes in flight are acknowledged once and in order")
    func ownerDies() throws {
        for victim in 1...3 {
            let cluster = try MiniCluster()
            cluster.run(milliseconds: 500)
            let survivors = (1...3).filter { $0 != victim }
            let publisher = MiniClient(cluster, on: survivors[0])
            let reader = MiniClient(cluster, on: survivors[1])
            let rooms = (0..<8).map { "room-\($0)" }
            for room in rooms { reader.subscribe(room) }
            cluster.run(milliseconds: 20)
            var commands: [UInt64] = []
            for round in 0..<50 {
                for room in rooms { commands.append(publisher.publish(room, "\(round)")) }
                if round == 20 {
                    cluster.broker(victim).settle()
                    cluster.kill(victim)
                }
                cluster.run(milliseconds: 10)
            }
            cluster.run(milliseconds: 1500)
            MiniClient.deliver(cluster, [publisher, reader])
            for command in commands {
                guard case .success = publisher.published[command] else {
                    Issue.record("publish \(command): \(String(describing: publisher.published[command]))")
                    continue
                }
            }
            for room in rooms {
                #expect(reader.received[room]?.map(\.text) == (0..<50).map(String.init), "\(room), \(victim) killed")
                #expect(reader.received[room]?.map(\.offset) == (1...50).map { UInt64($0) })
            }
        }
    }

    @Test("messages go only to nodes that hold subscribers")
    func interestOnly() throws {
        let cluster = try MiniCluster(nodes: 5)
        cluster.run(milliseconds: 800)
        let owner = try #require(cluster.owner(of: "quiet"))
        let publisher = MiniClient(cluster, on: owner)
        let other = owner == 1 ? 2 : 1
        let reader = MiniClient(cluster, on: other)
        reader.subscribe("quiet")
        cluster.run(milliseconds: 20)
        for n in 0..<100 { publisher.publish("quiet", "\(n)") }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [publisher, reader])
        #expect(reader.received["quiet"]?.count == 100)
        for node in 1...5 where node != other {
            #expect(cluster.publicationFrames[NodeID(UInt64(node))] == nil, "node \(node)")
        }
    }

    @Test("a best-effort subscriber gets exactly the messages published while it is subscribed")
    func bestEffort() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let publisher = MiniClient(cluster, on: 1)
        let reader = MiniClient(cluster, on: 2)
        publisher.publish("be:news", "early")
        cluster.run(milliseconds: 20)
        reader.subscribe("be:news", SubscribeOptions(recover: Position(epoch: 0, offset: 0)))
        cluster.run(milliseconds: 20)
        for n in 0..<10 { publisher.publish("be:news", "\(n)") }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [publisher, reader])
        #expect(reader.received["be:news"]?.map(\.text) == (0..<10).map(String.init))
        #expect(cluster.broker(2).hub.unsubscribe(reader.session, room: RoomName("be:news")))
        publisher.publish("be:news", "unheard")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [reader])
        #expect(reader.received["be:news"]?.count == 10)
    }

    @Test("the same idempotency key or producer sequence takes effect once, on every node")
    func idempotence() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let one = MiniClient(cluster, on: 1)
        let two = MiniClient(cluster, on: 2)
        let first = one.publish("orders", "a", key: "k1")
        cluster.run(milliseconds: 20)
        let again = two.publish("orders", "a", key: "k1")
        let stamp = ProducerStamp(id: Array("p".utf8)[...], epoch: 1, sequence: 0)
        let third = two.publish("orders", "b", producer: stamp)
        cluster.run(milliseconds: 20)
        let fourth = one.publish("orders", "b", producer: stamp)
        let history = one.history("orders", limit: 10)
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [one, two])
        guard case .success(.appended(let at)) = one.published[first] else { Issue.record("first"); return }
        #expect(two.published[again] == .success(.duplicate(at)))
        guard case .success(.appended(let second)) = two.published[third] else { Issue.record("third"); return }
        #expect(one.published[fourth] == .success(.duplicate(second)))
        guard case .success(let log) = one.histories[history] else { Issue.record("history"); return }
        #expect(log.publications.map(\.offset) == [1, 2])
    }

    @Test("a failover is counted even if it had to wait for the former owner to return")
    func failoverAfterLostQuorum() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        cluster.kill(3)
        cluster.run(milliseconds: 3000)
        let owner = cluster.owner(of: "lobby") ?? 1
        let survivor = cluster.broker(3 - owner)
        // The owner returns without its last entry, so only the survivor can be elected.
        let disk = cluster.disk(owner)
        let before = survivor.counters.failovers.count
        _ = MiniClient(cluster, on: owner).publish("lobby", "x")
        cluster.run(milliseconds: 50)
        cluster.kill(owner)
        cluster.run(milliseconds: 4000)
        try cluster.revive(owner, disk)
        cluster.run(milliseconds: 3000)
        let after = survivor.counters.failovers.count
        #expect(after > before)
    }

    @Test(
        "a minority refuses guaranteed publishes but delivers locally, and all agree after healing"
    )
    func minority() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let alone = MiniClient(cluster, on: 1)
        let neighbour = MiniClient(cluster, on: 1)
        neighbour.subscribe("be:chat")
        cluster.run(milliseconds: 20)
        cluster.blackhole(1)
        for other in 2...3 {
            cluster.broker(1).onPeerDown(NodeID(UInt64(other)))
            cluster.broker(other).onPeerDown(NodeID(1))
        }
        cluster.run(milliseconds: 4000)
        #expect(cluster.broker(1).isDegraded)
        let refused = alone.publish("lobby", "x")
        alone.publish("be:chat", "hello")
        cluster.run(milliseconds: 20)
        let majority = MiniClient(cluster, on: 2)
        let kept = majority.publish("lobby", "y")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [alone, neighbour, majority])
        #expect(alone.published[refused] == .failure(.noQuorum))
        #expect(neighbour.received["be:chat"]?.map(\.text) == ["hello"])
        guard case .success = majority.published[kept] else { Issue.record("the majority goes on"); return }
        cluster.heal()
        for other in 2...3 {
            cluster.broker(1).onPeerUp(NodeID(UInt64(other)))
            cluster.broker(other).onPeerUp(NodeID(1))
        }
        cluster.run(milliseconds: 5000)
        #expect(!cluster.broker(1).isDegraded)
        for partition in 0..<4 {
            let digests = (1...3).map { cluster.broker($0).partitionState(PartitionID(UInt32(partition)))?.digest }
            #expect(Set(digests).count == 1, "partition \(partition)")
        }
    }

    @Test(
        "rooms stay available while a node is down, and the failover is recorded"
    )
    func othersGoOn() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let rooms = (0..<24).map { "room-\($0)" }
        let victim = try #require(cluster.owner(of: rooms[0]))
        let survivors = (1...3).filter { $0 != victim }
        let publisher = MiniClient(cluster, on: survivors[0])
        let reader = MiniClient(cluster, on: survivors[1])
        for room in rooms { reader.subscribe(room) }
        cluster.run(milliseconds: 20)
        let unaffected = rooms.filter { cluster.owner(of: $0) != victim }
        #expect(!unaffected.isEmpty)
        #expect(unaffected.count < rooms.count)
        cluster.kill(victim)
        for room in rooms { publisher.publish(room, "during") }
        cluster.settle()
        MiniClient.deliver(cluster, [publisher, reader])
        for room in unaffected {
            #expect(reader.received[room]?.map(\.text) == ["during"], "\(room) did not have to wait")
        }
        cluster.run(milliseconds: 1000)
        MiniClient.deliver(cluster, [publisher, reader])
        for room in rooms { #expect(reader.received[room]?.map(\.text) == ["during"]) }
        let takeovers = cluster.events.compactMap { node, event -> (NodeID, Term, Interval?)? in
            guard case .becameOwner(_, let term, let silence) = event, term > 1 else { return nil }
            return (node, term, silence)
        }
        #expect(!takeovers.isEmpty)
        for (node, _, silence) in takeovers {
            #expect(node != NodeID(UInt64(victim)))
            #expect((silence?.milliseconds).map { $0 < 1000 } ?? false, "the time without an owner is recorded")
        }
    }

    @Test("an owner that hangs with its connections open stops counting as the owner")
    func stoppedOwner() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        for other in 2...3 { cluster.blackhole(other) }
        cluster.run(milliseconds: 5000)
        #expect(cluster.broker(1).isDegraded)
        let client = MiniClient(cluster, on: 1)
        let neighbour = MiniClient(cluster, on: 1)
        for n in 0..<8 { neighbour.subscribe("be:room\(n)") }
        cluster.run(milliseconds: 20)
        for n in 0..<8 { client.publish("be:room\(n)", "local") }
        let refused = (0..<8).map { client.publish("room\($0)", "x") }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [client, neighbour])
        for n in 0..<8 { #expect(neighbour.received["be:room\(n)"]?.map(\.text) == ["local"]) }
        for command in refused { #expect(client.published[command] == .failure(.noQuorum)) }
        cluster.heal()
        cluster.run(milliseconds: 5000)
        #expect(!cluster.broker(1).isDegraded)
        let kept = client.publish("room1", "y")
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        guard case .success = client.published[kept] else { Issue.record("not healed"); return }
    }

    @Test("a deposed owner that resumes cannot invalidate a history that continued without it")
    func staleOwner() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 3000)
        let room = "lobby:stale"
        let former = try #require(cluster.owner(of: room))
        let publishers = (1...3).map { MiniClient(cluster, on: $0) }
        func publish(_ number: Int) {
            for text in 1...5 { publishers[number - 1].publish(room, "\(text)") }
            cluster.run(milliseconds: 300)
        }
        publish(former)
        cluster.pause(former)
        cluster.run(milliseconds: 4000)
        let owner = try #require(cluster.owner(of: room))
        let left = 6 - former - owner
        publish(left)
        let reader = MiniClient(cluster, on: left)
        reader.subscribe(room)
        cluster.run(milliseconds: 300)
        MiniClient.deliver(cluster, [reader])
        let first = try #require(try reader.subscribed[room]?.get())
        try #require(first.offset == 10)
        cluster.kill(owner)
        cluster.resume(former)
        let again = MiniClient(cluster, on: left)
        again.subscribe(room, SubscribeOptions(recover: Position(epoch: first.epoch, offset: 9)))
        cluster.settle(times: 20)
        MiniClient.deliver(cluster, [again])
        let early = try again.subscribed[room]?.get()
        try #require(early?.gap == nil, "the deposed owner's reply must not cause a gap")
        cluster.run(milliseconds: 4000)
        MiniClient.deliver(cluster, [again])
        let second = try #require(try again.subscribed[room]?.get())
        #expect(second.gap == nil)
        #expect(second.recovered)
        #expect(second.publications.map(\.offset) == [10] || again.received[room]?.map(\.offset) == [10])
    }
}
