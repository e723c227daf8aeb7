import Testing

@testable import vencejo

@Suite struct ChildOutputTests {
    @Test("a child's output arrives in bounded lines, up to an unfinished last one")
    func childOutput() async throws {
        let result = try await Executable.run("/bin/sh", ["-c", "printf '%065537d\\n\\nab' 0; exit 200"])
        let lengths: [Int] = result.lines.map(\.count)
        #expect(lengths == [65536, 1, 0, 2])
        #expect(result.exit == .code(200))
    }
}
