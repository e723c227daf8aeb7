import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

/// What Redis clients publish where no namespace asks for it to be stored.
@Suite(.ownThread(nice: 5))
struct PlainChannelTests {
    private static let script = "EVAL return(redis.call('publish',ARGV[1],ARGV[2])) 0"
    private static let redis = SubscribeOptions(isCounted: true)
    private static let rooms = PartitionID(0)

    /// Only `chat:` asks for Redis's publishes, unless `storesAll`.
    private static func namespaces(storesAll: Bool = false) -> NamespaceTable {
        var others = NamespacePolicy()
        others.storesRedisPublishes = storesAll
        return NamespaceTable([NamespacePolicy(prefix: Array("chat:".utf8)), others])
    }

    /// Three nodes with one partition of rooms, and clients on the two that do not own it.
    private final class Scene {
        let cluster: MiniCluster
        let owner: Int
        let browser: MiniClient
        let backend: MiniClient
        private var clients: [MiniClient]

        init(level: UInt16 = FeatureLevel.newest, storesAll: Bool = false) throws {
            cluster = try MiniCluster.three(level: level) {
                $0.hub.namespaces = PlainChannelTests.namespaces(storesAll: storesAll)
            }
            owner = try #require(cluster.owner(of: "any"))
            let (one, other) = cluster.others(than: owner)
            (browser, backend) = (MiniClient(cluster, on: one), MiniClient(cluster, on: other))
            clients = [browser, backend]
        }

        func client(on number: Int) -> MiniClient {
            clients.append(MiniClient(cluster, on: number))
            return clients[clients.count - 1]
        }

        func run(_ milliseconds: Int = 50) {
            cluster.run(milliseconds: milliseconds)
            MiniClient.deliver(cluster, clients)
        }

        /// Returns the number of receivers.
        @discardableResult
        func publish(_ text: String, to room: String) throws -> Int {
            let command = backend.publishCounted(room, text)
            run()
            return try #require(backend.counted[command]).get()
        }

        /// The browser subscribes, and leaves again with its position.
        func visit(_ room: String) throws -> Position {
            let result = try subscribe(to: room, from: nil)
            browser.unsubscribe(room)
            run()
            return Position(epoch: result.epoch, offset: result.offset)
        }

        func subscribe(to room: String, from position: Position?) throws -> SubscribeResult {
            browser.subscribe(room, SubscribeOptions(recover: position))
            run()
            return try #require(browser.subscribed[room]).get()
        }

        func failOver() {
            cluster.kill(owner)
            run(3000)
        }

        func reload(storesAll: Bool) {
            for broker in cluster.brokers.values {
                var own = broker.settings.shared
                own.namespaces = PlainChannelTests.namespaces(storesAll: storesAll)
                broker.onSettingsReloaded(own, keyedRooms: broker.hub.keyedRooms)
            }
            run(2000)
        }

        var state: PartitionState? { cluster.broker(backend.number).partitionState(PlainChannelTests.rooms) }
        func texts(of client: MiniClient, in room: String) -> [String] { client.received[room]?.map(\.text) ?? [] }
    }

    @Test("channels of Redis clients leave no room and no entry, also from scripts and transactions")
    func leavesNothing() throws {
        let scene = try Scene()
        let listener = scene.client(on: scene.browser.number)
        try scene.publish("first", to: "warm-up")
        let applied = try #require(scene.state).applied
        for number in 0..<5 {
            let room = "task-\(number)"
            listener.subscribe(room, PlainChannelTests.redis)
            scene.run(20)
            let command = scene.backend.publishCounted(room, "plain")
            scene.run(20)
            scene.backend.execute("\(PlainChannelTests.script) \(room) script")
            let transaction = scene.backend.execute("\(KeyPublication.command) \(room) transaction")
            scene.run(20)
            #expect(scene.backend.counted[command] == .success(1))
            #expect(scene.backend.reply(transaction) == ":1\r\n")
            #expect(scene.texts(of: listener, in: room) == ["plain", "script", "transaction"])
            listener.unsubscribe(room)
        }
        scene.run()
        #expect(scene.state?.roomCount == 0)
        #expect(scene.state?.applied == applied)
        #expect(scene.cluster.broker(1).keyPartition(PartitionID(1))?.keyspace.messages.count == 0)
    }

