import Primitives
import RESP
import RedisAdapter
import RedisBackplane
import SystemOpenSSL
import TestKit
import Testing

/// The adapter against a redis-server that requires mTLS.
@Suite(
    .ownThread,
    .enabled(if: RedisProcess.isInstalled && Certificates.canBeMade, "needs redis-server and openssl")
)
struct TLSTests {
    /// A server with a plain port for the test and a TLS port for the adapter.
    private func withServer(
        _ arguments: [String] = [],
        holder: String = "server",
        _ body: (RedisProcess, Int, Certificates) async throws -> Void
    ) async throws {
        let certificates = try Certificates()
        let port = freePort()
        let server = try RedisProcess(
            port: freePort(),
            [
                "--tls-port", String(port), "--tls-cert-file", certificates.path("\(holder).crt"), "--tls-key-file",
                certificates.path("\(holder).key"), "--tls-ca-cert-file", certificates.path("ca.crt"),
                "--tls-auth-clients", "yes",
            ] + arguments
        )
        try server.start()
        do {
            try await body(server, port, certificates)
        } catch {
            server.stop()
            throw error
        }
        server.stop()
    }

    @Test("TLS with a client certificate, a password and an ACL user: rooms and large values")
    func encrypted() async throws {
        try await withServer(["--requirepass", "open-sesame"]) { _, port, certificates in
            let context = try certificates.context()
            try await AdapterScene.run(port: port) {
                $0.tls = context
                $0.password = "open-sesame"
            } _: { scene in
                try await scene.awaitUp()
                let large = String(repeating: "x", count: 3 << 20)
                let set = await scene.request([
                    RESPCommand("ACL", "SETUSER", "vencejo", "on", ">hunter2", "~*", "&*", "+@all"),
                    RESPCommand("SET", "chat_system:large", RESPArgument(large)),
                    RESPCommand("GET", "chat_system:large"),
                ])
                #expect(try set.get().last?.bytes?.count == large.utf8.count)
            }
            try await AdapterScene.run(port: port) {
                $0.tls = context
                $0.user = "vencejo"
                $0.password = "hunter2"
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("r"), publish("r", 1), register("best:b"))
                #expect(try await eventually { scene.outcomes == ["1 at 1"] && scene.payloads == ["1"] })
                for number in 0..<500 { try await scene.notify(announce("best:b", "[\(number)]")) }
                let wanted = ["1"] + (0..<500).map { "[\($0)]" }
                #expect(try await eventually { scene.payloads.count >= wanted.count })
                #expect(scene.payloads == wanted)
            }
        }
    }

    @Test(
        "a failed TLS verification prevents all commands, and the reason is reported",
        arguments: ["no certificate", "another authority", "another name", "no TLS"]
    )
    func refused(_ fault: String) async throws {
        try await withServer { server, port, certificates in
            let strangers = try Certificates()
            let context: TLSContext? =
                switch fault {
                case "no certificate": try TLSContext(authorities: certificates.path("ca.crt"))
                case "another authority": try strangers.context()
                case "no TLS": nil
                default: try certificates.context()
                }
            try await AdapterScene.run(port: port) {
                if fault == "another name" { $0.server.host = "localhost" }
                $0.tls = context
                $0.retryAttempts = 0
                // Where the reason matters, a timeout must not come first.
                let seconds: UInt64 = fault.hasPrefix("another") ? 60 : 2
                $0.connectTimeout = .seconds(seconds)
                $0.socketTimeout = .seconds(seconds)
            } _: { scene in
                #expect(try await eventually { try await scene.status.isFallback })
                let reason = try await scene.status.reason
                switch fault {
                case "another authority": #expect(reason.contains("certificate"), "\(reason)")
                case "another name": #expect(reason.contains("hostname mismatch"), "\(reason)")
                default: break
                }
            }
            // No connection got as far as sending a command.
            let clients = try server.command(["INFO", "commandstats"])
            #expect(!clients.contains("cmdstat_hello"), "\(clients)")
        }
    }

    @Test("a server that is reached by its address may have a certificate for a name", arguments: ["node", "other"])
    func certificateForName(_ alias: String) async throws {
        // This certificate is for the name `node` only.
        try await withServer(holder: "client") { _, port, certificates in
            let context = try certificates.context()
            try await AdapterScene.run(port: port) {
                $0.tls = context
                $0.tlsAlias = alias
                $0.retryAttempts = 0
            } _: { scene in
                guard alias == "other" else { return try await scene.awaitUp() }
                #expect(try await eventually { try await scene.status.isFallback })
                let reason = try await scene.status.reason
                #expect(reason.contains("IP address mismatch (set redis.tls_server_name"), "\(reason)")
            }
        }
    }

    @Test("a file that cannot be read is named when the node starts")
    func files() throws {
        let certificates = try Certificates()
        #expect(throws: OpenSSLError.self) { try TLSContext(authorities: "/nowhere/ca.pem") }
        do {
            _ = try TLSContext(certificate: certificates.path("client.crt"), key: certificates.path("ca.crt"))
            Issue.record("a certificate was taken for a key")
        } catch {
            #expect(error.description.contains("ca.crt"), "\(error)")
        }
        // The key of another certificate.
        #expect(throws: OpenSSLError.self) {
            try TLSContext(certificate: certificates.path("client.crt"), key: certificates.path("server.key"))
        }
    }
}

extension Certificates {
    func context() throws -> TLSContext {
        try TLSContext(authorities: path("ca.crt"), certificate: path("client.crt"), key: path("client.key"))
    }
}
