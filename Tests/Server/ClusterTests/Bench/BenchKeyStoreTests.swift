import Foundation
import TestKit
import Testing

extension RealProcesses {
    /// Small runs of the key store benchmarks, from the command line.
    @Suite struct BenchKeyStoreTests {
        private func run(_ command: String) async throws -> BenchProgram.Report {
            let result = try await BenchProgram.run(command.split(separator: " ").map(String.init), within: 150)
            #expect(result.report.faults.isEmpty, "\(result.lines.suffix(20))")
            return result.report
        }

        @Test(
            "three nodes are compared with a master and its replicas, at the owner and at another node",
            .thorough,
            .enabled(if: RedisProcess.isInstalled, "needs redis-server"),
            .timeLimit(.minutes(3))
        )
        func replicated() async throws {
            let report = try await run("redis replicated --commands ZADD --rounds 1 --seconds 0.05 --no-valkey")
            try #require(report.details.count == 4)
            for row in 0..<6 { #expect(report.number(report.details[3].title, "load generator", row: row) ?? 0 > 0) }
            for table in report.details.prefix(3) {
                #expect(table.rows.map { $0[1] } == ["owner", "other"])
                for row in 0..<2 { #expect(report.number(table.title, "/ redis", row: row) ?? 0 > 0) }
            }
        }

        @Test(
            "every kind of an application's work runs without errors at one node and at three",
            .thorough,
            .enabled(if: RedisProcess.isInstalled, "needs redis-server"),
            .timeLimit(.minutes(3))
        )
        func applications() async throws {
            let report = try await run("redis applications --rounds 1 --seconds 0.1")
            let table = try #require(report.details.first)
            #expect(table.rows.count == 16)
            #expect(report.number(table.title, "three, at the owner", row: 15) ?? 0 > 0, "beside SET with WAIT")
            #expect(report.number("CPU of the busiest process, µs per request", "one node", row: 1) ?? 0 > 0)
            for column in table.columns.dropFirst() { #expect(report.number(table.title, column, row: 14) ?? 0 > 0) }
        }

        @Test(
            "every data set is written and deleted, and memory usage reflects that",
            .enabled(if: RedisProcess.isInstalled, "needs redis-server"),
            .timeLimit(.minutes(3))
        )
        func memory() async throws {
            let report = try await run("redis memory --scale 0.005 --wait 0.1 --no-valkey")
            #expect(report.details.first?.rows.count == 14)
            for row in 0..<14 {
                let used = try #require(report.number("Growth", "used_memory MiB", row: row))
                let left = try #require(report.number("Growth", "deleted: used MiB", row: row))
                #expect(used > 0 && left < used, "\(report.cell("Growth", row: row))")
            }
        }

        @Test("rooms are monitored on all nodes during each long command", .thorough, .timeLimit(.minutes(3)))
        func neighbours() async throws {
            let report = try await run("redis neighbours --members 2500 --rounds 1 --linger 0.1")
            for row in 0..<6 {
                // A publisher pauses for 2 ms, so no silence is shorter.
                for column in ["at owner", "at client's node", "at third node"] {
                    #expect(report.number("Milliseconds", column, row: row) ?? 0 >= 2)
                }
            }
        }

        @Test(
            "a cache miss takes longer than a hit",
            .enabled(if: FileManager.default.fileExists(atPath: "/usr/lib/postgresql"), "needs PostgreSQL"),
            .thorough,
            .timeLimit(.minutes(3))
        )
        func cache() async throws {
            let report = try await run("redis cache --rounds 1 --seconds 0.1 --no-redis --no-valkey")
            #expect((0..<3).map { report.cell("Latency", row: $0).dropFirst().first } == ["direct", "hit", "miss"])
            let hit = try #require(report.number("Latency", "p50", row: 1))
            #expect(report.number("Latency", "p50", row: 2) ?? 0 > hit)
        }
    }
}
