import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Glibc

/// The option for the configuration file, for all commands that read it.
struct ConfigurationOptions: ParsableArguments {
    @Option(
        name: .long,
        help: """
            The configuration file. Default: $VENCEJO_CONFIG, else ./cluster.toml, else (except for serve and cluster) \
            /etc/vencejo/cluster.toml. Commands that connect to nodes also find a running `vencejo dev`.
            """
    )
    var config: String?

    /// The file that the environment or the working directory selects. Variables that describe a node need none.
    /// Decided once, before an installation adds its own variables.
    private static let impliedPath: String? = {
        let environment = ProcessEnvironment.all
        if let named = environment["VENCEJO_CONFIG"] { return named }
        if access("cluster.toml", F_OK) == 0 { return "cluster.toml" }
        return ClusterConfiguration.hasNode(in: environment) ? "/dev/null" : nil
    }()

    /// The file that `loadToRun` reads.
    var path: String { config ?? ConfigurationOptions.impliedPath ?? "cluster.toml" }

    /// Neither the option, the environment nor the working directory selects a file.
    var selectsNoFile: Bool { config == nil && ConfigurationOptions.impliedPath == nil }

    /// The selected file has only an application's settings, which `vencejo dev` can run.
    var selectsApplication: Bool { ConfigurationOptions.isOfApplication(path) }

    private static func isOfApplication(_ path: String) -> Bool {
        !Installation.isConfiguration(path) && lacksNodes(path)
    }

