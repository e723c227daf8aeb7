import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(
        .enabled(if: Python.has("cent, jwt, tomllib, websockets"), "needs Python 3.11 with cent, PyJWT and websockets"),
        .timeLimit(.minutes(10))
    )
    struct ExampleTests {
        private func run(_ script: String, _ names: [String] = []) async throws {
            let run = try await Python.run(script, [Executable.vencejo()] + names, within: 540)
            #expect(run.exit == .code(0), "\(run.lines.joined(separator: "\n"))")
        }

        @Test("Centrifugo's server libraries, unusual JSON and files from Windows are understood")
        func ordinaryInput() async throws { try await run("Backends/ordinary_input.py") }

        @Test("the operator's procedures work as their pages give them")
        func procedures() async throws {
            try await run("Manual/doc_procedures.py", Effort.of(["api_keys"], thorough: []))
        }

        @Test("a reload changes the application, and leaves other clients alone")
        func reloads() async throws {
            try await run(
                "Operations/reloads.py",
                Effort.of(
                    [
                        "cluster", "command", "hooks", "new_rules", "consumer", "stream_keys", "room_prefix_cluster",
                        "first_pusher_webhook", "first_connect_hook", "class_change", "missed_class_change",
                        "stopped_without_redis",
                    ],
                    thorough: []
                )
            )
        }

        @Test func `messages are moderated and erased, and every reader can follow that`() async throws {
            try await run("Edits/moderation.py")
        }

        @Test func `the largest messages are stored or refused, and block nothing`() async throws {
            try await run("Edits/largest.py", Effort.of(["rewrite", "script"], thorough: []))
        }

        @Test func `the copies of an erased message are found by their origin`() async throws {
            try await run("Edits/copies.py")
        }

        @Test func `no retained message is missing from a folded read`() async throws {
            let quick = ["spilled", "earlier", "filtered", "appended_bytes", "live_bytes"]
            try await run("Edits/folds.py", Effort.of(quick, thorough: quick + ["costs"]))
        }

        @Test("the manual's examples do what their pages say")
        func manual() async throws {
            let quick = [
                "recipes", "recipes_after_init", "retry_without_quorum", "syntax", "command_lines", "quick_start",
                "http_api", "scheduling", "editing",
            ]
            try await run("Manual/doc_examples.py", Effort.of(quick, thorough: []))
        }
    }
}
