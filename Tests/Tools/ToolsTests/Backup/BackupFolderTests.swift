import BackupFormat
import ClusterConfiguration
import EventLoops
import Foundation
import LogFormat
import LogStorage
import Logging
import Primitives
import Rooms
import ServerKit
import TestKit
import Testing

@testable import Backup
@testable import BackupEngine

/// Backups and their files, without a running node.
@Suite(.ownThread) struct BackupFolderTests {
    private let full = BackupSample(1)
    private let next = BackupSample(2, since: 1, at: 5000)

    @Test("only an intact and recent chain of the same cluster is continued, and only intact chains pass the check")
    func continuing() throws {
        let damaged = full.changed { $0.groups[1].segment[100] ^= 1 }
        let foreign = [full, next].map { $0.changed { $0.header.clusterID = "other" } }
        // Whether `--since last` continues it, whether `--since FILE` does, and whether the check passes.
        let rows: [(chain: [BackupSample], unreadable: String?, expected: [Bool])] = [
            ([full, next], nil, [true, true, true]), ([next], nil, [false, true, false]),
            ([damaged, next], nil, [false, false, false]), (foreign, nil, [false, true, true]),
            ([full, BackupSample(2, since: 1, at: 86_401_499)], nil, [true, true, true]),
            ([full, BackupSample(2, since: 1, at: 86_401_500)], nil, [false, true, true]),
            ([full, next], "shop-3.backup", [false, true, false]),
            ([full, next], "shop-0.backup", [true, true, false]),
            ([full, next], "shop-eu-3.backup", [true, true, false]),
            ([full, next], "shop-3.txt", [true, true, true]),
            ([full, BackupSample(2, since: 1, at: 1499)], nil, [false, true, true]),
        ]
        for (number, row) in rows.enumerated() {
            let (folder, keys) = (try TemporaryDirectory(), BackupKeys())
            let paths = try row.chain.map { try $0.write(in: folder) }
            if let name = row.unreadable { try folder.write("notes", to: name) }
            let last = try BackupDirectory(folder.path, keys)?.last(of: "own", at: full.header.site)
            let named = try BackupDirectory.backup(at: paths[paths.count - 1], keys)
            let isGood = BackupSample.failure { try BackupCheck(file: folder.path).run(keys: keys) } == "none"
            #expect([last?.header.id == 2, named != nil, isGood] == row.expected, "row \(number) in \(folder.path)")
        }
    }

