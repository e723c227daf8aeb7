import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(
        .enabled(if: Python.has("celery, centrifuge, redis, requests, rq, websockets"), "needs the Python clients"),
        .enabled(if: installed("sidekiq") != nil, "needs Sidekiq"),
        .enabled(if: haproxyProgram != nil, "needs HAProxy")
    )
    struct DeploymentDrillTests {
        private func drill(_ options: String..., within seconds: Double) async throws {
            let haproxy = try #require(haproxyProgram)
            let arguments = [try Executable.vencejo(), haproxy] + options
            let result = try await Python.run("Membership/deployment.py", arguments, within: seconds)
            #expect(result.exit == .code(0), "\(result.lines.suffix(150).joined(separator: "\n"))")
        }

        @Test("behind balancers, a rolling restart harms no worker, subscriber, consumer or backend")
        func rollingRestart() async throws { try await drill("--rounds", "1", "--only-restarts", within: 600) }

        @Test("behind balancers, ten rolling restarts, a join and a leave harm no client", .thorough)
        func restartsJoinAndLeave() async throws { try await drill("--rounds", "10", within: 3000) }
    }
}
