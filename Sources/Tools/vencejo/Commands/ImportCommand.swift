import ArgumentParser
import ClusterConfiguration
import Import
import RESP

/// `vencejo import`.
struct ImportCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Import all keys from a live Redis server or Redis Cluster, or from RDB or AOF files.",
        discussion: """
            SOURCE is redis://[user:password@]host:port, or rediss:// for TLS, an RDB file, an AOF file, or the \
            directory of an AOF (appendonlydir). For a Redis Cluster, name any of its servers. From a server, the \
            import first copies all keys and then follows what changes. When it says that it has caught up, stop the \
            writers, press Ctrl-C, and then move the clients to Vencejo. See \
            docs/getting-started/coming-from-redis.md. Exit code 1 if the import is incomplete, or its result differs \
            from the source.
            """
    )

    @Argument(help: "Where the keys come from.")
    var source: String

    @Option(
        name: .long,
        help: """
            The node that gets the keys: host:port, redis://:password@host:port, or rediss:// for TLS. Default: as \
            configured.
            """
    )
    var to: String?

    @Flag(name: .long, help: "Delete all keys of the cluster first. Without this, a cluster with keys is refused.")
    var replace = false

    @Flag(name: .long, help: "Also import the server's ACL users, except the default user.")
    var users = false

    @Option(name: .long, help: "Finish when the source has had no writes for this many seconds.")
    var untilIdle: Double?

    @Flag(name: .long, help: "Print one JSON object per second, and one for the result.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if let untilIdle, untilIdle < 0 { throw ValidationError("--until-idle must not be negative") }
        if users, !source.hasPrefix("redis") || !source.contains("://") {
            throw ValidationError("--users needs a server as the source: files have no users")
        }
    }

    func run() async throws {
        let endpoints = try configurationOptions.redisEndpoints(named: to, by: "--to")
        let isComplete = await ImportJob.run(
            from: source,
            to: endpoints,
            replaces: replace,
            includesUsers: users,
            idleSeconds: untilIdle,
            isJSON: json
        )
        guard isComplete else { throw ExitCode.failure }
    }
}

extension ConfigurationOptions {
    /// The node that a command-line option names, or else the configured nodes, in the order in which they are tried.
    func redisEndpoints(named node: String?, by option: String) throws -> [RedisEndpoint] {
        if let node {
            do throws(RedisURL.Malformed) {
                return [try RedisEndpoint(wholeServer: node.contains("://") ? node : "redis://\(node)")]
            } catch {
                throw ValidationError("\(option) \(error.reason)")
            }
        }
        let configuration = try load()
        let endpoints = RedisEndpoint.all(of: configuration)
        guard !endpoints.isEmpty else {
            throw ValidationError("\(configuration.path) has no node with a resp_port: name one with \(option)")
        }
        return endpoints
    }
}
