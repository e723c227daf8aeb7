import Broker
import OwnThread
import Primitives
import Raft
import Testing

@Suite(.ownThread(nice: 5))
struct DeferralTests {
    @Test("a write of keys takes one append and one reply, and all replicas have it after the next tick")
    func messages() throws {
        let scene = try KeyScene()
        // The first entry goes to both followers, which would answer in the same turn here.
        scene.cluster.hold(scene.followers[0])
        _ = scene.ask("INCR key")
        scene.cluster.release()
        _ = scene.takeMessages()
        for number in 2...10 { #expect(scene.ask("INCR key") == ":\(number)\r\n") }
        #expect(scene.takeMessages().count == 2 * 9)
        scene.cluster.run(milliseconds: 10)
        #expect(Set((1...3).map { scene.cluster.broker($0).raftNode(scene.group)?.appliedIndex }).count == 1)
    }

    @Test("the follower that gets entries at once may fall silent, which delays a write until the next tick")
    func silentFollower() throws {
        for silent in 0...1 {
            let scene = try KeyScene()
            _ = scene.ask("INCR key")
            scene.cluster.hold(scene.followers[silent])
            let reply = scene.send("INCR key")
            scene.cluster.run(milliseconds: 10)
            #expect(reply() == ":2\r\n" && scene.ask("INCR key") == ":3\r\n")
        }
    }

    @Test("the follower with more entries takes over at once, whatever its rank", arguments: 0...1)
    func failover(behind: Int) throws {
        let scene = try KeyScene()
        scene.cluster.cut = [[NodeID(UInt64(scene.owner)), NodeID(UInt64(scene.followers[behind]))]]
        _ = scene.ask("INCR key")
        scene.isolateOwner()
        #expect(scene.awaitNewOwner() == 10)
        #expect(scene.ask("INCR key", at: scene.followers[behind]) == ":2\r\n")
    }
}
