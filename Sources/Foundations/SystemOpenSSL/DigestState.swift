import COpenSSL

/// A signature check that has begun, and that many messages continue. Beginning one looks up its algorithms, which
/// takes longer than hashing a short message. Any thread may use it, because it is only ever copied.
struct DigestState: ~Copyable, @unchecked Sendable {
    let context: OpaquePointer

    init() throws(OpenSSLError) {
        guard let context = EVP_MD_CTX_new() else { throw OpenSSLError("EVP_MD_CTX_new") }
        self.context = context
    }

    deinit { EVP_MD_CTX_free(context) }

    /// Returns false if OpenSSL fails.
    func adopt(_ other: borrowing DigestState) -> Bool { EVP_MD_CTX_copy_ex(context, other.context) == 1 }
}
