import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

/// Whom a node that is cut off asks to reconnect, and when.
@Suite(.ownThread(nice: 5)) struct OutageTests {
    private func readyCluster() throws -> MiniCluster {
        let cluster = try MiniCluster(adjust: { ($0.outage.delay, $0.outage.calm) = (.seconds(2), .seconds(6)) })
        cluster.run(milliseconds: 3000)
        try #require(cluster.broker(3).status().readiness == .ready)
        return cluster
    }

    private func subscriber(of room: String, in cluster: MiniCluster, on number: Int = 3) -> MiniClient {
        let client = MiniClient(cluster, on: number)
        client.subscribe(room)
        cluster.run(milliseconds: 50)
        return client
    }

    @Test("a node may be out of date for 10 s after a pause, but not after its start")
    func outOfDate() throws {
        let cluster = try readyCluster()
        #expect(!cluster.broker(3).hub.mayBeOutOfDate)
        cluster.pause(3)
        cluster.run(milliseconds: 3000)
        cluster.resume(3)
        for (milliseconds, isOutOfDate) in [(100, true), (9000, true), (2000, false)] {
            cluster.run(milliseconds: numericCast(milliseconds))
            #expect(cluster.broker(3).hub.mayBeOutOfDate == isOutOfDate)
        }
    }

    @Test("a node that stays cut off asks those who are in its stored rooms by then, and nobody else")
    func asks() throws {
        let cluster = try readyCluster()
        let stored = subscriber(of: "news", in: cluster)
        let bestEffort = subscriber(of: "be:x", in: cluster)
        let elsewhere = subscriber(of: "news", in: cluster, on: 1)
        cluster.blackhole(3)
        cluster.run(milliseconds: 2200)
        let late = subscriber(of: "news", in: cluster)
        let clients = [stored, bestEffort, elsewhere, late]
        MiniClient.deliver(cluster, clients)
        #expect(stored.strandings == 0, "balancers need time to notice")
        cluster.run(milliseconds: 5000)
        MiniClient.deliver(cluster, clients)
        #expect(clients.map { $0.strandings > 0 } == [true, false, false, true])
    }

    @Test("a client that comes back is refused for now, keeps its best-effort rooms, and stays while the node flaps")
    func comesBack() throws {
        let cluster = try readyCluster()
        // It keeps the room live in the hub.
        let staying = subscriber(of: "news", in: cluster)
        MiniClient.deliver(cluster, [staying])
        let start = try #require(staying.subscribed["news"]).get()
        let resuming = SubscribeOptions(recover: Position(epoch: start.epoch, offset: start.offset), timeout: .brief)
        cluster.blackhole(3)
        cluster.run(milliseconds: 7000)
        let client = subscriber(of: "be:x", in: cluster)
        client.subscribe("news", resuming)
        _ = client.publish("be:x", "local")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [client])
        #expect(throws: RequestError.noQuorum) { _ = try client.subscribed["news"]?.get() }
        #expect(client.received["be:x"]?.count == 1)

        cluster.heal()
        cluster.run(milliseconds: 3000)
        client.subscribe("news", resuming)
        cluster.run(milliseconds: 50)
        cluster.blackhole(3)
        cluster.run(milliseconds: 7000)
        MiniClient.deliver(cluster, [client])
        #expect((try? client.subscribed["news"]?.get()) != nil)
        #expect(client.strandings == 0)

        cluster.heal()
        cluster.run(milliseconds: 9000)
        cluster.blackhole(3)
        cluster.run(milliseconds: 7000)
        MiniClient.deliver(cluster, [client])
        #expect(client.strandings > 0, "a new outage has begun")
    }

    @Test("neither a start without peers nor a short interruption is an outage that lasts")
    func noOutage() {
        var outage = Outage()
        let steps: [(standing: Outage.Standing, second: UInt64, isOn: Bool, isDue: Bool)] = [
            (.cutOff, 0, false, false), (.cutOff, 60, false, false), (.ready, 61, false, false),
            (.cutOff, 62, true, false), (.ready, 63, false, false), (.cutOff, 64, true, false),
            (.cutOff, 67, true, false), (.cutOff, 68, true, true), (.other, 71, true, false),
            (.ready, 200, true, false),
            (.ready, 229, true, false), (.ready, 230, false, false),
        ]
        for step in steps {
            outage.note(step.standing, at: Instant.zero + .seconds(step.second), Outage.Timing())
            #expect(outage.isOn == step.isOn && outage.isDue == step.isDue, "at \(step.second) s")
        }
    }

    @Test("a hub asks a few sessions per tick, and only those in partitions that are lost")
    func spreads() {
        let scene = HubScene(partitions: 2)
        let hub = scene.hub
        let lost = hub.settings.map.partition(of: scene.room)
        let served = (0..<100).map { RoomName("r\($0)") }.first { hub.settings.map.partition(of: $0) != lost }!
        for number in 0..<400 {
            let token = RequestToken(session: hub.openSession()!, command: 1)
            let room = number % 2 == 0 ? scene.room : served
            hub.subscribe(token, room: room, options: SubscribeOptions(timeout: .endless))
        }
        hub.receive(.outage(lost: [lost], found: []))
        hub.tick()
        #expect(hub.directives.count < 20)
        for _ in 0..<300 { hub.tick() }
        #expect(hub.directives.count == 200)
    }
}
