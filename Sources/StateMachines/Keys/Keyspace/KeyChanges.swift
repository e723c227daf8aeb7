import Primitives

extension KeyPartition {
    /// True while the names of changed keys are gathered. This is not part of the replicated state: the owner decides
    /// it for its own replica.
    package var gathersChanges: Bool {
        get { keyspace.changes != nil }
        set { if newValue != gathersChanges { keyspace.changes = newValue ? KeyChanges() : nil } }
    }

    /// Returns the keys that have changed since the last call, or nil if there are none.
    package mutating func takeChanges() -> KeyChanges? {
        guard let changes = keyspace.changes, !changes.isEmpty else { return nil }
        keyspace.changes = KeyChanges()
        return changes
    }
}

extension KeyEntryWriter {
    /// Returns the only batch of a log entry, or nil if somebody else may have changed a key after the batch had named
    /// it. For example, a key that the batch has read may be evicted after it.
    package static func onlyBatch(of entry: [UInt8]) -> (relay: RelayID, sequence: UInt64)? {
        entry.withUnsafeBytes { raw in try? onlyBatch(raw) }
    }

    private static func onlyBatch(
        _ raw: UnsafeRawBufferPointer
    ) throws(DecodeError) -> (relay: RelayID, sequence: UInt64)? {
        var reader = ByteReader(raw)
        _ = (try reader.readByte(), try reader.readVarint(), try reader.read(UInt64.self))
        var batch: (relay: RelayID, sequence: UInt64)?
        while !reader.isAtEnd {
            switch Tag(rawValue: try reader.readByte()) {
            case .batch where batch == nil:
                batch = (RelayID(rawValue: try reader.read(UInt64.self)), try reader.readVarint())
                _ = try reader.readVarint()
                _ = try reader.readRaw(count: try reader.readCount(limit: .max, "key batch"))
            // Changes no keys.
            case .housekeeping: break
            case .limits: _ = try EntryLimits(from: &reader)
            case .forwarded: _ = try readForwarded(&reader)
            // An expiry before the batch is harmless, because the batch sees its result.
            case .expire where batch == nil: break
            case .uses:
                for _ in 0..<(try reader.readCount(limit: 1 << 20, "keys")) {
                    _ = try reader.readVarint()
                    _ = try reader.readRaw(count: try reader.readCount(limit: .max, "key"))
                }
            default: return nil
            }
        }
        return batch
    }
}
