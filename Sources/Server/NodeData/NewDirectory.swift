import BackupLogs
import Glibc
import LogStorage
import NodeKit

/// The empty data directory of a node whose data comes from elsewhere. While it is incomplete, no node starts in it.
struct NewDirectory {
    /// While this folder is there, the directory is incomplete.
    private static let folder = "restoring"

    let path: String
    private let disk = PosixDisk()

    /// Holds files until they are moved into the log.
    var staging: String { "\(path)/\(NewDirectory.folder)" }

    /// Throws if the directory is not empty. It must exist.
    init(_ path: String) throws {
        self.path = path
        let names = try disk.list(path).filter { $0 != "lost+found" && !EventLog.isOwnFile($0) }
        guard names.isEmpty else {
            throw RestoreRefusal(
                "\(path) is not empty: a restored node needs a directory of its own. Move the old one away"
            )
        }
        try disk.makeDirectory(staging)
    }

    /// Throws if the data in this directory is incomplete.
    static func checkFinished(_ directory: String) throws(NodeError) {
        if access("\(directory)/\(folder)", F_OK) == 0 { throw .unfinishedRestore(directory) }
    }

    /// From now on, a node can start.
    func finish() throws {
        try disk.removeAll(in: staging)
        try disk.synchronizeDirectory(path)
    }

    /// Removes everything, so that the directory is empty again.
    func abandon() {
        for name in (try? disk.list(path)) ?? [] where name != "lost+found" {
            try? disk.removeAll(in: "\(path)/\(name)")
        }
    }
}
