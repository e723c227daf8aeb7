import TestKit
import Testing

extension RealProcesses {
    @Suite struct DiagnosticsTests {
        @Test(
            "trace, rooms, events and bundle explain incidents, and events survive kill -9",
            .enabled(
                if: Python.has("jwt, redis, tomllib, websockets"),
                "needs a Python with pyjwt, redis and websockets"
            ),
            arguments: Effort.of([RunMode.cluster], thorough: RunMode.here)
        )
        func incidents(_ mode: RunMode) async throws {
            var options = mode.options
            options.hasRedisClients = mode == .cluster
            options.sections = """
                [auth]
                api_key = "an-api-key-of-the-tests-only"
                token_secret = "a-token-secret-of-the-tests-only-0123456789"
                [[namespace]]
                prefix = "staff:"
                publish_roles = ["staff"]
                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                if mode == .cluster { try await cluster.awaitPreferredOwners() }
                let arguments = [try Executable.vencejo(), cluster.configurationPath]
                let result = try await Python.run("Operations/diagnostics.py", arguments, within: 240)
                try #require(result.lines.last == "passed", "\(result.lines.suffix(30).joined(separator: "\n"))")
                guard mode == .cluster else { return }
                await cluster.kill(1)
                try cluster.start(1)
                try await cluster.awaitReady()
                let command = ["events", "--kind", "slow_clients", "--kind", "node"]
                let events = try await Executable.run(command + ["--config", cluster.configurationPath]).lines.joined()
                #expect(events.contains("users: snail") && events.contains("after an unclean exit"), "\(events)")
            }
        }
    }
}
