import Primitives
import RESP

/// Hashes. Source: https://redis.io/docs/latest/commands/?group=hash and t_hash.c of Redis 7.0.
enum HashCommands {
    static var commands: [Command] {
        [
            Command(
                "hset",
                group: .hash,
                since: "2.0.0",
                arity: -4,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .update])],
                summary: "Sets fields of a hash."
            ) { (keys, call, reply) throws(CommandError) in
                guard let created = try keys.setFields(call) else { throw HashCommands.arity("hset") }
                reply.integer(created)
            },
            Command(
                "hsetnx",
                group: .hash,
                since: "2.0.0",
                arity: 4,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .insert])],
                summary: "Sets a field of a hash that has no such field."
            ) { (keys, call, reply) throws(CommandError) in try keys.hsetnx(call, &reply) },
            Command(
                "hget",
                group: .hash,
                since: "2.0.0",
                arity: 3,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns the value of a field."
            ) { (keys, call, reply) throws(CommandError) in try keys.hget(call, &reply) },
            Command(
                "hmget",
                group: .hash,
                since: "2.0.0",
                arity: -3,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns the values of fields."
            ) { (keys, call, reply) throws(CommandError) in try keys.hmget(call, &reply) },
            Command(
                "hmset",
                group: .hash,
                since: "2.0.0",
                arity: -4,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .update])],
                summary: "Sets fields of a hash."
            ) { (keys, call, reply) throws(CommandError) in
                guard try keys.setFields(call) != nil else { throw HashCommands.arity("hmset") }
                reply.ok()
            },
            Command(
                "hgetall",
                group: .hash,
                since: "2.0.0",
                arity: 2,
                flags: [.readonly],
                tips: "nondeterministic_output_order",
                keys: [.key([.ro, .access])],
                summary: "Returns all fields and values."
            ) { (keys, call, reply) throws(CommandError) in
                let hash = try keys.hash(call)
                reply.map(hash?.count ?? 0)
                hash?.forEach { field, value in
                    reply.bulk(field)
                    reply.bulk(value)
                }
            },
            Command(
                "hdel",
                group: .hash,
                since: "2.0.0",
                arity: -3,
                flags: [.write, .fast],
                keys: [.key([.rw, .delete])],
                summary: "Deletes fields."
            ) { (keys, call, reply) throws(CommandError) in try keys.hdel(call, &reply) },
            Command(
                "hlen",
                group: .hash,
                since: "2.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Returns the number of fields."
            ) { (keys, call, reply) throws(CommandError) in reply.integer(try keys.hash(call)?.count ?? 0) },
            Command(
                "hexists",
                group: .hash,
                since: "2.0.0",
                arity: 3,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Tells whether a field exists."
            ) { (keys, call, reply) throws(CommandError) in
                reply.integer(try keys.hash(call)?.withValue(of: call[2]) { _ in 1 } ?? 0)
            },
            Command(
                "hkeys",
                group: .hash,
                since: "2.0.0",
                arity: 2,
                flags: [.readonly],
                tips: "nondeterministic_output_order",
                keys: [.key([.ro, .access])],
                summary: "Returns all fields."
            ) { (keys, call, reply) throws(CommandError) in
                let hash = try keys.hash(call)
                reply.array(hash?.count ?? 0)
                hash?.forEach { field, _ in reply.bulk(field) }
            },
            Command(
                "hvals",
                group: .hash,
                since: "2.0.0",
                arity: 2,
                flags: [.readonly],
                tips: "nondeterministic_output_order",
                keys: [.key([.ro, .access])],
                summary: "Returns all values."
            ) { (keys, call, reply) throws(CommandError) in
                let hash = try keys.hash(call)
                reply.array(hash?.count ?? 0)
                hash?.forEach { _, value in reply.bulk(value) }
            },
            Command(
                "hincrby",
                group: .hash,
                since: "2.0.0",
                arity: 4,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Adds to the integer value of a field."
            ) { (keys, call, reply) throws(CommandError) in try keys.hincrby(call, &reply) },
            Command(
                "hincrbyfloat",
                group: .hash,
                since: "2.6.0",
                arity: 4,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Adds to the decimal value of a field."
            ) { (keys, call, reply) throws(CommandError) in try keys.hincrbyfloat(call, &reply) },
            Command(
                "hstrlen",
                group: .hash,
                since: "3.2.0",
                arity: 3,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Returns the length of a field's value."
            ) { (keys, call, reply) throws(CommandError) in
                reply.integer(try keys.hash(call)?.withValue(of: call[2]) { $0.count } ?? 0)
            },
            Command(
                "hrandfield",
                group: .hash,
                since: "6.2.0",
                arity: -2,
                flags: [.readonly],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Returns random fields."
            ) { (keys, call, reply) throws(CommandError) in try keys.hrandfield(call, &reply) },
            Command(
                "hscan",
                group: .hash,
                since: "2.8.0",
                arity: -3,
                flags: [.readonly],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Walks through fields and values."
            ) { (keys, call, reply) throws(CommandError) in try keys.hscan(call, &reply) },
        ]
    }

    static func arity(_ name: String) -> CommandError {
        .message("ERR wrong number of arguments for '\(name)' command")
    }

    /// HRANDFIELD with a negative count returns at most this many fields. They may be repeated, so nothing else limits
    /// the reply.
    static let repeatedFieldsMax: Int64 = 1 << 24
}

extension Keyspace {
    /// Returns the hash at the command's key, for reading.
    mutating func hash(_ call: Call) throws(CommandError) -> LiveHash? {
        try lookUp(HashValue.self, call.database, call[1]).map { LiveHash($0, now: now) }
    }

    // MARK: Fields

