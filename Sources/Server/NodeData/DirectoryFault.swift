import Broker
import Glibc

/// What has happened to the data directory of a running node, and how to fix it.
enum DirectoryFault: Equatable, Sendable {
    case missing
    case replaced
    case overwritten
    case readOnly
    /// The file system returned an error, which may be transient.
    case unreadable(FileBirth.Failure)

    /// Returns nil if the directory is still the one whose `LOCK` file was `lock`.
    static func find(in directory: String, lock: FileBirth) -> DirectoryFault? {
        do throws(FileBirth.Failure) {
            guard let found = try DirectoryProbe(directory).lock() else { return .missing }
            if found.differs(from: lock) { return .replaced }
            if try DirectorySeal(directory).isBroken { return .overwritten }
        } catch {
            return .unreadable(error)
        }
        return access(directory, W_OK) != 0 && errno == EROFS ? .readOnly : nil
    }

    /// Completes a sentence that starts with "the data directory".
    var cause: String {
        switch self {
        case .missing: "was deleted or unmounted"
        case .replaced: "was replaced by another one"
        case .overwritten: "was overwritten with other files"
        case .readOnly: "is read-only"
        case .unreadable(let failure): "is unreadable (\(failure))"
        }
    }

    var remedy: String {
        switch self {
        case .missing:
            "Put it back and start the node again; or start it with an empty directory and --join HOST:GOSSIP_PORT "
                + "while most other nodes have theirs. If the data of all nodes are lost, `vencejo restore` brings "
                + "back a backup"
        case .replaced, .overwritten:
            "Keep the directory, and start the node again when copying has finished: it catches up with the others"
        case .readOnly:
            "Keep the directory. Look for disk errors in the kernel's log, mount it writable and start the node again"
        case .unreadable: "Keep the directory. Repair its mount or its permissions, and start the node again"
        }
    }
}
