import Primitives
import Testing

@Suite struct RevocationTableTests {
    private typealias Model = [[UInt8]: RevocationRecord]

    private func model(of rows: [RevocationTable.Row]) -> Model {
        Dictionary(uniqueKeysWithValues: rows.map { ($0.user, $0.record) })
    }

    /// Sets and removes random users. There are enough of them to share leaves.
    private func change(_ table: inout RevocationTable, _ model: inout Model, times: Int, _ random: inout Xoshiro256) {
        for _ in 0..<times {
            let user = Array("user \(random.next() % 20_000)".utf8)
            let record = RevocationRecord(since: random.next() % 1000, until: 1 + random.next() % 100_000)
            model[user] = random.next() % 4 == 0 ? nil : record
            table[user] = model[user]
        }
    }

    @Test("a table finds its users, its changes and its ends as a dictionary does", arguments: [1, 2] as [UInt64])
    func likeDictionary(seed: UInt64) {
        var (table, expected, random) = (RevocationTable(), Model(), Xoshiro256(seed: seed))
        change(&table, &expected, times: 8000, &random)
        var (former, patched) = (table, expected)
        change(&table, &expected, times: 2000, &random)
        #expect(table.count == expected.count && model(of: table.rows) == expected)
        #expect(expected.allSatisfy { table[$0.key] == $0.value })
        for (user, record) in table.changes(since: former) {
            #expect(patched[user] != record && table.mayDiffer(from: former, for: user))
            patched[user] = record
            former[user] = record
        }
        #expect(patched == expected && former == table)
        for time: Timestamp in [0, 500, 100_000] {
            #expect(model(of: table.ended(by: time)) == expected.filter { $0.value.until <= time })
            #expect(table.earliestExpiry(after: time) == expected.values.map(\.until).filter { $0 > time }.min())
        }
    }

    @Test("patches of limited size make a copy equal, and only the last one says so")
    func patches() throws {
        var (table, copy, ignored, random) = (RevocationTable(), RevocationTable(), Model(), Xoshiro256(seed: 3))
        change(&table, &ignored, times: 3000, &random)
        change(&copy, &ignored, times: 1000, &random)
        var rounds = 0
        while copy != table, rounds < 100 {
            var writer = ByteWriter()
            table.patch(for: copy.leafDigests(ofPagesUnlike: table.pageDigests), limit: 5000).encode(into: &writer)
            let patch = try writer.bytes.decoded { reader throws(DecodeError) in
                try RevocationTable.Patch(from: &reader)
            }
            let (changes, isComplete) = copy.changes(by: patch)
            for (user, record) in changes { copy[user] = record }
            #expect(isComplete == (copy == table))
            rounds += 1
        }
        #expect((5...10).contains(rounds))
        #expect(copy.leafDigests(ofPagesUnlike: table.pageDigests).isEmpty)
    }
}
