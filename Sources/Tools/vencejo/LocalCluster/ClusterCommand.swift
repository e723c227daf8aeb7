import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Glibc
import NIOCore
import Node
import Primitives

/// `vencejo cluster`: runs all nodes of the configuration as child processes.
struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster",
        abstract: "Run every node of cluster.toml on this machine, and supervise them.",
        discussion: """
            If there is no cluster.toml, it writes one with three nodes. Ctrl-C stops all nodes cleanly, a second one \
            kills them. A node that dies is restarted; one that has left the cluster, or was stopped, is not.
            """
    )

    @OptionGroup var configurationOptions: ConfigurationOptions

    @Flag(name: .long, help: "Show a failover: publish, kill the room's owner, prove that nothing is lost.")
    var killDemo = false

    @Option(
        name: .long,
        help: "Run this many nodes, using an extended configuration written next to their data directories."
    )
    var nodes: Int?

    @Flag(name: .long, help: "Print plain lines instead of the live table.")
    var noTable = false

    @Flag(name: .long, help: "Do not serve the demo chat at / on the gateway ports.")
    var noChat = false

    @Option(name: .long, help: "Keep the nodes' data under this directory instead of their data_dir.")
    var data: String?

    @Flag(name: .long, help: "Delete the nodes' data first.")
    var fresh = false

    @Option(name: .long, help: "Log level of the nodes. Default: warning while a node starts, then notice.")
    var logLevel: String?

    func run() async throws {
        if configurationOptions.selectsNoFile { try writeStarter() }
        var configuration = try configurationOptions.loadToRun()
        // Each node would print the same refusal.
        if !fresh { try ServeCommand.checkDefaults(configuration, directories: directories(configuration)) }
        var path = configurationOptions.path
        if let nodes, nodes != configuration.nodes.count {
            guard (configuration.nodes.count...WiderCluster.nodesMax).contains(nodes) else {
                throw ValidationError(
                    "--nodes must be between \(configuration.nodes.count) (as in \(path)) and \(WiderCluster.nodesMax)"
                )
            }
            if ClusterConfiguration.hasNode(in: ProcessEnvironment.all) {
                throw ValidationError("--nodes extends the nodes of a file; unset the VENCEJO_NODE_… variables")
            }
            path = try WiderCluster.write(configuration, from: path, count: nodes, data: data)
            configuration = try ConfigurationOptions.load(path)
            Output.line("\(nodes) nodes configured in \(path); other commands find them with --config \(path)")
        }
        try await ClusterPorts.requireFree(configuration, path: configurationOptions.path)
        if fresh { try deleteData(configuration) }
        let terminal = Terminal(interactive: !noTable && !killDemo)
        var arguments = ["--config", path, "--log-level", logLevel ?? "notice"]
        if logLevel == nil {
            arguments.append("--quiet-start")
            for warning in configuration.settingWarnings { terminal.line("warning: \(warning)") }
        }
        if let data { arguments += ["--data", data] }
        if !noChat { arguments.append("--demo") }
        ClusterCommand.showMessagesInConsole(ifOpen: configuration)
        let reporter = ClusterReporter(configuration, terminal)
        let supervisor = ClusterSupervisor(configuration, arguments: arguments) { reporter.line($0, $1) }

        let interrupts = Interrupts.stream()
        let began = NIODeadline.now()
        await supervisor.start()
        let work = Task { () -> ExitCode in
            guard await waitUntilReady(configuration, supervisor, terminal, began) else {
                return await supervisor.failure ?? .failure
            }
            if killDemo { return await KillDemo(configuration, supervisor, terminal).run() ? .success : .failure }
            await watch(configuration, supervisor, terminal)
            return await supervisor.failure ?? .success
        }
        let signals = Task {
            var count = 0
            for await _ in interrupts {
                count += 1
                if count == 1 {
                    terminal.line(terminal.style.paint("stopping; press Ctrl-C again to stop immediately", .bold))
                    work.cancel()
                } else {
                    await supervisor.killAll()
                }
            }
        }
        let code = await work.value
        terminal.setFooter([])
        await supervisor.stop()
        signals.cancel()
        terminal.line("stopped")
        if code != .success { throw code }
    }

    /// The nodes and the other commands read the file, and the manual has the user extend it.
    private func writeStarter() throws {
        do { try TextFile.write(AssetFiles.starter, to: configurationOptions.path) } catch {
            Output.error("vencejo: \(error). Run this in a folder that may hold the file and the nodes' data")
            throw ExitCode.failure
        }
        Output.line("Wrote \(configurationOptions.path), with three nodes on this machine.")
    }

    /// Without any authentication, the console may do what every local program can do through the HTTP API.
    private static func showMessagesInConsole(ifOpen configuration: ClusterConfiguration) {
        let (auth, admin) = (configuration.auth, configuration.admin)
        guard ChatDemo(configuration) != nil, !auth.knowsUsers, auth.apiKey.isEmpty, configuration.apiKeys.isEmpty,
            admin.messageReaders.isEmpty, admin.messagePublishers.isEmpty
        else { return }
        for name in ["VENCEJO_ADMIN_READ_MESSAGES", "VENCEJO_ADMIN_PUBLISH_MESSAGES"] { setenv(name, "no_password", 0) }
    }

    private func directories(_ configuration: ClusterConfiguration) -> [String] {
        configuration.nodes.map { node in data.map { "\($0)/\(node.id)" } ?? node.dataDirectory }
    }

    private func deleteData(_ configuration: ClusterConfiguration) throws {
        for path in directories(configuration) {
            guard DirectoryTree.removeData(path) else {
                Output.error(
                    "vencejo: \(path) is inaccessible or does not look like a node's data directory: not deleted"
                )
                throw ExitCode.failure
            }
        }
    }

    /// Returns false if the nodes cannot start or the user has stopped the command.
    private func waitUntilReady(
        _ configuration: ClusterConfiguration,
        _ supervisor: ClusterSupervisor,
        _ terminal: Terminal,
        _ began: NIODeadline
    ) async -> Bool {
        var waiting = Array(configuration.nodes.indices)
        var complained = NIODeadline.now()
        while !waiting.isEmpty {
            if Task.isCancelled { return false }
            if await supervisor.failure != nil { return false }
            var reasons: [String] = []
            for index in waiting {
                let node = configuration.nodes[index]
                guard !(await supervisor.hasExited(index)), let admin = AdminClient(configuration, node) else {
                    waiting.removeAll { $0 == index }
                    continue
                }
                if let reason = await admin.unreadiness() {
                    reasons.append("\(node.id): \(reason)")
                } else {
                    waiting.removeAll { $0 == index }
                    await supervisor.markReady(index)
                }
            }
            if NIODeadline.now() - complained > .seconds(10) {
                complained = .now()
                for reason in reasons { terminal.line("not ready: \(reason)") }
            }
            if !waiting.isEmpty { try? await Task.sleep(for: .milliseconds(50)) }
        }
        let milliseconds = (NIODeadline.now() - began).nanoseconds / 1_000_000
        let hasChat = !noChat && ChatDemo(configuration) != nil
        for line in ClusterReporter.welcome(configuration, milliseconds: milliseconds, hasChat: hasChat) {
            terminal.line(line)
        }
        return true
    }

    /// Shows the state of the cluster until the command ends: as a table that is updated, or as a line for each change.
    private func watch(
        _ configuration: ClusterConfiguration,
        _ supervisor: ClusterSupervisor,
        _ terminal: Terminal
    ) async {
        var earlier: [ClusterSurvey.Answer] = []
        var at = NIODeadline.now()
        var shown = ""
        while !Task.isCancelled {
            if await supervisor.failure != nil { return }
            let answers = await ClusterSurvey.ask(configuration, timeout: .seconds(1))
            let now = NIODeadline.now()
            if terminal.isInteractive {
                let seconds = Double((now - at).nanoseconds) / 1e9
                let rows = ClusterSurvey.rows(answers, earlier: earlier, seconds: seconds)
                let width = Terminal.columns
                let lines = TextTable.format(rows, right: ClusterSurvey.numberColumns).map { String($0.prefix(width)) }
                terminal.setFooter([""] + lines.enumerated().map { terminal.style.paint($1, $0 == 0 ? .bold : .dim) })
            } else {
                let rows = ClusterSurvey.rows(answers).dropFirst().map { "\($0[0]) \($0[1]), owns \($0[2])" }
                let line = rows.joined(separator: "; ")
                if line != shown { terminal.line(line) }
                shown = line
            }
            earlier = answers
            at = now
            try? await Task.sleep(for: .seconds(1))
        }
    }
}

