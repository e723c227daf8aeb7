import Primitives

/// The checked and complete content of `cluster.toml` and the environment. Every value is concrete, and no reader has
/// to resolve defaults.
///
/// Each setting is described once, in the `settings` list of its section. docs/reference/settings.md is generated from
/// those lists.
package struct ClusterConfiguration: Sendable, Equatable {
    /// The path of the file, or empty for `init()`.
    package var path = ""
    package var cluster = Cluster()
    /// In the order of the file. Not empty after `load`.
    package var nodes: [Node] = []
    /// Longest prefix first. After `load`, there is always one with the empty prefix.
    package var namespaces: [Namespace] = [Namespace()] {
        didSet { prefixes = PrefixIndex(namespaces.map(\.prefixBytes)) }
    }
    private var prefixes = PrefixIndex([[]])
    package var keyCategories: [KeyCategory] = []
    package var roles: [Role] = []
    package var apiKeys: [APIKey] = []
    package var webhooks: [Webhook] = []
    package var mirrors: [Mirror] = []
    package var feeds: [Feed] = []
    package var hooks: [HookOptions] = []
    package var postgresOutboxes: [PostgresOutboxSection] = []
    package var pusherApps: [PusherApp] = []
    /// The three built-in profiles and those of the file, sorted by name.
    package var heartbeats: [HeartbeatProfile] = HeartbeatProfile.builtIn
    package var limits = Limits()
    package var gateway = Gateway()
    package var lifecycle = Lifecycle()
    package var admin = Admin()
    package var drain = Drain()
    package var auth = Auth()
    package var httpClient = OutgoingHTTP()
    package var tls = TLS()
    package var log = Log()
    package var raft = Raft()
    package var liveness = Liveness()
    package var mesh = Mesh()
    package var region = Region()
    package var gossip = Gossip()
    package var slo = ServiceLevels()
    package var openTelemetry = OpenTelemetry()
    package var redis = Redis()
    package var keys = Keys()
    package var resp = RESP()
    /// For each table with indexed environment variables, such as `namespace.0`, how the file names it.
    var variableTargets: [String: String] = [:]
    /// The `VENCEJO_…` variables that belong to no section, and were ignored.
    var foreignVariables: [String] = []
    /// Whether the file or the environment sets `auth.default_access`.
    var namesDefaultAccess = false
    /// The number of namespaces in the file and the environment, without the implied ones.
    var listedNamespaces = 0
    /// Valid but questionable settings, which are printed at startup.
    package var warnings: [String] = []

    /// Creates a configuration with all defaults and without a node, for tests and tools.
    package init() {}

    /// The node with this `id`.
    package func node(id: String) -> Node? { nodes.first { $0.id == id } }

    /// The number of replicas of each partition: the configured factor, or 1 in standalone mode.
    package var replicationFactor: Int { mode == .cluster ? cluster.replicationFactor : 1 }

    /// The nodes of the cluster: all of them in cluster mode, otherwise only `node` itself.
    package func members(asSeenBy node: Node) -> [Node] { mode == .cluster ? nodes : [node] }

    /// The number of event loops for `node` on a machine with `cores` processors: the configured number, or the cores
    /// divided by the number of nodes that the file has on the same host. A standalone node uses all cores.
    package func threads(for node: Node, cores: Int) -> Int {
        switch cluster.threads {
        case .count(let count): count
        case .automatic:
            mode == .standalone ? max(1, cores) : max(1, cores / max(1, nodes.count { $0.machine == node.machine }))
        }
    }

    /// The index in `namespaces` of the policy for a room, which is the one with the longest matching prefix.
    package func namespaceIndex(for room: some Collection<UInt8>) -> Int {
        prefixes.longestMatch(of: ArraySlice(room)) ?? namespaces.count - 1
    }

    /// The policy for a room.
    package func namespace(for room: some Collection<UInt8>) -> Namespace { namespaces[namespaceIndex(for: room)] }

    /// Whether the file or the environment has a namespace with the empty prefix.
    package var hasOwnCatchAll: Bool { !namespaces.contains(where: \.isImplied) }

    /// Whether the audit log records who uses retained rooms.
    package var auditsRooms: Bool { admin.auditsRooms && namespaces.contains { $0.deliveryClass == .retained } }

    /// The heartbeat profile of a namespace.
    package func heartbeat(of namespace: Namespace) -> HeartbeatProfile {
        heartbeats.first { $0.name == namespace.heartbeat } ?? .standard
    }
}
