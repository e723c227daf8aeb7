import Primitives
import SystemOpenSSL

/// The first message of each side.
package struct Hello: Equatable, Sendable {
    package static let magic: [UInt8] = Array("VMSH".utf8)
    package static let nonceBytes = 32
    package static let nameLimit = 64
    /// Set in `features` by a node that sends and understands `HandshakeFrame.level`.
    static let tellsLevel: UInt64 = 1 << 15

    package var protocolVersion: UInt16
    package var cluster: String
    package var name: String
    package var node: NodeID
    package var incarnation: UInt64
    package var features: UInt64
    package var nonce: [UInt8]
    /// See `MeshIdentity.featureLevel`. It follows in a frame of its own. Nil from versions before 0.7.0.
    package var featureLevel: UInt16?

    package init(
        protocolVersion: UInt16,
        cluster: String,
        name: String,
        node: NodeID,
        incarnation: UInt64,
        features: UInt64,
        nonce: [UInt8]
    ) {
        self.protocolVersion = protocolVersion
        self.cluster = cluster
        self.name = name
        self.node = node
        self.incarnation = incarnation
        self.features = features
        self.nonce = nonce
    }
}

/// The handshake of a link. No other messages are read before it is complete, and its frames are small.
///
///     dialler                              acceptor
///       hello(version, cluster, name, …)     →
///                                            ←   hello, or refusal(reason)
///       proof(HMAC of both hellos)           →
///                                            ←   proof, or refusal
///       ready, or refusal                    →
///
/// If both hellos have the bit `tellsLevel`, each side sends its feature level before its proof.
///
/// If both hellos say that they understand watermarks (`MeshWitness`), each side sends the other's last watermark once
/// it has checked the other's proof, just before its own last frame.
///
/// A link that has been up before may have failed because its path drops large packets. Its dialler asks for padding,
/// which each side sends before its proof. The link then stays down until the path is repaired.
///
/// A proof is an HMAC-SHA256 with the cluster's secret over the sender's role and the exact bytes of both hellos. The
/// nonces make every proof unique, the role keeps a proof from being reflected back to its sender, and the hellos
/// authenticate the names.
///
/// Without TLS, the link is neither encrypted nor authenticated after the handshake, so the network between the nodes
/// must be trusted. With TLS, the handshake is encrypted, too, and the proof covers the channel binding of the
/// connection. An attacker with a certificate but without the secret therefore cannot relay the proofs between two
/// nodes.
///
/// A frame is a little-endian u16 length, followed by a tag u8 and the content.
package enum HandshakeFrame: Equatable, Sendable {
    package static let prefixBytes = 2
    /// Maximum length of a frame, including its tag but not the prefix.
    package static let limit = 512
    package static let reasonLimit = 300

    case hello(Hello)
    case proof([UInt8])
    case ready
    case refusal(String)
    /// The receiver's last watermark, as the sender remembers it.
    case watermark([UInt8])
    /// A frame of the maximum length without content.
    case padding
    /// See `MeshIdentity.featureLevel`.
    case level(UInt16)

    /// Appends the frame with its prefix.
    package func encode(into writer: inout ByteWriter) {
        let start = writer.count
        writer.write(UInt16(0))
        switch self {
        case .hello(let hello):
            writer.write(UInt8(1))
            writer.writeRaw(Hello.magic)
            writer.write(hello.protocolVersion)
            writer.writeString(hello.cluster)
            writer.writeString(hello.name)
            writer.write(hello.node.rawValue)
            writer.write(hello.incarnation)
            writer.write(hello.features)
            writer.writeRaw(hello.nonce)
        case .proof(let code):
            writer.write(UInt8(2))
            writer.writeRaw(code)
        case .ready: writer.write(UInt8(3))
        case .refusal(let reason):
            writer.write(UInt8(4))
            writer.writeBytes(Array(reason.utf8.prefix(HandshakeFrame.reasonLimit)))
        case .watermark(let watermark):
            writer.write(UInt8(5))
            writer.writeBytes(watermark)
        case .padding:
            writer.write(UInt8(6))
            writer.writeRaw([UInt8](repeating: 0, count: HandshakeFrame.limit - 1))
        case .level(let level):
            writer.write(UInt8(7))
            writer.write(level)
        }
        let length = writer.count - start - HandshakeFrame.prefixBytes
        writer.bytes[start] = UInt8(truncatingIfNeeded: length)
        writer.bytes[start + 1] = UInt8(truncatingIfNeeded: length >> 8)
    }

    /// The encoded frame with its prefix.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        encode(into: &writer)
        return writer.bytes
    }

    /// Returns the size of the frame at `start`, including its prefix, or nil if the prefix is incomplete.
    package static func size(at start: UnsafeRawBufferPointer) throws(DecodeError) -> Int? {
        guard start.count >= prefixBytes else { return nil }
        let length = Int(start[0]) | Int(start[1]) << 8
        guard length > 0 else { throw .malformed("frame length") }
        guard length <= limit else { throw .tooLong(field: "handshake frame", length: length, limit: limit) }
        return length + prefixBytes
    }

    /// Decodes a complete frame with its prefix, for a node with protocol version `version`.
    package init(decoding frame: UnsafeRawBufferPointer, version: UInt16) throws(DecodeError) {
        var reader = ByteReader(frame)
        _ = try reader.readRaw(count: HandshakeFrame.prefixBytes)
        switch try reader.readByte() {
        case 1:
            let magic = try reader.readRaw(count: Hello.magic.count)
            guard magic.elementsEqual(Hello.magic) else { throw .malformed("magic") }
            let spoken = try reader.read(UInt16.self)
            let cluster = try reader.readString(limit: Hello.nameLimit, "cluster name")
            let name = try reader.readString(limit: Hello.nameLimit, "node name")
            let node = NodeID(try reader.read(UInt64.self))
            let incarnation = try reader.read(UInt64.self)
            let features = try reader.read(UInt64.self)
            let nonce = [UInt8](try reader.readRaw(count: Hello.nonceBytes))
            self = .hello(
                Hello(
                    protocolVersion: spoken,
                    cluster: cluster,
                    name: name,
                    node: node,
                    incarnation: incarnation,
                    features: features,
                    nonce: nonce
                )
            )
        case 2: self = .proof([UInt8](try reader.readRaw(count: 32)))
        case 3: self = .ready
        case 4: self = .refusal(try reader.readString(limit: HandshakeFrame.reasonLimit, "reason"))
        case 5: self = .watermark(try reader.readBytes(limit: WatermarkFrame.limit, "mark"))
        case 6:
            _ = try reader.readRaw(count: HandshakeFrame.limit - 1)
            self = .padding
        case 7: self = .level(try reader.read(UInt16.self))
        case let other: throw .unknown(field: "handshake frame", value: UInt64(other))
        }
        // The hello of another version may be longer. Accept it here, so that it can be refused because of its version.
        if case .hello(let hello) = self, hello.protocolVersion != version { return }
        try reader.expectEnd()
    }
}

/// The side of a link.
package enum LinkRole: String, Sendable {
    case dialler
    case acceptor

    package var other: LinkRole { self == .dialler ? .acceptor : .dialler }

    /// The proof that this side must send: an HMAC over the label, the dialler's hello, the acceptor's hello, and with
    /// TLS the channel binding.
    package func proof(
        secret: [UInt8],
        channel: [UInt8] = [],
        diallerHello: [UInt8],
        acceptorHello: [UInt8]
    ) throws(OpenSSLError) -> [UInt8] {
        var transcript = Array("vencejo mesh \(rawValue)\n".utf8)
        transcript += diallerHello
        transcript += acceptorHello
        transcript += channel
        return try Digest.hmacSHA256(key: secret, message: transcript)
    }
}
