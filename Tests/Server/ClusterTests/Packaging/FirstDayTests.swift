import Foundation
import TestKit
import Testing

extension RealProcesses {
    /// The instructions name the default ports, so each test has a network of its own.
    @Suite(
        .enabled(if: Namespaces.areMissing == nil, "needs network namespaces"),
        .enabled(if: Python.has("flask, jwt, pytest, requests, websockets"), "needs Tests/requirements.txt")
    )
    struct FirstDayTests {
        private func run(_ name: String) async throws {
            let script = [Python.executable, Python.runner, "Manual/first_day.py", try Executable.vencejo(), name]
            let sdk = ProcessInfo.processInfo.environment.filter { $0.key == "VENCEJO_CENTRIFUGE_JS" }
            let result = try await Executable.run(
                "/usr/bin/unshare",
                ["--net"] + script,
                environment: Executable.environment(sdk),
                within: 600
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(60).joined(separator: "\n"))")
        }

        @Test("an example runs as its README says", arguments: ["chat", "pytest", "node_test"])
        func example(_ name: String) async throws { try await run(name) }

        @Test("the manual quotes the examples' files as they are")
        func quotes() async throws { try await run("quotes") }

        @Test("the tutorial builds the chat, step by step", .thorough)
        func tutorial() async throws { try await run("tutorial") }

        @Test("with only the tarball, a browser gets a message in five commands, and a test passes in ten", .thorough)
        func tarball() async throws { try await run("tarball") }
    }
}
