import COpenSSL

/// One-shot digests using the system's OpenSSL. They only fail if memory runs out or a policy forbids the algorithm.
package enum Digest {
    /// An algorithm, or nil if it is forbidden. Looking it up takes longer than the digest of a short message.
    private struct Algorithm: @unchecked Sendable {
        let handle: OpaquePointer?

        static let sha1 = Algorithm(handle: EVP_MD_fetch(nil, "SHA1", nil))
        static let md5 = Algorithm(handle: EVP_MD_fetch(nil, "MD5", nil))
        static let sha256 = Algorithm(handle: EVP_MD_fetch(nil, "SHA256", nil))
    }

    /// 20 bytes. Only for RFC 6455's `Sec-WebSocket-Accept`, where it is not used for security.
    package static func sha1(_ message: [UInt8]) throws(OpenSSLError) -> [UInt8] {
        try digest(message, .sha1, count: 20)
    }

    /// 16 bytes. Only for the `body_md5` of Pusher's HTTP API.
    package static func md5(_ message: [UInt8]) throws(OpenSSLError) -> [UInt8] {
        try digest(message, .md5, count: 16)
    }

    /// 32 bytes (FIPS 180-4).
    package static func sha256(_ message: [UInt8]) throws(OpenSSLError) -> [UInt8] {
        try digest(message, .sha256, count: 32)
    }

    /// SHA-256 in lowercase hexadecimal digits. Stops the process if OpenSSL has no such function.
    package static func hexadecimal(_ message: [UInt8]) -> [UInt8] {
        guard let digest = try? sha256(message) else { preconditionFailure("OpenSSL does not offer SHA-256") }
        return hexDigits(of: digest)
    }

    package static func hexDigits(of digest: [UInt8]) -> [UInt8] {
        let digits = Array("0123456789abcdef".utf8)
        return (0..<2 * digest.count).map { index in
            let byte = Int(digest[index / 2])
            return digits[index.isMultiple(of: 2) ? byte >> 4 : byte & 15]
        }
    }

    /// 32 bytes (RFC 2104). Any key length, empty included.
    package static func hmacSHA256(key: [UInt8], message: [UInt8]) throws(OpenSSLError) -> [UInt8] {
        try HMACKey(key, hash: .sha256).code(for: message[...])
    }

    /// Whether two byte strings are equal, in a time that depends on their lengths only.
    package static func constantTimeEqual(_ a: [UInt8], _ b: [UInt8]) -> Bool {
        guard a.count == b.count else { return false }
        return CRYPTO_memcmp(a, b, a.count) == 0
    }

    private static func digest(
        _ message: [UInt8],
        _ algorithm: Algorithm,
        count: Int
    ) throws(OpenSSLError) -> [UInt8] {
        var code = [UInt8](repeating: 0, count: count)
        var written: UInt32 = 0
        guard let handle = algorithm.handle, EVP_Digest(message, message.count, &code, &written, handle, nil) == 1,
            written == count
        else {
            throw OpenSSLError("EVP_Digest")
        }
        return code
    }
}

/// The hash functions for signatures and HMACs.
package enum Hash: Int, Sendable {
    case sha256 = 256
    case sha384 = 384
    case sha512 = 512

    package var byteCount: Int { rawValue / 8 }

    var function: OpaquePointer? {
        switch self {
        case .sha256: EVP_sha256()
        case .sha384: EVP_sha384()
        case .sha512: EVP_sha512()
        }
    }
}

/// Cryptographically secure random bytes from the system's OpenSSL.
package enum SecureRandom {
    /// `count` bytes, 0...1 MiB.
    package static func bytes(count: Int) throws(OpenSSLError) -> [UInt8] {
        precondition((0...1 << 20).contains(count), "count out of range")
        var bytes = [UInt8](repeating: 0, count: count)
        guard RAND_bytes(&bytes, Int32(count)) == 1 else { throw OpenSSLError("RAND_bytes") }
        return bytes
    }

    /// Returns a random seed.
    package static func number() throws(OpenSSLError) -> UInt64 {
        try bytes(count: 8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}
