import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct OutgoingHTTPTests {
        private static let hasPython = Python.has("websockets")
        private static let hasServers =
            ["gunicorn", "php", "node", "tinyproxy"].allSatisfy { installed($0) != nil } && nginx != nil

        private func run(_ arguments: String...) async throws {
            let result = try await Python.run(
                "Backends/http_backends.py",
                [try Executable.vencejo()] + arguments,
                within: 900
            )
            #expect(result.lines.last == "passed", "\(result.lines.suffix(30).joined(separator: "\n"))")
        }

        @Test(
            "logins, calls and webhooks reach common servers, directly and through a forward proxy",
            .enabled(if: hasPython && hasServers, "needs websockets, gunicorn, PHP, Node, nginx and tinyproxy"),
            arguments: Effort.of(["gunicorn", "nginx"], thorough: ["gunicorn", "wsgiref", "php", "node", "nginx"])
        )
        func servers(_ name: String) async throws {
            try await run("server", name, "\(Effort.of(12, thorough: 1000))", try #require(nginx))
        }

        @Test(
            "no connection stays unused, HTTP/1.0 works, and one client cannot block the calls of another",
            .enabled(if: hasPython, "needs a Python with websockets")
        )
        func hooks() async throws { try await run("hooks") }

        @Test(
            "webhooks accept unusual responses, send passwords, and verify a private CA through a tunnel",
            .enabled(if: hasPython && installed("openssl") != nil, "needs openssl and a Python with websockets")
        )
        func receivers() async throws { try await run("receivers") }

        @Test(
            "a call succeeds, and is sent once, after its backend has ended an idle connection",
            .enabled(if: hasPython && installed("openssl") != nil, "needs openssl and a Python with websockets")
        )
        func farewells() async throws {
            for scheme in ["https", "http"].prefix(Effort.of(1, thorough: 2)) { try await run("farewells", scheme) }
        }
    }
}
