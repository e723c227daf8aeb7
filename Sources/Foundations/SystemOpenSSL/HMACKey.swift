import COpenSSL

/// A key that is prepared for many HMACs (RFC 2104). For a short message, looking up the algorithm and hashing the key
/// take longer than the message itself. Any thread may use it.
package final class HMACKey: Sendable {
    package let hash: Hash
    /// The digests after the block with the key. OpenSSL's own HMAC copies three of them for each message.
    private let inner: DigestState
    private let outer: DigestState

    package init(_ key: [UInt8], hash: Hash) throws(OpenSSLError) {
        let short = key.count > hash.blockSize ? try Digest.digest(key, hash.function, count: hash.byteCount) : key
        let block = short + repeatElement(0, count: hash.blockSize - short.count)
        func begin(mask: UInt8) throws(OpenSSLError) -> DigestState {
            let state = try DigestState()
            guard EVP_DigestInit_ex(state.context, hash.function, nil) == 1,
                EVP_DigestUpdate(state.context, block.map { $0 ^ mask }, block.count) == 1
            else { throw OpenSSLError("EVP_DigestInit_ex") }
            return state
        }
        let inner = try begin(mask: 0x36)
        outer = try begin(mask: 0x5c)
        self.inner = inner
        self.hash = hash
    }

    /// Returns as many bytes as the hash has.
    package func code(for message: ArraySlice<UInt8>) throws(OpenSSLError) -> [UInt8] {
        let state = try DigestState()
        var code = [UInt8](repeating: 0, count: hash.byteCount)
        guard state.adopt(inner),
            message.withUnsafeBytes({ EVP_DigestUpdate(state.context, $0.baseAddress, $0.count) }) == 1,
            EVP_DigestFinal_ex(state.context, &code, nil) == 1,
            state.adopt(outer),
            EVP_DigestUpdate(state.context, code, code.count) == 1,
            EVP_DigestFinal_ex(state.context, &code, nil) == 1
        else { throw OpenSSLError("EVP_DigestFinal_ex") }
        return code
    }
}
