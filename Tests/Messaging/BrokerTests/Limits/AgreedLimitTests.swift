import Broker
import Hubs
import Keys
import Primitives
import Rooms
import TestKit
import Testing

/// The limits that owners write to their logs from feature level 7 on.
@Suite(.ownThread(nice: 5)) struct AgreedLimitTests {
    @Test func `a partition takes its limit for idempotency keys from the settings, and frees keys in time`() throws {
        let scene = try KeyScene(level: FeatureLevel.idempotencyMemory) {
            $0.hub.namespaces = NamespaceTable([], limits: RoomLimits(keyWindow: 1000))
            $0.idempotencyLimit = 1
        }
        let (client, broker) = (scene.clients[0], scene.cluster.broker(1))
        let rooms = (0..<100).map { "r\($0)" }.filter {
            broker.partition(of: RoomName($0)) == broker.partition(of: RoomName("r0"))
        }
        func publish(in room: String, waiting milliseconds: Int) -> Result<PublishOutcome, RequestError>? {
            let command = client.publish(room, "1", key: "k")
            scene.cluster.run(milliseconds: milliseconds)
            MiniClient.deliver(scene.cluster, scene.clients)
            return client.published[command]
        }
        #expect(try publish(in: rooms[0], waiting: 100)?.get().isRefusal == false)
        #expect(publish(in: rooms[1], waiting: 1500) == .failure(.refused(.idempotencyFull)))
        #expect(try publish(in: rooms[1], waiting: 100)?.get().isRefusal == false)
    }

    @Test func `all replicas stop a script at the agreed limit`() throws {
        let scene = try KeyScene(level: FeatureLevel.longScripts) { $0.scriptInstructions = 10_000 }
        let script = "while(true)do\tredis.call('incr','n')end"
        #expect(scene.ask("EVAL \(script) 0").contains("more than 10000 instructions (see keys.script_instructions)"))
        #expect(SlowCommandTests.areEqual(scene))
    }

    @Test func `writes wait for a slow command beyond their timeout, but not for an owner that is cut off`() throws {
        let scene = try KeyScene(level: FeatureLevel.longScripts) {
            $0.slowElements = 2
            $0.hub.requestTimeout = .seconds(2)
        }
        _ = scene.ask("SADD large a b c")
        scene.cluster.holdsSlowCommands = true
        let replies = [scene.send("SUNIONSTORE copy large"), scene.send("INCR n", at: scene.followers[0])]
        scene.cluster.run(milliseconds: 6000)
        while scene.cluster.endSlowCommands() > 0 {}
        #expect(replies.map { $0() } == [":3\r\n", ":1\r\n"])

        let last = scene.send("SUNIONSTORE copy large")
        scene.cluster.run(milliseconds: 1500)
        scene.cluster.isLost = { _, _, _ in true }
        scene.cluster.run(milliseconds: 6000)
        #expect(last() == "timeout")
    }
}
