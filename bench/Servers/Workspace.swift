import FoundationEssentials
import Glibc

/// A temporary directory for configuration, data and logs. It is removed at the end, unless it is to be kept.
final class Workspace {
    let path: String
    private var remover: DirectoryRemover?

    init(keep: Bool) throws {
        // Many systems keep /tmp in memory, where a sync costs nothing.
        let base = ProcessInfo.processInfo.environment["TMPDIR"] ?? "/var/tmp"
        // The path goes into the configuration files of several servers, each with its own syntax.
        guard !base.utf8.contains(where: "\"\\\n".utf8.contains) else {
            throw BenchError("TMPDIR contains a double quote, a backslash or a line break: use another directory")
        }
        var template = Array("\(base)/vencejo-bench-XXXXXX".utf8CString)
        guard let made = mkdtemp(&template) else { throw BenchError("cannot create a directory in \(base)") }
        path = String(cString: made)
        if !keep { remover = try DirectoryRemover(path) }
    }

    /// Uses an existing directory, which its creator removes.
    init(existing path: String) throws {
        guard access(path, W_OK) == 0 else { throw BenchError("cannot write to \(path)") }
        self.path = path
    }

    var isInMemory: Bool {
        (try? SystemTool.run("stat", "--file-system", "--format=%T", path))?.hasPrefix("tmpfs") == true
    }

    func subdirectory(_ name: String) throws -> String {
        let directory = "\(path)/\(name)"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        return directory
    }

    func write(_ text: String, to name: String) throws -> String {
        let file = "\(path)/\(name)"
        try text.write(toFile: file, atomically: true, encoding: .utf8)
        return file
    }
}
