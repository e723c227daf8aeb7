import JSON
import Primitives
import SystemOpenSSL

/// Reads a file of signing keys: a JWK set (RFC 7517), a single JWK, or public keys in PEM.
enum TokenKeyFile {
    /// An unusable key is skipped rather than failing the whole file, because an identity provider may have added it
    /// for another service.
    ///
    /// - Parameter skipped: receives the reason for each skipped key.
    static func read(_ text: String, skipped: inout [String]) throws(TokenKeyError) -> [TokenKey] {
        let isJSON = text.first { !$0.isWhitespace } == "{"
        var keys: [TokenKey] = []
        for row in isJSON ? try readJSON(Array(text.utf8)) : try readPEM(text) {
            do throws(TokenKeyError) {
                if let key = try key(row) { keys.append(key) }
            } catch {
                skipped.append("\(error)")
            }
        }
        guard !keys.isEmpty else {
            throw TokenKeyError(
                skipped.isEmpty ? "it contains no signing key" : skipped.joined(separator: "; ")
            )
        }
        return keys
    }

    /// A key that has not been parsed yet.
    private enum Row {
        case object(JSONMembers)
        /// A PEM block, between BEGIN and END.
        case block(label: String, digits: String, name: String)
        case info([UInt8], name: String)
    }

    private static func key(_ row: Row) throws(TokenKeyError) -> TokenKey? {
        switch row {
        case .object(let members): try key(members)
        case .block(let label, let digits, let name): try key(block: label, digits, name)
        case .info(let info, let name): try key(info, name)
        }
    }

    // MARK: JSON

    private static func readJSON(_ text: [UInt8]) throws(TokenKeyError) -> [Row] {
        let members: JSONMembers
        do throws(JSONError) {
            members = try JSONMembers(text)
        } catch {
            throw TokenKeyError("not a JWK set: invalid JSON at byte \(error.position)")
        }
        guard members.has("keys") else { return [.object(members)] }
        guard let rows = members.objects("keys") else { throw TokenKeyError("keys is not an array of objects") }
        return rows.map { .object($0) }
    }

    /// Returns nil for keys with another purpose, which the sets of identity providers also contain.
    private static func key(_ row: JSONMembers) throws(TokenKeyError) -> TokenKey? {
        if let use = row.string("use"), use != "sig" { return nil }
        let algorithm = row.string("alg").map { TokenAlgorithm(name: $0) }
        if case .some(.none) = algorithm { return nil }
        let id = row.string("kid")
        let name = id.map { "key \($0)" } ?? "a key without kid"
        func bytes(_ member: String) throws(TokenKeyError) -> [UInt8] {
            guard let text = row.text(member), let bytes = Base64.url.decode(text), !bytes.isEmpty else {
                throw TokenKeyError("\(name): \(member) is missing or not in base64url")
            }
            return bytes
        }
        let null: [UInt8] = [0x05, 0]
        let info: [UInt8]
        switch row.string("kty") {
        case "oct": return TokenKey(secret: try bytes("k"), id: id, only: algorithm ?? nil)
        case "RSA":
            let numbers = [TokenKey.integer(try bytes("n")[...]), TokenKey.integer(try bytes("e")[...])]
            info = TokenKey.sequence([
                TokenKey.sequence([PublicKey.Family.rsa.identifier, null]), TokenKey.bits(TokenKey.sequence(numbers)),
            ])
        case "EC":
            let curves: [String: (family: PublicKey.Family, count: Int)] = [
                "P-256": (.p256, 32), "P-384": (.p384, 48), "P-521": (.p521, 66),
            ]
            guard let curve = row.string("crv").flatMap({ curves[$0] }) else { return nil }
            let (x, y) = (try bytes("x"), try bytes("y"))
            guard x.count == curve.count, y.count == curve.count else {
                throw TokenKeyError("\(name): x and y must have \(curve.count) bytes each on this curve")
            }
            // 1.2.840.10045.2.1: a key on an elliptic curve. 4: both coordinates follow.
            let kind: [UInt8] = [0x06, 7, 0x2A, 0x86, 0x48, 0xCE, 0x3D, 0x02, 0x01]
            info = TokenKey.sequence([
                TokenKey.sequence([kind, curve.family.identifier]), TokenKey.bits([4] + x + y),
            ])
        case "OKP":
            guard row.string("crv") == "Ed25519" else { return nil }
            info = TokenKey.sequence([
                TokenKey.sequence([PublicKey.Family.ed25519.identifier]), TokenKey.bits(try bytes("x")),
            ])
        default: return nil
        }
        return try key(info, id: id, only: algorithm ?? nil, name)
    }

