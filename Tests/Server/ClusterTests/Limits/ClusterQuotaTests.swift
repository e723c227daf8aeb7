import Admin
import AdminClient
import Foundation
import Primitives
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct ClusterQuotaTests {
        private static let quotas = """
            [limits]
            cluster_connections_per_user = 2
            [[namespace]]
            prefix = "acme:"
            anonymous_subscribe = true
            anonymous_publish = true
            cluster_connections = 1
            cluster_publish_rate = 1
            """

        @Test("an SDK is told to retry if a namespace is full, even for a server-side subscription")
        func fullNamespaces() async throws {
            let personal = "\n[[namespace]]\nprefix = '#'\nanonymous_subscribe = true\ncluster_connections = 2"
            let options = ProcessCluster.Options(
                nodes: 1,
                mode: "standalone",
                sections: ClusterQuotaTests.quotas + personal
            )
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                func connect(_ user: String) throws -> PlainSocket {
                    let client = try PlainSocket.connect(cluster.nodes[0].gateway, "/connection/websocket?user=" + user)
                    client.send(#"{"id":1,"connect":{}}"#)
                    return client
                }
                var id = 1
                func subscribe(_ client: PlainSocket) async throws -> Int? {
                    id += 1
                    client.send(#"{"id":\#(id),"subscribe":{"channel":"acme:a"}}"#)
                    let reply = try await client.await { $0["id"] as? Int == id }
                    return (reply["error"] as? [String: Any])?["code"] as? Int
                }
                let (ann, bob) = (try connect("ann"), try connect("bob"))
                #expect(try await subscribe(ann) == nil)
                #expect(try await subscribe(bob) == 111)
                let cleo = try connect("cleo")
                #expect(try await eventually(within: 30) { cleo.closeCode == 3013 })
                ann.close()
                #expect(try await eventually(within: 30) { try await subscribe(bob) == nil })
            }
        }

        @Test("quotas count the clients of all nodes, are shown, and are freed when a client leaves or its node dies")
        func acrossNodes() async throws {
            try await ProcessCluster.run(.init(sections: ClusterQuotaTests.quotas)) { cluster in
                try await cluster.startAndAwaitReady()
                func connect(_ node: Int, _ query: String) throws -> PlainSocket {
                    try PlainSocket.connect(cluster.nodes[node].gateway, "/ws?" + query)
                }
                func awaitCount(_ kind: String, _ count: Int) async throws {
                    let isSeen = try await eventually(within: 60) {
                        let report = try QuotaReport(json: await cluster.admin(2).get("/quotas?user=ann").body)
                        return report.quotas.first { $0.kind == kind }?.used == count
                    }
                    try #require(isSeen, "\(kind): \(count)")
                }
                func ask(_ client: PlainSocket, _ type: String, _ room: String) async throws -> String {
                    let id = UUID().uuidString
                    client.send(#"{"type":"\#(type)","room":"\#(room)","id":"\#(id)"}"#)
                    return "\(try await client.await { $0["id"] as? String == id })"
                }
                let (first, second, bob) = (
                    try connect(0, "user=ann"), try connect(1, "user=ann"), try connect(2, "user=bob")
                )
                try await awaitCount("user_connections", 2)
                #expect(try second.status == 101 && connect(2, "user=ann").status == 429)

                for (type, room) in [("join", "acme:a"), ("join", "acme:b"), ("leave", "acme:a")] {
                    #expect(try await !ask(first, type, room).contains("error"))
                }
                try await awaitCount("namespace_connections", 1)
                #expect(try await ask(bob, "join", "acme:a").contains("namespace has too many connections"))
                _ = try await ask(first, "leave", "acme:b")
                try await awaitCount("namespace_connections", 0)
                #expect(try await !ask(bob, "join", "acme:a").contains("error"))

                for _ in 0..<20 { second.send(#"{"room":"acme:a","user":"u","content":"x"}"#) }
                _ = try await second.await { "\($0)".contains("namespace is used up") }

                _ = await cluster.kill(0)
                try await awaitCount("user_connections", 1)
                #expect(try connect(2, "user=ann").status == 101)
                let shown = "\(try await Executable.run(["quotas", "--config", cluster.configurationPath]))"
                #expect(shown.contains("namespace_connections") && shown.contains("clients of n1 are not counted"))
            }
        }

        @Test("vencejo quotas shows a user's limit, and the roles that override it")
        func userLimit() async throws {
            let sections = ClusterQuotaTests.quotas + "\n[[role]]\nname = 'staff'\ncluster_connections_per_user = 9"
            try await ProcessCluster.run(.init(nodes: 1, mode: "standalone", sections: sections)) { cluster in
                try await cluster.startAndAwaitReady()
                let shown = try await Executable.run(["quotas", "--user", "ann", "--config", cluster.configurationPath])
                let row = try #require(shown.lines.first { $0.hasPrefix("user_connections") })
                #expect(row.contains(" 2 (staff: 9)"))
            }
        }
    }
}
