import Broker
import Hubs
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms
import TestKit
import Testing

/// Nodes join and leave while messages flow. The network is perfect, so only the membership rules are tested.
@Suite(.ownThread(nice: 5)) struct MembershipTests {
    /// Publishes to some rooms continuously, and tracks the expected results.
    private final class Load {
        let cluster: MiniCluster
        let publisher: MiniClient
        let reader: MiniClient
        let rooms = (0..<8).map { "room-\($0)" }
        private var commands: [UInt64] = []
        private var rounds = 0

        init(_ cluster: MiniCluster, from: Int, to: Int) {
            self.cluster = cluster
            publisher = MiniClient(cluster, on: from)
            reader = MiniClient(cluster, on: to)
            for room in rooms { reader.subscribe(room) }
            cluster.run(milliseconds: 20)
        }

        func run(milliseconds: Int, until done: () -> Bool = { false }) {
            for _ in 0..<(milliseconds / 20) where !done() {
                for room in rooms { commands.append(publisher.publish(room, "\(rounds)")) }
                rounds += 1
                cluster.run(milliseconds: 20)
            }
        }

        /// Everything was acknowledged once, and was read in order.
        func check() {
            cluster.run(milliseconds: 1500)
            MiniClient.deliver(cluster, [publisher, reader])
            for command in commands {
                guard case .success = publisher.published[command] else {
                    Issue.record("publish \(command): \(String(describing: publisher.published[command]))")
                    return
                }
            }
            for room in rooms {
                #expect(reader.received[room]?.map(\.text) == (0..<rounds).map(String.init), "\(room)")
                #expect(reader.received[room]?.map(\.offset) == (0..<rounds).map { UInt64($0 + 1) }, "\(room)")
            }
        }
    }

    private func replicas(_ table: PlacementTable, of number: Int) -> Int {
        table.partitions(of: NodeID(UInt64(number))).count
    }

    @Test("a fourth node takes a quarter of the replicas over while messages flow")
    func fourth() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 64)
        cluster.run(milliseconds: 1500)
        let load = Load(cluster, from: 1, to: 2)
        load.run(milliseconds: 200)
        let before = try #require(cluster.broker(1).placement)
        try cluster.join(4)
        load.run(milliseconds: 60_000) { cluster.hasPlaced(4) && cluster.isPlaced(on: [1, 2, 3, 4]) }
        #expect(cluster.isPlaced(on: [1, 2, 3, 4]))
        let after = try #require(cluster.broker(4).placement)
        let moved = after.changes(from: before).reduce(0) { $0 + $1.added.count }
        #expect(Double(moved) <= 1.2 * 64 * 3 / 4, "\(moved) replicas moved")
        let balance = after.balance(over: (1...4).map { NodeID(UInt64($0)) })
        #expect(balance.replicaMaxOverMean <= 1.1)
        // What was given away is gone, and the preferred owners serve.
        load.run(milliseconds: 120_000) {
            (1...4).allSatisfy { number in
                cluster.broker(number).status().partitions.count { $0.isLocal } == replicas(after, of: number)
            }
                && after.replicas.indices.allSatisfy { row in
                    cluster.brokers[after.replicas[row][0]]?.isServing(PartitionID(UInt32(row))) == true
                }
        }
        for number in 1...4 {
            let status = cluster.broker(number).status()
            #expect(status.partitions.count { $0.isLocal } == replicas(after, of: number), "node \(number)")
        }
        #expect(after.replicas.filter { $0[0] == NodeID(4) }.count == 16)
        for row in after.replicas.indices {
            #expect(cluster.brokers[after.replicas[row][0]]?.isServing(PartitionID(UInt32(row))) == true, "\(row)")
        }
        load.check()
    }

    @Test("a replica that could not be removed from the disk is removed later, without a restart")
    func failedRemoval() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 8)
        func removals() -> Int { cluster.events.count { if case .replicaRemoved = $0.1 { true } else { false } } }
        cluster.run(milliseconds: 1500)
        cluster.failsDiscards = true
        try cluster.join(4)
        cluster.run(milliseconds: 20_000)
        #expect(cluster.isPlaced(on: [1, 2, 3, 4]) && removals() == 0)
        cluster.failsDiscards = false
        cluster.run(milliseconds: 5000)
        #expect(removals() == replicas(try #require(cluster.broker(4).placement), of: 4) && removals() > 0)
    }

    @Test("the remains of a removed replica are not reported as damaged, and are filled if needed again")
    func remains() throws {
        var left = RestoredReplica(hardState: HardState(term: 3, vote: NodeID(1), commit: 0), isFaulty: true)
        let damaged = left
        left.isRemoved = true
        let groups = (0..<2).map { GroupID(partition: PartitionID(UInt32($0))) }
        let cluster = try MiniCluster(restored: [(groups[0], left), (groups[1], damaged)])
        cluster.run(milliseconds: 10_000)
        var told: [GroupID: String] = [:]
        for (_, event) in cluster.events {
            switch event {
            case .replicaRemains(let group): told[group, default: ""] += "remains"
            case .replicaFaulty(let group): told[group, default: ""] += "damaged"
            case .snapshotInstalled(let group, _): told[group, default: ""] += ", filled"
            default: break
            }
        }
        #expect(told == [groups[0]: "remains, filled", groups[1]: "damaged, filled"])
    }

    @Test("a damaged replica is filled once, however long its leader takes to encode the state")
    func slowEncoding() throws {
        let damaged = RestoredReplica(hardState: HardState(term: 3, vote: NodeID(1), commit: 0), isFaulty: true)
        let group = GroupID(partition: PartitionID(0))
        let cluster = try MiniCluster(restored: [(group, damaged)])
        cluster.holdsEncodings = true
        func filled() -> Int {
            cluster.events.count { if case .snapshotInstalled(group, _) = $0.1 { true } else { false } }
        }
        func sent() -> UInt64 { (1...3).map { cluster.broker($0).counters.snapshotsSent }.reduce(0, +) }
        cluster.run(milliseconds: 30_000)
        #expect(cluster.encodings.count == 1 && filled() == 0 && sent() == 1)
        cluster.holdsEncodings = false
        cluster.encodings[0]()
        cluster.run(milliseconds: 2000)
        #expect(filled() == 1)
        #expect(sent() == 1)
    }

    @Test("a single node grows into three, and three into five, without a restart")
    func growth() throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 8) { $0.replicationFactor = 3 }
        cluster.run(milliseconds: 500)
        let load = Load(cluster, from: 1, to: 1)
        load.run(milliseconds: 200)
        for number in 2...5 {
            try cluster.join(number)
            load.run(milliseconds: 60_000) {
                cluster.hasPlaced(number) && cluster.isPlaced(on: Array(1...number))
            }
            #expect(cluster.isPlaced(on: Array(1...number)), "\(number) nodes")
            let table = try #require(cluster.broker(number).placement)
            #expect(table.replicas.allSatisfy { $0.count == min(3, number) })
        }
        cluster.run(milliseconds: 2000)
        let control = try #require(cluster.broker(1).raftNode(.control))
        #expect(control.membership.voters.count == 5)
        load.check()
    }

    @Test("a leaving node hands everything over, and is removed once no group depends on it")
    func leaving() throws {
        let cluster = try MiniCluster(nodes: 4, partitions: 16)
        cluster.run(milliseconds: 1500)
        let load = Load(cluster, from: 1, to: 3)
        #expect(cluster.request(1, .forget(NodeID(2))) == .refused("it is up: let it leave instead"))
        #expect(cluster.request(1, .setLeaving(NodeID(2), true)) == .accepted)
        load.run(milliseconds: 60_000) {
            cluster.decisions.contains { decision in
                guard case (NodeID(2), .leave) = decision else { return false }
                return true
            }
        }
        #expect(cluster.isPlaced(on: [1, 3, 4]))
        #expect(cluster.broker(1).placement?.nodes == [NodeID(1), NodeID(3), NodeID(4)])
        #expect(cluster.broker(1).control.member(NodeID(2)) == nil)
        #expect(cluster.broker(2).status().partitions.allSatisfy { !$0.isLocal })
        for number in [1, 3, 4] {
            #expect(cluster.broker(number).raftNode(.control)?.membership.members.contains(NodeID(2)) == false)
        }
        load.check()
    }

    @Test("a leaving node gets no partition and is not forgotten with those it has, and the last node cannot leave")
    func refusedDepartures() throws {
        let cluster = try MiniCluster(partitions: 1)
        cluster.run(milliseconds: 1500)
        let number = try #require(cluster.controlLeader)
        func refusal(_ request: ControlRequest) -> String {
            if case .refused(let reason)? = cluster.request(number, request) { reason } else { "" }
        }
        let leader = NodeID(UInt64(number))
        for node in cluster.ids where node != leader {
            #expect(cluster.request(number, .setLeaving(node, true)) == .accepted)
            #expect(refusal(.forget(node)).contains("still has partitions"))
            #expect(refusal(.move(PartitionID(0), node)).contains("cannot take the partition"))
        }
        #expect(refusal(.setLeaving(leader, true)).contains("the last node"))
        #expect(refusal(.forget(leader)).contains("leads the control group"))
    }

    @Test("a node that leaves while another is down does not take the majority with it")
    func leavingWhileOneIsDown() throws {
        let cluster = try MiniCluster(partitions: 8)
        cluster.run(milliseconds: 1500)
        let leader = try #require(cluster.controlLeader)
        let others = (1...3).filter { $0 != leader }
        cluster.kill(others[0])
        cluster.run(milliseconds: 2000)
        let leaver = NodeID(UInt64(others[1]))
        #expect(cluster.request(leader, .setLeaving(leaver, true)) == .accepted)
        cluster.run(milliseconds: 20_000)
        let now = try #require(cluster.controlLeader)
        #expect(cluster.request(now, .setLeaving(leaver, false)) == .accepted, "the control group still decides")
        let client = MiniClient(cluster, on: leader)
        let messages = (0..<16).map { client.publish("room-\($0)", "1") }
        cluster.run(milliseconds: 500)
        MiniClient.deliver(cluster, [client])
        #expect(messages.allSatisfy { if case .success = client.published[$0] { true } else { false } })
    }

    @Test("a node that dies while it leaves is forgotten for good, like others that do not come back")
    func forgottenLeaver() throws {
        let cluster = try MiniCluster(nodes: 4, partitions: 16)
        cluster.run(milliseconds: 1500)
        let leader = try #require(cluster.controlLeader)
        let number = leader == 2 ? 3 : 2
        let node = NodeID(UInt64(number))
        #expect(cluster.request(leader, .setLeaving(node, true)) == .accepted)
        cluster.run(milliseconds: 20)
        cluster.kill(number)
        cluster.run(milliseconds: 3000)
        let now = try #require(cluster.controlLeader)
        #expect(cluster.request(now, .forget(node)) == .accepted)
        cluster.run(milliseconds: 1000)
        #expect(cluster.broker(now).control.member(node) == nil)
        #expect(cluster.broker(now).control.isFormer(node))
    }

    @Test(
        "a newcomer's copies are filled one by one: large ones as far apart as the setting says, small ones closer",
        arguments: [(syncBytes: 1, interval: 1000), (1 << 20, 100)]
    )
    func paced(syncBytes: Int, interval: Int) throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 16) {
            $0.syncInterval = .seconds(1)
            $0.syncBytes = syncBytes
        }
        cluster.run(milliseconds: 1500)
        try cluster.join(4)
        func copies() -> Int { cluster.broker(4).placement?.replicas.count { $0.contains(NodeID(4)) } ?? 0 }
        func filled() -> UInt64 { (1...3).map { cluster.broker($0).counters.snapshotsSent }.reduce(0, +) }
        while copies() == 0 { cluster.run(milliseconds: 10) }
        let before = filled()
        for seconds in 1...copies() {
            cluster.run(milliseconds: interval)
            #expect(filled() - before <= seconds + 1)
        }
        cluster.run(milliseconds: 5000)
        #expect(cluster.isPlaced(on: [1, 2, 3, 4]))
    }

    @Test("a node that has joined can leave without a restart")
    func joinedAndLeaving() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 16)
        cluster.run(milliseconds: 1500)
        let load = Load(cluster, from: 1, to: 3)
        try cluster.join(4)
        load.run(milliseconds: 60_000) { cluster.hasPlaced(4) && cluster.isPlaced(on: [1, 2, 3, 4]) }
        #expect(cluster.isPlaced(on: [1, 2, 3, 4]))
        func hasLeft(_ number: Int) -> Bool {
            cluster.decisions.contains { decision in
                guard case (NodeID(UInt64(number)), .leave) = decision else { return false }
                return true
            }
        }
        #expect(!hasLeft(4), "it waited to be admitted")
        #expect(cluster.request(1, .setLeaving(NodeID(4), true)) == .accepted)
        load.run(milliseconds: 60_000) { hasLeft(4) }
        #expect(hasLeft(4))
        #expect(cluster.isPlaced(on: [1, 2, 3]))
        load.check()
    }

    @Test(
        "a node that stays away is replaced after the delay, not before, and takes its part again when it returns"
    )
    func replaced() throws {
        let cluster = try MiniCluster(nodes: 4, partitions: 16) { $0.replaceAfter = .seconds(5) }
        cluster.run(milliseconds: 1500)
        let load = Load(cluster, from: 1, to: 2)
        cluster.kill(3)
        load.run(milliseconds: 4000)
        #expect(cluster.broker(1).placement?.nodes.contains(NodeID(3)) == true, "a blip must not move data")
        load.run(milliseconds: 60_000) {
            cluster.broker(1).placement?.nodes.contains(NodeID(3)) == false && cluster.isPlaced(on: [1, 2, 4])
        }
        #expect(cluster.isPlaced(on: [1, 2, 4]))
        // The next control leader does not know how long it has been away, and has no reason to count on it.
        let leader = try #require(cluster.controlLeader)
        cluster.broker(leader).resign()
        load.run(milliseconds: 3000)
        #expect(cluster.controlLeader != leader)
        #expect(cluster.broker(1).placement?.nodes.contains(NodeID(3)) == false)
        load.check()
    }

    @Test("a node that only the control leader cannot reach is not forgotten and keeps its name")
    func oneLink() throws {
        let cluster = try MiniCluster(nodes: 4, partitions: 8)
        cluster.run(milliseconds: 1500)
        let leader = try #require(cluster.controlLeader)
        let other = leader == 4 ? 3 : 4
        cluster.disconnect(leader, other)
        try cluster.join(14, as: "n\(other)")
        cluster.run(milliseconds: 10_000)
        #expect(cluster.controlLeader == leader)
        #expect(cluster.broker(leader).control.member(NodeID(UInt64(other))) != nil)
        #expect(cluster.request(leader, .forget(NodeID(UInt64(other)))) == .refused("it is up: let it leave instead"))
    }

    @Test("a replica whose records were lost without a trace gives no vote before it is filled")
    func lostRecords() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 8)
        cluster.run(milliseconds: 1500)
        let load = Load(cluster, from: 1, to: 2)
        load.run(milliseconds: 1000)
        // What 1 and 2 have acknowledged is on no other disk: 3 heard nothing of it.
        cluster.blackhole(3)
        load.run(milliseconds: 1000)
        // Its quiet groups have to wake before it steps down in them.
        cluster.run(milliseconds: 4000)
        cluster.kill(2)
        _ = try cluster.restart(1, hasLostRecords: true)
        cluster.heal()
        for _ in 0..<100 {
            cluster.run(milliseconds: 100)
            for partition in (0..<8).map({ PartitionID($0) }) {
                let serving = [1, 3].filter { cluster.broker($0).isServing(partition) }
                try #require(serving.isEmpty, "elected without its entries, or by one that has forgotten them")
            }
        }
    }

    @Test("a joining node that dies before it learns the voters does not assume any after its restart")
    func joinerDies() throws {
        var settings = BrokerSettings(
            node: NodeID(4),
            nodes: [ClusterNode(id: NodeID(4), name: "n4")],
            controlVoters: [],
            hub: HubSettings(map: PartitionMap(partitions: 8), namespaces: MiniCluster.namespaces),
            replicationFactor: 3,
            seed: 4
        )
        settings.isJoining = true
        // A heartbeat has raised its term.
        let kept = RestoredReplica(hardState: HardState(term: 7, vote: nil, commit: 0))
        let broker = try Broker(settings: settings, restored: [(.control, kept)], now: .zero, wall: 0)
        #expect(broker.raftNode(.control)?.status().isFaulty == true)
    }

    @Test("a node with a wiped disk returns as a new learner; a live node keeps its name")
    func wiped() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 8)
        cluster.run(milliseconds: 1500)
        let load = Load(cluster, from: 1, to: 2)
        try cluster.join(13, as: "n3")
        load.run(milliseconds: 2000)
        #expect(cluster.broker(1).control.member(NodeID(13)) == nil)
        #expect(
            cluster.events.contains { _, event in
                if case .joinRefused(NodeID(13), "n3", .nameIsTaken) = event { true } else { false }
            }
        )
        cluster.kill(3)
        load.run(milliseconds: 4000)
        #expect(cluster.broker(1).control.member(NodeID(13)) == nil, "a restart does not cost a node its name")
        load.run(milliseconds: 60_000) { cluster.hasPlaced(13) && cluster.isPlaced(on: [1, 2, 13]) }
        #expect(cluster.isPlaced(on: [1, 2, 13]))
        #expect(cluster.broker(13).control.members.map(\.id) == [NodeID(1), NodeID(2), NodeID(13)])
        load.check()
    }

    @Test("a damaged voter that is no longer in the placement table is filled while its group depends on it")
    func damagedAndMoved() throws {
        let cluster = try MiniCluster(nodes: 4, partitions: 1)
        cluster.run(milliseconds: 1500)
        let group = GroupID(partition: PartitionID(0))
        let table = try #require(cluster.broker(1).placement)
        let absent = try #require((1...4).first { !table.replicas[0].contains(NodeID(UInt64($0))) })
        let owner = Int(table.replicas[0][0].rawValue)
        let other = try #require((1...4).first { $0 != owner && $0 != absent })
        let load = Load(cluster, from: other, to: other)
        load.run(milliseconds: 200)
        // The partition is assigned to an unreachable node, so its voters cannot change.
        cluster.blackhole(absent)
        #expect(cluster.request(other, .move(PartitionID(0), NodeID(UInt64(absent)))) == .accepted)
        load.run(milliseconds: 1000)
        #expect(cluster.broker(other).placement?.replicas[0].contains(NodeID(UInt64(owner))) == false)
        let raft = try #require(cluster.broker(owner).raftNode(group))
        #expect(raft.membership.voters == table.replicas[0].sorted())
        // What is left of its disk is damaged.
        let vote = HardState(term: raft.term, vote: raft.vote, commit: 0)
        try cluster.restart(
            owner,
            restored: [
                (.control, RestoredReplica(isFaulty: true)), (group, RestoredReplica(hardState: vote, isFaulty: true)),
            ]
        )
        load.run(milliseconds: 30_000) {
            cluster.broker(owner).raftNode(group).map { !$0.isFaulty && $0.commitIndex > raft.commitIndex } == true
        }
        let filled = try #require(cluster.broker(owner).raftNode(group))
        #expect(!filled.isFaulty && filled.membership.voters == table.replicas[0].sorted())
        load.check()
    }

    @Test("a replica that lost its disk votes only once it has everything that it had acknowledged")
    func filledTooEarly() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 1) { $0.snapshotEntries = 20 }
        cluster.run(milliseconds: 1500)
        let group = GroupID(partition: PartitionID(0))
        let table = try #require(cluster.broker(1).placement)
        let (owner, next, third) = (table.replicas[0][0], table.replicas[0][1], table.replicas[0][2])
        let client = MiniClient(cluster, on: Int(owner.rawValue))
        for number in 0..<100 {
            client.publish("few:room", "\(number)")
            cluster.run(milliseconds: 10)
        }
        let before = try #require(cluster.brokers[next]?.raftNode(group))
        #expect(before.firstIndex > 1, "the log alone cannot fill a replica")
        // The last message lies on two disks, and only the owner knows that it is committed.
        let last = before.lastIndex
        cluster.isLost = { _, to, message in
            guard case .raft(group, let message) = message else { return false }
            return switch message.body {
            case .append(let request): to != next || request.commit > last
            case .heartbeat(let commit, _): commit > last
            default: false
            }
        }
        let acknowledged = client.publish("few:room", "last")
        cluster.settle()
        MiniClient.deliver(cluster, [client])
        guard case .success = client.published[acknowledged] else {
            Issue.record("\(String(describing: client.published[acknowledged]))")
            return
        }
        // The owner loses its disk. Its follower leads, and cannot commit anything yet.
        let raft = try #require(cluster.brokers[owner]?.raftNode(group))
        let vote = HardState(term: raft.term, vote: raft.status().vote, commit: 0)
        cluster.kill(Int(owner.rawValue))
        cluster.run(milliseconds: 3000)
        #expect(cluster.brokers[next]?.raftNode(group)?.role == .leader)
        try cluster.restart(
            Int(owner.rawValue),
            restored: [
                (.control, RestoredReplica(isFaulty: true)), (group, RestoredReplica(hardState: vote, isFaulty: true)),
            ]
        )
        cluster.run(milliseconds: 5000)
        // Now it goes, too. The two others must not continue without the message.
        cluster.pause(Int(next.rawValue))
        cluster.run(milliseconds: 5000)
        cluster.resume(Int(next.rawValue))
        cluster.heal()
        cluster.run(milliseconds: 5000)
        let reader = MiniClient(cluster, on: Int(third.rawValue))
        let read = reader.history("few:room", limit: 1, reverse: true)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [reader])
        let found = try #require(try reader.histories[read]?.get().publications.first)
        #expect(try MessageBody(decoding: found.body).payload.elementsEqual("last".utf8))
    }

    @Test("a node's weight changes its share, a few replicas at a time, while messages flow", .thorough)
    func weights() throws {
        let cluster = try MiniCluster(nodes: 4, partitions: 32) { $0.replicationFactor = 2 }
        cluster.run(milliseconds: 1500)
        let load = Load(cluster, from: 1, to: 2)
        let before = try #require(cluster.broker(1).placement)
        #expect(replicas(before, of: 3) == 16)
        #expect(cluster.request(2, .setWeight(NodeID(3), 0)) == .refused("the weight must be between 1 and 100"))
        #expect(cluster.request(2, .setWeight(NodeID(3), 3)) == .accepted)
        var filling = 0
        load.run(milliseconds: 120_000) {
            let new = (1...4).map { number in
                cluster.broker(number).status().partitions.count { $0.isFaulty && $0.commit > 0 }
            }
            filling = max(filling, new.max() ?? 0)
            return cluster.broker(1).placement != before && cluster.isPlaced(on: [1, 2, 3, 4])
        }
        let after = try #require(cluster.broker(1).placement)
        // Half of 64 replicas, but never two of one partition.
        #expect(replicas(after, of: 3) == 32)
        #expect(replicas(after, of: 1) <= 11)
        #expect(filling <= 1)
        load.check()
    }

    @Test("a partition moves by command and stays there; rebalance says first what it would move")
    func moves() throws {
        let cluster = try MiniCluster(nodes: 4, partitions: 16)
        cluster.run(milliseconds: 1500)
        let load = Load(cluster, from: 1, to: 2)
        let before = try #require(cluster.broker(1).placement)
        let partition = PartitionID(3)
        let target = try #require(
            (1...4).map { NodeID(UInt64($0)) }.first { !before.replicas(of: partition).contains($0) }
        )
        #expect(cluster.request(2, .plan) == .plan([]))
        #expect(cluster.request(2, .move(partition, target)) == .accepted)
        load.run(milliseconds: 30_000) { cluster.brokers[target]?.isServing(partition) == true }
        #expect(cluster.brokers[target]?.isServing(partition) == true)
        #expect(cluster.request(2, .move(PartitionID(99), target)) == .refused("there is no \(PartitionID(99))"))
        // Give the target more than its share, until a rebalance has something to do.
        for row in 4...9 {
            _ = cluster.request(1, .move(PartitionID(UInt32(row)), target))
            load.run(milliseconds: 1000)
        }
        guard case .plan(let planned) = cluster.request(3, .plan) else {
            Issue.record("no plan")
            return
        }
        #expect(!planned.isEmpty)
        #expect(cluster.request(3, .rebalance) == .plan(planned))
        load.run(milliseconds: 60_000) { cluster.isPlaced(on: [1, 2, 3, 4]) }
        #expect(cluster.request(3, .plan) == .plan([]))
        load.check()
    }
}
