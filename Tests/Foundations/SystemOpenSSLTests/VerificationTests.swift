import SystemOpenSSL
import TestKit
import Testing

@Suite(.enabled(if: Certificates.canBeMade, "needs openssl")) struct VerificationTests {
    /// Shakes hands in memory, and returns the names on the certificates of the server and the client.
    private func names(_ client: TLSContext, to host: String, _ server: TLSContext, alias: String? = nil) -> String {
        do {
            let ends = try [TLSSession(connecting: client, to: host, alias: alias), TLSSession(accepting: server)]
            var plain: [UInt8] = []
            try ends[0].start()
            for turn in 0..<6 {
                try ends[turn % 2].takeOutput().withUnsafeBytes { try ends[1 - turn % 2].receive($0, into: &plain) }
            }
            return ends.compactMap { $0.peer?.name }.joined(separator: " ")
        } catch { return "refused" }
    }

    @Test("records arrive whole, however the network divides them", arguments: [1, 7, 20_000, 1 << 20])
    func pieces(of size: Int) throws {
        let files = try Certificates()
        let context = try TLSContext(serving: [(files.path("server.crt"), files.path("server.key"))])
        let client = try TLSSession(connecting: TLSContext(authorities: files.path("ca.crt")))
        let ends = try [client, TLSSession(accepting: context)]
        let message = (0..<40_000).map { UInt8($0 % 251) }
        var plain: [UInt8] = []
        try client.start()
        for end in ends { try end.send(message) }
        for turn in 0..<6 {
            let output = ends[turn % 2].takeOutput()
            for start in stride(from: 0, to: output.count, by: size) {
                let piece = output.dropFirst(start).prefix(size)
                try piece.withUnsafeBytes { try ends[1 - turn % 2].receive($0, into: &plain) }
            }
        }
        client.end()
        let last = client.takeOutput() + message
        try last.withUnsafeBytes { try ends[1].receive($0, into: &plain) }
        #expect(plain == message + message)
        #expect(ends[1].hasPeerEnded)
    }

    @Test("a full handshake ends with one session ticket")
    func tickets() throws {
        let files = try Certificates()
        let context = try TLSContext(serving: [(files.path("server.crt"), files.path("server.key"))])
        let client = try TLSSession(connecting: TLSContext(authorities: files.path("ca.crt")))
        let server = try TLSSession(accepting: context)
        var plain: [UInt8] = []
        try client.start()
        for _ in 0..<3 where !server.isConnected {
            try server.takeOutput().withUnsafeBytes { try client.receive($0, into: &plain) }
            try client.takeOutput().withUnsafeBytes { try server.receive($0, into: &plain) }
        }
        let record = server.takeOutput()
        try #require(record.count > 5)
        let length = Int(record[3]) * 256 + Int(record[4])
        #expect(record.count == 5 + length)
    }

    @Test("a trusted certificate may be for the host or for its alias")
    func aliases() throws {
        let files = try Certificates()
        let client = try TLSContext(authorities: files.path("ca.crt"))
        let named = try TLSContext(serving: [(files.path("client.crt"), files.path("client.key"))])
        let numbered = try TLSContext(serving: [(files.path("server.crt"), files.path("server.key"))])
        for host in ["127.0.0.1", "other"] {
            #expect(names(client, to: host, named, alias: "node") == "client")
            #expect(names(client, to: host, named, alias: "wrong") == "refused")
        }
        #expect(names(client, to: "node", named, alias: "wrong") == "client")
        #expect(names(client, to: "127.0.0.1", numbered, alias: "node") == "server")
        #expect(names(client, to: "127.0.0.2", numbered, alias: "node") == "refused")
        let stranger = try TLSContext(authorities: files.path("server.crt"))
        #expect(names(stranger, to: "127.0.0.1", named, alias: "node") == "refused")
    }

    @Test("a client gets and checks the certificate for its host, and a server checks those of clients")
    func handshakes() throws {
        let files = try Certificates()
        let authority = files.path("ca.crt")
        let own = ["server", "client", "ca"].map {
            (certificate: files.path($0 + ".crt"), key: files.path($0 + ".key"))
        }
        let open = try TLSContext(serving: own)
        let anonymous = try TLSContext(authorities: authority)
        let byHost = ["127.0.0.1", "node", "127.0.0.2", "other"].map { names(anonymous, to: $0, open) }
        #expect(byHost == ["server", "client", "refused", "refused"])

        let known = try TLSContext(authorities: authority, certificate: own[1].certificate, key: own[1].key)
        let required = try TLSContext(serving: own, clientAuthorities: authority)
        let optional = try TLSContext(serving: own, clientAuthorities: authority, needsClientCertificate: false)
        let foreign = try TLSContext(serving: own, clientAuthorities: own[0].certificate, needsClientCertificate: false)
        let pairs = [(known, required), (anonymous, required), (anonymous, optional), (known, foreign)]
        #expect(pairs.map { names($0, to: "127.0.0.1", $1) } == ["server client", "refused", "server", "refused"])

        try files.openssl(["req", "-x509", "-key", "ca.key", "-subj", "/CN=long", "-days", "90", "-out", "long.crt"])
        let mixed = try TLSContext(serving: [(files.path("long.crt"), own[2].key), own[0]])
        #expect(mixed.expiry.secondsLeft < 3 * 86_400, "the certificate that expires first counts")
    }
}
