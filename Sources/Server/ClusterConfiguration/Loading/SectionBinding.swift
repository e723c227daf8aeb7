import TOML

/// A table of the file, and the corresponding part of the configuration.
struct SectionBinding: Sendable {
    let name: String
    /// Reads the table into the configuration.
    let decode: @Sendable (TOMLNode, inout ClusterConfiguration, inout ProblemList) -> Void
    /// Applies the section's environment variables.
    let override: @Sendable (inout SettingVariables, inout ClusterConfiguration, inout ProblemList) -> Void
    /// The section's rows in the settings table.
    let descriptions: [SettingDescription]
    /// One line `section.key = value` for each setting that is in force.
    let lines: @Sendable (ClusterConfiguration) -> [String]
    /// The settings whose values differ between two configurations.
    let differences: @Sendable (ClusterConfiguration, ClusterConfiguration) -> [String]

    init<Section>(
        _ name: String,
        _ path: any WritableKeyPath<ClusterConfiguration, Section> & Sendable,
        _ settings: [Setting<Section>]
    ) {
        self.name = name
        decode = { node, configuration, problems in
            SectionBinding.read(node, path: name, settings, into: &configuration[keyPath: path], &problems)
        }
        self.override = { variables, configuration, problems in
            variables.read(name, settings, into: &configuration[keyPath: path], &problems)
        }
        lines = { configuration in settings.map { $0.line(name, configuration[keyPath: path]) } }
        differences = { one, other in
            let (one, other) = (one[keyPath: path], other[keyPath: path])
            return settings.filter { !($0.isSame?(one, other) ?? ($0.render(one) == $0.render(other))) }
                .map { "\(name).\($0.key)" }
        }
        let initial = ClusterConfiguration()[keyPath: path]
        descriptions = settings.flatMap { $0.descriptions(prefix: name + ".", section: initial) }
    }

    /// All tables that can appear only once, in the order of the documentation.
    static let all: [SectionBinding] = [
        SectionBinding("cluster", \.cluster, ClusterConfiguration.Cluster.settings),
        SectionBinding("limits", \.limits, ClusterConfiguration.Limits.settings),
        SectionBinding("gateway", \.gateway, ClusterConfiguration.Gateway.settings),
        SectionBinding("lifecycle", \.lifecycle, ClusterConfiguration.Lifecycle.settings),
        SectionBinding("admin", \.admin, ClusterConfiguration.Admin.settings),
        SectionBinding("drain", \.drain, ClusterConfiguration.Drain.settings),
        SectionBinding("auth", \.auth, ClusterConfiguration.Auth.settings),
        SectionBinding("http_client", \.httpClient, ClusterConfiguration.OutgoingHTTP.settings),
        SectionBinding("tls", \.tls, ClusterConfiguration.TLS.settings),
        SectionBinding("log", \.log, ClusterConfiguration.Log.settings),
        SectionBinding("raft", \.raft, ClusterConfiguration.Raft.settings),
        SectionBinding("liveness", \.liveness, ClusterConfiguration.Liveness.settings),
        SectionBinding("mesh", \.mesh, ClusterConfiguration.Mesh.settings),
        SectionBinding("gossip", \.gossip, ClusterConfiguration.Gossip.settings),
        SectionBinding("region", \.region, ClusterConfiguration.Region.settings),
        SectionBinding("keys", \.keys, ClusterConfiguration.Keys.settings),
        SectionBinding("resp", \.resp, ClusterConfiguration.RESP.settings),
        SectionBinding("redis", \.redis, ClusterConfiguration.Redis.settings),
        SectionBinding("slo", \.slo, ClusterConfiguration.ServiceLevels.settings),
        SectionBinding("opentelemetry", \.openTelemetry, ClusterConfiguration.OpenTelemetry.settings),
    ]

    /// The keys of a file's top level.
    static let tableNames = all.map(\.name) + TableArrays.names + ["heartbeat"]

    /// Reads one table. Unknown keys, missing required keys and invalid values are reported as problems. Settings that
    /// are not in the table keep the value that they have in `section`.
    static func read<Section>(
        _ node: TOMLNode,
        path: String,
        _ settings: [Setting<Section>],
        into section: inout Section,
        _ problems: inout ProblemList
    ) {
        guard case .table(let members) = node else {
            problems.add(path, value: node, "must be a table")
            return
        }
        for member in members {
            let keyPath = "\(path).\(member.key)"
            guard let setting = settings.first(where: { $0.key == member.key }) else {
                let reason =
                    RemovedSettings.reason(forKey: keyPath) ?? UnknownKey.reason(member.key, among: settings.map(\.key))
                // Without the value, because the key may be a misspelt secret.
                problems.add(keyPath, line: member.line, reason)
                continue
            }
            guard let refusal = setting.assign(member.value, &section) else { continue }
            problems.add(
                refusal.subpath.isEmpty ? keyPath : "\(keyPath).\(refusal.subpath)",
                value: setting.isSecret ? nil : refusal.subpath.isEmpty ? member.value : refusal.value,
                line: refusal.line,
                refusal.reason
            )
        }
        for setting in settings where setting.isRequired && !members.contains(where: { $0.key == setting.key }) {
            problems.add("\(path).\(setting.key)", "missing; \(setting.type), \(setting.allowed)")
        }
    }
}

/// Collects the problems of a configuration.
struct ProblemList {
    let source: String
    private(set) var problems: [ConfigurationProblem] = []

    init(source: String) { self.source = source }

    mutating func add(_ keyPath: String, value: TOMLNode? = nil, line: Int? = nil, _ reason: String) {
        problems.append(
            ConfigurationProblem(source: source, line: line, keyPath: keyPath, value: value?.rendered, reason: reason)
        )
    }

    /// Adds a problem with an environment variable. `text` is its value, unless that is a secret.
    mutating func add(variable: String, text: String? = nil, _ reason: String) {
        let value = text.map { SettingText.quote(URLSecrets.hidden(inAny: $0)) }
        problems.append(
            ConfigurationProblem(source: SettingVariables.source, keyPath: variable, value: value, reason: reason)
        )
    }
}
