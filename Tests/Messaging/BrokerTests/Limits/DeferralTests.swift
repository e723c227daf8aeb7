import Broker
import PeerProtocol
import Primitives
import Raft
import TestKit
import Testing

@Suite(.ownThread(nice: 5))
struct DeferralTests {
    @Test("a write of keys takes one append and one reply, and all replicas have applied it two ticks later")
    func messages() throws {
        let scene = try KeyScene()
        // The first entry goes to both followers, which would answer in the same turn here.
        scene.cluster.hold(scene.followers[0])
        _ = scene.ask("INCR key")
        scene.cluster.release()
        _ = scene.takeMessages()
        for number in 2...10 { #expect(scene.ask("INCR key") == ":\(number)\r\n") }
        #expect(scene.takeMessages().count == 2 * 9)
        scene.cluster.run(milliseconds: 20)
        #expect(Set((1...3).map { scene.cluster.broker($0).raftNode(scene.group)?.appliedIndex }).count == 1)
    }

    @Test(
        "followers of a busy partition of rooms learn of a commit with the next entry, or ten ticks later",
        arguments: [10, 60]
    )
    func busyRooms(interval: Int) throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 1)
        cluster.run(milliseconds: 1000)
        let client = MiniClient(cluster, on: 1)
        let group = GroupID(partition: PartitionID(0))
        var emptyAppends = 0
        cluster.change = { _, message in
            guard case .raft(group, let raft) = message, case .append(let request) = raft.body else { return }
            if request.entries.isEmpty { emptyAppends += 1 }
        }
        for _ in 0..<20 {
            client.publish("a", "x")
            cluster.settle()
            cluster.run(milliseconds: interval)
        }
        let whileBusy = emptyAppends
        cluster.run(milliseconds: 110 - interval)
        #expect(whileBusy < 20)
        #expect(emptyAppends == whileBusy + 2)
        #expect(Set((1...3).map { cluster.broker($0).raftNode(group)?.appliedIndex }).count == 1)
    }

    @Test("a follower applies small entries sixteen at a time, and a large one as soon as it is committed")
    func applying() throws {
        let scene = try KeyScene()
        func applyLags() -> [LogIndex] {
            scene.followers.compactMap { scene.cluster.broker($0).raftNode(scene.group) }
                .map { $0.commitIndex - $0.appliedIndex }
        }
        var longest: LogIndex = 0
        for _ in 0..<40 {
            _ = scene.ask("INCR key")
            longest = max(longest, applyLags().max() ?? 0)
        }
        #expect(longest == 15)
        _ = (scene.ask("SET large " + String(repeating: "x", count: 600)), scene.ask("INCR key"))
        #expect(applyLags() == [0, 0])
    }

    @Test("a new entry is sent and written before a long one is applied, but no entry gives way twice")
    func writesFirst() throws {
        let scene = try KeyScene()
        let (owner, client) = (scene.cluster.broker(scene.owner), scene.clients[scene.owner - 1])
        func applyLag() -> LogIndex? { owner.raftNode(scene.group).map { $0.commitIndex - $0.appliedIndex } }
        let long = client.execute("SET key " + String(repeating: "x", count: 3000), isReadOnly: false)
        scene.cluster.settle(times: 1)
        let next = client.execute("STRLEN key", isReadOnly: false)
        for _ in 0..<10 where !owner.hasPostponed { scene.cluster.settle(times: 1) }
        #expect(owner.hasPostponed)
        #expect(applyLag() == 1)
        #expect(owner.raftNode(scene.group).map { $0.stableIndex - $0.commitIndex } == 1)
        scene.cluster.settle(times: 1)
        #expect(!owner.hasPostponed)
        #expect(applyLag() == 0)
        scene.cluster.settle()
        MiniClient.deliver(scene.cluster, scene.clients)
        #expect([client.reply(long), client.reply(next)] == ["+OK\r\n", ":3000\r\n"])
    }

    @Test("the follower that gets entries at once may fall silent, which delays a write until the next tick")
    func silentFollower() throws {
        for silent in 0...1 {
            let scene = try KeyScene()
            _ = scene.ask("INCR key")
            scene.cluster.hold(scene.followers[silent])
            let reply = scene.send("INCR key")
            scene.cluster.run(milliseconds: 10)
            #expect(reply() == ":2\r\n")
            #expect(scene.ask("INCR key") == ":3\r\n")
        }
    }

    @Test("the follower with more entries takes over at once, whatever its rank", arguments: 0...1)
    func failover(behind: Int) throws {
        let scene = try KeyScene()
        scene.cluster.cut = [[NodeID(UInt64(scene.owner)), NodeID(UInt64(scene.followers[behind]))]]
        _ = scene.ask("INCR key")
        scene.isolateOwner()
        #expect(scene.awaitNewOwner() <= 20, "the second rank would wait for 60 ms")
        #expect(scene.ask("INCR key", at: scene.followers[behind]) == ":2\r\n")
    }
}
