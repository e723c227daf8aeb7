import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@testable import Broker

/// Nodes whose disks went back in time: restored from an image, or cut off from their power.
@Suite(.ownThread(nice: 5)) struct DoubtTests {
    private typealias Disk = [(GroupID, RestoredReplica)]
    private static let room = "orders"
    private static let group = GroupID(partition: PartitionID(0))

    /// A cluster whose room has messages 1 to 3, and the disks of that time.
    private static func begin(keyPartitions: Int = 0) throws -> (cluster: MiniCluster, images: [Int: Disk]) {
        let cluster = try MiniCluster(partitions: 1) {
            $0.keyPartitions = keyPartitions
            $0.doubtTimeout = .seconds(5)
        }
        cluster.run(milliseconds: 1000)
        cluster.run(milliseconds: 3000)
        try publish(3, cluster)
        return (cluster, Dictionary(uniqueKeysWithValues: (1...3).map { ($0, cluster.disk($0)) }))
    }

    private static func publish(_ count: Int, _ cluster: MiniCluster, at number: Int = 1) throws {
        let client = MiniClient(cluster, on: number)
        let commands = (0..<count).map { client.publish(room, "\($0)") }
        cluster.run(milliseconds: 500)
        MiniClient.deliver(cluster, [client])
        for command in commands { _ = try #require(try client.published[command]?.get()) }
    }

    /// The offset of the next message and the epoch, as a node's replica has them.
    private static func head(_ cluster: MiniCluster, _ number: Int) -> RoomHead? {
        cluster.broker(number).partitionState(PartitionID(0))?.head(of: RoomName(room))
    }

    private static func restart(_ cluster: MiniCluster, _ disks: [Int: Disk], in doubt: [Int: LogDoubt]) throws {
        for number in 1...3 { cluster.kill(number) }
        for (number, disk) in disks.sorted(by: { $0.key < $1.key }) {
            try cluster.revive(number, disk) { $0.doubt = doubt[number] ?? .none }
        }
    }

    @Test("a node whose list of members is outdated still waits for the vote of a new member")
    func waitsForNewMember() throws {
        let cluster = try MiniCluster(nodes: 2, partitions: 1) { $0.replicationFactor = 3 }
        cluster.run(milliseconds: 3000)
        let outdated = cluster.disk(1).filter { $0.0 == .control }
        try cluster.join(3)
        cluster.run(milliseconds: 10_000)
        let disk = outdated + cluster.disk(1).filter { $0.0 != .control }
        cluster.kill(1)
        cluster.isLost = { _, _, _ in true }
        try cluster.revive(1, disk)
        cluster.run(milliseconds: 500)
        let raft = try #require(cluster.broker(1).raftNode(GroupID(partition: PartitionID(0))))
        try #require(raft.membership.isVoter(NodeID(3)) && cluster.broker(1).control.member(NodeID(3)) == nil)
        #expect(raft.excused.isEmpty)
    }

    @Test("two nodes that were restored from images wait for the third, and lose nothing")
    func twoOfThree() throws {
        let (cluster, images) = try Self.begin()
        try Self.publish(4, cluster)
        let whole = cluster.disk(1)
        let epoch = try #require(Self.head(cluster, 1)?.epoch)
        try Self.restart(cluster, [2: images[2]!, 3: images[3]!], in: [2: .all, 3: .all])
        cluster.run(milliseconds: 20_000)
        #expect(cluster.owner(of: Self.room) == nil, "both may have forgotten what they acknowledged")
        try cluster.revive(1, whole)
        cluster.run(milliseconds: 5000)
        #expect(cluster.owner(of: Self.room) != nil)
        for number in 1...3 { #expect(Self.head(cluster, number)?.next == 8) }
        // There was no majority of intact replicas, so clients have to check whether they missed anything.
        #expect(Self.head(cluster, 1)?.epoch != epoch)
        #expect(cluster.decisions.contains { if case (NodeID(2), .caughtUp) = $0 { true } else { false } })
        try Self.publish(1, cluster, at: 3)
    }

    @Test("in a new epoch, a subscriber without a position gets the new messages, and no surviving one twice")
    func renewedSubscriber() throws {
        let (cluster, _) = try Self.begin()
        let listener = MiniClient(cluster, on: 1)
        listener.subscribe(Self.room)
        cluster.run(milliseconds: 100)
        for (number, disk) in [2, 3].map({ ($0, cluster.disk($0)) }) {
            cluster.kill(number)
            try cluster.revive(number, disk) { $0.doubt = .all }
        }
        cluster.run(milliseconds: 10_000)
        MiniClient.deliver(cluster, [listener])
        try #require(listener.resubscribed == [Self.room])
        try Self.publish(2, cluster, at: 2)
        listener.subscribe(Self.room)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [listener])
        #expect(listener.received[Self.room]?.map(\.offset) == [4, 5] && listener.gaps.isEmpty)
    }

    @Test("one restored node changes nothing: the others elect without its vote, and it catches up")
    func oneOfThree() throws {
        let (cluster, images) = try Self.begin()
        try Self.publish(4, cluster)
        let epoch = Self.head(cluster, 2)?.epoch
        try Self.restart(cluster, [1: images[1]!, 2: cluster.disk(2), 3: cluster.disk(3)], in: [1: .all])
        cluster.run(milliseconds: 5000)
        for number in 1...3 {
            #expect(Self.head(cluster, number)?.next == 8)
            #expect(Self.head(cluster, number)?.epoch == epoch)
        }
        #expect(cluster.events.allSatisfy { if case (_, .endsMayBeMissing) = $0 { false } else { true } })
    }

    @Test("a fully restored cluster continues from the most complete replica with new epochs, and reports it")
    func wholeCluster() throws {
        let (cluster, images) = try Self.begin()
        let epoch = Self.head(cluster, 1)?.epoch
        try Self.publish(2, cluster)
        // This image was taken later than the others.
        let later = cluster.disk(3)
        try Self.publish(5, cluster)
        let doubt: [Int: LogDoubt] = [1: .all, 2: .all, 3: .all]
        try Self.restart(cluster, [1: images[1]!, 2: images[2]!, 3: later], in: doubt)
        cluster.run(milliseconds: 5000)
        for number in 1...3 {
            #expect(Self.head(cluster, number)?.next == 6)
            #expect(Self.head(cluster, number)?.epoch == Self.head(cluster, 1)?.epoch)
        }
        #expect(Self.head(cluster, 1)?.epoch != epoch, "offsets 6 to 10 are used again")
        #expect(
            cluster.events.contains { if case (_, .endsMayBeMissing([PartitionID(0)])) = $0 { true } else { false } }
        )
    }

    @Test("if a leader in doubt is replaced before it has begun new epochs, its successor begins them")
    func replacedInDoubt() throws {
        let (cluster, images) = try Self.begin()
        let epoch = try #require(Self.head(cluster, 1)?.epoch)
        let ends: [LogIndex] = (1...3).compactMap { cluster.log($0, Self.group).last?.index }
        let end = try #require(ends.max())
        try Self.publish(4, cluster)
        // The followers get the new leader's first entry, but none of its owner's commands.
        cluster.change = { _, message in
            guard case .raft(Self.group, var raft) = message, case .append(var request) = raft.body else { return }
            request.entries = Array(request.entries.prefix { $0.index <= end || !CopyState().isData($0) })
            raft.body = .append(request)
            message = .raft(Self.group, raft)
        }
        try Self.restart(cluster, images, in: [1: .all, 2: .all, 3: .all])
        cluster.run(milliseconds: 5000)
        let leader = try #require((1...3).first { cluster.broker($0).raftNode(Self.group)?.role == .leader })
        try #require(cluster.owner(of: Self.room) == nil)
        let state = try #require(cluster.broker(leader).partitionState(PartitionID(0)))
        let decoded = try PartitionState(partition: PartitionID(0), snapshot: state.encodeSnapshot())
        #expect(decoded.copy.isInDoubt, "a successor may have started from a snapshot")

        cluster.kill(leader)
        cluster.change = { _, _ in }
        cluster.run(milliseconds: 3000)
        let successor = try #require(cluster.owner(of: Self.room))
        #expect(cluster.broker(successor).raftNode(Self.group)?.leadsInDoubt == false)
        #expect(Self.head(cluster, successor)?.next == 4)
        #expect(Self.head(cluster, successor)?.epoch != epoch, "offsets 4 to 7 are used again")
        #expect(
            cluster.events.contains { if case (_, .endsMayBeMissing([PartitionID(0)])) = $0 { true } else { false } }
        )
    }

    @Test("a candidate does not win in doubt if a voter may have been restored meanwhile", arguments: [false, true])
    func oldBallot(reconnects: Bool) throws {
        let (cluster, images) = try Self.begin()
        var ballots: [RaftMessage] = []
        cluster.isLost = { _, _, message in
            guard case .raft(Self.group, let raft) = message, raft.body == .doubtfulVote(isPreVote: false) else {
                return false
            }
            ballots.append(raft)
            return true
        }
        try Self.restart(cluster, images, in: [1: .all, 2: .all, 3: .all])
        for _ in 0..<300 where ballots.count < 2 { cluster.run(milliseconds: 10) }
        // The candidate's own lease promise expires.
        cluster.run(milliseconds: 30)
        try #require(ballots.count == 2 && ballots[0].to == ballots[1].to)
        let (candidate, late) = (Int(ballots[0].to.rawValue), Int(ballots[1].from.rawValue))
        cluster.broker(candidate).onPeerMessage(from: ballots[0].from, .raft(Self.group, ballots[0]))
        if reconnects {
            cluster.disconnect(candidate, late)
            cluster.connect(candidate, late)
        }
        cluster.broker(candidate).onPeerMessage(from: ballots[1].from, .raft(Self.group, ballots[1]))
        #expect(cluster.broker(candidate).raftNode(Self.group)?.role == (reconnects ? Role.candidate : Role.leader))
        cluster.heal()
        cluster.run(milliseconds: 5000)
        #expect(cluster.owner(of: Self.room) != nil)
    }

    @Test("an image that was taken while the node wrote may have holes, and does not keep the others from going on")
    func tornImage() throws {
        var (cluster, images) = try Self.begin()
        let row = try #require(images[1]?.firstIndex { $0.0 == GroupID(partition: PartitionID(0)) })
        images[1]![row].1.isFaulty = true
        let doubt: [Int: LogDoubt] = [1: .all, 2: .all, 3: .all]
        try Self.restart(cluster, images, in: doubt)
        cluster.run(milliseconds: 10_000)
        for number in 1...3 { #expect(Self.head(cluster, number)?.next == 4) }
        #expect(cluster.owner(of: Self.room) != nil)
    }

    @Test(
        "after a loss of power that the sync policy allows, two nodes go on without the third after a while, and say so"
    )
    func powerLoss() throws {
        let (cluster, images) = try Self.begin(keyPartitions: 1)
        try Self.restart(cluster, [1: images[1]!, 2: images[2]!], in: [1: .keys, 2: .keys])
        cluster.run(milliseconds: 4000)
        #expect(cluster.owner(of: Self.room) != nil, "the rooms' log is always synced")
        cluster.run(milliseconds: 4000)
        #expect(cluster.decisions.contains { if case (NodeID(1), .caughtUp) = $0 { true } else { false } })
        #expect((1...2).contains { cluster.broker($0).isServing(PartitionID(1)) })
        #expect(
            cluster.events.contains { if case (_, .endsMayBeMissing([PartitionID(1)])) = $0 { true } else { false } }
        )
    }

    @Test("two restored nodes that need snapshots get them from the third, which cannot commit before that")
    func twoTornImages() throws {
        var (cluster, images) = try Self.begin()
        try Self.publish(4, cluster)
        images[1] = cluster.disk(1)
        for number in 2...3 {
            let row = try #require(images[number]?.firstIndex { $0.0 == GroupID(partition: PartitionID(0)) })
            images[number]![row].1.isFaulty = true
        }
        try Self.restart(cluster, images, in: [2: .all, 3: .all])
        cluster.run(milliseconds: 10_000)
        for number in 1...3 { #expect(Self.head(cluster, number)?.next == 8) }
        #expect(cluster.decisions.contains { if case (NodeID(3), .caughtUp) = $0 { true } else { false } })
    }

    @Test("a node that has just started waits a moment for the others before it elects a leader with some of them")
    func meeting() throws {
        let (cluster, images) = try Self.begin()
        try Self.publish(4, cluster)
        let whole = cluster.disk(1)
        for number in 1...3 { cluster.kill(number) }
        // Nobody can tell these disks from those of before: the machines were restored block by block.
        for number in 2...3 { try cluster.revive(number, images[number]!) { $0.meetingTime = .seconds(2) } }
        cluster.run(milliseconds: 1500)
        #expect(cluster.owner(of: Self.room) == nil)
        try cluster.revive(1, whole)
        cluster.run(milliseconds: 3000)
        #expect(Self.head(cluster, 2)?.next == 8)
    }

    @Test("a node that has just started does not wait for a leader that it has followed and lost")
    func leaderLostEarly() throws {
        let cluster = try MiniCluster { $0.meetingTime = .seconds(60) }
        cluster.run(milliseconds: 1000)
        let owner = try #require(cluster.owner(of: Self.room))
        cluster.kill(owner)
        cluster.run(milliseconds: 300)
        #expect(cluster.owner(of: Self.room) != nil)
    }
}