    @Test("a namespace that asks for them, a room that exists, and feature level 6 store Redis publishes")
    func stored() throws {
        let scene = try Scene()
        scene.browser.publish("news", "web")
        scene.run()
        for room in ["chat:1", "news"] { try scene.publish("redis", to: room) }
        #expect(["chat:1", "news"].map { scene.state?.head(of: RoomName($0)).next } == [2, 3])
        let older = try Scene(level: FeatureLevel.plainChannels - 1)
        try older.publish("redis", to: "task")
        #expect(older.state?.head(of: RoomName("task")).next == 2)
        #expect(older.state?.namespaces?.hasPlainChannels == false)
    }

    @Test("a client with a position in an empty room recovers what Redis clients published while it was away")
    func recovery() throws {
        let scene = try Scene()
        try scene.publish("before", to: "inbox")
        let position = try scene.visit("inbox")
        let history = scene.browser.history("polled", limit: 1)
        scene.run()
        for room in ["inbox", "polled"] {
            for text in ["1", "2"] { _ = scene.backend.publishCounted(room, text) }
            scene.run()
            scene.backend.execute("\(PlainChannelTests.script) \(room) 3")
            scene.run()
        }
        let epoch = try #require(scene.browser.histories[history]).get().epoch
        for (room, position) in [("inbox", position), ("polled", Position(epoch: epoch, offset: 0))] {
            #expect(try scene.subscribe(to: room, from: position).recovered)
            #expect(scene.texts(of: scene.browser, in: room) == ["1", "2", "3"])
        }
    }

    @Test("a browser that joins the channel of Redis subscribers makes it a room, and they miss nothing")
    func joining() throws {
        let scene = try Scene()
        let listener = scene.client(on: scene.browser.number)
        listener.subscribe("jobs", PlainChannelTests.redis)
        scene.failOver()
        #expect(try scene.publish("plain", to: "jobs") == 1)
        let position = try scene.visit("jobs")
        try scene.publish("stored", to: "jobs")
        #expect(try scene.subscribe(to: "jobs", from: position).recovered)
        #expect(scene.texts(of: scene.browser, in: "jobs") == ["stored"])
        #expect(scene.texts(of: listener, in: "jobs") == ["plain", "stored"])
        #expect(listener.resubscribed.isEmpty)
    }

