import Primitives
import Rooms
import Testing

/// Cursors that hold messages beyond retention, as those of webhooks do.
@Suite struct BacklogTests {
    private let room = RoomName("a")
    private let holding = CursorDetails(backlogLimit: 20_000)
    private let texts = (1...200).map(String.init)
    private static let policies = [
        NamespacePolicy(retentionCount: 10), NamespacePolicy(retentionBytes: 10),
        NamespacePolicy(retentionMilliseconds: 1000),
    ]

    @Test("unacknowledged messages outlive retention and sweeps, unseen by other readers", arguments: policies)
    func held(policy: NamespacePolicy) throws {
        var (partition, plain) = (try Partition(level: 4, policy), try Partition(level: 4, policy))
        try partition.store("hook", holding)
        try partition.publish("a", texts)
        try plain.publish("a", texts)
        partition.now += 5000
        try partition.restart()
        try partition.entry { $0.housekeeping() }
        try partition.sweep()
        #expect(try partition.read("a", from: 1).map(\.1) == texts)
        let head = plain.state.head(of: room, at: partition.now)
        #expect(head.first > 100 && partition.state.head(of: room, at: partition.now) == head)
        #expect(!partition.state.isExpiryDue(at: partition.now + 60_000), "waiting causes no writes")
        let backlog = partition.state.backlog(of: Array("hook".utf8), in: room)
        #expect(backlog.messages == 200 && backlog.exceedsRetention)
        try partition.store("hook", at: 50, holding)
        #expect(partition.head("a").first == 51)
        try partition.store("hook", at: 200, holding)
        #expect(partition.head("a") == head)
    }

    @Test("a sweep does not make held messages visible again")
    func staysHidden() throws {
        var partition = try Partition(level: 4, NamespacePolicy(retentionBytes: 10))
        try partition.store("hook", holding)
        try partition.publish("a", Array(texts[..<27]))
        try partition.sweep()
        try partition.publish("a", Array(texts[27..<100]))
        #expect(partition.state.head(of: room, at: partition.now).first == 92)
        try partition.sweep()
        #expect(partition.state.head(of: room, at: partition.now).first == 92)
        #expect(try partition.read("a", from: 1).map(\.1) == Array(texts[..<100]))
    }

    @Test("a backlog is truncated at its limit, and released when its cursor is no longer used")
    func bounded() throws {
        var partition = try Partition(level: 4, NamespacePolicy(retentionCount: 10))
        try partition.store("hook", holding)
        for _ in 0..<5 { try partition.publish("a", texts) }
        #expect((20_000..<24_000).contains(partition.state.retainedBytes))
        let first = partition.head("a").first
        #expect(partition.state.backlog(of: Array("hook".utf8), in: room).messages == 1001 - first)
        partition.now += PartitionState.cursorIdle
        try partition.entry { $0.expire(slots: [0]) }
        #expect(partition.head("a").first == first)
        partition.now += 1
        try partition.entry { $0.housekeeping() }
        #expect(partition.head("a").first == 991)
    }

    @Test("a replica that starts from snapshots stays equal, and the log has no holes", arguments: 1...UInt64(5))
    func replicas(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        var partition = try Partition(level: 4, NamespacePolicy(retentionCount: 300, retentionMilliseconds: 2000))
        var effects: [PartitionState.Effect] = []
        for _ in 0..<150 {
            var other = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
            partition.now += random.below(400)
            switch random.below(8) {
            case 0:
                let details = CursorDetails(backlogLimit: random.below(4) * 2000)
                try partition.store("hook\(random.below(2))", at: random.below(partition.head("a").next), details)
            case 1: try partition.sweep(bytes: 1 + Int(random.below(2000)))
            case 2...4: try partition.entry { $0.housekeeping() }
            default: try partition.publish("a", Array(texts.prefix(Int(random.below(40)))))
            }
            for entry in partition.log[Int(other.applied)...] {
                try other.apply(index: entry.index, data: entry.data, into: &effects)
            }
            try #require(other.digest == partition.state.digest)
            let head = partition.head("a")
            try #require(try partition.read("a", from: 1).map(\.0) == Array(head.first..<head.next))
        }
    }

    @Test("a backlog counts the messages after the cursor, and says whether retention would have removed some")
    func figures() throws {
        var partition = try Partition(level: 4, NamespacePolicy(retentionCount: 10))
        try partition.store("hook", holding)
        try partition.publish("a", Array(repeating: "x", count: 20))
        for (offset, count): (UInt64, UInt64) in [(9, 11), (10, 10), (20, 0)] {
            try partition.store("hook", at: offset, holding)
            let expected = ConsumerBacklog(messages: count, bytes: 51 * count, exceedsRetention: count > 10)
            #expect(partition.state.backlog(of: Array("hook".utf8), in: room) == expected)
        }
    }

    @Test("the slowest cursor holds messages until it drops its limit, whichever others are replaced")
    func holders() throws {
        var partition = try Partition(level: 4, NamespacePolicy(retentionCount: 10))
        let device = CursorDetails(author: Author(.anonymous, limits: UserLimits(cursors: 1)))
        try partition.store("idle", device)
        for name in ["slow", "fast"] { try partition.store(name, holding) }
        partition.now += 25 * 3_600_000
        try partition.store("new", device)
        try partition.publish("a", texts)
        try partition.store("fast", at: 150, holding)
        #expect(partition.head("a").first == 1)
        try partition.store("slow", CursorDetails())
        #expect(partition.head("a").first == 151)
    }

    @Test("a room lists each of its consumers with its lag and its attempts at the next message")
    func listed() throws {
        var partition = try Partition(level: 4, NamespacePolicy(retentionCount: 10))
        try partition.publish("a", texts)
        try partition.store("done", at: 200, CursorDetails(failures: FailedAttempts(2, at: 200)))
        try partition.store("stuck", at: 50, CursorDetails(failures: FailedAttempts(3, at: 51)))
        try partition.store("elsewhere", in: "b", CursorDetails())
        let expected: [ConsumerProgress] = [
            ConsumerProgress(name: Array("done".utf8), offset: 200, lag: 0, attempts: 0),
            ConsumerProgress(name: Array("stuck".utf8), offset: 50, lag: 150, attempts: 3),
        ]
        #expect(partition.state.consumers(of: room) == expected)
        #expect(partition.state.consumers(of: RoomName("unknown")).isEmpty)
    }

    @Test("a new cursor does not hold messages that have already expired")
    func lateHold() throws {
        var partition = try Partition(level: 4, NamespacePolicy(retentionMilliseconds: 1000))
        try partition.publish("a", ["1"])
        partition.now += 5000
        try partition.store("hook", holding)
        #expect(partition.head("a").first == 2)
    }
}
