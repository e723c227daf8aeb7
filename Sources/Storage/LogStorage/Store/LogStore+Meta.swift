import Glibc
import Locks
import LogFormat
import Primitives

extension LogStore {
    /// Replaces the small file `name` atomically and durably. Names have up to 64 letters, digits, `-`, `_` and `.`.
    package func writeMeta(_ name: String, _ content: [UInt8]) throws(StorageError) {
        guard DataDirectory.isMetaName(name) else { throw .invalidName(name) }
        guard content.count <= LogLimits.metaFile else {
            throw .tooLarge(field: "meta", size: content.count, limit: LogLimits.metaFile)
        }
        try locked { (state) throws(StorageError) in try state.checkUsable() }
        try maintain { () throws(DiskError) in
            let bytes = MetaFormat.encode(name: name, bytes: content)
            try disk.replace("\(directory.meta)/\(name)", in: directory.meta, with: bytes)
        }
    }

    /// Reads the content last written under `name`. Returns nil if there is none, and fails with `.corrupt` if it is
    /// damaged.
    package func readMeta(_ name: String) throws(StorageError) -> [UInt8]? {
        guard DataDirectory.isMetaName(name) else { throw .invalidName(name) }
        return try disk.readMeta(directory, name)
    }
}

extension Disk {
    func readMeta(_ directory: DataDirectory, _ name: String) throws(StorageError) -> [UInt8]? {
        let bytes: [UInt8]
        do throws(DiskError) {
            bytes = try contents(of: "\(directory.meta)/\(name)", limit: LogLimits.metaFile + 64)
        } catch {
            if error.code == ENOENT { return nil }
            throw StorageError(error)
        }
        do throws(DecodeError) {
            return try bytes.withBytes { (raw) throws(DecodeError) in try MetaFormat.decode(name: name, raw) }
        } catch {
            if case .unknown(_, let value) = error { throw .unsupported(file: "meta/\(name)", value: value) }
            throw .corrupt(Damage(.meta, file: "meta/\(name)"))
        }
    }
}
