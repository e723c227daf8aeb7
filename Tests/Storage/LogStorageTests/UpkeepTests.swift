import DiskSimulation
import Glibc
import LogFormat
import Primitives
import TestKit
import Testing

@testable import LogStorage

@Suite("Upkeep of a log", .ownThread(nice: 5), .timeLimit(.minutes(5)))
struct UpkeepTests {
    private let disk = SimulatedDisk()
    private var segments: [String] { disk.files.filter { $0.hasSuffix(".seg") } }

    /// Entries 1 to 12 in three segments, and snapshots at 4 and 8.
    private func sample() throws -> Store {
        var settings = smallSettings()
        settings.mergeFanIn = 8
        settings.cleanAfter = .milliseconds(1)
        let (store, _) = try openStore(disk, settings: settings)
        for last: LogIndex in [4, 8, 12] {
            try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), (last - 3)...last))])
            try store.beginFile()
            try store.settle()
            if last < 12 { try store.saveSnapshot(group: group(1), descriptor: sampleDescriptor(last), state: [1, 2]) }
        }
        try store.writeMeta("node", [1])
        return store
    }

    @Test("statistics and the check count what is on the disk")
    func figures() throws {
        let store = try sample()
        let (figures, bytes) = (store.statistics, segments.compactMap { disk.bytes(of: $0)?.count }.reduce(0, +))
        let sizes = [figures.segmentBytes, Int(figures.segmentStoredBytes), store.retained(group: group(1)).bytes]
        #expect(sizes == [bytes, bytes, bytes])
        #expect([figures.records, figures.entries, figures.snapshotsWritten] == [3, 12, 2])
        try store.beginFile()
        #expect(store.statistics.walFiles == 2 && store.statistics.unflushedBytes == 2 * figures.unflushedBytes)
        try store.close()
        let expected = [
            "segments: 3 files, 3 good blocks, 12 entries; snapshots: 2 good",
            "group p0.0: entries 1...12, snapshot at 8: good", "the log is good",
        ]
        #expect(try Array(LogCheck.run(disk: disk, directory: dataDirectory).lines.dropFirst()) == expected)
        let report = try LogCheck.run(disk: disk, directory: dataDirectory)
        let logBytes: Int = disk.files.filter { $0.hasSuffix(".wal") }.count * 4096
        let read: [Int] = [report.recovery.segments, report.recovery.snapshots, report.bytes - logBytes]
        #expect(read == [3, 1, bytes + 4])
    }

    @Test("the check reports each loss, and how far the log still reaches")
    func losses() throws {
        try sample().close()
        let files = segments
        let rows: [(loss: (SimulatedDisk) -> Void, expected: String)] = [
            ({ $0.flipBit(of: files[1], byte: 9) }, "damaged segment; 1...12, faulty"),
            ({ $0.flipBit(of: files[2], byte: 9) }, "damaged segment; 1...8, faulty"),
            ({ $0.destroy(files[0]) }, "missing entries; 5...12, faulty"),
            ({ $0.flipBit(of: "data/meta/node", byte: 20) }, "damaged meta file; 1...12"),
            (
                { disk in disk.files.filter { $0.hasSuffix(".wal") }.forEach(disk.destroy) },
                "missing file; 1...12, faulty"
            ),
        ]
        for (loss, expected) in rows {
            let copy = disk.fork()
            loss(copy)
            let report = try LogCheck.run(disk: copy, directory: dataDirectory)
            let logs = report.groups.map { "\($0.firstIndex)...\($0.lastIndex)\($0.isFaulty ? ", faulty" : "")" }
            #expect("\(report.damages.first?.kind.rawValue ?? ""); \(logs.joined())" == expected)
        }
    }

    @Test("a segment or snapshot of a later version stops the node", arguments: [(".seg", 60), (".snap", 68)])
    func laterVersion(suffix: String, checksumOffset: Int) throws {
        try sample().close()
        let file = try #require(disk.files.last { $0.hasSuffix(suffix) })
        disk.tamper(file) { bytes in
            bytes[8] = 2
            let sum = CRC32C.checksum(Array(bytes[..<checksumOffset]))
            bytes.replaceSubrange(checksumOffset..<(checksumOffset + 4), with: withUnsafeBytes(of: sum) { Array($0) })
        }
        let name = String(file.dropFirst("data/groups/1.0/".count))
        #expect(throws: StorageError.unsupported(file: name, value: 2)) { try openStore(disk) }
    }

    @Test("damage that appears in a running log is reported, and keeps its group out of checkpoints")
    func laterDamage() throws {
        let store = try sample()
        let snapshots = disk.files.filter { $0.hasSuffix(".snap") }
        disk.flipBit(of: snapshots[1], byte: 9)
        #expect(try store.newestSnapshot(group: group(1))?.descriptor.index == 4)
        disk.flipBit(of: snapshots[0], byte: 9)
        #expect(throws: StorageError.self) { try store.newestSnapshot(group: group(1)) }
        disk.flipBit(of: segments[0], byte: 100)
        #expect(throws: StorageError.self) { try store.read(group: group(1), each: [1], maxBytes: 1) }
        #expect(try store.checkpoint(to: "copy").groups.isEmpty)
        try store.close()
        #expect(throws: StorageError.self) { try LogFingerprints.read(disk: disk, directory: dataDirectory) }
    }

    @Test("a read ends at its last index or with the entry that reaches its size, in memory and in segments")
    func readLimits() throws {
        let (store, _) = try openStore(disk)
        try store.append([LogItem(group: group(1), entries: (1...4).map { Entry(term: 1, index: $0, data: [1, 2]) })])
        #expect(try store.read(group: group(1), each: [1, 2, 3], maxBytes: 4).count == 2)
        let limits: [(LogIndex, Int)] = [(4, 0), (4, 4), (4, 5), (2, 99)]
        for _ in 0..<2 {
            let counts = try limits.map { try store.read(group: group(1), from: 1, upTo: $0.0, maxBytes: $0.1).count }
            #expect(counts == [1, 2, 3, 2])
            try store.beginFile()
            try store.settle()
        }
    }

    @Test("a snapshot stays while the log continues it, and a log that has lost its last one is not used or copied")
    func droppedLog() throws {
        let store = try sample()
        var snapshots: [String] { disk.files.filter { $0.hasSuffix(".snap") } }
        for (below, count): (LogIndex, Int) in [(5, 2), (9, 1)] {
            try store.dropLog(group: group(1), below: below)
            #expect(snapshots.count == count)
        }
        let stale = [LogItem(group: group(1), entries: sampleEntries(group(1), 8...8))]
        #expect(throws: StorageError.self) { try store.append(stale) }
        _ = try store.checkpoint(to: "copy")
        try store.close()
        for file in snapshots { disk.destroy(file) }
        let (again, recovery) = try openStore(disk, seed: 2)
        #expect(recovery.replica(1)?.isFaulty == true && again.holdsDropped)
        #expect(try again.checkpoint(to: "later").groups.isEmpty)
        let (other, _) = try Store.open(disk: disk, directory: "other", settings: smallSettings(), seed: 9)
        #expect(throws: StorageError.self) { try other.adopt(group: group(1), incarnation: 0, from: "copy") }
    }

    @Test("a failed sync of any file or directory stops the log, and so does a failed write", arguments: 0...2)
    func poison(step: Int) throws {
        let store = try sample()
        if step < 2 { disk.faults.failSyncAfter = step } else { disk.faults.powerOffAt = disk.operations }
        #expect(throws: StorageError.self) {
            if step < 2 { try store.writeMeta("node", [2]) }
            try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 13...13))])
        }
        disk.faults = SimulatedDisk.Faults()
        #expect(throws: StorageError.self) { try store.sync() }
    }

    @Test("the writer reports a failed flush until it has tried again and succeeded")
    func failedFlush() async throws {
        let store = try sample()
        try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 13...16))])
        try store.beginFile()
        disk.faults.capacity = disk.usedBytes
        let errors = Countdown(1)
        let report: @Sendable (StorageError) -> Void = { errors.done(.failure($0)) }
        let writer = LogWriter(store: store, onFlushError: report, onFailure: { Issue.record("\($0)") })
        defer { writer.stop() }
        try await errors.wait()
        #expect(try await eventually { writer.flushError != nil })
        disk.faults.capacity = nil
        #expect(try await eventually { writer.flushError == nil && store.sealedFiles == 0 })
    }

    @Test("the writer erases entries that were dropped before it started")
    func leftOver() async throws {
        let store = try sample()
        try store.dropLog(group: group(1), below: 7)
        let writer = LogWriter(store: store, onFailure: { Issue.record("\($0)") })
        defer { writer.stop() }
        #expect(try await eventually(within: 60) { store.retained(group: group(1)).firstIndex == 7 })
    }

    @Test("the writer erases dropped entries on its own")
    func cleaning() async throws {
        let store = try sample()
        let writer = LogWriter(store: store, onFailure: { Issue.record("\($0)") })
        defer { writer.stop() }
        #expect(try await WriterTests.answer { writer.dropLog(group: group(1), below: 7, completion: $0) } == 5)
        #expect(try await eventually(within: 60) { store.retained(group: group(1)).firstIndex == 7 })
    }

    @Test("the files of a log are not for other users, and an exceeded quota counts as a full disk")
    func realDisk() throws {
        let (directory, disk) = (try TemporaryDirectory(), PosixDisk())
        try disk.makeDirectory(directory.path + "/wal")
        try disk.replace(directory.path + "/file", in: directory.path, with: [1, 2])
        for name in ["/wal", "/file"] {
            var status = stat()
            #expect(stat(directory.path + name, &status) == 0 && status.st_mode & 0o027 == 0)
        }
        #expect(throws: DiskError.self) { try disk.contents(of: directory.path + "/file", limit: 1) }
        #expect(StorageError(DiskError(.write, "a", EDQUOT)) == .full(DiskError(.write, "a", EDQUOT)))
    }

    /// Takes 5 bytes of a record, and 5 more for each entry of the default size.
    private func item(_ indices: ClosedRange<LogIndex>, in number: UInt32 = 1, bytes: Int = 2) -> LogItem {
        let data = [UInt8](repeating: 1, count: bytes)
        return LogItem(group: group(number), entries: indices.map { Entry(term: 1, index: $0, data: data) })
    }

    @Test("statistics and the check count the records, items and bytes of batches and of single entries")
    func writeFigures() throws {
        let (store, _) = try openStore(disk)
        try store.append([item(1...3), item(1...1, in: 2)])
        try store.append(item(4...4).entries[0], of: group(1), hardState: nil)
        var figures = store.statistics
        let counts: [UInt64] = [figures.items, figures.entries, figures.plainBytes, figures.storedBytes]
        #expect(counts == [3, 5, 40, 40])
        #expect(store.progress.written == 3 && store.progress.durable == 1)
        figures.segmentPlainBytes = 60
        figures.segmentStoredBytes = 10
        #expect(figures.compressionRatio == 2)
        #expect(LogStatistics().compressionRatio == 1)
        try store.close()
        let report = try LogCheck.run(disk: disk, directory: dataDirectory)
        #expect(report.lines.first == "write-ahead log: 1 files, 4 good records")
    }

    @Test("a write-ahead file is full at its limit of plain bytes, and the next one counts from zero")
    func plainLimit() throws {
        var settings = smallSettings()
        settings.walPlainBytes = 55
        settings.walMemoryTarget = 1000
        let (store, _) = try openStore(disk, settings: settings)
        for (next, isFull) in [(item(1...10), true), (item(11...11), false)] {
            try store.append([next])
            let signs: [Bool] = [!store.hasSpace(bytes: 1, items: 1), store.isNearlyFull, store.isOverMemoryTarget]
            #expect(signs == [isFull, isFull, isFull])
        }
    }

    @Test("a flush step ends at its limit of files or bytes", arguments: [(2, 1), (64, 1008)])
    func flushLimits(files: Int, bytes: Int) throws {
        var settings = smallSettings()
        settings.flushStepFiles = files
        settings.spareFiles = 0
        let (store, _) = try openStore(disk, settings: settings)
        for number in UInt32(1)...3 { try store.append([item(1...1, in: number, bytes: bytes)]) }
        try store.beginFile()
        #expect(try store.flushStep().count == 2)
        try store.settle()
        #expect(store.statistics.segmentsWritten == 3 && !disk.files.contains("data/wal/spare"))
    }

    @Test("a start loads entries only within its budget, and three segments are enough to merge", arguments: [26, 27])
    func budget(bytes: Int) throws {
        var settings = smallSettings()
        settings.restoreBudget = bytes
        var loaded: [Int] = []
        for index in LogIndex(1)...3 {
            let (store, recovery) = try openStore(disk, settings: settings, seed: index)
            loaded.append(recovery.replica(1)?.entries.count ?? 0)
            try flush(index...index, commit: index, to: store)
            try store.close()
        }
        let expected: [Int] = bytes == 26 ? [0, 1, 0] : [0, 1, 2]
        #expect(loaded == expected && segments.count == 1)
    }

    @Test("a start loads the uncommitted entries even beyond its budget", arguments: [0, 26])
    func uncommitted(bytes: Int) throws {
        var settings = smallSettings()
        settings.restoreBudget = bytes
        let (store, _) = try openStore(disk, settings: settings)
        try flush(1...3, commit: 0, to: store)
        try flush(4...5, commit: 2, to: store)
        try store.close()
        let (_, recovery) = try openStore(disk, settings: settings, seed: 2)
        #expect(recovery.replica(1)?.entries == item(3...5).entries)
    }

    /// Appends entries and moves them to a segment.
    private func flush(_ indices: ClosedRange<LogIndex>, commit: LogIndex, to store: Store) throws {
        var item = item(indices)
        item.hardState = HardState(term: 1, commit: commit)
        try store.append([item])
        try store.beginFile()
        try store.settle()
    }

    @Test("an entry may have 16 MiB, and an installed log must be contiguous and touch its snapshot")
    func refusals() throws {
        let (store, _) = try openStore(disk)
        var large = item(5...5, bytes: 16_777_217).entries
        let gap: [Entry] = item(4...4).entries + item(6...6).entries
        for entries in [large, gap, item(7...8).entries, item(3...4).entries] {
            #expect(throws: StorageError.self) {
                try store.installSnapshot(group: group(1), descriptor: sampleDescriptor(5), state: [], entries: entries)
            }
        }
        #expect(throws: StorageError.unknownGroup(group(1))) { try store.discardGroup(group: group(1)) }
        large[0].data.removeLast()
        try store.stage(LogBatch([LogItem(group: group(1), entries: [Entry(term: 1, index: 1, data: large[0].data)])]))
    }

    @Test("a large segment is rewritten once most of it is dropped, or for a purge")
    func cutting() throws {
        var settings = smallSettings()
        settings.cutLimit = 0
        let (store, _) = try openStore(disk, settings: settings)
        try store.append([item(1...9)])
        try store.beginFile()
        try store.settle()
        try store.saveSnapshot(group: group(1), descriptor: sampleDescriptor(9), state: [1])
        for (below, first): (LogIndex, LogIndex) in [(5, 1), (6, 6), (7, 7)] {
            try store.dropLog(group: group(1), below: below)
            if below == 7 { _ = try store.purge(group: group(1), below: below) }
            try store.clean()
            try store.settle()
            #expect(store.retained(group: group(1)).firstIndex == first)
        }
    }

    @Test("the writer adds up the times of its syncs until they are reset")
    func syncTimes() async throws {
        let writer = LogWriter(store: try openStore(disk).store, onFailure: { Issue.record("\($0)") })
        defer { writer.stop() }
        for next in [item(1...1), item(2...2)] {
            try await WriterTests.answer { writer.submit([next], sync: .always, completion: $0) }
        }
        let (times, rest) = (writer.syncTimes(reset: true), writer.syncTimes(reset: false))
        #expect(times.count == 2 && rest.count == 0)
        let twice: Interval = times.longest * 2
        #expect(times.longest <= times.total && times.total <= twice)
        #expect(times.histogram != rest.histogram)
    }
}
