import Backup
import CommandKit
import Glibc
import LogStorage

/// A private directory for the decrypted data of a backup. The process holds a lock on it, which distinguishes it from
/// a directory that a killed process left behind.
struct WorkDirectory: Sendable {
    private static let prefix = "vencejo-restore-"

    private let path: String

    /// An empty data directory. It is made after the lock is taken.
    var data: String { path + "/data" }

    /// Also removes this user's abandoned directories in `folder`.
    init(in folder: String) throws {
        for name in (try? PosixDisk().list(folder)) ?? [] where name.hasPrefix(WorkDirectory.prefix) {
            WorkDirectory(path: "\(folder)/\(name)").removeIfAbandoned()
        }
        var template = Array("\(folder)/\(WorkDirectory.prefix)XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else { throw BackupFailure(folder, errno) }
        path = String(decoding: template.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
        // The descriptor stays open until the process exits.
        flock(open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC), LOCK_EX)
        guard mkdir(data, 0o700) == 0 else {
            defer { rmdir(path) }
            throw BackupFailure(data, errno)
        }
    }

    private init(path: String) { self.path = path }

    private func removeIfAbandoned() {
        let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        var information = stat()
        // Delete only what `init` could have created: a private directory that contains nothing but `data`.
        guard fstat(descriptor, &information) == 0, information.st_uid == geteuid(), information.st_mode & 0o077 == 0,
            (try? PosixDisk().list(path)) == ["data"], flock(descriptor, LOCK_EX | LOCK_NB) == 0
        else { return }
        Output.error("vencejo: deleting \(path), which an earlier run has left behind")
        remove()
    }

    /// Can be called while another thread is writing there, or removing it too.
    func remove() {
        for _ in 0..<100 where access(path, F_OK) == 0 { _ = DirectoryTree.remove(path) }
        if access(path, F_OK) == 0 { Output.error("vencejo: \(path) has the backup's data unencrypted: delete it") }
    }
}
