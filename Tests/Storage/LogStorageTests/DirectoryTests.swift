import DiskSimulation
import LogFormat
import LogStorage
import Primitives
import TestKit
import Testing

@Suite("The data directory as a whole", .ownThread(nice: 5))
struct DirectoryTests {
    @Test("a log has holes if it is missing, unreadable or has a faulty replica, but not for a torn tail")
    func holes() throws {
        func hasHoles(_ disk: SimulatedDisk) throws -> Bool { try openStore(disk, seed: 2).recovery.hasHoles }
        let (torn, file, end) = try crashedBeforeSync()
        let (intact, missing, unreadable) = (torn.fork(), torn.fork(), torn.fork())
        torn.flipBit(of: file, byte: end)
        missing.destroy(file)
        unreadable.tamper(file) { $0 = [] }
        let faulty = try DamageTests.sample()
        faulty.destroy(try #require(faulty.files.first { $0.hasSuffix(".seg") }))
        #expect(try [intact, torn, missing, unreadable, faulty].map(hasHoles) == [false, false, true, true, true])
    }

    @Test("a saved snapshot survives a power cut, and the next start removes unfinished files")
    func powerCut() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        try SegmentTests.fill(store, 1, 20)
        try store.saveSnapshot(group: group(1), descriptor: sampleDescriptor(10), state: sampleState(group(1), 10))
        disk.crash(keeping: .nothing)
        let snapshot = try #require(disk.files.first { $0.hasSuffix(".snap") })
        for path in [snapshot, "data/wal/a", "data/meta/a"] { disk.close(try disk.open(path + ".tmp", creating: true)) }
        #expect(try openStore(disk, seed: 2).recovery.replica(1)?.snapshot?.index == 10)
        #expect(!disk.files.contains { $0.hasSuffix(".tmp") })
    }

    @Test("a note is only created on request, is durable, may shrink, and is absent once it is damaged")
    func notes() throws {
        let disk = SimulatedDisk()
        let (store, _) = try openStore(disk)
        #expect(throws: StorageError.self) { try store.writeNote("note", [1], creating: false) }
        try store.writeNote("note", [1, 2, 3], creating: true)
        try store.writeNote("note", [4], creating: false)
        disk.crash(keeping: .nothing)
        let (again, _) = try openStore(disk, seed: 2)
        #expect(again.readNote("note") == [4])
        disk.flipBit(of: "data/note", byte: 20)
        #expect(again.readNote("note") == nil)
    }

    @Test("notes and meta files need a plain name and a bounded size", arguments: [false, true])
    func limits(isNote: Bool) throws {
        let (store, _) = try openStore(SimulatedDisk())
        func write(_ name: String, bytes: Int = 1) throws {
            let content = [UInt8](repeating: 1, count: bytes)
            try isNote ? store.writeNote(name, content, creating: true) : store.writeMeta(name, content)
        }
        let longest = String(repeating: "azAZ09-_", count: 8)
        for name in ["", ".a", "a.tmp", "a/b", "a b", longest + "a"] {
            #expect(throws: StorageError.invalidName(name)) { try write(name) }
        }
        let limit = isNote ? LogLimits.meta : LogLimits.metaFile
        #expect(throws: StorageError.self) { try write("large", bytes: limit + 1) }
        try write(longest, bytes: limit)
        let content = try isNote ? store.readNote(longest) : store.readMeta(longest)
        #expect(content?.count == limit)
    }

    @Test("wherever the power fails during an erasure, the marker stays as long as anything else does")
    func erasure() throws {
        let sample = try DamageTests.sample()
        let (store, _) = try openStore(sample, seed: 2)
        for name in ["node", "marker"] { try store.writeMeta(name, [1]) }
        func erase(_ disk: SimulatedDisk) throws {
            try Store.erase(disk: disk, directory: dataDirectory, marker: "marker")
        }
        #expect(throws: StorageError.locked(dataDirectory)) { try erase(sample) }
        try store.close()
        let whole = sample.fork()
        try erase(whole)
        for operation in 0...whole.operations {
            for survival in [SimulatedDisk.Survival.nothing, .everything] {
                let disk = sample.fork()
                disk.faults.powerOffAt = operation
                try? erase(disk)
                disk.crash(keeping: survival)
                if disk.files.contains("data/meta/marker") { try erase(disk) }
                #expect(disk.files == [], "operation \(operation), \(survival)")
            }
        }
    }
}
