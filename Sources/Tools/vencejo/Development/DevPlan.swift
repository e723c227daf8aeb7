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

    struct Result {
        let configuration: ClusterConfiguration
        /// A file for the commands that connect to the node.
        let text: String
    }

    /// The sections that describe machines. They are ignored in the file and in the environment.
    private static let deployment = [
        "node", "cluster", "mesh", "gossip", "region", "redis", "raft", "liveness", "drain", "admin", "tls",
    ]

    /// The IP address to listen on.
    var address = "127.0.0.1"
    var ports = Ports()
    var dataDirectory = ""
    var secrets = DevSecrets.wellKnown
    var environment: [String: String] = [:]

    /// The address at which programs on this machine reach the node.
    var host: String { ["0.0.0.0", "::"].contains(address) ? "127.0.0.1" : address }

    /// - Parameter file: the developer's configuration, which may be empty.
    /// - Parameter path: its name in error messages.
    func compose(file: String, path: String) throws -> Result {
        let variables = applicationVariables
        do {
            var tree = try SettingsTree(file)
            try complete(&tree)
            let configuration = try ClusterConfiguration.load(text: tree.text, path: path, environment: variables)
            // Commands in another terminal lack the variables of this one.
            tree["auth", "api_key"] = .string(configuration.auth.apiKey.text)
            tree["auth", "token_secret"] = .string(configuration.auth.tokenSecret.text)
            tree["resp", "password"] = .string(configuration.resp.password.text)
            tree["admin", "password"] = .string(configuration.admin.password.text)
            return Result(configuration: configuration, text: tree.text)
        } catch {
            throw located(error, in: file, path: path)
        }
    }

    /// Without `REDIS_ENABLED` and `REDIS_URL`, which are the application's here, and would select Redis mode.
    private var applicationVariables: [String: String] {
        let ignored = DevPlan.deployment.map { "VENCEJO_\($0.uppercased())_" } + ["REDIS_"]
        return environment.filter { name, _ in
            name == "VENCEJO_ADMIN_PASSWORD" || !ignored.contains { name.hasPrefix($0) }
        }
    }

    private func complete(_ tree: inout SettingsTree) throws {
        for section in DevPlan.deployment { tree[section] = nil }
        tree["resp", "announce"] = nil
        tree["resp", "replica_port_offset"] = nil
        // Larger messages may need write-ahead files of the usual size.
        if tree["limits", "max_size"] != nil, tree["log", "wal_file_size"] == nil {
            tree["log", "wal_file_size"] = .integer(ClusterConfiguration().log.walFileSize)
        }
        if tree["namespace"] == nil { tree.fill(from: try SettingsTree(DevDefaults.application)) }
        tree.fill(from: try SettingsTree(DevDefaults.node))
        tree.fill(from: try SettingsTree(ownSettings))
        if case .array(let listed) = tree["auth", "origins"] ?? .array([]) {
            let local = DevDefaults.origins.map(TOMLNode.string)
            tree["auth", "origins"] = .array(listed + local.filter { !listed.contains($0) })
        }
        tree["auth", "allow_anonymous_on_public"] = .boolean(true)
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
