import COpenSSL

/// A public key that verifies signatures. It is immutable, and reference-counted by OpenSSL.
package final class PublicKey: @unchecked Sendable {
    package enum Family: CaseIterable, Sendable {
        case rsa, p256, p384, p521, ed25519

        /// The object identifier of the algorithm, or of its curve, in DER.
        package var identifier: [UInt8] {
            switch self {
            case .rsa: [0x06, 9, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 0x01, 0x01, 0x01]
            case .p256: [0x06, 8, 0x2A, 0x86, 0x48, 0xCE, 0x3D, 0x03, 0x01, 0x07]
            case .p384: [0x06, 5, 0x2B, 0x81, 0x04, 0x00, 0x22]
            case .p521: [0x06, 5, 0x2B, 0x81, 0x04, 0x00, 0x23]
            case .ed25519: [0x06, 3, 0x2B, 0x65, 0x70]
            }
        }
    }

    let pointer: OpaquePointer
    package let family: Family
    package var bits: Int { Int(vencejo_key_bits(pointer)) }

    /// - Parameter info: SubjectPublicKeyInfo in DER (RFC 5280, 4.1), which is what a PEM block `PUBLIC KEY` contains.
    package init(info: [UInt8]) throws(OpenSSLError) {
        // The algorithm comes first: its identifier begins within 15 bytes.
        let head = info.prefix(32)
        let family = Family.allCases.first { family in
            head.indices.contains { head[$0...].starts(with: family.identifier) }
        }
        guard let family else {
            throw OpenSSLError("d2i_PUBKEY", reason: "not a key for RSA, P-256, P-384, P-521 or Ed25519")
        }
        let key = info.withUnsafeBufferPointer { buffer -> OpaquePointer? in
            var position = buffer.baseAddress
            return d2i_PUBKEY(nil, &position, buffer.count)
        }
        guard let key else { throw OpenSSLError("d2i_PUBKEY") }
        pointer = key
        self.family = family
    }

    deinit { EVP_PKEY_free(pointer) }
}
