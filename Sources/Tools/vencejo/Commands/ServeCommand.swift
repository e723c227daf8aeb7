import Admin
import ArgumentParser
import CPosixShims
import ClusterConfiguration
import CommandKit
import Glibc
import LogStorage
import Logging
import Node
import NodeData
import NodeKit
import NodeSettings

/// `vencejo serve`: runs one node in the foreground.
struct ServeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "serve",
        abstract: "Run one node in the foreground.",
        discussion: """
            SIGTERM or Ctrl-C shuts the node down gracefully: it transfers its leaderships, asks clients to leave \
            within drain.budget, and syncs the log. A second signal makes it exit immediately. SIGHUP makes it reread \
            its file, like `vencejo reload`.
            """
    )

    @Option(name: .long, help: "The id of this node in the configuration. Default: $VENCEJO_NODE.")
    var node: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    @Option(name: .long, help: "Minimum severity to log. Default: admin.log_level.")
    var logLevel: Logger.Level?

    @Option(name: .long, help: "Keep the node's data in DIR/<node> instead of its data_dir.")
    var data: String?

    @Option(
        name: .long,
        help: ArgumentHelp(
            "Join an existing cluster through a member's host:gossip_port, instead of forming one. Can be repeated.",
            valueName: "host:port"
        )
    )
    var join: [String] = []

    @Flag(
        name: .long,
        help: """
            Reload the configuration file once a change has settled. A file that loses data or drops a restriction \
            waits for `vencejo reload`.
            """
    )
    var watchConfig = false

    @Flag(name: .long, help: .hidden)
    var stopWithInput = false

    @Flag(name: .long, help: .hidden)
    var demo = false

    /// For `vencejo cluster`, which reports the start of all its nodes in a few lines.
    @Flag(name: .long, help: .hidden)
    var quietStart = false

    func run() async throws {
        #if !DEBUG
            // Dependencies are built with these checks. In this package, Package.swift turns them off.
            vencejo_end_exclusivity_checks()
        #endif
        var configuration = try configurationOptions.loadToRun()
        let known = configuration.nodes.map(\.id)
        guard let name = node ?? ProcessEnvironment.all["VENCEJO_NODE"] ?? (known.count == 1 ? known[0] : nil) else {
            throw ValidationError("which node? --node \(known.joined(separator: "|"))")
        }
        guard let index = configuration.nodes.firstIndex(where: { $0.id == name }) else {
            Output.error(
                "\(configuration.path): no [[node]] has id = \"\(name)\"; there are \(known.joined(separator: ", "))"
            )
            throw ExitCode(78)
        }
        for address in join {
            if let refusal = configuration.refusal(ofSeed: address) {
                throw ValidationError("--join \(address): \(refusal)")
            }
        }
        applyDataOption(to: &configuration)
        try ServeCommand.checkDefaults(configuration, directories: [configuration.nodes[index].dataDirectory])
        LogThreshold.set(quietStart ? .warning : level(under: configuration))
        let format = configuration.admin.logFormat
        LoggingSystem.bootstrap { ThresholdLogHandler(label: $0, format: format) }
        let logger = Logger(label: name)
        // Keep running if the process that reads the log exits.
        signal(SIGPIPE, SIG_IGN)
        let output = LogOutput.standardError
        output.reportDrops { logger.warning("\($0) log lines were dropped, because standard error was blocked") }
        do {
            let directory = configuration.nodes[index].dataDirectory
            let vacant = configuration.mode == .cluster ? VacantDirectory(directory) : nil
            let seeds = join.isEmpty ? vacant?.seeds ?? [] : join
            // Checked first, so that nothing is written below a mount point that lacks its volume.
            try vacant?.check(configuration, join: seeds)
            // In Redis mode, a node stores nothing and may have no writable directory.
            if configuration.mode != .redis { try DirectoryTree.make(directory) }
            try await serve(configuration, name, join: seeds, logger)
        } catch is CancellationError {
            return
        } catch NodeError.left(let name) {
            output.write("vencejo: \(NodeError.left(name))\n")
            if let hint = ServeCommand.joinHint { output.write(hint + "\n") }
            throw ExitCode(NodeError.leftStatus)
        } catch {
            output.write("vencejo: \(name) does not start: \(error)\n")
            if let hint = ServeCommand.hint(for: error, configuration.nodes[index]) { output.write(hint + "\n") }
            if case NodeError.takenOver = error { throw ExitCode(NodeError.configurationStatus) }
            throw ExitCode.failure
        }
    }

    /// Prints the choices and exits with 78 if a node with one of these data directories must not take new defaults.
    static func checkDefaults(_ configuration: ClusterConfiguration, directories: [String]) throws {
        do throws(ChangedDefaults) {
            for directory in directories { try EarlierRelease.check(configuration, directory: directory) }
        } catch {
            Output.error("vencejo: \(error)")
            throw ExitCode(NodeError.configurationStatus)
        }
    }

    private func level(under configuration: ClusterConfiguration) -> Logger.Level {
        logLevel ?? Logger.Level(configuration.admin.logLevel)
    }

    /// Applies `--data` to the nodes' data directories.
    private func applyDataOption(to configuration: inout ClusterConfiguration) {
        guard let data else { return }
        for index in configuration.nodes.indices {
            configuration.nodes[index].dataDirectory = "\(data)/\(configuration.nodes[index].id)"
        }
    }

    private func serve(_ configuration: ClusterConfiguration, _ name: String, join: [String], _ logger: Logger)
        async throws
    {
        let live = LiveSettings(configuration)
        live.add(logLevel == nil ? ["admin.log_level"] : []) { new in { LogThreshold.set(level(under: new)) } }
        var supervision = Supervision()
        supervision.reportsWarnings = quietStart
        if quietStart { supervision.onUp = { LogThreshold.set(level(under: configuration)) } }
        let path = configurationOptions.path
        let directory = configuration.node(id: name)?.dataDirectory ?? ""
        let reload = ConfigurationReload(of: name, live, logger) {
            var new = try ClusterConfiguration.load(path: path, environment: ProcessEnvironment.all)
            applyDataOption(to: &new)
            try EarlierRelease.check(new, directory: directory)
            return new
        }
        if watchConfig { Task.detached { try await reload.watch(path) } }
        let demo = demo ? ChatDemo(configuration) : nil
        // SIGHUP must be handled before the node starts, because it would kill the process.
        let hangups = await Hangup.stream()
        let service = Task { [supervision] in
            try await NodeService.run(
                configuration: configuration,
                node: name,
                join: join,
                live: live,
                reload: reload,
                demo: demo,
                supervision: supervision,
                logger: logger
            )
        }
        Task.detached {
            for await hangup in hangups {
                switch hangup {
                case .reload: reload.run()
                case .terminalClosed:
                    logger.notice("the terminal is closed")
                    service.cancel()
                }
            }
        }
        if stopWithInput {
            // The parent process holds the other end of standard input, which closes when the parent exits.
            BackgroundThread.detach {
                LineReader.read(STDIN_FILENO) { _ in }
                service.cancel()
            }
        }
        try await service.value
    }

    /// Returns advice for errors that do not contain any.
    static func hint(for error: any Error, _ node: ClusterConfiguration.Node) -> String? {
        switch error {
        case StorageError.locked:
            "Is \(node.id) already running? Only one process at a time can use \(node.dataDirectory)."
        case StorageError.full: "Free up space on the disk of \(node.dataDirectory), then start again."
        case StorageError.corrupt, StorageError.unsupported:
            "Try: vencejo log check \(node.dataDirectory)"
        case NodeError.emptyDirectory, NodeError.refused: joinHint
        default: nil
        }
    }

    private static var joinHint: String? {
        guard ProcessEnvironment.all["NOTIFY_SOCKET"] != nil else { return nil }
        return "Under systemd, run `vencejo join` instead of adding --join."
    }
}

extension Logger.Level: @retroactive ExpressibleByArgument {}
