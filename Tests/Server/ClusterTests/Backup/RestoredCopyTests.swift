import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(.timeLimit(.minutes(10))) struct RestoredCopyTests {
        private func run(_ script: String, _ names: String...) async throws {
            let result = try await Python.run(script, [try Executable.vencejo()] + names, within: 540)
            #expect(result.exit == .code(0), "\(result.lines.suffix(200).joined(separator: "\n"))")
        }

        @Test(
            "a replacement calls webhooks, hooks and the other region at once, and a copy when it is activated",
            .enabled(if: Python.has("redis, websockets"), "needs Python with redis and websockets"),
            .thorough
        )
        func contacts() async throws { try await run("Operations/copies.py") }

        @Test(
            "a copy leaves the rows of a PostgreSQL outbox alone until it is activated",
            .enabled(if: Python.has("psycopg, redis, websockets"), "needs Python with psycopg, redis and websockets"),
            .thorough
        )
        func outbox() async throws { try await run("Postgres/drills.py", "restored_copy") }
    }
}
