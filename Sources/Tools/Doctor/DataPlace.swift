import Glibc
import NodeData

/// Where a data directory is or will be, and how to make it writable.
struct DataPlace {
    static let inodesFix = "Delete files on that file system (`df -i` counts them), or make one with more inodes"

    /// The data directory, or else its nearest ancestor that exists.
    let existing: String
    /// The components of the absolute path, with symbolic links resolved as far as they can be seen.
    private let components: [Substring]

    init(_ dataDirectory: String) {
        let path = dataDirectory.hasPrefix("/") ? dataDirectory : "./\(dataDirectory)"
        func ancestor(skipping isSkipped: (Int32) -> Bool) -> String {
            var found = path
            while access(found, F_OK) != 0, isSkipped(errno), let slash = found.lastIndex(of: "/") {
                found = slash == found.startIndex ? "/" : String(found[..<slash])
            }
            return found
        }
        existing = ancestor { $0 == ENOENT }
        let visible = ancestor { $0 == ENOENT || $0 == EACCES }
        components = "\(SystemText.realPath(visible))/\(path.dropFirst(visible.count))".split(separator: "/")
    }

    /// The directories that lead to the data directory, and then that one.
    private var steps: [String] { components.indices.map { "/" + components[...$0].joined(separator: "/") } }

    /// A mount point on the way that /etc/fstab lists, and on which nothing is mounted.
    var unmountedPoint: String? {
        let listed = SystemText.rows("/etc/fstab").filter { $0.count > 2 && !$0[0].hasPrefix("#") }
            .filter { $0[1].hasPrefix("/") }.map { SystemText.realPath($0[1]) }
        let mounted = SystemText.rows("/proc/self/mountinfo").compactMap { $0.dropFirst(4).first }
        return mounted.isEmpty ? nil : steps.first { listed.contains($0) && !mounted.contains($0) }
    }

    /// What to do if creating a file fails with this errno.
    func fix(for code: Int32) -> String {
        switch code {
        case EROFS: return "Look for disk errors in `dmesg`, repair the file system, and mount it writable"
        case EDQUOT: return "Raise the disk quota of \(ServiceAccount.currentUser)"
        case ENOSPC:
            let lacksInodes = DiskSpace.read(existing)?.freeInodes?.count == 0
            return lacksInodes ? DataPlace.inodesFix : "Free up space, or enlarge the disk"
        case EACCES:
            // A node that root has run leaves files, and parents of its directory, that are closed to others.
            let path = steps.last ?? "/"
            let closed = steps.dropLast().filter { access($0, X_OK) != 0 && errno == EACCES }
            return "install -d -m 750 \(path) && chown -R \(ServiceAccount.currentUser): \(path)"
                + (closed.isEmpty ? "" : " && chmod o+x \(closed.joined(separator: " "))")
        default: return "Check data_dir, its mount and `dmesg`"
        }
    }
}
