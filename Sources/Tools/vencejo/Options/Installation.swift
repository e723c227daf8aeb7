import ClusterConfiguration
import CommandKit
import Glibc

/// The files of a node that the shipped systemd unit runs on this machine.
enum Installation {
    private static let directory = "/etc/vencejo"
    private static let workingDirectory = "/var/lib/vencejo"
    static let configuration = "\(directory)/cluster.toml"
    static let advice = "Run this as root, or as a user who may read the files in \(directory)."

    /// Also true if this user may not look.
    static var exists: Bool { access(configuration, F_OK) == 0 || errno == EACCES }

    /// Whether `path` leads to the installed configuration.
    static func isConfiguration(_ path: String) -> Bool {
        guard let installed = realpath(configuration, nil) else { return false }
        defer { free(installed) }
        guard let named = realpath(path, nil) else { return false }
        defer { free(named) }
        return strcmp(named, installed) == 0
    }

    /// Adds the installed variables to the process's own, which win. OpenSSL reads `SSL_CERT_FILE` only from there.
    /// Returns why files could not be read.
    static func adoptVariables() -> [String] {
        var problems: [String] = []
        for path in ["\(directory)/secrets.env", "\(directory)/commands.env"] where access(path, F_OK) == 0 {
            do throws(ConfigurationError) {
                let text = try ClusterConfiguration.readFile(path)
                for (name, value) in EnvironmentFile.variables(in: text) {
                    // A secret cannot be given both directly and as a file.
                    let twin = name.hasSuffix("_FILE") ? String(name.dropLast("_FILE".count)) : name + "_FILE"
                    guard ProcessEnvironment.inherited[twin] == nil else { continue }
                    let isFile = name.hasPrefix("VENCEJO_") && name.hasSuffix("_FILE")
                    let value = isFile ? resolved(value) : value
                    // Only the unit may be able to read it, and most commands need few of the secrets.
                    if isFile, ProcessEnvironment.inherited[name] == nil, access(value, R_OK) != 0 {
                        problems.append("\(path): cannot read the file of \(name)")
                    } else {
                        ProcessEnvironment.add(name, value)
                    }
                }
            } catch {
                problems.append("\(error)")
            }
        }
        return problems
    }

    /// Makes relative data directories lead to where the unit keeps them.
    static func resolveDirectories(in configuration: inout ClusterConfiguration) {
        for (index, node) in configuration.nodes.enumerated() {
            configuration.nodes[index].dataDirectory = resolved(node.dataDirectory)
        }
    }

    private static func resolved(_ path: String) -> String {
        path.hasPrefix("/") ? path : "\(workingDirectory)/\(path)"
    }
}
