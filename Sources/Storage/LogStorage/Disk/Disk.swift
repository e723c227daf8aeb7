import Glibc

/// A failed file operation with its path and `errno`.
package struct DiskError: Error, Equatable, Sendable, CustomStringConvertible {
    package enum Operation: String, Sendable {
        case lock, makeDirectory, removeDirectory, list, open, size, preallocate, write, read, synchronize, truncate
        case rename, remove, link, synchronizeDirectory
    }

    package var operation: Operation
    package var path: String
    /// An `errno` value, or 0 if the system reported none, for example after a short read.
    package var code: Int32

    package init(_ operation: Operation, _ path: String, _ code: Int32) {
        self.operation = operation
        self.path = path
        self.code = code
    }

    package var description: String {
        let reason = code == 0 ? "incomplete" : String(cString: strerror(code))
        let advice = code == EMFILE ? " (raise the limit with ulimit -n, or systemd's LimitNOFILE=)" : ""
        return "\(operation.rawValue) \(path): \(reason)\(advice)"
    }
}

/// An open file of some `Disk`.
package struct DiskFile: Sendable {
    package var descriptor: Int32
    /// The path that it was opened with, for error messages.
    package var path: String

    package init(descriptor: Int32, path: String) {
        self.descriptor = descriptor
        self.path = path
    }
}

/// The file operations that the log needs. They are synchronous and follow POSIX, so that a simulated disk can take the
/// place of the real one, and lose what a real disk may lose: file contents before `synchronize`, and names before
/// `synchronizeDirectory`.
///
/// Paths are plain strings with `/`. All methods may be called from any thread.
package protocol Disk: Sendable {
    /// Locks the data directory for this process. Fails with `EWOULDBLOCK` if another process holds the lock.
    func lock(directory: String) throws(DiskError)
    func unlock(directory: String)
    /// Makes a directory in an existing one. Does nothing if it exists.
    func makeDirectory(_ path: String) throws(DiskError)
    /// Removes an empty directory.
    func removeDirectory(_ path: String) throws(DiskError)
    /// Names in the directory, sorted.
    func list(_ path: String) throws(DiskError) -> [String]
    func open(_ path: String, creating: Bool) throws(DiskError) -> DiskFile
    func close(_ file: DiskFile)
    func size(of file: DiskFile) throws(DiskError) -> Int
    /// Reserves space for the first `length` bytes. A shorter file is extended with zeros.
    func preallocate(_ file: DiskFile, length: Int) throws(DiskError)
    /// Writes at a byte offset. May write fewer bytes than given.
    func write(_ file: DiskFile, _ bytes: UnsafeRawBufferPointer, at offset: Int) throws(DiskError) -> Int
    /// Reads from a byte offset. Returns 0 at the end of the file.
    func read(_ file: DiskFile, into bytes: UnsafeMutableRawBufferPointer, at offset: Int) throws(DiskError) -> Int
    /// fdatasync(2): the file's contents and length are durable on return. After an error, their state on disk is
    /// unknown.
    func synchronize(_ file: DiskFile) throws(DiskError)
    /// Hints that the system should start to write the file to disk. Guarantees no durability.
    func startWriting(_ file: DiskFile)
    func truncate(_ file: DiskFile, to length: Int) throws(DiskError)
    func rename(_ path: String, to target: String) throws(DiskError)
    func remove(_ path: String) throws(DiskError)
    /// Like `remove`, but a large file's space may come back later, so that freeing it delays no sync. This may sync
    /// the file's directory, and fail as that does.
    func removeGradually(_ path: String) throws(DiskError)
    /// Creates a hard link, like link(2).
    func link(_ path: String, to target: String) throws(DiskError)
    /// fsync(2) of a directory: all names that were created, renamed or removed in it are durable on return.
    func synchronizeDirectory(_ path: String) throws(DiskError)
}

extension Disk {
    package func startWriting(_ file: DiskFile) {}
    package func removeGradually(_ path: String) throws(DiskError) { try remove(path) }
}
