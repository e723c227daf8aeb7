import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(.enabled(if: Python.has("centrifuge, redis, websockets"), "needs centrifuge-python and redis-py"))
    struct RegionDrillTests {
        /// Runs the drills side by side.
        private func run(_ drills: String..., earlier: String = "") async throws {
            let variables = [
                "VENCEJO_PREVIOUS": ReleaseTests.previous.joined(separator: ":"), "EARLIER_RELEASE": earlier,
            ]
            let result = try await Executable.run(
                Python.executable,
                [Python.runner, "Regions/regions.py", try Executable.vencejo()] + drills,
                environment: Executable.environment(variables),
                within: 400
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(40).joined(separator: "\n"))")
        }

        @Test(
            """
            a standby serves reads, refuses writes, sends no webhooks, and takes over without loss; a primary whose \
            standby is down attracts clients after a delay
            """
        )
        func switchOver() async throws { try await run("switch_over", "lone_primary") }

        @Test("a standby may have more nodes than its primary", .thorough)
        func largerStandby() async throws { try await run("larger_standby") }

        @Test("after a forced promotion, the old primary is fenced, saves its tail and can take over again", .thorough)
        func regionLoss() async throws { try await run("region_loss") }

        @Test("a wrong address, secret, certificate or cluster is refused with the reason", .thorough)
        func refusals() async throws { try await run("refusals") }

        @Test("a standby catches up after an outage, and a failed switch-over leaves the primary in place", .thorough)
        func outage() async throws { try await run("outage") }

        @Test("a restore to a point in time gives that moment or refuses, before and after a switch-over", .thorough)
        func pointInTime() async throws { try await run("point_in_time") }

        @Test("an erasure is complete only when the standby has no trace either", .thorough)
        func erasure() async throws { try await run("erasure") }

        @Test("subscribers, streams and history continue across deletions and a forced promotion", .thorough)
        func readers() async throws { try await run("readers") }

        @Test(
            "either region can be upgraded first from the previous release",
            .thorough,
            .enabled(if: !ReleaseTests.previous.isEmpty, "VENCEJO_PREVIOUS names no binary"),
            arguments: ["primary_first", "standby_first"]
        )
        func upgrade(drill: String) async throws { try await run(drill, earlier: "0.6.0") }

        @Test(
            "an earlier release's backups of both regions can be restored",
            .thorough,
            .enabled(if: !ReleaseTests.previous.isEmpty, "VENCEJO_PREVIOUS names no binary"),
            arguments: ["0.4.0", "0.5.0", "0.6.0"]
        )
        func earlierBackups(version: String) async throws { try await run("earlier_backups", earlier: version) }

        @Test("centrifuge-python recovers and publishes in the other region", .thorough)
        func sdk() async throws { try await run("sdk") }

        @Test(
            "bench regions delays the link, loses nothing and measures every goal",
            .thorough,
            .enabled(if: Namespaces.areMissing == nil && FileManager.default.isWritableFile(atPath: "/dev/net/tun"))
        )
        func bench() async throws {
            let words = "regions --nodes 1 --partitions 4 --rate 200 --seconds 1 --rounds 1 --python"
            let arguments = words.components(separatedBy: " ") + [Python.executable]
            let report = try await BenchProgram.run(arguments, within: 400).report
            #expect(report.faults == [])
            #expect(report.measurements.last?.latency?.p50 ?? 0 > 50)
            #expect(report.goals.compactMap(\.measured).count == 7)
        }
    }
}
