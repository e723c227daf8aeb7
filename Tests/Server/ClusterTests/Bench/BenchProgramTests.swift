import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    /// Small runs of `bench`, from the command line.
    @Suite struct BenchProgramTests {
        private static let cli = "/usr/bin/redis-cli"

        @Test("a TMPDIR that would break the servers' configuration files is refused", arguments: ["\"", "\\", "\n"])
        func unusableDirectory(character: String) async throws {
            let result = try await Executable.run(
                BenchProgram.path(),
                ["overload"],
                environment: Executable.environment(["TMPDIR": "/tmp/a\(character)b"])
            )
            #expect(result.exit != .code(0))
            #expect(result.lines.contains { $0.contains("TMPDIR contains a double quote") }, "\(result.lines)")
        }

        @Test(
            "an error names the wrong option, or how a node exited",
            arguments: [
                ("overload --alert-rate 1", "--alert-rate must be 4 to 10000"),
                ("faults --threads 0", "--threads must be 1 to 256"),
                ("publish --seconds 0", "--seconds must be more than 0"),
                ("compare --redis-server /nowhere/redis-server", "apt install redis-server"),
                ("compare --redis-server /bin/true", "install Redis 7 or newer"),
                ("compare --html /nowhere/page.html", "name a file in a writable directory with --html"),
                ("overload --vencejo /bin/false", "(exit code 1)"),
                ("overload --vencejo /bin", "--vencejo must name an executable file"),
            ]
        )
        func errors(command: String, expected: String) async throws {
            let result = try await Executable.run(BenchProgram.path(), command.components(separatedBy: " "))
            #expect(result.exit != .code(0))
            #expect(result.lines.contains { $0.contains(expected) }, "\(result.lines)")
        }

        @Test("a flood that overloads nothing fails as inconclusive", .thorough, .timeLimit(.minutes(3)))
        func weakFlood() async throws {
            let result = try await BenchProgram.run(
                ["overload", "--nodes", "1", "--factor", "0.1", "--seconds", "4", "--publishers", "100"],
                within: 170
            )
            #expect(result.exit == .code(1))
            #expect(result.report.breaches.contains { $0.hasPrefix("inconclusive") }, "\(result.lines)")
        }

        @Test(
            "the full comparison measures cluster mode, Redis mode and Redis under every load that each can run",
            .thorough,
            .enabled(if: RedisProcess.isInstalled, "needs redis-server"),
            .timeLimit(.minutes(8))
        )
        func compare() async throws {
            let result = try await BenchProgram.run(
                [
                    "compare", "--rounds", "1", "--seconds", "0.5", "--subscribers", "60", "--clients", "90",
                    "--publishers", "6", "--kills", "1", "--redis-kills", "1", "--full",
                ],
                within: 400
            )
            let report = result.report
            #expect(result.exit == .code(0), "\(result.lines.suffix(20))")
            let counts = ["cluster mode", "Redis mode", "redis"].map { target in
                report.measurements.count { $0.target == target }
            }
            #expect(counts == [7, 8, 4])
            for line in report.measurements {
                if line.scenario.hasPrefix("kill") {
                    #expect(line.silenceMilliseconds ?? 0 > 0, "\(line)")
                } else {
                    #expect(line.rate ?? 0 > 0 && line.latency?.count ?? 0 > 0, "\(line)")
                }
                // Pub/Sub clients lose what is published while they are disconnected. No other loss is allowed.
                guard line.target != "redis", let delivery = line.delivery else { continue }
                #expect(delivery.delivered > 0 && delivery.isClean, "\(line) \(report.details.last?.rows ?? [])")
            }
            let storm = report.measurements.first { $0.scenario.hasPrefix("resume storm") && $0.target == "redis" }
            #expect(storm?.delivery?.lost ?? 0 > 0, "Pub/Sub keeps nothing, and the report says so")
            #expect(report.details.map(\.title) == ["Concurrency", "Scalability", "Kills"])
        }

        @Test(
            "the comparison shows its progress, and ends with figures of both modes, a plot and the path of its page",
            .enabled(if: RedisProcess.isInstalled, "needs redis-server"),
            .timeLimit(.minutes(3))
        )
        func shortComparison() async throws {
            let result = try await BenchProgram.run(
                ["compare", "--workloads", "latency", "--rounds", "1", "--seconds", "0.3"],
                within: 120
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(20))")
            #expect(result.lines.contains("[0%] Redis mode: measuring latency (1)"))
            #expect(result.report.measurements.map(\.target) == ["cluster mode", "Redis mode"])
            #expect(result.lines.contains { $0.contains("median") && $0.ranges(of: " ms").count == 2 })
            #expect(result.lines.contains { $0.contains("█") })
            #expect(result.lines.contains { $0.hasPrefix("Plots for a browser: /") })
            #expect(result.page.contains("<svg "))
            #if DEBUG
                #expect(result.lines.contains { $0.hasPrefix("Warning: This build is not optimized") })
            #endif
        }

        @Test("p99 of GET and SET over RESP is under 10 ms", .thorough, .timeLimit(.minutes(5)))
        func latency() async throws {
            // A busy machine may spoil a run, but a slow server spoils all of them.
            var seen: [Double] = []
            for _ in 0..<10 {
                let result = try await BenchProgram.run(
                    [
                        "redis", "--commands", "SET,GET,GET-MISS,HGETALL", "--connections", "1", "--pipeline", "1",
                        "--rounds", "1", "--seconds", "0.5", "--subscribers", "0", "--no-redis", "--max-p99-ms", "10",
                    ],
                    within: 120
                )
                let ours = result.report.measurements.filter { $0.target == "vencejo" }
                #expect(ours.map(\.scenario) == ["SET", "GET (cache hit)", "GET (cache miss)", "HGETALL (direct)"])
                seen += ours.compactMap(\.latency?.p99)
                if result.exit == .code(0) { return }
            }
            Issue.record("p99 in ms: \(seen)")
        }

        @Test("the costs of valid and forged tokens are compared", .timeLimit(.minutes(3)))
        func admission() async throws {
            let result = try await BenchProgram.run(
                ["admission", "--clients", "200", "--in-flight", "8", "--rounds", "1"],
                within: 120
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(20))")
            #expect(result.report.measurements.map(\.scenario) == ["client let in", "forged token refused"])
            #expect(result.report.measurements.allSatisfy { $0.cpuMicroseconds ?? 0 > 0 })
        }

        @Test("reloads lose no message, and revocations are measured", .timeLimit(.minutes(5)))
        func reloadsAndRevocations() async throws {
            let reloads = ["reloads", "--namespaces", "20", "--clients", "100", "--reloads", "2", "--rounds", "1"]
            for arguments in [reloads, ["revocations", "--users", "100", "--sample", "20"]] {
                let result = try await BenchProgram.run(arguments, within: 140)
                #expect(result.exit == .code(0), "\(result.lines.suffix(20))")
            }
        }

        @Test("a message published anywhere reaches the subscribers of every node", .timeLimit(.minutes(3)))
        func propagation() async throws {
            let result = try await BenchProgram.run(
                ["propagation", "--subscribers", "30", "--seconds", "0.3", "--rounds", "1"],
                within: 120
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(20))")
            let lines = result.report.measurements
            #expect(lines.map(\.target) == ["all nodes", "n1", "n2", "n3", "all nodes", "n1", "n2", "n3"])
            for line in lines {
                let latency = try #require(line.latency)
                #expect(latency.p50 > 0 && latency.p50 <= latency.p99 && latency.p99 <= latency.p999, "\(line)")
                // Every node has received every message of all three publishers.
                let all = try #require(lines.first { $0.scenario == line.scenario })
                let share: UInt64 = line.target == all.target ? 1 : 3
                #expect(latency.count * share == all.latency?.count, "\(line)")
                if line.target == all.target { #expect(line.delivery?.isClean == true, "\(line)") }
            }
            for row in 0..<6 {
                let fastest = result.report.number("Spread", "fastest node ms", row: row) ?? 0
                let slowest = result.report.number("Spread", "slowest node ms", row: row) ?? 0
                #expect(fastest > 0 && fastest <= slowest)
            }
        }

        @Test(
            "clients resume on any node or move off an overloaded one, and the table shows the cost",
            .timeLimit(.minutes(4))
        )
        func scale() async throws {
            let result = try await BenchProgram.run(
                [
                    "scale", "--clients", "60", "--rooms", "6", "--missed", "10", "--publishers", "3", "--seconds",
                    "0.3", "--rounds", "1",
                ],
                within: 200
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(20))")
            let report = result.report
            let cases = [
                "resume: sticky + consistent hash", "resume: no affinity, round-robin",
                "overload redistribution: one node dialled by all", "sharded Pub/Sub: all partitions",
                "sharded Pub/Sub: one partition", "multi-region: standby region",
            ]
            #expect(report.measurements.map { "\($0.scenario): \($0.target)" } == cases)
            for line in report.measurements.dropLast() {
                #expect(line.connections ?? 0 > 0 && line.rate ?? 0 > 0 && line.latency?.count ?? 0 > 0, "\(line)")
                #expect(line.delivery?.delivered ?? 0 > 0 && line.delivery?.isClean == true, "\(line)")
            }
            // Every client recovered all missed messages, whichever node it reconnected to.
            for line in report.measurements.prefix(2) {
                #expect(line.attempted == 60 && line.failed == 0 && line.delivery?.delivered == 600, "\(line)")
            }
            #expect(report.measurements.last?.notRun == "needs root: run bench regions")
            let table = try #require(report.details.first { $0.title == "Scalability" })
            #expect(table.rows.map { $0[0] } == cases)
            let clients = table.rows[2][4].split(whereSeparator: { $0 == " " || $0 == "," }).first { $0.contains("/") }
            let byNode = clients?.split(separator: "/").compactMap { Int($0) } ?? []
            #expect(byNode.count == 3 && byNode.reduce(0, +) == 60, "\(table.rows[2])")
            #expect(byNode.first ?? 60 < 60, "the first node redirected some of them: \(byNode)")
            #expect(report.cell("Resume at another node", row: 9).first == "variance of node means, ms^2")
        }

        @Test(
            "a key expires on every node when its TTL runs out, and not before",
            .enabled(if: FileManager.default.isExecutableFile(atPath: cli), "needs redis-cli"),
            .timeLimit(.minutes(3))
        )
        func expiry() async throws {
            var options = ProcessCluster.Options()
            options.hasRedisClients = true
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                func ask(_ node: Int, _ words: String...) async throws -> String {
                    let port = String(cluster.nodes[node].resp)
                    return try await Executable.run(Self.cli, ["-p", port] + words).lines.joined(separator: " ")
                }
                #expect(try await ask(0, "SET", "cache:short", "v", "PX", "1500") == "OK")
                #expect(try await ask(1, "SET", "cache:long", "v", "EX", "1000") == "OK")
                let left = try #require(Int(try await ask(2, "PTTL", "cache:short")))
                #expect(left <= 1500)
                let isGone = try await eventually(within: 30) {
                    var gone = 0
                    for node in 0..<3 where try await ask(node, "EXISTS", "cache:short") == "0" { gone += 1 }
                    return gone == 3
                }
                #expect(isGone)
                #expect(try await ask(1, "GET", "cache:short").isEmpty)
                #expect(try await ask(1, "PTTL", "cache:short") == "-2")
                #expect(try await ask(2, "GET", "cache:long") == "v")
            }
        }
    }
}
