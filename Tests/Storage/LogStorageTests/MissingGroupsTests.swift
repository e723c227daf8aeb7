import Glibc
import LogFormat
import LogStorage
import Primitives
import TestKit
import Testing

@Suite("A data directory without its groups folder", .ownThread(nice: 5))
struct MissingGroupsTests {
    /// Ten entries, of which the first five may be in a segment. The folder is moved aside.
    private struct Scene {
        let directory: TemporaryDirectory
        var groups: String { directory.path + "/groups" }

        init(isFlushed: Bool) throws {
            directory = try TemporaryDirectory()
            let (store, _) = try open()
            try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 1...5))])
            if isFlushed {
                try store.beginFile()
                while store.needsFlush { _ = try store.flushStep() }
            }
            try store.append([LogItem(group: group(1), entries: sampleEntries(group(1), 6...10))])
            try store.close()
            try #require(rename(groups, groups + ".away") == 0)
        }

        func open() throws(StorageError) -> (store: LogStore<PosixDisk>, recovery: Recovery) {
            try LogStore.open(disk: PosixDisk(), directory: directory.path, settings: smallSettings(), seed: 1)
        }

        func replica() throws -> RestoredReplica {
            let (store, recovery) = try open()
            while store.needsFlush { _ = try store.flushStep() }
            try store.close()
            return try #require(recovery.replica(1))
        }

        func check() throws -> CheckReport { try LogCheck.run(disk: PosixDisk(), directory: directory.path) }
    }

    @Test("it does not open, however often, and has lost nothing once the folder is back")
    func refused() throws {
        let scene = try Scene(isFlushed: true)
        for _ in 0..<2 { #expect(throws: StorageError.missingGroups(scene.groups)) { _ = try scene.open() } }
        #expect(try scene.check().needsPeers)
        try #require(rename(scene.groups + ".away", scene.groups) == 0)
        let replica = try scene.replica()
        #expect(replica.lastIndex == 10 && !replica.isFaulty)
    }

    @Test("it opens if the folder was empty")
    func empty() throws {
        let replica = try Scene(isFlushed: false).replica()
        #expect(replica.lastIndex == 10 && !replica.isFaulty)
    }

    @Test("it opens with a new folder, and the check does not call it good while a replica is faulty")
    func lost() throws {
        let scene = try Scene(isFlushed: true)
        try #require(mkdir(scene.groups, 0o700) == 0)
        #expect(try scene.replica().isFaulty)
        let report = try scene.check()
        #expect(report.damages.isEmpty, "only the mark is left of the damage")
        #expect(report.needsPeers && !report.isClean && !report.lines.contains("the log is good"))
    }
}
