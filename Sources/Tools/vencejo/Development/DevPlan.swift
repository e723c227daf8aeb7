import ClusterConfiguration
import Primitives
import TOML

/// Composes the configuration of `vencejo dev`. The application's settings come from the developer's file and
/// variables, and those of the deployment from the command line.
struct DevPlan: Sendable {
    struct Ports: Sendable {
        var gateway = 8000
        var redis = 6379
        var redisCluster = 7001
        var sentinel = 26379
        var admin = 9000
    }

    struct Result: Sendable {
        let configuration: ClusterConfiguration
        /// A file for the commands that connect to the node.
        let text: String
        /// The file or the environment has outboxes, which the configuration lacks.
        let omitsOutboxes: Bool
        /// What a real node would refuse, and only the local origins make up for.
        let refusals: [ConfigurationProblem]
    }

    /// The sections that describe machines. They are ignored in the file and in the environment.
    private static let deployment = [
        "node", "cluster", "mesh", "gossip", "region", "redis", "raft", "liveness", "drain", "admin", "tls",
    ]

    private static let outbox = "postgres_outbox"

    /// The IP address to listen on.
    var address = "127.0.0.1"
    var ports = Ports()
    var dataDirectory = ""
    var secrets = DevSecrets.wellKnown
    var environment: [String: String] = [:]
    /// An outbox deletes the rows that it has published, so one from a production file would take the cluster's.
    var runsOutboxes = false

    /// The address at which programs on this machine reach the node.
    var host: String { ["0.0.0.0", "::"].contains(address) ? "127.0.0.1" : address }

    /// - Parameter file: the developer's configuration, which may be empty.
    /// - Parameter path: its name in error messages.
    func compose(file: String, path: String) throws -> Result {
        let variables = applicationVariables
        do {
            var tree = try SettingsTree(file)
            let hasOutboxes =
                tree[DevPlan.outbox] != nil || environment.keys.contains { DevPlan.variable($0, isOf: DevPlan.outbox) }
            try complete(&tree)
            let refusals = file.isEmpty ? [] : problems(of: tree, path: path)
            admitLocalPages(&tree)
            let configuration = try ClusterConfiguration.load(text: tree.text, path: path, environment: variables)
            // Commands in another terminal lack the variables of this one.
            tree["auth", "api_key"] = .string(configuration.auth.apiKey.text)
            tree["auth", "token_secret"] = .string(configuration.auth.tokenSecret.text)
            tree["resp", "password"] = .string(configuration.resp.password.text)
            tree["admin", "password"] = .string(configuration.admin.password.text)
            return Result(
                configuration: configuration,
                text: tree.text,
                omitsOutboxes: hasOutboxes && !runsOutboxes,
                refusals: refusals
            )
        } catch {
            throw located(error, in: file, path: path)
        }
    }

    private var ignoredSections: [String] { DevPlan.deployment + (runsOutboxes ? [] : [DevPlan.outbox]) }

    private static func variable(_ name: String, isOf section: String) -> Bool {
        name.hasPrefix("VENCEJO_\(section.uppercased())_")
    }

    /// Without `REDIS_ENABLED` and `REDIS_URL`, which are the application's here, and would select Redis mode.
    private var applicationVariables: [String: String] {
        environment.filter { name, _ in
            let isIgnored = name.hasPrefix("REDIS_") || ignoredSections.contains { DevPlan.variable(name, isOf: $0) }
            return !isIgnored || name == "VENCEJO_ADMIN_PASSWORD"
        }
    }

    private func complete(_ tree: inout SettingsTree) throws {
        for section in ignoredSections { tree[section] = nil }
        tree["resp", "announce"] = nil
        tree["resp", "replica_port_offset"] = nil
        // Larger messages may need write-ahead files of the usual size.
        if tree["limits", "max_size"] != nil, tree["log", "wal_file_size"] == nil {
            tree["log", "wal_file_size"] = .integer(ClusterConfiguration().log.walFileSize)
        }
        if tree["namespace"] == nil { tree.fill(from: try SettingsTree(DevDefaults.application)) }
        tree.fill(from: try SettingsTree(DevDefaults.node))
        tree.fill(from: try SettingsTree(ownSettings))
        tree["auth", "allow_anonymous_on_public"] = .boolean(true)
    }

    private func admitLocalPages(_ tree: inout SettingsTree) {
        guard case .array(let listed) = tree["auth", "origins"] ?? .array([]) else { return }
        let local = DevDefaults.origins.map(TOMLNode.string)
        tree["auth", "origins"] = .array(listed + local.filter { !listed.contains($0) })
    }

    private func problems(of tree: SettingsTree, path: String) -> [ConfigurationProblem] {
        do throws(ConfigurationError) {
            _ = try ClusterConfiguration.load(text: tree.text, path: path, environment: applicationVariables)
            return []
        } catch {
            return error.problems
        }
    }

    private var ownSettings: String {
        """
        [[node]]
        id = "n1"
        host = \(SettingText.quote(host))
        bind = \(SettingText.quote(address))
        gateway_port = \(ports.gateway)
        resp_port = \(ports.redis)
        cluster_port = \(ports.redisCluster)
        sentinel_port = \(ports.sentinel)
        admin_port = \(ports.admin)
        data_dir = \(SettingText.quote(dataDirectory))

        [admin]
        host = \(SettingText.quote(address))
        password = "\(secrets.password)"

        [resp]
        password = "\(secrets.password)"

        [auth]
        api_key = "\(secrets.apiKey)"
        token_secret = "\(secrets.tokenSecret)"
        webhook_secret = "\(secrets.tokenSecret)"

        [[pusher_app]]
        id = "1001"
        key = "shop"
        secret = "\(secrets.pusherSecret)"
        """
    }

    /// The composed text has other lines than the file, so problems are reported as the file alone has them.
    private func located(_ error: any Error, in file: String, path: String) -> ConfigurationError {
        var own: [ConfigurationProblem] = []
        do throws(ConfigurationError) {
            _ = try ClusterConfiguration.load(text: file, path: path, environment: [:], for: .command)
        } catch {
            own = error.problems
        }
        guard let composed = error as? ConfigurationError else { return ConfigurationError(problems: own) }
        return ConfigurationError(
            problems: composed.problems.map { problem in own.first { $0.keyPath == problem.keyPath } ?? problem }
        )
    }
}
