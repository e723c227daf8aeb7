import AdminClient
import ClusterConfiguration
import Foundation
import Glibc
import RESP
import TestKit
import Testing

@testable import Import
@testable import vencejo

extension RealProcesses {
    /// `[tls]`: third-party clients connect to a node over TLS.
    @Suite(.enabled(if: Certificates.canBeMade, "needs openssl")) struct ClientTLSTests {
        private func options(_ certificates: Certificates, _ keys: String = "") -> ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.hasRedisClients = true
            options.sections = """
                [tls]
                certificates = ["\(certificates.path("server.crt"))", "\(certificates.path("other.crt"))"]
                keys = ["\(certificates.path("server.key"))", "\(certificates.path("other.key"))"]
                \(keys)
                """
            return options
        }

        /// Returns the name in the certificate served to a client that requests `host`.
        private func subject(_ port: Int, host: String) async throws -> String {
            let result = try await Executable.run(
                "/bin/sh",
                ["-c", "openssl s_client -connect 127.0.0.1:\(port) -servername \(host) </dev/null 2>/dev/null"]
            )
            return result.lines.first { $0.contains("subject=") } ?? "\(result.lines)"
        }

        @Test(
            "curl, redis-cli and an SDK use TLS on the same ports as plaintext clients",
            .enabled(if: installed("curl") != nil && installed("redis-cli") != nil, "needs curl and redis-cli"),
            .timeLimit(.minutes(3))
        )
        func clients() async throws {
            let certificates = try Certificates()
            try certificates.issue("other", "subjectAltName=DNS:other.example")
            try await ProcessCluster.run(options(certificates)) { cluster in
                try await cluster.startAndAwaitReady()
                let node = cluster.nodes[0]
                let caFile = certificates.path("ca.crt")
                func publish(_ scheme: String, _ data: String) async throws -> String {
                    let address = "\(scheme)://127.0.0.1:\(node.gateway)/api/publish"
                    let body = #"{"channel":"news","data":\#(data)}"#
                    let arguments = ["-sS", "--cacert", caFile, address, "-d", body]
                    return try await Executable.run("/usr/bin/curl", arguments).lines.joined()
                }
                #expect(try await publish("https", "1").contains("\"offset\":1"))
                #expect(try await publish("http", "2").contains("\"offset\":2"))

                func redis(_ arguments: [String]) async throws -> String {
                    let port = ["-p", String(node.resp)]
                    return try await Executable.run("/usr/bin/redis-cli", port + arguments).lines.joined(separator: " ")
                }
                let tls = ["--tls", "--cacert", caFile]
                let large = String(repeating: "0123456789", count: 12_000)
                #expect(try await redis(tls + ["SET", "key", large]) == "OK")
                for options in [tls, []] {
                    let command = (["redis-cli", "-p", String(node.resp)] + options + ["GET", "key"]).joined(
                        separator: " "
                    )
                    let count = try await Executable.run("/bin/sh", ["-c", "\(command) | wc -c"]).lines
                    #expect(count.first?.contains("120001") == true, "\(count)")
                }

                // Most of this input is buffered while the node executes earlier commands.
                let pipeline = """
                    import socket, ssl
                    context = ssl.create_default_context(cafile="\(caFile)")
                    raw = socket.create_connection(("127.0.0.1", \(node.resp)), 20)
                    client = context.wrap_socket(raw, server_hostname="127.0.0.1")
                    value = b"x" * 1000
                    client.sendall(b"".join(b"SET p%d %s\\r\\n" % (n, value) for n in range(5000)))
                    answers = b""
                    while len(answers) < 5 * 5000: answers += client.recv(65536)
                    client.unwrap()  # Waits for the node's close_notify.
                    print(answers == b"+OK\\r\\n" * 5000)
                    """
                #expect(try await Executable.run("/usr/bin/python3", ["-c", pipeline]).lines == ["True"])

                guard Python.has("centrifuge") else { return }
                let address = "wss://127.0.0.1:\(node.gateway)/connection/websocket"
                let environment = ["SSL_CERT_FILE": caFile]
                try await Python.with("centrifuge_recover.py", [address, "news"], environment: environment) {
                    _,
                    lines in
                    #expect(try await eventually(within: 30) { lines.all.contains { $0.contains("subscribed") } })
                    _ = try await publish("https", "\"\(String(repeating: "x", count: 40_000))\"")
                    let isHeard = try await eventually(within: 20) { lines.all.contains { $0.contains("xxxxxxxx") } }
                    #expect(isHeard, "\(lines.all)")
                }
                let metrics = try await cluster.admin(0).get("/metrics").text
                #expect(metrics.contains("tls_certificate_seconds_left{node=\"n1\"} 1"), "two days")
            }
        }

