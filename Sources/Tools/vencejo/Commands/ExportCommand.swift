import ArgumentParser
import Import

/// `vencejo export`.
struct ExportCommand: AsyncParsableCommand {
    enum Format: String, CaseIterable, ExpressibleByArgument {
        case redis
        case valkey
    }

    static let configuration = CommandConfiguration(
        commandName: "export",
        abstract: "Export all keys and functions as an RDB file, or keep a Redis or Valkey server up to date.",
        discussion: """
            Redis and Valkey store expiring hash fields differently, and each refuses the other's format. Writes \
            continue during an export, so stop the writers first if keys must be consistent with each other. See \
            docs/getting-started/coming-from-redis.md. Exit code 1 if the result differs from the cluster.
            """
    )

    @Argument(help: "The file to write. An existing one is replaced once the export is complete.")
    var file: String?

    @Option(
        name: .long,
        help:
            "Instead of a file, a server to keep up to date until Ctrl-C: redis://:password@host:port or rediss://."
    )
    var follow: String?

    @Flag(name: .long, help: "With --follow, overwrite or delete the keys that the server has.")
    var replace = false

    @Flag(name: .long, help: "Print the result, and the progress of --follow, as JSON lines.")
    var json = false

    @Option(name: .long, help: "The server that will load the file: redis (7.0 or newer) or valkey (9.0 or newer).")
    var format = Format.redis

    @Option(
        name: .long,
        help: """
            The node to read from: host:port, redis://:password@host:port, or rediss:// for TLS. Default: as \
            configured.
            """
    )
    var from: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        guard (file == nil) != (follow == nil) else { throw ValidationError("name either a file or --follow") }
        if follow == nil, replace { throw ValidationError("--replace needs --follow") }
    }

    func run() async throws {
        let endpoints = try configurationOptions.redisEndpoints(named: from, by: "--from")
        let isDone =
            if let file {
                ExportJob.run(from: endpoints, to: file, forValkey: format == .valkey, isJSON: json)
            } else {
                await FollowJob.run(
                    from: endpoints,
                    to: try configurationOptions.redisEndpoints(named: follow, by: "--follow")[0],
                    replaces: replace,
                    isJSON: json
                )
            }
        guard isDone else { throw ExitCode.failure }
    }
}
