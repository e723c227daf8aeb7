import Admin
import BackupFormat
import Foundation
import Glibc
import Node
import Primitives
import ServerKit
import TestKit
import Testing
import VencejoClient

@testable import Backup
@testable import vencejo

extension RealProcesses {
    /// Backup destinations, schedules and retention.
    @Suite struct BackupScheduleTests {
        private static func withNode(_ body: (ProcessCluster, _ folder: String) async throws -> Void) async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.partitions = 2
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let folder = cluster.directory + "/backups"
                try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
                try #require(try await eventually(within: 30) { try await cluster.status(0).featureLevel ?? 0 >= 3 })
                try await body(cluster, folder)
            }
        }

        private static func backup(_ cluster: ProcessCluster, _ arguments: String...) async throws
            -> (exit: ChildProcess.Exit, text: String)
        {
            let result = try await Executable.run(["backup", "--config", cluster.configurationPath] + arguments)
            return (result.exit, result.lines.joined(separator: "\n"))
        }

        private static func names(_ folder: String) throws -> [String] {
            try FileManager.default.contentsOfDirectory(atPath: folder).sorted()
        }

        private static func metric(_ name: String, in path: String) -> Double? {
            let lines = ((try? String(contentsOfFile: path, encoding: .utf8)) ?? "").split(separator: "\n")
            let sample = "vencejo_backup_\(name){cluster=\"test\"} "
            return lines.first { $0.hasPrefix(sample) }.flatMap { Double($0.dropFirst(sample.count)) }
        }

        @Test(
            "a backup goes to standard output or to a command; if the command fails, exit code and metrics say so",
            .thorough,
            .timeLimit(.minutes(3))
        )
        func streams() async throws {
            try await Self.withNode { cluster, folder in
                // More than a pipe holds, so that a command which does not read is noticed while writing.
                let client = try await cluster.client(0)
                for _ in 0..<8 {
                    let text = (0..<2000).map { _ in String(UInt64.random(in: 0 ... .max), radix: 36) }.joined()
                    _ = try await client.publish("kept:noise", Array("\"\(text)\"".utf8))
                }
                await client.close()
                let script = #""$0" backup --to - --config "$1" | "$0" backup check -"#
                let piped = try await Executable.run(
                    "/bin/sh",
                    ["-c", script, try Executable.vencejo(), cluster.configurationPath]
                )
                #expect(piped.exit == .code(0) && piped.lines.contains { $0.contains("is good") }, "\(piped)")

                let metrics = cluster.directory + "/backup.prom"
                let early = try await Self.backup(cluster, "--to-command", "exit 3", "--metrics-file", metrics)
                #expect(early.exit == .code(1) && early.text.contains("exit code 3 before it had read"), "\(early)")
                #expect(Self.metric("last_success_timestamp_seconds", in: metrics) == 0)

                let store = "cat > \(folder)/$BACKUP_NAME"
                let made = try await Self.backup(cluster, "--to-command", store, "--metrics-file", metrics)
                #expect(made.exit == .code(0) && Self.metric("last_run_failed", in: metrics) == 0, "\(made)")
                let name = try #require(try Self.names(folder).first)
                #expect(name.hasPrefix("test-20") && name.hasSuffix("Z.backup"))
                #expect(try await Executable.run(["backup", "check", "\(folder)/\(name)"]).exit == .code(0))
                let success = try #require(Self.metric("last_success_timestamp_seconds", in: metrics))
                #expect(abs(success - Date().timeIntervalSince1970) < 120)

                let refuse = "cat > /dev/null; exit 4"
                let late = try await Self.backup(cluster, "--to-command", refuse, "--metrics-file", metrics)
                #expect(late.exit == .code(1) && late.text.contains("failed with exit code 4"), "\(late)")
                #expect(Self.metric("last_run_failed", in: metrics) == 1)
                #expect(Self.metric("last_success_timestamp_seconds", in: metrics) == success)
            }
        }

        @Test("a command gets the backup's name, and its exit code counts even if it has read everything")
        func exitCode() {
            let failure = BackupSample.failure { try BackupReceiver("cat; exit $BACKUP_NAME", name: "4").finish() }
            #expect(failure == "the command failed with exit code 4")
        }

        @Test("a pipeline fails if any of its programs does")
        func pipeline() throws {
            let failure = BackupSample.failure { try BackupReceiver("{ cat; exit 5; } | cat", name: "").finish() }
            #expect(failure == "the command failed with exit code 5")
            try BackupReceiver("cat | cat", name: "").finish()
        }

        @Test("a command never sees the end of a backup that was not finished", .timeLimit(.minutes(1)))
        func unfinished() async throws {
            let file = FileManager.default.temporaryDirectory.path + "/vencejo-upload-\(getpid())"
            defer { for kind in ["part", "whole"] { unlink("\(file).\(kind)") } }
            do {
                let command = "cat | { cat > \(file).part; mv \(file).part \(file).whole; }"
                let target = try BackupTarget(command: command, name: "half")
                try target.write([1, 2, 3])
                #expect(try await eventually(within: 30) { access(file + ".part", F_OK) == 0 })
                withExtendedLifetime(target) {}
            }
            #expect(try await !eventually(within: 0.3) { access(file + ".whole", F_OK) == 0 })
        }

        @Test(
            "with --every, backups continue after one has failed, until the command is stopped",
            .thorough,
            .timeLimit(.minutes(3))
        )
        func every() async throws {
            try await Self.withNode { cluster, folder in
                let (metrics, lines) = (cluster.directory + "/backup.prom", Lines())
                // It fails the first time.
                let command = "mkdir \(folder)/once 2> /dev/null && exit 1; cat > \(folder)/once/$BACKUP_NAME"
                let arguments = ["backup", "--every", "10s", "--to-command", command, "--metrics-file", metrics]
                let child = try cluster.launch(arguments + ["--config", cluster.configurationPath]) { lines.append($0) }
                defer { child.signal(SIGKILL) }
                for hasFailed in [1.0, 0] {
                    let isLogged = try await eventually(within: 60) {
                        Self.metric("last_run_failed", in: metrics) == hasFailed
                    }
                    #expect(isLogged, "\(lines.all)")
                }
                #expect(try Self.names(folder + "/once").count == 1)
                child.signal(SIGTERM)
                #expect(await child.wait() == .code(128 + SIGTERM))
            }
        }

        @Test(
            "--keep and --keep-daily delete old backups, but not the base of a kept one or unrelated files",
            .thorough,
            .timeLimit(.minutes(3))
        )
        func keep() async throws {
            try await Self.withNode { cluster, folder in
                // These simulate the backups of previous days.
                func plant(_ name: String, since: String? = nil, day: UInt64, of owner: String? = nil) async throws {
                    let path = "\(folder)/\(name).backup"
                    let base = since.map { ["--since", "\(folder)/\($0).backup"] } ?? []
                    #expect(try await cluster.command(["backup", "--to", path] + base).exit == .code(0))
                    try BackupFiles.rewrite(path) { header in
                        header.clusterID = owner ?? header.clusterID
                        header.cut.time = day * 86_400_000
                    }
                }
                try await plant("a-old", day: 1)
                try await plant("b-early", day: 2)
                try await plant("c-whole", day: 2)
                try await plant("d-log", since: "c-whole", day: 2)
                try await plant("e-other", day: 1, of: "other")
                try Data("notes".utf8).write(to: URL(fileURLWithPath: folder + "/f-notes.backup"))

                let daily = try await Self.backup(cluster, "--to", folder, "--keep", "1", "--keep-daily", "2")
                #expect(daily.exit == .code(0) && daily.text.contains("a-old.backup: deleted"), "\(daily)")
                let left = try Self.names(folder)
                #expect(left.map { $0.prefix(1) } == ["c", "d", "e", "f", "t"], "\(left)")

                let newest = try await Self.backup(cluster, "--to", folder, "--keep", "1")
                let last = try Self.names(folder)
                #expect(newest.exit == .code(0) && last.map { $0.prefix(1) } == ["e", "f", "t"], "\(newest)")
                #expect(last.last != left.last)
            }
        }
    }
}