    /// Sets the fields of HSET and HMSET. Returns how many are new, or nil if a value is missing.
    mutating func setFields(_ call: Call) throws(CommandError) -> Int? {
        guard call.count % 2 == 0 else { return nil }
        let created = try modify(HashValue.self, call, call[1], creating: true) { hash, keys in
            var created = 0
            for index in stride(from: 2, to: call.count, by: 2)
            where hash.set(call[index], call[index + 1], keys.configuration) {
                created += 1
            }
            return created
        }
        touch(call.database, call[1])
        notify(.hash, "hset", call.database, call[1])
        return created
    }

    mutating func hsetnx(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let isSet = try modify(HashValue.self, call, call[1], creating: true) { hash, keys in
            if hash[call[2]] != nil { return false }
            return hash.set(call[2], call[3], keys.configuration)
        }
        guard isSet == true else { return reply.integer(0) }
        touch(call.database, call[1])
        notify(.hash, "hset", call.database, call[1])
        reply.integer(1)
    }

    mutating func hget(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        if try hash(call)?.withValue(of: call[2], { reply.bulk($0) }) == nil { reply.null() }
    }

    mutating func hmget(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let hash = try hash(call)
        reply.array(call.count - 2)
        for field in call.arguments[2...] {
            if hash?.withValue(of: field, { reply.bulk($0) }) == nil { reply.null() }
        }
    }

    mutating func hdel(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let deleted = try modify(HashValue.self, call, call[1], creating: false) { hash, keys in
            var deleted = 0
            for field in call.arguments[2...] where hash.remove(field) { deleted += 1 }
            if deleted > 0 {
                keys.touch(call.database, call[1])
                keys.notify(.hash, "hdel", call.database, call[1])
            }
            return deleted
        }
        reply.integer(deleted ?? 0)
    }

    // MARK: Numbers

    mutating func hincrby(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let increment = try call.integer(3)
        let sum = try modify(HashValue.self, call, call[1], creating: true) { (hash, keys) throws(CommandError) in
            var value: Int64 = 0
            if let found = hash.withValue(of: call[2], { Decimal.integer($0) }) {
                guard let integer = found else { throw .message("ERR hash value is not an integer") }
                value = integer
            }
            let (sum, overflow) = value.addingReportingOverflow(increment)
            if overflow { throw .message("ERR increment or decrement would overflow") }
            BorrowedBytes.digits(of: sum) { hash.set(call[2], $0, keys.configuration, keepsDeadline: true) }
            return sum
        }
        touch(call.database, call[1])
        notify(.hash, "hincrby", call.database, call[1])
        reply.integer(sum ?? 0)
    }

    mutating func hincrbyfloat(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let increment = LongDecimal(call[3]) else { throw .notAFloat }
        if increment.isInfinite { throw .message("ERR value is NaN or Infinity") }
        let sum = try modify(HashValue.self, call, call[1], creating: true) { (hash, keys) throws(CommandError) in
            guard let value = LongDecimal(hash[call[2]] ?? [UInt8(ascii: "0")]) else {
                throw .message("ERR hash value is not a float")
            }
            guard let sum = LongDecimal.sum(value, increment) else {
                throw .message("ERR increment would produce NaN or Infinity")
            }
            hash.set(call[2], sum.text, keys.configuration, keepsDeadline: true)
            return sum.text
        }
        touch(call.database, call[1])
        notify(.hash, "hincrbyfloat", call.database, call[1])
        reply.bulk(sum ?? [])
    }

    // MARK: Random selection

    mutating func hrandfield(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count > 2 else {
            guard let hash = try hash(call) else { return reply.null() }
            return reply.bulk(hash[hash.randomPosition(&random)].field)
        }
        let count = try call.integer(2)
        if count == Int64.min {
            throw .message("ERR value is out of range, value must between \(-Int64.max) and \(Int64.max)")
        }
        let withValues = call.count > 3
        if withValues {
            guard call.count == 4, call.isWord(3, "withvalues") else { throw .syntax }
            guard count.magnitude <= Int64.max / 2 else { throw .message("ERR value is out of range") }
        }
        guard let hash = try hash(call), count != 0 else { return reply.array(0) }
        if count < -HashCommands.repeatedFieldsMax {
            let least = -HashCommands.repeatedFieldsMax
            throw .message("ERR value is out of range, value must between \(least) and \(Int64.max)")
        }
        let amount = count < 0 ? Int(-count) : Int(min(count, Int64(hash.count)))
        reply.array(withValues && !reply.isRESP3 ? amount * 2 : amount)
        let mark = reply.count
        func write(_ pair: HashValue.Pair) {
            if withValues, reply.isRESP3 { reply.array(2) }
            reply.bulk(pair.field)
            if withValues { reply.bulk(pair.value) }
        }
        if count < 0 {
            for _ in 0..<amount {
                write(hash[hash.randomPosition(&random)])
                guard !reply.isOverflowed, reply.count - mark <= configuration.protoMaxBulkLength else {
                    throw .message("ERR the reply exceeds proto-max-bulk-len")
                }
            }
        } else {
            for place in hash.randomPositions(amount, &random) { write(hash[place]) }
        }
    }

    // MARK: Scanning

    mutating func hscan(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let cursor = try MemberScan.cursor(of: call[2])
        guard let hash = try hash(call) else { return MemberScan.writeNothing(&reply) }
        let scan = try MemberScan(call, cursor: cursor, level: level)
        var found: [[UInt8]] = []
        let next = hash.scan(cursor, Int64(scan.wanted)) { field, value in
            guard scan.matches(field) else { return }
            found.append(field)
            if !scan.isNamesOnly { found.append(value) }
        }
        reply.array(2)
        reply.bulk(self.cursor(at: next))
        reply.array(found.count)
        for bytes in found { reply.bulk(bytes) }
    }
}
