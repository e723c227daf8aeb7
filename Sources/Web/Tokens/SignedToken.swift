import Access
import JSON
import Primitives

/// A JSON Web Token as it is sent: header, claims and signature in base64url, separated by dots (RFC 7515, 7.1).
struct SignedToken {
    /// What most libraries write for a shared secret. Parsing it would take longer than checking the signature.
    static let usualHeader = Base64.url.encode(Array(#"{"alg":"HS256","typ":"JWT"}"#.utf8))

    let algorithm: TokenAlgorithm
    let keyID: String?
    let signature: [UInt8]
    /// The header and claims, which the signature covers.
    let signed: ArraySlice<UInt8>
    private let claimText: ArraySlice<UInt8>

    init(_ token: ArraySlice<UInt8>) throws(TokenRefusal) {
        guard let first = SignedToken.firstDot(in: token), let second = SignedToken.firstDot(in: token[(first + 1)...]),
            let signature = Base64.url.decode(token[(second + 1)...])
        else {
            throw TokenRefusal(.malformed, "not a JSON Web Token: header.claims.signature in base64url")
        }
        (algorithm, keyID) = try SignedToken.readHeader(token[..<first])
        self.signature = signature
        signed = token[..<second]
        claimText = token[(first + 1)..<second]
    }

    private static func firstDot(in text: ArraySlice<UInt8>) -> Int? {
        text.withUnsafeBufferPointer { $0.firstIndex(of: UInt8(ascii: ".")) }.map { text.startIndex + $0 }
    }

    private static func readHeader(_ part: ArraySlice<UInt8>) throws(TokenRefusal) -> (TokenAlgorithm, keyID: String?) {
        if part == usualHeader[...] { return (.hs256, nil) }
        let header = try members(part, "header")
        guard !header.has("crit") else {
            throw TokenRefusal(.malformed, "the token's header lists unsupported extensions in crit")
        }
        guard let name = header.string("alg"), let algorithm = TokenAlgorithm(name: name) else {
            let known = TokenAlgorithm.allCases.map(\.rawValue).joined(separator: ", ")
            throw TokenRefusal(.signature, "the token's alg must be one of \(known)")
        }
        return (algorithm, header.string("kid"))
    }

    /// Call it only after the signature was checked.
    func claims() throws(TokenRefusal) -> JSONMembers { try SignedToken.members(claimText, "claims") }

    private static func members(_ part: ArraySlice<UInt8>, _ name: String) throws(TokenRefusal) -> JSONMembers {
        guard let bytes = Base64.url.decode(part) else {
            throw TokenRefusal(.malformed, "the token's \(name) is not in base64url")
        }
        do throws(JSONError) {
            return try JSONMembers(bytes)
        } catch {
            throw TokenRefusal(.malformed, "the token's \(name) must be a JSON object without duplicate members")
        }
    }
}
