import COpenSSL

/// Incremental SHA-256 (FIPS 180-4), using the system's OpenSSL.
package final class SHA256 {
    private let context: OpaquePointer

    package init() throws(OpenSSLError) {
        guard let context = EVP_MD_CTX_new() else { throw OpenSSLError("EVP_MD_CTX_new") }
        self.context = context
        guard EVP_DigestInit_ex(context, EVP_sha256(), nil) == 1 else { throw OpenSSLError("EVP_DigestInit_ex") }
    }

    deinit { EVP_MD_CTX_free(context) }

    package func add(_ bytes: [UInt8]) throws(OpenSSLError) {
        guard EVP_DigestUpdate(context, bytes, bytes.count) == 1 else { throw OpenSSLError("EVP_DigestUpdate") }
    }

    /// Returns the digest (32 bytes) of everything since the last call, and resets the state.
    package func finish() throws(OpenSSLError) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: 32)
        guard EVP_DigestFinal_ex(context, &digest, nil) == 1, EVP_DigestInit_ex(context, EVP_sha256(), nil) == 1 else {
            throw OpenSSLError("EVP_DigestFinal_ex")
        }
        return digest
    }
}
