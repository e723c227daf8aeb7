import TOML

extension ClusterConfiguration {
    /// Maximum size of a configuration file in bytes.
    package static let maxFileBytes = 4 << 20

    /// Variables that begin like an override but have another purpose: for commands, for building the program, and for
    /// its tests.
    package static let reservedVariables: Set<String> = [
        "VENCEJO_BACKUP_KEY", "VENCEJO_CONFIG", "VENCEJO_NODE",
        "VENCEJO_OPTIMIZES", "VENCEJO_SANITIZED", "VENCEJO_SUITES", "VENCEJO_WARNINGS_AS_ERRORS",
        "VENCEJO_FUZZES", "VENCEJO_PLANTED", "VENCEJO_WITHOUT_REDIS",
        "VENCEJO_BIN", "VENCEJO_CENTRIFUGE_JS", "VENCEJO_LINT_TOOLS",
        "VENCEJO_CHANGES", "VENCEJO_CHAOS_SECONDS", "VENCEJO_LUA_PROGRAMS", "VENCEJO_PREVIOUS",
        "VENCEJO_PUSHER_JS", "VENCEJO_PUSHER_ECHO", "VENCEJO_PUSHER_PHP",
        "VENCEJO_PYTHON", "VENCEJO_RAFT_SEEDS", "VENCEJO_REWRITE", "VENCEJO_ROOMS", "VENCEJO_SANITIZER_SECONDS",
        "VENCEJO_SEED", "VENCEJO_SIMULATION_SEEDS", "VENCEJO_TEST_KEEP", "VENCEJO_TEST_PORT", "VENCEJO_TEST_SECONDS",
        "VENCEJO_TEST_SHARDS", "VENCEJO_THOROUGH", "VENCEJO_UPDATE_ANSWERS", "VENCEJO_UPDATE_DOCS",
    ]

    /// Who loads a configuration.
    package enum Reader: Sendable {
        /// A node that will use it, or a command that checks it for a node.
        case node
        /// A command that only has to find the nodes. It does not need their secrets.
        case command
    }

    /// Whether the environment describes a node, so that no file is needed.
    package static func hasNode(in environment: [String: String]) -> Bool {
        SettingVariables(environment).mention("node")
    }

    /// Reads the file, applies overrides from the environment, and checks the result.
    ///
    /// An override is named `VENCEJO_<SECTION>_<KEY>`, for example `VENCEJO_LIMITS_MAX_SIZE=128KiB` or
    /// `VENCEJO_HEARTBEAT_CRITICAL_PING_INTERVAL=2s`. For arrays of tables, see `TableArrays`. An unknown
    /// key of a section is an error, because it is probably misspelt, and an unknown section is a warning. Variables
    /// that orchestrators create are ignored.
    package static func load(
        path: String,
        environment: [String: String],
        for reader: Reader = .node
    ) throws(ConfigurationError) -> ClusterConfiguration {
        try load(text: readFile(path), path: path, environment: environment, for: reader)
    }

    /// Loads a configuration from a string. `path` is its name in error messages.
    package static func load(
        text: String,
        path: String,
        environment: [String: String],
        for reader: Reader = .node
    ) throws(ConfigurationError) -> ClusterConfiguration {
        let root: TOMLNode
        do {
            root = try TOMLNode.parse(text)
        } catch {
            throw ConfigurationError(problems: [
                ConfigurationProblem(
                    source: error.line > 0 ? "\(path):\(error.line):\(error.column)" : path,
                    keyPath: "",
                    reason: "not TOML: \(error.reason)"
                )
            ])
        }
        guard case .table(let members) = root else { preconditionFailure("the root of a document is a table") }
        var variables = SettingVariables(environment)
        var configuration = ClusterConfiguration()
        configuration.path = members.isEmpty && variables.mention("node") ? SettingVariables.source : path
        var problems = ProblemList(source: configuration.path)
        let arrays = TableArrays(file: members)
        configuration.decodeSections(members, &problems)
        configuration.decodeArrays(arrays, &variables, &problems)
        // Apply REDIS_URL and the like first, because a VENCEJO_REDIS_… variable for the same setting is more specific.
        let selection = RedisSelection(environment, file: members, configuration)
        Redis.apply(environment, to: &configuration, &problems)
        configuration.httpClient.readProxyVariables(environment)
        for section in SectionBinding.all { section.override(&variables, &configuration, &problems) }
        selection.check(configuration, &problems)
        configuration.namesDefaultAccess =
            members.has("default_access", in: "auth")
            || environment[SettingVariables.name("auth.default_access")] != nil
        if configuration.redisEnabled { configuration.redis.readParameters(&problems) }
        if reader == .node { configuration.openTelemetry.readVariables(environment) }
        // Decode the namespaces after the overrides, because they inherit the log's retention.
        configuration.decodeNamespaces(arrays, &variables, &problems)
        configuration.overrideHeartbeats(&variables, &problems)
        configuration.variableTargets = variables.targets
        configuration.foreignVariables = variables.reportUnread(&problems)
        // With incomplete values, these checks would only repeat problems that are already reported.
        if problems.problems.isEmpty { configuration.validate(for: reader, &problems) }
        guard problems.problems.isEmpty else { throw ConfigurationError(problems: problems.problems) }
        return configuration
    }