    /// False if the file cannot be read. It is read again later, which a pipe would not survive.
    private static func lacksNodes(_ path: String) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
            let tree = try? SettingsTree(ClusterConfiguration.readFile(path))
        else { return false }
        return tree["node"] == nil && !ClusterConfiguration.hasNode(in: ProcessEnvironment.all)
    }

    /// Nothing selects a file, so `load` takes that of the node which is installed on this machine.
    private var defaultsToInstallation: Bool { ConfigurationOptions.selectsInstallation(config) }

    private static func selectsInstallation(_ config: String?) -> Bool {
        config == nil && impliedPath == nil && Installation.exists
    }

    /// Adds the installed node's variables to the environment, unless another configuration is selected.
    static func adoptVariables(for config: String?) {
        let isDefault = selectsInstallation(config)
        guard isDefault || Installation.isConfiguration(config ?? impliedPath ?? "") else { return }
        let problems = Installation.adoptVariables()
        // Whoever names the file may have passed the secrets too, as systemd does.
        guard isDefault else { return }
        for problem in problems { Output.error("vencejo: warning: \(problem). \(Installation.advice)") }
    }

    /// Reads and checks the configuration for an operator's command. `reader` is `.node` for a command that acts for a
    /// node, and `.command` for one that only connects to nodes. Prints errors to standard error and exits with code 78
    /// (`EX_CONFIG` of sysexits.h).
    func load(for reader: ClusterConfiguration.Reader = .command) throws -> ClusterConfiguration {
        if reader == .command, let folder = try devFolder() {
            return try read(folder.configuration, for: reader, environment: [:])
        }
        ConfigurationOptions.adoptVariables(for: config)
        guard defaultsToInstallation else { return try read(path, for: reader) }
        var configuration = try read(Installation.configuration, for: reader)
        Installation.resolveDirectories(in: &configuration)
        return configuration
    }

    /// The same for a command that runs nodes. It never turns to the installation, whose data belong to the unit.
    func loadToRun() throws -> ClusterConfiguration { try read(path, for: .node) }

    /// For a command that can do without a configuration. Returns the one that `--config` names, else the one that
    /// describes the nodes at these URLs, else nil.
    func load(describing urls: [String]) throws -> ClusterConfiguration? {
        guard config == nil else { return try load() }
        func read(_ path: String, _ environment: [String: String]) -> ClusterConfiguration? {
            let found = try? ClusterConfiguration.load(path: path, environment: environment, for: .command)
            return found.flatMap { urls.allSatisfy($0.hasGateway) ? $0 : nil }
        }
        if let dev = DevFolder.running.compactMap({ read($0.configuration, [:]) }).first { return dev }
        let file = defaultsToInstallation ? Installation.configuration : path
        guard read(file, ProcessEnvironment.all) != nil else { return nil }
        // The installation's variables also choose the trusted CAs, which would be wrong for other URLs.
        ConfigurationOptions.adoptVariables(for: nil)
        return read(file, ProcessEnvironment.all)
    }

    /// The `vencejo dev` that a command is meant for, if any. A file that the user names comes first, then a node that
    /// was started in this directory, the directory's file, the installation, and last a node from another directory.
    private func devFolder() throws -> DevFolder? {
        // The container image names the installed file.
        let named =
            config ?? ProcessEnvironment.all["VENCEJO_CONFIG"].flatMap { Installation.isConfiguration($0) ? nil : $0 }
        guard named == nil else { return nil }
        let running = DevFolder.running
        let local = running.filter(\.isFromHere)
        let candidates = local.isEmpty && selectsNoFile && !Installation.exists ? running : local
        guard candidates.count <= 1 else {
            Output.error("vencejo: `vencejo dev` is running \(candidates.count) times. Choose one with:")
            for folder in candidates {
                let port = try read(folder.configuration, for: .command, environment: [:]).nodes[0].gatewayPort
                Output.error("  --config \(folder.configuration)    # on port \(port)")
            }
            throw ExitCode(64)
        }
        guard let folder = candidates.first else { return nil }
        let other = selectsNoFile ? Installation.configuration : path
        if local.isEmpty {
            Output.error("vencejo: using the `vencejo dev` that was started in \(folder.origin ?? "another folder")")
        } else if !selectsNoFile || Installation.exists, !ConfigurationOptions.lacksNodes(other) {
            Output.error("vencejo: using the running `vencejo dev`; for the other nodes, add --config \(other)")
        }
        return folder
    }

    private func read(
        _ path: String,
        for reader: ClusterConfiguration.Reader,
        environment: [String: String] = ProcessEnvironment.all
    ) throws -> ClusterConfiguration {
        do throws(ConfigurationError) {
            return try ClusterConfiguration.load(path: path, environment: environment, for: reader)
        } catch {
            Output.error("\(error)")
            if !path.hasPrefix("/"), !DirectoryTree.hasWorkingDirectory {
                Output.error(
                    "The working directory no longer exists: change to another one, or use an absolute path."
                )
            } else if path == Installation.configuration, access(path, R_OK) != 0, errno == EACCES {
                Output.error(Installation.advice)
            } else if access(path, F_OK) != 0, config == nil {
                Output.error("Run in the directory of cluster.toml, or name the file with --config.")
                if selectsNoFile { Output.error("To begin without a file, run `vencejo dev` or `vencejo cluster`.") }
            } else if error.problems.contains(where: \.wantsAnyPort) {
                Output.error("For a node on ports that the system chooses, run: vencejo dev --free-ports")
            } else if ConfigurationOptions.isOfApplication(path) {
                Output.error("For a file without nodes, run `vencejo dev --config \(path)`.")
                if reader == .command { Output.error("Commands in the same folder then find it without --config.") }
            }
            throw ExitCode(78)
        }
    }

    /// Reads a configuration file that this program has written.
    static func load(_ path: String) throws -> ClusterConfiguration {
        do throws(ConfigurationError) {
            return try ClusterConfiguration.load(path: path, environment: ProcessEnvironment.all)
        } catch {
            Output.error("\(error)")
            throw ExitCode(78)
        }
    }
}

extension ConfigurationProblem {
    fileprivate var wantsAnyPort: Bool {
        keyPath.lowercased().hasSuffix("gateway_port") && ["0", "\"0\""].contains(value)
    }
}
