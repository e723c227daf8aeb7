import Hubs
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct PriorityPathTests {
    private final class Count: SharedCount {
        var value = 0
        func add(_ delta: Int) { value += delta }
    }

    private struct Scene {
        let cluster: MiniCluster
        let owner: Int
        var other: Int { owner % 3 + 1 }

        init(delay: Interval = .milliseconds(25), limit: Int = 40) throws {
            let policies = RoomPriority.allCases.flatMap {
                [
                    NamespacePolicy(prefix: Array("\($0)".utf8), priority: $0),
                    NamespacePolicy(prefix: Array("be:\($0)".utf8), deliveryClass: .bestEffort, priority: $0),
                ]
            }
            cluster = try MiniCluster(partitions: 1) {
                $0.hub.namespaces = NamespaceTable(policies)
                $0.hub.overloadDelay = delay
                $0.pendingPublishes = limit
            }
            cluster.run(milliseconds: 5000)
            owner = try #require(cluster.owner(of: "a"))
        }

        func fillLink(from: Int, to: Int, bytes: (LinkLimits) -> Int) -> Count {
            let count = Count()
            count.value = bytes(cluster.broker(from).settings.link)
            cluster.broker(from).context.links.watch(NodeID(UInt64(to)), waiting: count)
            return count
        }

        func run(_ milliseconds: Int, _ clients: MiniClient...) {
            cluster.run(milliseconds: milliseconds)
            MiniClient.deliver(cluster, clients)
        }

        func status(_ node: Int) -> OverloadStatus { cluster.broker(node).status().overload }
    }

    @Test(
        "one node's standing queue makes the others shed, unless disabled",
        arguments: [(25, true), (0, false)] as [(UInt64, Bool)]
    )
    func reports(delay: UInt64, sheds: Bool) throws {
        let scene = try Scene(delay: .milliseconds(delay))
        let publisher = MiniClient(scene.cluster, on: scene.other)
        let link = scene.fillLink(from: scene.owner, to: scene.other % 3 + 1, bytes: \.commands)
        for _ in 0..<30 {
            for _ in 0..<10 { _ = publisher.publishCounted("be:low", "x") }
            scene.run(10, publisher)
        }
        let rejected = UInt64(publisher.counted.values.count { $0 == .failure(.shed) })
        #expect((rejected > 0) == sheds)
        #expect(scene.status(scene.other) == OverloadStatus(limited: sheds ? [.low] : [], rejected: rejected))
        #expect(scene.status(scene.owner).bottlenecks == (delay > 0 ? [.link] : []))
        link.value = 0
        scene.run(3200)
        #expect(scene.status(scene.other).limited.isEmpty)
        #expect(scene.status(scene.owner) == OverloadStatus())
    }

    @Test("a flood from Redis clients, which cannot be paused, does not pause the other clients of its priority")
    func unpausedFlood() throws {
        let scene = try Scene()
        let publisher = MiniClient(scene.cluster, on: scene.owner)
        let shedder = scene.cluster.broker(scene.owner).hub.shedder
        for _ in 0..<80 {
            shedder.note(.severe)
            _ = publisher.publishCounted("be:normal", String(repeating: "x", count: 30_000))
            scene.run(10, publisher)
        }
        #expect(!shedder.admit(RoomName("normal"), bytes: 1).mustPause)
    }

    @Test("a filling in-flight budget closes to one priority after the other, and the reserve is bounded")
    func inFlightBudget() throws {
        let scene = try Scene()
        let publisher = MiniClient(scene.cluster, on: scene.other)
        let hub = scene.cluster.broker(scene.other).hub
        scene.cluster.isLost = { _, _, message in if case .publish = message { true } else { false } }
        func rejections(_ room: String, of count: Int) -> Int {
            let commands = (0..<count).map { _ in publisher.publish(room, "x") }
            scene.run(150, publisher)
            return commands.count { publisher.published[$0] == .failure(.busy) }
        }
        #expect(rejections("normal", of: 5) == 0)
        #expect(RoomPriority.allCases.filter(hub.isBackedUp(for:)) == [.low])
        #expect(scene.status(scene.other) == OverloadStatus(), "a few slow publishes are no overload")
        #expect(rejections("normal", of: 30) == 0)
        #expect(scene.status(scene.other) == OverloadStatus(limited: [.low], bottlenecks: [.log]))
        #expect(rejections("normal", of: 8) == 3)
        #expect(rejections("critical", of: 12) == 2)
        scene.cluster.isLost = { _, _, _ in false }
        scene.run(4000, publisher)
        #expect(publisher.published.values.count { (try? $0.get()) != nil } == 50)
    }

    @Test("a shard's queue is long if the node has many commands in flight, and the shard has its share")
    func longQueues() {
        #expect(OverloadMonitor.isLong(queue: 4, shards: 8, inFlight: 32))
        #expect(!OverloadMonitor.isLong(queue: 3, shards: 8, inFlight: 1000))
        #expect(!OverloadMonitor.isLong(queue: 31, shards: 8, inFlight: 31))
    }

    @Test("beyond its window, only low priority has to wait for replies")
    func window() throws {
        let scene = try Scene(limit: 100_000)
        let publisher = MiniClient(scene.cluster, on: scene.other)
        let hub = scene.cluster.broker(scene.other).hub
        scene.cluster.isLost = { _, _, message in if case .publish = message { true } else { false } }
        for waiting in [[], [RoomPriority.low]] {
            for _ in 0..<40 { publisher.publish("low", "x") }
            scene.run(10, publisher)
            #expect(RoomPriority.allCases.filter(hub.isBackedUp(for:)) == waiting)
        }
    }

    @Test("urgent best-effort messages overtake those that wait for a link, and keep their own order")
    func heldMessages() throws {
        let scene = try Scene()
        let publisher = MiniClient(scene.cluster, on: scene.other)
        var sent: [UInt8] = []
        scene.cluster.isLost = { _, _, message in
            if case .announce(_, _, let body) = message { sent += body.suffix(1) }
            return false
        }
        for _ in 1...2 {
            let link = scene.fillLink(from: scene.other, to: scene.owner) { 2 * $0.reserve }
            for text in ["3", "1", "4", "2"] { publisher.publish(text < "3" ? "be:critical" : "be:normal", text) }
            scene.run(20)
            link.value = 0
            scene.run(20)
        }
        #expect(String(decoding: sent, as: UTF8.self) == "12341234")
    }

    @Test("a filling link drops the messages of lower priorities first")
    func link() throws {
        let scene = try Scene()
        let (publisher, reader) = (
            MiniClient(scene.cluster, on: scene.owner), MiniClient(scene.cluster, on: scene.other)
        )
        let rooms = ["be:low", "be:normal", "be:critical"]
        for room in rooms { reader.subscribe(room) }
        scene.run(50, reader)
        for excess in [0, 1] {
            _ = scene.fillLink(from: scene.owner, to: scene.other) { $0.publications + excess }
            for room in rooms { publisher.publish(room, "x") }
            scene.run(20, reader)
        }
        #expect(rooms.map { reader.received[$0]?.count ?? 0 } == [0, 1, 2])
    }
}
