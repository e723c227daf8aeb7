import Broker
import Glibc
import LogStorage
import Primitives

/// What a node remembers of its data directory, in order to notice when it runs on something else: on a copy, or on a
/// disk that lost its power before everything was on it.
struct DirectoryRecord: Equatable, Sendable {
    static let file = "directory"
    private static let format: UInt8 = 1

    /// The cluster that the directory belongs to, and when it was founded. Nil until the control group has said so.
    var cluster: ClusterID?
    var founded: Timestamp = 0
    /// The version of the control group's state at the last change of members. `MemberList` has no room for it, because
    /// older programs read that file.
    var membersVersion: UInt64 = 0
    /// The `LOCK` file of the directory, which is made once and never replaced.
    var lock: FileBirth
    /// Names the time between two starts of the machine. After the next one, the page cache is gone.
    var boot: [UInt8]
    /// The node has stopped in order, with everything on the disk.
    var isClean = false
    /// The logs that may lack their ends, until all of them have caught up with their leaders.
    var doubt = LogDoubt.none
    /// The directory is a copy or went back in time, and not all members have confirmed yet that no original runs.
    var isUnconfirmed = false

    /// The file by which an operator says that the directory was restored.
    static let restoredFile = "RESTORED"

    /// The record for a start on `directory`, and what shows that it is not the one that `former` describes. A mere
    /// copy is not distrusted yet, because an operator may still declare it a move (`DeclaredMove`).
    ///
    /// - Parameter lax: the logs that are not always synced before they are acknowledged.
    static func begin(
        _ directory: String,
        after former: DirectoryRecord?,
        lax: LogDoubt
    ) throws(FileBirth.Failure) -> (record: DirectoryRecord, sign: String?) {
        let (lock, boot) = (try FileBirth(directory + "/LOCK") ?? FileBirth(), bootID())
        guard var record = former else { return (DirectoryRecord(lock: lock, boot: boot), nil) }
        let isRestored = try FileBirth("\(directory)/\(restoredFile)") != nil
        var sign: String?
        if lock.isOther(than: record.lock) {
            sign = "it is a copy"
        } else if try DirectorySeal(directory).isBroken {
            sign = "its files were written over"
        } else if isRestored {
            sign = "the file \(restoredFile) says so"
        } else if record.isUnconfirmed {
            sign = "an earlier start has found that"
        }
        if !record.isClean, record.boot != boot { record.doubt = max(record.doubt, lax) }
        if isRestored || record.isUnconfirmed { record.distrust() }
        record.boot = boot
        record.isClean = false
        return (record, sign)
    }

    /// The directory may lack what the node has acknowledged.
    mutating func distrust() {
        doubt = .all
        isUnconfirmed = true
    }

    /// What the directory holds is the original from now on. Removes the signs that it is not.
    static func removeSigns(in directory: String) {
        unlink("\(directory)/\(restoredFile)")
        DirectorySeal(directory).reset()
        DeclaredMove(directory).remove()
    }

    static func load<D: Disk>(from store: LogStore<D>) throws -> DirectoryRecord? {
        try store.readMeta(file).map(decode)
    }

    static func decode(_ bytes: [UInt8]) throws -> DirectoryRecord {
        do {
            return try bytes.withUnsafeBytes { raw in
                var reader = ByteReader(raw)
                let format = try reader.readByte()
                guard format == DirectoryRecord.format else {
                    throw DecodeError.unknown(field: "directory record", value: UInt64(format))
                }
                let (high, low) = (try reader.read(UInt64.self), try reader.read(UInt64.self))
                let founded = try reader.readVarint()
                let membersVersion = try reader.readVarint()
                let lock = FileBirth(inode: try reader.read(UInt64.self), time: try reader.read(UInt64.self))
                var record = DirectoryRecord(lock: lock, boot: try reader.readBytes(limit: 64, "boot id"))
                record.cluster = high | low == 0 ? nil : ClusterID(high: high, low: low)
                record.founded = founded
                record.membersVersion = membersVersion
                let flags = try reader.readByte()
                (record.isClean, record.isUnconfirmed) = (flags & 1 != 0, flags & 2 != 0)
                record.doubt = LogDoubt(rawValue: try reader.readByte()) ?? .all
                try reader.expectEnd()
                return record
            }
        } catch is DecodeError {
            throw NodeError.damagedMeta(file)
        }
    }

    var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.write(DirectoryRecord.format)
        writer.write(cluster?.high ?? 0)
        writer.write(cluster?.low ?? 0)
        writer.writeVarint(founded)
        writer.writeVarint(membersVersion)
        writer.write(lock.inode)
        writer.write(lock.time)
        writer.writeBytes(boot)
        writer.write(UInt8(isClean ? 1 : 0) | (isUnconfirmed ? 2 : 0))
        writer.write(doubt.rawValue)
        return writer.bytes
    }

    /// Identifies the time since the last start of the machine. Empty if the system does not tell.
    private static func bootID() -> [UInt8] {
        guard let file = fopen("/proc/sys/kernel/random/boot_id", "r") else { return [] }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 64)
        let count = fread(&bytes, 1, bytes.count, file)
        return Array(bytes.prefix(count)).filter { $0 > 32 }
    }
}
