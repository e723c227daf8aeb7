import Primitives
import Testing

@testable import Sessions

@Suite struct EdgeCrowdTests {
    /// Five clients whose subscribes wait for the replies to their connect commands.
    private func crowd(at node: SessionTests.Node) -> [EdgePeer] {
        let peers = (0..<5).map { _ in EdgePeer(node, "GET /connection/websocket") }
        for peer in peers {
            peer.say("{'id':1,'connect':{'token':'ann'}}\n{'id':2,'subscribe':{'channel':'a'}}", settles: false)
        }
        return peers
    }

    @Test("the commands of a crowd that has waited for the same owner are handled over several ticks")
    func resumes() {
        let node = SessionTests.Node.quiet { $0.broadcastRoom = "all" }
        let peers = crowd(at: node)
        var subscribes = 0
        node.broker.onSubscribe = { [loop = node.loop] in
            subscribes += 1
            loop.now = loop.now + .milliseconds(15)
        }
        node.settle()
        #expect(subscribes == 2)
        node.run(seconds: 1)
        #expect(subscribes == 5)
        for peer in peers { peer.gets("'id':2,'subscribe'") }
    }

    @Test("subscribes that have waited for seconds behind such a crowd are busy")
    func tooLate() {
        let node = SessionTests.Node.quiet { $0.broadcastRoom = "all" }
        let peers = crowd(at: node)
        node.broker.onSubscribe = { [loop = node.loop] in loop.now = loop.now + .milliseconds(1100) }
        node.settle()
        node.run(seconds: 1)
        for peer in peers[..<2] { peer.gets("'id':2,'subscribe'") }
        for peer in peers[2...] { peer.gets("'id':2,'error':{'code':111") }
    }
}
