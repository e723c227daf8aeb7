import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

/// A partition with a room for each user, whose log is not kept.
private struct UserRooms {
    private(set) var state = PartitionState(partition: PartitionID(0), tailBytesMax: 0)
    private var now: Timestamp = 1_700_000_000_000
    private var sequence: UInt64 = 0

    init() throws {
        let kept = NamespacePolicy(prefix: Array("kept:".utf8))
        try entry {
            $0.configure(NamespaceTable([kept, NamespacePolicy(retentionMilliseconds: 1000)]), epochSeed: 5)
            $0.adopt(format: PartitionFormat.newest)
        }
    }

    private mutating func entry(_ fill: (inout RoomEntryWriter) -> Void) throws {
        var batch = RoomEntryWriter(timestamp: now)
        var effects: [PartitionState.Effect] = []
        fill(&batch)
        try state.apply(index: state.applied + 1, data: batch.bytes, into: &effects)
    }

    /// Publishes to 100 new rooms, of which one keeps its message.
    mutating func addHundred() throws {
        let body = MessageBody(payload: Array("\"hello\"".utf8)[...]).encoded()
        let numbers = sequence + 1...sequence + 100
        sequence += 100
        try entry { batch in
            for number in numbers {
                let room = RoomName("\(number % 100 == 0 ? "kept" : "user"):\(10_000_000 + number)")
                let command = PlainMessage(room: room, body: body[...]).command
                batch.publish(
                    relay: RelayID(rawValue: 1),
                    sequence: number,
                    acknowledgedBelow: number,
                    command: command[...]
                )
            }
        }
    }

    mutating func deleteExpired() throws {
        now += 2000
        try entry { $0.housekeeping() }
        let vacant = state.vacantRooms(since: now, limit: .max)
        try entry { $0.end(vacant, told: []) }
    }
}

@Suite("The memory of rooms", .ownThread(nice: 5))
struct RoomMemoryTests {
    @Test("a room with one message takes at most 250 bytes, is shared with a snapshot, and gives them back")
    func bytesPerRoom() async {
        await #expect(processExitsWith: .success) {
            // A process of its own: the heap is not shared with other tests.
            closeInheritedSockets()
            // The table of names has just doubled.
            let count = 50_000
            func expect(_ what: String, since start: Int, atMost limit: Int) {
                let bytes = (heapInUse() - start) / count
                #expect(bytes <= limit, "\(what): \(bytes) bytes per room")
            }
            var rooms = try UserRooms()
            let empty = heapInUse()
            for _ in 0..<count / 100 { try rooms.addHundred() }
            #expect(rooms.state.roomCount == count)
            expect("after publishing", since: empty, atMost: 250)

            do {
                let snapshot = rooms.state.encodeSnapshot(withIndex: true)
                let before = heapInUse()
                let loaded = try PartitionState(partition: PartitionID(0), snapshot: snapshot)
                withExtendedLifetime((snapshot, loaded)) { expect("after loading", since: before, atMost: 250) }
            }
            do {
                let (before, saved) = (heapInUse(), rooms.state)
                try rooms.addHundred()
                try withExtendedLifetime(saved) {
                    expect("during a snapshot", since: before, atMost: 40)
                    try rooms.addHundred()
                }
            }
            try rooms.deleteExpired()
            withExtendedLifetime(rooms) { expect("after 99 % were deleted", since: empty, atMost: 45) }
            #expect(rooms.state.roomCount == count / 100 + 2)
        }
    }

    /// Two partitions of about 1,200 rooms each.
    private func largePartitions(adjust: (inout BrokerSettings) -> Void = { _ in }) throws -> MiniCluster {
        let cluster = try MiniCluster(nodes: 3, partitions: 2, adjust: adjust)
        cluster.announceLevels([1: FeatureLevel.newest, 2: FeatureLevel.newest, 3: FeatureLevel.newest])
        cluster.run(milliseconds: 4000)
        let client = MiniClient(cluster, on: 1)
        for number in 0..<2400 {
            client.publish("user:\(number)", "x")
            if number % 100 == 99 { cluster.run(milliseconds: 10) }
        }
        return cluster
    }

    private func states(_ cluster: MiniCluster, at node: Int) -> [PartitionState] {
        (0..<2).compactMap { cluster.broker(node).partitionState(PartitionID($0)) }
    }

    @Test("large partitions save their snapshots one after another")
    func savesInTurn() throws {
        let cluster = try largePartitions { $0.snapshotBytes = 1 << 20 }
        try #require(states(cluster, at: 1).map { $0.roomCount > 1024 } == [true, true])
        let before = cluster.saves.count
        func saved() -> [GroupID] { cluster.saves[before...].filter { $0.node == NodeID(1) }.map(\.group) }
        cluster.holdsSaves = true
        let client = MiniClient(cluster, on: 1)
        for number in 0..<100 {
            client.publish("user:\(number)", String(repeating: "x", count: 30_000))
            cluster.settle()
        }
        #expect(saved().count == 1)
        for finish in cluster.savesHeld { finish() }
        cluster.settle()
        #expect(Set(saved()).count == 2)
    }

    @Test("large partitions that have received snapshots rebuild their indexes one after another")
    func indexesInTurn() throws {
        let cluster = try largePartitions()
        let disk = cluster.disk(3).map { group, replica in
            guard let state = group.partition.flatMap(cluster.broker(3).partitionState),
                let raft = cluster.broker(3).raftNode(group)
            else { return (group, replica) }
            var saved = replica
            saved.snapshot = SnapshotDescriptor(index: state.applied, term: raft.term, membership: raft.membership)
            saved.snapshotState = state.encodeSnapshot()
            return (group, saved)
        }
        cluster.kill(3)
        cluster.holdsReads = true
        try cluster.revive(3, disk)
        cluster.run(milliseconds: 1000)
        #expect(states(cluster, at: 3).map(\.hasIndex) == [false, false] && cluster.readsHeld.count == 1)
        cluster.holdsReads = false
        cluster.releaseReads()
        cluster.run(milliseconds: 1000)
        #expect(states(cluster, at: 3).map(\.hasIndex) == [true, true])
    }
}
