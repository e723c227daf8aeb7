import Glibc

/// A new file that gets its name only when it is complete and durable. The writer holds a lock on it, which
/// distinguishes it from a file that a killed process left behind.
struct PartialFile: Sendable {
    static let suffix = ".partial"

    /// The caller closes it.
    let descriptor: Int32
    private let path: String

    init(_ path: String) throws {
        guard access(path, F_OK) != 0 else { throw BackupFailure("\(path) exists: name a new file, or a directory") }
        let partial = path + PartialFile.suffix
        _ = PartialFile.removeIfAbandoned(partial)
        self.path = path
        descriptor = open(partial, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            guard errno == EEXIST else { throw BackupFailure(path, errno) }
            throw BackupFailure("\(partial) exists: delete it unless another backup is writing it")
        }
        // On a file system without locks, nobody else gets one either, and so nobody removes the file.
        flock(descriptor, LOCK_EX)
    }

    /// Removes a partial file that nobody writes. Returns whether it did.
    static func removeIfAbandoned(_ path: String) -> Bool {
        let descriptor = open(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return flock(descriptor, LOCK_EX | LOCK_NB) == 0 && unlink(path) == 0
    }

    func remove() { unlink(path + PartialFile.suffix) }

    /// Gives the file its name. After an error, there is no file of that name.
    func finish(synchronize: (Int32) -> Int32 = { fsync($0) }) throws {
        guard synchronize(descriptor) == 0, rename(path + PartialFile.suffix, path) == 0 else {
            throw BackupFailure(path, errno)
        }
        let folder = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        let parent = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        // A write-only directory cannot be opened, so sync everything instead.
        if parent < 0, errno == EACCES { return sync() }
        defer { if parent >= 0 { close(parent) } }
        // EINVAL: the file system does not sync directories, like some network file systems.
        if parent >= 0, synchronize(parent) == 0 || errno == EINVAL { return }
        let code = errno
        unlink(path)
        throw BackupFailure("fsync of the directory \(folder) failed", code)
    }
}
