import DiskSimulation
import Glibc
import LogFormat
import LogStorage
import Primitives
import TestKit
import Testing

@Suite("Full and failing disks", .ownThread(nice: 5))
struct FullDiskTests {
    @Test("on a full disk, the log acknowledges only stored data, serves reads, and resumes once there is space")
    func fullDisk() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        var faults = SimulatedDisk.Faults()
        faults.capacity = disk.usedBytes + 9000
        disk.faults = faults
        var acknowledged: LogIndex = 0
        var refused = 0
        for _ in 0..<200 where refused < 5 {
            let entries = sampleEntries(group(1), (acknowledged + 1)...(acknowledged + 4))
            do {
                try store.append([LogItem(group: group(1), entries: entries)])
                try store.sync()
                acknowledged += 4
            } catch StorageError.full {
                refused += 1
            }
            do { try store.settle() } catch StorageError.full {}
        }
        #expect(refused == 5 && acknowledged > 0)
        #expect(try store.readAll(group(1)).count == Int(acknowledged))
        // The disk as a crash finds it now.
        let crashed = disk.fork()
        crashed.crash(keeping: .everything)
        let (_, recovery) = try openStore(crashed, seed: 7)
        #expect(recovery.replica(1)?.lastIndex == acknowledged)
        #expect(recovery.report.damages.isEmpty)
        // Space returns.
        disk.faults = SimulatedDisk.Faults()
        try store.append([
            LogItem(group: group(1), entries: sampleEntries(group(1), (acknowledged + 1)...(acknowledged + 4)))
        ])
        try store.sync()
        try store.settle()
        #expect(try store.readAll(group(1)).count == Int(acknowledged + 4))
    }

    @Test("the disk may be full when the log is opened")
    func fullAtOpening() throws {
        let disk = SimulatedDisk()
        do {
            let (store, _) = try openStore(disk)
            try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 1...9))])
            try store.sync()
        }
        disk.crash(keeping: .nothing)
        var faults = SimulatedDisk.Faults()
        faults.capacity = disk.usedBytes
        disk.faults = faults
        let (store, recovery) = try openStore(disk, seed: 2)
        #expect(recovery.report.isFull)
        #expect(try store.readAll(group(1)).count == 9)
        let next = [LogItem(group: group(1), entries: sampleEntries(group(1), 10...12))]
        #expect(throws: StorageError.self) { try store.append(next) }
        disk.faults = SimulatedDisk.Faults()
        try store.append(next)
        try store.sync()
        try store.close()
        let (_, second) = try openStore(disk, seed: 3)
        #expect(second.replica(1)?.lastIndex == 12)
    }

    @Test("a snapshot or a flush that does not fit leaves everything as it was")
    func fullMaintenance() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        for round in LogIndex(0)..<20 {
            try store.append([
                LogItem(group: group(1), entries: sampleEntries(group(1), (round * 4 + 1)...(round * 4 + 4)))
            ])
            try store.sync()
        }
        var faults = SimulatedDisk.Faults()
        faults.capacity = disk.usedBytes + 100
        disk.faults = faults
        #expect(throws: StorageError.self) { try store.flushStep() }
        #expect(throws: StorageError.self) {
            try store.saveSnapshot(group: group(1), descriptor: sampleDescriptor(8), state: sampleState(group(1), 8))
        }
        #expect(try store.newestSnapshot(group: group(1)) == nil)
        #expect(!disk.files.contains { $0.hasSuffix(".tmp") })
        #expect(try store.readAll(group(1)).count == 80)
        disk.faults = SimulatedDisk.Faults()
        try store.settle()
        #expect(try store.readAll(group(1)).count == 80)
        #expect(try openStoreAfterCrash(disk).recovery.replica(1)?.lastIndex == 80)
    }

    private func openStoreAfterCrash(_ disk: SimulatedDisk) throws -> (store: Store, recovery: Recovery) {
        let copy = disk.fork()
        copy.crash(keeping: .nothing)
        return try openStore(copy, seed: 11)
    }

    @Test("short writes are completed, or leave no record")
    func shortWrites() throws {
        let disk = SimulatedDisk()
        var faults = SimulatedDisk.Faults()
        faults.longestWrite = 33
        disk.faults = faults
        let (store, _) = try openStore(disk)
        try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 1...20))])
        try store.sync()
        #expect(try openStoreAfterCrash(disk).recovery.replica(1)?.lastIndex == 20)
    }

    @Test("after a failed sync nothing succeeds any more, and what was not synced is not trusted at the restart")
    func failedSync() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 1...3))])
        try store.sync()
        try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 4...6))])
        disk.faults.failSyncAfter = 0
        func isPoisoned(_ body: () throws -> Void) -> Bool {
            do {
                try body()
                return false
            } catch StorageError.poisoned(let error) {
                return error.code == EIO
            } catch {
                return false
            }
        }
        #expect(isPoisoned { try store.sync() })
        // Another sync would now succeed, although the disk has dropped the data.
        #expect(isPoisoned { try store.sync() })
        #expect(isPoisoned { try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 7...8))]) })
        #expect(isPoisoned { try store.writeMeta("node", [1]) })
        #expect(isPoisoned { _ = try store.flushStep() })
        // The process restarts; the page cache still shows the entries, which never reached the disk.
        disk.unlock(directory: dataDirectory)
        let (_, recovery) = try openStore(disk, seed: 2)
        #expect(recovery.replica(1)?.lastIndex == 6)
        // So recovery has written them again: now they survive a power cut.
        let copy = disk.fork()
        copy.crash(keeping: .nothing)
        let (_, second) = try openStore(copy, seed: 3)
        #expect(second.replica(1)?.lastIndex == 6)
    }

    @Test("a sync that fails anywhere never loses what was acknowledged", arguments: 0..<40)
    func failedSyncs(number: Int) throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        disk.faults.failSyncAfter = number
        var acknowledged: LogIndex = 0
        func live() throws {
            for _ in 0..<60 {
                let entries = sampleEntries(group(1), (acknowledged + 1)...(acknowledged + 3))
                try store.append([LogItem(group: group(1), entries: entries)])
                try store.sync()
                acknowledged += 3
                while store.needsFlush { _ = try store.flushStep() }
            }
        }
        do { try live() } catch StorageError.poisoned {}
        disk.crash(keeping: number % 2 == 0 ? .nothing : .anySectors(seed: UInt64(number)))
        let (_, recovery) = try openStore(disk, seed: 2)
        #expect((recovery.replica(1)?.lastIndex ?? 0) >= acknowledged)
        #expect(recovery.report.damages.isEmpty)
    }

    /// Runs a store on a disk that reports being full during a sync, as with delayed allocation (quotas, NFS,
    /// copy-on-write). Appends are retried, as in the broker. Returns what was acknowledged.
    private func live(_ store: Store, _ disk: SimulatedDisk, rounds: Int) throws -> (last: LogIndex, refused: Int) {
        var acknowledged: LogIndex = 0
        var refused = 0
        for round in 0..<rounds {
            let first = acknowledged + 1
            let entries = sampleEntries(group(1), first...(first + 2))
            do {
                try store.append([
                    LogItem(group: group(1), hardState: HardState(term: 1, commit: first), entries: entries)
                ])
                // Entries of another group, some of which are acknowledged before their sync.
                let next = store.retained(group: group(2)).lastIndex + 1
                if next <= round + 1 {
                    let missed = next...LogIndex(round + 1)
                    try store.append([LogItem(group: group(2), entries: sampleEntries(group(2), missed))])
                }
                try store.sync()
                acknowledged += 3
            } catch StorageError.full {
                refused += 1
            }
            do { while store.needsFlush { _ = try store.flushStep() } } catch StorageError.full {}
        }
        return (acknowledged, refused)
    }

    @Test("a sync that finds the disk full fails temporarily and loses nothing, now or later", arguments: 0..<60)
    func fullAtSync(number: Int) throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        disk.faults.failSyncAfter = number
        disk.faults.syncError = ENOSPC
        let (last, refused) = try live(store, disk, rounds: 40)
        #expect(disk.faults.failSyncAfter == nil && refused <= 1)
        #expect(last >= 39 * 3, "it recovers on its own")
        #expect(try store.readAll(group(1)).count == Int(last))
        disk.crash(keeping: number % 2 == 0 ? .nothing : .anySectors(seed: UInt64(number)))
        let (_, recovery) = try openStore(disk, seed: 2)
        #expect(recovery.replica(1)?.lastIndex == last)
        #expect(recovery.replica(1)?.hardState.commit == last - 2)
        #expect(recovery.replica(2)?.lastIndex == 40)
        #expect(recovery.report.damages.isEmpty)
    }

    @Test(
        "data of a sync that found the disk full is written again, and a power cut in between loses nothing else"
    )
    func cutBetweenSyncs() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 1...3))])
        try store.sync()
        // Replaces one that is durable.
        try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 3...6, term: 2))])
        disk.faults.failSyncAfter = 0
        disk.faults.syncError = ENOSPC
        #expect(throws: StorageError.self) { try store.sync() }
        let cut = disk.fork()
        cut.crash(keeping: .nothing)
        #expect(try openStore(cut, seed: 3).recovery.replica(1)?.lastIndex == 3)
        // Still full: nothing changes.
        disk.faults.capacity = disk.usedBytes
        #expect(throws: StorageError.self) { try store.sync() }
        #expect(throws: StorageError.self) {
            try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 7...7, term: 2))])
        }
        disk.faults = SimulatedDisk.Faults()
        try store.sync()
        disk.crash(keeping: .nothing)
        let (again, recovery) = try openStore(disk, seed: 4)
        #expect(recovery.replica(1)?.lastIndex == 6 && recovery.report.damages.isEmpty)
        #expect(try again.readAll(group(1)).map(\.term) == [1, 1, 2, 2, 2, 2])
    }

    @Test("a replica is unchanged if the sync of its replacement finds the disk full, and can be replaced later")
    func installOnFullDisk() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 1...9))])
        try store.sync()
        func install() throws {
            try store.installSnapshot(
                group: group(1),
                descriptor: sampleDescriptor(20),
                state: sampleState(group(1), 20),
                entries: []
            )
        }
        // The last sync of the installation is that of its write-ahead record.
        let before = store.statistics.syncs
        for number in 0..<20 where store.retained(group: group(1)).lastIndex == 9 {
            disk.faults.failSyncAfter = number
            disk.faults.syncError = ENOSPC
            do { try install() } catch StorageError.full {
                #expect(try store.readAll(group(1)).count == 9)
                let crashed = disk.fork()
                crashed.crash(keeping: .everything)
                let last = try openStore(crashed, seed: UInt64(number) + 5).recovery.replica(1)?.lastIndex
                #expect(last == 9 || last == 20)
            }
            disk.faults = SimulatedDisk.Faults()
        }
        #expect(store.statistics.syncs > before && store.retained(group: group(1)).lastIndex == 20)
        disk.crash(keeping: .nothing)
        #expect(try openStore(disk, seed: 3).recovery.replica(1)?.snapshot?.index == 20)
    }

    @Test("where fallocate is unsupported or forbidden, space is reserved by writing zeros")
    func reserving() throws {
        let directory = try TemporaryDirectory()
        let path = directory.path + "/file"
        let content = try Sandbox.run { () throws -> [UInt8] in
            let disk = PosixDisk()
            let file = try disk.open(path, creating: true)
            defer { disk.close(file) }
            _ = try [UInt8](repeating: 7, count: 10).withUnsafeBytes { try disk.write(file, $0, at: 0) }
            try disk.preallocate(file, length: 200_000)
            return try disk.contents(of: path, limit: 1 << 20)
        }
        #expect(content == [UInt8](repeating: 7, count: 10) + [UInt8](repeating: 0, count: 199_990))
        var information = stat()
        #expect(stat(path, &information) == 0 && information.st_blocks * 512 >= 200_000)
    }

    @Test("a directory that cannot be synced, as on some network file systems, is not an error; a missing one is")
    func directorySync() throws {
        // procfs returns EINVAL, like those file systems.
        try PosixDisk().synchronizeDirectory("/proc")
        #expect(throws: DiskError.self) { try PosixDisk().synchronizeDirectory("/proc/there-is-none") }
    }
}
