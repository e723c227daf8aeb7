import Admin
import AdminClient
import ClusterConfiguration
import Foundation
import Glibc
import Primitives
import RESP
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// How a node handles and reports problems in its environment.
    @Suite(.timeLimit(.minutes(3))) struct TroubleTests {
        private func oneNode(_ sections: String = "") -> ProcessCluster.Options {
            var options = redisClients(sections: sections)
            options.nodes = 1
            options.partitions = 1
            return options
        }

        private func hasLogged(_ cluster: ProcessCluster, node: Int = 0, _ words: String...) async throws -> Bool {
            try await eventually(within: 60) {
                cluster.log(node).contains { line in words.allSatisfy { line.contains($0) } }
            }
        }

        /// Creates `ending.crt` and `ending.key`: an old certificate that expires tomorrow, before its CA.
        private func issueEnding(_ certificates: Certificates) throws {
            let settings = """
                [ca]
                default_ca = own
                [own]
                database = index
                new_certs_dir = .
                rand_serial = yes
                default_md = sha256
                policy = names
                [names]
                commonName = supplied
                """
            try settings.write(toFile: certificates.path("ca.cnf"), atomically: true, encoding: .utf8)
            try "".write(toFile: certificates.path("index"), atomically: true, encoding: .utf8)
            try certificates.issue("ending", "subjectAltName=DNS:one")
            try certificates.openssl(["req", "-new", "-key", "ending.key", "-subj", "/CN=ending", "-out", "ending.csr"])
            let command =
                "ca -batch -notext -config ca.cnf -cert ca.crt -keyfile ca.key -startdate 20200101000000Z -days 1 "
                + "-in ending.csr -out ending.crt"
            try certificates.openssl(command.components(separatedBy: " "))
        }

        @Test("rejected Redis clients are counted, and the log has one line for each reason")
        func redisClientsTurnedAway() async throws {
            try await ProcessCluster.run(oneNode("[resp]\nmax_clients = 1")) { cluster in
                try await cluster.startAndAwaitReady()
                let client = try await RedisSocket.connect(cluster.nodes[0].resp)
                for _ in 1...3 { try await client.call("AUTH", "ann", "guess") }
                _ = try? await RedisSocket.connect(cluster.nodes[0].resp)
                #expect(try await hasLogged(cluster, "a Redis client was turned away", "resp.max_clients = 1"))
                #expect(cluster.log(0).count { $0.contains("127.0.0.1") && $0.contains("no such user") } == 1)
                let metrics = try await cluster.admin(0).get("/metrics").text
                let isCounted = metrics.contains(#"resp_clients_refused_total{node="n1",reason="credentials"} 3"#)
                #expect(isCounted)
            }
        }

        @Test("status does not wait for an admin port that never answers, if another node forwards the request")
        func filteredAdminPort() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 2
            options.partitions = 1
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                #expect(try await eventually(within: 60) { try await cluster.status(0).featureLevel ?? 1 >= 2 })
                let filtered = try RawSocket(listeningOn: freePort())
                var nodes = cluster.nodes
                nodes[1].admin = filtered.localPort
                let file = try ClusterConfiguration.load(text: cluster.toml(nodes: nodes), path: "", environment: [:])
                let start = ContinuousClock.now
                let answers = await ClusterSurvey.ask(file, timeout: .seconds(60))
                #expect(answers.map(\.report?.node) == ["n1", "n2"])
                #expect(start.duration(to: .now) < .seconds(30))
                withExtendedLifetime(filtered) {}
            }
        }

        @Test("joining through a mesh port reports the silent address and the port to use instead")
        func joinAtMeshPort() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 2
            options.founders = 1
            options.partitions = 1
            try await ProcessCluster.run(options) { cluster in
                let (path, seed) = (cluster.directory + "/n2.toml", "127.0.0.1:\(cluster.nodes[0].mesh)")
                try cluster.toml(nodes: [cluster.nodes[1]]).write(toFile: path, atomically: true, encoding: .utf8)
                try cluster.start(1, arguments: ["serve", "--config", path, "--join", seed])
                #expect(try await hasLogged(cluster, node: 1, "\(seed): no answer", "gossip_port"))
            }
        }

        @Test("signing keys are loaded from a URL whose response starts with a byte order mark")
        func byteOrderMark() async throws {
            let issuer = try RawSocket(listeningOn: freePort())
            let keys = "\u{FEFF}" + #"{"keys":[{"kty":"oct","kid":"one","k":"YSBzZWNyZXQgZm9yIHRlc3Rz"}]}"#
            Thread.detachNewThread {
                guard let client = issuer.accept(), client.receive()?.isEmpty == false else { return }
                client.send("HTTP/1.1 200 OK\r\nContent-Length: \(keys.utf8.count)\r\n\r\n\(keys)")
            }
            let auth = "[auth]\ntoken_issuer = 'shop'\ntoken_keys = 'http://127.0.0.1:\(issuer.localPort)/'"
            try await ProcessCluster.run(oneNode(auth)) { cluster in
                try await cluster.startAndAwaitReady()
                #expect(try await hasLogged(cluster, "token signing keys"))
                #expect(cluster.log(0).first { $0.contains("token signing keys") }?.contains("reloaded") == true)
            }
        }

        @Test(
            "config check and status warn of a mesh certificate that expires soon",
            .enabled(if: Certificates.canBeMade, "needs openssl")
        )
        func endingCertificate() async throws {
            let certificates = try Certificates()
            try issueEnding(certificates)
            let mesh = """
                [mesh]
                tls_ca = "\(certificates.path("ca.crt"))"
                tls_certificate = "\(certificates.path("ending.crt"))"
                tls_key = "\(certificates.path("ending.key"))"
                """
            try await ProcessCluster.run(oneNode(mesh)) { cluster in
                try await cluster.startAndAwaitReady()
                for command in [["config", "check"], ["status"]] {
                    let lines = try await Executable.run(command + ["--config", cluster.configurationPath]).lines
                    #expect(lines.contains { $0.contains("(mesh.tls_certificate)") && $0.contains("expires in") })
                }
            }
        }

        @Test(
            "in Redis mode, a node warns of a Redis that evicts rooms, and of a certificate that expires soon",
            .enabled(if: RedisProcess.isInstalled && Certificates.canBeMade, "needs redis-server and openssl")
        )
        func warningsInRedisMode() async throws {
            let certificates = try Certificates()
            try issueEnding(certificates)
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "redis"
            options.redisArguments = ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]
            options.sections = """
                [tls]
                certificates = ["\(certificates.path("ending.crt"))"]
                keys = ["\(certificates.path("ending.key"))"]
                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                #expect(try await cluster.status(0).warnings.contains { $0.contains("(tls.certificates) expires in") })
                _ = try await cluster.client(0).publish("kept:here", Array("1".utf8))
                #expect(try await hasLogged(cluster, "Redis deletes rooms", "allkeys-lru"))
            }
        }

        @Test(
            "while Redis hangs, health and status answer long before a client would time out, and the node stays ready",
            .enabled(if: RedisProcess.isInstalled, "needs redis-server")
        )
        func hangingRedis() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "redis"
            options.redisKeys = "socket_timeout = \"60s\""
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let redis = try await RedisSocket.connect(try #require(cluster.redis).port)
                #expect(try await redis.call("CLIENT", "PAUSE", "120000", "ALL").text == "OK")
                let admin = cluster.admin(0)
                async let health = admin.get("/health/redis", timeout: .seconds(15))
                async let status = admin.get("/status", timeout: .seconds(15))
                let answers = try await (health: health, status: status)
                #expect(answers.health.text.contains("unhealthy") && answers.status.status == 200)
                #expect(await admin.unreadiness() == nil)
            }
        }

        @Test func `the status names a CLIENT PAUSE for as long as it lasts`() async throws {
            try await ProcessCluster.run(oneNode()) { cluster in
                try await cluster.startAndAwaitReady()
                let redis = try await RedisSocket.connect(cluster.nodes[0].resp)
                func pauses() async throws -> [String] {
                    (try await cluster.status(0).causes ?? []).map(\.text).filter { $0.contains("CLIENT PAUSE") }
                }
                #expect(try await redis.call("CLIENT", "PAUSE", "0", "ALL").text == "OK")
                #expect(try await pauses() == [])
                #expect(try await redis.call("CLIENT", "PAUSE", "600000", "WRITE").text == "OK")
                #expect(try await pauses().map { $0.contains("writes") && $0.contains("CLIENT UNPAUSE") } == [true])
                #expect(try await redis.call("CLIENT", "UNPAUSE").text == "OK")
                #expect(try await pauses() == [])
            }
        }

        @Test(
            "under ulimit -v, a node refuses writes before its memory is full, and starts again with all its keys",
            .disabled(
                if: ProcessInfo.processInfo.environment["VENCEJO_SANITIZED"] != nil,
                "it needs the whole address space"
            )
        )
        func addressLimit() async throws {
            var options = oneNode()
            options.mode = "standalone"
            try await ProcessCluster.run(options) { cluster in
                // How much a node needs without keys depends on the build.
                let pid = try cluster.start(0).pid
                try await cluster.awaitReady()
                let figures = try String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8)
                let line = figures.components(separatedBy: "\n").first { $0.hasPrefix("VmSize:") } ?? ""
                let size = try #require(Int(line.filter(\.isNumber)))
                func restart() async throws -> RedisSocket {
                    await cluster.kill(0)
                    let script =
                        "ulimit -v \(size + (300 << 10)) && exec \"$0\" serve --stop-with-input --config \"$1\""
                    let arguments = ["-c", script, try Executable.vencejo(), cluster.configurationPath]
                    try cluster.start(0, arguments: arguments, program: "/bin/sh")
                    try await cluster.awaitReady()
                    return try await RedisSocket.connect(cluster.nodes[0].resp)
                }
                let client = try await restart()
                var replies: [RESPValue] = []
                while replies.count < 400, replies.last?.errorText == nil {
                    let keys = replies.count..<replies.count + 4
                    replies += try await client.pipeline(keys.map { ["SETRANGE", "\($0)", "999999", "x"] })
                }
                #expect(replies.last?.errorText?.hasPrefix("OOM") == true)
                let stored = replies.count { $0.errorText == nil }
                #expect(stored > 20)
                #expect(try await restart().call("DBSIZE") == .integer(Int64(stored)))
            }
        }
    }
}
