import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@testable import Broker

/// Tests parts of a broker in isolation, because in a cluster another part would mask their mistakes.
@Suite(.ownThread(nice: 5)) struct ComponentTests {
    private let partition = PartitionID(0)
    private let relay = RelayID(rawValue: 7)

    private let settings = BrokerSettings(
        node: NodeID(1),
        nodes: [ClusterNode(id: NodeID(1), name: "n1"), ClusterNode(id: NodeID(2), name: "n2")],
        controlVoters: [NodeID(1), NodeID(2)],
        hub: HubSettings(
            map: PartitionMap(partitions: 1),
            namespaces: NamespaceTable([
                NamespacePolicy(prefix: Array("short:".utf8), retentionMilliseconds: 500), NamespacePolicy(),
            ])
        ),
        replicationFactor: 2,
        seed: 1
    )

    // MARK: Streams of commands

    private func command(_ number: UInt64) -> CommandStream.Command {
        let token = RequestToken(session: SessionID(slot: 0, generation: 0), command: number)
        return CommandStream.Command(bytes: [1], hub: 0, token: token, deadline: .distantFuture)
    }

    private func stream(of count: UInt64) -> CommandStream {
        var stream = CommandStream(relay: relay)
        for number in 1...count { stream.append(command(number)) }
        return stream
    }

    @Test("a relay acknowledges the outcomes that it has seen, and not the next one")
    func acknowledgedOutcomes() {
        var stream = stream(of: 3)
        let first = stream.next(for: partition)
        #expect(first?.acknowledgedBelow == 1)
        _ = stream.decide(1)
        _ = stream.removeDecided()
        stream.restart()
        let second = stream.next(for: partition)
        #expect(second?.first == 2)
        #expect(second?.acknowledgedBelow == 2)
    }

    @Test("a client is told the outcome of its command once, even if the owner repeats it")
    func repeatedOutcome() {
        var stream = stream(of: 2)
        let first = stream.decide(2)
        let second = stream.decide(2)
        #expect(first?.token == command(2).token)
        #expect(second?.token == nil)
    }

    @Test("a late refusal of an earlier attempt does not concern the current one")
    func lateRefusal() throws {
        var stream = stream(of: 1)
        let message = stream.next(for: partition)
        let attempt = try #require(message).attempt
        let refusal = PublishRefusal(partition: partition, relay: relay, attempt: attempt, owner: nil)
        let isRefused = stream.isRefused(by: refusal)
        stream.restart()
        let isRefusedLater = stream.isRefused(by: refusal)
        #expect(isRefused)
        #expect(!isRefusedLater)
    }

    @Test("after a hole, an owner refuses the rest of the attempt, and takes only the next attempt from then on")
    func brokenStream() {
        var streams = InboundStreams()
        let verdicts = [(1, 1), (1, 3), (1, 2), (2, 2), (1, 3), (2, 3)].map { attempt, first in
            let message = PublishStream(
                partition: partition,
                relay: relay,
                attempt: UInt32(attempt),
                first: UInt64(first),
                acknowledgedBelow: 1,
                commands: [[1]]
            )
            return streams.receive(message, from: NodeID(2), isOwn: false)
        }
        #expect(verdicts == [.taken, .refused, .refused, .taken, .outdated, .taken])
    }

    @Test("an owner ignores commands whose sequence numbers would overflow")
    func impossibleSequence() {
        var streams = InboundStreams()
        let message = PublishStream(
            partition: partition,
            relay: relay,
            attempt: 1,
            first: .max,
            acknowledgedBelow: 1,
            commands: [[1]]
        )
        let verdict = streams.receive(message, from: NodeID(2), isOwn: false)
        #expect(verdict == .outdated)
    }

    // MARK: Relays

    @Test("a relay that has lost the owner no longer names it to others")
    func lostOwner() {
        let context = ShardContext(settings: settings, now: .zero, wall: 0)
        context.peers.connect(NodeID(2), at: .zero)
        let relay = Relay(partition: partition, relay: relay, context: context)
        relay.note(NodeID(2), term: 1)
        #expect(relay.owner == NodeID(2))
        relay.loseOwner()
        #expect(relay.owner == nil)
        #expect(relay.claimant == nil)
    }

    @Test("a decided command frees capacity for another one")
    func capacityForCommands() {
        var settings = settings
        settings.pendingPublishes = 1
        let context = ShardContext(settings: settings, now: .zero, wall: 0)
        let relay = Relay(partition: partition, relay: relay, context: context)
        relay.append(command(1))
        let before = relay.refusal(of: [1])
        _ = relay.decide(1)
        relay.removeDecided()
        let after = relay.refusal(of: [1])
        #expect(before == .busy)
        #expect(after == nil)
    }

    @Test("a request is stale when it has been unanswered for longer than the timeout")
    func staleRequest() {
        var requests = OwnerRequests<Int>(of: relay)
        let token = requests.add(1, until: .distantFuture)
        let sentAt = Instant.zero + .seconds(10)
        let isStaleUnsent = requests.isStale(token, after: .seconds(2), at: sentAt)
        requests.noteSent(token, at: sentAt)
        let isStaleSoon = requests.isStale(token, after: .seconds(2), at: sentAt + .seconds(2))
        let isStaleLater = requests.isStale(token, after: .seconds(2), at: sentAt + .seconds(3))
        #expect(!isStaleUnsent)
        #expect(!isStaleSoon)
        #expect(isStaleLater)
    }

    // MARK: Confirmed reads

    /// The Raft state of a node that leads alone.
    private func leader() throws -> RaftNode {
        let cluster = try MiniCluster(nodes: 1, partitions: 1)
        cluster.run(milliseconds: 2000)
        return try #require(cluster.broker(1).raftNode(GroupID(partition: partition)))
    }

    @Test("a read joins a request to the majority until its answer is known")
    func readAfterAnswer() throws {
        var raft = try leader()
        var reads = ConfirmedReads<Int>()
        let hasAsked = reads.ask(1, &raft)
        let hasJoined = reads.join(2)
        reads.note([ReadState(context: 1, index: 1)])
        let hasJoinedLate = reads.join(3)
        let ready = reads.takeReady(applied: 1).map { $0.read }
        #expect(hasAsked)
        #expect(hasJoined)
        #expect(!hasJoinedLate)
        #expect(ready == [1, 2])
        for read in [4, 5] { _ = reads.ask(read, &raft) }
        reads.note([ReadState(context: 2, index: 7)])
        expectSame([6, 7, 99].map { reads.takeReady(applied: $0).count }, [0, 1, 0])
    }

    @Test("a read does not join a request to the majority that is already sent")
    func readAfterRequest() throws {
        var raft = try leader()
        var reads = ConfirmedReads<Int>()
        let hasAsked = reads.ask(1, &raft)
        reads.close()
        let hasJoined = reads.join(2)
        #expect(hasAsked)
        #expect(!hasJoined)
    }

    // MARK: Rooms

    /// A partition with a message in `short:a`, which expires after 500 ms, and one in `a`, which stays.
    private func state() throws -> PartitionState {
        var batch = RoomEntryWriter(timestamp: 1000)
        batch.configure(settings.hub.namespaces, epochSeed: 1)
        batch.adopt(format: PartitionFormat.newest)
        for (row, room) in ["short:a", "a"].enumerated() {
            let command = PublishCommand(room: RoomName(room), body: [1, 2, 3]).encoded()
            batch.publish(relay: relay, sequence: UInt64(row + 1), acknowledgedBelow: 1, command: command[...])
        }
        var state = PartitionState(partition: partition)
        var effects: [PartitionState.Effect] = []
        try state.apply(index: 1, data: batch.bytes, into: &effects)
        return state
    }

    @Test("messages of a room's new epoch are not sent under its former one", arguments: [0, 20])
    func epochsOfOutgoingRooms(otherRooms: Int) {
        let room = RoomName("a")
        let audience = Audience()
        let outgoing = OutgoingRooms()
        audience.register(NodeID(2), in: room, subscribers: 1)
        func add(_ offset: UInt64, in room: RoomName, epoch: UInt64) {
            _ = outgoing.add(Publication(offset: offset, timestamp: 0, body: []), in: room, epoch: epoch, audience)
        }
        for number in 0..<otherRooms { add(1, in: RoomName("other-\(number)"), epoch: 3) }
        add(5, in: room, epoch: 3)
        add(1, in: room, epoch: 9)
        add(2, in: room, epoch: 9)
        let rows = outgoing.rows.filter { $0.name == room }
        let offsets: [[UInt64]] = rows.map { $0.publications.map(\.offset) }
        #expect(rows.map(\.epoch) == [3, 9])
        #expect(offsets == [[5], [1, 2]])

        // The next entries begin new rows, whatever the earlier ones were.
        var drained = 0
        outgoing.drain { _ in drained += 1 }
        #expect(drained == otherRooms + 2)
        add(3, in: room, epoch: 9)
        #expect(outgoing.rows.map { $0.publications.map(\.offset) } == [[3]])
    }

    @Test("a room that is being deleted cannot be registered, even while it still has expired messages")
    func endingRoom() throws {
        var state = try state()
        var deletions = RoomDeletions()
        let room = RoomName("short:a")
        let audience = Audience()
        let (commands, _) = deletions.next(
            &state,
            audience,
            isPressing: true,
            time: 100_000,
            at: .zero,
            vacancy: .seconds(60)
        )
        #expect(commands.map(\.ending) == [[room]])
        #expect(!state.isVacant(room))
        let mayRegister = deletions.mayRegister(room, state, audience)
        deletions.ended()
        let mayRegisterLater = deletions.mayRegister(room, state, audience)
        #expect(!mayRegister)
        #expect(mayRegisterLater)
    }

    @Test("a missing room cannot be registered during a deletion, which preserves the epochs already handed out")
    func missingRoom() throws {
        var state = try state()
        var deletions = RoomDeletions()
        let audience = Audience()
        func mayRegister(_ room: String) -> Bool {
            deletions.mayRegister(RoomName(room), state, audience)
        }
        let mayRegisterBefore = mayRegister("b")
        let (commands, _) = deletions.next(
            &state,
            audience,
            isPressing: true,
            time: 100_000,
            at: .zero,
            vacancy: .seconds(60)
        )
        #expect(commands.map(\.told) == [[RoomName("b")]])
        let mayRegisterMeanwhile = mayRegister("c")
        deletions.ended()
        let mayRegisterLater = mayRegister("c")
        #expect(mayRegisterBefore)
        #expect(!mayRegisterMeanwhile)
        #expect(mayRegisterLater)
    }

    @Test("after a deletion by the primary, a standby forgets the missing rooms that have no listeners")
    func missingRoomsOnStandby() throws {
        var state = try state()
        var deletions = RoomDeletions()
        let audience = Audience()
        func told(at time: Timestamp) -> [RoomName] {
            defer { deletions.ended() }
            return deletions.next(&state, audience, isPressing: true, time: time, at: .zero, vacancy: .seconds(60))
                .commands.flatMap(\.told)
        }
        #expect(told(at: 100_000).isEmpty)
        for room in ["left", "stayed"] { _ = deletions.mayRegister(RoomName(room), state, audience) }
        audience.register(NodeID(2), in: RoomName("stayed"), subscribers: 1)

        var batch = RoomEntryWriter(timestamp: 100_000)
        var effects = [PartitionState.Effect]()
        batch.end([RoomName("short:a")], told: [])
        let command = PublishCommand(room: RoomName("short:b"), body: [1]).encoded()
        batch.publish(relay: relay, sequence: 3, acknowledgedBelow: 1, command: command[...])
        try state.apply(index: 2, data: batch.bytes, into: &effects)
        _ = deletions.mayRegister(RoomName("recent"), state, audience)
        #expect(state.era == 1)
        #expect(told(at: 200_000) == [RoomName("recent"), RoomName("stayed")])
    }

    /// The room "short:a" has been empty since the time 100,000.
    private func stateWithVacantRoom() throws -> PartitionState {
        var state = try state()
        var batch = RoomEntryWriter(timestamp: 100_000)
        var effects = [PartitionState.Effect]()
        batch.housekeeping()
        try state.apply(index: 2, data: batch.bytes, into: &effects)
        return state
    }

    @Test("an empty room is deleted after the vacancy time, and at once near the room limit")
    func vacantRoom() throws {
        func ending(at time: Timestamp, isPressing: Bool) throws -> [RoomName] {
            var state = try stateWithVacantRoom()
            var deletions = RoomDeletions()
            let vacancy = Interval.seconds(60)
            return deletions.next(&state, Audience(), isPressing: isPressing, time: time, at: .zero, vacancy: vacancy)
                .commands.flatMap(\.ending)
        }
        expectSame(try ending(at: 159_999, isPressing: false), [])
        expectSame(try ending(at: 160_000, isPressing: false), [RoomName("short:a")])
        expectSame(try ending(at: 100_000, isPressing: true), [RoomName("short:a")])
    }

    @Test("an empty room with a listener stays near the room limit, and is looked at again after the vacancy time")
    func vacantRoomWithListener() throws {
        var state = try stateWithVacantRoom()
        var deletions = RoomDeletions()
        let audience = Audience()
        audience.register(NodeID(2), in: RoomName("short:a"), subscribers: 1)
        let steps: [(Timestamp, Int)] = [(100_000, 1), (100_999, 0), (101_000, 1)]
        for (time, visited) in steps {
            let found = deletions.next(&state, audience, isPressing: true, time: time, at: .zero, vacancy: .seconds(1))
            expectSame([found.commands.count, found.visited], [0, visited])
        }
    }

    @Test("deletions never overlap, and are a second apart unless the room limit is near")
    func deletionPace() throws {
        var state = try stateWithVacantRoom()
        var deletions = RoomDeletions()
        let began = Instant.zero + Interval.seconds(5)
        func mayDelete(after milliseconds: UInt64, isPressing: Bool) -> Bool {
            let now = began + Interval.milliseconds(milliseconds)
            return deletions.mayDelete(isPressing: isPressing, at: now, registrationTime: .zero, vacancy: .zero)
        }
        _ = deletions.next(&state, Audience(), isPressing: false, time: 100_000, at: began, vacancy: .zero)
        expectSame(mayDelete(after: 1000, isPressing: true), false)
        deletions.ended()
        expectSame(mayDelete(after: 0, isPressing: true), true)
        expectSame(mayDelete(after: 999, isPressing: false), false)
        expectSame(mayDelete(after: 1000, isPressing: false), true)
    }

    @Test("an interrupted log sweep is retried, and a complete one is not repeated needlessly")
    func interruptedSweep() throws {
        var state = try state()
        var batch = RoomEntryWriter(timestamp: 100_000)
        batch.housekeeping()
        var effects: [PartitionState.Effect] = []
        try state.apply(index: 2, data: batch.bytes, into: &effects)
        var sweep = SweepSchedule()
        var now = Instant.zero
        var begun: [Bool] = []
        for isWhole in [false, true, true] {
            now = now + settings.cleanup
            begun.append(sweep.begin(&state, at: now, cleanup: settings.cleanup, sweepBytes: settings.sweepBytes))
            sweep.finish(isWhole: isWhole)
        }
        #expect(begun == [true, true, false])
    }
}

extension CommandStream {
    mutating func next(for partition: PartitionID, window: InFlight.Amount = .init(commands: .max, bytes: .max))
        -> PublishStream?
    {
        hasNext(in: window) ? takeNext(for: partition, window: window, reusing: []) : nil
    }
}
