import TestKit
import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.has("jwt, websockets"), "needs PyJWT and websockets"), .timeLimit(.minutes(5)))
    struct DevTests {
        @Test func `a developer starts a node or a cluster without a file, and nothing is left behind`() async throws {
            let run = try await Python.run("Commands/developing.py", [Executable.vencejo()], within: 280)
            #expect(run.exit == .code(0), "\(run.lines.joined(separator: "\n"))")
        }
    }
}
