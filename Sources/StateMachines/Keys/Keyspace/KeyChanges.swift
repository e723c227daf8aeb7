import Primitives

/// The names of keys that have changed, for clients that cache what they have read (`CLIENT TRACKING`).
///
/// The names stand for the keys of all databases, as in Redis.
package struct KeyChanges: Equatable, Sendable {
    /// In the order of the changes. A key may be listed more than once. Empty if `isEverything`.
    package private(set) var keys: [[UInt8]] = []
    /// Every key may have changed: a database was emptied, or the names are too many.
    package private(set) var isEverything = false
    /// Some of the keys were invalidated, so even the client that caused this does not know their names. Only the owner
    /// needs this, and it is not sent to other nodes.
    package internal(set) var hasIndirectChanges = false
    private var bytes = 0

    /// The memory that the names may take. It is small enough for a message between nodes.
    package static let byteLimit = 8 << 20
    /// Added to the size of each name, so that the number of short names is bounded as well.
    package static let keyOverhead = 64

    package init() {}

    package static let everything: KeyChanges = {
        var changes = KeyChanges()
        changes.noteEverything()
        return changes
    }()

    package var isEmpty: Bool { keys.isEmpty && !isEverything }

    package mutating func note(_ key: [UInt8]) {
        // Many commands report a change more than once.
        guard !isEverything, keys.last != key else { return }
        bytes += key.count + KeyChanges.keyOverhead
        guard bytes <= KeyChanges.byteLimit else { return noteEverything() }
        keys.append(key)
    }

    package mutating func noteEverything() {
        isEverything = true
        keys = []
    }

    package static func == (a: KeyChanges, b: KeyChanges) -> Bool {
        a.isEverything == b.isEverything && a.keys == b.keys
    }
}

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
