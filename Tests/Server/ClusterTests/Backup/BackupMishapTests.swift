import BackupFormat
import ClusterConfiguration
import Foundation
import Glibc
import Primitives
import Restore
import ServerKit
import TestKit
import Testing

@testable import Backup
@testable import vencejo

extension RealProcesses {
    /// What backups and restores report and leave behind, when they are misused or interrupted.
    @Suite(.timeLimit(.minutes(5))) struct BackupMishapTests {
        @Test("with a key, a plain backup is not continued, and is restored only with --allow-unencrypted")
        func plain() async throws {
            try await ProcessCluster.runForBackups { cluster, folder in
                let key = ["--key-file", cluster.directory + "/key"]
                try Data(repeating: 1, count: 32).base64EncodedData().write(to: URL(fileURLWithPath: key[1]))
                try await cluster.fail(["backup", "--to", folder, "--require-encryption"], saying: "needs --key-file")
                try await cluster.succeed(["backup", "--to", folder])
                try await cluster.succeed(["backup", "--to", folder, "--since", "last"] + key)
                let files = BackupFiles.list(folder, "Z.backup")
                try #require(files.count == 2)
                let check = ["backup", "check", files[0]] + key
                try await cluster.fail(check + ["--require-encryption"], saying: "not encrypted")
                #expect(try await cluster.succeed(check).contains("not encrypted"))
                let restore = ["restore", files[0], "--data", folder] + key
                try await cluster.fail(restore, saying: "--allow-unencrypted")
                try await cluster.succeed(restore + ["--allow-unencrypted"])
                try await cluster.succeed(["backup", "check", files[1], "--require-encryption"] + key)
            }
        }

        @Test("a missing directory, a wrong password and a failed checkpoint are reported")
        func trueErrors() async throws {
            try await ProcessCluster.runForBackups { cluster, folder in
                let metrics = cluster.directory + "/backup.prom"
                let missing = ["backup", "--to", folder + "/backups", "--metrics-file", metrics]
                try await cluster.fail(missing, saying: "there is no directory")
                #expect(try String(contentsOfFile: metrics, encoding: .utf8).contains("failed{cluster=\"test\"} 1"))
                try Data().write(to: URL(fileURLWithPath: cluster.nodes[0].data + "/backup"))
                let blocked = try await cluster.command(["backup", "--to", folder])
                #expect(blocked.text.split(separator: "\n").last?.contains("Not a directory") == true, "\(blocked)")
                await cluster.kill(0)
                try cluster.start(0, environment: ["VENCEJO_ADMIN_PASSWORD": "the-right-password"])
                let isNamed = try await eventually(within: 30) {
                    let made = try await cluster.command(
                        ["backup", "--to", folder],
                        ["VENCEJO_ADMIN_PASSWORD": "another-long-password"]
                    )
                    return made.text.contains("needs admin.password") && !made.text.contains("running?")
                }
                #expect(isNamed && BackupFiles.list(folder).isEmpty)
            }
            #expect(["/archive", "a/b/"].allSatisfy(BackupJob.suggestsDirectory))
            #expect(!["first", "/a.backup", "/tmp/first"].contains(where: BackupJob.suggestsDirectory))
        }

        @Test("a backup removes abandoned and expired files, and fails on an unsynced directory or a damaged log")
        func partialFiles() async throws {
            try await ProcessCluster.runForBackups { cluster, folder in
                close(try PartialFile(folder + "/killed.backup").descriptor)
                let busy = try PartialFile(folder + "/busy.backup")
                defer { close(busy.descriptor) }
                try await cluster.succeed(["backup", "--to", folder])
                #expect(BackupFiles.list(folder, ".partial") == [folder + "/busy.backup.partial"])
                #expect(throws: BackupFailure.self) {
                    try busy.finish { descriptor in
                        errno = EIO
                        return descriptor == busy.descriptor ? 0 : -1
                    }
                }
                #expect(BackupFiles.list(folder).count == 1)
                try await checkRetention(cluster, folder)
                try await checkRefusals(cluster)
            }
        }

