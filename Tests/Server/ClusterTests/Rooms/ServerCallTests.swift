import Admin
import AdminClient
import Foundation
import Primitives
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    @Suite struct ServerCallTests {
        @Test(
            "cent broadcasts, sends batches and reads histories, in rooms of all nodes",
            .enabled(if: Python.has("cent"), "needs Python with cent"),
            .timeLimit(.minutes(3)),
            arguments: RunMode.here
        )
        func cent(_ mode: RunMode) async throws {
            var options = mode.options
            options.environment["VENCEJO_AUTH_API_KEY"] = "backend"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let run = try await Python.run("cent_calls.py", ["127.0.0.1:\(cluster.nodes[0].gateway)", "backend"])
                #expect(run.exit == .code(0), "\(run.lines)")
            }
        }

        @Test(
            "cent lists, subscribes and disconnects the clients of other nodes, schedules, and removes a history",
            .enabled(if: Python.has("centrifuge, cent, jwt"), "needs Python with centrifuge-python, cent and PyJWT"),
            .timeLimit(.minutes(3))
        )
        func sessions() async throws {
            let secret = "a secret for the tokens of the tests only"
            var options = ProcessCluster.Options()
            options.clusterKeys = "threads = 2"
            options.environment = ["VENCEJO_AUTH_TOKEN_SECRET": secret, "VENCEJO_AUTH_API_KEY": "backend"]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitNewestLevel()
                let gateways = cluster.nodes.map { "127.0.0.1:\($0.gateway)" }
                let run = try await Python.run("cent_sessions.py", ["backend", secret] + gateways)
                #expect(run.exit == .code(0), "\(run.lines)")
            }
        }

        @Test("the imbalance says how far the fullest node is above the mean", .timeLimit(.minutes(3)))
        func imbalance() async throws {
            try await ProcessCluster.run(ProcessCluster.Options()) { cluster in
                try await cluster.startAndAwaitReady()
                let sockets = try [0, 0, 0, 1, 1, 2].map {
                    try PlainSocket.connect(cluster.nodes[$0].gateway, "/ws?room=a")
                }
                let isSeen = try await eventually(within: 20) {
                    try await cluster.admin(2).get("/metrics").text.split(separator: "\n").contains {
                        $0.contains("connection_imbalance_ratio") && $0.hasSuffix(" 0.5")
                    }
                }
                #expect(isSeen)
                withExtendedLifetime(sockets) {}
            }
        }

        @Test(
            "metrics show where clients are concentrated, and the audit log shows who listed them",
            .timeLimit(.minutes(3))
        )
        func crowds() async throws {
            let audit = FileManager.default.temporaryDirectory.appending(path: "audit-\(UUID())").path
            defer { for file in [audit, audit + ".rooms"] { try? FileManager.default.removeItem(atPath: file) } }
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.environment = [
                "VENCEJO_ADMIN_ROOM_METRICS": "2", "VENCEJO_ADMIN_AUDIT_READS": "true",
                "VENCEJO_ADMIN_AUDIT_LOG": audit,
            ]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let sockets = try ["small", "large", "large"].map { room in
                    try PlainSocket.connect(cluster.nodes[0].gateway, "/ws?room=\(room)")
                }
                func metrics() async throws -> String { try await cluster.admin(0).get("/metrics").text }
                #expect(try await eventually(within: 10) { try await metrics().contains(#"room="large"} 2"#) })
                #expect(try await !metrics().contains(#"room="small""#))
                _ = try await cluster.admin(0).get("/clients?room=large")
                _ = try await cluster.admin(0).post("/disconnect?room=small")
                func lines() -> String { (try? String(contentsOfFile: audit, encoding: .utf8)) ?? "" }
                #expect(
                    try await eventually(within: 10) { lines().contains(#""command","what":"/disconnect?room=small""#) }
                )
                #expect(lines().contains(#""query","what":"/clients?room=large""#) && !lines().contains("/metrics"))
                withExtendedLifetime(sockets) {}
            }
        }

        @Test(
            "a message is redelivered and then dead-lettered once, although its owner dies in between",
            .enabled(if: Python.has("websockets"), "needs Python with websockets"),
            .timeLimit(.minutes(3))
        )
        func deadLetter() async throws {
            var options = ProcessCluster.Options()
            options.sections = """
                [[namespace]]
                prefix = "jobs:"
                anonymous_subscribe = true
                anonymous_publish = true
                ack_timeout = "5s"
                max_attempts = 3
                dead_letter_room = "dead"

                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitPreferredOwners()
                let owner = try #require(await cluster.owner(of: "jobs:a"))
                let gateway = "127.0.0.1:\(cluster.nodes[(owner + 1) % 3].gateway)"
                try await Python.with("redelivery.py", [gateway]) { python, lines in
                    func says(_ word: String) async throws -> Bool {
                        try await eventually(within: 60) { lines.all.contains(word) || python.exit != nil }
                            && lines.all.contains(word)
                    }
                    try #require(try await says("again"), "\(lines.all)")
                    await cluster.kill(owner)
                    #expect(try await says("done"), "\(lines.all)")
                }
            }
        }

        @Test(
            "the outbox for browsers sends each message once and in order, from two tabs and with lost replies",
            .enabled(
                if: succeeds(installed("node") ?? "", ["--experimental-websocket", "-e", "0"]),
                "needs Node.js 20"
            ),
            .timeLimit(.minutes(3))
        )
        func outbox() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            options.sections = "[[namespace]]\nprefix = \"small:\"\nanonymous_publish = true\nmax_message_size = 10\n"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let arguments = [
                    "--experimental-websocket", Python.script("outbox.mjs"),
                    Checkout.root + "/Sources/Server/Assets/outbox.js",
                    "127.0.0.1:\(cluster.nodes[0].gateway)",
                ]
                let run = try await Executable.run(try #require(installed("node")), arguments, within: 60)
                #expect(run.exit == .code(0), "\(run.lines)")
            }
        }

        @Test(
            "vencejo clients lists and disconnects the clients of all nodes, and names a node that does not answer",
            .timeLimit(.minutes(3))
        )
        func clients() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitNewestLevel()
                var clients: [VencejoClient] = []
                for (index, user) in ["zoe", "a%26b"].enumerated() {
                    clients.append(try await VencejoClient.connect([cluster.nodes[index].url + "?user=\(user)"]))
                }
                func run(_ words: String...) async throws -> (exit: ChildProcess.Exit, lines: [String]) {
                    try await Executable.run(["clients", "--config", cluster.configurationPath] + words)
                }
                let all = try await run("--sort", "user")
                let cells = all.lines.map { $0.split(separator: " ").dropFirst().prefix(2).joined(separator: " ") }
                #expect(all.exit == .code(0) && cells == ["NODE USER", "n2 a&b", "n1 zoe"], "\(all.lines)")
                #expect(try await run("--limit", "1").lines.last?.hasPrefix("1 of 2 connections") == true)
                #expect(try await run("--disconnect").exit == .code(64))
                #expect(try await run("--disconnect", "--user", "a&b").lines == ["1 connection was closed"])
                await cluster.kill(2)
                let rest = try await run("--json")
                #expect(rest.exit == .code(1) && rest.lines.contains { $0.contains(#""total":1,"unreached":["n3"]"#) })
                for client in clients { await client.close() }
            }
        }
    }
}

extension ProcessCluster {
    /// A new cluster is ready a moment before all its nodes know that they run the same version.
    func awaitNewestLevel() async throws {
        for index in nodes.indices {
            let hasRisen = try await eventually(within: 30) {
                try await status(index).featureLevel == Int(FeatureLevel.newest)
            }
            try #require(hasRisen)
        }
    }
}
