import TestKit
import Testing

extension RealProcesses {
    @Suite struct AnswerTests {
        @Test(
            "answers that are appended to while nodes are killed end as the exact text on pages that reload",
            .enabled(if: Python.has("centrifuge"), "needs Python with centrifuge-python; see VENCEJO_PYTHON")
        )
        func reloads() async throws {
            // Answers, appends to each, and kills.
            let size: [String] = Effort.of(["8", "60", "1"], thorough: ["100", "2000", "6"])
            let result = try await Python.run("Edits/answers.py", [try Executable.vencejo()] + size, within: 1200)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(40).joined(separator: "\n"))")
        }
    }
}
