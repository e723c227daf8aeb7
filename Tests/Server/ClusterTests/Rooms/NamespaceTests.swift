import Foundation
import TestKit
import Testing

@testable import vencejo

/// Network namespaces, for tests that need them.
enum Namespaces {
    /// Why namespaces are unavailable here, or nil if they are available.
    static let areMissing: String? = {
        guard geteuid() == 0 else { return "needs root to create network namespaces" }
        for name in ["ip", "nft", "nsenter", "unshare", "mount"] where path(of: name) == nil {
            return "needs \(name)"
        }
        // Root in a container may lack the capability.
        let arguments = ["--net", "--mount", "--propagation", "private", "/bin/true"]
        return succeeds(path(of: "unshare") ?? "", arguments)
            ? nil : "this machine does not allow creating network namespaces"
    }()

    private static func path(of name: String) -> String? {
        ["/usr/sbin/", "/sbin/", "/usr/bin/", "/bin/"].map { $0 + name }
            .first { FileManager.default.isExecutableFile(atPath: $0) }
    }
}

extension RealProcesses {
    /// Real nodes in separate network namespaces, with network faults between them. These are small runs of `bench
    /// faults`, which creates the namespaces.
    @Suite(.enabled(if: Namespaces.areMissing == nil, "\(Namespaces.areMissing ?? "")"))
    struct NamespaceTests {
        /// The load does not wait for the nodes. If they cannot keep up, their queues outlast the run.
        private static let interval = Effort.of("250", thorough: "60")

        private static func arguments(_ cells: String, victims: String = "owner") -> [String] {
            [
                "faults", "--nodes", "3", "--cells", cells, "--victims", victims, "--quick", "--interval-ms", interval,
                "--threads", "2",
            ]
        }

        private func run(_ cells: String, victims: String = "owner", within seconds: Double = 150) async throws
            -> BenchProgram.Report
        {
            try await BenchProgram.run(Self.arguments(cells, victims: victims), within: seconds).report
        }

        /// Nothing lost, duplicated or reordered, everything acknowledged, and the logs of all nodes equal.
        private func expectIntact(_ report: BenchProgram.Report, cells: Int) {
            #expect(report.faults == [])
            #expect(report.measurements.count == cells)
            for line in report.measurements {
                #expect(line.notRun == nil, "\(line.scenario): \(line.notRun ?? "")")
                #expect(line.attempted ?? 0 > 100 && line.failed == 0, "\(line)")
                let delivery = line.delivery
                #expect(delivery?.lost == 0 && delivery?.duplicated == 0 && delivery?.reordered == 0, "\(line)")
                #expect(delivery?.delivered == line.attempted)
                let silence = line.silenceMilliseconds ?? 0
                let limit = Effort.of(60_000.0, thorough: 20_000)
                #expect(silence > 0 && silence < limit, "\(line)")
            }
            let comparison = report.cell("The nodes' logs").first ?? ""
            #expect(comparison.contains(" groups, ") && comparison.contains(": 0 pairs differ"), "\(comparison)")
            #expect(!comparison.contains(" 0 entries compared"), "\(comparison)")
        }

        @Test(
            "a cluster that was split acknowledges on one side only, heals, and has one history",
            .timeLimit(.minutes(4))
        )
        func split() async throws {
            let report = try await run("split", victims: "control")
            expectIntact(report, cells: 1)
            #expect(report.number("What the checker", "acknowledged without a majority") == 0)
            #expect(report.number("Ownerships won", "suspicions") ?? 0 > 0, "the incident is recorded")
            #expect(report.number("Ownerships won", "heard again") ?? 0 > 0, "and its end")
            #expect(report.number("Longest silence", "its clients served s") ?? 1e9 < 60)
        }

