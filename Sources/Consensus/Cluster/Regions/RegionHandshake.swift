import Primitives
import SystemOpenSSL

/// One end of the handshake between nodes of two clusters. It has the frames and proofs of the mesh (`HandshakeFrame`),
/// but ends with the acceptor's proof. Whether the clusters fit together is for their brokers to decide.
struct RegionHandshake {
    /// This end refuses the other one, and tells it why.
    struct Refusal: Error { let reason: String }

    /// Takes the place of the cluster's name, so that no proof is valid for a mesh as well.
    static let label = "(link between regions)"

    private let role: LinkRole
    private let own: Hello
    private var secrets: [[UInt8]]
    private var claimed: Hello?
    /// The other end, once it has proven that it knows the secret.
    private(set) var peer: Hello?

    init(role: LinkRole, own: Hello, _ settings: RegionLinkSettings) {
        self.role = role
        self.own = own
        secrets = [settings.secret]
        if role == .acceptor, !settings.secondarySecret.isEmpty { secrets.append(settings.secondarySecret) }
    }

    var opening: HandshakeFrame? { role == .dialler ? .hello(own) : nil }

    /// Returns the answer, if the frame needs one.
    mutating func receive(
        _ frame: HandshakeFrame,
        channel: [UInt8],
        isLocal: (NodeID) -> Bool
    ) throws(Refusal) -> HandshakeFrame? {
        switch (frame, claimed) {
        case (.hello(let hello), nil):
            if let reason = objection(to: hello, isLocal: isLocal) { throw Refusal(reason: reason) }
            claimed = hello
            return role == .acceptor ? .hello(own) : .proof(try proof(by: role, secrets[0], hello, channel))
        case (.proof(let code), let hello?):
            for secret in secrets
            where Digest.constantTimeEqual(code, try proof(by: role.other, secret, hello, channel)) {
                peer = hello
                return role == .acceptor ? .proof(try proof(by: role, secret, hello, channel)) : nil
            }
            throw Refusal(reason: "region.secret differs between the clusters")
        default: throw Refusal(reason: "a handshake message out of order")
        }
    }

    private func objection(to hello: Hello, isLocal: (NodeID) -> Bool) -> String? {
        guard hello.cluster == RegionHandshake.label else { return "this is a region_port, not a mesh_port" }
        guard hello.protocolVersion == own.protocolVersion else {
            return "the clusters speak versions \(hello.protocolVersion) and \(own.protocolVersion) of the region "
                + "protocol: upgrade the older one"
        }
        return isLocal(hello.node) ? "both nodes are in the same cluster: region.peers must list the other one" : nil
    }

    private func proof(by prover: LinkRole, _ secret: [UInt8], _ other: Hello, _ channel: [UInt8]) throws(Refusal)
        -> [UInt8]
    {
        do {
            return try prover.proof(
                secret: secret,
                channel: channel,
                diallerHello: HandshakeFrame.hello(role == .dialler ? own : other).encoded(),
                acceptorHello: HandshakeFrame.hello(role == .dialler ? other : own).encoded()
            )
        } catch {
            throw Refusal(reason: "the proof could not be computed")
        }
    }
}
