import ArgumentParser
import Import

/// `vencejo export`.
struct ExportCommand: ParsableCommand {
    enum Format: String, CaseIterable, ExpressibleByArgument {
        case redis
        case valkey
    }

    static let configuration = CommandConfiguration(
        commandName: "export",
        abstract: "Export all keys and functions as an RDB file for Redis or Valkey.",
        discussion: """
            Redis and Valkey store expiring hash fields differently, and each refuses the other's format. Writes \
            continue during an export, so stop the writers first if keys must be consistent with each other. See \
            docs/getting-started/coming-from-redis.md.
            """
    )

    @Argument(help: "The file to write. An existing one is replaced once the export is complete.")
    var file: String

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

    func run() throws {
        let endpoints = try configurationOptions.redisEndpoints(named: from, by: "--from")
        guard ExportJob.run(from: endpoints, to: file, forValkey: format == .valkey) else { throw ExitCode.failure }
    }
}
