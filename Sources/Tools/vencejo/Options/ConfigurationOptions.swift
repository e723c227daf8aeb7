import ArgumentParser
import ClusterConfiguration
import CommandKit
import Glibc

/// The option for the configuration file, for all commands that read it.
struct ConfigurationOptions: ParsableArguments {
    @Option(name: .long, help: "The configuration file. Default: $VENCEJO_CONFIG, else cluster.toml.")
    var config: String?

    /// The file to read. The default one may be missing if the environment describes a node.
    var path: String {
        if let named = config ?? ProcessEnvironment.all["VENCEJO_CONFIG"] { return named }
        let isMissing = access("cluster.toml", F_OK) != 0 && errno == ENOENT
        return isMissing && ClusterConfiguration.hasNode(in: ProcessEnvironment.all) ? "/dev/null" : "cluster.toml"
    }

    /// Reads and checks the configuration. `reader` is `.node` for a command that runs a node, and `.command` for one
    /// that only connects to nodes. Prints errors to standard error and exits with code 78 (`EX_CONFIG` of sysexits.h).
    func load(for reader: ClusterConfiguration.Reader = .command) throws -> ClusterConfiguration {
        do throws(ConfigurationError) {
            return try ClusterConfiguration.load(path: path, environment: ProcessEnvironment.all, for: reader)
        } catch {
            Output.error("\(error)")
            if !path.hasPrefix("/"), !DirectoryTree.hasWorkingDirectory {
                Output.error(
                    "The working directory no longer exists: change to another one, or use an absolute path."
                )
            } else if access(path, F_OK) != 0, config == nil {
                Output.error("Run in the directory of cluster.toml, or name the file with --config.")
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
