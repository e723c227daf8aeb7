import TestKit
import Testing

extension RealProcesses {
    @Suite(
        .enabled(if: Python.has("aiohttp, centrifuge, fastapi, jwt, redis, uvicorn"), "needs Python clients"),
        .enabled(if: haproxyProgram != nil && installed("redis-server") != nil, "needs HAProxy and redis-server")
    )
    struct FastAPIExampleTests {
        private func run(_ name: String) async throws {
            let arguments = [try Executable.vencejo(), name]
            let result = try await Python.run("Manual/fastapi_example.py", arguments, within: 300)
            #expect(result.exit == .code(0), "\(result.lines.suffix(60).joined(separator: "\n"))")
        }

        @Test("the FastAPI example survives a killed server in each stage, and misses nothing on rooms", .thorough)
        func stages() async throws { try await run("stages") }

        @Test("during the example's migration, old and new workers serve each other's clients")
        func sideBySide() async throws { try await run("side_by_side") }
    }
}
