import Admin
import AdminClient
import Foundation
import Primitives
import RESP
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct AuditTrailTests {
        private struct Line: Decodable {
            var what: String
            var user: String?
            var via: String?
            var refused: String?
            var count: Int?
        }

        private func run(_ sections: String, _ body: (ProcessCluster) async throws -> Void) async throws {
            let options = ProcessCluster.Options(
                nodes: 1,
                mode: "standalone",
                sections: sections,
                hasRedisClients: true
            )
            try await ProcessCluster.run(options) { cluster in
                try cluster.start(0, environment: ["VENCEJO_ADMIN_AUDIT_LOG": cluster.directory + "/audit"])
                try await cluster.awaitReady()
                try await body(cluster)
            }
        }

        private func lines(_ cluster: ProcessCluster, _ suffix: String = "") throws -> [Line] {
            let path = cluster.directory + "/audit" + suffix
            _ = try AuditLog.check([path])
            return try Data(contentsOf: URL(filePath: path)).split(separator: 10).map {
                try JSONDecoder().decode(Line.self, from: $0)
            }
        }

        private func awaitLog(_ cluster: ProcessCluster, _ text: String, count: Int = 1) async throws {
            #expect(try await eventually(within: 60) { cluster.log(0).count { $0.contains(text) } == count }, "\(text)")
        }

        @Test("each flush, administrative command, reload and use of an audited key is recorded once, without values")
        func commands() async throws {
            try await run("[admin]\naudit_keys = ['card:']") { cluster in
                #expect(try await eventually(within: 60) { try await cluster.status(0).featureLevel ?? 0 >= 4 })
                let client = try await RedisSocket.connect(cluster.nodes[0].resp)
                #expect(try await eventually(within: 60) { try await client.call("EVAL", "return 1", "0").number == 1 })
                let commands = [
                    "SET card:1 secret", "MGET other card:2", "FLUSHALL", "FLUSHALL", "MULTI", "FLUSHDB", "DISCARD",
                    "MULTI", "SWAPDB 0 1", "DEL card:3", "EXEC", "CONFIG GET timeout", "CONFIG SET timeout 77",
                    "EVAL redis.call('flushall');return(7) 0",
                ]
                let replies = try await client.pipeline(commands.map { $0.components(separatedBy: " ") })
                #expect(replies.last?.number == 7)
                try await awaitLog(cluster, "FLUSHALL removes keys", count: 3)
                cluster.child(0)?.signal(SIGHUP)
                try await awaitLog(cluster, "its certificates were reloaded")
                client.close()
                _ = await cluster.stop(0)
                let all = try lines(cluster)
                #expect(
                    all.filter { $0.via == "redis" }.map(\.what) == [
                        "FLUSHALL", "FLUSHALL", "SWAPDB 0 1", "CONFIG SET timeout",
                    ]
                )
                #expect(all.filter { $0.via == "script" }.map(\.user) == ["default"])
                #expect(all.count { $0.what.hasPrefix("a script has run FLUSHALL") } == 1)
                #expect(all.last?.what.hasPrefix("reload") == true)
                #expect(try lines(cluster, ".keys").map(\.what) == ["SET card:1", "MGET card:2", "DEL card:3"])
            }
        }

        @Test("denials, exceeded rate limits and unanswered pings are recorded, from every kind of client")
        func denials() async throws {
            let sections = """
                [admin]
                password = "that-of-the-operators"
                [limits]
                upgrades_per_address = 1
                publishes_per_address = 1
                [heartbeat.hasty]
                ping_interval = "1s"
                ping_timeout = "1s"
                [[namespace]]
                prefix = "closed:"
                heartbeat = "hasty"
                anonymous_subscribe = true
                anonymous_publish = false
                """
            try await run(sections) { cluster in
                let port = cluster.nodes[0].gateway
                let silent = try PlainSocket.connect(port, "/ws?room=closed:a", receiveBuffer: 4096)
                let clients = try (0..<10).map { _ in
                    try PlainSocket.connect(port, "/ws", headers: [("X-Forwarded-For", "192.0.2.1")])
                }
                for room in ["closed:a", "best:a"] {
                    for _ in 0..<20 { clients[0].send(#"{"room":"\#(room)","user":"u","content":"x"}"#) }
                }
                _ = try await clients[0].await { "\($0)".contains("too many publications from this address") }
                let redis = try await RedisSocket.connect(cluster.nodes[0].resp)
                _ = try await redis.call("AUTH", "nobody", "wrong")
                _ = try await cluster.admin(0).get("/clients")
                try await awaitLog(cluster, "no pong")
                for client in [silent, clients[0]] { client.close() }
                redis.close()
                _ = await cluster.stop(0)
                let all = try lines(cluster, ".denials")
                func count(_ reason: String, via: String? = nil) -> Int {
                    all.filter { $0.refused == reason && $0.via == via }.reduce(0) { $0 + ($1.count ?? 1) }
                }
                #expect(count("anonymousPublish") == 20 && count("addressRate") > 0 && count("slow") == 1)
                #expect(count("limit") > 0 && count("limit") == clients.count { $0.status == 429 })
                #expect(count("credentials", via: "redis") == 1)
                #expect(all.count { $0.via == "admin" && $0.what == "127.0.0.1: /clients" } == 1)
                #expect(try lines(cluster).isEmpty)
            }
        }
    }
}
