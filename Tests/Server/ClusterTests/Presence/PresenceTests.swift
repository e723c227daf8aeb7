import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct PresenceTests {
        @Test(
            "centrifuge-python and cent see who is in a room at nodes that do not own it, also when its owner dies",
            .enabled(if: Python.has("centrifuge, cent, jwt"), "needs Python with centrifuge-python, cent and PyJWT"),
            .timeLimit(.minutes(3))
        )
        func otherClients() async throws {
            let secret = "a secret for the tokens of the tests only"
            var options = ProcessCluster.Options()
            options.clusterKeys = "threads = 2"
            options.environment = ["VENCEJO_AUTH_TOKEN_SECRET": secret, "VENCEJO_AUTH_API_KEY": "backend"]
            options.sections = """
                [[namespace]]
                prefix = "hall:"
                presence = true
                join_leave = true
                subscribe_roles = ["*"]
                publish_roles = ["*"]

                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitPreferredOwners()
                let room = "hall:python"
                let owner = try #require(await cluster.owner(of: room))
                let gateways = [1, 2, 0].map { "127.0.0.1:\(cluster.nodes[(owner + $0) % 3].gateway)" }
                try await Python.with("centrifuge_presence.py", [room, "backend", secret] + gateways) { python, lines in
                    func says(_ word: String) async throws -> Bool {
                        try await eventually(within: 60) { lines.all.contains(word) || python.exit != nil }
                            && lines.all.contains(word)
                    }
                    try #require(try await says("ready"), "\(lines.all)")
                    await cluster.kill(owner)
                    #expect(try await says("done"), "\(lines.all)")
                    print(lines.all.filter { $0.contains("has left after") })
                }
            }
        }
    }
}
