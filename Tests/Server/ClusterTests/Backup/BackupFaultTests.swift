import Foundation
import Glibc
import HistoryChecker
import Primitives
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    @Suite struct BackupFaultTests {
        /// Backups continue for `VENCEJO_TEST_SECONDS`, and until there are three. `VENCEJO_SEED` chooses the faults.
        private static let seconds = ProcessInfo.processInfo.environment["VENCEJO_TEST_SECONDS"].flatMap { UInt64($0) }
        private static let seed = ProcessInfo.processInfo.environment["VENCEJO_SEED"].flatMap { UInt64($0) } ?? 5
        private static let rooms = ["kept:a", "b", "c"]

        private struct Taken {
            /// A full backup and its incremental backups, up to this one.
            var files: [String]
            var began: Instant
            var ended: Instant
        }

        @Test(
            "backups taken while nodes are killed and paused restore a point in the history that clients saw",
            .thorough,
            .timeLimit(.minutes(30))
        )
        func amongFaults() async throws {
            var options = ProcessCluster.Options()
            options.clusterKeys = "threads = 2\nparallel_syncs = 8"
            // Backups overlap with snapshots, and nothing expires in a long run.
            options.sections = "snapshot_every_entries = 200\nretention_time = 0"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let load = try await Load.start(cluster, Self.rooms)
                let isQuiet = Shared(false)
                let failures = Shared(0)
                let faults = Task { try await Self.disturb(cluster, failures: failures, until: isQuiet) }
                let backups: [Taken]
                do {
                    backups = try await Self.takeBackups(cluster, load, failures: failures)
                } catch {
                    faults.cancel()
                    _ = await faults.result
                    await load.abandon()
                    throw error
                }
                isQuiet.change { $0 = true }
                let count = try await faults.value
                try await cluster.awaitReady()
                let report = try await load.finish()
                #expect(report.isValid, "\(report.violations.prefix(5))")
                for index in cluster.nodes.indices { await cluster.kill(index) }

                for backup in backups { try await Self.check(backup, cluster, load.recorder) }
                print("backups under faults: \(backups.count) backups, \(count) faults, \(Load.summary(report))")
            }
        }

        /// Repeatedly kills or pauses a node and brings it back, until `isQuiet`. Returns the number of faults.
        private static func disturb(_ cluster: ProcessCluster, failures: Shared<Int>, until isQuiet: Shared<Bool>)
            async throws -> Int
        {
            var random = Xoshiro256(seed: seed)
            var count = 0
            while !isQuiet.value {
                let index = Int(random.below(3))
                if random.below(2) == 0 {
                    await cluster.kill(index)
                    try await Task.sleep(for: .milliseconds(300))
                    try cluster.start(index)
                } else {
                    cluster.pause(index)
                    try await Task.sleep(for: .milliseconds(1200))
                    cluster.resume(index)
                }
                count += 1
                // Backs off while backups fail: on a busy machine, a node needs several seconds to restart.
                try await Task.sleep(for: .milliseconds(700 << min(failures.value, 4)))
            }
            return count
        }

        /// Each full backup is followed by two incremental ones.
        private static func takeBackups(_ cluster: ProcessCluster, _ load: Load, failures: Shared<Int>) async throws
            -> [Taken]
        {
            let end = Recorder.now() + .seconds(seconds ?? 0)
            var backups: [Taken] = []
            while backups.count < 3 || Recorder.now() < end {
                let goal = load.acknowledged + 150
                try #require(try await eventually(within: 60) { load.acknowledged >= goal })
                let file = cluster.directory + "/\(backups.count).backup"
                let before = backups.count % 3 == 0 ? [] : backups[backups.count - 1].files
                let since = before.last.map { ["--since", $0] } ?? []
                var said: [String] = []
                // Without a quorum the backup fails, and the command reports that.
                let isMade = try await eventually(within: 90) {
                    let began = Recorder.now()
                    let made = try await Executable.run(
                        ["backup", "--to", file, "--config", cluster.configurationPath] + since,
                        within: 120
                    )
                    said = made.lines
                    failures.change { $0 = made.exit == .code(0) ? 0 : $0 + 1 }
                    guard made.exit == .code(0) else { return false }
                    backups.append(Taken(files: before + [file], began: began, ended: Recorder.now()))
                    return true
                }
                try #require(isMade, "\(said)")
            }
            return backups
        }

        /// Restores a backup and runs the checker on the node's data.
        private static func check(_ backup: Taken, _ cluster: ProcessCluster, _ recorder: Recorder) async throws {
            try FileManager.default.removeItem(atPath: cluster.nodes[0].data)
            let restore = ["restore", "--node", "n1", "--config", cluster.configurationPath] + backup.files
            let restored = try await Executable.run(restore, within: 120)
            try #require(restored.exit == .code(0), "\(restored)")
            try cluster.start(0)
            try await cluster.awaitReady([0])
            let client = try await cluster.client(0, alone: true)
            var logs: [ReplicaLog] = []
            for room in rooms {
                var log = try await recorder.read(client, room: room, replica: 1)
                let epoch = try #require(recorder.history.records.first { $0.room == log.room && $0.epoch != 0 }).epoch
                #expect(log.epoch != epoch, "a new epoch notifies clients of the restore")
                // The checker forgives losses between epochs, and compares no offsets.
                log.epoch = epoch
                logs.append(log)
            }
            await client.close()
            await cluster.kill(0)

            let history = history(recorder.history, upTo: backup, logs)
            let report = HistoryChecker.check(history, finalLogs: FinalLogs(logs: logs))
            #expect(report.isValid, "\(backup.files): \(report.violations.prefix(5))")
            #expect(report.statistics.acknowledged >= 150)

            let due = try #require(history.records.last { $0.kind == .publish && $0.returned < backup.began })
            for row in logs.indices where logs[row].room == due.room {
                logs[row].entries.removeAll { $0.offset >= due.offset }
            }
            let short = Self.history(recorder.history, upTo: backup, logs)
            let isNoticed = !HistoryChecker.check(short, finalLogs: FinalLogs(logs: logs)).isValid
            #expect(isNoticed, "the checker would notice a backup that ends too early")
        }

        /// The history as if the cluster had stopped at the backup's cut. The cut lies after the command started and
        /// after the last message in the backup was sent, so everything that a client saw before then must be present,
        /// in every room. Messages sent after the command exited are omitted, so the checker would report them as never
        /// published.
        private static func history(_ whole: History, upTo backup: Taken, _ logs: [ReplicaLog]) -> History {
            let kept = Set(logs.flatMap { $0.entries.map(\.message) })
            let sent = whole.records.filter { $0.kind == .publish && kept.contains($0.message) }.map(\.invoked)
            let moment = max(backup.began, sent.max() ?? .zero)
            var history = whole
            history.records = whole.records.filter { record in
                let isDue = record.returned < moment
                return record.invoked < backup.ended && (isDue || kept.contains(record.message))
            }
            return history
        }
    }
}
