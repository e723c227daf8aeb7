import Primitives
import RESP

/// Writes to strings that depend on what is stored: the building blocks of locks and rate limits.
enum ConditionalCommands {
    static var commands: [Command] {
        [
            Command(
                "delex",
                group: .string,
                since: "8.4.0",
                arity: -2,
                flags: [.write, .fast],
                keys: [.key([.rw, .delete, .variableFlags])],
                adjustsKeys: { arguments, found in found[0].flags = [arguments.count > 2 ? .rw : .rm, .delete] },
                summary: "Deletes a key if its value or its digest meets a condition.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.delex(call, &reply) },
            Command(
                "delifeq",
                group: .string,
                since: "9.0.0",
                arity: 3,
                flags: [.write, .fast],
                keys: [.key([.rm, .delete])],
                summary: "Deletes a key if it has the given value.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.delifeq(call, &reply) },
            Command(
                "digest",
                group: .string,
                since: "8.4.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns the XXH3 hash of a value.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.stringDigest(call, &reply) },
            Command(
                "increx",
                group: .string,
                since: "8.8.0",
                arity: -2,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Adds to the value of a key within bounds, and sets its time to live.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.increx(call, &reply) },
            Command(
                "msetex",
                group: .string,
                since: "8.4.0",
                arity: -4,
                flags: [.write, .denyoom],
                tips: "request_policy:multi_shard response_policy:all_succeeded",
                keys: [.counted([.ow, .update], at: 1, step: 2)],
                summary: "Sets the values and the time to live of several keys.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.msetex(call, &reply) },
        ]
    }
}

extension Keyspace {
    fileprivate mutating func delex(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count == 2 || call.count == 4 else {
            throw .message("ERR wrong number of arguments for 'delex' command")
        }
        if call.count == 4, let value = peek(call.database, call[1]) {
            guard value.stringBytes != nil else {
                throw .message("ERR Key should be of string type if conditions are specified")
            }
            guard let comparison = StringComparison(call, at: 2) else {
                throw .message("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
            }
            guard try comparison.holds(for: value) else { return reply.integer(0) }
        }
        reply.integer(deleteIfLive(call.database, call[1]) ? 1 : 0)
    }

    fileprivate mutating func delifeq(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard try peekString(call.database, call[1])?.equals(call[2]) == true else { return reply.integer(0) }
        deleteIfLive(call.database, call[1])
        reply.integer(1)
    }

    fileprivate mutating func stringDigest(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let bytes = try lookUpString(call.database, call[1]) else { return reply.null() }
        reply.bulk(StringComparison.digest(of: bytes))
    }

    fileprivate mutating func msetex(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let count = try call.integer(1, in: 1...Int64(Int32.max), else: "invalid numkeys value or out of range")
        let end = 2 + 2 * Int(count)
        let options = try StringOptions(call, from: end, mayCompare: false)
        guard end <= call.count, !options.returnsOld else { throw .syntax }
        let deadline = try options.expiry.time?.keyDeadline(now, "msetex") ?? 0
        let indices = stride(from: 2, to: end, by: 2)
        if let mustExist = options.mustExist, indices.contains(where: { exists(call.database, call[$0]) != mustExist })
        {
            return reply.integer(0)
        }
        for index in indices {
            setString(call.database, call[index], call[index + 1], deadline, keepsDeadline: options.expiry == .keep)
        }
        reply.integer(1)
    }

    fileprivate mutating func increx(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let (database, key) = (call.database, call[1])
        let increment = try BoundedIncrement(call)
        let wanted = try increment.expiry.time?.keyDeadline(now, "increx")
        let outcome = try increment.apply(to: try peekString(database, key) ?? BoundedIncrement.zero)
        reply.array(2)
        for number in [outcome.value, outcome.applied ?? BoundedIncrement.zero] {
            if !increment.isDecimal, let integer = Decimal.integer(number) {
                reply.integer(integer)
            } else {
                reply.double(text: String(decoding: number, as: UTF8.self))
            }
        }
        guard outcome.applied != nil else { return }
        // Read before the write, which may give a new key the default deadline of its category.
        let expires = self.deadline(database, key) ?? 0 != 0
        let deadline = increment.keepsDeadline && expires ? nil : wanted
        if deadline ?? .max > now {
            store(database, key, Value(string: outcome.value), keepsDeadline: true)
            notify(.string, increment.isDecimal ? "incrbyfloat" : "incrby", database, key)
        }
        changeExpiry(database, key, to: deadline, persists: increment.expiry == .persist)
    }
}
