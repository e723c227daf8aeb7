import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@testable import Broker

/// A node is restored to a time before writes that another node has missed, too. Together they are a quorum.
@Suite(.ownThread(nice: 5)) struct ForkTests {
    private static let room = "orders"
    private static let group = GroupID(partition: PartitionID(0))

    /// A cluster whose room has one message. `owner` owns it, and `image` is the disk of `restored`.
    private final class Scene {
        let cluster: MiniCluster
        let owner, restored, third: Int
        let image: [(GroupID, RestoredReplica)]
        let epoch: UInt64?
        var tails: [(node: NodeID, tail: DivergedTail)] = []
        var savesTails = true

        init() throws {
            cluster = try MiniCluster(partitions: 1) { $0.agreedFeatureLevel = FeatureLevel.newest }
            cluster.run(milliseconds: 4000)
            owner = try #require(cluster.owner(of: room))
            (restored, third) = (owner % 3 + 1, (owner + 1) % 3 + 1)
            try ForkTests.publish("before", cluster, at: owner)
            image = cluster.disk(restored)
            epoch = ForkTests.head(cluster, owner)?.epoch
            cluster.onTurn = { [unowned self] broker, output in
                for tail in output.tails {
                    tails.append((broker.settings.node, tail))
                    if savesTails { broker.onTailSaved(tail) }
                }
            }
        }

        var heads: [RoomHead?] { (1...3).map { ForkTests.head(cluster, $0) } }

        func log(_ number: Int) -> String { ForkTests.text(cluster.log(number, group)) }

        func saved(by number: Int) -> String {
            ForkTests.text(tails.filter { $0.node == NodeID(UInt64(number)) }.flatMap(\.tail.entries))
        }
    }

    private static func text(_ entries: [Entry]) -> String { String(decoding: entries.flatMap(\.data), as: UTF8.self) }

    private static func publish(_ text: String, _ cluster: MiniCluster, at number: Int) throws {
        let client = MiniClient(cluster, on: number)
        let command = client.publish(room, text)
        cluster.run(milliseconds: 500)
        MiniClient.deliver(cluster, [client])
        _ = try #require(try client.published[command]?.get())
    }

    private static func head(_ cluster: MiniCluster, _ number: Int) -> RoomHead? {
        cluster.broker(number).partitionState(PartitionID(0))?.head(of: RoomName(room))
    }

    @Test func `a suspended owner commits nothing with a restored node, which names the voter that it waits for`()
        throws
    {
        let scene = try Scene()
        let (cluster, third) = (scene.cluster, NodeID(UInt64(scene.third)))
        let commit = cluster.broker(scene.owner).raftNode(Self.group)?.commitIndex
        cluster.pause(scene.owner)
        cluster.run(milliseconds: 2000)
        try Self.publish("during", cluster, at: scene.third)
        cluster.kill(scene.restored)
        cluster.blackhole(scene.third)
        try cluster.revive(scene.restored, scene.image) { $0.doubt = .all }
        cluster.resume(scene.owner)
        _ = MiniClient(cluster, on: scene.owner).publish(Self.room, "after")
        cluster.run(milliseconds: 5000)
        #expect(cluster.broker(scene.owner).raftNode(Self.group)?.commitIndex == commit)
        #expect(cluster.broker(scene.restored).status().awaitedVoters == [third])
        #expect(cluster.events.contains { if case (_, .awaitsVoters([third])) = $0 { true } else { false } })

        cluster.heal()
        cluster.reconnect(scene.third)
        cluster.run(milliseconds: 5000)
        try Self.publish("healed", cluster, at: scene.restored)
        #expect((1...3).allSatisfy { scene.log($0).contains("during") && scene.log($0).contains("healed") })
        #expect(scene.heads.allSatisfy { $0?.epoch == scene.epoch } && scene.tails.isEmpty)
        #expect(cluster.broker(scene.restored).status().awaitedVoters.isEmpty)
    }

    @Test func `a restored node catches up without an election if the other voters are there`() throws {
        let scene = try Scene()
        let cluster = scene.cluster
        let term = cluster.broker(scene.owner).raftNode(Self.group)?.term
        try Self.publish("during", cluster, at: scene.third)
        cluster.kill(scene.restored)
        try cluster.revive(scene.restored, scene.image) { $0.doubt = .all }
        cluster.run(milliseconds: 1000)
        #expect(scene.log(scene.restored).contains("during"))
        #expect(cluster.broker(scene.restored).raftNode(Self.group)?.term == term)
    }

    @Test(
        "writes that an unnoticed restore has undone are saved before they are replaced, and rooms get new epochs",
        arguments: [false, true]
    )
    func unnoticedRestore(missesOwner: Bool) throws {
        let scene = try Scene()
        let cluster = scene.cluster
        // Without the owner, both histories begin with an election. With it, only the second does.
        let (absent, intact) = missesOwner ? (scene.owner, scene.third) : (scene.third, scene.owner)
        let outdated = cluster.disk(absent)
        cluster.kill(absent)
        cluster.run(milliseconds: 2000)
        try Self.publish("during", cluster, at: intact)
        // The commit index reaches the disk only with the next entry.
        var disk = cluster.disk(intact)
        let row = try #require(disk.firstIndex { $0.0 == Self.group })
        disk[row].1.hardState.commit = try #require(scene.image.first { $0.0 == Self.group }).1.hardState.commit
        for number in [scene.restored, intact] { cluster.kill(number) }
        try cluster.revive(absent, outdated)
        try cluster.revive(scene.restored, scene.image)
        cluster.run(milliseconds: 4000)
        try Self.publish("after", cluster, at: absent)

        // The restored node exits when it meets the intact one, which meets the other first.
        let forked = cluster.disk(scene.restored)
        cluster.kill(scene.restored)
        scene.savesTails = false
        try cluster.revive(intact, disk) { $0.meetingTime = .seconds(2) }
        cluster.run(milliseconds: 1500)
        cluster.broker(intact).onPeerWentBack(NodeID(UInt64(scene.restored)))
        try cluster.revive(scene.restored, forked) { $0.doubt = .all }
        cluster.run(milliseconds: 8000)
        #expect(scene.saved(by: intact).contains("during") && !scene.saved(by: intact).contains("before"))
        #expect(scene.log(intact).contains("during"), "the file is not durable yet")

        scene.savesTails = true
        cluster.run(milliseconds: 25_000)
        #expect(scene.log(intact).contains("after") && !scene.log(intact).contains("during"))
        #expect(scene.heads.allSatisfy { $0 == scene.heads[0] && $0?.epoch != scene.epoch })
        try Self.publish("healed", cluster, at: intact)
    }

    @Test func `a group whose majority has forked gets an owner again, and new epochs`() throws {
        let scene = try Scene()
        let cluster = scene.cluster
        cluster.pause(scene.owner)
        cluster.run(milliseconds: 2000)
        try Self.publish("during", cluster, at: scene.third)
        let disk = cluster.disk(scene.third)
        for number in [scene.restored, scene.third] { cluster.kill(number) }
        try cluster.revive(scene.restored, scene.image)
        cluster.resume(scene.owner)
        cluster.run(milliseconds: 500)
        try Self.publish("after", cluster, at: scene.owner)
        try cluster.revive(scene.third, disk)
        cluster.run(milliseconds: 15_000)
        #expect(scene.saved(by: scene.owner).contains("after"))
        #expect((1...3).allSatisfy { scene.log($0).contains("during") })
        #expect(scene.heads.allSatisfy { $0 == scene.heads[0] && $0?.epoch != scene.epoch })
        try Self.publish("healed", cluster, at: scene.restored)
    }
}
