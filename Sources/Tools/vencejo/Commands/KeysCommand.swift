import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Glibc
import Primitives

/// `vencejo gossip-keys`: manages the keys that encrypt the gossip between nodes.
struct KeysCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "gossip-keys",
        abstract: "List and rotate the keys that encrypt gossip, on all nodes and without a restart.",
        discussion: """
            Rotate a key in three steps: `install` adds the new key to every node, `use FINGERPRINT` makes them \
            encrypt with it, and `remove FINGERPRINT` deletes the old one. Each step is safe to repeat. A node that is \
            down keeps its old keys, so `use` and `remove` refuse to run until it is back, unless you pass --force. \
            Exits with 1 if a node was unreachable or refused.
            """,
        subcommands: [ListKeys.self, ShowKeys.self, InstallKey.self, UseKey.self, RemoveKey.self],
        defaultSubcommand: ListKeys.self
    )
}

/// `vencejo gossip-keys list`.
struct ListKeys: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Show every node's keys by fingerprint; the first one encrypts."
    )

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        try await KeysRound(try configurationOptions.load()).run(.list, force: false).print()
    }
}

/// `vencejo gossip-keys show`.
struct ShowKeys: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "show",
        abstract: "Print the current keys, as a joining node needs them in VENCEJO_GOSSIP_KEYS."
    )

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws { try await KeysRound(try configurationOptions.load()).show().print() }
}

/// `vencejo gossip-keys install`.
struct InstallKey: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "install",
        abstract: "Add a key to every node, for decryption only at first.",
        discussion: "Without --key-file, a key is generated and printed."
    )

    @Option(name: .long, help: "A file with the key, 64 hexadecimal digits; - reads it from standard input.")
    var keyFile: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let configuration = try configurationOptions.load()
        let key = try keyFile.map(read) ?? generate()
        let outcome = await KeysRound(configuration).run(.install(key: key), force: false)
        if keyFile == nil, outcome.done > 0 { Output.line("key \(key)") }
        try outcome.print()
    }

    /// Generates a key with the kernel's random number generator.
    private func generate() -> String {
        var generator = SystemRandomNumberGenerator()
        return Hex.text((0..<32).map { _ in UInt8.random(in: 0...255, using: &generator) })
    }

    private func read(_ path: String) throws -> String {
        do {
            return try ClusterConfiguration.readFile(path == "-" ? "/dev/stdin" : path).filter { !$0.isWhitespace }
        } catch {
            Output.error("vencejo: cannot read \(error)")
            throw ExitCode.failure
        }
    }
}

/// `vencejo gossip-keys use`.
struct UseKey: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "use",
        abstract: "Make every node encrypt with an installed key."
    )

    @Argument(help: "The key's fingerprint, as shown by `list`.") var fingerprint: String
    @Flag(name: .long, help: "Proceed even if a node is down or lacks the key. It will be unable to read gossip.")
    var force = false
    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let round = KeysRound(try configurationOptions.load())
        try await round.run(.use(fingerprint: fingerprint.lowercased()), force: force).print()
    }
}

/// `vencejo gossip-keys remove`.
struct RemoveKey: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Remove a key that is no longer used for encryption from every node."
    )

    @Argument(help: "The key's fingerprint, as shown by `list`.") var fingerprint: String
    @Flag(name: .long, help: "Proceed even if a node is down or still uses the key. Its gossip will be unreadable.")
    var force = false
    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let round = KeysRound(try configurationOptions.load())
        try await round.run(.remove(fingerprint: fingerprint.lowercased()), force: force).print()
    }
}

/// Sends one request to the keyrings of all nodes of the cluster.
struct KeysRound: Sendable {
    /// The result of the request.
    struct Outcome: Sendable {
        /// The number of nodes that carried out the request.
        var done = 0
        var lines: [String] = []
        var problems: [String] = []

        func print() throws {
            for line in lines { Output.line(line) }
            for problem in problems { Output.error(problem) }
            if !problems.isEmpty { throw ExitCode.failure }
        }
    }

