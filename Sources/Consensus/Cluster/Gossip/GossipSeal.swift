import Primitives
import SWIM
import SystemOpenSSL

/// Why a packet or a frame was rejected.
package enum GossipRefusal: String, Error, CaseIterable, Sendable {
    /// Too short, too long, or from another protocol.
    case malformed
    /// Another version of the format.
    case version
    /// From another cluster. Never decrypted, so that two clusters cannot merge.
    case foreign
    /// Encrypted with a key that is not in the keyring: it was derived from another secret, or was removed.
    case unknownKey = "unknown_key"
    /// The key is known, but authentication has failed. The packet was forged or modified.
    case forged
    /// From an address that no member can have.
    case address
}

/// The encryption of gossip messages, for datagrams and for stream frames:
///
///     magic u8 | version u8 | label u32 | key u32 | nonce 12 bytes | ciphertext | tag 16 bytes
///
/// `label` is the beginning of SHA-256 over the cluster's name, and `key` is the fingerprint of the key. With them,
/// packets of other clusters need not be decrypted, and not all keys have to be tried. They are not encrypted and can
/// be forged. What counts is that the whole header, the cluster's full name and the transport are authenticated
/// together with the message (as associated data of AES-256-GCM).
///
/// Replayed packets are accepted, because they do little harm:
/// - A statement about a member contains the member's incarnation, and has no effect unless it is newer than what is
///   known.
/// - An ack only counts for the probe with its number, while that probe is pending.
/// - A probe or a push-pull is answered once more, to the address that it came from, with about as many bytes.
/// - A member's load and placement version may be outdated for a second. They only influence where new clients go.
/// - A member that was forgotten may be listed until it is found to be down.
///
/// A replay window for each sender would have to survive restarts, and is therefore not used.
package struct GossipSeal: Sendable {
    package static let magic: UInt8 = 0xb6
    package static let version: UInt8 = 1
    package static let headBytes = 10
    /// The number of bytes that are added to a message.
    package static let overhead = headBytes + AES256GCM.overhead

    package var keyring: GossipKeyring
    private let label: [UInt8]
    private let labelHint: [UInt8]

    /// `label` is the cluster's name.
    package init(keyring: GossipKeyring, label: String) throws(OpenSSLError) {
        self.keyring = keyring
        self.label = Array(label.utf8)
        labelHint = Array(try Digest.sha256(self.label).prefix(4))
    }

    /// Encrypts a message with the primary key.
    package func seal(
        _ message: [UInt8],
        for transport: GossipTransport
    ) throws(AES256GCMError) -> [UInt8] {
        let key = keyring.primary
        let hint = key.fingerprint.rawValue
        var packet = [GossipSeal.magic, GossipSeal.version] + labelHint
        packet += (0..<4).map { UInt8(truncatingIfNeeded: hint >> UInt32(24 - 8 * $0)) }
        packet += try AES256GCM.seal(message, key: key.bytes, associatedData: associatedData(packet, transport))
        return packet
    }

    /// Decrypts a packet. Throws unless a member of this cluster has encrypted it.
    package func open(
        _ packet: UnsafeRawBufferPointer,
        from transport: GossipTransport
    ) throws(GossipRefusal) -> [UInt8] {
        let key = try key(of: packet)
        guard packet.count >= GossipSeal.overhead else { throw .malformed }
        let head = [UInt8](packet.prefix(GossipSeal.headBytes))
        do throws(AES256GCMError) {
            return try AES256GCM.open(
                UnsafeRawBufferPointer(rebasing: packet[GossipSeal.headBytes...]),
                key: key.bytes,
                associatedData: associatedData(head, transport)
            )
        } catch {
            throw .forged
        }
    }

    /// The key that the header of a packet refers to. Most packets from outside of the cluster can be rejected with
    /// this, before the rest of a frame has arrived.
    package func key(of head: UnsafeRawBufferPointer) throws(GossipRefusal) -> GossipKey {
        guard head.count >= GossipSeal.headBytes, head[0] == GossipSeal.magic else { throw .malformed }
        guard head[1] == GossipSeal.version else { throw .version }
        guard head[2..<6].elementsEqual(labelHint) else { throw .foreign }
        let hint = head[6..<10].reduce(0) { $0 << 8 | UInt32($1) }
        guard let key = keyring[KeyFingerprint(rawValue: hint)] else { throw .unknownKey }
        return key
    }

    /// Includes the transport, so that a stream frame is invalid as a datagram, and vice versa. All parts except the
    /// last have a fixed length, so that different values never produce the same data.
    private func associatedData(_ head: [UInt8], _ transport: GossipTransport) -> [UInt8] {
        head + [transport == .datagram ? 1 : 2] + label
    }
}
