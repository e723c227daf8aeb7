import TestKit
import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.has("redis, websockets"), "needs redis-py and websockets"))
    struct PowerCutTests {
        private func drill(_ options: String...) async throws -> [String] {
            try await Python.run("PowerCuts/power_cuts.py", [try Executable.vencejo()] + options, within: 900).lines
        }

        @Test("whatever was acknowledged, delivered or read survives a power cut of all nodes")
        func cluster() async throws {
            let lines = try await drill("--cuts", Effort.of("2", thorough: "20"))
            #expect(lines.last == "passed", "\(lines.suffix(40).joined(separator: "\n"))")
        }

        @Test("the same holds for a standalone node", .thorough)
        func standalone() async throws {
            let lines = try await drill("--nodes", "1")
            #expect(lines.last == "passed", "\(lines.suffix(40).joined(separator: "\n"))")
        }

        @Test("with a sync every second, a power cut loses acknowledged messages")
        func control() async throws {
            let lines = try await drill("--nodes", "1", "--sync", "everysec", "--cuts", "10")
            #expect(lines.last?.contains("publish: lost") == true, "\(lines.suffix(40).joined(separator: "\n"))")
        }
    }
}
