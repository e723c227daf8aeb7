import Primitives

/// Tells whether a read could see an expiry that the log has not reached yet.
///
/// Until the time of an applied entry is past a deadline, an entry with an earlier time may still renew the key: one
/// that is in flight, or one of the next owner, whose clock is a little behind. So no read may report it as gone.
package struct ExpiryHorizon {
    /// No key or field expires before `firstDeadline` in the state of this index.
    private var index: LogIndex?
    private var firstDeadline = Int64.max

    /// Commands that neither name nor read any key.
    private static let blindCommands = [".statistics", ".configuration", ".categories", "dbsize"].map { Array($0.utf8) }
    /// SORT's patterns refer to additional keys.
    private static let sort = Array("sort".utf8)

    package init() {}

    /// False if the batch finds the same keys and fields at `time` as at the time of the log. The keys are not changed;
    /// passing them by value would copy them.
    package mutating func isCrossed(by batch: UnsafeRawBufferPointer, at time: Timestamp, in keys: inout KeyPartition)
        -> Bool
    {
        guard time > keys.now else { return false }
        if index != keys.applied { (index, firstDeadline) = (keys.applied, keys.keyspace.firstDeadline()) }
        let time = Int64(clamping: time)
        return firstDeadline <= time && ExpiryHorizon.meetsExpiry(batch, until: time, &keys.keyspace)
    }

    private static func meetsExpiry(_ batch: UnsafeRawBufferPointer, until time: Int64, _ keys: inout Keyspace) -> Bool
    {
        let (commands, logTime) = (keys.commands, keys.now)
        func expires(_ database: Int, _ key: UnsafeRawBufferPointer) -> Bool {
            keys.databases[database].hasDeadline(key, after: logTime, until: time)
        }
        if batch.first == KeyBatch.Kind.versions.rawValue {
            let watched = (try? KeyBatch(decoding: batch))?.keys ?? []
            return watched.contains { row in row.key.withUnsafeBytes { expires(row.database, $0) } }
        }
        return RawCall.any(in: batch, watch: expires) { call in
            guard let row = call.next().flatMap(commands.find) else { return false }
            guard namesAllKeys(row, of: commands) else { return !blindCommands.contains(commands.rows[row].name) }
            // An argument that only looks like an expiring key costs a needless wait.
            while let word = call.next() { if expires(call.database, UnsafeRawBufferPointer(word)) { return true } }
            return false
        }
    }

    /// False for scripts, KEYS, SCAN and others that read keys which are not among their arguments.
    private static func namesAllKeys(_ row: Int, of commands: KeyCommands) -> Bool {
        guard row < commands.records.count else { return false }
        return commands.rows[row].isContainer
            || !commands.records[row].keys.isEmpty && !commands.rows[row].flags.contains(.noMandatoryKeys)
                && !commands.rows[row].name.starts(with: sort)
    }
}

// These methods are `mutating` so that they copy no tables. They change nothing.
extension Keyspace {
    fileprivate mutating func firstDeadline() -> Int64 {
        var first = Int64.max
        for number in databases.indices { first = min(first, databases[number].firstDeadline()) }
        return first
    }
}

extension Keyspace.Database {
    fileprivate mutating func firstDeadline() -> Int64 {
        min(expires.firstDeadline ?? .max, hashDeadlines.isEmpty ? .max : hashDeadlines.first)
    }

    /// Of the fields of a hash, only the earliest deadline is known, so it counts even if it is before `start`.
    fileprivate mutating func hasDeadline(_ key: UnsafeRawBufferPointer, after start: Int64, until end: Int64) -> Bool {
        let slot = objects.find(hash: objects.hash(key)) { $0.expiresAt > start && $0.expiresAt <= end }
        return slot != nil || hashDeadlines.hasDue(end) && 1...end ~= hashDeadlines[[UInt8](key)]
    }
}
