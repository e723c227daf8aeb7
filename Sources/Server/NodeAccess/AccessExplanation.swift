import Access
import ClusterConfiguration
import EventLoops
import HTTP
import JSON
import Logging
import NodeKit
import NodeSettings
import Tokens

/// The answer of `vencejo explain`: whether a client may do something in a room, and by which rule.
package struct AccessExplanation: Equatable, Sendable {
    package enum Client: Sendable {
        case anonymous
        case user(String, roles: [String])
        /// For a connection or for a subscription.
        case token(String)
        case backend

        /// A token is ASCII, so this also reads one in UTF-16, after a byte order mark, or with line breaks.
        package init(pastedToken bytes: [UInt8]) {
            self = .token(String(decoding: bytes.filter { 0x20..<0x7F ~= $0 }, as: UTF8.self))
        }
    }

    package enum Request: String, CaseIterable, Sendable {
        case subscribe, history, publish, presence
        case shareCursor = "share-cursor"

        fileprivate var action: Action {
            switch self {
            case .subscribe, .history: .read
            case .publish: .publish
            case .presence: .presence
            case .shareCursor: .shareCursor
            }
        }
    }

    package let isAllowed: Bool
    /// The setting that decides, or `token` or `room`.
    package let rule: String
    package let reason: String
    /// Which client the answer applies to, and what was not checked.
    package private(set) var notes: [String] = []

    static func allowed(_ rule: String, _ reason: String) -> Self { Self(isAllowed: true, rule: rule, reason: reason) }
    static func denied(_ rule: String, _ reason: String) -> Self { Self(isAllowed: false, rule: rule, reason: reason) }

    package func json() -> String {
        #"{"allowed":\#(isAllowed),"rule":\#(json: rule),"reason":\#(json: reason),"notes":\#(json: notes)}"#
    }

    /// Why no client could name this room, or nil.
    package static func problem(ofRoom room: String, _ configuration: ClusterConfiguration) -> String? {
        let limit = configuration.limits.roomNameBytes
        let isValid = (1...limit).contains(room.utf8.count) && room.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F }
        return isValid ? nil : "a room name must have 1 to \(limit) bytes and no control characters"
    }

    /// Throws if there is a token, but no keys to check it with. Loads them unless `loadedKeys` is given.
    package static func explain(
        _ request: Request,
        in room: String,
        by client: Client,
        _ configuration: ClusterConfiguration,
        _ loadedKeys: TokenKeys? = nil
    ) async throws -> AccessExplanation {
        let auth = configuration.auth
        var identity = Identity()
        var notes: [String] = []
        switch client {
        case .anonymous:
            if auth.stage == .upgrade, auth.connectURL.isEmpty {
                return .denied("auth.stage", "it is \"upgrade\", so clients without a token cannot connect")
            }
        case .backend:
            identity = Identity(isBackend: !configuration.allAPIKeys.isEmpty)
            if !identity.isBackend { notes.append("auth.api_key is not set here, so a backend is a guest") }
        case .user(let name, let roles) where auth.knowsUsers: identity = Identity(provenUser: name, roles: roles)
        case .user(let name, _):
            identity.user = Array(name.utf8)
            notes.append(
                "auth.token_secret is not set here, nor any other authentication method, so the client is a guest"
            )
        case .token(let token):
            let keys = if let loadedKeys { loadedKeys } else { try await Self.keys(configuration) }
            do throws(TokenRefusal) {
                var claims = try keys.verify(Array(token.utf8)[...], at: WallClock.now())
                if let subscription = claims.subscription {
                    claims.rooms = [subscription]
                    claims.roles = []
                    claims.permissions = []
                    notes.append("the token is for a subscription; the connection token may grant more")
                }
                if let excess = claims.excessRooms(over: configuration.limits.roomsPerConnection) {
                    return .denied("limits.rooms_per_connection", "the token \(excess)")
                }
                identity = Identity(claims)
                let user = SettingText.quote(String(decoding: claims.user, as: UTF8.self))
                notes.append("the token has the user \(user) and the roles \(claims.roles)")
                notes += claims.ignored.map { "it is accepted without \($0)" }
            } catch {
                return .denied("token", error.text)
            }
        }
        var explanation = ConfiguredAccess(configuration).explain(identity, request.action, room)
        if explanation.isAllowed { notes.append("revocations and limits of the running cluster were not checked") }
        explanation.notes = notes
        return explanation
    }

    /// Reads or fetches the keys as a node does.
    private static func keys(_ configuration: ClusterConfiguration) async throws -> TokenKeys {
        let live = LiveSettings(configuration)
        guard let tokens = try ClientTokens(configuration, live) else {
            throw NodeError.tokens("there is no token signing key: set VENCEJO_AUTH_TOKEN_SECRET as for the nodes")
        }
        var logger = Logger(label: "vencejo") { StreamLogHandler.standardError(label: $0) }
        logger.logLevel = .warning
        let shards = Shards(count: 1)
        try await tokens.fetchFirst(live, shards[0], logger)
        try await shards.shutDown()
        guard HTTPURL(configuration.auth.tokenKeys) == nil || tokens.hasFetched else {
            throw NodeError.tokens("the token cannot be checked without the keys at auth.token_keys")
        }
        return tokens.keys
    }
}
