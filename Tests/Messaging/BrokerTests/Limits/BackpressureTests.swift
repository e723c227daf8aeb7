import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct BackpressureTests {
    /// Sendable, because each test has one thread.
    private final class Count: SharedCount, @unchecked Sendable {
        var value = 0
        func add(_ delta: Int) { value += delta }
    }

    private let cluster: MiniCluster
    private let owner: Int
    private let other: Int
    private let text = String(repeating: "x", count: 10_000)

    init() throws {
        cluster = try MiniCluster(partitions: 1) {
            $0.keyPartitions = 1
            $0.pendingBytes = 400_000
            $0.batchBytes = 20_000
            $0.link = LinkLimits(capacity: 64 * 50_000)
        }
        cluster.run(milliseconds: 5000)
        owner = try #require(cluster.owner(of: "a"))
        other = owner % 3 + 1
    }

    /// Makes a link full, until the test resets the count.
    private func fillLink(from: Int, to: Int) -> Count {
        let count = Count()
        count.value = 1 << 30
        cluster.broker(from).context.links.watch(NodeID(UInt64(to)), waiting: count)
        return count
    }

    private func run(_ milliseconds: Int, _ clients: MiniClient...) {
        cluster.run(milliseconds: milliseconds)
        MiniClient.deliver(cluster, clients)
    }

    @Test("a relay holds messages while its link is full, and sends them in order", arguments: ["a", "be:a"])
    func relayWaits(room: String) {
        let publisher = MiniClient(cluster, on: other)
        let reader = MiniClient(cluster, on: owner)
        reader.subscribe(room)
        run(50, reader)
        let link = fillLink(from: other, to: owner)
        for text in ["1", "2"] { publisher.publish(room, text) }
        run(100, reader)
        #expect(reader.received[room] == nil)
        link.value = 0
        publisher.publish(room, "3")
        run(100, reader)
        #expect(reader.received[room]?.map(\.text) == ["1", "2", "3"])
        #expect(cluster.broker(other).hub.inFlight.total == InFlight.Amount())
    }

    @Test("a node behind a full link delays nobody, and later gets its entries and its subscribers' messages")
    func slowFollower() {
        let publisher = MiniClient(cluster, on: owner)
        let reader = MiniClient(cluster, on: other)
        reader.subscribe("a")
        run(50, reader)
        let link = fillLink(from: owner, to: other)
        for _ in 1...3 { publisher.publish("a", text) }
        run(100, publisher, reader)
        #expect(publisher.published.values.count { (try? $0.get()) != nil } == 3)
        #expect(link.value == 1 << 30, "no payload was added")
        expectSame([owner, other].map { cluster.broker($0).counters.messagesShed > 0 }, [true, false])
        link.value = 0
        run(100, reader)
        #expect(reader.received["a"]?.map(\.offset) == [1, 2, 3])
        let group = GroupID(partition: PartitionID(0))
        #expect(cluster.log(other, group).count == cluster.log(owner, group).count)
    }

    @Test("a full link delays a short page of history, leaves a long one to the bulk lane, and fails neither")
    func historyWaits() throws {
        let client = MiniClient(cluster, on: other)
        for _ in 1...3 { client.publish("a", text) }
        run(100, client)
        let link = fillLink(from: owner, to: other)
        let short = client.history("a", limit: 1)
        let long = client.history("a", limit: 3)
        run(100, client)
        #expect(Array(client.histories.keys) == [long])
        link.value = 0
        run(100, client)
        #expect(try client.histories[short]?.get().publications.count == 1)
        #expect(try client.histories[long]?.get().publications.count == 3)
    }

    @Test("a full in-flight budget refuses publishes, and takes the node out of service only if nobody answers")
    func fullBudget() {
        let publisher = MiniClient(cluster, on: other)
        let broker = cluster.broker(other)
        var sent = 0
        cluster.isLost = { _, _, message in
            guard case .publish(let stream) = message else { return false }
            sent += stream.commands.count
            return true
        }
        for _ in 1...50 { publisher.publish("a", text) }
        run(1000, publisher)
        #expect(publisher.published.values.count { $0 == .failure(.busy) } == 10)
        #expect(broker.hub.isBackedUp)
        #expect(broker.status().readiness == .ready)
        run(11_000, publisher)
        #expect(broker.status().readiness == .stuck)
        #expect(sent < 60, "each retry has only the first commands")
        cluster.isLost = { _, _, _ in false }
        run(3000, publisher)
        #expect(!broker.hub.isBackedUp)
        #expect(broker.status().readiness == .ready)
    }

    @Test("stored publishes continue while messages for subscribers fill all links")
    func floodedLinks() {
        let flood = cluster.broker(1).settings.link.publications
        for from in 1...3 { for to in 1...3 where to != from { fillLink(from: from, to: to).value = flood } }
        let publisher = MiniClient(cluster, on: other)
        for _ in 1...5 { publisher.publish("a", text) }
        run(200, publisher)
        #expect(publisher.published.values.count { (try? $0.get()) != nil } == 5)
    }

    @Test("best-effort publishes cross a saturated link in order, one window per round trip")
    func bestEffortTrickles() {
        let publisher = MiniClient(cluster, on: other)
        let reader = MiniClient(cluster, on: owner)
        reader.subscribe("be:a")
        run(50, reader)
        fillLink(from: other, to: owner).value = cluster.broker(other).settings.link.publications
        cluster.isLost = { _, _, message in if case .noted = message { true } else { false } }
        let texts = (1...6).map { "\($0)\(text)" }
        for text in texts { publisher.publish("be:a", text) }
        run(200, reader)
        #expect(reader.received["be:a"]?.count == 2, "the second window waits for the receipt of the first")
        cluster.heal()
        run(2500, reader)
        #expect(reader.received["be:a"]?.map(\.text) == texts)
        #expect(cluster.broker(other).hub.inFlight.total == InFlight.Amount())
    }

    @Test("a publish that has timed out in front of a full link is no longer in flight")
    func timedOut() {
        let publisher = MiniClient(cluster, on: other)
        _ = fillLink(from: other, to: owner)
        let command = publisher.publishCounted("be:a", text)
        run(3000, publisher)
        #expect(publisher.counted[command] == nil, "it waits as long as any other request")
        run(8000, publisher)
        #expect(publisher.counted[command] == .failure(.timeout))
        #expect(cluster.broker(other).hub.inFlight.total.bytes == 0)
    }

    @Test("publishes of Redis clients wait rather than being refused")
    func redisClients() {
        let publisher = MiniClient(cluster, on: other)
        let commands = (1...50).map { _ in publisher.publishCounted("a", text) }
        run(200, publisher)
        #expect(commands.allSatisfy { publisher.counted[$0] == .success(0) })
    }

    @Test("a script's messages all arrive, even if they are more than may be in flight")
    func scriptMessages() {
        let client = MiniClient(cluster, on: other)
        let script = String(repeating: "redis.call('publish','a',ARGV[1]);", count: 50)
        client.execute("EVAL \(script) 0 \(text)")
        run(500, client)
        let newest = client.history("a", limit: 1, reverse: true)
        run(100, client)
        #expect((try? client.histories[newest]?.get())?.publications.map(\.offset) == [50])
    }

    @Test("a large reply to a write stays with the owner while the link is full")
    func largeReply() throws {
        let keyOwner = try #require(cluster.keyOwner())
        let client = MiniClient(cluster, on: keyOwner % 3 + 1)
        client.execute("SET k \(text)\(text)")
        run(100, client)
        let link = fillLink(from: keyOwner, to: keyOwner % 3 + 1)
        let command = client.execute("GETDEL k")
        run(300, client)
        #expect(client.reply(command) == "no answer")
        link.value = 0
        run(300, client)
        #expect(client.reply(command) == "$20000\r\n\(text)\(text)\r\n")
    }

    @Test("a large reply to a blocked command counts against the link's limits")
    func largeServedReply() throws {
        let keyOwner = try #require(cluster.keyOwner())
        let waiter = MiniClient(cluster, on: keyOwner % 3 + 1)
        let pusher = MiniClient(cluster, on: keyOwner)
        waiter.execute("BLPOP list 0", waits: true)
        run(100, waiter)
        fillLink(from: keyOwner, to: waiter.number).value = 0
        var counted = 0
        cluster.onTurn = { _, output in
            output.peers.forEachBatch { batch in
                for case .keyServed in batch.messages { counted += batch.countedBytes }
            }
        }
        pusher.execute("RPUSH list \(text)")
        run(100, waiter)
        let reply = Array("*2\r\n$4\r\nlist\r\n$10000\r\n\(text)\r\n".utf8)
        #expect(waiter.served.values.compactMap { $0 } == [reply])
        #expect(counted == reply.count)
    }

    @Test("best-effort publishes are answered late while the node is backed up")
    func bestEffortIsPaced() {
        let publisher = MiniClient(cluster, on: other)
        _ = fillLink(from: other, to: owner)
        for _ in 1...20 { publisher.publish("be:a", text) }
        run(20, publisher)
        let last = publisher.publish("be:a", text)
        run(50, publisher)
        #expect(publisher.published[last] == nil)
        run(300, publisher)
        #expect((try? publisher.published[last]?.get()) != nil)
    }

    @Test("what frees space is accepted when all disks are full")
    func fullDisks() {
        let client = MiniClient(cluster, on: other)
        client.publish("a", "kept")
        client.execute("SET k v")
        run(100, client)
        for number in 1...3 { cluster.broker(number).onDisk(.full) }
        run(2000, client)
        let publish = client.publish("a", "more")
        let operations = [RoomOperation.clear(RoomName("a")), .cancel(RoomName("a"), id: [1])].map {
            client.perform($0)
        }
        let commands = ["SET k w", "DEL k", "FLUSHALL"].map { client.execute($0) }
        run(200, client)
        #expect(client.published[publish] == .failure(.diskFull))
        #expect(operations.map { client.published[$0] } == [.success(.removed(1)), .success(.removed(0))])
        #expect(commands.map(client.reply) == ["diskFull", ":1\r\n", "+OK\r\n"])
    }

    @Test("any shard may use the whole in-flight budget, and the others see it")
    func sharedBudget() {
        var first = InFlight(limit: InFlight.Amount(commands: 100, bytes: 1000))
        first.share(commands: Count(), bytes: Count())
        var second = first
        first.replace(InFlight.Amount(), with: InFlight.Amount(commands: 99))
        first.exchange()
        second.exchange()
        #expect(!second.isFull)
        second.replace(InFlight.Amount(), with: InFlight.Amount(commands: 1))
        #expect(second.isFull)
        first.replace(InFlight.Amount(), with: InFlight.Amount(bytes: 64 << 10))
        second.exchange()
        expectSame(second.total, InFlight.Amount(commands: 100, bytes: 64 << 10))
    }

    @Test("no two shards of a node give a blocked command the same ticket")
    func tickets() throws {
        var settings = cluster.broker(1).settings
        settings.hub.map = PartitionMap(partitions: 1, shards: 256)
        let tickets = try [0, 64, 128, 255].flatMap { shard in
            settings.hub.shard = shard
            let broker = try Broker(settings: settings, restored: [], now: .zero, wall: 0)
            return (0..<5).map { _ in broker.nextTicket() }
        }
        #expect(Set(tickets).count == tickets.count)
    }

    @Test("a set of shards holds each of 256")
    func shardSet() {
        var set = ShardSet()
        for shard in [255, 64, 0, 63, 128] { set.insert(shard) }
        set.remove(0)
        #expect(Array(set) == [63, 64, 128, 255])
    }
}
