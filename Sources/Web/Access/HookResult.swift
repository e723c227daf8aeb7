import Primitives

/// A decision that a node can leave to the application's backend. Centrifugo calls these proxies. The raw value is the
/// setting with the backend's URL.
package enum Hook: String, CaseIterable, Sendable {
    case connect = "auth.connect_url"
    case refresh = "auth.refresh_url"
    case subscribe = "namespace.subscribe_url"
    case subRefresh = "namespace.sub_refresh_url"
    case publish = "namespace.publish_url"
    case rpc = "gateway.rpc_url"

    /// The backend may act on the request, so it must not be repeated.
    package var hasEffects: Bool { self == .publish || self == .rpc }
}

/// What a backend adds when it accepts a request. Each hook uses some of the members, and the rest are empty.
package struct HookResult: Equatable, Sendable {
    /// The client's data and permissions in a room. For `refresh`, its `info` is that of the connection.
    package var details = RoomDetails()
    /// When the connection or subscription expires, in milliseconds since 1970.
    package var end: Timestamp?
    package var isExpired = false
    /// Replaces the connection's `meta`.
    package var meta: [UInt8] = []
    /// Replace the connection's roles and the permissions of its `caps`. Nil keeps them.
    package var roles: [String]?
    package var permissions: [RoomPermission]?
    /// The result of an RPC, or the payload that replaces that of a publish.
    package var data: [UInt8]?
    /// A JSON object of strings.
    package var tags: [UInt8]?
    /// The same for the message that an edit or an append changes.
    package var newTags: [UInt8]?
    package var idempotencyKey: [UInt8] = []
    /// Replaces the row key of a publish to a keyed room.
    package var key: [UInt8] = []
    /// Centrifugo's options of a publish. A version of 0 is none.
    package var skipsHistory = false
    package var version: UInt64 = 0
    package var versionEpoch: [UInt8] = []
    /// Members that are not supported, and that would change the meaning of the request.
    package var unsupported: [String] = []

    package init() {}
}
