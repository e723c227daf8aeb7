import Primitives
import SystemOpenSSL

/// The secrets of `vencejo dev`, where the developer has set none.
struct DevSecrets: Sendable {
    var apiKey: String
    var tokenSecret: String
    var pusherSecret: String
    /// For Redis clients and the console. May be empty.
    var password: String

    /// The same at each start, so that an application's settings keep working. On loopback they guard nothing that is
    /// not open anyway.
    static let wellKnown = DevSecrets(
        apiKey: "vencejo-dev-api-key",
        tokenSecret: "vencejo-dev-token-secret-for-trials-only",
        pusherSecret: "a-secret-for-trials-only",
        password: ""
    )

    static func random() throws -> DevSecrets {
        func secret() throws -> String { Hex.text(try SecureRandom.bytes(count: 16)) }
        return try DevSecrets(apiKey: secret(), tokenSecret: secret(), pusherSecret: secret(), password: secret())
    }
}
