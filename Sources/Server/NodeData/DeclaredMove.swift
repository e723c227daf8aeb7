import Broker
import Glibc
import LogFormat
import LogStorage
import NodeKit

/// An operator's assurance that a cloned data directory has everything that its node ever wrote, and that the original
/// will not run again. The node then votes immediately, and its rooms keep their epochs.
///
/// The declaration is a file that contains its own inode and birth time, so it is invalid in any further clone.
package struct DeclaredMove: Sendable {
    /// Why the directory cannot be accepted as the original.
    package struct Refusal: Error, CustomStringConvertible { package let description: String }

    private let directory: String
    private var path: String { directory + "/MOVED" }

    package init(_ directory: String) { self.directory = WorkingDirectory.absolute(directory) }

    var isPresent: Bool {
        guard let birth = try? FileBirth(path) else { return false }
        return (try? PosixDisk().contents(of: path, limit: 64)) == DeclaredMove.content(birth)
    }

    /// Declares the move, before the node starts or while it waits. Returns false if the directory is not a clone.
    ///
    /// - Parameter afterCrash: accept a clone of a node that had not shut down cleanly.
    package func declare(afterCrash: Bool) throws -> Bool {
        guard access(directory + "/meta", F_OK) == 0 || errno != ENOENT else {
            throw Refusal(description: "\(directory) is not a data directory: run this on the node's machine")
        }
        guard let record = try storedRecord() else { return false }
        let verdict = DirectoryVerdict(stored: record, facts: try DirectoryProbe(directory).facts(stored: record))
        switch verdict.move(afterCrash: afterCrash) {
        case .unnecessary: return false
        case .distrusted:
            throw Refusal(
                description: "\(directory) is known to be outdated, incomplete or restored. Stop the node and copy the "
                    + "original again, or start all other members so that it catches up"
            )
        case .unclean:
            throw Refusal(
                description: "\(directory) was copied while its node was running, or after a crash. Stop the original "
                    + "and copy it again; if it had crashed before the copy began, add --after-crash"
            )
        case .allowed:
            try write()
            return true
        }
    }

    func remove() { unlink(path) }

    /// Reads the record without opening the log, which a waiting node has locked. Nil if a version before 0.3.0 wrote
    /// the directory.
    private func storedRecord() throws -> DirectoryRecord? {
        let file = "\(directory)/meta/\(DirectoryRecord.file)"
        guard try FileBirth(file) != nil else { return nil }
        let stored = try PosixDisk().contents(of: file, limit: 4096)
        guard let bytes = try? stored.withUnsafeBytes({ try MetaFormat.decode(name: DirectoryRecord.file, $0) }) else {
            throw NodeError.damagedMeta(DirectoryRecord.file)
        }
        return try DirectoryRecord.decode(bytes)
    }

    private func write() throws {
        remove()
        let disk = PosixDisk()
        let file = try disk.open(path, creating: true)
        defer { disk.close(file) }
        // The operator and the node may run as different users.
        chmod(path, 0o644)
        try disk.writeAll(file, DeclaredMove.content(try FileBirth(path) ?? FileBirth()), at: 0)
        try disk.synchronize(file)
        try disk.synchronizeDirectory(directory)
    }

    private static func content(_ birth: FileBirth) -> [UInt8] { Array("\(birth.inode) \(birth.time)\n".utf8) }
}
