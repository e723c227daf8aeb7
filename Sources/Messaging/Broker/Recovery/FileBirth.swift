import CFileBirth
import Glibc

/// When and where a file was made. No program can give a copy the birth of its original.
struct FileBirth: Equatable, Sendable {
    /// The file system has failed, so it is unknown whether the file exists.
    struct Failure: Error, Equatable, CustomStringConvertible {
        let path: String
        let code: Int32

        var description: String { "cannot examine \(path): \(String(cString: strerror(code)))" }
    }

    var inode: UInt64 = 0
    /// In nanoseconds, or 0 if the file system does not keep it.
    var time: UInt64 = 0

    init(inode: UInt64 = 0, time: UInt64 = 0) {
        self.inode = inode
        self.time = time
    }

    /// Returns nil if there is no such file.
    init?(_ path: String) throws(Failure) {
        self.init()
        var modified: Int64 = 0
        var code = vencejo_file_birth(path, &inode, &time, &modified)
        // A second lookup replaces a stale handle of a network file system.
        if code == ESTALE || code == EINTR { code = vencejo_file_birth(path, &inode, &time, &modified) }
        // Some sandboxes forbid statx.
        if code == EPERM || code == ENOSYS { code = access(path, F_OK) == 0 ? 0 : errno }
        if code == ENOENT || code == ENOTDIR { return nil }
        if code != 0 { throw Failure(path: path, code: code) }
    }

    /// True if the two are certainly different files. Some network file systems keep no time and renumber their files,
    /// which says nothing.
    func isOther(than file: FileBirth) -> Bool {
        switch (time, file.time) {
        case (0, 0): false
        case (0, _), (_, 0): inode != 0 && file.inode != 0 && inode != file.inode
        default: self != file
        }
    }
}
