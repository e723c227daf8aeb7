/// Fields of hashes that are past their deadlines (HEXPIRE). A command that writes to a hash removes them first, and
/// `expireDue` those that no command accesses. Until then, commands that read skip them (see `LiveHash`).
extension Keyspace {
    /// Removes up to `limit` fields of the hash at `slot` that are past their deadlines. The hash is deleted with its
    /// last field. Returns how many there were; 0 for other values.
    mutating func expireFields(_ database: Int, _ key: some ByteString, _ slot: Int32, limit: Int) -> Int {
        let first = databases[database].objects.nextDeadline(at: slot)
        guard first != 0, first <= now else { return 0 }
        // The value is taken out of the table, so that it changes in place.
        var value = databases[database].objects.takeValue(at: slot, spare: &spare)
        guard case .hash(var held) = value else { preconditionFailure("only fields of hashes have deadlines") }
        value = .taken
        let bytes = costs.container(held.content)
        let count = held.content.removeDue(now, limit: limit)
        statistics.expiredFields += count
        keyBytes += costs.container(held.content) - bytes
        let (isGone, next) = (held.content.isEmpty, held.content.nextDeadline)
        databases[database].objects.setValue(HashValue.wrap(held), at: slot)
        databases[database].hashDeadlines[key] = next
        if !isGone { touch(database, key) }
        notify(.hash, "hexpired", database, key)
        if isGone {
            remove(database, key)
            notify(.generic, "del", database, key)
        }
        return count
    }

    /// Returns true if the key is not past its deadline, and is not a hash whose fields all are.
    func isLive(_ database: Int, _ slot: Int32) -> Bool {
        let deadline = databases[database].objects[slot].expiresAt
        if deadline != 0, deadline <= now { return false }
        return !databases[database].hashDeadlines.hasDue(now)
            || !databases[database].objects.isFullyExpired(at: slot, now)
    }
}

extension Value {
    /// The earliest deadline of a field, or 0.
    var nextDeadline: Int64 { if case .hash(let held) = self { held.content.nextDeadline } else { 0 } }

    /// True for a hash whose fields are all past their deadlines.
    func isFullyExpired(at now: Int64) -> Bool {
        if case .hash(let held) = self { held.content.isFullyExpired(at: now) } else { false }
    }

    /// The value without the fields that are past their deadlines.
    func live(at now: Int64) -> Value {
        guard case .hash(var held) = self, held.content.dueCount(now) > 0 else { return self }
        _ = held.content.removeDue(now, limit: .max)
        return .hash(held)
    }
}
