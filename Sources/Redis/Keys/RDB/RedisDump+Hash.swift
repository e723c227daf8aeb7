import Primitives

/// Hashes with fields that expire, as Redis 7.4 writes them.
extension RDBWriter {
    /// Writes the earliest deadline first. Those of the fields are relative to it, plus one, because 0 means none.
    mutating func expiringHash(_ hash: HashValue) {
        littleEndian(UInt64(hash.nextDeadline), 8)
        length(hash.count)
        hash.forEach { field, value in
            let deadline = hash.deadline(of: [UInt8](field))
            length(deadline == 0 ? 0 : UInt64(deadline - hash.nextDeadline + 1))
            string(field)
            string(value)
        }
    }
}

extension RDBReader {
    mutating func expiringHash(_ configuration: KeyspaceConfiguration, _ seed: UInt64) -> Value? {
        guard let first = littleEndian(8), let count = length() else { return nil }
        var hash = HashValue(seed: seed)
        for _ in 0..<count {
            guard let time = number(), let field = string(), let value = string() else { return nil }
            let deadline = time == 0 ? 0 : first &+ time &- 1
            guard hash.add(field, value, Int64(truncatingIfNeeded: deadline), configuration) else { return nil }
        }
        return hash.isEmpty ? nil : hash.wrapped
    }

    /// Reads the earliest deadline, which is not needed, and a listpack of fields, values and deadlines.
    mutating func expiringHashListpack(_ configuration: KeyspaceConfiguration, _ seed: UInt64) -> Value? {
        guard raw(8) != nil, let words = listpack(), words.count % 3 == 0 else { return nil }
        var hash = HashValue(seed: seed)
        for place in stride(from: 0, to: words.count, by: 3) {
            guard let deadline = Decimal.integer(words[place + 2]),
                hash.add(words[place], words[place + 1], deadline, configuration)
            else { return nil }
        }
        return hash.isEmpty ? nil : hash.wrapped
    }
}

extension HashValue {
    /// Adds a field with a deadline, or with 0 for none. Returns false if the field is there already, or if there can
    /// be no such deadline.
    fileprivate mutating func add(
        _ field: [UInt8],
        _ value: [UInt8],
        _ deadline: Int64,
        _ configuration: KeyspaceConfiguration
    ) -> Bool {
        guard (0...Deadlines.latest).contains(deadline), set(field, value, configuration) else { return false }
        setDeadline(of: field, deadline)
        return true
    }
}
