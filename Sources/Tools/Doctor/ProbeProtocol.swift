import Admin
import ClusterConfiguration
import EventLoops
import SystemOpenSSL

/// What the doctors on two machines say to each other, on the ports that their nodes will use.
///
/// The listening doctor speaks first, so that nothing is ever sent to a real node. After its greeting and the mesh's
/// TLS handshake, it answers each message with one of its own. Messages are signed with the cluster secret.
struct ProbeProtocol: Sendable {
    struct Message: Codable {
        let node: String
        /// The sender's clock, in milliseconds since 1970.
        let time: UInt64
        /// The sender needs no more answers.
        let isLast: Bool
    }

    static let greetingPrefix = Array("vencejo doctor 1 ".utf8)
    /// As large as a gossip packet.
    static let datagramSize = 1400
    /// Fills even a jumbo frame, which exposes a wrong MTU.
    private static let streamSize = 10_000
    private static let signatureSize = 32

    let cluster: ClusterConfiguration.Cluster
    let node: String
    let tls: TLSContext?

    var greeting: [UInt8] { ProbeProtocol.greetingPrefix + (tls == nil ? "tcp\n" : "tls\n").utf8 }

    func encode(size: Int = streamSize, isLast: Bool = false) throws -> [UInt8] {
        var body = Array(AdminJSON.encode(Message(node: node, time: WallClock.ofMachine(), isLast: isLast)).utf8)
        body += [UInt8](repeating: 0, count: size - ProbeProtocol.signatureSize - body.count)
        return try signature(body, cluster.secret) + body
    }

    func decode(_ bytes: [UInt8]) throws -> Message {
        let claimed = Array(bytes.prefix(ProbeProtocol.signatureSize))
        let body = Array(bytes.dropFirst(claimed.count))
        let secrets = [cluster.secret] + [cluster.secondarySecret].filter { !$0.isEmpty }
        guard try secrets.contains(where: { Digest.constantTimeEqual(try signature(body, $0), claimed) }) else {
            throw ProbeError("cluster.name or cluster.secret differs")
        }
        return try AdminJSON.decode(Message.self, from: Array(body.prefix { $0 != 0 }))
    }

    private func signature(_ body: [UInt8], _ secret: Secret) throws -> [UInt8] {
        try Digest.hmacSHA256(key: Array("doctor\n\(cluster.name)\n\(secret.text)".utf8), message: body)
    }

    /// A connection after the greeting. The two ends take turns.
    struct Stream {
        let socket: ProbeSocket
        let session: TLSSession?

        func send(_ bytes: [UInt8]) throws {
            try session?.send(bytes)
            try socket.send(session?.takeOutput() ?? bytes)
        }

        func receive() throws -> [UInt8] {
            var plain: [UInt8] = []
            while plain.count < streamSize {
                let bytes = try socket.receive()
                guard let session else {
                    plain += bytes
                    continue
                }
                // Handshake messages, or the alert that explains a failure.
                defer { try? socket.send(session.takeOutput()) }
                try bytes.withUnsafeBytes { try session.receive($0, into: &plain) }
            }
            return plain
        }
    }
}
