import Access
import Foundation
import Primitives
import Rooms
import SystemOpenSSL
import Testing

@testable import Tokens

@Suite struct TokenKeysTests {
    private static let secret = "a secret for tests"
    /// 2025-01-01.
    private static let now: Timestamp = 1_735_689_600_000

    private func keys(
        secret: String = secret,
        file: String? = nil,
        audience: String = "",
        issuer: String = "",
        roles: String = "roles"
    ) throws -> TokenKeys {
        TokenKeys(try TokenRules(secret: secret, file: file, audience: audience, issuer: issuer, roles: roles))
    }

    private func token(_ claims: String, secret: String = secret) throws -> String {
        try TokenKeys.sign(Array(claims.utf8), secret: secret)
    }

    /// Returns the reason of the refusal, or nil.
    private func refusal(of token: String, by keys: TokenKeys, at time: Timestamp = now) -> TokenRefusal.Reason? {
        do throws(TokenRefusal) {
            _ = try keys.verify(Array(token.utf8)[...], at: time)
            return nil
        } catch {
            return error.reason
        }
    }

    /// `Signed` has a key and a token of each algorithm, made by PyJWT.
    private func signed(_ name: String) throws -> String {
        let folder = URL(filePath: #filePath).deletingLastPathComponent().appendingPathComponent("Signed")
        return try String(contentsOf: folder.appendingPathComponent(name), encoding: .utf8)
    }

    // MARK: Signatures

    @Test("an unknown key triggers a fetch, and has a minute to appear at the URL")
    func fetchedKeys() throws {
        let token = Array(try token(#"{"sub":"ann"}"#).utf8)[...]
        func remedies(_ secret: String, _ areFetched: Bool) throws -> [TokenRefusal.Remedy?] {
            let rules = try TokenRules(secret: secret, file: nil, audience: "", issuer: "", roles: "roles")
            let keys = TokenKeys(rules, areFetched: areFetched)
            return ([0, 59_000, 61_000] as [Timestamp]).map { later in
                let refusal = #expect(throws: TokenRefusal.self) { try keys.verify(token, at: Self.now + later) }
                #expect(keys.takeMissing() == areFetched && !keys.takeMissing())
                return refusal?.remedy
            }
        }
        #expect(try remedies("", true) == [.retryLater, .retryLater, .newToken])
        #expect(try remedies("", false) == [.nothing, .nothing, .nothing])
        // Issuers may give a new key the name of the old one, or none.
        #expect(try remedies("the key before", true) == [.retryLater, .retryLater, .newToken])
    }

    @Test("refusals stay temporary while the key URL is down, but an expired token is refused immediately")
    func unreachableKeys() throws {
        let rules = try TokenRules(secret: "", file: nil, audience: "", issuer: "", roles: "roles")
        let keys = TokenKeys(rules, areFetched: true)
        func remedy(_ claims: String, after seconds: Timestamp) throws -> TokenRefusal.Remedy? {
            let token = Array(try token(claims).utf8)[...]
            return #expect(throws: TokenRefusal.self) { try keys.verify(token, at: Self.now + seconds * 1000) }?.remedy
        }
        #expect(try remedy("{}", after: 0) == .retryLater)
        keys.waitLonger()
        #expect(try remedy("{}", after: 70) == .retryLater)
        #expect(try remedy("{}", after: 131) == .newToken)
        #expect(try remedy(#"{"exp":1}"#, after: 0) == .newToken)
    }

    @Test("the example of RFC 7515, A.1 is valid until its claim exp")
    func example() throws {
        let key = "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow"
        let token =
            "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6"
            + "Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"
        let keys = try keys(secret: "", file: #"{"kty":"oct","k":"\#(key)"}"#, issuer: "joe")
        #expect(refusal(of: token, by: keys, at: 1_300_819_379_999) == nil)
        #expect(refusal(of: token, by: keys, at: 1_300_819_380_000) == .expired)
    }

    @Test("tokens of another library are valid with every algorithm, and with no other key of the set")
    func algorithms() throws {
        let file = try signed("keys.json")
        let set = try keys(secret: "", file: file)
        let tokens = try JSONDecoder().decode([String: String].self, from: Data(signed("tokens.json").utf8))
        #expect(tokens.count == 10)
        for (algorithm, token) in tokens {
            let claims = try set.verify(Array(token.utf8)[...], at: Self.now)
            #expect(claims.user == Array("ann".utf8), "\(algorithm)")
            let parts = token.split(separator: ".")
            for other in tokens.values where other != token {
                let mixed = "\(parts[0]).\(parts[1]).\(other.split(separator: ".")[2])"
                #expect(refusal(of: mixed, by: set) == .signature, "\(algorithm)")
            }
        }
        let pem = try keys(secret: "", file: signed("rsa.pem").replacing("\n", with: "\r\n"))
        #expect(refusal(of: try #require(tokens["PS384"]), by: pem) == nil)
        #expect(refusal(of: try #require(tokens["ES256"]), by: pem) == .key)
    }

    @Test("a forged token is refused, whatever its header says")
    func forged() throws {
        let pem = try signed("rsa.pem")
        let set = try keys(secret: "", file: pem)
        // A public key must not be accepted as an HMAC secret.
        #expect(refusal(of: try token(#"{"sub":"ann"}"#, secret: pem), by: set) == .key)
        func coded(_ text: String) -> String { String(decoding: Base64.url.encode(Array(text.utf8)), as: UTF8.self) }
        let own = try keys()
        let good = try token(#"{"sub":"ann"}"#)
        let parts = good.split(separator: ".").map(String.init)
        let cases: [(String, TokenRefusal.Reason)] = [
            ("\(coded(#"{"alg":"none"}"#)).\(parts[1]).", .signature),
            ("\(coded(#"{"alg":"hs256"}"#)).\(parts[1]).\(parts[2])", .signature),
            ("\(coded(#"{"alg":"HS256","crit":["exp"]}"#)).\(parts[1]).\(parts[2])", .malformed),
            ("\(coded(#"{"alg":"none","alg":"HS256"}"#)).\(parts[1]).\(parts[2])", .malformed),
            ("\(parts[0]).\(coded(#"{"sub":"bob"}"#)).\(parts[2])", .signature),
            ("\(parts[0]).\(parts[1])", .malformed), ("\(good).", .malformed), ("", .malformed),
            ("\(good)=", .malformed), ("\(good.dropLast())", .malformed), ("\(parts[0]).\(parts[1]).", .signature),
            (String(repeating: "a", count: 1 << 20), .malformed),
            (try token(#"{"sub":"ann","sub":"bob"}"#), .malformed), (try token(#"["ann"]"#), .malformed),
            (try token(#"{"sub":"ann"}"#, secret: "another"), .signature),
        ]
        for (token, reason) in cases { #expect(refusal(of: token, by: own) == reason, "\(token.prefix(200))") }
        #expect(refusal(of: good, by: own) == nil)
    }

    @Test("a token with a key id is checked against that key, and keys without ids are tried for every token")
    func keyNames() throws {
        func row(_ name: String, _ secret: String) -> String {
            let key = String(decoding: Base64.url.encode(Array(secret.utf8)), as: UTF8.self)
            return #"{"kty":"oct","kid":"\#(name)","k":"\#(key)"}"#
        }
        let set = try keys(secret: "", file: #"{"keys":[\#(row("old", "one")),\#(row("new", "two"))]}"#)
        func named(_ name: String, _ secret: String) throws -> String {
            let header = String(
                decoding: Base64.url.encode(Array(#"{"alg":"HS256","kid":"\#(name)"}"#.utf8)),
                as: UTF8.self
            )
            let claims = String(decoding: Base64.url.encode(Array("{}".utf8)), as: UTF8.self)
            let code = try Digest.hmacSHA256(key: Array(secret.utf8), message: Array("\(header).\(claims)".utf8))
            return "\(header).\(claims)." + String(decoding: Base64.url.encode(code), as: UTF8.self)
        }
        #expect(refusal(of: try named("old", "one"), by: set) == nil)
        #expect(refusal(of: try named("new", "two"), by: set) == nil)
        #expect(refusal(of: try named("new", "one"), by: set) == .signature)
        #expect(refusal(of: try named("gone", "one"), by: set) == .key)
        #expect(refusal(of: try token("{}", secret: "two"), by: set) == nil, "it names none, so both are tried")
        #expect(refusal(of: try named("any", "one"), by: try keys(secret: "one")) == nil)
        // The keys are rotated at run time.
        set.use(try TokenRules(secret: "three", file: nil, audience: "", issuer: "", roles: "roles"))
        #expect(refusal(of: try token("{}", secret: "three"), by: set) == nil)
        #expect(refusal(of: try token("{}", secret: "two"), by: set) == .signature)
    }

    @Test("a key that names another algorithm or another use verifies no token")
    func restrictedKeys() throws {
        let secret = String(decoding: Base64.url.encode(Array("one".utf8)), as: UTF8.self)
        let cases: [(String, TokenRefusal.Reason?)] = [
            (#""alg":"HS256""#, nil), (#""alg":"HS512""#, .signature), (#""alg":"A256KW""#, .signature),
            (#""use":"enc""#, .signature),
        ]
        let token = try token("{}", secret: "one")
        for (member, reason) in cases {
            let file = #"{"keys":[{"kty":"oct","k":"AQ"},{"kty":"oct","k":"\#(secret)",\#(member)}]}"#
            let set = try keys(secret: "", file: file)
            #expect(refusal(of: token, by: set) == reason, "\(member)")
        }
    }

    @Test("an unusable key is reported, and does not invalidate the set")
    func mixedSet() throws {
        let weak = #"{"kty":"RSA","kid":"weak","n":"wfHx8Q","e":"AQAB"}"#
        let secret = String(decoding: Base64.url.encode(Array("one".utf8)), as: UTF8.self)
        let good = #"{"kty":"oct","kid":"good","k":"\#(secret)"}"#
        let rules = try TokenRules(
            secret: "",
            file: #"{"keys":[\#(weak),{"kty":"new"},\#(good)]}"#,
            audience: "",
            issuer: "",
            roles: "roles"
        )
        #expect(rules.keyCount == 1 && rules.skippedKeys.count == 1)
        #expect(rules.skippedKeys.first?.contains("key weak: an RSA key of 32 bits") == true)
        #expect(refusal(of: try token("{}", secret: "one"), by: TokenKeys(rules)) == nil)
    }

    @Test("a token that names its key is accepted wherever that key is in a large set")
    func largeSet() throws {
        func encoded(_ bytes: some Sequence<UInt8>) -> String {
            String(decoding: Base64.url.encode(Array(bytes)), as: UTF8.self)
        }
        let rows = (1...9).map { #"{"kty":"oct","kid":"k\#($0)","k":"\#(encoded("secret \($0)".utf8))"}"# }
        let keys = try keys(secret: "", file: #"{"keys":[\#(rows.joined(separator: ","))]}"#)
        for number in 1...9 {
            let signed = encoded(#"{"alg":"HS256","kid":"k\#(number)"}"#.utf8) + "." + encoded("{}".utf8)
            let code = try Digest.hmacSHA256(key: Array("secret \(number)".utf8), message: Array(signed.utf8))
            #expect(refusal(of: signed + "." + encoded(code), by: keys) == nil, "key \(number)")
        }
    }

    @Test("a public key is read however people paste it")
    func pastedKeys() throws {
        let pem = try signed("rsa.pem")
        let lines = pem.split(separator: "\n")
        let tokens = try JSONDecoder().decode([String: String].self, from: Data(signed("tokens.json").utf8))
        let token = try #require(tokens["PS384"])
        for text in [
            lines.joined(separator: #"\n"#), lines.joined(separator: " "), lines.dropFirst().dropLast().joined(),
            lines.dropFirst().dropLast().joined(separator: "\r\n"),
            // PKCS #1 lacks the first 24 bytes, which name the algorithm.
            "-----BEGIN RSA PUBLIC KEY-----\(lines.dropFirst().dropLast().joined().dropFirst(32))-----END ",
        ] {
            #expect(refusal(of: token, by: try keys(secret: "", file: text)) == nil, "\(text)")
        }
    }

    @Test("the newer name of an algorithm means the same")
    func algorithmNames() throws {
        let tokens = try JSONDecoder().decode([String: String].self, from: Data(signed("tokens.json").utf8))
        let token = try #require(tokens["EdDSA"])
        for name in ["EdDSA", "Ed25519"] {
            let file = try signed("keys.json").replacing(#""kty": "OKP""#, with: #""kty": "OKP", "alg": "\#(name)""#)
            #expect(refusal(of: token, by: try keys(secret: "", file: file)) == nil)
        }
        // With another header, the signature is not valid, but the algorithm is known.
        let header = String(decoding: Base64.url.encode(Array(#"{"alg":"Ed25519"}"#.utf8)), as: UTF8.self)
        let renamed = header + token[(token.firstIndex(of: ".") ?? token.startIndex)...]
        let refused = #expect(throws: TokenRefusal.self) {
            try keys(secret: "", file: signed("keys.json")).verify(Array(renamed.utf8)[...], at: Self.now)
        }
        #expect(refused?.text == "the token's signature is not valid")
    }

    @Test("a file without a usable key says what is wrong with it")
    func badFiles() {
        let cases = [
            ("", "there is no key"), ("my secret", "auth.token_secret"), ("ssh-rsa AAAA ann@home", "ssh-keygen"),
            ("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n", "-pubout"),
            ("-----BEGIN PUBLIC KEY-----\nAAAA\n", "without an end"), ("{", "not a JWK set"),
            (#"{"keys":[]}"#, "it contains no signing key"),
            (#"{"keys":{}}"#, "keys is not an array"),
            (#"{"kty":"oct","k":"a+b"}"#, "k is missing or not in base64url"),
            (#"{"kty":"EC","crv":"P-256","kid":"x","x":"AQ","y":"AQ"}"#, "key x: x and y must have 32 bytes"),
            (#"{"kty":"RSA","n":"wfHx8Q","e":"AQAB"}"#, "an RSA key of 32 bits"),
            ("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "a PEM block CERTIFICATE"),
            ("-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n", "not a key for RSA"),
        ]
        for (file, text) in cases {
            do {
                _ = try keys(file: file)
                Issue.record("accepted: \(file)")
            } catch {
                #expect("\(error)".contains(text), "\(error)")
            }
        }
    }

    // MARK: Claims

    @Test("claims have the same meaning as in Centrifugo")
    func claims() throws {
        let keys = try keys(audience: "chat", issuer: "shop", roles: "realm_access.roles")
        let token = try token(
            """
            {"sub":"42","aud":["other","chat"],"iss":"shop","exp":1735689700.5,"nbf":1735689660,"iat":1,
             "realm_access":{"roles":["editor"]},"subs":{"b":{},"a":{"override":{}}},"channels":["ignored"],
             "caps":[{"channels":["news*"],"match":"wildcard","allow":["sub","hst"]},
                     {"channels":["exact*"],"allow":["pub","prs"]}],"info":{"name":"Ann"},"unknown":null}
            """
        )
        let claims = try keys.verify(Array(token.utf8)[...], at: Self.now)
        #expect(claims.user == Array("42".utf8) && claims.roles == ["editor"] && claims.subscription == nil)
        #expect(claims.rooms == [RoomName("a"), RoomName("b")] && claims.end == 1_735_689_700_500)
        let identity = Identity(claims)
        let closed = AccessRules(
            anonymousSubscribe: false,
            anonymousPublish: false,
            subscribeRoles: ["admin"],
            publishRoles: ["admin"],
            knowsUsers: true
        )
        func may(_ action: Action, _ room: String) -> Bool {
            Access.decide(identity, action, RoomName(room), under: closed) == nil
        }
        #expect(may(.read, "news:1") && !may(.publish, "news:1") && !may(.read, "new"))
        #expect(may(.publish, "exact*") && !may(.publish, "exact1") && !may(.read, "exact*"))
        #expect(may(.presence, "exact*") && may(.presence, "news:1") && !may(.presence, "c"))
        #expect(may(.read, "a") && !may(.publish, "a") && !may(.read, "c"))
    }

    @Test("a token's per-room data is preserved, whether JSON or base64")
    func details() throws {
        let keys = try keys()
        func claims(_ text: String) throws -> TokenClaims {
            try keys.verify(Array(token(text).utf8)[...], at: Self.now)
        }
        #expect(try claims(#"{"info":"Ann"}"#).info == Array(#""Ann""#.utf8))
        #expect(try claims(#"{"b64info":"eyJhIjoxfQ=="}"#).info == Array(#"{"a":1}"#.utf8))
        let connection = try claims(#"{"subs":{"a":{"data":{"n":1},"info":[2]},"b":{}}}"#)
        #expect(
            connection.details == [RoomName("a"): RoomDetails(info: Array("[2]".utf8), data: Array(#"{"n":1}"#.utf8))]
        )
        let subscription = try claims(#"{"channel":"a","client":"c1","info":{"x":1},"b64data":"aGk="}"#)
        #expect(subscription.connection == Array("c1".utf8) && subscription.info.isEmpty)
        let details = RoomDetails(info: Array(#"{"x":1}"#.utf8), data: Array("hi".utf8))
        #expect(subscription.details == [RoomName("a"): details])
        #expect(try claims(#"{"channel":"a","allow":["hst"]}"#).details.isEmpty)
        #expect(try claims(#"{"channel":"a","allow":["pub"]}"#).details[RoomName("a")]?.mayPublish == true)
    }

    @Test("a claim that restricts the client is obeyed, or the token is refused")
    func restrictions() throws {
        let keys = try keys()
        func claims(_ text: String) throws -> TokenClaims {
            try keys.verify(Array(token(text).utf8)[...], at: Self.now)
        }
        func tokens(_ options: String) -> [String] {
            [#"{"channel":"a",\#(options)}"#, #"{"subs":{"a":{\#(options)}}}"#]
        }
        let filter = #""server_tags_filter":{"key":"team","cmp":"eq","val":"sales"}"#
        let hiding = [
            #""override":{"presence":{"value":false}}"#, #""override":{"presence":false}"#,
            #""override":{"presence":{"value":true},"join_leave":{"value":false}}"#,
        ]
        for text in hiding.flatMap(tokens) { #expect(try claims(text).details[RoomName("a")]?.isHidden == true) }
        for text in tokens(filter) { #expect(try claims(text).details[RoomName("a")]?.filter != nil) }
        #expect(try claims("{\(filter)}").filter != nil)
        let refused =
            [#""server_tags_filter":[{"key":"a"}]"#, #""override":"hidden""#].flatMap(tokens) + [
                "{\(hiding[0])}", #"{"subs":{"a":{"expire_at":1800000000}}}"#,
                #"{"caps":[{"channels":["a.*"],"match":"regex","allow":["sub"],\#(filter)}]}"#,
                #"{"subs":{"a":{\#(filter),\#(filter)}}}"#,
            ]
        for text in refused { #expect(throws: TokenRefusal.self, "\(text)") { try claims(text) } }
        let unset = ["null", "{}", "[]", #""""#].map { #""server_tags_filter":\#($0),"override":\#($0)"# }
        for text in unset.flatMap(tokens) { #expect(try claims(text).details.isEmpty) }
    }

    @Test("unsupported claims that only add permissions are reported, and do not invalidate the token")
    func ignoredClaims() throws {
        let keys = try keys()
        for (text, reason) in [
            (
                #"{"caps":[{"channels":["a"],"match":"regex","allow":["sub"]},{"channels":["b"],"allow":["sub"]}]}"#,
                "regex"
            ),
            (#"{"caps":{}}"#, "caps"), (#"{"roles":[{"id":1}]}"#, "roles"),
        ] {
            let claims = try keys.verify(Array(token(text).utf8)[...], at: Self.now)
            #expect(claims.ignored.count == 1 && claims.ignored.first?.contains(reason) == true, "\(text)")
            #expect(claims.permissions.count == (reason == "regex" ? 1 : 0) && claims.roles.isEmpty)
        }
        let empty = try keys.verify(Array(token(#"{"channel":"","channels":["","a"]}"#).utf8)[...], at: Self.now)
        #expect(empty.subscription == nil && empty.rooms == [RoomName("a")] && empty.ignored.isEmpty)
    }

    @Test("the claim with the roles may have dots in its name")
    func roles() throws {
        let keys = try keys(roles: "https://example.org/roles")
        let token = try token(#"{"https://example.org/roles":["editor"]}"#)
        #expect(try keys.verify(Array(token.utf8)[...], at: Self.now).roles == ["editor"])
        #expect(try self.keys(roles: ".").verify(Array(token.utf8)[...], at: Self.now).roles == [])
    }

    @Test("expire_at overrides the connection's expiry, and 0 means never")
    func end() throws {
        let keys = try keys()
        func end(_ claims: String) throws -> Timestamp? {
            try keys.verify(Array(token(claims).utf8)[...], at: Self.now).end
        }
        #expect(try end("{}") == nil)
        #expect(try end(#"{"exp":2000000000}"#) == 2_000_000_000_000)
        #expect(try end(#"{"exp":2000000000,"expire_at":1800000000}"#) == 1_800_000_000_000)
        #expect(try end(#"{"exp":2000000000,"expire_at":0}"#) == nil)
    }

    @Test("a token whose expire_at has passed is expired, whatever its exp", arguments: ["", #""exp":2000000000,"#])
    func pastEnd(_ others: String) throws {
        for subject in [#""sub":"ann""#, #""channel":"news""#] {
            let old = Array(try token(#"{\#(others)\#(subject),"expire_at":1700000000}"#).utf8)
            let refusal = #expect(throws: TokenRefusal.self) { try keys().verify(old[...], at: Self.now) }
            #expect(refusal?.reason == .expired)
        }
    }

    @Test("invalid claims are refused, and the reason names them")
    func badClaims() throws {
        let keys = try keys(audience: "chat", issuer: "shop")
        let head = #""aud":"chat","iss":"shop""#
        let cases: [(String, TokenRefusal.Reason)] = [
            (#"{\#(head),"exp":1735689599}"#, .expired), (#"{\#(head),"nbf":1735689661}"#, .early),
            (#"{\#(head),"exp":1735689600,"expire_at":0}"#, .expired), (#"{\#(head),"exp":1735689700000}"#, .malformed),
            (#"{"iss":"shop"}"#, .audience), (#"{"aud":["a"],"iss":"shop"}"#, .audience), (#"{"aud":"chat"}"#, .issuer),
            (#"{"aud":"chat","iss":"shopping"}"#, .issuer),
            (#"{\#(head),"exp":"soon"}"#, .malformed), (#"{\#(head),"sub":42}"#, .malformed),
            (#"{\#(head),"sub":"a\nb"}"#, .malformed), (#"{\#(head),"channels":[1]}"#, .malformed),
            (#"{\#(head),"subs":[1]}"#, .malformed), (#"{\#(head),"b64info":"?"}"#, .malformed),
            (#"{\#(head),"channel":5}"#, .malformed), (#"{\#(head),"expire_at":1735689600}"#, .expired),
            (#"{\#(head),"sub":"a\u007f"}"#, .malformed),
        ]
        for (claims, reason) in cases {
            #expect(refusal(of: try token(claims), by: keys) == reason, "\(claims)")
        }
        #expect(refusal(of: try token(#"{\#(head),"roles":"one"}"#), by: keys) == nil, "one role needs no list")
    }

    @Test("a token may name 1,000 rooms, and one without a key id is tried against eight keys")
    func limits() throws {
        let long = try token(#"{"channels":\#((0..<1000).map { "conversations:of-acme:\($0)" })}"#)
        #expect(try keys().verify(Array(long.utf8)[...], at: Self.now).rooms.count == 1000)
        for others in [7, 8] {
            let rows = String(repeating: #"{"kty":"oct","k":"AQ"},"#, count: others)
            let set = try keys(secret: "", file: #"{"keys":[\#(rows){"kty":"oct","k":"b25l"}]}"#)
            let isAccepted = try refusal(of: token("{}", secret: "one"), by: set) == nil
            #expect(isAccepted == (others == 7))
        }
    }

    @Test("the wait for a key lasts exactly a minute, is kept for 256 keys, and starts over with new rules")
    func missingKeys() throws {
        let rules = try TokenRules(secret: "", file: nil, audience: "", issuer: "", roles: "roles")
        let keys = TokenKeys(rules, areFetched: true)
        func waits(_ number: Int, at time: Timestamp) throws -> Bool {
            let text = try token(#"{"exp":100,"n":\#(number)}"#)
            let refusal = #expect(throws: TokenRefusal.self) { try keys.verify(ArraySlice(text.utf8), at: time) }
            return refusal?.remedy == .retryLater
        }
        for number in 0..<256 { _ = try waits(number, at: Timestamp(number)) }
        let steps: [(Int, Timestamp, Bool)] = [
            (0, 59_999, true), (0, 60_000, false), (256, 60_000, true), (0, 60_000, true), (9, 70_000, false),
            (0, 100_000, false),
        ]
        for (number, time, expected) in steps { #expect(try waits(number, at: time) == expected, "\(number) \(time)") }
        keys.use(rules)
        #expect(try waits(9, at: 70_000))
    }
}
