import Access
import ClusterConfiguration
import NodeSettings
import Rooms
import Sessions

/// Asks the access function what a node with this configuration would answer, and puts its rule into words.
struct ConfiguredAccess {
    private let configuration: ClusterConfiguration
    private let privatePrefixes: PrivatePrefixes
    private let roomsOfNodes: Set<String>

    init(_ configuration: ClusterConfiguration) {
        self.configuration = configuration
        privatePrefixes = PrivatePrefixes(configuration)
        roomsOfNodes = Set(configuration.roomsOfNodes)
    }

    func explain(_ identity: Identity, _ action: Action, _ room: String) -> AccessExplanation {
        let namespace = configuration.namespace(for: room.utf8)
        let name = RoomName(room)
        if action == .shareCursor, case let reading = explain(identity, .read, room), !reading.isAllowed {
            return reading
        }
        if action == .publish, roomsOfNodes.contains(room) {
            return .denied("room", "only the nodes write to the lifecycle room, mirrors and dead letters of webhooks")
        }
        if action == .presence, !namespace.presence { return .denied("\(namespace.keyPath).presence", "it is false") }
        let rules =
            room.hasPrefix(RoomForwarder.deadLetterPrefix) && roomsOfNodes.contains(room)
            ? AccessRules.tokensOnly
            : GatewayNamespace(namespace, of: configuration, privatePrefixes).accessRules(
                knowsUsers: configuration.auth.knowsUsers,
                deniesByDefault: configuration.auth.closesRooms
            )
        let isGranted = action == .publish && identity.details[name]?.mayPublish == true
        return describe(Access.explain(identity, action, name, under: rules, isGranted: isGranted), action, namespace)
    }

    private func describe(
        _ decision: AccessDecision,
        _ action: Action,
        _ namespace: ClusterConfiguration.Namespace
    ) -> AccessExplanation {
        let (key, roles) = namespace.roles(for: action)
        let list = "[\(roles.map(SettingText.quote).joined(separator: ", "))]"
        let guests = "\(namespace.keyPath).anonymous_\(action == .publish ? "publish" : "subscribe")"
        let byDefault = "it is \"\(configuration.auth.defaultAccess.rawValue)\", and \(key) is empty"
        return switch decision {
        case .allowed(.backend): .allowed("auth.api_key", "backends may use every room")
        case .allowed(.token): .allowed("token", "its claims grant this in the room, whatever the namespace says")
        case .allowed(.role): .allowed(key, "the client has one of the roles \(list)")
        case .allowed(.anyUser): .allowed(key, "\"*\" admits every user")
        case .allowed(.anonymous): .allowed(guests, "it is true, so no token is needed")
        case .allowed(.owner): .allowed("room", "it is the user's personal room")
        case .allowed(.byDefault): .allowed("auth.default_access", byDefault)
        case .denied(.anonymousSubscribe), .denied(.anonymousPublish):
            .denied(guests, "it is false, and the client is a guest")
        case .denied(.hook): .allowed(namespace.hookKey(for: action), "provided that the backend agrees")
        case .denied(.personalRoom): .denied("room", "it belongs to the users listed after the #")
        case .denied(.privateRoom):
            .denied("room", "its name begins with $ or it is a private Pusher channel, so a token must grant this")
        case .denied where roles.isEmpty: .denied("auth.default_access", byDefault)
        case .denied: .denied(key, "the client has none of the roles \(list)")
        }
    }
}

extension ClusterConfiguration.Namespace {
    /// The setting that names the hook for an action.
    func hookKey(for action: Action) -> String { "\(keyPath).\(action == .publish ? "publish" : "subscribe")_url" }

    /// The setting that lists the roles for an action, and its value.
    func roles(for action: Action) -> (key: String, names: [String]) {
        switch action {
        case .read, .presence: ("\(keyPath).subscribe_roles", subscribeRoles)
        case .publish: ("\(keyPath).publish_roles", publishRoles)
        case .shareCursor: ("\(keyPath).shared_cursor_roles", sharedCursorRoles)
        }
    }
}

extension Identity {
    /// A client whose token has only these claims.
    init(provenUser user: String, roles: [String] = [], reading room: String? = nil) {
        var claims = TokenClaims()
        if let room { claims.rooms = [RoomName(room)] }
        claims.user = Array(user.utf8)
        claims.roles = roles
        self.init(claims)
    }
}
