import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(
        .enabled(if: Python.has("jwt, redis, websockets"), "needs Python with PyJWT, redis and websockets"),
        .timeLimit(.minutes(10))
    )
    struct AccessRuleTests {
        private func run(_ mode: String) async throws {
            let result = try await Python.run("Rules/table.py", [Executable.vencejo(), mode], within: 540)
            #expect(result.exit == .code(0), "\(result.lines.joined(separator: "\n"))")
        }

        @Test("every rule holds on every way in, or has a reason not to")
        func standalone() async throws { try await run("standalone") }

        @Test("the rules hold when clients, backends and operators use different nodes", .thorough)
        func cluster() async throws { try await run("cluster") }

        @Test("revocations that are retried in a burst still cover postdated tokens", .thorough)
        func burst() async throws {
            let result = try await Python.run("Rules/revocations.py", [Executable.vencejo()], within: 540)
            #expect(result.exit == .code(0), "\(result.lines.joined(separator: "\n"))")
        }

        @Test(
            "the rules hold in Redis mode",
            .thorough,
            .enabled(if: installed("redis-server") != nil, "needs redis-server")
        )
        func redisMode() async throws { try await run("redis") }
    }
}
