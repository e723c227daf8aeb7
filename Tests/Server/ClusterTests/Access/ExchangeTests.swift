import Foundation
import Glibc
import RESP
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(
        .enabled(if: Certificates.canBeMade && Python.has("jwt, redis, websockets"), "needs openssl and Python clients")
    )
    struct ExchangeTests {
        private struct Outcome: Decodable {
            var ended: [String]
            /// The minimum over all clients.
            var heard: Int
            var written: Int
        }

        /// Writes a JWK set with these secrets, as an operator's editor does.
        private func write(_ secrets: [String: String], to path: String) throws {
            let rows = secrets.map { name, secret in
                let encoded = Data(secret.utf8).base64EncodedString().replacing("=", with: "")
                return #"{"kty":"oct","alg":"HS256","kid":"\#(name)","k":"\#(encoded)"}"#
            }
            let text = "{\"keys\":[\(rows.joined(separator: ","))]}"
            try text.write(toFile: path, atomically: true, encoding: .utf8)
        }

        @Test(
            "certificates, signing keys and passwords are rotated under load without dropping a connection",
            .timeLimit(.minutes(4))
        )
        func exchange() async throws {
            let certificates = try Certificates()
            let keys = certificates.path("keys.json")
            let secrets = ["old": "the old secret of tokens", "new": "the new secret of tokens"]
            try write(["old": secrets["old"]!], to: keys)
            var options = redisClients()
            options.sections = """
                [auth]
                token_keys = "\(keys)"
                [tls]
                certificates = ["\(certificates.path("server.crt"))"]
                keys = ["\(certificates.path("server.key"))"]
                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let node = cluster.nodes[0]
                func token(_ name: String) async throws -> String {
                    let program =
                        "import jwt, sys; _, name, key = sys.argv; "
                        + "print(jwt.encode({'sub': 'ann'}, key, 'HS256', {'kid': name}))"
                    let made = try await Executable.run(Python.executable, ["-c", program, name, secrets[name]!])
                    return try #require(made.lines.last)
                }
                func isAccepted(_ token: String) throws -> Bool {
                    let socket = try PlainSocket.connect(node.gateway, "/ws?token=\(token)")
                    defer { socket.close() }
                    return socket.status == 101
                }
                func hasLogged(_ text: String) async throws -> Bool {
                    try await eventually(within: 30) { cluster.log(0).contains { $0.contains(text) } }
                }
                let operatorsClient = try await RedisSocket.connect(node.resp)
                let rules = ["on", ">first", "~shop:*", "+@all"]
                let made = try await operatorsClient.pipeline([["ACL", "SETUSER", "shop"] + rules])[0]
                #expect(made == .simple("OK"))

                let (first, second) = (try await token("old"), try await token("new"))
                let arguments = [String(node.gateway), String(node.resp), certificates.path("ca.crt"), first]
                try await Python.with("exchange_load.py", arguments) { load, lines in
                    #expect(try await eventually(within: 30) { lines.contains("running") }, "\(lines.all)")

                    try certificates.issue("next", "subjectAltName=IP:127.0.0.1")
                    for kind in ["key", "crt"] {
                        let renewed = try Data(contentsOf: URL(filePath: certificates.path("next.\(kind)")))
                        try renewed.write(to: URL(filePath: certificates.path("server.\(kind)")), options: .atomic)
                    }
                    try write(secrets, to: keys)
                    #expect(try await eventually(within: 30) { try isAccepted(second) })
                    #expect(try isAccepted(first))
                    try write(["new": secrets["new"]!], to: keys)
                    #expect(try await eventually(within: 30) { try !isAccepted(first) })
                    #expect(try await hasLogged("reloaded the certificates for clients"))

                    let change = ["ACL", "SETUSER", "shop", ">second", "<first"]
                    #expect(try await operatorsClient.pipeline([change])[0] == .simple("OK"))
                    let late = try await RedisSocket.connect(node.resp)
                    #expect(try await late.call("AUTH", "shop", "first").errorText?.hasPrefix("WRONGPASS") == true)
                    #expect(try await late.call("AUTH", "shop", "second") == .simple("OK"))

                    try await Task.sleep(for: .seconds(1))
                    load.signal(SIGTERM)
                    #expect(try await eventually(within: 30) { load.exit != nil })
                    let outcome = try JSONDecoder().decode(Outcome.self, from: Data((lines.all.last ?? "").utf8))
                    #expect(outcome.ended == [])
                    let enough = Int(50 / Executable.slowdown)
                    #expect(outcome.heard > enough && outcome.written > enough, "\(outcome)")
                }
            }
        }
    }
}
