import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct CentrifugoFeatureTests {
        @Test(
            "hooks, cache recovery, acknowledgements, compare-and-set and large replies work with centrifuge-python",
            .enabled(if: Python.has("centrifuge") && Python.has("aiohttp"), "needs centrifuge-python and aiohttp")
        )
        func features() async throws {
            let result = try await Python.run("Backends/centrifuge_proxies.py", [try Executable.vencejo()], within: 300)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(40).joined(separator: "\n"))")
        }
    }
}
