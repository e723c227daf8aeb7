import Glibc
import Locks
import LogFormat
import Primitives

/// Small files that change often, and whose loss does no harm. They are overwritten in place, which takes one sync of
/// data. `writeMeta` would make the file system commit its journal twice, and appends would wait for that.
extension LogStore {
    /// Overwrites the note `name`. A crash during the write may destroy it.
    ///
    /// - Parameter creating: if false, a missing note is an error, so no file is created in a directory that is being
    ///   deleted, or at the mount point of a disk that is gone.
    package func writeNote(_ name: String, _ content: [UInt8], creating: Bool) throws(StorageError) {
        guard DataDirectory.isMetaName(name) else { throw .invalidName(name) }
        guard content.count <= LogLimits.meta else {
            throw .tooLarge(field: "note", size: content.count, limit: LogLimits.meta)
        }
        try maintain { () throws(DiskError) in
            let bytes = MetaFormat.encode(name: name, bytes: content)
            let file = try disk.open(path(ofNote: name), creating: creating)
            defer { disk.close(file) }
            let length = try disk.size(of: file)
            try disk.writeAll(file, bytes, at: 0)
            if length > bytes.count { try disk.truncate(file, to: bytes.count) }
            try disk.synchronize(file)
            if creating { try disk.synchronizeDirectory(directory.root) }
        }
    }

    /// Returns nil if there is no such note, or if it is damaged.
    package func readNote(_ name: String) -> [UInt8]? {
        guard let bytes = try? disk.contents(of: path(ofNote: name), limit: LogLimits.meta + 64) else { return nil }
        return bytes.withUnsafeBytes { try? MetaFormat.decode(name: name, $0) }
    }

    /// Outside `meta/`, where a torn file would count as damage.
    private func path(ofNote name: String) -> String { "\(directory.root)/\(name)" }

    /// The highest written LSN and the highest durable one.
    package var progress: (written: UInt64, durable: UInt64) { shared.withLock { ($0.writtenLSN, $0.durableLSN) } }
}

extension LogWriter {
    /// Overwrites a note that exists. See `LogStore.writeNote`.
    package func writeNote(_ name: String, _ content: [UInt8], completion: @escaping Completion<Void>) {
        request(completion) { (store) throws(StorageError) in try store.writeNote(name, content, creating: false) }
    }

    /// Queues a short job that may block on the disk for the maintenance thread.
    package func runOnMaintenanceThread(_ work: @escaping @Sendable () -> Void, completion: @escaping Completion<Void>)
    {
        request(completion) { _ in work() }
    }

    /// See `LogStore.progress`.
    package var progress: (written: UInt64, durable: UInt64) { store.progress }
}
