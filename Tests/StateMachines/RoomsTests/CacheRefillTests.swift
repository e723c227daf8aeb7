import Primitives
import Rooms
import Testing

@Suite struct CacheRefillTests {
    private static let limit = 128 << 10
    private let room = RoomName("a1")
    private let texts = (1...10).map { "message \($0)" }

    /// Ten messages, a second apart, that have been evicted by those of a room with a similar name.
    private func evicted() throws -> Partition {
        var policy = NamespacePolicy()
        policy.retentionMilliseconds = 3_600_000
        var partition = try Partition(namespaces: [policy], tail: Self.limit)
        for text in texts {
            partition.now += 1000
            try partition.publish("a1", [text])
            try partition.publish("b1", ["other"])
        }
        try evict(&partition)
        return partition
    }

    private func evict(_ partition: inout Partition) throws {
        try partition.publish("b1", Array(repeating: String(repeating: "x", count: 500), count: 300))
    }

    /// Nil if the messages are cached.
    private func scan(_ partition: Partition, from offset: UInt64 = 1, limit: Int = 100, at time: Timestamp = 0) throws
        -> LogScan?
    {
        let read = partition.state.read(room, from: offset, limit: limit, maxBytes: .max, at: time)
        guard case .log(var found) = read else { return nil }
        while !found.isComplete { try found.consume(partition.log[Int(found.index) - 1]) }
        return found
    }

    @Test("overlapping reads and newer messages join up in the cache, within its limit")
    func joins() throws {
        var partition = try evicted()
        let scans = [try #require(try scan(partition, from: 6)), try #require(try scan(partition))]
        try partition.publish("a1", ["new"])
        for found in scans + scans { partition.state.cache(found) }
        #expect(try scan(partition) == nil && partition.state.tailBytes <= Self.limit)
        #expect(try partition.read("a1", from: 1).map(\.1) == texts + ["new"])
        try evict(&partition)
        #expect(try scan(partition, from: 10) != nil)
    }

    @Test("a read that stops short of the newest message is not cached")
    func gap() throws {
        var partition = try evicted()
        let found = try #require(try scan(partition, limit: 9))
        partition.state.cache(found)
        #expect(try partition.read("a1", from: 1).map(\.1) == texts)
    }

    @Test("a read that starts among expired messages is cached, and they stay hidden")
    func expired() throws {
        var partition = try evicted()
        let time = partition.now + 3_600_000 - 2500
        let found = try #require(try scan(partition, at: time))
        #expect(found.publications.map(\.offset) == [8, 9, 10])
        partition.state.cache(found)
        guard case .publications(let cached) = partition.state.read(room, from: 1, limit: 9, maxBytes: .max, at: time)
        else {
            Issue.record("the read has missed the cache")
            return
        }
        #expect(cached.map(\.offset) == [8, 9, 10])
    }

    @Test("the cache holds what its rooms retain, not everything that fits")
    func followsRetention() throws {
        var policy = NamespacePolicy()
        policy.retentionMilliseconds = 100_000
        var partition = try Partition(namespaces: [policy], tail: 4 << 20)
        for _ in 0..<1000 {
            partition.now += 1000
            try partition.publish("a1", [String(repeating: "x", count: 1000)])
        }
        #expect((100_000..<250_000).contains(partition.state.tailBytes))
        #expect(try scan(partition) == nil, "the retained messages are still cached")
    }

    @Test("messages that were cleared during a read do not come back")
    func cleared() throws {
        var partition = try evicted()
        let found = try #require(try scan(partition))
        _ = try partition.send(RoomOperation.clear(room).encoded())
        try partition.publish("a1", ["new"])
        partition.state.cache(found)
        #expect(try partition.read("a1", from: 1).map(\.1) == ["new"])
    }

    @Test("a room that was deleted and recreated during a read does not get its former messages")
    func recreated() throws {
        var partition = try evicted()
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        let found = try #require(try scan(partition))
        _ = try partition.send(RoomOperation.clear(room).encoded())
        #expect(try partition.end(["a1"]) == 1)
        try partition.publish("a1", ["new"])
        try evict(&partition)
        partition.state.cache(found)
        #expect(try partition.read("a1", from: 1).map(\.1) == ["new"])
    }
}