    private static func key(
        _ info: [UInt8],
        id: String? = nil,
        only algorithm: TokenAlgorithm? = nil,
        _ name: String
    ) throws(TokenKeyError) -> TokenKey {
        let key: PublicKey
        do throws(OpenSSLError) {
            key = try PublicKey(info: info)
        } catch {
            throw TokenKeyError("\(name): \(error.reason)")
        }
        do throws(TokenKeyError) {
            return try TokenKey(key, id: id, only: algorithm)
        } catch {
            throw TokenKeyError("\(name): \(error)")
        }
    }

    // MARK: PEM

    /// Line breaks may be missing, or written as `\n`, as in environment variables.
    private static func readPEM(_ text: String) throws(TokenKeyError) -> [Row] {
        var rest = text.replacing(#"\r"#, with: "").replacing(#"\n"#, with: "\n")[...]
        var rows: [Row] = []
        while let start = rest.firstRange(of: "-----BEGIN ") {
            guard let middle = rest[start.upperBound...].firstRange(of: "-----"),
                let end = rest[middle.upperBound...].firstRange(of: "-----END ")
            else { throw TokenKeyError("a PEM block without an end") }
            rows.append(
                .block(
                    label: String(rest[start.upperBound..<middle.lowerBound]),
                    digits: String(rest[middle.upperBound..<end.lowerBound]),
                    name: "PEM block \(rows.count + 1)"
                )
            )
            rest = rest[end.upperBound...]
        }
        guard rows.isEmpty else { return rows }
        // Bare base64, which is how Keycloak displays a realm's key.
        if let info = decode(text), info.first == 0x30 {
            return [.info(info, name: "the key without BEGIN and END")]
        }
        if text.hasPrefix("ssh-") || text.hasPrefix("ecdsa-") {
            throw TokenKeyError("a key for SSH; convert it: ssh-keygen -e -m PKCS8 -f FILE")
        }
        throw TokenKeyError("there is no key in it: neither a JWK set nor PEM. A secret belongs in auth.token_secret")
    }

    private static func key(block label: String, _ digits: String, _ name: String) throws(TokenKeyError) -> TokenKey {
        let advice: String
        switch label {
        case "PUBLIC KEY", "RSA PUBLIC KEY":
            guard var info = decode(digits) else { throw TokenKeyError("\(name) is not in base64") }
            if label != "PUBLIC KEY" {
                let kind = TokenKey.sequence([PublicKey.Family.rsa.identifier, [0x05, 0]])
                info = TokenKey.sequence([kind, TokenKey.bits(info)])
            }
            return try key(info, name)
        case "CERTIFICATE": advice = "take the key out of it: openssl x509 -in FILE -noout -pubkey"
        case let other where other.hasSuffix("PRIVATE KEY"):
            advice = "it belongs to the backend only, and nodes need its public half: openssl pkey -in FILE -pubout"
        default: advice = "expected PUBLIC KEY"
        }
        throw TokenKeyError("a PEM block \(label): \(advice)")
    }

    /// Decodes base64 with or without padding and line breaks.
    private static func decode(_ text: String) -> [UInt8]? {
        let digits = text.utf8.filter { !" \t\r\n=".utf8.contains($0) }.map { digit in
            digit == UInt8(ascii: "+") ? UInt8(ascii: "-") : digit == UInt8(ascii: "/") ? UInt8(ascii: "_") : digit
        }
        return Base64.url.decode(digits)
    }
}