        @Test(
            "clients get the certificate for their host, and a renewed one without a restart",
            .timeLimit(.minutes(3))
        )
        func renewal() async throws {
            let certificates = try Certificates()
            try certificates.issue("other", "subjectAltName=DNS:other.example")
            try await ProcessCluster.run(options(certificates)) { cluster in
                try await cluster.startAndAwaitReady()
                for port in [cluster.nodes[0].gateway, cluster.nodes[0].resp] {
                    #expect(try await subject(port, host: "other.example").contains("other"))
                    #expect(try await subject(port, host: "unknown.example").contains("server"))
                }
                try certificates.issue("third", "subjectAltName=DNS:other.example")
                func renew(_ kind: String) throws {
                    let renewed = URL(fileURLWithPath: certificates.path("third.\(kind)"))
                    try Data(contentsOf: renewed)
                        .write(to: URL(fileURLWithPath: certificates.path("other.\(kind)")), options: .atomic)
                }
                try renew("crt")
                let isRefused = try await eventually(within: 30) {
                    cluster.log(0).contains { $0.contains("keeping the previous certificates for clients") }
                }
                #expect(isRefused, "\(cluster.log(0).suffix(3))")
                #expect(try await subject(cluster.nodes[0].gateway, host: "other.example").contains("other"))
                try renew("key")
                let isRenewed = try await eventually(within: 30) {
                    try await subject(cluster.nodes[0].gateway, host: "other.example").contains("third")
                }
                #expect(isRenewed, "\(cluster.log(0).suffix(3))")
            }
        }

        @Test("an import reaches nodes over TLS, automatically where they require it", .timeLimit(.minutes(3)))
        func imports() async throws {
            let certificates = try Certificates()
            try certificates.issue("other", "subjectAltName=DNS:other.example")
            try await ProcessCluster.run(options(certificates)) { cluster in
                try await cluster.startAndAwaitReady()
                let path = cluster.configurationPath + ".aof"
                // Larger than one TLS record.
                let value = String(repeating: "x", count: 100_000)
                let commands = (1...50).map { "*3\r\n$3\r\nSET\r\n$2\r\nk\($0 % 10)\r\n$100000\r\n\(value)\r\n" }
                try commands.joined().write(toFile: path, atomically: true, encoding: .utf8)
                let port = cluster.nodes[0].resp
                let to = "rediss://127.0.0.1:\(port)"
                func run(_ to: String, _ environment: [String: String] = [:]) async throws -> (
                    isDone: Bool, last: String
                ) {
                    let arguments = ["import", path, "--to", to, "--config", cluster.configurationPath]
                    let result = try await Executable.run(arguments, environment: environment)
                    return (result.exit == .code(0), result.lines.last ?? "")
                }
                let refused = try await run(to)
                #expect(!refused.isDone && refused.last.contains("certificate of the peer"), "\(refused)")
                let done = try await run(to, ["SSL_CERT_FILE": certificates.path("ca.crt")])
                #expect(done.isDone, "\(done)")
                let node = try await RedisSocket.connect(port)
                #expect(try await node.call("DBSIZE") == .integer(10))
                #expect(try await node.call("GET", "k1").text == value)
                try await node.call("FLUSHALL")
                let named = try await run("\(to)?ssl_ca_certs=\(certificates.path("ca.crt"))")
                #expect(named.isDone, "\(named)")
            }
        }

        @Test("commands use TLS for nodes on other machines that require it")
        func requiredTLS() throws {
            func endpoint(_ host: String, required: Bool) throws -> RedisEndpoint? {
                let text = """
                    cluster.secret = "0123456789abcdef"
                    resp.password = "0123456789abcdef"
                    tls = { certificates = ["a.crt"], keys = ["a.key"], required = \(required) }
                    node = [{ id = "a", data_dir = "d", host = "\(host)" }]
                    """
                let configuration = try ClusterConfiguration.load(
                    text: text,
                    path: "c",
                    environment: [:],
                    for: .command
                )
                return RedisEndpoint.all(of: configuration).first
            }
            #expect(try endpoint("192.0.2.1", required: true)?.tls == RedisEndpoint.TLSFiles())
            #expect(try endpoint("192.0.2.1", required: false)?.tls == nil)
            #expect(try endpoint("127.0.0.1", required: true)?.tls == nil)
        }

        @Test("a Redis client over the limit is closed without a plaintext error, since it may expect TLS")
        func surplus() async throws {
            let certificates = try Certificates()
            try certificates.issue("other", "subjectAltName=DNS:other.example")
            try await ProcessCluster.run(options(certificates, "[resp]\nmax_clients = 1")) { cluster in
                try await cluster.startAndAwaitReady()
                let first = try await RedisSocket.connect(cluster.nodes[0].resp)
                #expect(try await first.call("PING") == .simple("PONG"))
                #expect(try RawSocket(port: cluster.nodes[0].resp, readTimeout: 20).receive() == [])
            }
        }

        @Test(
            "a client without a certificate from client_ca is refused, unless certificates are optional",
            .timeLimit(.minutes(3)),
            arguments: ["required", "optional"]
        )
        func clientCertificates(need: String) async throws {
            let certificates = try Certificates()
            try certificates.issue("other", "subjectAltName=DNS:other.example")
            let caFile = certificates.path("ca.crt")
            try await ProcessCluster.run(
                options(certificates, "client_ca = \"\(caFile)\"\nclient_certificates = \"\(need)\"")
            ) { cluster in
                try await cluster.startAndAwaitReady()
                let base = ["-p", String(cluster.nodes[0].resp), "--tls", "--cacert", caFile]
                let own = ["--cert", certificates.path("client.crt"), "--key", certificates.path("client.key")]
                #expect(try await Executable.run("/usr/bin/redis-cli", base + own + ["PING"]).lines == ["PONG"])
                let withoutOne = try await Executable.run("/usr/bin/redis-cli", base + ["PING"]).lines
                #expect((withoutOne == ["PONG"]) == (need == "optional"))
            }
        }
    }
}
