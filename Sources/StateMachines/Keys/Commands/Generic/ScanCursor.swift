import Primitives

/// The cursors with which clients continue a scan. They stay below 2^53, because many clients keep them as a signed
/// integer or a double. A client that rounds a cursor would skip keys or never finish.
///
/// The position where a scan continues is a point in the space of 64-bit hashes (`KeyTable.scan`). Tables use at most
/// the upper 31 bits of it. These are the bits of a cursor:
///
///     17 to 52   the upper 36 bits of the position
///     16         always set
///     0 to 15    free for the number of a key partition
///
/// Version 0.1.0 used the position itself as the cursor. Its lower 33 bits are never set, except for the partition, so
/// the two forms can be told apart. Therefore a scan continues when an owner with another version takes over. A newer
/// owner reads both forms. An older owner reads a new cursor as a position near the beginning, and returns some keys
/// twice.
enum ScanCursor {
    private static let mark: UInt64 = 1 << 16
    private static let end: UInt64 = 1 << 53

    static func place(of cursor: UInt64) -> UInt64 {
        cursor & mark != 0 && cursor < end ? (cursor >> 17) << 28 : cursor
    }

    static func cursor(at place: UInt64) -> UInt64 {
        assert(place << 36 == 0, "a table of more than 2^36 buckets")
        return place == 0 ? 0 : (place >> 28) << 17 | mark
    }
}

extension Keyspace {
    /// Returns the cursor for the position where a scan continues. A scan in a transaction that writes is in the log,
    /// where all replicas must reply the same. Therefore its form depends on the feature level.
    func cursor(at place: UInt64) -> String {
        String(isReading || level >= FeatureLevel.keyspaceV2 ? ScanCursor.cursor(at: place) : place)
    }
}