    @Test("a restore from a directory takes its cluster's newest chain, or the one that reaches the given time")
    func choosing() throws {
        let (later, latest) = (BackupSample(3, at: 9000), BackupSample(4, since: 3, at: 12_000))
        let all = [full, next, later, latest]
        let successor = BackupSample(5, at: 20_000).changed { $0.header.clusterID = "new" }
        let foreign = successor.changed { $0.header.cut.cluster = "blog" }
        let clone = BackupSample(6, at: 30_000).changed { $0.header.site = BackupSite(addresses: ["staging"]) }
        func choice(
            _ backups: [BackupSample],
            name: String = "shop",
            id: String = "",
            site: BackupSite? = nil,
            until: Timestamp? = nil,
            unreadable: String = "notes.txt"
        ) throws -> String {
            let folder = try TemporaryDirectory()
            for backup in backups { _ = try backup.write(in: folder) }
            try folder.write("notes", to: unreadable)
            defer { withExtendedLifetime(folder) {} }
            do {
                let paths = try BackupDirectory(folder.path, BackupKeys())?
                    .chainToRestore(name: name, id: id, site: site ?? full.header.site, until: until)
                return (paths ?? []).map { String($0.dropLast(".backup".count).suffix(1)) }.joined()
            } catch {
                return "\(error)"
            }
        }
        let rows: [(found: String, expected: String)] = try [
            (choice(all), "34"), (choice(all, until: 5000), "12"), (choice(all, until: 5001), "34"),
            (choice(all, until: 99_000), "34"), (choice([full, next, BackupSample(3, at: 100)]), "3"),
            (choice(all + [successor]), "5"), (choice(all + [successor], id: "own"), "34"),
            (choice(all + [foreign]), "34"), (choice(all, name: "renamed"), "34"),
            (choice(all, unreadable: "shop-0.backup"), "34"), (choice(all + [clone]), "34"),
            (choice(all, site: clone.header.site), "34"), (choice(all + [successor], until: 12_001), "5"),
            (choice(all + [successor], id: "own", until: 5000), "12"),
        ]
        for (number, row) in rows.enumerated() { #expect(row.found == row.expected, "row \(number)") }
        let refusals: [(found: String, expected: String)] = try [
            (choice([]), "has no readable"), (choice([full, next, latest]), "before shop-4.backup is missing"),
            (choice(all, unreadable: "shop-9.backup"), "may be the newest"),
            (choice(all + [foreign], name: "renamed"), "several clusters"),
            (choice(all + [clone], site: BackupSite(addresses: ["new"])), "backups of clones"),
            (choice(all + [successor], id: "new", until: 12_000), "an earlier cluster"),
        ]
        for row in refusals { #expect(row.found.contains(row.expected)) }
    }

    @Test("a restore refuses files that contradict themselves, each other or the new cluster")
    func refusals() throws {
        let rows: [([BackupSample], String)] = [
            ([next], "only continues another one"), ([full, BackupSample(2)], "this is a full backup"),
            ([full, BackupSample(3, since: 2).changed { $0.header.since = 1 }], "continues a backup that is missing"),
            ([full.changed { $0.header.cut.featureLevel += 1 }], "taken by version 9.9.9"),
            ([full.changed { $0.header.cut.keyPartitions = 2 }], "needs keys.partitions = 2, the file says 0"),
            ([full.changed { $0.header.cut.partitions = 2 }], "needs cluster.partitions = 2, the file says 1"),
            ([full.changed { $0.unwritten = [0] }], "its SHA-256 differs"),
            ([full.changed { $0.groups.removeLast() }], "do not match its header"),
            ([next.changed { $0.header.since = nil }], "entries of its log are missing"),
            ([full.changed { $0.groups[1].content.cut.index = 2 }], "entries of its log are missing"),
            ([full.changed { $0.groups[1].content.cut.term = 2 }], "a different entry at the backup's cut"),
            ([full.changed { $0.groups[1].segment[100] ^= 1 }], "damaged at byte 64 of this file"),
        ]
        for (chain, reason) in rows {
            let folder = try TemporaryDirectory()
            let failure = BackupSample.failure { try BackupSample.restore(chain, in: folder) }
            #expect(failure.contains(reason), "\(failure) in \(folder.path)")
        }
    }

    @Test("a restore to a point in time reports that time for rooms, and the newest backup's for users")
    func report() throws {
        let folder = try TemporaryDirectory()
        let report = try BackupSample.restore([full, next], in: folder, until: 3000).report
        #expect([report.time, report.recordsTime, report.id, UInt64(report.backups)] == [3000, 5000, 2, 2])
        #expect(!BackupDirectory.exists(folder.path + "/data/restoring"))
    }

    @Test("a restore includes the writes of its very moment, and refuses moments that its backups do not have")
    func moments() throws {
        let message = PublishCommand(room: RoomName("a"), body: [1, 49]).encoded()
        let written = BackupSample(2, since: 1, at: 5000, commands: [message])
        var standby = BackupSample(2, since: 1, at: 5000, raw: CopyCommand.nothing.encoded)
        standby.header.completeUntil = 3000
        var replaced = BackupSample(2, since: 1, at: 5000, raw: CopyCommand.endLoad.encoded)
        // The sample has only the end of a load. From level 5 on, a restore would replay it to look for erasures.
        replaced.header.cut.featureLevel = FeatureLevel.edits - 1
        let rows: [(second: BackupSample, until: Timestamp?, expected: String)] = [
            (written, 1499, "nothing in this backup is from before"),
            (replaced, 4999, ", or up to 1970-01-01T00:00:01Z"),
            (written, 4999, "0 rooms at 4999"), (written, 5000, "1 rooms at 5000"),
            (standby, nil, "0 rooms at 3000"), (standby, 3001, "the cluster was not the primary"),
            (replaced, 1500, "0 rooms at 1500"), (replaced, 1501, "only be restored from 1970-01-01T00:00:05Z"),
        ]
        for (second, until, expected) in rows {
            let folder = try TemporaryDirectory()
            let found: String
            do {
                let report = try BackupSample.restore([full, second], in: folder, until: until).report
                found = "\(report.contents.rooms.count) rooms at \(report.time)"
            } catch {
                found = "\(error)"
            }
            #expect(found.contains(expected), "\(found) in \(folder.path)")
        }
    }

    @Test("only intact backups make old ones superfluous, and other files stay", arguments: [0, 2, 3] as [UInt64])
    func pruning(damaged: UInt64) throws {
        let folder = try TemporaryDirectory()
        #expect(throws: BackupFailure.self, "no backups") { try BackupCheck(file: folder.path).run(keys: BackupKeys()) }
        for id in UInt64(1)...3 {
            _ = try BackupSample(id).changed { $0.unwritten = id == damaged ? [0] : [] }.write(in: folder)
        }
        let directory = try #require(BackupDirectory(folder.path, BackupKeys()))
        let retention = BackupRetention(newest: 2, days: 0)
        let failure = BackupSample.failure { try directory.prune(retention, latest: BackupSample(3).header) }
        #expect(failure.contains("cannot be read back") == (damaged == 3))
        try folder.write("", to: "notes.partial")
        try directory.removeLeftovers()
        #expect(BackupFiles.list(folder.path).count == (damaged == 0 ? 3 : 4))
        try folder.write("", to: "shop-19700101T000003Z-log.backup")
        #expect(try directory.newPath(for: full.header) == "\(folder.path)/shop-19700101T000004Z.backup", "names sort")
    }

    @Test("a metrics file keeps the figures of the last success through failures")
    func metrics() throws {
        let folder = try TemporaryDirectory()
        let metrics = BackupMetrics(path: folder.path + "/file", job: .drill, cluster: "c")
        // In order: whether the last run failed, its time, the time of the last success, and the figure.
        func values() throws -> [String] {
            try String(contentsOfFile: folder.path + "/file", encoding: .utf8).split(separator: "\n")
                .compactMap { $0.hasPrefix("#") ? nil : Double($0.split(separator: " ")[1]) }
                .map { abs($0 - Date().timeIntervalSince1970) < 600 ? "now" : "\($0)" }
        }
        metrics.noteFailure()
        #expect(try values() == ["1.0", "now", "0.0"])
        #expect(try metrics.noteSuccess([.init(name: "a", help: "", value: 2.5)]) && values()[0] == "0.0")
        metrics.noteFailure()
        #expect(try values() == ["1.0", "now", "now", "2.5"])
        #expect(!BackupMetrics(path: folder.path + "/no/file", job: .drill, cluster: "c").noteSuccess([]))
    }

    @Test("a backup is private, replaces no file, and is not written in the clear for want of a valid key")
    func files() throws {
        let folder = try TemporaryDirectory()
        let (old, new) = (try folder.write("secret", to: "old"), folder.path + "/new")
        let file = try PartialFile(new)
        defer { close(file.descriptor) }
        var status = stat()
        #expect(fstat(file.descriptor, &status) == 0 && status.st_mode & 0o777 == 0o600)
        for path in [old, new] {
            #expect(BackupSample.failure { try PartialFile(path) }.contains(" exists: "))
            #expect(throws: BackupFailure.self) { try BackupKeySource(keyFile: path, requireEncryption: false).load() }
        }
        #expect(throws: BackupFailure.self) { try file.finish { $0 == file.descriptor ? -1 : 0 } }
        file.remove()
        #expect(BackupFiles.list(folder.path) == [old])
    }

    @Test(
        "the log is held for the next backup within its budget, and while twice min_free_disk stays free",
        arguments: [(1 << 20, 200, true), (10, 900, false), (1 << 20, 199, false)]
    )
    func heldLog(budget: Int, freeMebibytes: Int, isHeld: Bool) async throws {
        let (folder, group) = (try TemporaryDirectory(), GroupID(rawValue: 1))
        var (configuration, settings) = (ClusterConfiguration(), LogSettings())
        configuration.log.backupHoldSize = budget
        configuration.log.minFreeDisk = 100 << 20
        settings.walFileSize = 4096
        let store = try LogStore.open(disk: PosixDisk(), directory: folder.path, settings: settings, seed: 1).store
        let descriptor = SnapshotDescriptor(index: 2, term: 1, membership: Membership(voters: [NodeID(1)]))
        let entries = [Entry(term: 1, index: 1), Entry(term: 1, index: 2)]
        try store.installSnapshot(group: group, descriptor: descriptor, state: [], entries: entries)
        let (hold, writer) = (HeldLog.load(from: store, configuration), LogWriter(store: store, onFailure: { _ in }))
        let log = HeldLog(hold, configuration, writer, Logger(label: "test"))
        log.beginCut(behind: [group: 1])
        log.noteStored(.series)
        log.drop(group, below: 3)
        log.tick(.zero, freeBytes: UInt64(freeMebibytes << 20))
        let first = await withCheckedContinuation { continuation in
            writer.dropLog(group: group, below: 1) { continuation.resume(returning: try? $0.get()) }
        }
        var restarted = HeldLog.load(from: store, configuration)
        withExtendedLifetime(folder) { writer.stop() }
        #expect(first == (isHeld ? 1 : 3))
        let (now, hour) = (WallClock.now(), Timestamp(3_600_000))
        let drop = restarted.request(group, below: 3, at: now)
        let (early, late) = (restarted.review(at: now + 24 * hour), restarted.review(at: now + 26 * hour))
        #expect(drop?.below == 1, "the hold survives a restart")
        #expect(early.isEmpty && !late.isEmpty, "until backup_hold_time is over")
    }

    @Test("a check names only whole seconds that a chain can restore")
    func checkedMoments() throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        let chain = try [full, next].map { try BackupKeys().read($0.write(in: folder), "") }
        #expect(BackupCheck.moments(of: chain) == "every moment from 1970-01-01T00:00:02Z to 1970-01-01T00:00:05Z")
        #expect(BackupCheck.moments(of: [chain[0]]) == "the moment of the backup at 1970-01-01T00:00:01Z")
    }
}
