import ArgumentParser
import ClusterConfiguration
import CommandKit
import NodeAccess
import NodeData
import NodeKit
import NodeMonitoring

/// `vencejo config`.
struct ConfigCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config",
        abstract: "Check the configuration, or list all settings.",
        subcommands: [Check.self, Settings.self],
        defaultSubcommand: Check.self
    )

    /// `vencejo config check`.
    struct Check: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check",
            abstract: "Check cluster.toml and environment overrides; exit with 78 if they are invalid."
        )

        @OptionGroup var configurationOptions: ConfigurationOptions

        @Flag(name: .long, help: "Print the effective value of every setting.")
        var print = false

        @Flag(name: .long, help: "List settings that are unsafe in production; exit with 1 if there are any.")
        var production = false

        @Option(name: .long, help: "With --production: ignore findings about this setting. Can be repeated.")
        var accept: [String] = []

        func validate() throws {
            if !accept.isEmpty, !production { throw ValidationError("--accept needs --production") }
        }

        func run() async throws {
            // Whether a deployment is safe depends on its nodes.
            if !production, configurationOptions.selectsApplication { return try checkApplication() }
            let configuration = try configurationOptions.load(for: .node)
            let directories = configuration.nodes.map(\.dataDirectory)
            try ServeCommand.checkDefaults(configuration, directories: directories)
            let others = configuration.discoveryName.map { " and those at \($0)" }
            let nodes = configuration.nodes.map(\.id).joined(separator: ", ") + (others ?? "")
            // Until other nodes join, there are at most as many replicas as nodes.
            let replicas = min(configuration.replicationFactor, others == nil ? configuration.nodes.count : .max)
            Output.line(
                "\(configuration.path): good. Mode \(configuration.mode.rawValue), nodes \(nodes), "
                    + "\(configuration.cluster.partitions) partitions, replicas of each: \(replicas)."
            )
            for warning in configuration.warnings { Output.line("warning: \(warning)") }
            for warning in NodeWarnings.expiry(configuration) { Output.line("warning: \(warning)") }
            if let warning = NodeWarnings.descriptors(configuration) {
                Output.line("warning: for a node started from this shell, \(warning)")
            }
            for problem in NodeWarnings.files(configuration) {
                Output.line("warning: a node would not start on this machine as this user: \(problem)")
            }
            // The nodes' data may be on other machines.
            if let changed = ChangedDefaults(in: configuration), directories.allSatisfy({ VacantDirectory($0) != nil })
            {
                Output.line("note: only if you are upgrading, \(changed)")
            }
            for line in ProductionReport(configuration).closedLines { Output.line(line) }
            if print { for line in configuration.lines { Output.line(line) } }
            if production { try listOpenings(configuration) }
        }

        /// Checks a file without nodes as `vencejo dev --config` does.
        private func checkApplication() throws {
            let path = configurationOptions.path
            let plan = DevPlan(dataDirectory: "data", environment: ProcessEnvironment.all)
            do {
                let composed = try plan.compose(file: ClusterConfiguration.readFile(path), path: path)
                Output.line("\(path): good for `vencejo dev --config \(path)`. It has no [[node]] for other uses.")
                for line in composed.notices + (print ? composed.configuration.lines : []) { Output.line(line) }
            } catch let error as ConfigurationError {
                Output.error("\(error)")
                throw ExitCode(NodeError.configurationStatus)
            }
        }

        private func listOpenings(_ configuration: ClusterConfiguration) throws {
            let report = ProductionReport(configuration)
            for finding in report.recommendations where !accept.contains(finding.key) {
                Output.line("recommended: \(finding.key): \(finding.advice)")
            }
            let openings = report.openings.filter { !accept.contains($0.key) }
            guard !openings.isEmpty else { return Output.line("Nothing is open to unauthorized clients.") }
            for opening in openings { Output.line("open: \(opening.key): \(opening.advice)") }
            throw ExitCode.failure
        }
    }

    /// `vencejo config settings`.
    struct Settings: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "settings",
            abstract: "Print every setting with its allowed values and default, as Markdown."
        )

        func run() async throws { Output.line(SettingsReference.markdown) }
    }
}

extension ProductionReport {
    /// `closedNamespaces` for people.
    var closedLines: [String] { closedNamespaces.map { "closed: \($0.key): \($0.advice)" } }
}
