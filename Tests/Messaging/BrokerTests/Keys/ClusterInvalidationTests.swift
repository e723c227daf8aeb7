import Broker
import Keys
import Primitives
import Raft
import TestKit
import Testing

@Suite(.ownThread(nice: 5))
struct ClusterInvalidationTests {
    private let cluster: MiniCluster
    /// With this id, the user is in the first key partition and the profile in the second.
    private let id: Int

    /// Node 3 has no categories in its file.
    init() throws {
        let rules = InvalidationRules(dependencies: ["user:{id}"], rooms: ["users:{id}", "be:{id}"])
        let category = KeyCategory(
            name: "p",
            prefix: Array("profile:".utf8),
            timeToLive: 0,
            maxTimeToLive: 0,
            spread: 0,
            rules: rules
        )
        cluster = try MiniCluster {
            $0.keyPartitions = 2
            if $0.node != NodeID(3) { $0.keyCategories = KeyCategories([category]) }
        }
        func home(_ key: String) -> Int { KeyShare.partition(ofSlot: HashSlot.slot(of: Array(key.utf8)), 2) }
        let ids = (0..<10_000).lazy.filter { home("user:\($0)") < home("profile:\($0)") }
        id = try #require(ids.first)
        cluster.run(milliseconds: 6000)
    }

    @discardableResult
    private func profile(_ command: String, at node: Int = 1) -> String {
        let client = MiniClient(cluster, on: node)
        let request = client.execute("\(command) profile:\(id)", keyPartition: 1)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [client])
        return client.reply(request)
    }

    @Test("rules apply even at a node whose file lacks them")
    func agreedRules() {
        for room in ["users", "be", nil] {
            profile("INCR")
            let client = MiniClient(cluster, on: 3)
            if let room { client.publish("\(room):\(id)", "1") } else { client.execute("INCR user:\(id)") }
            cluster.run(milliseconds: 50)
            #expect(profile("EXISTS") == ":0\r\n")
        }
        #expect(Set((1...3).map { cluster.broker($0).keyPartition(PartitionID(5))?.digest }).count == 1)
    }

    @Test(
        "an invalidation survives the death of its owner at any step",
        arguments: [true, false],
        Effort.of([2, 4, 6], thorough: Array(1...8))
    )
    func failover(byRoom: Bool, steps: Int) throws {
        #expect(profile("INCR") == ":1\r\n")
        let owner = try #require(byRoom ? cluster.owner(of: "users:\(id)") : cluster.keyOwner())
        let client = MiniClient(cluster, on: owner % 3 + 1)
        if byRoom { client.publish("users:\(id)", "1") } else { client.execute("INCR user:\(id)") }
        cluster.settle(times: steps)
        cluster.kill(owner)
        cluster.run(milliseconds: 4000)
        #expect(profile("EXISTS", at: owner % 3 + 1) == ":0\r\n")
    }

    @Test("a write's reply waits a second for its invalidation, which is shown as pending until it is done")
    func pending() {
        profile("INCR")
        cluster.isLost = { _, _, message in
            guard case .raft(GroupID(partition: PartitionID(5)), let raft) = message else { return false }
            return if case .append = raft.body { true } else { false }
        }
        let client = MiniClient(cluster, on: 1)
        let command = client.execute("INCR user:\(id)")
        func state(after milliseconds: Int) -> [String] {
            cluster.run(milliseconds: milliseconds)
            MiniClient.deliver(cluster, [client])
            let isPending = (1...3).contains { cluster.broker($0).status().keys.pendingInvalidations > 0 }
            return [client.reply(command), isPending ? "pending" : "done"]
        }
        expectSame(state(after: 900), ["no answer", "pending"])
        expectSame(state(after: 200), [":1\r\n", "pending"])
        // The request times out, and has to be repeated.
        expectSame(state(after: 10_000), [":1\r\n", "pending"])
        cluster.heal()
        expectSame(state(after: 2000), [":1\r\n", "done"])
        expectSame(profile("EXISTS"), ":0\r\n")
    }

    @Test("a failover does not repeat a completed invalidation")
    func completed() throws {
        MiniClient(cluster, on: 1).publish("users:\(id)", "1")
        cluster.run(milliseconds: 200)
        profile("INCR")
        let owner = try #require(cluster.owner(of: "users:\(id)"))
        cluster.kill(owner)
        cluster.run(milliseconds: 4000)
        #expect(profile("EXISTS", at: owner % 3 + 1) == ":1\r\n")
    }
}
