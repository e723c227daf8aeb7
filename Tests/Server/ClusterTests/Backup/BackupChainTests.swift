import BackupFormat
import EventLoops
import Foundation
import Glibc
import Primitives
import ServerKit
import TestKit
import Testing
import VencejoClient

@testable import Backup
@testable import vencejo

extension RealProcesses {
    /// Which backup may continue which, and what a chain can restore.
    @Suite(.timeLimit(.minutes(5))) struct BackupChainTests {
        /// Takes the next backup of the series, and returns its path.
        @discardableResult
        private func next(_ cluster: ProcessCluster, _ folder: String, isFull: Bool, _ more: String...) async throws
            -> String
        {
            let before = BackupFiles.list(folder)
            let text = try await cluster.succeed(["backup", "--to", folder, "--since", "last"] + more)
            let file = try #require(BackupFiles.list(folder).first { !before.contains($0) })
            #expect(file.hasSuffix("-log.backup") != isFull, "\(text)")
            return file
        }

        @Test("a cluster neither continues nor deletes the backups of another one with its name", .thorough)
        func twoClusters() async throws {
            try await ProcessCluster.runForBackups { cluster, folder in
                let foreign = try await next(cluster, folder, isFull: true)
                await cluster.kill(0)
                try FileManager.default.removeItem(atPath: cluster.nodes[0].data)
                _ = try await cluster.startForBackups()
                let own = try await next(cluster, folder, isFull: true, "--keep", "1")
                #expect(BackupFiles.list(folder) == [foreign, own])

                // Without an id, as in version 0.3.0, only the log tells them apart.
                for file in [foreign, own] {
                    try BackupFiles.rewrite(file, header: { $0.clusterID = nil })
                    try await cluster.succeed(["backup", "--to", file + ".next", "--since", file])
                    #expect(try (BackupKeys().header(of: file + ".next").since != nil) == (file == own))
                }
                let last = try await next(cluster, folder, isFull: true, "--keep", "1")
                #expect(BackupFiles.list(folder, ".backup") == [foreign, own, last])
                try await cluster.restoreFirstNode([own, own + ".next"])
            }
        }

        @Test("a chain with a missing or truncated file fails the check, and is followed by a full backup", .thorough)
        func broken() async throws {
            try await ProcessCluster.runForBackups { cluster, folder in
                try await cluster.fail(["backup", "check", folder], saying: "has no *.backup files")
                try await next(cluster, folder, isFull: true)
                let middle = try await next(cluster, folder, isFull: false)
                try await next(cluster, folder, isFull: false)
                try await cluster.succeed(["backup", "check", folder])
                unlink(middle)
                try await cluster.fail(["backup", "check", folder], saying: "is missing")
                let base = try await next(cluster, folder, isFull: true)
                let last = try await next(cluster, folder, isFull: false)
                truncate(base, 500)
                #expect(
                    try await cluster.succeed(["backup", "--to", folder + ".backup", "--since", last]).contains(
                        "taking a full backup"
                    )
                )
                try await cluster.fail(["backup", "check", folder], saying: "is damaged")
                try await next(cluster, folder, isFull: true)
                truncate(try await next(cluster, folder, isFull: false), 10)
                try await next(cluster, folder, isFull: true)
            }
        }

        @Test(
            "point-in-time restore between two backups recovers dropped messages only if the log was held",
            arguments: Effort.of([true], thorough: [true, false])
        )
        func between(isHeld: Bool) async throws {
            let log = "snapshot_every_entries = 32\nretention_count = 5\n" + (isHeld ? "" : "backup_hold_size = 0")
            try await ProcessCluster.runForBackups(log) { cluster, folder in
                func publish(_ numbers: ClosedRange<Int>) async throws {
                    let client = try await cluster.client(0)
                    for number in numbers { _ = try await client.publish("orders", Array("\(number)".utf8)) }
                    await client.close()
                }
                func moment() async throws -> [String] {
                    try await Task.sleep(for: .milliseconds(1050))
                    return ["--until", UTCText.of(UInt64(Date().timeIntervalSince1970 * 1000) - 20)]
                }
                try await publish(1...3)
                let early = isHeld ? [] : try await moment()
                let base = try await next(cluster, folder, isFull: true)
                try await publish(4...5)
                let until = try await moment()
                await cluster.kill(0)
                let leftover = cluster.nodes[0].data + "/backup/7"
                try FileManager.default.createDirectory(atPath: leftover, withIntermediateDirectories: true)
                _ = try await cluster.startForBackups()
                #expect(try await eventually(within: 30) { access(leftover, F_OK) != 0 }, "old checkpoints are removed")
                try await publish(6...200)
                let files = [base, try await next(cluster, folder, isFull: false)]
                let checked = try await cluster.succeed(["backup", "check", folder])
                #expect(checked.contains("every moment from 20") && checked.contains(", and ") != isHeld, "\(checked)")
                let uncovered = ["restore", folder, "--data", folder + "-new", "--until", "2020-01-01T00:00:00Z"]
                try await cluster.fail(uncovered, saying: "this backup ")
                #expect(BackupFiles.list(folder + "-new") == [folder + "-new/n1"], "nothing is left of it")
                if !isHeld {
                    try await cluster.fail(
                        ["restore", "--data", folder] + files + until,
                        saying: "can only be restored from"
                    )
                }
                try await cluster.restoreFirstNode(isHeld ? [folder] + until : files + early)
                let client = try await cluster.client(0)
                #expect(try await client.history("orders").messages.map(\.offset) == Array(1...(isHeld ? 5 : 3)))
                await client.close()
            }
        }

        @Test(
            "a chain written by an earlier release passes the check and a drill",
            arguments: [
                ("0.3.0", "without a cluster id", ["1 rooms with 130 messages", "1 scheduled messages"]),
                ("0.4.0", "restores every moment", ["5 rooms with 366 messages", "1 table keys, 8 keys"]),
                ("0.5.0", "restores every moment", ["5 rooms with 366 messages", "1 table keys, 8 keys"]),
                ("0.6.0", "restores every moment", ["5 rooms with 366 messages", "1 table keys, 8 keys"]),
            ]
        )
        func released(version: String, verdict: String, contents: [String]) async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.partitions = 2
            try await ProcessCluster.run(options) { cluster in
                let folder = Checkout.root + "/Tests/Server/ClusterTests/Releases/\(version)-backups"
                #expect(try await cluster.succeed(["backup", "check", folder]).contains(verdict))
                let text = try await cluster.succeed(
                    ["restore", "--drill", "--work", cluster.directory] + BackupFiles.list(folder)
                )
                #expect(contents.allSatisfy { text.contains($0) }, "\(text)")
            }
        }
    }
}
