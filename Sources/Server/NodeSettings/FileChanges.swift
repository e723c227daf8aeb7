import Glibc
import Logging

/// Reloads files when they have changed, such as keys and certificates that other programs renew.
package struct FileChanges: Sendable {
    private static let interval = Duration.seconds(5)

    /// The versions that are in use. Nil after a failure, whose cure (such as chmod) need not change the files.
    private var last: [[Int]]?

    /// Create it before the files are read, so that no change in between is missed.
    package init(_ paths: [String]) { last = paths.map(FileChanges.version) }

    /// Calls `check` every few seconds, until the task is cancelled.
    package func follow(
        _ subject: LiveSettings.Subject,
        _ live: LiveSettings,
        _ logger: Logger,
        paths: () -> [String],
        reload: () throws -> Void
    ) async throws {
        var changes = self
        while true {
            try await Task.sleep(for: FileChanges.interval)
            changes.check(subject, live, logger, paths: paths(), reload: reload)
        }
    }

    /// Calls `reload` if a file or the list of paths has changed, or if it failed the last time.
    mutating func check(
        _ subject: LiveSettings.Subject,
        _ live: LiveSettings,
        _ logger: Logger,
        paths: [String],
        reload: () throws -> Void
    ) {
        let now = paths.map(FileChanges.version)
        guard now != last else { return }
        do {
            try reload()
            last = now
            live.noteReload(of: subject, failure: nil)
        } catch {
            last = nil
            guard live.noteReload(of: subject, failure: "\(error)") else { return }
            logger.error("keeping the previous \(subject.rawValue): \(error)")
        }
    }

    /// Changes with the file's content.
    static func version(of path: String) -> [Int] {
        var status = stat()
        guard stat(path, &status) == 0 else { return [] }
        return [
            Int(truncatingIfNeeded: status.st_ino), Int(status.st_size), status.st_mtim.tv_sec, status.st_mtim.tv_nsec,
        ]
    }
}
