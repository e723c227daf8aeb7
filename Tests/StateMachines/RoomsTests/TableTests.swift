import Primitives
import Rooms
import Testing

extension Partition {
    /// Without a value, the key is removed.
    @discardableResult
    fileprivate mutating func set(_ key: String, _ value: String?, _ terms: TableTerms = TableTerms()) throws
        -> PublishOutcome?
    {
        var message = MessageBody(payload: Array((value ?? "null").utf8)[...])
        message.key = Array(key.utf8)
        message.isRemoval = value == nil
        return try send(PublishCommand(RoomName("t"), message, terms).encoded())
    }

    /// Removes expired keys as an owner does.
    fileprivate mutating func expireKeys() throws {
        while case let removals = state.expiredKeys(at: now, limit: 7), !removals.isEmpty {
            try entry { for removal in removals { $0.change(removal) } }
        }
    }

    /// "key=value", read in pages.
    fileprivate func rows(limit: Int = 3) throws -> [String] {
        var rows = [String]()
        var next = [UInt8]?([])
        var state = state
        while let after = next {
            let page = state.page(TableQuery(room: RoomName("t"), after: after, limit: limit), at: now)
            for body in try page.publications.map({ try MessageBody(decoding: $0.body) }) {
                rows.append(String(decoding: (body.key ?? []) + [UInt8(ascii: "=")] + body.payload, as: UTF8.self))
            }
            next = page.next
        }
        return rows
    }

    fileprivate var keyCount: Int {
        var state = state
        return state.table(of: RoomName("t")).count
    }
}

