import Primitives
import Testing

@testable import Keys

/// Prefetching for the commands of a log entry.
@Suite struct PrefetchTests {
    private static let relay = RelayID(rawValue: 7)

    private func key(_ number: UInt64) -> [UInt8] { Array("key:\(number)".utf8) }

    private func command(_ words: [UInt8]...) -> KeyBatch.Item { .command(database: 0, arguments: words) }

    /// A partition that holds `count` keys.
    private func partition(holding count: UInt64) throws -> KeyPartition {
        var partition = KeyPartition(partition: PartitionID(0))
        var batch = KeyBatch(kind: .commands)
        batch.items = (0..<count).map { command(Array("set".utf8), key($0), Array("value \($0)".utf8)) }
        _ = try apply([batch], to: &partition, at: 1, from: 0)
        return partition
    }

    /// One entry; the outcomes of its batches.
    private func apply(
        _ batches: [KeyBatch],
        to partition: inout KeyPartition,
        at index: LogIndex,
        from sequence: UInt64
    ) throws -> [KeyOutcome] {
        var writer = KeyEntryWriter(timestamp: 1_700_000_000_000, randomSeed: index)
        if index == 1 { writer.begin(seed: 11) }
        for (offset, batch) in batches.enumerated() {
            let number = sequence + UInt64(offset)
            writer.batch(
                relay: PrefetchTests.relay,
                sequence: number,
                acknowledgedBelow: number,
                batch.encoded()[...]
            )
        }
        var effects: [KeyPartition.Effect] = []
        try partition.apply(index: index, data: writer.bytes, into: &effects)
        return effects.compactMap { if case .decided(_, _, let outcome) = $0 { outcome } else { nil } }
    }

    private func probed(_ batch: [UInt8], _ partition: KeyPartition) -> [KeyProbes.Probe] {
        var probes = KeyProbes()
        batch.withUnsafeBytes { partition.note($0, in: &probes) }
        return probes.rows
    }

    @Test("the commands of a batch are probed by their first keys, up to a limit, in large tables alone")
    func probesKeys() throws {
        let large = try partition(holding: 3000)
        var batch = KeyBatch(kind: .commands)
        batch.items = [
            command(Array("get".utf8), key(5)), command(Array("ping".utf8)),
            command(Array("mget".utf8), key(6), key(7)), command(Array("get".utf8), key(9999)),
        ]
        let table = large.keyspace.databases[0].objects
        let expected = [5, 6, 9999].map { number in key(number).withUnsafeBytes { table.hash($0) } }
        #expect(probed(batch.encoded(), large).map(\.hash) == expected)
        #expect(probed(batch.encoded(), try partition(holding: 100)).isEmpty)

        batch.items = (0..<100).map { command(Array("get".utf8), key($0)) }
        #expect(probed(batch.encoded(), large).count == KeyProbes.limit)

        // A chain is followed to its end, whatever is in it.
        for _ in 0..<3 {
            var probes = KeyProbes()
            batch.encoded().withUnsafeBytes { large.note($0, in: &probes) }
            large.prefetch(&probes)
            #expect(probes.rows.isEmpty)
        }
    }

    @Test("prefetching skips what it cannot decode")
    func leavesDamage() throws {
        let large = try partition(holding: 3000)
        var batch = KeyBatch(kind: .commands)
        batch.items = (0..<5).map { command(Array("set".utf8), key($0), [], []) }
        let bytes = batch.encoded()
        for length in 0...bytes.count {
            var probes = KeyProbes()
            bytes[..<length].withUnsafeBytes { large.note($0, in: &probes) }
            large.prefetch(&probes)
        }
        var random = Xoshiro256(seed: 3)
        for _ in 0..<2000 {
            var damaged = bytes
            damaged[Int(random.below(UInt64(bytes.count)))] = UInt8(truncatingIfNeeded: random.next())
            var probes = KeyProbes()
            damaged.withUnsafeBytes { large.note($0, in: &probes) }
            large.prefetch(&probes)
        }
    }

    @Test("batches in one entry do what they do in entries of their own", arguments: [1, 2, 3] as [UInt64])
    func changesNothing(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        var together = try partition(holding: 3000)
        var apart = try partition(holding: 3000)
        var batches: [KeyBatch] = []
        for number in 0..<200 {
            var batch = KeyBatch(kind: .commands)
            for _ in 0...random.below(3) {
                let name = key(random.below(3200))
                switch random.below(4) {
                case 0: batch.items.append(command(Array("get".utf8), name))
                case 1: batch.items.append(command(Array("del".utf8), name, key(random.below(3200))))
                case 2: batch.items.append(command(Array("append".utf8), name, Array("\(number)".utf8)))
                default: batch.items.append(command(Array("set".utf8), name, Array("\(number)".utf8)))
                }
            }
            if number % 50 == 49 {
                batch = KeyBatch(kind: .hello)
                batch.node = 1
            }
            batches.append(batch)
        }
        let all = try apply(batches, to: &together, at: 2, from: 1)
        var each: [KeyOutcome] = []
        for (offset, batch) in batches.enumerated() {
            each += try apply([batch], to: &apart, at: LogIndex(2 + offset), from: UInt64(1 + offset))
        }
        #expect(all.count == batches.count)
        #expect(all == each)
        #expect(together.keyspace.databases[0].objects.keys == apart.keyspace.databases[0].objects.keys)
    }
}
