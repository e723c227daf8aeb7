import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct AcceptanceTests {
        private static let k6 = installed("k6") ?? Checkout.root + "/.build/k6/bin/k6"

        @Test("a stage passes only what it has evidence for", .enabled(if: Python.has("json"), "needs Python"))
        func verdicts() async throws {
            let result = try await Python.run("Acceptance/verdicts.py", [])
            #expect(result.exit == .code(0), "\(result.lines.suffix(40))")
        }

        @Test(
            "the k6 scripts pass against a node, and fail when messages are lost, repeated, reordered or late",
            .thorough,
            .enabled(if: Python.has("aiohttp") && succeeds(k6, ["version"]), "needs k6 and aiohttp")
        )
        func templates() async throws {
            let arguments = [try Executable.vencejo(), Self.k6]
            let result = try await Python.run("Acceptance/templates.py", arguments, within: 600)
            #expect(result.exit == .code(0), "\(result.lines.suffix(40))")
        }

        @Test("clients that keep leaving and resuming a room get each message once and in order", .thorough)
        func resubscribe() async throws {
            let run = try await BenchProgram.run(["resubscribe", "--clients", "12", "--seconds", "3"], within: 200)
            let line = try #require(run.report.measurements.first)
            #expect(run.exit == .code(0) && line.delivery?.isClean == true)
            #expect(line.latency?.count ?? 0 >= 12)
        }
    }
}
