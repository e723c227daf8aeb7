import Primitives

/// What a node stores about its data directory, so that the next start can detect a clone, a restore or a power failure
/// (`DirectoryVerdict`).
package struct DirectoryRecord: Equatable, Sendable {
    package static let file = "directory"
    private static let format: UInt8 = 1

    /// The cluster that the directory belongs to, and when it was founded. Nil until the control group has said so.
    package var cluster: ClusterID?
    package var founded: Timestamp = 0
    /// The control state's version at the last membership change. It cannot be added to `MemberList`, because older
    /// versions read that file.
    package var membersVersion: UInt64 = 0
    /// The `LOCK` file of the directory, which is made once and never replaced.
    package internal(set) var lock: FileBirth
    /// The kernel's boot ID at the last start. If it has changed, the page cache is gone.
    var boot: [UInt8]
    /// The node shut down cleanly, with everything synced.
    var isClean = false
    /// The logs that may lack their last entries. Cleared when all of them have caught up with their leaders.
    package internal(set) var doubt = LogDoubt.none
    /// The directory was cloned or rolled back, and some members have yet to confirm that the original is not running.
    package internal(set) var isUnconfirmed = false

    /// The directory may lack what the node has acknowledged.
    package mutating func distrust() {
        doubt = .all
        isUnconfirmed = true
    }

    /// Whether a declared move counts. It does not once the directory is distrusted.
    package func isMoved(declared: Bool) -> Bool { declared && !isUnconfirmed }

    /// Makes the directory with this `LOCK` file the original. Its logs stay in doubt until they have caught up.
    package mutating func adopt(lock: FileBirth?) {
        self.lock = lock ?? self.lock
        isUnconfirmed = false
    }

    /// `vencejo recover` has rebuilt the cluster from this directory, so it is authoritative wherever it came from.
    package mutating func adoptAfterRecovery(lock: FileBirth?) {
        adopt(lock: lock)
        endDoubt()
        noteCleanShutdown()
        membersVersion = 0
    }

    /// All logs have caught up with their leaders.
    package mutating func endDoubt() { doubt = .none }

    package mutating func noteCleanShutdown() { isClean = true }
}

extension DirectoryRecord {
    package init(decoding bytes: [UInt8]) throws {
        self = try bytes.withUnsafeBytes { raw in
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
            record.isClean = flags & 1 != 0
            record.isUnconfirmed = flags & 2 != 0
            record.doubt = LogDoubt(rawValue: try reader.readByte()) ?? .all
            try reader.expectEnd()
            return record
        }
    }

    package var encoded: [UInt8] {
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
}