/// Prints the output of the nodes and of the supervisor.
struct ClusterReporter: Sendable {
    private let prefixes: [String]
    private let terminal: Terminal

    init(_ configuration: ClusterConfiguration, _ terminal: Terminal) {
        let width = configuration.nodes.map(\.id.count).max() ?? 0
        prefixes = configuration.nodes.enumerated().map { index, node in
            let padding = String(repeating: " ", count: width - node.id.count)
            return terminal.style.paint("\(node.id)\(padding) |", Style.ink(ofNode: index))
        }
        self.terminal = terminal
    }

    /// Prints a line of the node with this index, or of the supervisor.
    func line(_ node: Int?, _ text: String) {
        terminal.line(node.map { "\(prefixes[$0]) \(text)" } ?? terminal.style.paint(text, .bold))
    }

    /// Returns the text that is shown when the cluster is ready: its addresses and some commands to try.
    static func welcome(_ configuration: ClusterConfiguration, milliseconds: Int64, hasChat: Bool) -> [String] {
        guard let first = configuration.nodes.first else { return [] }
        let base = hostAndPort(first.host, first.gatewayPort)
        var lines = ["", "ready after \(milliseconds) ms", ""]
        let rows = configuration.nodes.map { node in
            let hasRedis = node.respPort != 0 && configuration.mode != .redis
            return [
                node.id, ClusterConfiguration.gatewayURL(of: node),
                hasRedis ? "redis://\(hostAndPort(node.host, node.respPort))" : "-",
                AdminClient(configuration, node).map { "http://\($0)/" } ?? "-",
            ]
        }
        lines += TextTable.format([["node", "browsers", "Redis clients", "console"]] + rows).map { "  " + $0 } + [""]
        if hasChat { lines.append("  demo chat     http://\(base)/") }
        lines += [
            "  plain JSON    ws://\(base)/ws",
            "  publish       curl -d '{\"channel\":\"news\",\"data\":\"hello\"}' http://\(base)/api/publish",
            "  or            vencejo publish news hello      vencejo subscribe news --from-start", "",
        ]
        return lines
    }
}
