import Broker
import PeerProtocol
import Primitives
import TestKit
import Testing

/// A command has taken effect before the next one.
@Suite(.ownThread(nice: 5))
struct KeyOrderTests {
    @Test("a push in the same turn does not go to a blocked client that has left")
    func pushAfterCancel() throws {
        let scene = try KeyScene()
        for node in 1...3 {
            scene.clients[node - 1].execute("BLPOP jobs 0", waits: true)
            scene.cluster.settle()
            let ticket = try #require(scene.clients[node - 1].tickets.first)
            scene.cluster.broker(node).cancel(ticket: ticket, keyPartition: 0)
            #expect(scene.ask("RPUSH jobs job", at: node) == ":1\r\n" && scene.ask("LPOP jobs") == "$3\r\njob\r\n")
        }
    }

    @Test("the barrier of WAITAOF makes every replica sync its log, which an ordinary write does not")
    func syncBarrier() throws {
        let scene = try KeyScene()
        scene.cluster.run(milliseconds: 1000)
        for (command, syncs) in [("SET a 1", 0), (".sync", 3)] {
            scene.cluster.syncedNodes = []
            #expect(scene.ask(command) == "+OK\r\n")
            scene.cluster.run(milliseconds: 200)
            #expect(scene.cluster.syncedNodes.count == syncs)
        }
    }

    @Test("a script is answered when the room's owner has its message, or after a second", arguments: ["be:", "room"])
    func scriptMessage(prefix: String) throws {
        let scene = try KeyScene()
        let room = try #require((0..<99).map { "\(prefix)\($0)" }.first { scene.cluster.owner(of: $0) != scene.owner })
        let script = "EVAL redis.call('publish','\(room)','hello') 0"
        #expect(scene.ask(script) == "$-1\r\n")
        scene.cluster.isLost = { _, _, message in
            switch message {
            case .publish, .announce, .announceCounted: true
            default: false
            }
        }
        let reply = scene.send(script)
        #expect(scene.ask("INCR other") == ":1\r\n" && reply() == "no answer")
        scene.cluster.run(milliseconds: 1100)
        #expect(reply() == "$-1\r\n")
    }
}
