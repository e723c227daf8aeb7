import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(
        .enabled(if: installed("chromium") != nil && Python.has("websockets, jwt"), "needs Chromium, websockets, PyJWT")
    )
    struct ConsolePageTests {
        private func run(_ tests: String...) async throws {
            let result = try await Python.run("Pages/console_page.py", [Executable.vencejo()] + tests, within: 900)
            let isPassed = tests.allSatisfy { result.lines.contains("passed \($0)") }
            #expect(isPassed, "\(result.lines.suffix(60).joined(separator: "\n"))")
        }

        @Test("the console has a history, follows a failover, shows rooms live, and keeps to its user's rights")
        func failover() async throws { try await run("failover", "live_rooms", "permissions") }

        @Test("the console shows full keys, stalled consumers and outboxes, and a planned restart as planned")
        func backlogs() async throws { try await run("backlogs", "planned_restart") }

        @Test(
            "the console notices a frozen node, an outage of Redis and a failing webhook",
            .thorough,
            .enabled(if: installed("redis-server") != nil, "needs redis-server")
        )
        func outages() async throws { try await run("redis_mode", "webhook") }
    }
}
