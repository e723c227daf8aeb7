import TestKit
import Testing

extension RealProcesses {
    @Suite(
        .enabled(if: Python.has("cent, redis, websockets"), "needs Python with cent, redis and websockets"),
        .timeLimit(.minutes(10))
    )
    struct SidebarTests {
        private func run(_ script: String, _ names: [String] = []) async throws {
            let run = try await Python.run("Sidebar/\(script)", [Executable.vencejo()] + names, within: 540)
            #expect(run.exit == .code(0), "\(run.lines.joined(separator: "\n"))")
        }

        @Test func `a page with many rooms gets right counts, and only the rooms that it may read`() async throws {
            let quick = ["counts", "many", "prefixes", "hooks", "reloads", "earlier_level"]
            try await run("counts.py", Effort.of(quick, thorough: []))
        }

        @Test func `what the server's filter hides reaches a client in no way`() async throws {
            try await run("filters.py")
        }

        @Test func `backends act for users, feed workers, and use Centrifugo's options`() async throws {
            let quick = ["users", "full_stream", "options", "uni_sse", "headers"]
            try await run("backends.py", Effort.of(quick, thorough: []))
        }
    }
}
