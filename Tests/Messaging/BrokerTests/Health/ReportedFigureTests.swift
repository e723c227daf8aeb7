import Broker
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

/// The counters, statuses and events that operators see.
@Suite(.ownThread(nice: 5)) struct ReportedFigureTests {
    /// The events of a node that are of one of these kinds, without their values.
    private func events(_ cluster: MiniCluster, of node: Int, _ kinds: String...) -> [String] {
        let own = cluster.events.filter { $0.0 == cluster.ids[node - 1] }
        return own.map { String("\($0.1)".prefix { $0 != "(" }) }.filter(kinds.contains)
    }

    @Test func `messages are counted where they are ordered and where they are delivered`() throws {
        let scene = try KeyScene()
        let number = try #require(scene.cluster.owner(of: "a"))
        let (owner, other) = (scene.cluster.broker(number), scene.cluster.broker(number % 3 + 1))
        for room in ["a", "be:{a}"] {
            for client in scene.clients { client.subscribe(room, SubscribeOptions(isCounted: true)) }
        }
        scene.cluster.run(milliseconds: 50)
        for (room, key) in [("a", "k"), ("a", "k"), ("a", ""), ("be:{a}", "")] {
            scene.clients[number % 3].publish(room, "x", key: key)
            scene.cluster.run(milliseconds: 20)
        }
        let counts = [owner.counters, other.counters].map {
            [$0.publishesAccepted, $0.duplicates, $0.bestEffortPublishes, $0.fannedOut, $0.broadcasts, $0.gapsRepaired]
        }
        expectSame(counts, [[2, 1, 1, 9, 3, 0], [0, 0, 0, 0, 3, 0]])
        expectSame([owner, other].map { $0.usage(of: RoomName("a"))?.subscribers }, [3, nil])
        let rooms = owner.rooms(of: owner.partition(of: RoomName("a"))) ?? []
        expectSame(Set(rooms.map(\.description)), ["a", "be:{a}"])

        for isCut in [true, false] {
            scene.cluster.isLost = { _, _, message in if case .publications = message { isCut } else { false } }
            scene.clients[0].publish("a", "x")
            scene.cluster.run(milliseconds: 20)
        }
        expectSame([owner, other].map(\.counters.gapsRepaired), [0, 1])
    }

    @Test func `a partition's status shows its log, its latency, who lags, and what takes memory`() throws {
        let scene = try KeyScene()
        let number = try #require(scene.cluster.owner(of: "a"))
        let (owner, client) = (scene.cluster.broker(number), scene.clients[number - 1])
        let (id, slow) = (owner.partition(of: RoomName("a")), scene.cluster.ids[number % 3])
        func status() -> BrokerStatus.Partition { owner.status().partitions[Int(id.rawValue)] }
        let (last, commits) = (status().lastIndex, owner.counters.commits.count)
        scene.cluster.hold(number)
        client.publish("a", "x")
        scene.cluster.settle()
        scene.cluster.run(milliseconds: 30)
        let held = status()
        expectSame([held.firstIndex, held.applied, held.commit, held.lastIndex], [1, last, last, last + 1])
        scene.cluster.release()
        expectSame(status().commitLatency, .milliseconds(30))
        expectSame(owner.counters.commits.count - commits, 1)

        scene.cluster.cut = [[owner.settings.node, slow]]
        for name: UInt8 in 1...2 {
            let message = ScheduledMessage(id: [name], due: 0, body: MessageBody(payload: [49]).encoded())
            client.perform(.schedule(RoomName("a"), message, delay: 60_000))
            scene.cluster.settle()
        }
        expectSame(status().lags.map(\.entries).sorted(), [0, 2])
        expectSame(status().lags.first { $0.entries > 0 }?.node, slow)
        scene.cluster.heal()
        scene.cluster.run(milliseconds: 300)
        expectSame([number, number % 3 + 1].map { scene.cluster.broker($0).status().scheduledMessages }, [2, 0])
        let (state, memory) = (try #require(owner.partitionState(id)), owner.status().roomMemory)
        expectSame([status().rooms, status().roomBytes], [1, state.retainedBytes])
        expectSame([memory.recentMessages, memory.scheduledMessages], [state.tailBytes, state.scheduledBytes])
        expectSame(status().replicas, owner.placement?.replicas(of: id))
    }

    @Test(arguments: [BrokerSettings.KeyAck.quorum, .owner])
    func `only replicas that are known to have all answered writes are counted`(ack: BrokerSettings.KeyAck) throws {
        let scene = try KeyScene { $0.keyAck = ack }
        let (owner, client) = (scene.cluster.broker(scene.owner), scene.clients[scene.owner - 1])
        var replies: [String] = []
        for number: UInt64 in 100...101 {
            scene.send("SET key\(number) value")
            scene.cluster.run(milliseconds: 50)
            let token = RequestToken(session: client.session, command: number)
            owner.execute(token, keyPartition: 0, batch: KeyBatch(kind: .replicas).encoded(), isReadOnly: true)
            scene.cluster.run(milliseconds: 100)
            MiniClient.deliver(scene.cluster, scene.clients)
            replies.append(client.reply(number))
            scene.cluster.cut = [[owner.settings.node, scene.cluster.ids[scene.owner % 3]]]
        }
        expectSame(replies, ack == .quorum ? [":2\r\n", ":1\r\n"] : [":0\r\n", ":0\r\n"])
        let (term, replicas) = (owner.raftNode(scene.group)?.term ?? 0, owner.placement?.replicas[4] ?? [])
        let ownership = KeyOwnership(partition: 0, owner: owner.settings.node, term: term, replicas: replicas)
        expectSame(owner.keyOwnerships(), [ownership])
        expectSame(owner.status().keys.count, 2)
    }

    @Test("every replica's key count covers all databases")
    func keysOfAllDatabases() throws {
        let scene = try KeyScene()
        for line in ["SET key a", "MOVE key 1", "SET key b", "MOVE key \(Keyspace.databaseCount - 1)", "SET key c"] {
            scene.send(line)
            scene.cluster.run(milliseconds: 50)
        }
        scene.cluster.run(milliseconds: 1000)
        for number in 1...3 { expectSame(scene.cluster.broker(number).status().keys.count, 3) }
    }

    @Test func `an isolated node reports each loss and each recovery once, and the others count the failovers`() throws
    {
        let scene = try KeyScene()
        let (cluster, number, client) = (scene.cluster, scene.owner, scene.clients[scene.owner - 1])
        let owned = (0..<5).count { cluster.broker(number).isServing(PartitionID(UInt32($0))) }
        func counts() -> [Int] {
            ["peerSuspected", "lostOwnership", "degraded", "peerRecovered", "restored"]
                .map { events(cluster, of: number, $0).count }
        }
        client.subscribe("be:a", SubscribeOptions(isCounted: true))
        client.subscribePattern("be:*")
        cluster.run(milliseconds: 50)
        let before = counts()
        cluster.blackhole(number)
        let read = scene.send("GET key", isReadOnly: true)
        cluster.run(milliseconds: 6000)
        expectSame(zip(counts(), before).map { $0 - $1 }, [2, owned, 5, 0, 0])
        let status = cluster.broker(number).status()
        expectSame([status.peers.count(where: \.isSuspected), status.partitions.count(where: \.isDegraded)], [2, 5])
        let published = client.publishCounted("be:a", "x")
        let replies = [scene.ask("GET key", isReadOnly: true), scene.ask("SET key 1"), read()]
        expectSame(replies, ["noQuorum", "noQuorum", "noQuorum"])
        expectSame(client.counted[published], .success(2))
        cluster.heal()
        cluster.run(milliseconds: 3000)
        expectSame(zip(counts(), before).map { $0 - $1 }, [2, owned, 5, 2, 5])
        expectSame(scene.followers.map { Int(cluster.broker($0).counters.failovers.count) }.reduce(0, +), owned)
    }

    @Test func `a flood is measured, reported and answered with a move, and its end is reported too`() throws {
        let cluster = try MiniCluster(partitions: 6) {
            $0.loadRule.hotRate = 60
            $0.loadRule.hotAfter = .seconds(1)
            $0.loadRule.autoBalance = true
        }
        cluster.run(milliseconds: 5000)
        let (number, leader) = (try #require(cluster.owner(of: "be:hot")), try #require(cluster.controlLeader))
        let (owner, client) = (cluster.broker(number), MiniClient(cluster, on: number))
        let hot = owner.partition(of: RoomName("be:hot"))
        let owned = (0..<99).map { "be:\($0)" }.filter { cluster.owner(of: $0) == number }
        let warm = try #require(owned.first { owner.partition(of: RoomName($0)) != hot })
        func flood(seconds: Int) {
            for _ in 0..<seconds * 10 {
                for count in 0..<35 { client.publish(count < 30 ? "be:hot" : warm, "x") }
                cluster.run(milliseconds: 100)
            }
        }
        flood(seconds: 3)
        expectSame(owner.status().hot, [hot])
        expectSame(owner.status().busiest.map(\.name), [Array("be:hot".utf8), Array(warm.utf8)])
        // Of 300 a second, three turns of the meter show 1 - 0.75³.
        expectSame(owner.status().partitions[Int(hot.rawValue)].load?.operations, 173)
        expectSame([leader, leader % 3 + 1].map { cluster.broker($0).status().imbalance?.rounded() }, [2, nil])
        flood(seconds: 2)
        cluster.run(milliseconds: 13_000)
        expectSame(events(cluster, of: number, "partitionHot", "partitionCool"), ["partitionHot", "partitionCool"])
        let balance = events(cluster, of: leader, "loadUneven", "leadershipMoved", "loadEven")
        expectSame(balance, ["loadUneven", "leadershipMoved", "loadEven"])
        for case (_, .leadershipMoved(let move)) in cluster.events {
            expectSame(owner.placement?.replicas(of: move.partition).count, 3)
            expectSame([move.from, move.to].map { cluster.brokers[$0]?.isServing(move.partition) }, [false, true])
        }
    }

    @Test func `a clock is reported from a skew of one second, and cleared below half of that`() throws {
        let cluster = try MiniCluster(partitions: 1)
        let reports = [0, 900, 1100, 600, 400, -1100].map { (skew: Int64) -> String in
            let known = cluster.events.count
            cluster.ahead[NodeID(2)] = skew
            cluster.run(milliseconds: 2000)
            return cluster.events[known...].map { "\($0.1)" }.filter { $0.hasPrefix("clock") }.joined()
        }
        let (ahead, behind) = ("clockWrong(milliseconds: 1100)", "clockWrong(milliseconds: -1100)")
        expectSame(reports, ["", "", ahead, "", "clockRight", behind])
    }
}
