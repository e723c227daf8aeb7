import Backup
import Glibc
import LogStorage

/// Transfers a data directory that root has prepared to the service user. That user is taken to be the owner of the
/// directory, or of its nearest ancestor that already existed.
package struct DirectoryOwner {
    private let base: String
    /// The first directory below `base` that is new. Nil if `base` is the data directory.
    private let created: String?
    private var owner = stat()

    /// Call this before the directory is made. Nil unless the process runs as root.
    package init?(of path: String) {
        guard geteuid() == 0 else { return nil }
        var (base, rest) = (path.hasPrefix("/") ? "/" : "./", path.split(separator: "/")[...])
        while let name = rest.first, access(base + name, F_OK) == 0 { base += rest.removeFirst() + "/" }
        self.base = base
        created = rest.first.map(String.init)
        guard stat(base, &owner) == 0 else { return nil }
    }

    /// Returns a line that tells the operator who owns the files.
    package func handOver() -> String {
        let top = base + (created ?? "")
        guard owner.st_uid != 0 else {
            return "The files belong to root. If the node runs as another user, first: chown -R USER: \(top)"
        }
        do {
            try give(top, in: AT_FDCWD, path: top)
        } catch {
            return "Warning: \(error). Unless the node runs as root, first: chown -R \(owner.st_uid) \(top)"
        }
        return "The files belong to user \(owner.st_uid), the owner of \(base)."
    }

    /// Never follows symbolic links, because the unprivileged user can create them here.
    private func give(_ name: String, in parent: Int32, path: String) throws {
        let directory = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        if directory >= 0 {
            defer { close(directory) }
            for child in try PosixDisk().list(path) where child != "lost+found" {
                try give(child, in: directory, path: "\(path)/\(child)")
            }
        }
        guard fchownat(parent, name, owner.st_uid, owner.st_gid, AT_SYMLINK_NOFOLLOW) == 0 else {
            throw BackupFailure("cannot change the owner of \(path)", errno)
        }
    }
}
