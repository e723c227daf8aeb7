import Admin
import AdminClient
import Foundation
import Primitives
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct RotationTests {
        /// Returns whether the node has accepted the file.
        private func reload(_ index: Int, of cluster: ProcessCluster, with text: String) async throws -> Bool {
            func results() -> [String] {
                cluster.log(index).filter { $0.contains("were reloaded") || $0.contains("was rejected") }
            }
            let before = results().count
            try text.write(toFile: cluster.configurationPath, atomically: true, encoding: .utf8)
            cluster.child(index)?.signal(SIGHUP)
            try #require(try await eventually(within: 30) { results().count > before })
            return results()[before].contains("were reloaded")
        }

        @Test("the cluster secret rotates without losing a link, and a node can restart in the middle")
        func clusterSecret() async throws {
            // A starved node's links would take a detour, which counts as a new link.
            var options = ProcessCluster.Options()
            options.sections = ProcessCluster.patientFailover
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let (old, new) = (cluster.options.secret, "the-next-secret-of-the-tests")
                for (first, second) in [(old, new), (new, old), (new, "")] {
                    let text = cluster.toml(secret: first)
                        .replacing("[cluster]", with: "[cluster]\nsecondary_secret = '\(second)'")
                    for index in 0..<3 {
                        #expect(try await reload(index, of: cluster, with: text))
                        // n1 dials the others, which are a step behind.
                        guard index == 0, first == new else { continue }
                        _ = await cluster.stop(0)
                        try cluster.start(0)
                        try await cluster.awaitReady()
                    }
                }
                let lines = (0..<3).flatMap(cluster.log)
                #expect(lines.filter { $0.contains("gossip refused") || $0.contains("cluster secret of") } == [])
                #expect(try await cluster.metric("mesh_link_connects_total", of: 1, label: "n3") == 1)
                #expect(
                    try await eventually(within: 30) {
                        try await !cluster.status(1).warnings.joined().contains("differs")
                    }
                )

                _ = await cluster.stop(0)
                let shown = try await Executable.run(["gossip-keys", "show", "--config", cluster.configurationPath])
                try cluster.start(
                    0,
                    environment: ["VENCEJO_CLUSTER_SECRET": old, "VENCEJO_GOSSIP_KEYS": shown.lines.joined()]
                )
                #expect(try await eventually(within: 30) { cluster.log(1).joined().contains("cluster secret of 'n1'") })
                #expect(shown.lines.map(\.count) == [64])
            }
        }

        @Test("a named API key reaches only its prefixes, and a reload replaces it but never leaves the API open")
        func apiKeys() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            options.sections = "[[api_key]]\nname = 'shop'\nkey = 'key-1'\nprefixes = ['shop:']"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                func call(_ method: String, _ room: String, _ key: String) async throws -> Int {
                    let more =
                        method == "publish" ? #","data":1"# : method.hasSuffix("subscribe") ? #","user":"a""# : ""
                    return try await HTTPExchange.send(
                        "POST",
                        host: "127.0.0.1",
                        port: cluster.nodes[0].gateway,
                        path: "/api/" + method,
                        headers: [("X-API-Key", key)],
                        body: Array((room.isEmpty ? #"{"user":"a"}"# : #"{"channel":"\#(room)"\#(more)}"#).utf8),
                        timeout: .seconds(30)
                    ).status
                }
                for method in ["publish", "history", "history_remove", "subscribe", "unsubscribe"] {
                    let statuses = try await [call(method, "shop:a", "key-1"), call(method, "bank:a", "key-1")]
                    #expect(statuses == [200, 403], "\(method)")
                }
                #expect(try await call("disconnect", "", "key-1") == 403)
                #expect(try await reload(0, of: cluster, with: cluster.toml().replacing("key-1", with: "key-2")))
                #expect(
                    try await !reload(
                        0,
                        of: cluster,
                        with: cluster.toml().replacing(cluster.options.sections, with: "")
                    )
                )
                for (key, status) in [("key-1", 401), ("key-2", 200), ("", 401)] {
                    #expect(try await call("publish", "shop:a", key) == status)
                }
            }
        }
    }
}
