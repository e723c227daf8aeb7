import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

/// What commands on keys publish to stored rooms is stored exactly once.
@Suite(.ownThread(nice: 5))
struct ForwardingTests {
    /// Counts, and publishes the count to the rooms that are its arguments. Spaces would split it.
    private static let script =
        "EVAL local\tn=redis.call('incr','count')"
        + "for\t_,room\tin\tipairs(ARGV)do\tredis.call('publish',room,n)end\treturn(n) 0"

    private static func single(_ adjust: (inout BrokerSettings) -> Void = { _ in }) throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: 1, partitions: 1) {
            $0.keyPartitions = 1
            adjust(&$0)
        }
        cluster.announceLevels([1: FeatureLevel.newest])
        cluster.run(milliseconds: 4000)
        return cluster
    }

    private func keys(of broker: Broker) throws -> KeyPartition {
        try #require(broker.keyPartition(PartitionID(UInt32(broker.settings.partitions))))
    }

    private func counts(upTo last: Int) -> [String] { (0..<last).map { String($0 + 1) } }

    /// Returns a room with this prefix that another node than the keys' owner serves.
    private func remoteRoom(_ prefix: String, in scene: KeyScene) throws -> String {
        try #require((0..<99).map { "\(prefix)\($0)" }.first { scene.cluster.owner(of: $0) != scene.owner })
    }

    /// Sends a transaction, and returns a function that says what the reply is so far.
    private func transact(_ lines: [String], by client: MiniClient) -> () -> String {
        var batch = KeyBatch(kind: .commands)
        let commands = lines.map { (database: 0, arguments: $0.split(separator: " ").map { Array($0.utf8) }) }
        batch.items = [.command(database: 0, arguments: ["DEL", "none"].map { Array($0.utf8) })]
        batch.items.append(.transaction(watches: [], commands: commands))
        let token = RequestToken(session: client.session, command: 1000)
        client.cluster.broker(client.number).execute(token, keyPartition: 0, batch: batch.encoded(), isReadOnly: false)
        client.cluster.settle()
        return {
            MiniClient.deliver(client.cluster, [client])
            return client.reply(token.command)
        }
    }

    @Test(
        "a script's message is stored once, and a best-effort one is not repeated, whenever the keys' owner dies",
        arguments: [BrokerSettings.KeyAck.quorum, .owner]
    )
    func failover(ack: BrokerSettings.KeyAck) throws {
        let scene = try KeyScene { $0.keyAck = ack }
        let (room, other) = try (remoteRoom("room", in: scene), remoteRoom("be:", in: scene))
        let client = scene.clients[scene.followers[0] - 1]
        client.subscribe(other)
        scene.cluster.run(milliseconds: 50)
        // One script is at each step of its way.
        let commands = (0..<12).map { _ in
            defer { scene.cluster.settle(times: 1) }
            return client.execute("\(ForwardingTests.script) \(room) \(other)")
        }
        MiniClient.deliver(scene.cluster, scene.clients)
        scene.cluster.kill(scene.owner)
        scene.cluster.run(milliseconds: 3000)
        MiniClient.deliver(scene.cluster, scene.clients)
        #expect(commands.map(client.reply).sorted() == counts(upTo: 12).map { ":\($0)\r\n" }.sorted())
        let announced = client.received[other]?.map(\.text) ?? []
        #expect(!announced.isEmpty)
        #expect(Set(announced).count == announced.count)
        #expect(scene.cluster.texts(in: room) == counts(upTo: 12))
        let states = try scene.followers.map { try keys(of: scene.cluster.broker($0)) }
        #expect(states[0].keyspace.messages.count == 0 && states[0].digest == states[1].digest)
    }

    @Test("a purge drops the commands that have published once their messages are stored, and is not repeated")
    func purge() throws {
        let scene = try KeyScene()
        let (cluster, room) = try (scene.cluster, remoteRoom("room", in: scene))
        let partition = try #require(scene.group.partition)
        let target = cluster.broker(1).partition(of: RoomName(room))
        cluster.isLost = { _, _, message in
            if case .publish(let stream) = message { stream.partition == target } else { false }
        }
        scene.send("EVAL return(redis.call('publish',ARGV[1],ARGV[2])) 0 \(room) card-1")
        cluster.run(milliseconds: 200)
        for number in 1...3 { cluster.broker(number).purgeKeys(of: partition, messages: 1, erasures: 7) }
        cluster.run(milliseconds: 5000)
        #expect(
            cluster.broker(scene.owner).keyPurgeProgress.map(\.purged) == [0],
            "the forwarding queue has the message"
        )
        cluster.isLost = { _, _, _ in false }
        cluster.run(milliseconds: 30_000)
        for number in 1...3 {
            let row = try #require(cluster.broker(number).keyPurgeProgress.first)
            #expect(row.purged == 1)
            #expect(row.erasures == 7)
            let log: [UInt8] = cluster.log(number, scene.group).flatMap(\.data)
            #expect(!String(decoding: log, as: UTF8.self).contains("card-1"))
        }
        scene.send("\(ForwardingTests.script) \(room)")
        cluster.run(milliseconds: 1000)
        for erasures: UInt64 in [7, 8] {
            cluster.broker(scene.owner).purgeKeys(of: partition, messages: 2, erasures: erasures)
            cluster.run(milliseconds: 30_000)
            let expected: [UInt64] = [erasures == 7 ? 1 : 2]
            #expect(cluster.broker(scene.owner).keyPurgeProgress.map(\.purged) == expected)
        }
    }

    @Test("the more keys there are, the longer a replica rests between purges")
    func purgePace() {
        var schedule = KeyPurgeSchedule()
        var began: [UInt64] = []
        schedule.request(messages: 1, erasures: 1)
        for second: UInt64 in 0..<50 {
            let now = Instant.zero + Interval.seconds(second)
            if schedule.begins(forwarded: 1, keyBytes: 9 << 20, at: now, delay: .seconds(2), cleanup: .seconds(120)) {
                began.append(second)
            }
        }
        #expect(began == [2, 22, 42])
    }

    @Test("a purge waits until the messages have left the forwarding queue, which its snapshot would keep")
    func purgeAfterForwarding() {
        var schedule = KeyPurgeSchedule()
        schedule.request(messages: 2, erasures: 1)
        let began = [UInt64(1), 2].map {
            schedule.begins(forwarded: $0, keyBytes: 0, at: .zero, delay: .zero, cleanup: .zero)
        }
        #expect(began == [false, true])
    }

    @Test("messages outlast an unreachable room and their owner, in order, and hold up no other room")
    func unreachableRoom() throws {
        let scene = try KeyScene()
        let room = try remoteRoom("room", in: scene)
        let partition = scene.cluster.broker(1).partition(of: RoomName(room))
        let other = try #require(
            counts(upTo: 99).first { scene.cluster.broker(1).partition(of: RoomName($0)) != partition }
        )
        scene.cluster.isLost = { _, _, message in
            if case .publish(let stream) = message { stream.partition == partition } else { false }
        }
        let replies = (0..<3).map { _ in scene.send("\(ForwardingTests.script) \(room) \(other)") }
        #expect(replies[0]() == "no answer")
        #expect(scene.ask("\(ForwardingTests.script) \(other)") == ":4\r\n")
        scene.cluster.run(milliseconds: Int(scene.cluster.broker(1).settings.requestTimeout.milliseconds) + 100)
        #expect(replies.map { $0() } == [":1\r\n", ":2\r\n", ":3\r\n"])
        #expect(scene.ask("\(ForwardingTests.script) \(room)") == ":5\r\n", "a failing room delays no reply")
        let state = try keys(of: scene.cluster.broker(scene.owner))
        let copy = try KeyPartition(partition: state.partition, snapshot: state.encodeSnapshot())
        #expect(copy.keyspace.messages.entries(after: 0).map(\.payload) == [[49], [50], [51], [53]])
        #expect(copy.digest == state.digest)
        scene.cluster.kill(scene.owner)
        scene.cluster.heal()
        scene.cluster.run(milliseconds: 3000)
        #expect(scene.cluster.texts(in: room) == ["1", "2", "3", "5"])
        #expect(scene.cluster.texts(in: other) == counts(upTo: 4))
    }

    @Test(
        "a restart repeats nothing, and keys that have lost the end of their log still publish",
        arguments: [true, false]
    )
    func restart(losesKeys: Bool) throws {
        let cluster = try ForwardingTests.single()
        let group = GroupID(partition: PartitionID(1))
        cluster.executeNow("\(ForwardingTests.script) room")
        let earlier = cluster.disk(1).filter { $0.0 == group }
        cluster.executeNow("\(ForwardingTests.script) room")
        let disk = losesKeys ? cluster.disk(1).filter { $0.0 != group } + earlier : cluster.disk(1)
        try cluster.revive(1, disk)
        cluster.run(milliseconds: 4000)
        cluster.executeNow("\(ForwardingTests.script) room")
        #expect(cluster.texts() == ["1", "2", losesKeys ? "2" : "3"])
    }

    @Test("a room recognizes a repeat after any time and a snapshot, and takes nothing out of order")
    func recognition() throws {
        var state = PartitionState(partition: PartitionID(0))
        func send(_ number: UInt64, after previous: UInt64, stream: UInt64 = 7) throws -> UInt64 {
            let index = state.applied + 1
            var command = PublishCommand(room: RoomName("room"), body: MessageBody(payload: [1]).encoded()[...])
            command.forward = ForwardStamp(source: PartitionID(1), stream: stream, number: number, previous: previous)
            var entry = RoomEntryWriter(timestamp: index * 365 * 24 * 3_600_000)
            entry.housekeeping()
            let relay = RelayID(rawValue: index)
            entry.publish(relay: relay, sequence: 1, acknowledgedBelow: 1, command: command.encoded()[...])
            var effects: [PartitionState.Effect] = []
            try state.apply(index: index, data: entry.bytes, into: &effects)
            state = try PartitionState(partition: state.partition, snapshot: state.encodeSnapshot())
            return state.head(of: RoomName("room")).next - 1
        }
        let heads = try [
            send(3, after: 0), send(3, after: 0), send(9, after: 5), send(5, after: 3), send(9, after: 5),
            send(3, after: 0, stream: 8), send(5, after: 0),
        ]
        #expect(heads == [1, 1, 1, 2, 3, 4, 4])
    }

    @Test("a switch-over loses and repeats nothing, because the new primary inherits the forwarding queue")
    func switchOver() throws {
        let pair = try RegionPair(eastNodes: 3, westNodes: 1)
        // The messages of the first scripts are still in the forwarding queue when the rooms are sealed.
        let keyOwner = try #require(pair.east.keyOwner())
        #expect(pair.east.owner(of: "room") != keyOwner)
        pair.east.isLost = { _, _, message in
            if case .publish(let stream) = message { stream.partition == PartitionID(0) } else { false }
        }
        let client = MiniClient(pair.east, on: keyOwner)
        let commands = (0..<3).map { _ in client.execute("\(ForwardingTests.script) room") }
        #expect(pair.west.request(1, .region(.promote)) == .accepted)
        pair.run(2000)
        MiniClient.deliver(pair.east, [client])
        #expect(pair.roles == [.standby, .primary])
        #expect(commands.map(client.reply) == [":1\r\n", ":2\r\n", ":3\r\n"])
        #expect(pair.west.texts() == counts(upTo: 3))
        pair.east.heal()
        #expect(pair.west.executeNow("\(ForwardingTests.script) room") == ":4\r\n")
        #expect(pair.east.request(1, .region(.promote)) == .accepted)
        pair.run(2500)
        #expect(pair.roles == [.primary, .standby])
        for cluster in [pair.east, pair.west] { #expect(cluster.texts() == counts(upTo: 4)) }
    }

    @Test("a forced promotion repeats nothing although the rooms were copied further than the keys")
    func forcedPromotion() throws {
        let pair = try RegionPair(westNodes: 1)
        pair.isLost = { $1.partition == PartitionID(1) }
        for _ in 0..<2 { pair.east.executeNow("\(ForwardingTests.script) room") }
        pair.run(1000)
        pair.cut()
        #expect(pair.west.texts() == ["1", "2"])
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(1000)
        #expect(pair.west.executeNow("\(ForwardingTests.script) room") == ":1\r\n")
        #expect(pair.west.texts() == ["1", "2", "1"])
        pair.heal()
        pair.run(2000)
        #expect(pair.tails.contains { $0.partition == PartitionID(1) }, "the first scripts are in the diverged tail")
    }

    @Test("a transaction's PUBLISH is answered with the number of subscribers, or with the room's refusal")
    func transaction() throws {
        let cluster = try ForwardingTests.single {
            $0.hub.namespaces = NamespaceTable([], limits: RoomLimits(roomsPerPartition: 2))
        }
        let subscribers = (0..<10).map { _ in MiniClient(cluster, on: 1) }
        for subscriber in subscribers { subscriber.subscribe("room", SubscribeOptions(isCounted: true)) }
        cluster.run(milliseconds: 50)
        let lines = [".publish room a", "INCR n", ".publish other b", ".publish third c", ".publish room d"]
        let reply = transact(lines, by: subscribers[0])()
        #expect(
            reply.hasPrefix(":0\r\n*5\r\n:10\r\n:1\r\n:0\r\n-ERR the room has refused")
                && reply.hasSuffix("\r\n:10\r\n")
        )
        cluster.run(milliseconds: 20)
        #expect(try cluster.texts() == ["a", "d"] && keys(of: cluster.broker(1)).keyspace.messages.count == 0)
    }

    @Test("a full queue refuses messages to stored rooms and nothing else, and is delivered after a restart")
    func fullQueue() throws {
        let cluster = try ForwardingTests.single { $0.publishesByItself = false }
        let count = ForwardingQueue.byteLimit >> 22
        let size = 1 << 22
        for _ in 0..<count {
            #expect(
                cluster.executeNow("EVAL redis.call('publish','room',string.rep(('x'):rep(4096),\(size / 4096))) 0")
                    == "$-1\r\n"
            )
        }
        #expect(cluster.executeNow("EVAL redis.call('publish','room','x') 0").contains("too many messages are waiting"))
        #expect(transact(["INCR count", ".publish room x"], by: MiniClient(cluster, on: 1))().contains("-EXECABORT"))
        #expect(cluster.executeNow("\(ForwardingTests.script) be:room") == ":1\r\n")
        #expect(cluster.broker(1).status().keys.pendingMessages == count)
        try cluster.revive(1, cluster.disk(1)) { $0.publishesByItself = true }
        cluster.run(milliseconds: 4000)
        #expect(cluster.broker(1).partitionState(PartitionID(0))?.head(of: RoomName("room")).next == UInt64(count + 1))
        #expect(cluster.executeNow("\(ForwardingTests.script) room") == ":2\r\n")
    }

    @Test("key events are stored only where a namespace names their channel")
    func keyEvents() throws {
        let cluster = try ForwardingTests.single {
            $0.hub.namespaces = NamespaceTable([
                NamespacePolicy(prefix: Array("__keyevent@".utf8), deliveryClass: .bestEffort),
                NamespacePolicy(prefix: Array("__keyevent@0__:expired".utf8)),
            ])
        }
        for line in [".configure notify-keyspace-events KEA", "SET a 1 PX 20", "SET b 1 PX 50"] {
            #expect(cluster.executeNow(line) == "+OK\r\n")
        }
        cluster.run(milliseconds: 200)
        #expect(cluster.texts(in: "__keyevent@0__:expired") == ["a", "b"])
        #expect(cluster.broker(1).partitionState(PartitionID(0))?.roomCount == 1)
    }

    @Test("the keys agree with the namespaces on which channels are stored", arguments: ["", "chat"], [true, false])
    func storedChannels(prefix: String, isDefaultStored: Bool) {
        let classes = [
            ("", isDefaultStored), ("a", false), ("ab", true), ("abc", true), ("all", true), ("\u{1}", false),
        ]
        let table = NamespaceTable(
            classes.map { NamespacePolicy(prefix: Array($0.utf8), deliveryClass: $1 ? .guaranteed : .bestEffort) }
        )
        let names = ChannelNames(prefix: prefix, broadcastRoom: "all")
        let stored = StoredChannels(table, names)
        for name in ["a", "ab", "abcd", "ax", "all", "x", "chat", "chatx", "\u{1}shard:ab"].flatMap({
            [$0, "chat:" + $0]
        }) {
            let channel = Array(name.utf8)
            #expect(stored.contains(channel) == table.deliveryClass(of: names.room(of: channel)).isLogged, "\(name)")
        }
    }
}
