import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(
        .enabled(if: Python.has("jsonschema, jwt, websockets, yaml"), "needs jsonschema, PyJWT, PyYAML and websockets"),
        .timeLimit(.minutes(10))
    )
    struct OpenAPITests {
        @Test("docs/openapi.yaml describes the real replies of every method")
        func replies() async throws {
            let run = try await Python.run("Manual/openapi.py", [Executable.vencejo()], within: 540)
            #expect(run.exit == .code(0), "\(run.lines.joined(separator: "\n"))")
        }
    }
}
