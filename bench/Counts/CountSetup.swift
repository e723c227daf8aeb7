/// The configuration that a row of `bench counts` needs. Each has nodes of its own, because a node skips some checks
/// as long as no room uses the feature.
enum CountSetup: CaseIterable, Sendable {
    case plain
    case pusher
    case tls
    case keyed
    case editable
    case publishHook
    case webhook
    case sidebar
    /// The same as `sidebar`, so that two rows can each begin with new rooms.
    case prefixes

    /// The prefix of the rooms that have the setup's feature.
    static let prefix: String = "special:"

    /// See `ClusterFile.special`.
    func namespaces(calling url: String) -> [(prefix: String, lines: String)] {
        let stored: String = "class = \"guaranteed\"\n"
        return switch self {
        case .plain: [("present", stored + "presence = true")]
        case .keyed: [(Self.prefix, stored + "keyed = true")]
        case .editable: [(Self.prefix, stored + "editable = true")]
        case .publishHook: [(Self.prefix, stored + "publish_url = \"\(url)\"")]
        case .sidebar, .prefixes:
            [
                (Self.prefix, stored + "read_markers = true\nprefix_subscriptions = true\npresence = true"),
                ("team:", stored + "prefix_subscriptions = true"),
            ]
        case .pusher, .tls, .webhook: []
        }
    }

    /// What follows in cluster.toml: more lines of `[auth]`, and more tables.
    func settings(calling url: String) -> String {
        switch self {
        case .pusher: PusherLibrary.table
        case .webhook:
            """
            [[webhook]]
            name = "application"
            url = "\(url)"
            room_prefix = "\(Self.prefix)"
            secret = "whsec_b25seSBmb3IgdGhpcyBjb3VudCAwMTIz"
            """
        // A hook gets cookies, so it needs origins. Under callgrind, a round can outlast the default timeout.
        case .publishHook: "origins = [\"https://example.org\"]\n[http_client]\nrpc_timeout = \"2m\""
        case .plain, .tls, .keyed, .editable, .sidebar, .prefixes: ""
        }
    }
}
