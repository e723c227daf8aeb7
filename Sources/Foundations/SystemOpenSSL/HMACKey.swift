import COpenSSL

/// A key that is prepared for many HMACs (RFC 2104). For a short message, looking up the algorithm and hashing the key
/// take longer than the message itself. Any thread may use it, because its state is only ever copied.
package final class HMACKey: @unchecked Sendable {
    package let hash: Hash
    private let prepared: OpaquePointer

    package init(_ key: [UInt8], hash: Hash) throws(OpenSSLError) {
        guard let algorithm = EVP_MAC_fetch(nil, "HMAC", nil) else { throw OpenSSLError("EVP_MAC_fetch") }
        defer { EVP_MAC_free(algorithm) }
        guard let context = EVP_MAC_CTX_new(algorithm) else { throw OpenSSLError("EVP_MAC_CTX_new") }
        self.hash = hash
        prepared = context
        let hashName = UnsafeMutablePointer(mutating: EVP_MD_get0_name(hash.function))
        // An empty key needs an address too.
        let bytes = key + [0]
        let outcome = "digest".withCString { name in
            let parameters = [OSSL_PARAM_construct_utf8_string(name, hashName, 0), OSSL_PARAM_construct_end()]
            return EVP_MAC_init(context, bytes, key.count, parameters)
        }
        guard outcome == 1 else { throw OpenSSLError("EVP_MAC_init") }
    }

    deinit { EVP_MAC_CTX_free(prepared) }

    /// Returns as many bytes as the hash has.
    package func code(for message: ArraySlice<UInt8>) throws(OpenSSLError) -> [UInt8] {
        guard let context = EVP_MAC_CTX_dup(prepared) else { throw OpenSSLError("EVP_MAC_CTX_dup") }
        defer { EVP_MAC_CTX_free(context) }
        var code = [UInt8](repeating: 0, count: hash.byteCount)
        var written = 0
        guard message.withUnsafeBufferPointer({ EVP_MAC_update(context, $0.baseAddress, $0.count) }) == 1,
            EVP_MAC_final(context, &code, &written, hash.byteCount) == 1, written == hash.byteCount
        else { throw OpenSSLError("EVP_MAC_final") }
        return code
    }
}
