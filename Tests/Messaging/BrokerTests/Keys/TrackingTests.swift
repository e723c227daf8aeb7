import Broker
import Hubs
import Keys
import Primitives
import TestKit
import Testing

/// The changes that nodes report to their clients, which cache keys.
@Suite(.ownThread(nice: 5))
struct TrackingTests {
    /// Clients of all nodes; those of `trackers` cache keys.
    private static func start(
        trackers: [Int] = [1, 2, 3],
        _ adjust: (inout BrokerSettings) -> Void = { _ in }
    ) throws -> (MiniCluster, [MiniClient]) {
        let (cluster, clients) = try ChannelTests.start {
            $0.keyPartitions = 1
            adjust(&$0)
        }
        cluster.run(milliseconds: 3000)
        for number in trackers { cluster.broker(number).trackKeys(true) }
        cluster.settle()
        return (cluster, clients)
    }

    /// What a client's node has reported since the last call: the names of keys, or `*` for all.
    private static func take(_ client: MiniClient) -> [String] {
        defer { client.changes = [] }
        return client.changes.flatMap { changes, _ in
            changes.isEverything ? ["*"] : changes.keys.map { String(decoding: $0, as: UTF8.self) }
        }
    }

    private static func partition(_ cluster: MiniCluster) -> PartitionID {
        PartitionID(UInt32(cluster.broker(1).settings.partitions))
    }

