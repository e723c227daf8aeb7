import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct CacheExampleTests {
        @Test(
            "the five TTL classes expire and are invalidated as documented, also in clients' caches",
            .enabled(if: Python.hasRedis, "needs Python with redis; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(3))
        )
        func examples() async throws {
            let options = redisClients(keyPartitions: 4, sections: try Checkout.text("docs/examples/cache.toml"))
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitPreferredOwners()
                let result = try await Python.run("Redis/cache_invalidation.py", cluster.nodes.map { String($0.resp) })
                #expect(result.exit == .code(0) && result.lines.last == "good", "\(result.lines)")
            }
        }
    }
}
