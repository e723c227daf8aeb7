import Broker
import Hubs
import Keys
import Primitives
import Rooms
import TestKit
import Testing

/// The tables that nodes keep themselves: the lifecycle room, and mirrors of keys.
@Suite(.ownThread(nice: 5)) struct TableTests {
    private static let room = RoomName("own")

    private func start(_ adjust: (inout BrokerSettings) -> Void) throws -> (
        MiniCluster, owner: Int, one: Int, other: Int
    ) {
        let cluster = try MiniCluster(partitions: 2, adjust: adjust)
        cluster.run(milliseconds: 3000)
        let owner = try #require(cluster.owner(of: "own"))
        return (cluster, owner, owner % 3 + 1, (owner + 1) % 3 + 1)
    }

    private func state(_ cluster: MiniCluster, at node: Int) throws -> PartitionState {
        try #require(cluster.broker(node).partitionState(cluster.broker(node).partition(of: TableTests.room)))
    }

    private func history(_ cluster: MiniCluster, at node: Int) throws -> [MessageBody] {
        let read = try state(cluster, at: node).read(TableTests.room, from: 1, limit: .max, maxBytes: .max)
        guard case .publications(let all) = read else { return [] }
        return try all.map { try MessageBody(decoding: $0.body) }
    }

    // MARK: Lifecycle

    /// "+ann" connects, "-ann" disconnects, "+ann chat" joins and "-ann chat" leaves.
    private func report(_ changes: String..., to cluster: MiniCluster, at node: Int) {
        for change in changes {
            let words = change.dropFirst().split(separator: " ").map(String.init)
            let visit = VisitChange(
                client: Array(words[0].utf8),
                room: words.dropFirst().first.map { RoomName($0) },
                isEnd: change.hasPrefix("-"),
                details: Array(#""client":"\#(words[0])""#.utf8)
            )
            cluster.broker(node).hub.report(visit, in: TableTests.room)
        }
    }

    /// Such as "joined ann", without the events of nodes.
    private func events(_ cluster: MiniCluster, at node: Int) throws -> [String] {
        try history(cluster, at: node).map { String(decoding: $0.payload, as: UTF8.self).split(separator: "\"") }
            .map { "\($0[3]) \($0[7])" }.filter { !$0.hasPrefix("node_") }
    }

    @Test("every replica flushes its write buffer soon, although nobody reads the table there")
    func unreadTable() throws {
        let (cluster, _, one, other) = try start { $0.lifecycleRoom = TableTests.room }
        for number in 0..<100 { report("+guest\(number)", to: cluster, at: one) }
        cluster.run(milliseconds: 200)
        for node in [one, other] {
            var state = try state(cluster, at: node)
            #expect(!state.hasUnflushedRows)
            #expect(!cluster.broker(node).hasPostponed)
            #expect(state.table(of: TableTests.room).count > 100)
        }
    }

    @Test("events are written once and in order while the room's owner dies, and its own clients are reported as gone")
    func ownerDies() throws {
        let (cluster, owner, one, _) = try start { $0.lifecycleRoom = TableTests.room }
        report("+olga", "+olga chat", "+olga desk", to: cluster, at: owner)
        cluster.run(milliseconds: 50)
        report("+ann", "+ann chat", to: cluster, at: one)
        cluster.run(milliseconds: 10)
        cluster.kill(owner)
        report("+bob", "-bob", to: cluster, at: one)
        cluster.run(milliseconds: 4000)
        report("-ann chat", to: cluster, at: one)
        cluster.run(milliseconds: 50)
        let expected = """
            connected olga, joined olga, occupied chat, joined olga, occupied desk, connected ann, joined ann, \
            connected bob, disconnected bob, left olga, left olga, vacated desk, disconnected olga, \
            left ann, vacated chat
            """
        #expect(try events(cluster, at: one).joined(separator: ", ") == expected)
    }

    @Test(
        "a node that was cut off reports its clients again, and then what has happened there",
        arguments: [true, false]
    )
    func cutOff(isBusy: Bool) throws {
        let (cluster, owner, one, _) = try start { $0.lifecycleRoom = TableTests.room }
        report("+ann", "+ann chat", to: cluster, at: one)
        cluster.run(milliseconds: 50)
        cluster.blackhole(one)
        if isBusy { report("+bob", "-bob", to: cluster, at: one) }
        cluster.run(milliseconds: 4000)
        let begun = ["connected ann", "joined ann", "occupied chat"]
        let before = begun + ["left ann", "vacated chat", "disconnected ann"]
        #expect(try events(cluster, at: owner) == before)
        cluster.heal()
        cluster.run(milliseconds: 5000)
        #expect(
            try events(cluster, at: owner) == before + begun + (isBusy ? ["connected bob", "disconnected bob"] : [])
        )
    }

    @Test(
        "with a delay, a room is only vacated once it has stayed empty, even if the owner dies",
        arguments: [false, true]
    )
    func vacatedDelay(ownerDies: Bool) throws {
        let (cluster, owner, one, other) = try start {
            $0.lifecycleRoom = TableTests.room
            $0.vacatedDelay = .seconds(2)
        }
        report("+ann chat", "-ann chat", to: cluster, at: one)
        cluster.run(milliseconds: 1000)
        report("+bob chat", to: cluster, at: other)
        cluster.run(milliseconds: 2000)
        report("-bob chat", to: cluster, at: other)
        cluster.run(milliseconds: 1500)
        report("+eve chat", "-eve chat", to: cluster, at: one)
        cluster.run(milliseconds: 1500)
        let visits = ["joined ann", "occupied chat", "left ann", "joined bob", "left bob", "joined eve", "left eve"]
        #expect(try events(cluster, at: one) == visits)
        if ownerDies { cluster.kill(owner) }
        cluster.run(milliseconds: ownerDies ? 6000 : 1000)
        #expect(try events(cluster, at: one) == visits + ["vacated chat"])
    }

    @Test("an idle owner stays awake to report a vacated room on time")
    func vacatedWhileIdle() throws {
        let (cluster, owner, one, _) = try start {
            $0.lifecycleRoom = TableTests.room
            $0.vacatedDelay = .seconds(12)
        }
        cluster.skipsIdleTicks = true
        report("+ann chat", "-ann chat", to: cluster, at: one)
        cluster.run(milliseconds: 11_900)
        #expect(!cluster.broker(owner).isAsleep)
        cluster.run(milliseconds: 500)
        #expect(try events(cluster, at: owner).last == "vacated chat")
    }

    @Test("a node that restarts at once has the clients of its former process reported as gone")
    func restart() throws {
        let (cluster, owner, one, _) = try start { $0.lifecycleRoom = TableTests.room }
        report("+ann", to: cluster, at: one)
        cluster.run(milliseconds: 50)
        let disk = cluster.disk(one)
        cluster.kill(one)
        try cluster.revive(one, disk)
        report("+bob", to: cluster, at: one)
        cluster.run(milliseconds: 2000)
        #expect(try events(cluster, at: owner) == ["connected ann", "disconnected ann", "connected bob"])
    }

    @Test("when too many events wait, whole visits are left out and counted")
    func fullLifecycleQueue() throws {
        let (cluster, owner, one, _) = try start { ($0.lifecycleRoom, $0.lifecycleQueueMax) = (TableTests.room, 1) }
        report("+ann", "+bob", "-bob", "-ann", to: cluster, at: one)
        cluster.run(milliseconds: 100)
        #expect(try events(cluster, at: owner) == ["connected ann", "disconnected ann"])
        #expect(cluster.broker(one).counters.visitsDropped == 1)
    }

    // MARK: Mirrors

    @Test("a mirror ends up equal to its keys, whichever node dies while they change", arguments: 1...3)
    func mirror(victim: Int) throws {
        let (cluster, _, _, _) = try start {
            $0.keyPartitions = 1
            $0.mirrors = [MirrorSettings(prefix: Array("m*".utf8), room: TableTests.room)]
        }
        let node = victim % 3 + 1
        let session = try #require(cluster.broker(node).hub.openSession())
        func run(_ commands: String...) {
            var batch = KeyBatch(kind: .commands)
            batch.items = commands.map {
                .command(database: 0, arguments: $0.utf8.split(separator: 32).map(Array.init))
            }
            let token = RequestToken(session: session, command: 1)
            cluster.broker(node).execute(token, keyPartition: 0, batch: batch.encoded(), isReadOnly: false)
        }
        func changes() throws -> [String] {
            try history(cluster, at: node).map { String(decoding: ($0.key ?? []) + [32] + $0.payload, as: UTF8.self) }
        }
        run("HSET m*a f 1", "SET m*b x", "ZADD m*z 1.5 ann", "SET more y")
        cluster.run(milliseconds: 200)
        let first = [
            #"m*a {"type":"hash","value":{"f":"1"}}"#, #"m*b {"type":"string","value":"x"}"#,
            #"m*z {"type":"zset","value":{"ann":1.5}}"#,
        ]
        #expect(try changes() == first)
        run("DEL m*b", "RPUSH m*c p q")
        cluster.settle()
        cluster.kill(victim)
        cluster.run(milliseconds: 2000)
        #expect(try changes().dropFirst(3).sorted() == ["m*b null", #"m*c {"type":"list","value":["p","q"]}"#])
        run("PEXPIRE m*a 300")
        cluster.run(milliseconds: 1000)
        #expect(try changes().count == 7 && changes()[5].contains("expires_at_ms") && changes()[6] == "m*a null")
        run("FLUSHALL")
        cluster.run(milliseconds: 200)
        var cleared = try state(cluster, at: node)
        #expect(cleared.table(of: TableTests.room).count == 0)
    }
}
