/// A file's inode and creation time. No copying tool can preserve them.
package struct FileBirth: Equatable, Sendable {
    package var inode: UInt64 = 0
    /// In nanoseconds, or 0 if the file system does not keep it.
    package var time: UInt64 = 0

    package init(inode: UInt64 = 0, time: UInt64 = 0) {
        self.inode = inode
        self.time = time
    }

    /// True if the two are certainly different files. Some network file systems keep no birth time and renumber their
    /// files, so inodes alone prove nothing.
    package func differs(from file: FileBirth) -> Bool {
        switch (time, file.time) {
        case (0, 0): false
        case (0, _), (_, 0): inode != 0 && file.inode != 0 && inode != file.inode
        default: self != file
        }
    }
}