    private mutating func decodeSections(_ members: [TOMLMember], _ problems: inout ProblemList) {
        for section in SectionBinding.all {
            for member in members where member.key == section.name { section.decode(member.value, &self, &problems) }
        }
        for member in members where !TableArrays.names.contains(member.key) {
            if member.key == "heartbeat" {
                decodeHeartbeats(member.value, &problems)
            } else if !SectionBinding.all.contains(where: { $0.name == member.key }) {
                let reason = UnknownKey.reason(member.key, among: SectionBinding.tableNames) {
                    TableArrays.names.contains($0) ? "[[\($0)]]" : $0 == "heartbeat" ? "[heartbeat.<name>]" : "[\($0)]"
                }
                problems.add(member.key, line: member.line, reason)
            }
        }
    }

    private mutating func decodeArrays(
        _ arrays: TableArrays,
        _ variables: inout SettingVariables,
        _ problems: inout ProblemList
    ) {
        nodes = arrays.nodes(&variables, &problems)
        keyCategories = arrays.read("key_category", KeyCategory(), KeyCategory.settings, &variables, &problems)
        roles = arrays.read("role", Role(), Role.settings, &variables, &problems)
        webhooks = arrays.read("webhook", Webhook(), Webhook.settings, &variables, &problems)
        mirrors = arrays.read("mirror", Mirror(), Mirror.settings, &variables, &problems)
        feeds = arrays.read("feed", Feed(), Feed.settings, &variables, &problems)
        hooks = arrays.read("hook", HookOptions(), HookOptions.settings, &variables, &problems)
        let outbox = PostgresOutboxSection()
        postgresOutboxes = arrays.read("postgres_outbox", outbox, PostgresOutboxSection.settings, &variables, &problems)
            .map(\.withDefaults)
        apiKeys = arrays.read("api_key", APIKey(), APIKey.settings, &variables, &problems)
        pusherApps = arrays.read("pusher_app", PusherApp(), PusherApp.settings, &variables, &problems)
        for index in nodes.indices where nodes[index].bind.isEmpty { nodes[index].bind = nodes[index].host }
        for index in nodes.indices where nodes[index].gossipPort == 0 {
            nodes[index].gossipPort = nodes[index].meshPort + 1
        }
    }

    private mutating func decodeHeartbeats(_ node: TOMLNode, _ problems: inout ProblemList) {
        guard case .table(let members) = node else {
            problems.add("heartbeat", value: node, "must be tables, [heartbeat.<name>]")
            return
        }
        guard members.count <= 1024 else {
            problems.add("heartbeat", "at most 1024 of them, there are \(members.count)")
            return
        }
        for member in members {
            var profile = heartbeats.first { $0.name == member.key } ?? .standard
            profile.name = member.key
            guard member.key.utf8.count <= 64, !member.key.isEmpty else {
                problems.add("heartbeat.\(member.key)", "a profile's name must have 1...64 bytes")
                continue
            }
            let path = "heartbeat.\(member.key)"
            SectionBinding.read(member.value, path: path, HeartbeatProfile.settings, into: &profile, &problems)
            heartbeats.removeAll { $0.name == member.key }
            heartbeats.append(profile)
        }
    }

    /// Decodes the namespaces, and sorts them with the longest prefix first. Adds one with the empty prefix if there is
    /// none.
    private mutating func decodeNamespaces(
        _ arrays: TableArrays,
        _ variables: inout SettingVariables,
        _ problems: inout ProblemList
    ) {
        var initial = Namespace()
        initial.retention = log.retention
        namespaces = arrays.read("namespace", initial, Namespace.settings, &variables, &problems)
        listedNamespaces = namespaces.count
        if !namespaces.contains(where: { $0.prefix.isEmpty }) {
            initial.isImplied = true
            initial.storesRedisPublishes = false
            namespaces.append(initial)
        }
        addPusherDefaults()
        namespaces.sort {
            $0.prefixBytes.count != $1.prefixBytes.count
                ? $0.prefixBytes.count > $1.prefixBytes.count : $0.prefix < $1.prefix
        }
    }

    /// Variables can only add a profile that a namespace uses. Any other unknown name is probably misspelt.
    private mutating func overrideHeartbeats(_ variables: inout SettingVariables, _ problems: inout ProblemList) {
        for name in Set(namespaces.map(\.heartbeat)).subtracting(heartbeats.map(\.name))
        where variables.mention("heartbeat.\(name)") {
            var profile = HeartbeatProfile.standard
            profile.name = name
            heartbeats.append(profile)
        }
        heartbeats.sort { $0.name < $1.name }
        for (index, profile) in heartbeats.enumerated() {
            variables.read("heartbeat.\(profile.name)", HeartbeatProfile.settings, into: &heartbeats[index], &problems)
        }
    }
}

extension [TOMLMember] {
    /// Whether the top level of a file has a table with this key.
    func has(_ key: String, in table: String) -> Bool {
        guard case .table(let members)? = first(where: { $0.key == table })?.value else { return false }
        return members.contains { $0.key == key }
    }
}
