import Glibc

/// What is left on the file systems of a data directory. Its folder `groups` may be on one of its own, so each figure
/// is the lower one of the two.
package struct DiskSpace: Sendable {
    /// The folder with the fewest free bytes.
    package var path: String
    package var freeBytes: UInt64
    package var totalBytes: UInt64
    /// Nil if the file systems have no fixed number of inodes.
    package var freeInodes: (count: Int, path: String)?

    /// Returns nil if no file system answers.
    static func measure(_ directory: String, _ read: (String) -> DiskSpace? = DiskSpace.read) -> DiskSpace? {
        let all = [directory, directory + "/groups"].compactMap(read)
        var space = all.min { $0.freeBytes < $1.freeBytes }
        space?.freeInodes = all.compactMap { $0.freeInodes }.min { $0.count < $1.count }
        return space
    }

    /// Returns nil, and sets `errno`, if the file system does not answer.
    package static func read(_ path: String) -> DiskSpace? {
        var figures = statvfs()
        guard statvfs(path, &figures) == 0 else { return nil }
        var space = DiskSpace(
            path: path,
            freeBytes: UInt64(figures.f_bavail) &* UInt64(figures.f_frsize),
            totalBytes: UInt64(figures.f_blocks) &* UInt64(figures.f_frsize)
        )
        if figures.f_files > 0 { space.freeInodes = (Int(clamping: figures.f_favail), path) }
        return space
    }
}
