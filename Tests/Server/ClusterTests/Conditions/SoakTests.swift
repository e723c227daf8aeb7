import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.has("jwt, psycopg, redis, websockets"), "needs PyJWT, psycopg, redis and websockets"))
    struct SoakTests {
        /// Without `--minutes`, the soak lasts two hours, and also checks that memory, descriptors and disk level off.
        @Test("every workload of the soak succeeds", .thorough)
        func workloads() async throws {
            let arguments = [try Executable.vencejo(), "--minutes", "1"]
            let result = try await Python.run("Soak/soak.py", arguments, within: 600)
            #expect(result.exit == .code(0), "\(result.lines.suffix(200).joined(separator: "\n"))")
        }

        @Test("the soak fails on growth and on errors, but not on a warm-up")
        func verdict() async throws {
            let result = try await Python.run("Soak/soak_verdict_tests.py", [], within: 120)
            #expect(result.exit == .code(0), "\(result.lines.joined(separator: "\n"))")
        }
    }
}
