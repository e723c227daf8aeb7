import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

/// The settings that a cluster agrees on, while the files of its nodes differ.
@Suite(.ownThread(nice: 5)) struct AgreementTests {
    private static let old = NamespaceTable([NamespacePolicy(deliveryClass: .bestEffort)])
    private static let new = NamespaceTable([NamespacePolicy(deliveryClass: .guaranteed)])

    /// A cluster that has agreed on its settings.
    private func start(
        nodes: Int = 3,
        partitions: Int = 4,
        adjust: (inout BrokerSettings) -> Void
    ) throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: nodes, partitions: partitions, adjust: adjust)
        cluster.run(milliseconds: 2000)
        cluster.run(milliseconds: 3000)
        for number in 1...nodes { #expect(cluster.broker(number).control.agreed != nil) }
        return cluster
    }

    /// Restarts a node with another file.
    private func restart(_ cluster: MiniCluster, _ number: Int, _ adjust: (inout BrokerSettings) -> Void) throws {
        let disk = cluster.disk(number)
        let agreed = cluster.broker(number).control.agreed
        cluster.kill(number)
        cluster.run(milliseconds: 1000)
        try cluster.revive(number, disk) {
            $0.lastAgreed = agreed
            adjust(&$0)
        }
        cluster.run(milliseconds: 4000)
    }

    private func publish(_ client: MiniClient, _ room: String, _ texts: [String]) {
        for text in texts {
            client.publish(room, text)
            client.cluster.settle()
        }
    }

    // MARK: Votes

    @Test("a setting changes when more than half of all members want it, whoever is silent")
    func majority() {
        func word(_ copies: Int, _ digests: [String: UInt64] = [:]) -> SharedSettings {
            SharedSettings(replicationFactor: copies, digests: digests)
        }
        let before = word(3, ["a": 1])
        #expect(before.changed(by: [word(5), word(5)], members: 3).replicationFactor == 5)
        #expect(before.changed(by: [word(5), word(5)], members: 4).replicationFactor == 3, "half is not enough")
        #expect(before.changed(by: [word(5), word(1), word(5)], members: 3).replicationFactor == 5)
        #expect(before.changed(by: [word(1), word(5), word(2)], members: 3).replicationFactor == 3)
        #expect(before.changed(by: [], members: 1) == before)
        #expect(before.changed(by: [SharedSettings(answersKeysEarly: true)], members: 1).answersKeysEarly)
        let words = [word(1, ["a": 2, "b": 1]), word(2, ["a": 2]), word(5, ["a": 3, "b": 1])]
        #expect(before.changed(by: words, members: 3) == word(3, ["a": 2, "b": 1]), "each setting by itself")
    }

    @Test("the agreement and the operators' weights survive the bytes of commands and snapshots")
    func formats() throws {
        let nodes = [1, 2].map { ClusterNode(id: NodeID($0), name: "n\($0)") }
        var settings = SharedSettings(
            namespaces: MiniCluster.namespaces,
            replicationFactor: 2,
            keyMemory: MemoryLimit(bytes: 77, policy: .volatileTTL),
            keyCategories: KeyCategories([
                KeyCategory(name: "c", prefix: [1], timeToLive: 1, maxTimeToLive: 2, spread: 3)
            ]),
            answersKeysEarly: true,
            digests: ["x": .max]
        )
        var state = ControlState()
        var applied = [
            state.apply(
                .initialize(
                    nodes: nodes,
                    partitions: 1,
                    keyPartitions: 0,
                    replicationFactor: 1,
                    placement: PlacementTable(version: 1, replicas: [[NodeID(1)]])
                )
            ), state.apply(.agree(settings, weighted: [])),
        ]
        #expect(applied == [true, false], "older nodes would not know the command")
        let snapshot = state.encodeSnapshot()
        #expect(snapshot[1] == 2, "nor the format")
        let command = ControlCommand.agree(settings, weighted: [NodeID(2), NodeID(9)])
        #expect(try ControlCommand(decoding: command.encoded()) == command)
        applied = [
            state.apply(.setFeatureLevel(3)), state.apply(command), state.apply(command),
            state.apply(.setWeight(NodeID(1), 1)), state.apply(.setWeight(NodeID(1), 1)),
        ]
        #expect(applied == [true, true, false, true, false])
        #expect(state.agreed == AgreedSettings(revision: 1, settings: settings) && state.replicationFactor == 2)
        #expect(
            state.weighted == [NodeID(1), NodeID(2)],
            "the second was told, the first was set, the ninth is no member"
        )
        #expect(try ControlState(snapshot: state.encodeSnapshot()) == state)
        settings.replicationFactor = 1
        applied = [state.apply(.agree(settings, weighted: [])), state.apply(.remove(NodeID(2)))]
        #expect(applied == [true, true] && state.weighted == [NodeID(1)] && state.agreed?.revision == 2)
    }

    // MARK: One outdated file

    @Test("one node with an old file changes nothing: neither classes, nor the keys' memory, nor the retention")
    func outdatedFile() throws {
        let cluster = try start {
            $0.keyPartitions = 1
            $0.hub.namespaces = AgreementTests.new
        }
        for number in 1...3 {
            try restart(cluster, number) { settings in
                settings.keyMemory = MemoryLimit(bytes: 1, policy: .allKeysRandom)
                settings.hub.namespaces = AgreementTests.old
            }
            let partition = PartitionID(4)
            for other in 1...3 {
                let broker = cluster.broker(other)
                #expect(broker.context.shared.namespaces == AgreementTests.new)
                #expect(broker.hub.settings.namespaces == AgreementTests.new)
                #expect(broker.partitionState(PartitionID(0))?.namespaces == AgreementTests.new)
                #expect(broker.keyPartition(partition)?.keyspace.configuration.maxMemory == 0)
            }
            // The next one has the right file again.
            try restart(cluster, number) { settings in
                settings.keyMemory = MemoryLimit()
                settings.hub.namespaces = AgreementTests.new
            }
        }
    }

    @Test("the file of a node that is down does not count, because it may have been corrected")
    func absentVote() throws {
        let cluster = try start(nodes: 5) { $0.hub.namespaces = AgreementTests.new }
        let leader = try #require((1...5).first { cluster.broker($0).raftNode(.control)?.role == .leader })
        let others = (1...5).filter { $0 != leader }
        try restart(cluster, others[0]) { $0.hub.namespaces = AgreementTests.old }
        cluster.kill(others[0])
        for number in others[1...2] { try restart(cluster, number) { $0.hub.namespaces = AgreementTests.old } }
        #expect(cluster.broker(leader).control.agreed?.settings.namespaces == AgreementTests.new)
    }

    @Test("a new file takes effect at once everywhere when most nodes have it")
    func rollingRestart() throws {
        let cluster = try start {
            $0.keyPartitions = 1
            $0.hub.namespaces = AgreementTests.new
        }
        func limits() -> [Int64?] {
            (1...3).map { cluster.broker($0).keyPartition(PartitionID(4))?.keyspace.configuration.maxMemory }
        }
        let client = MiniClient(cluster, on: 3)
        let command = client.execute(".configure maxmemory 5mb")
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        #expect(client.reply(command) == "+OK\r\n" && limits() == [5 << 20, 5 << 20, 5 << 20])
        for (number, expected) in [(1, Int64(5 << 20)), (2, 9 << 20), (3, 9 << 20)] {
            try restart(cluster, number) { $0.keyMemory = MemoryLimit(bytes: 9 << 20, policy: .noEviction) }
            #expect(limits() == [expected, expected, expected], "after n\(number)")
        }
    }

    // MARK: Classes

    @Test("when a room becomes stored, its subscribers must resubscribe, and miss nothing that was acknowledged")
    func becomesStored() throws {
        let cluster = try start { $0.hub.namespaces = AgreementTests.old }
        let clients = (1...3).map { MiniClient(cluster, on: $0) }
        let others = [clients[0], clients[2]]
        for client in others { client.subscribe("a") }
        cluster.run(milliseconds: 100)
        publish(clients[0], "a", ["before"])

        // n1 and n3 hear later than n2 of the agreement, and n2 already stores messages.
        var texts: [String] = []
        let publisher = MiniClient(cluster, on: 2)
        cluster.broker(2).hub.follow(AgreementTests.new)
        for number in 0..<5 {
            texts.append("m\(number)")
            publish(publisher, "a", [texts.last!])
        }
        MiniClient.deliver(cluster, others + [publisher])
        for client in others { #expect(client.received["a"]?.map(\.text) == ["before"] + texts) }

        // Now they hear of it. What comes before the clients have subscribed again is not lost.
        for number in [1, 3] { cluster.broker(number).hub.follow(AgreementTests.new) }
        cluster.settle()
        cluster.run(milliseconds: 20)
        publish(publisher, "a", ["between"])
        MiniClient.deliver(cluster, others)
        for client in others {
            #expect(client.resubscribed == ["a"])
            client.subscribe("a")
        }
        cluster.run(milliseconds: 200)
        publish(publisher, "a", ["after"])
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, others)
        for client in others {
            #expect(client.received["a"]?.map(\.text) == ["before"] + texts + ["between", "after"])
            #expect((try? client.subscribed["a"]?.get().isStored) == true && client.gaps.isEmpty)
        }
    }

    @Test("when a room is no longer stored, sessions first get what is acknowledged, and all that comes meanwhile")
    func isNoLongerStored() throws {
        let cluster = try start { $0.hub.namespaces = AgreementTests.new }
        let client = MiniClient(cluster, on: 1)
        let slow = MiniClient(cluster, on: 1)
        let publisher = MiniClient(cluster, on: 2)
        client.subscribe("a")
        slow.subscribe("a", SubscribeOptions(ackWindow: 1))
        cluster.run(milliseconds: 200)
        publish(publisher, "a", ["1", "2"])
        cluster.run(milliseconds: 200)
        for number in 1...3 { cluster.broker(number).hub.follow(AgreementTests.old) }
        cluster.run(milliseconds: 100)
        publish(publisher, "a", ["3"])
        cluster.run(milliseconds: 15_000)
        MiniClient.deliver(cluster, [client, slow])
        #expect(client.received["a"]?.map(\.text) == ["1", "2", "3"])
        #expect(client.resubscribed.isEmpty, "another session still has to get the second")
        let epoch = try #require(try client.subscribed["a"]?.get().epoch)
        try cluster.broker(1).hub.acknowledge(
            slow.session,
            room: RoomName("a"),
            position: Position(epoch: epoch, offset: 1)
        )
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, [client, slow])
        #expect(Set(slow.received["a"]?.map(\.text) ?? []) == ["1", "2", "3"])
        #expect(client.resubscribed == ["a"] && slow.resubscribed == ["a"])
        client.subscribe("a")
        cluster.run(milliseconds: 200)
        publish(publisher, "a", ["4"])
        MiniClient.deliver(cluster, [client])
        #expect((try? client.subscribed["a"]?.get().isStored) == false)
        #expect(client.received["a"]?.map(\.text) == ["1", "2", "3", "4"])
    }

    // MARK: Replication factor and weights

    @Test("the replication factor follows the majority's files, up and down, and no message is lost")
    func copies() throws {
        let cluster = try start(partitions: 8) { $0.replicationFactor = 1 }
        let client = MiniClient(cluster, on: 1)
        for number in 0..<20 { client.publish("room\(number)", "x") }
        cluster.run(milliseconds: 1000)
        func counts() -> Set<Int> { Set(cluster.broker(1).placement?.replicas.map(\.count) ?? []) }
        #expect(counts() == [1])
        for copies in [3, 2] {
            try restart(cluster, 2) { $0.replicationFactor = copies }
            #expect(counts() != [copies], "one node's file is not enough")
            try restart(cluster, 3) { $0.replicationFactor = copies }
            cluster.run(milliseconds: 60_000)
            #expect(counts() == [copies] && cluster.isPlaced(on: [1, 2, 3]))
        }
        let reader = MiniClient(cluster, on: 1)
        let reads = (0..<20).map { reader.history("room\($0)", limit: 10) }
        cluster.run(milliseconds: 1000)
        MiniClient.deliver(cluster, [reader])
        for read in reads { #expect(try reader.histories[read]?.get().publications.count == 1) }
    }

    @Test("a node's weight follows its file until an operator sets another one")
    func weights() throws {
        let cluster = try start { _ in }
        func weight() -> Int? { cluster.broker(1).control.member(NodeID(3))?.weight }
        func file(_ weight: Int) -> (inout BrokerSettings) -> Void {
            { settings in
                let row = settings.nodes.firstIndex { $0.id == NodeID(3) }!
                settings.nodes[row].weight = weight
            }
        }
        try restart(cluster, 3, file(2))
        #expect(weight() == 2)
        #expect(cluster.request(1, .setWeight(NodeID(3), 5)) == .accepted)
        cluster.run(milliseconds: 500)
        #expect(weight() == 5)
        try restart(cluster, 3, file(3))
        #expect(weight() == 5)
    }
}
