import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(.enabled(if: Python.has("jwt, redis, websockets"), "needs PyJWT, redis-py and websockets"))
    struct NodeLifeTests {
        /// Runs the scenarios side by side. One that lacks an earlier release says so.
        private func run(_ scenarios: String...) async throws {
            let result = try await Executable.run(
                Python.executable,
                [Python.runner, "Membership/node_life.py", try Executable.vencejo()] + scenarios,
                environment: Executable.environment(["VENCEJO_PREVIOUS": ReleaseTests.previous.joined(separator: ":")]),
                within: 600
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(60).joined(separator: "\n"))")
            for line in result.lines where line.hasPrefix("skipped") { print(line) }
        }

        @Test("a joining node and a new standby admit nobody who is locked out, and ask the others to come back")
        func lockedOut() async throws { try await run("joiner_locks_out", "new_standby_locks_out") }

        @Test("a publish, a schedule and a row that are retried at a joining node are stored once")
        func retries() async throws { try await run("retries_at_joiner") }

        @Test("workers that died with a node take no jobs, although it was once paused beyond its lease", .thorough)
        func pausedNode() async throws { try await run("workers_after_pause") }

        @Test("workers that have just died with a node take no jobs")
        func crashedNode() async throws { try await run("workers_right_after_crash") }

        @Test("workers that died with a cluster take no jobs after a restore or a recovery, not even the first")
        func restoredCluster() async throws {
            try await run("workers_after_restore", "workers_right_after_restore", "workers_after_recovery")
        }

        @Test(
            "workers take no jobs if version 0.5.0 has backed them up or restored them",
            .enabled(if: !ReleaseTests.previous.isEmpty, "VENCEJO_PREVIOUS names no binary")
        )
        func earlierRelease() async throws { try await run("workers_in_earlier_backup", "workers_restored_earlier") }

        @Test("a user who is revoked while her node is frozen gets no later message, and the command names that node")
        func frozenNode() async throws { try await run("revoked_while_frozen", "revoked_while_frozen_in_redis_mode") }

        @Test("a change of a Redis user succeeds although it was sent to a control leader that has frozen")
        func frozenLeader() async throws { try await run("user_changed_while_leader_frozen") }

        @Test("a Redis user who was disabled while a node was frozen or stopped cannot log in there")
        func awayNode() async throws { try await run("locked_out_while_away") }

        @Test("an operator can lock a user out of a fenced cluster")
        func fencedPrimary() async throws { try await run("revoked_at_fenced_primary") }

        @Test("the row of a client that leaves after a switch-over is removed")
        func rowAfterSwitchOver() async throws { try await run("row_after_switch_over") }

        @Test("the row of a client that leaves without a quorum is removed once there is one", .thorough)
        func rowWithoutQuorum() async throws { try await run("row_without_quorum") }
    }
}
