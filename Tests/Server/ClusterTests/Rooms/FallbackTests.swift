import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct FallbackTests {
        /// Without the SDK, the browser only runs `EventSource`.
        private static let sdk = ProcessInfo.processInfo.environment["VENCEJO_CENTRIFUGE_JS"] ?? ""

        @Test(
            "curl resumes at another node, and every node and shard forwards commands in JSON and Protobuf",
            .enabled(if: Python.has("json") && installed("curl") != nil, "needs Python and curl"),
            arguments: RunMode.forProtocols
        )
        func wire(mode: RunMode) async throws {
            try await ProcessCluster.run(mode.options) { cluster in
                try await cluster.startAndAwaitReady()
                if mode == .cluster { try await cluster.awaitNewestLevel() }
                let result = try await Python.run("Fallbacks/wire.py", cluster.nodes.map { "\($0.gateway)" })
                #expect(result.lines.last == "done", "\(result.lines)")
            }
        }

        @Test(
            "EventSource and centrifuge-js miss and repeat nothing behind nginx, through a crash and a drain",
            .enabled(
                if: Python.has("json") && installed("chromium") != nil && nginx != nil,
                "needs Python, Chromium and nginx"
            ),
            .timeLimit(.minutes(5)),
            arguments: RunMode.forProtocols
        )
        func browser(mode: RunMode) async throws {
            try await ProcessCluster.run(mode.options) { cluster in
                try await cluster.startAndAwaitReady()
                var killed = 0
                if mode == .cluster {
                    try await cluster.awaitNewestLevel()
                    try await cluster.awaitPreferredOwners()
                    killed = try #require(await cluster.owner(of: "one"))
                }
                let ports = (0..<3).map { cluster.nodes[(killed + $0) % 3].gateway } + freePorts(2)
                let arguments = [try #require(nginx), Self.sdk] + ports.map { "\($0)" }
                try await Python.with("Fallbacks/browser.py", arguments) { python, lines in
                    _ = try await eventually(within: 100) { lines.all.contains("ready") || python.exit != nil }
                    try #require(lines.all.contains("ready"), "\(lines.all)")
                    await cluster.kill(killed)
                    try cluster.start(killed)
                    try await cluster.awaitReady()
                    _ = await cluster.stop((killed + 1) % 3)
                    _ = try await eventually(within: 150) { lines.all.contains("done") || python.exit != nil }
                    #expect(try await eventually(within: 5) { lines.all.contains("done") }, "\(lines.all)")
                }
            }
        }
    }
}
