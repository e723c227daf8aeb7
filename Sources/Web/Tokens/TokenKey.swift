import SystemOpenSSL

/// The signature algorithms of JSON Web Tokens (RFC 7518, 3.1; RFC 8037, 3.1).
enum TokenAlgorithm: String, CaseIterable, Sendable {
    case hs256 = "HS256"
    case hs384 = "HS384"
    case hs512 = "HS512"
    case rs256 = "RS256"
    case rs384 = "RS384"
    case rs512 = "RS512"
    case ps256 = "PS256"
    case ps384 = "PS384"
    case ps512 = "PS512"
    case es256 = "ES256"
    case es384 = "ES384"
    case es512 = "ES512"
    case edDSA = "EdDSA"

    /// - Parameter name: as in `alg`. `Ed25519` is the newer name of `EdDSA` with this curve (RFC 9864).
    init?(name: String) { self.init(rawValue: name == "Ed25519" ? "EdDSA" : name) }

    /// Nil if hashing is built into the algorithm.
    var hash: Hash? {
        switch self {
        case .hs256, .rs256, .ps256, .es256: .sha256
        case .hs384, .rs384, .ps384, .es384: .sha384
        case .hs512, .rs512, .ps512, .es512: .sha512
        case .edDSA: nil
        }
    }

    var isSalted: Bool { self == .ps256 || self == .ps384 || self == .ps512 }
}

/// A signing key. The key determines the allowed algorithms. If the token did, anyone could forge one by using a public
/// key as the HS256 secret.
struct TokenKey: Sendable {
    private enum Check: Sendable {
        case code(HMACKey)
        case signature(SignatureCheck, PublicKey.Family)
    }

    /// `kid`. Nil: the key has no name.
    let id: String?
    let algorithms: [TokenAlgorithm]
    /// One for each algorithm. Nil if OpenSSL does not offer it.
    private let checks: [Check?]

    init(secret: [UInt8], id: String? = nil, only algorithm: TokenAlgorithm? = nil) {
        self.id = id
        algorithms = [.hs256, .hs384, .hs512].filter { algorithm == nil || $0 == algorithm }
        checks = algorithms.map { $0.hash.flatMap { try? .code(HMACKey(secret, hash: $0)) } }
    }

    init(_ key: PublicKey, id: String? = nil, only algorithm: TokenAlgorithm? = nil) throws(TokenKeyError) {
        // RFC 7518, 3.3.
        if key.family == .rsa, key.bits < 2048 {
            throw TokenKeyError("an RSA key of \(key.bits) bits; tokens need at least 2048")
        }
        self.id = id
        let all: [TokenAlgorithm] =
            switch key.family {
            case .rsa: [.rs256, .rs384, .rs512, .ps256, .ps384, .ps512]
            case .p256: [.es256]
            case .p384: [.es384]
            case .p521: [.es512]
            case .ed25519: [.edDSA]
            }
        algorithms = all.filter { algorithm == nil || $0 == algorithm }
        checks = algorithms.map {
            try? .signature(SignatureCheck(key, hash: $0.hash, isSalted: $0.isSalted), key.family)
        }
    }

    func hasSigned(_ message: ArraySlice<UInt8>, signature: [UInt8], _ algorithm: TokenAlgorithm) -> Bool {
        guard let row = algorithms.firstIndex(of: algorithm), let check = checks[row] else { return false }
        switch check {
        case .code(let key):
            guard let code = try? key.code(for: message) else { return false }
            return Digest.constantTimeEqual(code, signature)
        case .signature(let check, let family):
            guard let count = TokenKey.coordinateBytes(of: family) else { return check.accepts(signature, of: message) }
            guard signature.count == 2 * count else { return false }
            let numbers = [TokenKey.integer(signature[..<count]), TokenKey.integer(signature[count...])]
            return check.accepts(TokenKey.sequence(numbers), of: message)
        }
    }

    /// The signatures of these curves are two numbers of fixed length (RFC 7518, 3.4).
    private static func coordinateBytes(of family: PublicKey.Family) -> Int? {
        switch family {
        case .p256: 32
        case .p384: 48
        case .p521: 66
        case .rsa, .ed25519: nil
        }
    }
}

/// DER, as far as keys and signatures need it.
extension TokenKey {
    static func element(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        if content.count < 128 { return [tag, UInt8(content.count)] + content }
        var length: [UInt8] = []
        var rest = content.count
        while rest > 0 {
            length.insert(UInt8(truncatingIfNeeded: rest), at: 0)
            rest >>= 8
        }
        return [tag, 0x80 | UInt8(length.count)] + length + content
    }

    static func sequence(_ elements: [[UInt8]]) -> [UInt8] { element(0x30, Array(elements.joined())) }

    /// Encodes an unsigned integer from its big-endian bytes.
    static func integer(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
        let digits = Array(bytes.drop { $0 == 0 })
        return element(0x02, digits.first.map { $0 < 0x80 } == true ? digits : [0] + digits)
    }

    static func bits(_ bytes: [UInt8]) -> [UInt8] { element(0x03, [0] + bytes) }
}

/// Why a key cannot be used.
package struct TokenKeyError: Error, Equatable, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}
