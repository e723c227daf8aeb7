import ArgumentParser

/// The benchmarks of the key store.
struct RedisBenchmarks: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "redis",
        abstract: "Measures the key store against redis-server and Valkey.",
        subcommands: [
            RedisCommands.self, Applications.self, RedisCounts.self, Replicated.self, Memory.self, Neighbours.self,
            Cache.self,
        ],
        defaultSubcommand: RedisCommands.self
    )
}

/// A server that the key store is compared with.
struct Peer {
    static let valkey = "valkey"

    /// The name of the target in reports.
    var name: String
    var binary: String

    /// The version that the program prints, as a parameter of a report.
    var version: BenchmarkReport.Parameter {
        let words = ((try? SystemTool.run(binary, "--version")) ?? "").split(separator: " ")
        return .init(name: name, value: words.first { $0.hasPrefix("v=") }.map { String($0.dropFirst(2)) } ?? "unknown")
    }
}

/// The options for Valkey, which is measured where it is installed.
struct ValkeyOptions: ParsableArguments {
    @Option(help: "The valkey-server program; by default the one on the PATH, if there is one.")
    var valkeyServer: String?
    @Flag(help: "Do not run Valkey.")
    var noValkey = false

    /// Returns redis-server and then Valkey, if they are installed. Throws if a Valkey is named and missing.
    func peers(_ servers: ServerOptions) throws -> [Peer] {
        var peers: [Peer] = []
        if servers.redisIsMissing == nil, let binary = findExecutable(servers.redisServer) {
            peers.append(Peer(name: "redis", binary: binary))
        }
        guard !noValkey else { return peers }
        if let binary = findExecutable(valkeyServer ?? "valkey-server") {
            peers.append(Peer(name: Peer.valkey, binary: binary))
        } else if let valkeyServer {
            throw BenchError("no valkey-server at \(valkeyServer)")
        }
        return peers
    }
}

/// The cases of an enumeration that an option names, separated by commas.
struct Choice<Case: CaseIterable & RawRepresentable<String> & Sendable>: ExpressibleByArgument {
    let cases: [Case]

    init() { cases = Array(Case.allCases) }

    init?(argument: String) {
        let names = argument.lowercased().split(separator: ",")
        cases = names.compactMap { name in Case.allCases.first { $0.rawValue.lowercased() == name } }
        guard !cases.isEmpty, cases.count == names.count else { return nil }
    }

    var defaultValueDescription: String { cases.map(\.rawValue).joined(separator: ",") }
}
