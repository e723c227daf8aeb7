import Foundation
import TestKit
import Testing

/// Where `scripts/test` installs Helm.
private let tools = Checkout.root + "/.build/kubernetes/bin"

extension RealProcesses {
    /// With nothing configured, a user reaches no channel of a Redis backend, and its tasks leave nothing behind.
    @Suite(
        .enabled(
            if: Namespaces.areMissing == nil
                && Python.has("aiohttp, bullmq, celery, centrifuge, jwt, rq, socketio, websockets, yaml"),
            "needs namespaces and Python clients"
        )
    )
    struct ShippedDefaultsTests {
        private func drill(_ files: String) async throws {
            let isolation = ["--net", "--pid", "--mount-proc", "--kill-child", Python.executable]
            let drill = [Python.runner, "Orchestrators/defaults_drill.py", try Executable.vencejo(), files]
            let arguments = isolation + drill + ["--tools", tools]
            let result = try await Executable.run("/usr/bin/unshare", arguments, within: 1800)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(80).joined(separator: "\n"))")
        }

        @Test("the files of `vencejo init` keep a backend's channels private, and store none", .thorough)
        func initialized() async throws { try await drill("init") }

        @Test(
            "the Helm chart keeps a backend's channels private, and stores none",
            .thorough,
            .enabled(if: FileManager.default.isExecutableFile(atPath: tools + "/helm"), "needs Helm")
        )
        func chart() async throws { try await drill("chart") }

        @Test("the Compose file keeps a backend's channels private, and stores none", .thorough)
        func compose() async throws { try await drill("compose") }
    }
}
