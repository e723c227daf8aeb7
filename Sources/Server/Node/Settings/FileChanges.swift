import Glibc

/// Notices that files have changed, such as keys and certificates that other programs renew.
struct FileChanges: Sendable {
    private static let interval = Duration.seconds(5)

    private var last: [[Int]]

    /// Create it before the files are read, so that no change in between is missed.
    init(_ paths: [String]) { last = paths.map(FileChanges.version) }

    /// Calls `body` whenever one of the files has changed, or the list of paths has, until the task is cancelled.
    func follow(_ paths: () -> [String], _ body: () -> Void) async throws {
        var last = last
        while true {
            try await Task.sleep(for: FileChanges.interval)
            let now = paths().map(FileChanges.version)
            guard now != last else { continue }
            last = now
            body()
        }
    }

    /// Changes with the file's content.
    private static func version(of path: String) -> [Int] {
        var status = stat()
        guard stat(path, &status) == 0 else { return [] }
        return [
            Int(truncatingIfNeeded: status.st_ino), Int(status.st_size), status.st_mtim.tv_sec, status.st_mtim.tv_nsec,
        ]
    }
}
