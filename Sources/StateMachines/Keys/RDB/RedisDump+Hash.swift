import Primitives

/// Hashes with fields that expire, as Redis 7.4 and Valkey 9.0 write them.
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

    /// Writes each field's deadline after its value, or -1 for none.
    mutating func valkeyHash(_ hash: HashValue) {
        length(hash.count)
        hash.forEach { field, value in
            let deadline = hash.deadline(of: [UInt8](field))
            string(field)
            string(value)
            littleEndian(deadline == 0 ? .max : UInt64(deadline), 8)
        }
    }
}

extension RDBReader {
    /// Reads a field of a Valkey hash. Its deadline is 0 for none.
    package mutating func valkeyField() -> (name: [UInt8], value: [UInt8], deadline: Int64)? {
        guard let name = string(), let value = string(), let time = littleEndian(8) else { return nil }
        return (name, value, time == .max ? 0 : min(max(1, Int64(bitPattern: time)), Deadlines.latest))
    }

    mutating func valkeyHash(_ configuration: KeyspaceConfiguration, _ seed: UInt64) -> Value? {
        guard let count = length() else { return nil }
        var hash = HashValue(seed: seed)
        for _ in 0..<count {
            guard let field = valkeyField(), hash.add(field.name, field.value, field.deadline, configuration) else {
                return nil
            }
        }
        return hash.isEmpty ? nil : hash.wrapped
    }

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
