import FoundationEssentials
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

    private struct Body: Encodable {
        var operation: String
        var key: String?
        var fingerprint: String?
    }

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
        let body: Body
        switch self {
        case .list: return []
        case .show: body = Body(operation: "show")
        case .install(let key): body = Body(operation: "install", key: key)
        case .use(let fingerprint): body = Body(operation: "use", fingerprint: fingerprint)
        case .remove(let fingerprint): body = Body(operation: "remove", fingerprint: fingerprint)
        }
        return (try? JSONEncoder().encode(body)).map { [UInt8]($0) } ?? []
    }
}

/// A node's keyring.
package struct GossipKeysReport: Codable, Equatable, Sendable {
    package var node: String
    /// The fingerprints. The first key encrypts.
    package var keys: [String]
    /// The keys themselves, in hexadecimal. Only in the answer to `show`.
    package var values: [String]?

    package init(node: String, keys: [String]) {
        self.node = node
        self.keys = keys
    }

    package func json() -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        return (try? encoder.encode(self)).map { String(decoding: $0, as: UTF8.self) } ?? "{}"
    }

    package init(json: [UInt8]) throws { self = try JSONDecoder().decode(GossipKeysReport.self, from: Data(json)) }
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
        guard let refusal = try? JSONDecoder().decode(AdminRefusal.self, from: Data(json)) else { return nil }
        self = refusal
    }
}
