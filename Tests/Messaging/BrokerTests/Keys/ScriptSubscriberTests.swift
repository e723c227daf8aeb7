import Hubs
import Keys
import Primitives
import TestKit
import Testing

@testable import Broker

/// What PUBLISH returns in a script.
@Suite(.ownThread(nice: 5))
struct ScriptSubscriberTests {
    private func count(_ channel: String, in scene: KeyScene, at node: Int? = nil) -> String {
        let reply = scene.send("EVAL return\tredis.call('publish',ARGV[1],'x') 0 \(channel)", at: node)
        scene.cluster.run(milliseconds: 100)
        return String(reply().prefix { !$0.isNewline })
    }

    @Test("a script sees a subscription of any node within a second, and its end too")
    func subscription() throws {
        let scene = try KeyScene()
        #expect(count("news", in: scene) == ":0")
        for client in scene.clients.prefix(2) { client.subscribe("news") }
        #expect(scene.clients[2].subscribePattern("sport:*"))
        scene.cluster.run(milliseconds: 500)
        #expect(["news", "sport:1", "other"].map { count($0, in: scene) } == [":2", ":1", ":0"])
        scene.clients[0].unsubscribe("news")
        scene.clients[1].close()
        scene.cluster.broker(3).hub.unsubscribePattern(Glob(Array("sport:*".utf8)))
        scene.cluster.run(milliseconds: 500)
        #expect(["news", "sport:1"].map { count($0, in: scene) } == [":0", ":0"])
    }

    @Test("the subscribers of a dead owner end with its lease, and those of the other nodes stay")
    func failover() throws {
        let scene = try KeyScene()
        let survivor = scene.followers[0]
        scene.clients[scene.owner - 1].subscribe("gone")
        scene.clients[survivor - 1].subscribe("kept")
        scene.cluster.run(milliseconds: 500)
        scene.cluster.kill(scene.owner)
        scene.cluster.run(milliseconds: 10_000)
        #expect(["gone", "kept"].map { count($0, in: scene, at: survivor) } == [":0", ":1"])
    }

    @Test("a node that was forgotten during a pause lists its subscribers again")
    func pause() throws {
        let scene = try KeyScene()
        let away = scene.followers[0]
        scene.clients[away - 1].subscribe("news")
        scene.cluster.run(milliseconds: 500)
        scene.cluster.pause(away)
        scene.cluster.run(milliseconds: 10_000)
        #expect(count("news", in: scene) == ":0")
        scene.cluster.resume(away)
        scene.cluster.reconnect(away)
        scene.cluster.run(milliseconds: 3000)
        #expect(count("news", in: scene) == ":1")
    }

    @Test("a node with more subscriptions than it lists counts for every channel, until half of them are left")
    func crowd() throws {
        let scene = try KeyScene { $0.listedSubscriptions = 4 }
        for number in 1...5 { scene.clients[0].subscribe("room\(number)") }
        scene.cluster.run(milliseconds: 500)
        #expect(count("other", in: scene) == ":1")
        for number in 3...5 { scene.clients[0].unsubscribe("room\(number)") }
        scene.cluster.run(milliseconds: 500)
        #expect(["other", "room2", "room3"].map { count($0, in: scene) } == [":0", ":1", ":0"])
    }

    @Test("a snapshot has the subscribers")
    func snapshot() throws {
        let scene = try KeyScene()
        scene.clients[0].subscribe("news")
        #expect(scene.clients[1].subscribePattern("sport:*"))
        scene.cluster.run(milliseconds: 500)
        let keys = try #require(scene.group.partition.flatMap(scene.cluster.broker(1).keyPartition))
        let copy = try KeyPartition(partition: keys.partition, snapshot: keys.encodeSnapshot())
        #expect(["news", "sport:1", "other"].map { copy.keyspace.subscribers.count(of: Array($0.utf8)) } == [1, 1, 0])
    }
}
