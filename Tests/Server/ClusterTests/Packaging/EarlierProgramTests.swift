import Testing

extension RealProcesses {
    /// Programs that were written for 0.3.0 or 0.4.0, where the two releases differ.
    @Suite(.enabled(if: Python.has("websockets"), "needs a Python with websockets"))
    struct EarlierProgramTests {
        private func run(_ name: String) async throws {
            let result = try await Python.run(
                "Backends/earlier_programs.py",
                [try Executable.vencejo(), name],
                within: 300
            )
            #expect(result.lines.last == "passed", "\(result.lines.suffix(30).joined(separator: "\n"))")
        }

        @Test("a worker's clean exit and a page reload are no failed attempts, and a crash is one")
        func workers() async throws { try await run("workers") }

        @Test("a webhook's receiver may take a secret without whsec_ as text, or decode it as a library does")
        func signatures() async throws { try await run("signatures") }

        @Test("a private backend that the environment's proxy refuses is called directly, and no call is sent twice")
        func proxies() async throws { try await run("proxies") }

        @Test("a JSON scalar in b64data keeps its envelope on /ws, unless a setting says otherwise")
        func payloads() async throws { try await run("payloads") }
    }
}
