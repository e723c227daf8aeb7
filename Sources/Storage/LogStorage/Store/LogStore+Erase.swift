import Primitives

extension LogStore {
    /// Removes everything from a data directory that no process uses. Can be repeated after a crash: `marker` is the
    /// small file that flags the directory for erasure, and it is removed last.
    package static func erase(disk: D, directory root: String, marker: String) throws(StorageError) {
        let directory = DataDirectory(root: root)
        do throws(DiskError) {
            try disk.lock(directory: root)
            defer { disk.unlock(directory: root) }
            let present = try disk.list(root)
            if present.contains("groups") {
                // The folder itself stays, because a log without it may not open.
                for group in try disk.list(directory.groups) { try disk.removeAll(in: "\(directory.groups)/\(group)") }
                try disk.synchronizeDirectory(directory.groups)
            }
            if present.contains("wal") { try disk.removeAll(in: directory.wal) }
            try disk.synchronizeDirectory(root)
            for name in try disk.list(directory.meta) where name != marker {
                try disk.remove("\(directory.meta)/\(name)")
            }
            try disk.synchronizeDirectory(directory.meta)
            try disk.remove("\(directory.meta)/\(marker)")
            try disk.synchronizeDirectory(directory.meta)
        } catch {
            throw StorageError(error)
        }
    }
}
