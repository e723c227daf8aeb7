import Primitives
import Rooms
import Testing

@Suite("The index by room") struct RoomIndexTests {
    private static let rooms = ["all:a", "all:b", "few:a", "timed:a"]

    private func empty() throws -> Partition {
        let policies = [
            NamespacePolicy(prefix: Array("all:".utf8)),
            NamespacePolicy(prefix: Array("few:".utf8), retentionCount: 150),
            NamespacePolicy(prefix: Array("timed:".utf8), retentionMilliseconds: 3000),
        ]
        var partition = try Partition(namespaces: policies, tail: 0)
        try partition.entry { $0.adopt(format: PartitionFormat.identity) }
        return partition
    }

    /// Reads only what the scan asks for. Returns the messages, and the entries that it took.
    private func read(
        _ partition: Partition,
        _ room: String,
        from: UInt64,
        limit: Int
    ) throws -> (publications: [Publication], entries: [LogIndex]) {
        let state = partition.state
        guard case .log(var scan) = state.read(RoomName(room), from: from, limit: limit, maxBytes: .max, at: state.now)
        else { return ([], []) }
        var entries: [LogIndex] = []
        while case let wanted = scan.wanted(upTo: state.applied), !wanted.isEmpty {
            entries += wanted
            for index in wanted {
                while !scan.isComplete, scan.index == index { try scan.consume(partition.log[Int(index) - 1]) }
            }
        }
        return (scan.publications, entries)
    }

    private func restart(_ partition: inout Partition, from snapshot: [UInt8]) throws {
        partition.state = try PartitionState(partition: partition.state.partition, snapshot: snapshot, tailBytesMax: 0)
    }

    private func rebuild(_ partition: inout Partition, steps: Int = 1_000_000) throws {
        for _ in 0..<steps {
            guard let next = partition.state.entriesToIndex()?.lowerBound else { return }
            _ = try partition.state.addToIndex(partition.log[Int(next) - 1])
        }
    }

    /// 300 messages of one room. The gaps between them have up to 200 entries.
    private func sparse() throws -> (Partition, entries: [LogIndex]) {
        var partition = try empty()
        var entries: [LogIndex] = []
        for number in 0..<300 {
            try partition.publish("all:a", ["\(number)"])
            entries.append(partition.state.applied)
            for _ in 0..<(number % 100 == 90 ? 200 : 2) { try partition.publish("all:b", ["other"]) }
        }
        return (partition, entries)
    }

    @Test("a page reads exactly the entries of its messages", arguments: [1, 60, 120, 281])
    func exact(from: Int) throws {
        let (partition, entries) = try sparse()
        let page = try read(partition, "all:a", from: UInt64(from), limit: 20)
        #expect(page.publications.map { Int($0.offset) } == Array(from..<(from + 20)))
        #expect(page.entries == Array(entries[(from - 1)..<(from + 19)]))
    }

    @Test("a snapshot keeps the index, which changes neither the digest nor the snapshots for older versions")
    func saved() throws {
        var (partition, entries) = try sparse()
        let digest = partition.state.digest
        let plain = partition.state.encodeSnapshot()
        let indexed = partition.state.encodeSnapshot(withIndex: true)
        #expect(indexed.count - plain.count < 2 * partition.log.count)
        try restart(&partition, from: indexed)
        #expect(partition.state.hasIndex)
        #expect(partition.state.digest == digest)
        #expect(partition.state.encodeSnapshot() == plain)
        try partition.publish("all:a", ["after the restart"])
        entries.append(partition.state.applied)
        #expect(try read(partition, "all:a", from: 1, limit: 1000).entries == entries)
    }

    @Test("an index that is missing or cannot be decoded is rebuilt", arguments: [nil, 1, 500] as [Int?])
    func rebuilt(lostBytes: Int?) throws {
        var (partition, entries) = try sparse()
        let before = try read(partition, "all:a", from: 1, limit: 300).publications
        let snapshot = partition.state.encodeSnapshot(withIndex: lostBytes != nil)
        try restart(&partition, from: Array(snapshot.dropLast(lostBytes ?? 0)))
        #expect(!partition.state.hasIndex)
        #expect(try read(partition, "all:a", from: 1, limit: 300).publications == before)
        try partition.publish("all:a", ["during the rebuild"])
        entries.append(partition.state.applied)
        try rebuild(&partition)
        #expect(partition.state.hasIndex)
        #expect(try read(partition, "all:a", from: 1, limit: 1000).entries == entries)
    }

    @Test("an index that does not match the log gives an error, not other messages")
    func mismatched() throws {
        var (partition, _) = try sparse()
        var snapshot = partition.state.encodeSnapshot(withIndex: true)
        // The index ends with the distance of the other room's last message, which shares an entry with none.
        snapshot[snapshot.count - 1] = 0
        try restart(&partition, from: snapshot)
        let last = partition.head("all:b").next - 1
        #expect(throws: DecodeError.self) { try read(partition, "all:b", from: last, limit: 1) }
        partition.state.discardIndex()
        #expect(try read(partition, "all:b", from: last, limit: 1).publications.map(\.offset) == [last])
    }

    @Test("the index shrinks with retention")
    func bounded() throws {
        var partition = try empty()
        for _ in 0..<300 { try partition.publish("few:a", Array(repeating: "x", count: 10)) }
        #expect(partition.state.indexBytes < 400)
    }

    @Test(
        "pages are right through retries, sweeps, expiry, clocks that go back, restarts and unfinished rebuilds",
        arguments: 1...6 as ClosedRange<UInt64>
    )
    func random(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        func number(below limit: Int) -> Int { Int(random.next() % UInt64(limit)) }
        var partition = try empty()
        for step in 0..<700 {
            let room = Self.rooms[number(below: Self.rooms.count)]
            partition.now = partition.now + UInt64(number(below: 60)) - 20
            switch number(below: 100) {
            case 0: try partition.sweep(bytes: 1 + number(below: 3000))
            case 1: try restart(&partition, from: partition.state.encodeSnapshot(withIndex: number(below: 3) > 0))
            case 2...5: try partition.entry { $0.housekeeping() }
            case 6...20: try rebuild(&partition, steps: number(below: 80))
            case 21...30: try partition.publish(room, ["first", "repeated"], key: "key \(step / 20)")
            default: try partition.publish(room, (0...number(below: 5)).map { "\(step).\($0)" })
            }
            guard step % 7 == 0 else { continue }
            let name = RoomName(room)
            let state = partition.state
            let head = state.head(of: name, at: state.now)
            let from = head.first + UInt64(number(below: Int(head.next - head.first) + 1))
            let limit = 1 + number(below: 100)
            let expected = partition.effects.compactMap { effect -> Publication? in
                guard case .published(_, _, name, _, let publication?) = effect, publication.offset >= from,
                    publication.timestamp >= state.horizon(of: name, at: state.now)
                else { return nil }
                return publication
            }
            let found = try read(partition, room, from: from, limit: limit).publications
            #expect(found == Array(expected.prefix(limit)), "step \(step)")
        }
        try rebuild(&partition)
        #expect(partition.state.hasIndex)
    }
}
