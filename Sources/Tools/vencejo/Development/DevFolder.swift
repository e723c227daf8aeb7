import ClusterConfiguration
import CommandKit
import Glibc
import LogStorage
import NodeKit

/// The temporary folder of a running `vencejo dev`. It holds the configuration by which other commands find the node,
/// and the node's data unless they are kept. The process holds a lock on it, so a folder without one is a leftover.
struct DevFolder: Sendable {
    private static let prefix = "vencejo-dev-"

    let path: String

    var configuration: String { "\(path)/cluster.toml" }
    var data: String { "\(path)/data" }
    /// Has the working directory of the process.
    private var originFile: String { "\(path)/origin" }

    /// The directory in which the node was started.
    var origin: String? { try? ClusterConfiguration.readFile(originFile) }
    var isFromHere: Bool { origin == WorkingDirectory.absolute("") }

    private static var parent: String {
        WorkingDirectory.absolute(ProcessEnvironment.all["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp")
    }

    /// This user's folders. Anyone can create one with such a name, and would then receive the commands.
    private static var all: [DevFolder] {
        let names = (try? PosixDisk().list(parent)) ?? []
        return names.filter { $0.hasPrefix(prefix) }.sorted().map { DevFolder(path: "\(parent)/\($0)") }.filter {
            var status = stat()
            return lstat($0.path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR && status.st_uid == geteuid()
        }
    }

    /// The folders of this user's nodes that are ready.
    static var running: [DevFolder] { all.filter { access($0.configuration, F_OK) == 0 && $0.isLocked } }

    /// Creates a folder that is locked until the process exits, and removes those of killed processes.
    static func create() throws -> DevFolder {
        // A folder without its origin may be so new that its process has not locked it yet.
        for folder in all where access(folder.originFile, F_OK) == 0 && !folder.isLocked { folder.remove() }
        var template = Array("\(parent)/\(prefix)XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw DevFailure(
                "cannot create a folder in \(parent): \(String(cString: strerror(errno))). Set TMPDIR to a writable one"
            )
        }
        let folder = DevFolder(path: String(decoding: template.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self))
        do {
            guard flock(open(folder.path, O_RDONLY | O_CLOEXEC), LOCK_EX) == 0 else {
                throw DevFailure("cannot lock \(folder.path). Set TMPDIR to a folder on a local disk")
            }
            try TextFile.write(WorkingDirectory.absolute(""), to: folder.originFile)
        } catch {
            folder.remove()
            throw error
        }
        return folder
    }

    private var isLocked: Bool {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return flock(descriptor, LOCK_SH | LOCK_NB) != 0
    }

    /// Lets other commands find the node. They never see a part of the file.
    func publish(_ configurationText: String) throws {
        try TextFile.write(configurationText, to: configuration + ".new")
        guard rename(configuration + ".new", configuration) == 0 else { throw TextFile.Failure(path: configuration) }
    }

    func remove() { _ = DirectoryTree.remove(path) }
}

/// Why `vencejo dev` cannot start, and what to do about it.
struct DevFailure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}
