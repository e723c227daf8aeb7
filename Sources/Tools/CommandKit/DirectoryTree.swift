import Glibc
import LogStorage

/// Creates and removes directory trees.
package enum DirectoryTree {
    /// Why a directory cannot be used, and what to do about it.
    package struct Failure: Error, CustomStringConvertible {
        package let description: String

        init(_ path: String, at place: String, _ code: Int32) {
            let advice =
                switch code {
                case ENOTDIR, EEXIST: "\(place) is a file: name another directory"
                case EROFS:
                    "\(place) is on a read-only file system: mount it writable, or use another directory"
                case EACCES, EPERM:
                    "the user of this process (\(getuid())) may not write to \(place): grant access, or use another one"
                case ENOENT where !DirectoryTree.hasWorkingDirectory:
                    "the working directory no longer exists: change to another one, or use an absolute path"
                default: "\(place): \(String(cString: strerror(code)))"
                }
            description = "the directory \(path) cannot be used: \(advice)"
        }
    }

    package static var hasWorkingDirectory: Bool {
        guard let path = getcwd(nil, 0) else { return false }
        free(path)
        return true
    }

    /// Creates `path` and its missing parents. Throws `Failure` if the directory cannot be written to.
    package static func make(_ path: String) throws(Failure) {
        var made = path.hasPrefix("/") ? "/" : ""
        for part in path.split(separator: "/") {
            let parent = made.isEmpty ? "." : made
            made += part
            if mkdir(made, 0o750) != 0 {
                let code = errno
                // On a read-only disk or in a directory of another user, mkdir(2) fails even if the directory exists.
                let isThere = access(made, F_OK) == 0
                if isThere, access(made + "/.", F_OK) != 0, errno == ENOTDIR { throw Failure(path, at: made, ENOTDIR) }
                if !isThere { throw Failure(path, at: parent, code) }
            }
            made += "/"
        }
        if access(path, W_OK | X_OK) != 0 { throw Failure(path, at: path, errno) }
    }

    /// Removes `path` and everything in it, if it is empty or looks like a node's data directory. Otherwise, returns
    /// false and removes nothing.
    package static func removeData(_ path: String) -> Bool {
        guard let names = try? PosixDisk().list(path) else { return access(path, F_OK) != 0 && errno == ENOENT }
        guard names.isEmpty || (names.contains("wal") && names.contains("meta")) else { return false }
        return remove(path)
    }

    /// Removes `path` and everything in it. Returns false if something is left.
    package static func remove(_ path: String) -> Bool {
        // Symbolic links are removed but never followed: unlink(2) fails only for directories.
        if unlink(path) == 0 || errno == ENOENT { return true }
        guard errno == EISDIR else { return false }
        guard let names = try? PosixDisk().list(path) else { return false }
        for name in names where !remove("\(path)/\(name)") { return false }
        return rmdir(path) == 0
    }
}