        private func checkRetention(_ cluster: ProcessCluster, _ folder: String) async throws {
            try BackupFiles.rewrite(BackupFiles.list(folder)[0], header: { $0.cut.time = 86_400_000 })
            try await cluster.succeed(["backup", "--to", folder, "--keep-daily", "2"])
            #expect(BackupFiles.list(folder).count == 2)
            let unrecorded = ["backup", "--to", folder, "--keep-daily", "1", "--metrics-file", folder + "/no/file"]
            try await cluster.fail(unrecorded, saying: "--metrics-file")
            #expect(BackupFiles.list(folder).count == 1)
            let (old, metrics) = (BackupFiles.list(folder), cluster.directory + "/backup.prom")
            try await cluster.succeed(["backup", "--to", folder, "--keep", "1", "--metrics-file", metrics])
            #expect(BackupFiles.list(folder).map(old.contains) == [false])
            let size = try BackupKeys().read(try #require(BackupFiles.list(folder).first), "").bytes
            #expect(try String(contentsOfFile: metrics, encoding: .utf8).hasSuffix("bytes{cluster=\"test\"} \(size)\n"))
            func recorded() async throws -> Double? { try await cluster.metric("backup_size_bytes", of: 0) }
            #expect(try await eventually(within: 30) { try await recorded() == Double(size) })
        }

        private func checkRefusals(_ cluster: ProcessCluster) async throws {
            let configuration = try ClusterConfiguration.load(path: cluster.configurationPath, environment: [:])
            let (nodes, admin) = (try await BackupNodes(configuration), cluster.admin(0))
            let cut = try await nodes.cut()
            let source = try await nodes.checkpoint(of: "n1", 1, isIncrement: false).get()
            let part = try #require(BackupPlan(cut, from: [source]).parts.last)
            for file in BackupFiles.list(cluster.nodes[0].data + "/backup/1", ".seg") {
                try BackupFiles.flip(bit: 800, in: file)
            }
            let segment = try #require(part.content.files.last)
            await #expect(throws: BackupNodes.BadReplica.self) { try await nodes.read(segment, of: part, 1) }
            let read = "read?id=1&group=0&incarnation=0&offset=0&file="
            let rows = [
                ("GET", read + "../a", 400), ("POST", "open?id=2", 503), ("POST", "open?id=3", 409),
                ("POST", "close?id=1", 200), ("GET", read + "a", 404), ("POST", "mark?id=4", 409),
                ("POST", "inventory", 400), ("POST", "report?outcome=success", 400),
                ("GET", "read?id=2&group=0&incarnation=0&offset=-1&file=a", 400),
            ]
            for (method, target, status) in rows {
                let response = try await admin.send(method, "/backup/" + target, json: [], timeout: .seconds(30))
                #expect(Int(response.status) == status, "\(target)")
            }
        }

        @Test("an interrupted drill removes its data, and that of a killed one")
        func interrupted() async throws {
            try await ProcessCluster.run { cluster in
                // Nobody writes to it, so the drill waits.
                let pipe = cluster.directory + "/pipe"
                mkfifo(pipe, 0o600)
                func staged() -> [String] { BackupFiles.list(cluster.directory, "restoring") }
                for number in [SIGKILL, SIGINT, SIGTERM] {
                    let before = staged()
                    let child = try cluster.launch([
                        "restore", pipe, "--drill", "--work", cluster.directory, "--config", cluster.configurationPath,
                    ]) { _ in }
                    #expect(try await eventually(within: 30) { staged().contains { !before.contains($0) } })
                    child.signal(number)
                    _ = await child.wait()
                    #expect(staged().count == (number == SIGKILL ? 1 : 0))
                }
            }
        }

        @Test(
            "a restore run as root gives the files to the directory's owner",
            .enabled(if: geteuid() == 0, "needs root")
        )
        func asRoot() async throws {
            try await ProcessCluster.runForBackups { cluster, folder in
                try await cluster.succeed(["backup", "--to", cluster.directory + "/a.backup"])
                try #require(chown(folder, 1234, 1234) == 0)
                try await cluster.succeed(["restore", cluster.directory + "/a.backup", "--data", folder + "/data"])
                func owner(_ path: String) -> uid_t {
                    var information = stat()
                    return stat(path, &information) == 0 ? information.st_uid : 0
                }
                #expect(Set(BackupFiles.list(folder).map(owner)) == [1234])
                let outside = cluster.nodes[0].data
                try FileManager.default.createSymbolicLink(atPath: folder + "/link", withDestinationPath: outside)
                _ = DirectoryOwner(of: folder)?.handOver()
                for path in [outside, outside + "/wal"] { #expect(owner(path) == 0, "links are not followed") }
            }
        }
    }
}
