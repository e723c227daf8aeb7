import Primitives
import RESP

/// Commands that read or write fields and change their lifetimes in one step. They accept the options of Redis 8 and of
/// Valkey 9. Where the two differ in error messages and events, they follow Valkey.
enum FieldCommands {
    static var commands: [Command] {
        [
            Command(
                "hgetdel",
                group: .hash,
                since: "8.0.0",
                arity: -5,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .delete])],
                summary: "Returns the values of fields and deletes them.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.hgetdel(call, &reply) },
            Command(
                "hgetex",
                group: .hash,
                since: "8.0.0",
                arity: -5,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .update], notes: "RW and UPDATE because it changes the TTL")],
                summary: "Returns the values of fields and sets or clears their times to live.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.hgetex(call, &reply) },
            Command(
                "hsetex",
                group: .hash,
                since: "8.0.0",
                arity: -6,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .update])],
                summary: "Sets the values and the times to live of fields.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.hsetex(call, &reply) },
        ]
    }
}

/// The options of HSETEX.
private struct FieldOptions {
    /// True for XX and FXX, false for NX and FNX.
    private(set) var keyMustExist: Bool?
    private(set) var fieldsMustExist: Bool?
    private(set) var expiry = ExpiryOption.unspecified

    mutating func read(_ call: Call, _ index: inout Int) throws(CommandError) {
        if call.isWord(index, "nx"), keyMustExist != true {
            keyMustExist = false
        } else if call.isWord(index, "xx"), keyMustExist != false {
            keyMustExist = true
        } else if call.isWord(index, "fnx"), fieldsMustExist != true {
            fieldsMustExist = false
        } else if call.isWord(index, "fxx"), fieldsMustExist != false {
            fieldsMustExist = true
        } else {
            try expiry.read(call, &index, or: .keep)
        }
    }
}

extension Keyspace {
    fileprivate mutating func hgetdel(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let fields = try call.fields(from: 2)
        try readFields(fields, call, event: "hdel", &reply) { hash, field in hash.remove(field) }
    }

    fileprivate mutating func hgetex(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var expiry = ExpiryOption.unspecified
        let fields = try call.fields(from: 2) { (index) throws(CommandError) in
            try expiry.read(call, &index, or: .persist)
        }
        _ = try hash(call)
        switch try expiry.time?.fieldDeadline(now, "hgetex", level: level) {
        case let deadline? where deadline <= now:
            let count = try readFields(fields, call, event: "hexpired", &reply) { hash, field in hash.remove(field) }
            statistics.expiredFields += count
        case let deadline?:
            try readFields(fields, call, event: "hexpire", &reply) { hash, field in
                hash.setDeadline(of: field, deadline)
                return true
            }
        case nil:
            try readFields(fields, call, event: "hpersist", &reply) { hash, field in
                guard expiry == .persist, hash.deadline(of: field) != 0 else { return false }
                hash.setDeadline(of: field, 0)
                return true
            }
        }
    }

    /// Writes the value of each field, and then passes the field to `change` if it exists. Returns how often `change`
    /// returned true.
    @discardableResult
    private mutating func readFields(
        _ fields: Arguments,
        _ call: Call,
        event: String,
        _ reply: inout RESPWriter,
        change: (inout HashValue, BorrowedBytes) -> Bool
    ) throws(CommandError) -> Int {
        reply.array(fields.count)
        let changes = try modify(HashValue.self, call, call[1], creating: false) { hash, keys in
            var changes = 0
            for field in fields {
                if hash.withValue(of: field, { reply.bulk($0) }) == nil {
                    reply.null()
                } else if change(&hash, field) {
                    changes += 1
                }
            }
            if changes > 0 {
                keys.touch(call.database, call[1])
                keys.notify(.hash, event, call.database, call[1])
            }
            return changes
        }
        if changes == nil { for _ in fields { reply.null() } }
        return changes ?? 0
    }

    fileprivate mutating func hsetex(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let (database, key) = (call.database, call[1])
        var options = FieldOptions()
        let pairs = try call.fields(from: 2, width: 2) { (index) throws(CommandError) in try options.read(call, &index)
        }
        let indices = stride(from: 0, to: pairs.count, by: 2)
        let exists = try peek(HashValue.self, database, key) != nil
        let deadline = try options.expiry.time?.fieldDeadline(now, "hsetex", level: level)
        guard options.keyMustExist != !exists else { return reply.integer(0) }
        let isPast = deadline ?? .max <= now
        let events = ["hset", "hexpire", "hexpired"].prefix(isPast ? 3 : deadline != nil ? 2 : 1)
        let isSet = try modify(HashValue.self, call, key, creating: true) { hash, keys in
            if let wanted = options.fieldsMustExist, indices.contains(where: { (hash[pairs[$0]] != nil) != wanted }) {
                return false
            }
            for index in indices {
                if isPast {
                    _ = hash.remove(pairs[index])
                    keys.statistics.expiredFields += 1
                } else {
                    hash.set(pairs[index], pairs[index + 1], keys.configuration, keepsDeadline: options.expiry == .keep)
                    if let deadline { hash.setDeadline(of: pairs[index], deadline) }
                }
            }
            // These events precede the `del` of an emptied key, but follow the `new` of a created one.
            guard exists else { return true }
            keys.touch(database, key)
            for event in events { keys.notify(.hash, event, database, key) }
            return true
        }
        guard isSet == true else { return reply.integer(0) }
        if !exists {
            // Subscribers see a key come and go, although it was never stored.
            if isPast { notify(.new, "new", database, key) }
            for event in events { notify(.hash, event, database, key) }
            if isPast { notify(.generic, "del", database, key) }
        }
        reply.integer(1)
    }
}

extension Call {
    /// Finds `FIELDS count field …` among the options from argument `first` on.
    ///
    /// - Parameters:
    ///   - width: the number of arguments for each field.
    ///   - readOption: reads any other option, and leaves the index at its last argument.
    func fields(
        from first: Int,
        width: Int = 1,
        readOption: (inout Int) throws(CommandError) -> Void = { (_) throws(CommandError) in throw .syntax }
    ) throws(CommandError) -> Arguments {
        let mismatch = CommandError.message(
            "ERR numfields should be greater than 0 and match the provided number of fields"
        )
        var index = first
        while index < count, !isWord(index, "fields") {
            try readOption(&index)
            index += 1
        }
        guard index + 1 < count else { throw mismatch }
        let (number, start) = (Int(try integer(index + 1)), index + 2)
        guard number > 0, number <= (count - start) / width else { throw mismatch }
        let fields = arguments.part(start..<start + number * width)
        index = start + fields.count
        while index < count {
            do { try readOption(&index) } catch { throw mismatch }
            index += 1
        }
        return fields
    }
}
