import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@testable import Broker

/// The parts around the owner of a single node. Time passes without ticks, so only the part under test acts.
@Suite(.ownThread(nice: 5)) struct OwnerTimingTests {
    private let cluster: MiniCluster
    private let owner: RoomOwner
    private var context: ShardContext { owner.context }
    private var peer: RegionPeer { RegionPeer(context, seen: NodesSeen()) }

    init() throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 1) { $0.keyPartitions = 1 }
        cluster.announceLevels([1: FeatureLevel.newest])
        cluster.run(milliseconds: 4000)
        for text in ["1", "2"] { try cluster.publishNow(text) }
        let found = cluster.broker(1).context.replicas.roomOwner(serving: PartitionID(0))
        self.cluster = cluster
        owner = try #require(found)
    }

    private func wait(_ milliseconds: UInt64) {
        context.output = BrokerOutput()
        context.advance(now: context.now + .milliseconds(milliseconds), wall: context.wall)
    }

    @Test func `a snapshot is due at its bytes, after half as many if it failed, and after a second of effort`() {
        let saver = SnapshotSaver(owner.replica, lastIndex: 0, context)
        let half = context.settings.snapshotBytes / 2
        let steps: [(Int, Int, Bool)] = [
            (2 * half - 1, 0, false), (1, 0, true), (half - 1, 0, false), (1, 0, true), (0, 3_999_999, false),
            (0, 1, true), (0, 1, false),
        ]
        for (bytes, effort, saves) in steps {
            saver.noteApplied(bytes: bytes)
            saver.noteApplied(effort: effort)
            saver.consider()
            expectSame(saver.isSaving, saves)
            if saver.isSaving { saver.saved(1, bytes: nil) }
        }
    }

    @Test func `a rewrite waits for its delay and for disk space, and one that left the log as it was is repeated`() {
        MiniClient(cluster, on: 1).perform(.erase(RoomName("room"), .messages([1]), epoch: 0))
        cluster.settle()
        var state = owner.copyOfState()
        var plan = RewriteSchedule()
        let steps: [(UInt64, Bool, String)] = [
            (0, false, "idle"), (1999, false, "idle"), (1, true, "idle"), (0, false, "sweep"), (0, false, "idle"),
            (2000, false, "sweep"),
        ]
        for (pause, isFull, expected) in steps {
            wait(pause)
            let step = plan.next(&state, at: context.now, delay: .seconds(2), cleanup: .zero, isDiskFull: isFull)
            expectSame("\(step)", expected)
        }
    }

    @Test func `a tail asks for its fork with each heartbeat, and is read again after ten seconds`() {
        let tail = TailExport(owner, peer: peer)
        for period: UInt64 in [400, 10_000] {
            for (pause, requests): (UInt64, Int) in [(0, 1), (period - 1, 0), (1, 1)] {
                wait(pause)
                tail.tick()
                expectSame(context.output.region.count + context.output.storage.count, requests)
            }
            tail.noteFork(SourcePosition())
        }
    }

    @Test func `a feed counts a batch until it is acknowledged, repeats it once per attempt, and keeps its times`()
        throws
    {
        let receiver = FeedReceiver(owner, after: nil, peer: peer)
        receiver.tick(isDue: true)
        let sent = context.output.region.map(\.message)
        let log = cluster.log(1, owner.replica.group)
        let message = try #require(sent.last)
        let entry = try #require(log.last)
        guard case .pull(var pull) = message.body else { return _ = Issue.record("no pull") }
        pull.position = SourcePosition(generation: 1, index: entry.index - 1, term: entry.term)
        let sender = FeedSender(owner, for: pull, in: message, from: NodeID(2), peer: peer)
        var window = 0
        sender.feed.applied(entry)
        sender.send(isDue: true, window: &window, meter: LogMeter())
        guard case .batch(var batch)? = context.output.region.last?.message.body else {
            return _ = Issue.record("no batch")
        }
        batch.bytesLeft = 100
        receiver.receive(batch, from: NodeID(2), term: 5)
        let bytes = entry.data.count + 32
        expectSame([sender.bytesInFlight, -window], [bytes, bytes])
        expectSame(receiver.lagBytes, UInt64(bytes + 100))
        for (attempt, acknowledged, repeats): (UInt64, UInt64, Int) in [(1, 0, 1), (1, 0, 0), (2, 1, 0)] {
            wait(0)
            pull.attempt = attempt
            pull.acknowledged = acknowledged
            sender.receive(pull)
            expectSame(context.output.region.count, repeats)
        }
        expectSame(sender.bytesInFlight, 0)
        let steps: [(UInt64, Int, Bool)] = [(399, 0, true), (1, 2, true), (2600, 2, true), (1, 0, false)]
        for (pause, heartbeats, isHeard) in steps {
            wait(pause)
            sender.send(isDue: true, window: &window, meter: LogMeter())
            receiver.tick(isDue: true)
            receiver.noteUnknown(pull.stream, in: 4)
            expectSame(context.output.region.count, heartbeats)
            expectSame([sender.isHeard, !receiver.hasEnded], [isHeard, isHeard])
        }
    }

    @Test func `the status counts sessions, ownerships, entries and reads, and shows a log's lead over the clock`()
        throws
    {
        let before = context.counters
        try cluster.publishNow("3")
        _ = MiniClient(cluster, on: 1).history("room", limit: 9)
        cluster.settle()
        context.advance(now: context.now, wall: owner.newestTime - 500)
        let status = cluster.broker(1).status()
        let after = context.counters
        expectSame(after.entriesProposed, before.entriesProposed + 1)
        expectSame(after.fetches, before.fetches + 1)
        expectSame([status.sessions, Int(after.ownershipsWon)], [4, 2])
        expectSame(status.logTimeLead, .milliseconds(500))
    }
}
