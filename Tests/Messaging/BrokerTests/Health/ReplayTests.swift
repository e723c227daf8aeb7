import Broker
import Primitives
import TestKit
import Testing

/// A replica that still applies its log cannot take over.
@Suite(.ownThread(nice: 5))
struct ReplayTests {
    /// Restarts a follower, which gets stuck at the first slow command of its log.
    private func start(follower: Int) throws -> (scene: KeyScene, replaying: Int, other: Int) {
        let scene = try KeyScene { $0.slowElements = 10 }
        for member in 0..<10 { _ = scene.ask("SADD large m\(member)") }
        for _ in 0..<3 { _ = scene.ask("SUNIONSTORE copy large") }
        scene.cluster.run(milliseconds: 500)
        let node = scene.followers[follower]
        let disk = scene.cluster.disk(node)
        scene.cluster.kill(node)
        scene.cluster.holdsSlowCommands = true
        try scene.cluster.revive(node, disk)
        scene.cluster.run(milliseconds: 6000)
        return (scene, node, scene.followers[1 - follower])
    }

    @Test("a replaying node is not ready, and its replica counts as missing")
    func notReady() throws {
        let (scene, node, other) = try start(follower: 0)
        #expect(scene.cluster.broker(node).status().readiness == .replaying(partitions: 1))
        #expect([scene.cluster.broker(other).status()].missingCopies == 1)
        #expect(SlowCommandTests.areEqual(scene))
        #expect(scene.cluster.broker(node).status().readiness == .ready)
        #expect([scene.cluster.broker(other).status()].missingCopies == 0)
    }

    @Test("the keys go to the replica that does not replay", arguments: [0, 1], [true, false])
    func electedLast(follower: Int, isKilled: Bool) throws {
        let (scene, _, other) = try start(follower: follower)
        if isKilled { scene.cluster.kill(scene.owner) } else { _ = scene.clients[scene.owner - 1].handOver() }
        scene.cluster.run(milliseconds: 500)
        #expect(scene.cluster.keyOwner() == other)
    }

    @Test("replicas save a snapshot after a second of slow commands, however short the log is")
    func snapshot() throws {
        let scene = try SlowCommandTests.start()
        for expected in [0, 3, 3] {
            scene.send("SUNIONSTORE copy large")
            scene.cluster.run(milliseconds: 700)
            scene.cluster.endSlowCommands()
            #expect(scene.cluster.saves.count { $0.group == scene.group } == expected)
        }
    }
}
