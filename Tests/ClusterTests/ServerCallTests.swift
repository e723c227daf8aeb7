import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct ServerCallTests {
        @Test(
            "cent broadcasts, sends batches and reads histories, in rooms of all nodes",
            .enabled(if: Python.has("cent"), "needs a Python with cent"),
            .timeLimit(.minutes(3)),
            arguments: RunMode.here
        )
        func cent(_ mode: RunMode) async throws {
            var options = mode.options
            options.environment["VENCEJO_AUTH_API_KEY"] = "backend"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let run = try await Python.run("cent_calls.py", ["127.0.0.1:\(cluster.nodes[0].gateway)", "backend"])
                #expect(run.exit == .code(0), "\(run.lines)")
            }
        }
    }
}
