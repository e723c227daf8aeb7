import DiskSimulation
import LogFormat
import LogStorage
import Primitives
import TestKit
import Testing

@Suite("Purging", .ownThread(nice: 5))
struct PurgeTests {
    private func secret(_ index: LogIndex) -> String { "secret-\(index)-" }

    /// The entries are long enough to be compressed.
    private func append(_ store: Store, _ indices: ClosedRange<LogIndex>) throws {
        var entries: [Entry] = []
        for index in indices {
            let text = String(repeating: secret(index), count: 40)
            entries.append(Entry(term: 1, index: index, kind: .command, data: Array(text.utf8)))
        }
        let state = HardState(term: 1, commit: indices.upperBound)
        try store.append([LogItem(group: group(1), hardState: state, entries: entries)])
        try store.sync()
    }

    private func found(_ disk: SimulatedDisk, _ indices: ClosedRange<LogIndex>) -> [LogIndex] {
        let files: [FileContents] = disk.files.map { FileContents(disk.bytes(of: $0) ?? [], path: $0) }
        return indices.filter { index in files.contains { $0.contains(secret(index)) } }
    }

    private func purge(_ store: Store, below: LogIndex) throws {
        var steps = 0
        while try !store.purge(group: group(1), below: below) {
            try store.settle()
            steps += 1
            try #require(steps < 10)
        }
    }

    @Test(
        "a purge reaches segments, recycled and spare files, and older snapshots",
        arguments: [2, 25, 41] as [LogIndex]
    )
    func everyFile(floor: LogIndex) throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        for first: LogIndex in [1, 11, 21] {
            try append(store, first...(first + 9))
            try store.beginFile()
            try store.settle()
        }
        try append(store, 31...40)
        if floor > 2 {
            try store.saveSnapshot(group: group(1), descriptor: sampleDescriptor(1), state: Array(secret(1).utf8))
        }
        try store.saveSnapshot(group: group(1), descriptor: sampleDescriptor(40), state: [0])
        #expect(found(disk, 1...40) == Array(1...40))
        try purge(store, below: floor)
        let kept: [LogIndex] = Array(floor..<41)
        #expect(found(disk, 1...40) == kept)
        #expect(try store.readAll(group(1)).map(\.index) == kept)
    }

    @Test("a group counts as gone only once it is discarded, and has left the write-ahead files")
    func discarded() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        #expect(try store.purge(group: group(1), below: 0))
        try append(store, 1...10)
        #expect(try !store.purge(group: group(1), below: 0))
        try store.discardGroup(group: group(1))
        #expect(!found(disk, 1...10).isEmpty)
        try purge(store, below: 0)
        #expect(found(disk, 1...10).isEmpty)
    }
}
