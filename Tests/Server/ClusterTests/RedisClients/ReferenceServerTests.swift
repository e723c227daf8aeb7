import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct ReferenceServerTests {
        @Test(
            "random commands get the replies and cause the events that they do in Redis 8 and Valkey 9",
            .thorough,
            .enabled(if: Python.hasRedis, "needs Python with redis; see VENCEJO_PYTHON"),
            .enabled(if: !RedisProcess.currentServers.isEmpty, "needs .build/redis8 or .build/valkey"),
            .timeLimit(.minutes(5))
        )
        func sameReplies() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                for server in RedisProcess.currentServers {
                    let result = try await Python.run(
                        "Redis/redis_differential.py",
                        [String(cluster.nodes[1].resp), server]
                    )
                    #expect(result.exit == .code(0) && result.lines.last == "good", "\(server): \(result.lines)")
                }
            }
        }
    }
}
