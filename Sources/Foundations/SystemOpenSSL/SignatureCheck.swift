import COpenSSL

/// A public key that is prepared for many signatures of one algorithm. Any thread may use it.
package final class SignatureCheck: Sendable {
    private let prepared: DigestState

    /// - Parameters:
    ///   - hash: nil for Ed25519, which has a hash of its own.
    ///   - isSalted: RSASSA-PSS instead of PKCS #1 v1.5.
    package init(_ key: PublicKey, hash: Hash?, isSalted: Bool = false) throws(OpenSSLError) {
        let state = try DigestState()
        var parameters: OpaquePointer?
        guard EVP_DigestVerifyInit(state.context, &parameters, hash?.function, nil, key.pointer) == 1 else {
            throw OpenSSLError("EVP_DigestVerifyInit")
        }
        if isSalted {
            guard EVP_PKEY_CTX_set_rsa_padding(parameters, RSA_PKCS1_PSS_PADDING) == 1,
                EVP_PKEY_CTX_set_rsa_pss_saltlen(parameters, RSA_PSS_SALTLEN_DIGEST) == 1
            else { throw OpenSSLError("EVP_PKEY_CTX_set_rsa_padding") }
        }
        // Each copy is used once, so OpenSSL need not make another one to finish it.
        EVP_MD_CTX_set_flags(state.context, EVP_MD_CTX_FLAG_FINALISE)
        prepared = state
    }

    /// Whether `signature` is valid for `message`. Signatures of the curves P-256 to P-521 are in DER.
    package func accepts(_ signature: [UInt8], of message: ArraySlice<UInt8>) -> Bool {
        defer { ERR_clear_error() }
        guard let state = try? DigestState(), state.adopt(prepared) else { return false }
        return message.withUnsafeBufferPointer {
            EVP_DigestVerify(state.context, signature, signature.count, $0.baseAddress, $0.count) == 1
        }
    }
}
