import Broker
import Keys
import PeerProtocol
import Primitives
import TestKit
import Testing

@Suite(.ownThread(nice: 5))
struct FollowerShortcutTests {
    private static let script = "EVAL return(redis.call('incr',KEYS[1])) 1 n"
    private let cluster: MiniCluster
    private let clients: [MiniClient]
    private let partition: PartitionID

    init() throws {
        (cluster, clients) = try KeyTests.start()
        partition = PartitionID(UInt32(cluster.broker(1).settings.partitions))
    }

    private func reachLevelSeven() {
        cluster.announceLevels([1: 7, 2: 7, 3: 7])
        cluster.run(milliseconds: 3000)
    }

    private func runScripts(_ count: Int) {
        for _ in 0..<count {
            clients[0].execute(Self.script)
            cluster.run(milliseconds: 3)
        }
    }

    private var shortcuts: UInt64 { (1...3).reduce(0) { $0 + cluster.broker($1).counters.keyShortcuts } }
    private var agree: Bool {
        Set((1...3).map { cluster.broker($0).keyPartition(partition)?.encodeSnapshot() }).count == 1
    }

    @Test("followers skip scripts once all members know how, and have the owner's state either way")
    func levels() {
        runScripts(40)
        cluster.run(milliseconds: 1000)
        #expect(shortcuts == 0 && agree)
        reachLevelSeven()
        runScripts(40)
        cluster.run(milliseconds: 1000)
        #expect(shortcuts >= 60 && agree, "\(shortcuts)")
    }

    @Test("a follower that gets no more runs catches up by itself")
    func lostRuns() {
        reachLevelSeven()
        runScripts(20)
        cluster.isLost = { _, _, message in if case .keyShortcuts = message { true } else { false } }
        runScripts(20)
        cluster.run(milliseconds: 1000)
        #expect(agree)
    }

    @Test("a new owner gives the original reply to a script that it has skipped")
    func failover() throws {
        reachLevelSeven()
        runScripts(5)
        let owner = try #require(cluster.keyOwner())
        let client = clients[owner % 3]
        cluster.run(milliseconds: 100)
        let before = shortcuts
        cluster.isLost = { _, _, message in if case .keyResults = message { true } else { false } }
        let command = client.execute(Self.script)
        cluster.run(milliseconds: 150)
        #expect(shortcuts == before + 2)
        cluster.kill(owner)
        cluster.isLost = { _, _, _ in false }
        cluster.run(milliseconds: 3000)
        MiniClient.deliver(cluster, [client])
        #expect(client.reply(command) == ":6\r\n")
    }
}
