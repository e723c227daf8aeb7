import TestKit
import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.has("tomllib"), "needs Python 3.11"))
    struct CommandOutputTests {
        private func run(_ name: String, under wrapper: [String], _ arguments: [String] = []) async throws {
            let script = [Python.executable, Python.runner, "Commands/" + name, try Executable.vencejo()]
            let result = try await Executable.run("/usr/bin/env", wrapper + script + arguments, within: 300)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(60).joined(separator: "\n"))")
        }

        @Test("commands send, print and exit as documented, whatever the nodes answer")
        func operating() async throws { try await run("operating.py", under: []) }

        @Test(
            "doctor and prestop judge their machine, its peers and its servers",
            .enabled(if: Namespaces.areMissing == nil, "needs network namespaces")
        )
        func installing() async throws { try await run("installing.py", under: ["unshare", "--net", "--mount"]) }

        @Test(
            "commands find an installed node's files, and the doctor's fixes suit its disk",
            .enabled(if: Namespaces.areMissing == nil, "needs network namespaces")
        )
        func installed() async throws {
            try await run("installed.py", under: ["unshare", "--net", "--mount"], ["test"])
        }

        @Test(
            "a founder does not tell systemd that it stops, and a node joins without options of its own",
            .thorough,
            .enabled(if: Namespaces.areMissing == nil, "needs network namespaces")
        )
        func units() async throws { try await run("installed.py", under: ["unshare", "--net", "--mount"], ["drill"]) }
    }
}