    @Test("after a failover, only a position that a passed-on message could have overtaken is invalid")
    func failover() throws {
        let scene = try Scene()
        let (away, asked) = try (scene.visit("away"), scene.visit("chat:1"))
        _ = try scene.subscribe(to: "present", from: nil)
        scene.failOver()
        for room in ["away", "chat:1", "present"] { try scene.publish("hello", to: room) }
        let read = scene.browser.history("away", since: away, limit: 10)
        scene.run()
        #expect(scene.browser.histories[read]?.map(\.offset) == .failure(.badPosition))
        #expect(try !scene.subscribe(to: "away", from: away).recovered)
        #expect(try scene.subscribe(to: "chat:1", from: asked).recovered)
        #expect(scene.browser.received["present"]?.map(\.offset) == [1])
        #expect(scene.browser.resubscribed.isEmpty)
        let state = try #require(scene.state)
        let copy = try PartitionState(partition: PlainChannelTests.rooms, snapshot: state.encodeSnapshot())
        for room in ["other", "chat:2"] { #expect(copy.head(of: RoomName(room)) == state.head(of: RoomName(room))) }
    }

    @Test("a failover changes no epoch as long as nothing is passed on")
    func quietFailover() throws {
        let scene = try Scene()
        let position = try scene.visit("inbox")
        scene.failOver()
        scene.backend.publish("inbox", "web")
        scene.run()
        #expect(try scene.subscribe(to: "inbox", from: position).recovered)
    }

    @Test("an owner that is cut off passes nothing on, because its successor may have given out a position")
    func deposedOwner() throws {
        let scene = try Scene()
        let publisher = scene.client(on: scene.owner)
        try scene.publish("first", to: "warm-up")
        scene.cluster.blackhole(scene.owner)
        let command = publisher.publishCounted("inbox", "lost")
        scene.run(8000)
        #expect(publisher.counted[command] == .failure(.timeout))
    }

    @Test("a publish that is in flight when the owner fails is stored if its room wants it")
    func inFlight() throws {
        let scene = try Scene()
        _ = try scene.subscribe(to: "present", from: nil)
        scene.cluster.isLost = { _, _, message in if case .offer = message { true } else { false } }
        let commands = ["present", "plain"].map { scene.backend.publishCounted($0, "hello") }
        scene.cluster.settle()
        scene.failOver()
        #expect(commands.map { scene.backend.counted[$0] } == [.success(1), .failure(.timeout)])
        #expect(scene.browser.received["present"]?.map(\.offset) == [1])
    }

    @Test("whenever the keys' owner dies, a script's message is stored once in a room, and passed on at most once")
    func scripts() throws {
        let scene = try Scene()
        let keyOwner = try #require(scene.cluster.keyOwner())
        let client = scene.client(on: scene.cluster.others(than: keyOwner).0)
        client.subscribe("present")
        client.subscribe("plain", PlainChannelTests.redis)
        scene.run()
        let texts = (1...12).map { String($0) }
        for text in texts {
            for room in ["present", "plain"] { client.execute("\(PlainChannelTests.script) \(room) \(text)") }
            scene.cluster.settle(times: 1)
        }
        scene.cluster.kill(keyOwner)
        scene.run(8000)
        #expect(scene.texts(of: client, in: "present") == texts)
        let passed = scene.texts(of: client, in: "plain")
        #expect(!passed.isEmpty && passed == texts.filter(passed.contains))
        #expect(scene.cluster.broker(client.number).partitionState(PlainChannelTests.rooms)?.roomCount == 1)
    }

    @Test("a position from before a reload is not recovered across a plain message, even after the next reload")
    func reloads() throws {
        let scene = try Scene(storesAll: true)
        let history = scene.browser.history("polled", limit: 1)
        scene.run()
        let position = Position(epoch: try #require(scene.browser.histories[history]).get().epoch, offset: 0)
        scene.reload(storesAll: false)
        try scene.publish("plain", to: "polled")
        #expect(scene.state?.roomCount == 0)
        scene.reload(storesAll: true)
        try scene.publish("stored", to: "polled")
        #expect(try !scene.subscribe(to: "polled", from: position).recovered)
        #expect(scene.texts(of: scene.browser, in: "polled") == ["stored"])
    }

    @Test("a webhook for a prefix gets the first Redis publish to a new room")
    func webhooks() throws {
        let scene = try Scene()
        _ = scene.cluster.broker(scene.owner).watch(prefix: "orders:", excluded: "$", consumer: [1], backlogLimit: 0)
        for room in ["orders:1", "task"] { try scene.publish("hello", to: room) }
        #expect(scene.state?.roomNames == [RoomName("orders:1")])
    }

    @Test("a position that a standby gives out in a plain channel is recovered in neither region")
    func standby() throws {
        let pair = try RegionPair(westNodes: 1) { $1.hub.namespaces = PlainChannelTests.namespaces() }
        let backend = MiniClient(pair.east, on: 1)
        _ = backend.publishCounted("warm-up", "first")
        pair.run(500)
        let first = try #require(pair.west.subscribeNow(to: "inbox", from: nil).subscribed["inbox"]).get()
        _ = backend.publishCounted("inbox", "plain")
        pair.run(500)
        #expect(pair.east.broker(1).partitionState(PlainChannelTests.rooms)?.roomCount == 0)
        func recovers(in cluster: MiniCluster) throws -> Bool {
            let client = cluster.subscribeNow(to: "inbox", from: Position(epoch: first.epoch, offset: 0))
            return try #require(client.subscribed["inbox"]).get().recovered
        }
        #expect(try !recovers(in: pair.west) && !recovers(in: pair.east))
        #expect(pair.west.request(1, .region(.promote)) == .accepted)
        pair.run(2500)
        #expect(pair.roles == [.standby, .primary])
        #expect(try !recovers(in: pair.west))
    }
}