    @Test("A change through any node is reported to every node whose clients cache keys", arguments: [false, true])
    func everywhere(isEarly: Bool) throws {
        let (cluster, clients) = try TrackingTests.start(trackers: [1, 2]) { if isEarly { $0.keyAck = .owner } }
        MiniClient.deliver(cluster, clients)
        for client in clients { client.changes = [] }
        for writer in clients {
            let commands = [
                ("SET k 1", ["k"]), ("MSET a 1 b 2", ["a", "b"]), ("GET k", []), ("DEL a x", ["a"]),
                ("RENAME b c", ["b", "c"]), ("EVAL return(redis.call('incr','k')) 0", ["k"]), ("FLUSHALL", ["*"]),
            ]
            for (command, keys) in commands {
                writer.execute(command)
                cluster.run(milliseconds: 20)
                MiniClient.deliver(cluster, clients)
                #expect(clients.map { Set(TrackingTests.take($0)) } == [Set(keys), Set(keys), []], "\(command)")
            }
        }
        clients[2].execute("SET k 1 PX 30")
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, clients)
        #expect(clients.map(TrackingTests.take) == [["k", "k"], ["k", "k"], []], "it has expired, too")
    }

    @Test("The writer's own node learns who made a change before the reply arrives")
    func author() throws {
        let (cluster, clients) = try TrackingTests.start()
        for (index, writer) in clients.enumerated() {
            MiniClient.deliver(cluster, clients)
            for client in clients { client.changes = [] }
            let command = writer.execute("SET k \(index)")
            cluster.run(milliseconds: 20)
            MiniClient.deliver(cluster, clients)
            for (other, client) in clients.enumerated() {
                #expect(client.changes.count == 1)
                #expect(client.changes.first?.by?.command == (other == index ? command : nil))
            }
        }
        // If an entry has two batches, it is unknown which of them changed which key.
        for client in clients { client.changes = [] }
        clients[0].execute("SET k 1")
        clients[0].execute("SET l 1")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(clients.map(TrackingTests.take) == [["k", "l"], ["k", "l"], ["k", "l"]])
    }

    @Test("When the owner changes, clients drop everything, and the next owner reports what changes")
    func failover() throws {
        let (cluster, clients) = try TrackingTests.start()
        MiniClient.deliver(cluster, clients)
        let owner = try #require(cluster.keyOwner())
        let left = clients.filter { $0.number != owner }
        for client in left { client.changes = [] }
        cluster.kill(owner)
        cluster.settle()
        MiniClient.deliver(cluster, left)
        for client in left { #expect(TrackingTests.take(client).first == "*", "before there is another owner") }
        left[0].execute("SET k 1")
        cluster.run(milliseconds: 4000)
        MiniClient.deliver(cluster, left)
        for client in left { #expect(["*", "k"].contains(TrackingTests.take(client).last)) }
        left[1].execute("SET l 1")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, left)
        #expect(left.map(TrackingTests.take) == [["l"], ["l"]])
    }

    @Test("When the keys are handed over, or the link to their owner breaks, nothing is missed")
    func lostOwner() throws {
        let (cluster, clients) = try TrackingTests.start()
        let owner = try #require(cluster.keyOwner())
        MiniClient.deliver(cluster, clients)
        for client in clients { client.changes = [] }
        _ = clients[0].handOver()
        cluster.run(milliseconds: 3000)
        MiniClient.deliver(cluster, clients)
        let next = try #require(cluster.keyOwner())
        #expect(next != owner)
        for client in clients { #expect(TrackingTests.take(client).contains("*")) }

        let cut = [1, 2, 3].filter { $0 != next }[0]
        let third = [1, 2, 3].filter { $0 != next }[1]
        cluster.disconnect(cut, next)
        clients[third - 1].execute("SET k 1")
        cluster.run(milliseconds: 20)
        cluster.connect(cut, next)
        cluster.run(milliseconds: 3000)
        MiniClient.deliver(cluster, clients)
        #expect(TrackingTests.take(clients[cut - 1]).contains("*"))
        for client in clients { client.changes = [] }
        clients[third - 1].execute("SET l 1")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        for client in clients { #expect(TrackingTests.take(client) == ["l"]) }
    }

    @Test("The names of changed keys are bounded; beyond that, everything may have changed")
    func bounds() {
        var changes = KeyChanges()
        let name = [UInt8](repeating: 120, count: 1 << 20)
        for number: UInt8 in 0..<7 { changes.note(name + [number]) }
        changes.note(name + [6])
        #expect(changes.keys.count == 7)
        #expect(!changes.isEverything)
        changes.note(name)
        changes.note([1])
        #expect(changes == .everything)
        #expect(changes.keys.isEmpty)
    }

    @Test("The author of an entry is known if it has one batch, and nothing after it that changes keys")
    func onlyBatch() {
        enum Part {
            case batch(UInt64)
            case uses
            case housekeeping
            case expire
        }
        func sequence(_ parts: Part...) -> UInt64? {
            var writer = KeyEntryWriter(timestamp: 1, randomSeed: 2)
            for part in parts {
                switch part {
                case .batch(let number):
                    writer.batch(relay: RelayID(rawValue: 5), sequence: number, acknowledgedBelow: 1, [1, 2, 3])
                case .uses: writer.uses([(database: 0, key: Array("k".utf8)), (database: 3, key: [])])
                case .housekeeping: writer.housekeeping()
                case .expire: writer.expire()
                }
            }
            return KeyEntryWriter.onlyBatch(of: writer.bytes)?.sequence
        }
        #expect(sequence(.batch(300)) == 300)
        #expect(sequence(.uses, .housekeeping, .batch(7)) == 7)
        #expect(sequence(.batch(1), .batch(2)) == nil)
        #expect(sequence(.expire, .batch(7)) == 7)
        #expect(sequence(.batch(1), .expire) == nil)
        #expect(sequence(.expire) == nil)
        #expect(sequence() == nil)
    }

    @Test("Nothing is gathered or sent while nobody caches keys")
    func off() throws {
        let (cluster, clients) = try TrackingTests.start(trackers: [1])
        let partition = TrackingTests.partition(cluster)
        let owner = try #require(cluster.keyOwner())
        func gathers() -> [Int] {
            (1...3).filter { cluster.broker($0).keyPartition(partition)?.gathersChanges == true }
        }
        #expect(gathers() == [owner])
        cluster.broker(1).trackKeys(false)
        cluster.settle()
        MiniClient.deliver(cluster, clients)
        for client in clients { client.changes = [] }
        #expect(gathers() == [])
        clients[1].execute("SET k 1")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(clients.allSatisfy { $0.changes.isEmpty })
        // A former owner gathers nothing either.
        cluster.broker(1).trackKeys(true)
        cluster.settle()
        _ = clients[0].handOver()
        cluster.run(milliseconds: 3000)
        let next = try #require(cluster.keyOwner())
        #expect(gathers() == [next])
    }
}
