import Broker
import Keys
import PeerProtocol
import Primitives
import Raft
import TestKit
import Testing

/// Three nodes with one partition of keys, and the messages of its Raft group.
final class KeyScene {
    let cluster: MiniCluster
    let clients: [MiniClient]
    let group: GroupID
    let owner: Int
    var followers: [Int] { (1...3).filter { $0 != owner } }
    private var messages: [RaftMessage] = []

    init(level: UInt16 = FeatureLevel.oldestServed, _ adjust: @escaping (inout BrokerSettings) -> Void = { _ in })
        throws
    {
        (cluster, clients) = try ChannelTests.start {
            $0.keyPartitions = 1
            adjust(&$0)
        }
        cluster.announceLevels([1: level, 2: level, 3: level])
        cluster.run(milliseconds: 3000)
        group = GroupID(partition: PartitionID(UInt32(cluster.broker(1).settings.partitions)))
        owner = try #require(cluster.keyOwner())
        _ = cluster.writeDirectly(owner)
        cluster.change = { [unowned self] _, message in
            if case .raft(group, let raft) = message { messages.append(raft) }
        }
    }

    /// Returns the messages since the last call.
    func takeMessages() -> [RaftMessage] {
        defer { messages = [] }
        return messages
    }

    /// Runs a command at a node, without any time passing.
    func ask(_ line: String, at node: Int? = nil, isReadOnly: Bool = false) -> String {
        let command = send(line, at: node, isReadOnly: isReadOnly)
        return command()
    }

    /// Returns a function that says what the reply is so far.
    @discardableResult
    func send(_ line: String, at node: Int? = nil, isReadOnly: Bool = false) -> () -> String {
        let client = clients[(node ?? owner) - 1]
        let command = client.execute(line, isReadOnly: isReadOnly)
        cluster.settle()
        return { [self] in
            MiniClient.deliver(cluster, clients)
            return client.reply(command)
        }
    }

    /// True if the first owner answers a read within the call.
    var readsAtOnce: Bool { cluster.broker(owner).read(keyPartition: 0, batch: KeyTests.batch("GET key")) != nil }

    var hasNewOwner: Bool { followers.contains { cluster.broker($0).raftNode(group)?.role == .leader } }

    /// The followers lose their links to the owner, which notices nothing.
    func isolateOwner() {
        let own = NodeID(UInt64(owner))
        for follower in followers {
            cluster.cut.formUnion([[own, NodeID(UInt64(follower))], [NodeID(UInt64(follower)), own]])
            cluster.broker(follower).onPeerDown(own)
        }
    }

    /// Returns the milliseconds until a follower leads.
    func awaitNewOwner(meanwhile check: () -> Void = {}) -> Int {
        var time = 0
        while !hasNewOwner, time < 5000 {
            cluster.run(milliseconds: 10)
            time += 10
            check()
        }
        return time
    }
}

@Suite(.ownThread(nice: 5))
struct LeaseTests {
    @Test("after one quorum round, the owner answers reads from all nodes under its lease")
    func leased() throws {
        let scene = try KeyScene()
        #expect(scene.ask("SET key 1") == "+OK\r\n" && !scene.readsAtOnce)
        #expect(scene.ask("GET key", isReadOnly: true) == "$1\r\n1\r\n")
        _ = scene.takeMessages()
        #expect(scene.readsAtOnce)
        for node in 1...3 { #expect(scene.ask("GET key", at: node, isReadOnly: true) == "$1\r\n1\r\n") }
        #expect(scene.takeMessages().isEmpty)
    }

    @Test("a lease is renewed while somebody reads, and ends when nobody does")
    func renewal() throws {
        let scene = try KeyScene()
        _ = scene.ask("GET key", isReadOnly: true)
        for _ in 0..<20 {
            scene.cluster.run(milliseconds: 10)
            #expect(scene.readsAtOnce)
            scene.cluster.settle()
        }
        _ = scene.takeMessages()
        scene.cluster.run(milliseconds: 20)
        #expect(!scene.readsAtOnce)
        scene.cluster.run(milliseconds: 500)
        #expect(scene.takeMessages().allSatisfy { if case .heartbeat(_, 1...) = $0.body { false } else { true } })
    }

    @Test("nobody is elected before the lease has ended, although the links to the owner are reset", arguments: 0...2)
    func promises(restarts: Int) throws {
        let scene = try KeyScene { $0.leasePromise = .milliseconds(400) }
        _ = scene.ask("GET key", isReadOnly: true)
        scene.isolateOwner()
        for node in scene.followers.prefix(restarts) { try scene.cluster.revive(node, scene.cluster.disk(node)) }
        scene.isolateOwner()
        var leased = 0
        let time = scene.awaitNewOwner {
            if scene.readsAtOnce { leased += 10 }
            #expect(!(scene.readsAtOnce && scene.hasNewOwner))
        }
        #expect(leased == 350 && time >= 400 && time < 5000)
    }

    @Test("the promise of one follower is enough, whether it is the candidate or its voter", arguments: 0...1)
    func onePromise(of follower: Int) throws {
        let scene = try KeyScene { $0.leasePromise = .milliseconds(400) }
        scene.cluster.cut = [[NodeID(UInt64(scene.owner)), NodeID(UInt64(scene.followers[1 - follower]))]]
        _ = scene.ask("GET key", isReadOnly: true)
        #expect(scene.readsAtOnce)
        scene.isolateOwner()
        #expect((400...420).contains(scene.awaitNewOwner()))
    }

    @Test("a failover waits for nothing if nobody has read")
    func noReads() throws {
        let scene = try KeyScene { $0.leasePromise = .milliseconds(400) }
        _ = scene.ask("SET key 1")
        scene.isolateOwner()
        #expect(scene.awaitNewOwner() == 10)
    }

    @Test("an owner that was paused has no lease, before it has noticed anything else")
    func paused() throws {
        let scene = try KeyScene()
        _ = scene.ask("GET key", isReadOnly: true)
        let owner = scene.cluster.broker(scene.owner)
        scene.cluster.pause(scene.owner)
        scene.cluster.run(milliseconds: 100)
        #expect(scene.ask("SET key new", at: scene.followers[0]) == "+OK\r\n")
        #expect(owner.read(keyPartition: 0, batch: KeyTests.batch("GET key")) == nil)
    }
}
