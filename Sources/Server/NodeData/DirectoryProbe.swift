import Broker
import CPosixShims
import Glibc

/// Gathers the facts for a `DirectoryVerdict` from the file system and the kernel.
struct DirectoryProbe {
    private let directory: String
    private var restoredFile: String { "\(directory)/\(DirectoryFacts.restoredFile)" }

    init(_ directory: String) { self.directory = directory }

    /// Returns nil if the directory has no `LOCK` file.
    func lock() throws(FileBirth.Failure) -> FileBirth? { try FileBirth(directory + "/LOCK") }

    /// Examines only the files that can change the verdict, so that an I/O error on another one prevents no start.
    ///
    /// - Parameter hasLogHoles: known only to a caller that has opened the log.
    func facts(stored: DirectoryRecord?, hasLogHoles: Bool = false) throws(FileBirth.Failure) -> DirectoryFacts {
        var facts = DirectoryFacts(lock: try lock() ?? FileBirth(), boot: DirectoryProbe.bootID())
        facts.hasLogHoles = hasLogHoles
        guard let stored else { return facts }
        facts.hasRestoredFile = try FileBirth(restoredFile) != nil
        if !facts.lock.differs(from: stored.lock) { facts.isSealBroken = try DirectorySeal(directory).isBroken }
        return facts
    }

    /// Removes the traces of a restore or a move, once the directory counts as the original.
    func clearEvidence() {
        unlink(restoredFile)
        DirectorySeal(directory).reset()
        DeclaredMove(directory).remove()
    }

    private static func bootID() -> [UInt8] {
        guard let file = fopen("/proc/sys/kernel/random/boot_id", "r") else { return [] }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 64)
        let count = fread(&bytes, 1, bytes.count, file)
        return Array(bytes.prefix(count)).filter { $0 > 32 }
    }
}

extension FileBirth {
    /// The file system has failed, so it is unknown whether the file exists.
    struct Failure: Error, Equatable, CustomStringConvertible {
        let path: String
        let code: Int32

        var description: String { "cannot examine \(path): \(String(cString: strerror(code)))" }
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
}
