import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

/// One replica is short of memory, and the room "old" exists.
@Suite(.ownThread(nice: 5)) struct MemoryPressureTests {
    private struct Scene {
        let cluster: MiniCluster
        let client: MiniClient
        /// Neither the rooms' owner nor the client's node.
        let short: Int

        init(level: UInt16 = FeatureLevel.memoryPressure) throws {
            cluster = try MiniCluster.three(level: level)
            let (first, second) = cluster.others(than: cluster.owner(of: "old"))
            (client, short) = (MiniClient(cluster, on: first), second)
            #expect(publish(in: "old") == nil)
        }

        func run(_ milliseconds: Int = 200) {
            cluster.run(milliseconds: milliseconds)
            MiniClient.deliver(cluster, [client])
        }

        func set(_ pressure: MemoryPressure, at node: Int? = nil) {
            cluster.broker(node ?? short).onMemory(pressure)
            run()
        }

        /// Returns the error, if any.
        func publish(in room: String, _ text: String = "1", key: String = "") -> RequestError? {
            let command = client.publish(room, text, key: key)
            run()
            if case .failure(let error) = client.published[command] ?? .failure(.timeout) { return error }
            return nil
        }

        func subscribe(to room: String, _ options: SubscribeOptions = SubscribeOptions()) -> RequestError? {
            client.subscribe(room, options)
            run()
            if case .failure(let error) = client.subscribed[room] ?? .failure(.timeout) { return error }
            return nil
        }
    }

    @Test func `each stage on any replica refuses more, and what is refused never reaches the log`() throws {
        let scene = try Scene()
        func errors() -> [RequestError?] {
            [scene.publish(in: "new", "secret"), scene.publish(in: "old", key: "\(scene.client.published.count)")]
                + [scene.publish(in: "old")]
        }
        scene.set(.high)
        #expect(errors() == [.noMemory(.room), nil, nil])
        scene.set(.severe)
        #expect(errors() == [.noMemory(.room), .noMemory(.idempotencyKey), nil])
        scene.set(.critical)
        #expect(errors() == [.noMemory(.room), .noMemory(.idempotencyKey), .noMemory(.message)])
        let log = scene.cluster.log(scene.short, GroupID(partition: PartitionID(0))).flatMap(\.data)
        #expect(!String(decoding: log, as: UTF8.self).contains("secret"))
        #expect(scene.subscribe(to: "old", SubscribeOptions(fromBeginning: true)) == nil)
        #expect(scene.client.received["old"]?.map(\.offset) == [1, 2, 3, 4])
        scene.set(.normal)
        #expect(errors() == [nil, nil, nil])
    }

    @Test func `a publish that is resent during a shortage keeps its first outcome`() throws {
        let scene = try Scene()
        scene.cluster.isLost = { _, _, message in if case .published = message { true } else { false } }
        let command = scene.client.publish("old", "2")
        scene.set(.normal)
        scene.set(.critical)
        scene.cluster.isLost = { _, _, _ in false }
        scene.run(3000)
        #expect(try scene.client.published[command]?.get().sourcePosition.offset == 2)
    }

    @Test func `a new cursor is refused for any replica, and a subscription only for its own node`() throws {
        let scene = try Scene()
        scene.set(.high)
        #expect(scene.subscribe(to: "old", SubscribeOptions(ackWindow: 1, consumer: [1])) == .noMemory(.cursor))
        scene.set(.severe, at: scene.client.number)
        #expect(scene.subscribe(to: "old") == .noMemory(.subscription))
        scene.set(.high, at: scene.client.number)
        #expect(scene.subscribe(to: "old") == nil)
    }

    @Test func `a room that is emptied during a shortage is deleted at once`() throws {
        let scene = try Scene()
        scene.set(.critical)
        scene.client.perform(.clear(RoomName("old")))
        scene.run(6000)
        #expect(scene.cluster.broker(scene.short).memoryUse.rooms == 0)
    }

    @Test func `an acknowledged message of a script waits for memory, and is stored once`() throws {
        let scene = try Scene()
        scene.cluster.isLost = { _, _, message in
            if case .pulse = message { true } else { false }
        }
        // Only the rooms' owner knows of the shortage, so the script runs.
        let owner = try #require(scene.cluster.owner(of: "old"))
        scene.set(.high, at: owner)
        let command = scene.client.execute("EVAL redis.call('publish','new',1)redis.call('publish','old',2)return(7) 0")
        scene.run(1500)
        #expect(scene.client.reply(command) == ":7\r\n")
        #expect(scene.cluster.broker(owner).memoryUse.rooms == 1)
        scene.cluster.isLost = { _, _, _ in false }
        scene.set(.normal, at: owner)
        scene.run(2000)
        #expect(["new", "old"].map { scene.cluster.texts(in: $0) } == [["1"], ["1", "2"]])
    }

    @Test func `nodes of the previous release get no refusal that they cannot read`() throws {
        let scene = try Scene(level: FeatureLevel.oldestServed)
        var told: Set<MemoryPressure> = []
        scene.cluster.change = { _, message in if case .pulse(let pulse) = message { told.insert(pulse.memory) } }
        scene.set(.critical)
        #expect(scene.publish(in: "new") == nil)
        #expect(told.max() == .high)
    }

    @Test func `no partition keeps a buffer for the effects of its largest batch`() throws {
        let scene = try Scene()
        for number in 0..<500 { scene.client.publish("room\(number)", "1") }
        scene.run()
        let owners = (1...3).flatMap { scene.cluster.broker($0).context.replicas.all.compactMap(\.roomOwner) }
        #expect(owners.map { $0.withState { $0.roomCount } }.reduce(0, +) == 3 * 501)
        #expect(owners.allSatisfy { $0.effects.capacity == 0 })
    }

    @Test func `a replica drops large keys before it decodes the snapshot that replaces them`() throws {
        let scene = try KeyScene()
        _ = scene.ask("SETRANGE large \(17 << 20) x")
        scene.cluster.run(milliseconds: 200)
        let broker = scene.cluster.broker(scene.followers[0])
        let before = broker.memoryUse.keyBytes
        var whileDecoding: Int?
        scene.cluster.willDecode = { whileDecoding = broker.memoryUse.keyBytes }
        try #require(broker.context.replicas[scene.group]).markDamaged()
        scene.cluster.run(milliseconds: 5000)
        #expect(before > 17 << 20 && whileDecoding == 0)
        #expect(broker.memoryUse.keyBytes > 17 << 20 && SlowCommandTests.areEqual(scene))
    }
}
