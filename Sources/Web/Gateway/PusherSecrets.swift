import Sessions
import SystemOpenSSL

/// Makes and checks the signatures of a Pusher app.
package struct PusherSecrets: PusherSigner {
    private let current: [UInt8]
    private let accepted: [HMACKey]

    /// - Parameter previous: also accepted, unless it is empty.
    package init(_ current: String, previous: String = "") {
        self.current = Array(current.utf8)
        accepted = [current, previous].filter { !$0.isEmpty }.compactMap { try? HMACKey(Array($0.utf8), hash: .sha256) }
    }

    package func signature(of message: [UInt8]) throws(OpenSSLError) -> String {
        String(decoding: Digest.hexDigits(of: try Digest.hmacSHA256(key: current, message: message)), as: UTF8.self)
    }

    package func isSignature(_ signature: [UInt8], of message: [UInt8]) -> Bool {
        accepted.contains { key in
            guard let code = try? key.code(for: message[...]) else { return false }
            return Digest.constantTimeEqual(signature, Digest.hexDigits(of: code))
        }
    }

    package func md5(of body: [UInt8]) -> [UInt8]? { (try? Digest.md5(body)).map(Digest.hexDigits) }
}
