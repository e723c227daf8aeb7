import DiskSimulation
import LogFormat
import LogStorage
import Primitives
import Testing

@Suite("Staging") struct StagingTests {
    private func item(_ number: UInt32, _ indices: ClosedRange<LogIndex>) -> LogItem {
        LogItem(group: group(number), entries: sampleEntries(group(number), indices))
    }

    private func log(_ number: UInt32, of store: Store) throws -> [Entry] {
        let last = store.retained(group: group(number)).lastIndex
        return try store.read(group: group(number), from: 1, upTo: last, maxBytes: .max)
    }

    @Test("a refused batch leaves no trace among the batches that share a record")
    func refusal() throws {
        let (store, _) = try openStore(SimulatedDisk())
        try store.stage(LogBatch([item(1, 1...2), item(2, 1...1)]))
        #expect(throws: StorageError.notContiguous(group: group(2), first: 1, last: 1, given: 3)) {
            try store.stage(LogBatch([item(1, 3...4), item(1, 5...6), item(2, 3...3)]))
        }
        #expect(throws: StorageError.notContiguous(group: group(1), first: 1, last: 2, given: 5)) {
            try store.stage(LogBatch([item(1, 5...5)]))
        }
        try store.stage(LogBatch([item(2, 2...3), item(1, 3...3)]))
        try store.writeStaged()
        #expect(store.statistics.records == 1)
        #expect(try log(1, of: store) == sampleEntries(group(1), 1...3))
        #expect(try log(2, of: store) == sampleEntries(group(2), 1...3))
    }

    @Test("a batch that is split over records keeps each entry and hard state with its group")
    func split() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        let data = [UInt8](repeating: 5, count: LogLimits.batchBytes / 2)
        let (large, state) = ((1...3).map { Entry(term: 1, index: $0, data: data) }, HardState(term: 1, commit: 1))
        try store.append([
            item(1, 1...2), LogItem(group: group(2), hardState: state, entries: large),
            LogItem(group: group(3), hardState: HardState(term: 4)), item(1, 3...3),
        ])
        try store.close()
        #expect(store.statistics.records > 2)
        for store in [store, try openStore(disk).store] {
            #expect(store.retained(group: group(2)).lastIndex == 3)
            #expect([2, 3].map { store.hardState(group: group($0)) } == [state, HardState(term: 4)])
            #expect(try log(1, of: store) == sampleEntries(group(1), 1...3))
        }
    }
}
