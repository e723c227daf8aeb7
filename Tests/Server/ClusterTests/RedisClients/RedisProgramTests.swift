import Admin
import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    /// Queues, locks, limits and caches that third-party libraries build from Lua scripts, against a real cluster.
    @Suite struct RedisProgramTests {
        private static let hasPrograms = Python.has(
            "bullmq, celery, channels_redis, django_redis, dramatiq, flask_limiter, huey, rq"
        )
        private static let hasSidekiq = installed("sidekiq") != nil
        private static let hasLaravel = succeeds("/usr/bin/php", [Python.script("redis_laravel.php"), "check"])

        @Test(
            "Celery, RQ, Dramatiq, Huey, BullMQ, Flask-Limiter, django-redis, channels_redis and redis-py's locks work",
            .thorough,
            .enabled(if: hasPrograms, "needs Python with these programs; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(5))
        )
        func programs() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                let environment = ["REDIS_URL": "redis://127.0.0.1:\(cluster.nodes[1].resp)"]
                try await Python.with("redis_programs.py", [], environment: environment) { program, lines in
                    #expect(await program.wait() == .code(0), "\(lines.all)")
                    #expect(lines.all.last == "good", "\(lines.all)")
                }
            }
        }

        @Test("Sidekiq works", .enabled(if: hasSidekiq, "needs ruby-sidekiq"), .timeLimit(.minutes(5)))
        func sidekiq() async throws { try await run("ruby", "redis_sidekiq.rb") }

        @Test(
            "Laravel's queue, limits and locks work",
            .enabled(if: hasLaravel, "needs php-redis and php-illuminate-cache, -events, -queue and -redis"),
            .timeLimit(.minutes(5))
        )
        func laravel() async throws { try await run("php", "redis_laravel.php") }

        private func run(_ interpreter: String, _ script: String) async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                let environment = ["REDIS_URL": "redis://127.0.0.1:\(cluster.nodes[1].resp)"]
                let (exit, lines) = try await Executable.run(
                    interpreter,
                    [Python.script(script)],
                    environment: Executable.environment(environment),
                    within: 120
                )
                #expect(exit == .code(0), "\(lines)")
                #expect(lines.last == "good", "\(lines)")
            }
        }

        @Test(
            "no lock is held twice and no job is lost while the owner of the keys is killed",
            .thorough,
            .enabled(if: hasPrograms, "needs Python with these programs; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(5))
        )
        func killedOwner() async throws {
            var programs = ["locks", "celery", "rq", "dramatiq", "huey", "bullmq"]
            if Self.hasSidekiq { programs.append("sidekiq") }
            if Self.hasLaravel { programs.append("laravel") }
            let arguments = ["for_seconds"] + programs
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitPreferredOwners()
                let first = cluster.options.partitions
                let partition = try #require(try await cluster.status(0).partitions.first { $0.id == first })
                let owner = try #require(cluster.nodes.firstIndex { $0.id == partition.owner })
                let survivor = cluster.nodes[(owner + 1) % cluster.nodes.count]
                let environment = ["REDIS_URL": "redis://127.0.0.1:\(survivor.resp)"]
                try await Python.with("redis_programs.py", arguments, environment: environment) { program, lines in
                    #expect(try await eventually(within: 60) { lines.all.contains("started") }, "\(lines.all)")
                    try await Task.sleep(for: .seconds(2))
                    await cluster.kill(owner)
                    #expect(await program.wait() == .code(0), "\(lines.all)")
                    #expect(lines.all.last == "good", "\(lines.all)")
                }
            }
        }
    }
}
