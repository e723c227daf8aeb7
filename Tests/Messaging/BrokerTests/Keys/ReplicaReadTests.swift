import Broker
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Testing

/// Sendable, because a `MiniCluster` has one thread.
private final class Deliveries: BoundedCount, @unchecked Sendable {
    private(set) var value = 0

    func add(_ delta: Int) { value += delta }
    func increment(upTo limit: Int) -> Bool { preconditionFailure("deliveries have no limit") }
}

@Suite struct ReplicaReadTests {
    private let cluster: MiniCluster
    private let owner: Int
    private let node: Int
    private let reader: MiniClient
    private let writer: MiniClient

    init() throws {
        cluster = try MiniCluster.three {
            $0.replicaReadLag = .milliseconds(100)
            $0.nodeDeliveries = Deliveries()
        }
        owner = try #require(cluster.keyOwner())
        node = cluster.others(than: owner).0
        reader = MiniClient(cluster, on: node)
        writer = MiniClient(cluster, on: owner)
    }

    private var localReads: UInt64 { cluster.broker(node).status().counters.replicaReads }

    private func wait(_ client: MiniClient, _ command: UInt64, milliseconds: Int = 0) -> String {
        cluster.settle()
        cluster.run(milliseconds: milliseconds)
        MiniClient.deliver(cluster, [reader, writer])
        return client.reply(command)
    }

    private func read(_ line: String = "GET k", milliseconds: Int = 0) -> String {
        wait(reader, reader.readNearby(line), milliseconds: milliseconds)
    }

    private func write(_ line: String, by client: MiniClient) {
        _ = wait(client, client.execute(line), milliseconds: 20)
    }

    private func stopReplication() {
        cluster.isLost = { [node] _, to, message in
            if case .raft = message { to == NodeID(UInt64(node)) } else { false }
        }
    }

    @Test func `a current replica answers without asking the owner`() {
        write("SET k 1", by: writer)
        #expect(read() == "$1\r\n1\r\n")
        cluster.isLost = { _, _, _ in true }
        #expect(read() == "$1\r\n1\r\n")
        #expect(localReads == 2)
    }

    @Test(arguments: [true, false])
    func `a node never falls behind what the owner has told it`(isOwnWrite: Bool) {
        #expect(read() == "$-1\r\n")
        stopReplication()
        write("SET k 1", by: isOwnWrite ? reader : writer)
        if !isOwnWrite { #expect(wait(reader, reader.execute("GET k", isReadOnly: true)) == "$1\r\n1\r\n") }
        #expect(read(milliseconds: 150) == "$1\r\n1\r\n")
        #expect(localReads == 1)
    }

    @Test(arguments: ["message", "pattern message", "subscription", "pattern"])
    func `a read shows the writes before whatever a subscriber on its node has seen`(seen: String) {
        let subscriber = MiniClient(cluster, on: node)
        func subscribe() {
            if seen.hasPrefix("pattern") { subscriber.subscribePattern("*") } else { subscriber.subscribe("a") }
        }
        if seen.hasSuffix("message") { subscribe() }
        cluster.run(milliseconds: 200)
        #expect(read() == "$-1\r\n")
        cluster.isLost = { [node, cluster] _, to, message in
            guard case .raft(let group, _) = message, to == NodeID(UInt64(node)) else { return false }
            return group.partition?.rawValue == UInt32(cluster.broker(node).settings.partitions)
        }
        write("SET k 1", by: writer)
        #expect(read() == "$-1\r\n")
        if seen.hasSuffix("message") { writer.publish("a", "1") } else { subscribe() }
        cluster.run(milliseconds: 20)
        #expect(read(milliseconds: 150) == "$1\r\n1\r\n")
    }

    @Test func `a read shows the writes before a message that another shard has delivered`() {
        #expect(read() == "$-1\r\n")
        stopReplication()
        write("SET k 1", by: writer)
        cluster.broker(node).settings.nodeDeliveries?.add(1)
        #expect(read(milliseconds: 150) == "$1\r\n1\r\n")
    }

    @Test func `a replica that is further behind than the lag asks the owner`() {
        #expect(read() == "$-1\r\n")
        stopReplication()
        write("SET k 1", by: writer)
        #expect(read() == "$-1\r\n")
        cluster.run(milliseconds: 100)
        #expect(read(milliseconds: 150) == "$1\r\n1\r\n")
    }

    @Test func `a replica shows no expired key, although it has not heard of the expiry`() {
        write("SET k 1 PX 60", by: writer)
        #expect(read() == "$1\r\n1\r\n")
        stopReplication()
        cluster.run(milliseconds: 60)
        #expect(read(milliseconds: 20) == "$-1\r\n")
        #expect(localReads == 1)
    }
}
