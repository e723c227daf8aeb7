import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    /// Moves keys to and from Redis 8.8 and Valkey 9.1.
    @Suite struct MigrationTests {
        @Test(
            "keys are the same after a live import, a file import, MIGRATE, an export and DUMP",
            .thorough,
            .enabled(if: Python.hasRedis, "needs Python with redis; see VENCEJO_PYTHON"),
            .enabled(
                if: !RedisProcess.currentServers.isEmpty,
                "needs Redis in .build/redis8 or Valkey in .build/valkey"
            ),
            .timeLimit(.minutes(5))
        )
        func everyPath() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                for server in RedisProcess.currentServers {
                    let arguments = [try Executable.vencejo(), String(cluster.nodes[0].resp), server]
                    let result = try await Python.run("Redis/redis_migration.py", arguments)
                    #expect(result.exit == .code(0) && result.lines.last == "good", "\(server): \(result.lines)")
                }
            }
        }

        @Test(
            "export --follow keeps a server equal through failures, and never overwrites one that is in use",
            .thorough,
            .enabled(if: Python.hasRedis, "needs Python with redis; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(10)),
            arguments: RedisProcess.currentServers
        )
        func follow(server: String) async throws {
            let script = [Python.executable, Python.runner, "Redis/follow.py", try Executable.vencejo()]
            let result = try await Executable.run("/usr/bin/env", ["TARGET=" + server] + script, within: 500)
            #expect(result.exit == .code(0), "\(result.lines)")
        }

        @Test(
            "export --follow says why it cannot write to a target",
            .enabled(if: Python.hasRedis, "needs Python with redis; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(2))
        )
        func refusedFollow() async throws {
            let arguments = [try Executable.vencejo(), "refusing_target"]
            let result = try await Python.run("Redis/follow.py", arguments)
            #expect(result.exit == .code(0), "\(result.lines)")
        }

        @Test(
            "a move loses no key, touches no database against its URL, and compares its result",
            .enabled(if: Python.hasRedis && RedisProcess.isInstalled, "needs redis-server, and Python with redis"),
            .timeLimit(.minutes(3)),
            arguments: [
                "renewed_keys", "whole_cluster", "database_in_url", "expiring_export", "changed_target",
                "unaskable_source", "lost_terminal", "unfinished_import", "used_copy", "files_of_a_cluster",
                "part_of_an_aof",
            ]
        )
        func moves(drill: String) async throws {
            let result = try await Python.run("Redis/moves.py", [try Executable.vencejo(), drill])
            #expect(result.exit == .code(0), "\(result.lines)")
        }

        @Test(
            "moves survive failovers, flushes and busy writers, and stop for moving slots, with Redis 8.8 and Valkey",
            .thorough,
            .enabled(if: Python.hasRedis, "needs Python with redis; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(10)),
            arguments: RedisProcess.currentServers
        )
        func allMoves(server: String) async throws {
            let script = [Python.executable, Python.runner, "Redis/moves.py", try Executable.vencejo()]
            let result = try await Executable.run("/usr/bin/env", ["SERVER=" + server] + script, within: 500)
            #expect(result.exit == .code(0), "\(result.lines)")
        }
    }
}