@Suite struct TableTests {
    @Test("a table has the newest value of each key, in pages and in snapshots", arguments: 0..<UInt64(3))
    func likeDictionary(seed: UInt64) throws {
        var partition = try Partition()
        var random = Xoshiro256(seed: seed)
        var model: [String: (value: String, deadline: Timestamp)] = [:]
        for step in 1...1500 {
            let key = (random.below(2) == 0 ? "k" : "keys that begin alike ") + "\(random.below(150))"
            partition.now += random.below(3)
            if random.below(4) == 0 {
                try partition.set(key, nil)
                model[key] = nil
            } else {
                let value = String(
                    repeating: "\(step % 10)",
                    count: Int(random.below(random.below(40) == 0 ? 6000 : 90))
                )
                let life = random.below(3) == 0 ? 1 + random.below(200) : 0
                try partition.set(key, value, TableTerms(timeToLive: life))
                model[key] = (value, life == 0 ? .max : partition.now + life)
            }
            guard step % 250 == 0 else { continue }
            model = model.filter { $0.value.deadline > partition.now }
            let expected = model.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value.value)" }
            try #require(try partition.rows(limit: 17) == expected)
            let snapshot = partition.state.encodeSnapshot()
            if step % 500 == 0 { partition.state = try PartitionState(partition: PartitionID(3), snapshot: snapshot) }
            try #require(partition.state.encodeSnapshot() == snapshot)
            try partition.expireKeys()
            try #require(partition.keyCount == model.count && (try partition.rows()) == expected)
        }
    }

    @Test("long entries with changes of a large table, and other publishes between them, are applied in order")
    func largeTable() throws {
        var partition = try Partition()
        var random = Xoshiro256(seed: 1)
        var model: [String: String] = [:]
        var sequence: UInt64 = 0
        for _ in 0..<120 {
            try partition.entry { batch in
                for _ in 0..<100 {
                    sequence += 1
                    let number = random.below(5000)
                    let key = (number % 3 == 0 ? "devices that begin alike:" : "device:") + "\(number)"
                    let value = String(repeating: "\(sequence) ", count: 16)
                    var message = MessageBody(payload: Array(value.utf8)[...])
                    message.key = Array(key.utf8)
                    var command = PublishCommand(RoomName(random.below(10) == 0 ? "other" : "t"), message)
                    if random.below(5) == 0 { command.idempotencyKey = Array("\(sequence)".utf8)[...] }
                    if random.below(5) == 0 { command.terms?.conditions = [.absent(Array("nobody".utf8))] }
                    if command.room == RoomName("t") { model[key] = value }
                    if random.below(50) == 0 { batch.housekeeping() }
                    let relay = RelayID(rawValue: 2)
                    batch.publish(
                        relay: relay,
                        sequence: sequence,
                        acknowledgedBelow: 1,
                        command: command.encoded()[...]
                    )
                }
            }
        }
        let isEqual = try partition.rows(limit: 100) == model.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
        #expect(isEqual)
        #expect(model.count > 4000)
    }

    @Test(
        "replicas have the same outcomes and snapshots, regardless of when they flush their write buffers",
        arguments: 0..<UInt64(3)
    )
    func writeBuffer(seed: UInt64) throws {
        var eager = try Partition()
        var lazy = try Partition()
        var random = Xoshiro256(seed: seed)
        var refused = 0
        for step in 1...3000 {
            let key = "k\(random.below(60))"
            let value = step > 1500 && random.below(20) == 0 ? nil : String(repeating: "1", count: 1 + step % 70)
            var terms = TableTerms(keysMax: step < 100 || step > 1500 ? 40 : 0)
            if step > 1500, random.below(20) == 0 { terms.conditions = [.absent(Array(key.utf8))] }
            let outcome = try eager.set(key, value, terms)
            while eager.state.hasUnflushedRows { eager.state.flushSomeRows() }
            try #require(try lazy.set(key, value, terms) == outcome)
            if outcome == .tableFull { refused += 1 }
            if step == 1600 {
                lazy.state = try PartitionState(partition: PartitionID(3), snapshot: lazy.state.encodeSnapshot())
            }
            if step > 1500, random.below(10) == 0 { lazy.state.flushSomeRows() }
            if step % 100 == 0 { try #require(lazy.state.encodeSnapshot() == eager.state.encodeSnapshot()) }
            try #require((0...256 << 10).contains(lazy.state.tableBytes - eager.state.tableBytes))
        }
        while lazy.state.hasUnflushedRows { lazy.state.flushSomeRows() }
        #expect(lazy.state.tableBytes == eager.state.tableBytes)
        #expect(refused > 0)
    }

    @Test("keys of any content and length are sorted bytewise", arguments: 0..<UInt64(3))
    func order(seed: UInt64) {
        var table = KeyedTable()
        var random = Xoshiro256(seed: seed)
        var model: [[UInt8]: UInt64] = [:]
        for offset in 1...UInt64(6000) {
            // Zeros look like the padding of a short key, and long keys share a prefix.
            let start = [UInt8](repeating: 0, count: Int(random.below(20)))
            let key = start + (0...random.below(4)).map { _ in [0, 1, 0x80, 0xff][Int(random.below(4))] }
            let isRemoval = random.below(offset < 4000 ? 5 : 1) == 0
            let value = [UInt8](repeating: 7, count: Int(random.below(random.below(500) == 0 ? 70_000 : 40)))
            let body = isRemoval ? MessageBody(removing: key) : MessageBody(payload: value[...], key: key)
            #expect(table.publication(of: key[...], at: 0)?.offset == model[key])
            table.apply(Publication(offset: offset, timestamp: 1, body: body.encoded()[...]))
            model[key] = isRemoval ? nil : offset
            guard offset % 1000 == 0 else { continue }
            let expected = model.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map(\.value)
            let isEqual = table.page(after: [], limit: .max, bytes: .max, at: 0).publications.map(\.offset) == expected
            #expect(isEqual)
            #expect(table.count == model.count)
        }
    }

    @Test("a change whose condition fails uses no offset, even when the history is read from the log")
    func conditions() throws {
        var partition = try Partition(tail: 0)
        let a = Array("a".utf8)
        let outcomes = [
            try partition.set("a", "0", TableTerms([.present(a)])),
            try partition.set("a", "1", TableTerms([.absent(a)])),
            try partition.set("a", "2", TableTerms([.absent(a)])),
            try partition.set("b", "3", TableTerms([.present(a), .unchanged(a, offset: 2)])),
            try partition.set("b", "4", TableTerms([.noKeyBegins(with: a)])),
            try partition.set("b", "5", TableTerms([.unchanged(a, offset: 1), .noKeyBegins(with: a + a)])),
        ]
        let unmet = outcomes.map { if case .unmet(let index)? = $0 { Int(index) } else { -1 } }
        #expect(unmet == [0, -1, 0, 1, 0, -1])
        #expect(try partition.read("t", from: 1).map(\.1) == ["1", "5"])
    }

    @Test("for conditions, an expired key is absent even before it is removed")
    func expiredCondition() throws {
        var partition = try Partition()
        let a = Array("a".utf8)
        try partition.set("a", "1", TableTerms(timeToLive: 100))
        partition.now += 200
        #expect(try partition.set("a", "2", TableTerms([.present(a)])) == .unmet(condition: 0))
        try partition.set("a", "3", TableTerms([.absent(a)]))
        #expect(try partition.rows() == ["a=3"])
    }

    @Test("the removal of an expired key is published, unless the key has been set again in the meantime")
    func expiry() throws {
        var partition = try Partition(tail: 0)
        for key in ["a", "b"] { try partition.set(key, "1", TableTerms(timeToLive: 100)) }
        #expect(partition.state.nextKeyExpiry == partition.now + 100)
        partition.now += 100
        let removals = partition.state.expiredKeys(at: partition.now, limit: 10)
        try partition.set("a", "2")
        try partition.entry { for removal in removals { $0.change(removal) } }
        try partition.set("c", "3")
        #expect(try partition.rows() == ["a=2", "c=3"])
        #expect(try partition.read("t", from: 1).map(\.1) == ["1", "1", "2", "null", "3"])
    }

    @Test("a full table accepts updates and removals but no new key, and a cleared one is empty immediately")
    func limit() throws {
        var partition = try Partition()
        let terms = TableTerms(keysMax: 2)
        let outcomes = try [("a", "1"), ("b", "1"), ("c", "1"), ("a", "2")].map { try partition.set($0, $1, terms) }
        #expect(outcomes.map { $0 == .tableFull } == [false, false, true, false])
        #expect(try partition.send(RoomOperation.clearTable(RoomName("t")).encoded()) == .removed(2))
        #expect(try partition.rows() == [] && partition.keyCount == 0)
        try partition.set("b", "3", terms)
        try partition.expireKeys()
        #expect(try partition.rows() == ["b=3"] && partition.keyCount == 1 && partition.head("t").next == 6)
    }

    @Test("keys outlive their room's retention, and keep the room from being deleted")
    func retention() throws {
        var partition = try Partition(namespaces: [NamespacePolicy(retentionMilliseconds: 1000)])
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        try partition.set("a", "1")
        partition.now += 5000
        #expect(try partition.end(["t"]) == 0 && partition.read("t", from: 1).isEmpty && partition.rows() == ["a=1"])
        try partition.set("a", nil)
        partition.now += 5000
        #expect(try partition.end(["t"]) == 1 && partition.state.tableBytes == 0)
    }

    @Test("a page ends at its limit of rows or bytes, has at least one row, and leaves out expired ones")
    func pages() throws {
        var table = KeyedTable()
        for key: UInt8 in 1...3 {
            let body = MessageBody(payload: [49], timeToLive: key == 3 ? 500 : 0, key: [key]).encoded()
            table.apply(Publication(offset: UInt64(key), timestamp: 1, body: body[...]), timeToLive: key == 2 ? 9 : 0)
        }
        let room = RoomName("t")
        let cases: [(query: TableQuery, time: Timestamp, offsets: [UInt64], next: [UInt8]?)] = [
            (TableQuery(room: room, limit: 9, bytes: 120), 9, [1, 2], [2]),
            (TableQuery(room: room, limit: 9, bytes: 119), 9, [1], [1]),
            (TableQuery(room: room, after: [1], limit: 9, bytes: 1), 9, [2], [2]),
            (TableQuery(room: room, limit: .max, bytes: .max), 10, [1, 3], nil),
            (TableQuery(room: room, limit: 2), 10, [1], [2]), (TableQuery(room: room, limit: 0), 9, [], nil),
            (TableQuery(room: room, only: [2]), 9, [2], nil), (TableQuery(room: room, only: [2]), 10, [], nil),
        ]
        for (query, time, offsets, next) in cases {
            let received = try roundTrip(query.encode, TableQuery.init(from:))
            let sent = TablePage(received, of: table, Position(epoch: 5, offset: 3), at: time)
            let page = try roundTrip(sent.encode, TablePage.init(from:))
            #expect(page == sent && page.publications.map(\.offset) == offsets && page.next == next, "\(query)")
        }
        #expect(table.deadline(of: [1]) == nil)
        #expect(table.deadline(of: [2]) == 10)
    }

    @Test("large rows replace earlier ones, and a cleared key counts as new at the limit")
    func largeRows() throws {
        var partition = try Partition()
        for (key, size) in [("a", 100_000), ("b", 100_000), ("c", 100_000), ("c", 300_000)] {
            try partition.set(key, String(repeating: "1", count: size))
        }
        let sizes = try partition.rows().map(\.utf8.count)
        #expect(sizes == [100_002, 100_002, 300_002])
        #expect(partition.state.tableBytes == 500_009)
        _ = try partition.send(RoomOperation.clearTable(RoomName("t")).encoded())
        let epoch = partition.head("t").epoch
        try partition.set("x", "1", TableTerms([.epoch(epoch)]))
        #expect(try partition.set("a", "1", TableTerms(keysMax: 1)) == .tableFull)
        #expect(try partition.set("y", "1", TableTerms([.epoch(epoch - 1)])) == .unmet(condition: 0))
    }

    @Test("the earliest key is the next to expire, and a full table refuses no removal")
    func earliest() throws {
        var partition = try Partition()
        for life: UInt64 in [200, 100, 300] { try partition.set("\(life)", "1", TableTerms(timeToLive: life)) }
        #expect(partition.state.nextKeyExpiry == partition.now + 100)
        partition.now += 100
        try partition.expireKeys()
        #expect(partition.state.nextKeyExpiry == partition.now + 100)
        #expect(try partition.set("unknown", nil, TableTerms(keysMax: 1)) != .tableFull)
    }

    @Test("expired keys are removed a block at a time up to the limit, and the rest stay due")
    func expiryLimit() throws {
        var partition = try Partition()
        let block = String(repeating: "1", count: 5000)
        for key in ["a", "b", "c"] { try partition.set(key, block, TableTerms(timeToLive: 1)) }
        let removals = partition.state.expiredKeys(at: partition.now + 1, limit: 2).count
        #expect(removals == 2)
        #expect(partition.state.nextKeyExpiry == 0)
    }
}
