import Foundation
import TestKit
import Testing

extension RealProcesses {
    /// The example names the default ports, so each test has a network of its own.
    @Suite(
        .enabled(if: Namespaces.areMissing == nil, "needs network namespaces"),
        .enabled(if: Python.has("flask, jwt, redis, requests, websockets"), "needs Tests/requirements.txt")
    )
    struct WorkspaceTests {
        private func run(_ name: String) async throws {
            let script = [Python.executable, Python.runner, "Manual/workspace.py", try Executable.vencejo(), name]
            let sdk = ProcessInfo.processInfo.environment.filter { $0.key == "VENCEJO_CENTRIFUGE_JS" }
            let result = try await Executable.run(
                "/usr/bin/unshare",
                ["--net"] + script,
                environment: Executable.environment(sdk),
                within: 600
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(60).joined(separator: "\n"))")
        }

        @Test("the workspace example runs as its README says, and keeps two teams apart")
        func example() async throws { try await run("example") }

        @Test("a sidebar of 500 rooms takes three requests, and stays right through a killed node")
        func manyRooms() async throws { try await run("many_rooms") }
    }
}
