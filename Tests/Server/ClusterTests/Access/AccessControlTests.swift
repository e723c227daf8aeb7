import Admin
import AdminClient
import ClusterConfiguration
import Foundation
import Primitives
import SystemOpenSSL
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    @Suite(.timeLimit(.minutes(3))) struct AccessControlTests {
        private static let secret = "0123456789abcdef"

        private func options(nodes: Int, _ sections: String = "") -> ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.nodes = nodes
            options.hasRedisClients = true
            options.sections = "[auth]\ntoken_secret = '\(Self.secret)'\n" + sections
            return options
        }

        private func token(_ claims: String) throws -> String {
            func encoded(_ bytes: some Sequence<UInt8>) -> String {
                String(decoding: Base64.url.encode(Array(bytes)), as: UTF8.self)
            }
            let signed = encoded(#"{"alg":"HS256"}"#.utf8) + "." + encoded(claims.utf8)
            let signature = try Digest.hmacSHA256(key: Array(Self.secret.utf8), message: Array(signed.utf8))
            return signed + "." + encoded(signature)
        }

        @Test("vencejo explain agrees with the node's decision for the same token")
        func explain() async throws {
            let sections = """
                default_access = "deny"
                [[namespace]]
                prefix = "acme:"
                publish_roles = ["acme"]
                [[namespace]]
                prefix = "acme:board"
                """
            try await ProcessCluster.run(options(nodes: 1, sections)) { cluster in
                try await cluster.startAndAwaitReady()
                let ann = try token(#"{"sub":"ann","roles":["acme"],"caps":[{"channels":["$a"],"allow":["pub"]}]}"#)
                let client = try await cluster.client(0) { $0.token = ann }
                for (room, isAllowed) in [("acme:1", true), ("acme:board", false), ("$a", true), ("$b", false)] {
                    let isPublished = (try? await client.publish(room, Array("1".utf8))) != nil
                    let said = try await Executable.run([
                        "explain", "publish", room, "--token", ann, "--json", "--config", cluster.configurationPath,
                    ])
                    #expect(isPublished == isAllowed && said.exit == .code(isAllowed ? 0 : 1), "\(room)")
                    #expect(said.lines.first?.hasPrefix(#"{"allowed":\#(isAllowed),"#) == true, "\(said.lines)")
                }
                await client.close()
                let flushed = try await RedisSocket.connect(cluster.nodes[0].resp).call("FLUSHALL")
                #expect("\(flushed)".contains("NOPERM"))
            }
        }

        @Test("all nodes refuse a revoked token issued by a fast clock, and accept a later one")
        func postdatedToken() async throws {
            try await ProcessCluster.run(options(nodes: 2)) { cluster in
                try await cluster.startAndAwaitReady()
                let issued = Int(Date().timeIntervalSince1970) + 600
                func connect(_ node: Int, _ issued: Int) async throws -> VencejoClient {
                    let lena = try token(#"{"sub":"lena","iat":\#(issued)}"#)
                    return try await cluster.client(node, alone: true) { ($0.token, $0.reconnects) = (lena, false) }
                }
                let first = try await connect(1, issued)
                let revoked = try await Executable.run(["revoke", "lena", "--config", cluster.configurationPath])
                #expect(revoked.exit == .code(0), "\(revoked.lines)")
                let isRefused = try await eventually(within: 20) {
                    guard let again = try? await connect(0, issued) else { return true }
                    await again.close()
                    return false
                }
                #expect(isRefused)
                await #expect(throws: ClientFailure.self) { try await first.publish("a", Array("1".utf8)) }
                await first.close()
                try await connect(0, issued + 1).close()
            }
        }

        @Test("without the password, /health/cluster has the usual shape but no names of rooms or keys")
        func publicStatus() async throws {
            var options = options(nodes: 1, "[admin]\npassword = '\(Self.secret)'")
            // The event names only rooms that were sampled by then, so it must take many publishes to cause it.
            options.clusterKeys += "\nhot_rate = 50\nhot_share = 0.3\nhot_after = '1s'"
            try await ProcessCluster.run(options) { cluster in
                try cluster.start(0)
                let admin = AdminClient(host: "127.0.0.1", port: cluster.nodes[0].admin, password: Secret(Self.secret))
                try #require(try await eventually(within: 60) { await admin.unreadiness() == nil })
                let redis = try await RedisSocket.connect(cluster.nodes[0].resp)
                let isNamed = try await eventually(within: 60) {
                    for _ in 0..<10 {
                        _ = try await redis.pipeline(
                            Array(repeating: ["PUBLISH", "best:private-room", "1"], count: 100)
                        )
                        for _ in 0..<5 { try await redis.call("INCR", "private-key") }
                    }
                    let text = try await admin.get("/health/cluster").text
                    return ["private-key", "private-room", "busiest in it"].allSatisfy { text.contains($0) }
                }
                try #require(isNamed)
                for path in ["/health/cluster?a", "/nodes/n1/health/cluster"] {
                    let answer = try await cluster.admin(0).get(path)
                    #expect(!answer.text.contains("private-"))
                    #expect(try StatusReport(json: answer.body).advice == nil)
                    #expect(try StatusReport(json: answer.body).health?.healthy == true)
                }
            }
        }

        @Test(
            "a public listener refuses plaintext with tls.required, and Redis clients without a password",
            .enabled(if: Namespaces.areMissing == nil, "\(Namespaces.areMissing ?? "")"),
            .enabled(
                if: Certificates.canBeMade && installed("curl") != nil && installed("redis-cli") != nil,
                "needs openssl, curl and redis-cli"
            )
        )
        func publicListeners() async throws {
            let certificates = try Certificates()
            try """
            cluster = { mode = "standalone", partitions = 1, threads = 1 }
            log = { wal_file_size = "4MiB", min_free_disk = 0 }
            tls = { certificates = ["server.crt"], keys = ["server.key"], required = true }
            node = [{ id = "a", data_dir = "data", host = "192.0.2.1", resp_port = 0, cluster_port = 7079 }]
            """.write(toFile: certificates.path("cluster.toml"), atomically: true, encoding: .utf8)
            // The address exists in this namespace only, whose processes exit with the shell.
            let script = """
                cd "$1" && ip link set lo up && ip address add 192.0.2.1/32 dev lo || exit
                "$0" serve --node a &
                until curl --noproxy '*' -fs 127.0.0.1:9000/health/ready; do sleep 0.1; done
                curl --noproxy '*' -s http://192.0.2.1:8000/ws
                redis-cli -h 192.0.2.1 -p 7079 SET a 1
                redis-cli -h 192.0.2.1 -p 7079 --tls --insecure SET a 1
                """
            let isolated = ["--net", "--pid", "--mount-proc", "--kill-child", "/bin/sh", "-c", script]
            let arguments = isolated + [try Executable.vencejo(), certificates.path("")]
            let output = try await Executable.run("/usr/bin/unshare", arguments).lines.joined(separator: "\n")
            for text in ["resp.password is empty", "This port needs TLS", "ERR this port needs TLS", "NOAUTH"] {
                #expect(output.contains(text), "\(output)")
            }
        }
    }
}
