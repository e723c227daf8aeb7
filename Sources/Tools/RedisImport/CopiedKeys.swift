import DequeModule
import Primitives

/// Digests of the keys that `vencejo export --follow` has written to its *target*, a Redis server.
///
/// The export detects other clients' writes by the target's command statistics (`GuardedWrites`), which do not
/// survive a restart or a failover of the target. The export then compares the target's keys with these digests.
package struct CopiedKeys {
    /// The digests of a key and its value: either as the export writes it, or as it was found on the target.
    package struct KeyDigest {
        /// A hash of the key's name and database.
        fileprivate let name: UInt64
        /// Nil if the key does not exist.
        fileprivate let value: CopiedValue?
    }

    /// The most changes that `history` keeps. If a crash sets the target back further than this, the export cannot
    /// check the target, and stops.
    private static let historyMax = 1_000_000

    /// By `KeyDigest.name`.
    private var values: [UInt64: CopiedValue] = [:]
    /// An undo log for `rewind`: the value before each recent change, and the number of the change's batch of writes.
    private var history: Deque<(number: Int, former: KeyDigest)> = []
    /// The number of the newest batch of which some changes have been dropped from `history`.
    private var forgotten = 0

    package init() {}

    /// Records the changes of batch `number`, which the target has confirmed.
    package mutating func apply(_ changes: [KeyDigest], number: Int) {
        for change in changes {
            history.append((number, KeyDigest(name: change.name, value: values[change.name])))
            values[change.name] = change.value
        }
        while history.count > CopiedKeys.historyMax { forgotten = history.removeFirst().number }
    }

    /// Undoes all batches after batch `number`. Returns false if `history` does not reach back that far.
    package mutating func rewind(to number: Int) -> Bool {
        guard number >= forgotten else { return false }
        while let last = history.last, last.number > number {
            values[last.former.name] = last.former.value
            history.removeLast()
        }
        return true
    }

    /// Whether the export has written this key with this value. Ignores hash fields that have expired by `time`, in
    /// milliseconds since 1970.
    package func contains(_ key: KeyDigest, at time: Int64) -> Bool {
        guard let found = key.value, let written = values[key.name] else { return false }
        return written.matches(found, at: time)
    }

    /// Whether somebody has written the key since the export last copied it. Expiry by `time` does not count.
    package func isNews(_ key: KeyDigest, at time: Int64) -> Bool {
        guard key.value == nil else { return !contains(key, at: time) }
        return values[key.name]?.hasExpired(at: time) == false
    }

    /// Forgets a key. After a restart of the target, the export copies these digests, and removes each key that it
    /// finds on the target. The keys that remain in the copy are those that the target lacks.
    package mutating func remove(_ key: KeyDigest) { values[key.name] = nil }

    /// Whether all remaining keys have expired by `time`, which explains why the target lacks them.
    package func haveAllExpired(at time: Int64) -> Bool { values.values.allSatisfy { $0.hasExpired(at: time) } }
}

extension CopiedKeys.KeyDigest {
    /// - Parameter deadline: in milliseconds since 1970, or nil for none.
    package init(_ key: [UInt8], in database: Int, dump: [UInt8]?, deadline: Int64?) {
        name = CopiedValue.hash([key, Decimal.bytes(of: Int64(database))])
        value = dump.map { CopiedValue(dump: $0, deadline: deadline) }
    }
}
