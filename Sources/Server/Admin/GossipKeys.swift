import JSON

/// A request to a node's gossip keyring: `GET /gossip/keys`, or `POST /gossip/keys` with one of these JSON objects:
///
///     {"operation":"show"}
///     {"operation":"install","key":"<64 hexadecimal digits>"}
///     {"operation":"use","fingerprint":"<8 digits>"}
///     {"operation":"remove","fingerprint":"<8 digits>"}
package enum GossipKeysRequest: Equatable, Sendable {
    case list
    /// Reveals the keys, for a node that is to join.
    case show
    case install(key: String)
    case use(fingerprint: String)
    case remove(fingerprint: String)

    /// Returns nil if the body is none of these objects.
    package init?(json: [UInt8]) {
        guard let body = try? JSONMembers(json, ignoresCase: true) else { return nil }
        switch (body.string("operation")?.lowercased(), body.string("key"), body.string("fingerprint")) {
        case ("show", nil, nil): self = .show
        case ("install", .some(let key), nil): self = .install(key: key)
        case ("use", nil, .some(let fingerprint)): self = .use(fingerprint: fingerprint)
        case ("remove", nil, .some(let fingerprint)): self = .remove(fingerprint: fingerprint)
        default: return nil
        }
    }

    /// The body of the request. Empty for `.list`.
    package func json() -> [UInt8] {
        switch self {
        case .list: []
        case .show: Array(#"{"operation":"show"}"#.utf8)
        case .install(let key): Array(#"{"operation":"install","key":\#(json: key)}"#.utf8)
        case .use(let fingerprint): Array(#"{"operation":"use","fingerprint":\#(json: fingerprint)}"#.utf8)
        case .remove(let fingerprint): Array(#"{"operation":"remove","fingerprint":\#(json: fingerprint)}"#.utf8)
        }
    }
}

/// A node's keyring.
package struct GossipKeysReport: AdminReport, Equatable, Sendable {
    package var node: String
    /// The fingerprints. The first key encrypts.
    package var keys: [String]
    /// The keys themselves, in hexadecimal. Only in the answer to `show`.
    package var values: [String]?

    package init(node: String, keys: [String]) {
        self.node = node
        self.keys = keys
    }
}

/// A node's answer to a `GossipKeysRequest`.
package enum GossipKeysAnswer: Sendable {
    /// The keyring after the request.
    case keys(GossipKeysReport)
    /// Nothing was changed, for this reason.
    case refused(String)
}

/// The JSON object with which the admin port refuses a request.
package struct AdminRefusal: Codable, Sendable {
    package var error: String

    package init?(json: [UInt8]) {
        guard let refusal = try? AdminJSON.decode(AdminRefusal.self, from: json) else { return nil }
        self = refusal
    }
}
