import Access
import JSON
import Locks
import Primitives
import SystemOpenSSL

/// The requirements that a token must meet.
package struct TokenRules: Sendable {
    fileprivate let keys: [TokenKey]
    /// Keys of the file that cannot be used, with the reasons.
    package let skippedKeys: [String]
    /// Empty accepts any value.
    fileprivate let audience: String
    fileprivate let issuer: String
    fileprivate let roles: String

    /// - Parameters:
    ///   - secret: the key of HS256, HS384 and HS512. Empty: none.
    ///   - file: the content of a file with further keys. Nil: there is none.
    ///   - roles: the claim with the roles. A dot selects a nested member, as in `realm_access.roles`.
    package init(
        secret: String,
        file: String?,
        audience: String,
        issuer: String,
        roles: String
    ) throws(TokenKeyError) {
        var keys = secret.isEmpty ? [] : [TokenKey(secret: Array(secret.utf8))]
        var skipped: [String] = []
        if let file { keys += try TokenKeyFile.read(file, skipped: &skipped) }
        self.keys = keys
        skippedKeys = skipped
        self.audience = audience
        self.issuer = issuer
        self.roles = roles
    }

    package var keyCount: Int { keys.count }
}

/// Verifies client tokens. The signing keys can be rotated at any time without disconnecting clients.
package final class TokenKeys: TokenVerifier {
    /// Allows for clock skew, because a token may be used as soon as it is issued.
    private static let leeway: Timestamp = 60_000
    /// How long a new key may take to appear at the JWKS URL after the first token that it signed.
    private static let keyFetchGrace: Timestamp = 60_000
    /// The maximum number of keys that are tried for a token that names none.
    private static let triesMax = 8

    private let rules: RankedLock<TokenRules>

    /// The keys are fetched from a URL, so a new one may be in use before this node has it.
    private let areFetched: Bool

    private struct Missing {
        /// When an unknown key was first needed, by key id or by token.
        var since: [String: Timestamp] = [:]
        /// The keys have not been fetched since the last miss.
        var isNew = false
    }
    private let missing = RankedLock(.registry, Missing())
    private static let missingMax = 256

    package init(_ rules: TokenRules, areFetched: Bool = false) {
        self.rules = RankedLock(.registry, rules)
        self.areFetched = areFetched
    }

    /// Returns whether a key has been missing since the last call.
    package func takeMissing() -> Bool {
        missing.withLock { missing in
            defer { missing.isNew = false }
            return missing.isNew
        }
    }

    package func use(_ rules: TokenRules) {
        self.rules.withLock { $0 = rules }
        missing.withLock { $0.since = [:] }
    }

    /// Restarts the wait for missing keys. While their URL is unreachable, there is no telling whether they exist.
    package func waitLonger() { missing.withLock { $0.since = [:] } }

    /// The refusal for a token whose key may yet be fetched. If the key never appears, the client needs a new token,
    /// signed with a current key.
    private func refusal(
        of token: SignedToken,
        at time: Timestamp,
        _ reason: TokenRefusal.Reason,
        _ text: String
    ) -> TokenRefusal {
        guard areFetched else { return TokenRefusal(reason, text) }
        // The expiry is unverified here, but forging it only gets the sender refused.
        if let members = try? token.claims(), let end = try? TokenClaims.time(members, "exp"), end <= time {
            return TokenRefusal(reason, text, remedy: .newToken)
        }
        let name = token.keyID ?? String(decoding: Base64.url.encode(token.signature), as: UTF8.self)
        let since = missing.withLock { missing in
            missing.isNew = true
            if let since = missing.since[name] { return since }
            if missing.since.count == TokenKeys.missingMax, let oldest = missing.since.min(by: { $0.value < $1.value })
            {
                missing.since[oldest.key] = nil
            }
            missing.since[name] = time
            return time
        }
        return TokenRefusal(reason, text, remedy: time < since + TokenKeys.keyFetchGrace ? .retryLater : .newToken)
    }

    package func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims {
        let rules = rules.withLock { $0 }
        let token = try SignedToken(token)
        try checkSignature(of: token, with: rules.keys, at: time)
        let members = try token.claims()
        if let end = try TokenClaims.time(members, "exp"), end <= time {
            throw TokenRefusal(.expired, "the token has expired")
        }
        if let start = try TokenClaims.time(members, "nbf"), start > time + TokenKeys.leeway {
            throw TokenRefusal(.early, "the token is not valid yet: nbf")
        }
        if !rules.audience.isEmpty, members.strings("aud")?.contains(Array(rules.audience.utf8)) != true {
            throw TokenRefusal(.audience, "the token is for another audience: aud")
        }
        if !rules.issuer.isEmpty, members.string("iss") != rules.issuer {
            throw TokenRefusal(.issuer, "the token is from another issuer: iss")
        }
        let claims = try TokenClaims(members, rolesIn: rules.roles)
        if let end = claims.end, end <= time { throw TokenRefusal(.expired, "the token has expired: expire_at") }
        return claims
    }

    /// A token with a key id is only checked against that key, unless the keys have no ids.
    private func checkSignature(of token: SignedToken, with keys: [TokenKey], at time: Timestamp) throws(TokenRefusal) {
        let algorithm = token.algorithm
        let id = token.keyID.flatMap { id in
            keys.contains { $0.id == id && $0.algorithms.contains(algorithm) } ? id : nil
        }
        var tries = 0
        for key in keys where key.algorithms.contains(algorithm) && (token.keyID == nil || key.id == id) {
            if key.hasSigned(token.signed, signature: token.signature, algorithm) { return }
            tries += 1
            if tries == TokenKeys.triesMax { break }
        }
        // Another key may have signed it. Some issuers give all their keys the same id, or none.
        guard tries == 0 else { throw refusal(of: token, at: time, .signature, "the token's signature is not valid") }
        let name = token.keyID.map { " with kid \"\($0.prefix(64))\"" } ?? ""
        throw refusal(of: token, at: time, .key, "there is no key\(name) for \(algorithm.rawValue)")
    }

    /// Returns a token with these claims, which are a JSON object, signed by HS256.
    package static func sign(_ claims: [UInt8], secret: String) throws(OpenSSLError) -> String {
        let signed = SignedToken.usualHeader + [UInt8(ascii: ".")] + Base64.url.encode(claims)
        let code = try Digest.hmacSHA256(key: Array(secret.utf8), message: signed)
        return String(decoding: signed + [UInt8(ascii: ".")] + Base64.url.encode(code), as: UTF8.self)
    }
}