    private struct Answer: Sendable {
        var name: String
        var report: GossipKeysReport?
        /// Why there is no report.
        var reason = ""
        /// True if the node answered and refused the request.
        var isRefusal = false
    }

    let configuration: ClusterConfiguration

    /// The timeout for the answer of each node.
    private let timeout: Interval

    init(_ configuration: ClusterConfiguration, timeout: Interval = .seconds(3)) {
        self.configuration = configuration
        self.timeout = timeout
    }

    /// Reads all keyrings first. `use` and `remove` then continue only if this would cut off no node, or with `force`.
    func run(_ request: GossipKeysRequest, force: Bool) async -> Outcome {
        let cluster = await ClusterAdmin.open(configuration, timeout: timeout)
        let before = await ask(.list, cluster)
        var outcome = Outcome()
        if !force {
            outcome.problems = objections(to: request, before)
            guard outcome.problems.isEmpty else {
                outcome.problems.append("Nothing was changed. To proceed anyway, pass --force")
                return outcome
            }
        }
        let answers = request == .list ? before : await ask(request, cluster)
        let rows =
            [["NODE", "ENCRYPTS WITH", "DECRYPTS WITH"]]
            + answers.map { answer in
                let keys = answer.report?.keys ?? []
                return [answer.name, keys.first ?? "-", keys.isEmpty ? "-" : keys.joined(separator: " ")]
            }
        outcome.lines = TextTable.format(rows)
        outcome.done = answers.count { $0.report != nil }
        let keeps = request == .list ? "" : " and keeps the keys that it had"
        for answer in answers where answer.report == nil {
            outcome.problems.append(
                answer.isRefusal
                    ? "\(answer.name) refused: \(answer.reason)"
                    : "\(answer.name) does not answer\(keeps): \(answer.reason)"
            )
        }
        return outcome
    }

    /// The keys of a node that can be reached directly, so that they do not cross the mesh.
    func show() async -> Outcome {
        let cluster = await ClusterAdmin.open(configuration, timeout: timeout)
        guard let name = cluster.endpoints.first?.name else {
            return Outcome(problems: ["vencejo: no node answers; run this on the machine of a member"])
        }
        let answer = await ask(.show, name, cluster)
        guard let keys = answer.report?.values else { return Outcome(problems: ["\(name): \(answer.reason)"]) }
        return Outcome(done: 1, lines: [keys.joined(separator: ",")])
    }

    /// Returns the reasons why a change would separate nodes that can communicate.
    private func objections(to request: GossipKeysRequest, _ answers: [Answer]) -> [String] {
        var objections: [String] = []
        switch request {
        case .list, .show, .install: return []
        case .use(let key):
            for answer in answers where answer.report.map({ !$0.keys.contains(key) }) ?? false {
                objections.append("\(answer.name) has no key \(key): install it there first")
            }
        case .remove(let key):
            for answer in answers where answer.report?.keys.first == key {
                objections.append("\(answer.name) encrypts with \(key): use another key first")
            }
        }
        for answer in answers where answer.report == nil {
            objections.append(
                "\(answer.name) does not answer (\(answer.reason)): its keys are unknown"
            )
        }
        return objections
    }

    private func ask(_ request: GossipKeysRequest, _ cluster: ClusterAdmin) async -> [Answer] {
        await cluster.each { await ask(request, $0.id, cluster) }
    }

    private func ask(_ request: GossipKeysRequest, _ name: String, _ cluster: ClusterAdmin) async -> Answer {
        do {
            let response = try await cluster.send(
                "/gossip/keys",
                method: request == .list ? "GET" : "POST",
                json: request.json(),
                to: name,
                timeout: timeout
            )
            guard response.status == 200 else {
                let reason = AdminRefusal(json: response.body)?.error ?? "HTTP status \(response.status)"
                return Answer(
                    name: name,
                    reason: response.status == 404 ? "it does not gossip" : reason,
                    isRefusal: true
                )
            }
            return Answer(name: name, report: try GossipKeysReport(json: response.body))
        } catch {
            return Answer(name: name, reason: AdminClient.explain(error))
        }
    }
}