        @Test(
            "a one-way network partition, in either direction, does not cause endless failovers",
            .thorough,
            .timeLimit(.minutes(5))
        )
        func oneWay() async throws {
            let report = try await run("send-only,receive-only")
            expectIntact(report, cells: 2)
            for row in 0..<2 {
                // Each of the 64 partitions fails over at most once, and then ownership is stable.
                let early = try #require(report.number("Ownerships won", "in the first 60 % of the fault", row: row))
                let rest = try #require(report.number("Ownerships won", "in the rest", row: row))
                #expect(early <= 128)
                #expect(rest <= 64, "\(report.cell("Ownerships won", row: row))")
                #expect(report.number("Longest silence", "its clients served s", row: row) ?? 1e9 < 60)
            }
        }

        @Test(
            "an isolated node is degraded, temporarily refuses guaranteed publishes, and serves local best effort",
            .thorough,
            .timeLimit(.minutes(4))
        )
        func isolated() async throws {
            let report = try await run("blackhole")
            expectIntact(report, cells: 1)
            let title = "The isolated node"
            #expect(report.number(title, "degraded after s") ?? 1e9 < 20)
            #expect(report.number(title, "guaranteed: acknowledged") == 0)
            #expect(report.number(title, "refused for now") == 8)
            #expect(report.number(title, "refused for good") == 0)
            #expect(report.number(title, "not answered") == 0)
            #expect(report.cell(title).last == "8 of 8")
            #expect(report.number("What the checker", "acknowledged without a majority") == 0)
        }

        @Test(
            "behind the balancers' samples, a blocked link and a cut-off node lose and reorder nothing",
            .thorough,
            .timeLimit(.minutes(10))
        )
        func balanced() async throws {
            var report = try await run("link,cut-off", within: 500)
            let absent = ["no haproxy found", "no nginx found"]
            report.measurements.removeAll { absent.contains($0.notRun ?? "") }
            guard !report.measurements.isEmpty else { return print("skipped: needs HAProxy or nginx") }
            expectIntact(report, cells: report.measurements.count)
            let ready = report.measurements.indices.map { report.number("Behind a balancer", "ready nodes", row: $0) }
            #expect(ready[0] == 3)
            #expect(ready[ready.count - 1] == 2)
        }

        @Test("an interrupted run leaves no process, file or namespace behind", .timeLimit(.minutes(3)))
        func interrupted() async throws {
            let folder = FileManager.default.temporaryDirectory.path + "/faults-\(getpid())-\(UUID())"
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            defer { try? FileManager.default.removeItem(atPath: folder) }
            func left() throws -> [String] { try FileManager.default.contentsOfDirectory(atPath: folder) }
            let namespaces = try? FileManager.default.contentsOfDirectory(atPath: "/run/netns")
            let lines = Lines()
            let child = try ChildProcess.start(
                try BenchProgram.path(),
                Self.arguments("full-disk") + ["--vencejo", Executable.vencejo()],
                environment: Executable.environment(["TMPDIR": folder])
            ) { lines.append($0) }
            defer { child.signal(SIGKILL) }
            #expect(try await eventually(within: 60) { lines.contains("1/1 ") || child.exit != nil })
            #expect(try left().count == 1, "\(lines.all)")
            #expect(!Self.processes(naming: folder).isEmpty)
            child.signal(SIGINT)
            #expect(try await eventually(within: 30) { child.exit != nil })
            #expect(child.exit != .code(0))
            #expect(try left() == [])
            #expect(try await eventually(within: 10) { Self.processes(naming: folder).isEmpty })
            #expect((try? FileManager.default.contentsOfDirectory(atPath: "/run/netns")) == namespaces)
        }

        /// The processes whose command lines contain `text`.
        private static func processes(naming text: String) -> [String] {
            let all = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
            return all.filter { entry in
                Int(entry) != nil
                    && FileManager.default.contents(atPath: "/proc/\(entry)/cmdline")
                        .map { String(decoding: $0, as: UTF8.self).contains(text) } ?? false
            }
        }
    }
}
