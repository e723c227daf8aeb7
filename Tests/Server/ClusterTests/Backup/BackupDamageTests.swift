import AdminClient
import Foundation
import Primitives
import RESP
import ServerKit
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    @Suite struct BackupDamageTests {
        private static let seeds: [UInt64] =
            ProcessInfo.processInfo.environment["VENCEJO_SEED"].flatMap { UInt64($0) }.map { [$0] }
            ?? Effort.of([1], thorough: [1, 2, 3])
        private static let perRound = 40

        @Test(
            "with killed nodes, flipped bits and lost files, each backup either fails or restores the same data",
            .thorough,
            .timeLimit(.minutes(10)),
            arguments: seeds
        )
        func failsOrRestores(_ seed: UInt64) async throws {
            var options = redisClients(sections: "snapshot_every_entries = 32")
            options.partitions = 1
            try await ProcessCluster.run(options) { cluster in
                let folder = try await cluster.startForBackups()
                var random = Xoshiro256(seed: seed)
                var taken: [(files: [String], count: Int)] = []
                try await cluster.succeed(["backup", "--to", folder])
                for round in 1...Effort.of(2, thorough: 12) {
                    try await Self.write(round, cluster)
                    // This moves the new entries into segments, where they can be damaged.
                    _ = try await cluster.command(["backup", "--to", "\(cluster.directory)/\(round).backup"])
                    guard try await Self.backUpAmongFaults(cluster, folder, &random) else { continue }
                    let all = BackupFiles.list(folder)
                    let chain = all[try #require(all.lastIndex { !$0.hasSuffix("-log.backup") })...]
                    let copies = chain.indices.map { "\(cluster.directory)/\(round)-\($0).copy" }
                    for (file, copy) in zip(chain, copies) {
                        try FileManager.default.copyItem(atPath: file, toPath: copy)
                    }
                    taken.append((copies, round * Self.perRound))
                }
                #expect(!taken.isEmpty)
                for index in cluster.nodes.indices { await cluster.kill(index) }
                for (files, count) in taken {
                    try await cluster.restoreFirstNode(files)
                    #expect(try await Chain.numbers(cluster, 0) == Array(1...count), "\(files)")
                }
            }
        }

        private static func write(_ round: Int, _ cluster: ProcessCluster) async throws {
            let client = try await cluster.client(0) { $0.requestMilliseconds = 30_000 }
            for number in ((round - 1) * perRound + 1)..<(round * perRound) {
                _ = try await client.publish(Chain.rooms[number % Chain.rooms.count], Array("\(number)".utf8))
            }
            await client.close()
            let keys = try await RedisSocket.connect(cluster.nodes[0].resp)
            #expect(
                try await eventually(within: 30) {
                    try await keys.call("SET", "chain:\(round * perRound)", "1").text == "OK"
                }
            )
            keys.close()
        }

        /// Returns whether the backup has reported success. The cluster is healthy again afterwards.
        private static func backUpAmongFaults(_ cluster: ProcessCluster, _ folder: String, _ random: inout Xoshiro256)
            async throws -> Bool
        {
            let earlier = BackupFiles.list(folder)
            let victim = earlier[Int(random.below(UInt64(earlier.count)))]
            switch random.below(4) {
            case 0: try BackupFiles.flip(bit: random.next(), in: victim)
            case 1 where victim != earlier.last: try FileManager.default.removeItem(atPath: victim)
            default: break
            }
            // Use a separate generator, because the number of files depends on timing.
            var bits = Xoshiro256(seed: random.next())
            let spared = Int(random.below(4))
            let flips = cluster.nodes.indices.filter { $0 != spared }
                .flatMap { BackupFiles.list(cluster.nodes[$0].data + "/groups") }
                .filter { ($0.hasSuffix(".seg") || $0.hasSuffix(".snap")) && bits.below(3) == 0 }.map {
                    ($0, bits.next())
                }
            for (file, bit) in flips { try BackupFiles.flip(bit: bit, in: file) }
            let (killed, delay) = (Int(random.below(6)), random.below(800))
            async let made = cluster.command(["backup", "--to", folder, "--since", "last", "--keep", "3"])
            if killed < 3 {
                try await Task.sleep(for: .milliseconds(delay))
                await cluster.kill(killed)
            }
            let result = try await made
            #expect(
                [.code(0), .code(1)].contains(result.exit) && BackupFiles.list(folder, ".partial").isEmpty,
                "\(result)"
            )
            for (file, bit) in flips { try BackupFiles.flip(bit: bit, in: file) }
            // A node distrusts a segment that it has once found damaged, and may report that only at its next read. Two
            // such nodes leave no majority, until a restart shows them the repaired files.
            for index in cluster.nodes.indices where index == killed || index != spared {
                if index != killed { await cluster.kill(index) }
                try cluster.start(index)
            }
            try await cluster.awaitReady()
            return result.exit == .code(0)
        }

        @Test(
            "a damaged block is taken from another replica, also for a stream; with none intact, the backup fails",
            .thorough,
            .timeLimit(.minutes(5))
        )
        func otherReplica() async throws {
            var options = redisClients()
            options.partitions = 1
            try await ProcessCluster.run(options) { cluster in
                let folder = try await cluster.startForBackups()
                try await Self.write(1, cluster)
                func damage(_ index: Int) async throws {
                    // A checkpoint puts the log into segments.
                    let admin = cluster.admin(index)
                    try #require(
                        try await eventually(within: 30) { (try? await admin.post("/backup/open?id=1")) != nil }
                    )
                    try await admin.post("/backup/close?id=1")
                    let files = BackupFiles.list(cluster.nodes[index].data + "/groups", ".seg")
                    try BackupFiles.flip(bit: 100 * 8, in: try #require(files.first { $0.contains("/groups/1.") }))
                }
                // On a slow machine, the regular comparison of replicas finds the damage first.
                func isHealing() -> Bool {
                    (0..<3).flatMap { cluster.log($0) }.contains { $0.contains("replica damaged") }
                }
                // Backups prefer the node that the command reaches directly.
                let throughFirst = try cluster.withoutAdminPorts(except: 0)
                try await damage(0)
                for target in [["--to", folder + "/a.backup"], ["--to-command", "cat >> \(folder)/b.backup"]] {
                    let made = try await cluster.command(["backup"] + target, throughFirst)
                    #expect(made.exit == .code(0) && (made.text.contains("damaged at byte") || isHealing()), "\(made)")
                }
                try await cluster.succeed(["backup", "check", folder])
                for index in cluster.nodes.indices { await cluster.kill(index) }
                try await cluster.restoreFirstNode([folder + "/a.backup"])
                #expect(try await Chain.numbers(cluster, 0) == Array(1...Self.perRound))
                try await damage(0)
                try await cluster.fail(["backup", "--to", folder], saying: "no node can supply p0")

                try BackupFiles.rewrite(folder + "/a.backup", data: { $0[$0.count / 2] ^= 1 })
                try await cluster.fail(["backup", "check", folder + "/a.backup"], saying: "of this file")
            }
        }
    }
}
