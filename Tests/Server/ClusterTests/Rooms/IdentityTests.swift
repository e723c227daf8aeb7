import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(.enabled(if: Python.has("websockets, jwt"), "needs Python with websockets and PyJWT"))
    struct IdentityTests {
        private static let secret = "a secret for the tokens of the tests only"

        private func run(_ mode: RunMode, _ sections: String, _ body: (ProcessCluster) async throws -> Void)
            async throws
        {
            var options = mode.options
            options.partitions = 1
            options.sections = """
                [[namespace]]
                prefix = "jobs:"
                ack_timeout = "5m"
                max_attempts = 3
                dead_letter_room = "dead"
                \(sections)

                """
            options.environment = [
                "VENCEJO_AUTH_TOKEN_SECRET": Self.secret, "VENCEJO_AUTH_API_KEY": "backend",
                "VENCEJO_LIMITS_CURSORS_PER_USER": "1", "VENCEJO_LIMITS_ROOMS_PER_USER": "3",
                "VENCEJO_AUTH_DEFAULT_ACCESS": "allow",
            ]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                for index in cluster.nodes.indices where mode == .cluster {
                    try #require(try await eventually(within: 30) { try await cluster.status(index).isAtNewestLevel })
                }
                try await body(cluster)
            }
        }

        private func arguments(_ scene: String, _ cluster: ProcessCluster, port: Int = 0) -> [String] {
            [scene, Self.secret, "\(port)"] + cluster.nodes.map { "127.0.0.1:\($0.gateway)" }
        }

        @Test(
            "a message that crashes its workers becomes a dead letter, and users have their own keys and limits",
            .timeLimit(.minutes(3)),
            arguments: RunMode.here
        )
        func users(mode: RunMode) async throws {
            try await run(mode, "") { cluster in
                for scene in ["attempts", "keys"] + (mode == .cluster ? ["limits"] : []) {
                    let (exit, lines) = try await Python.run("Backends/identity.py", arguments(scene, cluster))
                    #expect(exit == .code(0), "\(scene): \(lines)")
                }
            }
        }

        @Test(
            "ids, cursors, attempts and a webhook's backlog survive a move of all directories",
            .timeLimit(.minutes(4))
        )
        func move() async throws {
            let port = freePort()
            let sections = """
                [[namespace]]
                prefix = "short"
                retention = { count = 2 }
                [[webhook]]
                name = "backend"
                url = "http://127.0.0.1:\(port)/"
                room = "short"
                secret = "whsec_\(Data(Self.secret.utf8).base64EncodedString())"
                """
            try await run(.cluster, sections) { cluster in
                try await Python.with("Backends/identity.py", arguments("move", cluster, port: port)) { python, lines in
                    func says(_ word: String) async throws -> Bool {
                        try await eventually(within: 90) { lines.all.contains(word) || python.exit != nil }
                            && lines.all.contains(word)
                    }
                    try #require(try await says("ready"), "\(lines.all)")
                    let hasWarned = try await eventually(within: 30) {
                        cluster.nodes.indices.flatMap(cluster.log).contains { $0.contains("backend is falling behind") }
                    }
                    #expect(hasWarned)
                    for index in cluster.nodes.indices { await cluster.kill(index) }
                    for index in cluster.nodes.indices {
                        try await cluster.copy(cluster.nodes[index].data, to: cluster.image(index))
                        try await cluster.restore(index, .replaced)
                    }
                    try await cluster.startAndAwaitReady()
                    python.signal(SIGUSR1)
                    #expect(try await says("done"), "\(lines.all)")
                }
            }
        }
    }
}
