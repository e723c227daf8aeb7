import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct ShardedBackplaneTests {
        @Test(
            "clients keep the guarantees of Redis mode while its masters change, and operators see what is wrong",
            .thorough,
            .enabled(if: RedisProcess.isInstalled, "needs redis-server"),
            .enabled(if: Python.has("redis, websockets"), "needs Python with redis and websockets"),
            .timeLimit(.minutes(10)),
            arguments: ["resharding", "round_trip", "failover", "independent", "classes", "mistakes"]
        )
        func underLoad(_ scenario: String) async throws {
            for server in [try #require(RedisProcess.executable)] + RedisProcess.currentServers {
                let arguments = [try Executable.vencejo(), server, scenario]
                let result = try await Python.run("Sharding/sharded_backplane.py", arguments, within: 180)
                #expect(result.exit == .code(0) && result.lines.last == "good", "\(server): \(result.lines)")
            }
        }
    }
}
