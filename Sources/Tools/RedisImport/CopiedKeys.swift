import DequeModule
import Primitives

/// Digests of what an export has written to its target.
///
/// An export detects other clients' writes by the target's command statistics, which a restart resets. After a restart,
/// it compares the target's keys with these digests instead.
package struct CopiedKeys {
    package struct Change {
        fileprivate let name: UInt64
        /// Nil if the key does not exist.
        fileprivate let value: CopiedValue?
    }

    /// A target that has crashed loads an older snapshot. It can be checked if it lacks at most this many changes.
    private static let historyMax = 1_000_000

    private var values: [UInt64: CopiedValue] = [:]
    /// An undo log for `rewind`: the value before each recent change, and the number of the change's batch of writes.
    private var history: Deque<(number: Int, former: Change)> = []
    /// The number of the newest batch of which some changes have been dropped from `history`.
    private var forgotten = 0

    package init() {}

    package mutating func apply(_ changes: [Change], number: Int) {
        for change in changes {
            history.append((number, Change(name: change.name, value: values[change.name])))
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

    /// Whether the export has written this key with this value.
    package func contains(_ key: Change, at time: Int64) -> Bool {
        guard let found = key.value, let written = values[key.name] else { return false }
        return written.matches(found, at: time)
    }

    package mutating func remove(_ key: Change) { values[key.name] = nil }

    package func haveAllExpired(at time: Int64) -> Bool { values.values.allSatisfy { $0.hasExpired(at: time) } }
}

extension CopiedKeys.Change {
    /// - Parameter deadline: in milliseconds since 1970, or nil for none.
    package init(_ key: [UInt8], in database: Int, dump: [UInt8]?, deadline: Int64?) {
        name = CopiedValue.hash([key, Decimal.bytes(of: Int64(database))])
        value = dump.map { CopiedValue(dump: $0, deadline: deadline) }
    }
}
