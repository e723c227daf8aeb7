import Primitives
import RESP

/// Sets. Source: https://redis.io/docs/latest/commands/?group=set
enum SetCommands {
    static var commands: [Command] {
        [
            Command(
                "sadd",
                group: .set,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .insert])],
                summary: "Adds members to a set, and makes it when there is none."
            ) { (keys, call, reply) throws(CommandError) in try keys.sadd(call, &reply) },
            Command(
                "scard",
                group: .set,
                since: "1.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Returns the number of a set's members."
            ) { (keys, call, reply) throws(CommandError) in try keys.scard(call, &reply) },
            Command(
                "sdiff",
                group: .set,
                since: "1.0.0",
                arity: -2,
                flags: [.readonly],
                tips: "nondeterministic_output_order",
                keys: [.keys([.ro, .access])],
                summary: "Returns the first set's members that are in none of the others."
            ) { (keys, call, reply) throws(CommandError) in try keys.setAlgebra(call, .difference, &reply) },
            Command(
                "sdiffstore",
                group: .set,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update]), .keys([.ro, .access], at: 2)],
                summary: "Stores the difference of sets in a key."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.setAlgebraStore(call, .difference, "sdiffstore", &reply)
            },
            Command(
                "sinter",
                group: .set,
                since: "1.0.0",
                arity: -2,
                flags: [.readonly],
                tips: "nondeterministic_output_order",
                keys: [.keys([.ro, .access])],
                summary: "Returns the members that all sets have."
            ) { (keys, call, reply) throws(CommandError) in try keys.setAlgebra(call, .intersection, &reply) },
            Command(
                "sintercard",
                group: .set,
                since: "7.0.0",
                arity: -3,
                flags: [.readonly],
                keys: [.counted([.ro, .access], at: 1)],
                summary: "Returns how many members all sets have, up to a limit."
            ) { (keys, call, reply) throws(CommandError) in try keys.countMembers(call, .intersection, &reply) },
            Command(
                "sunioncard",
                group: .set,
                since: "8.10.0",
                arity: -3,
                flags: [.readonly],
                keys: [.counted([.ro, .access], at: 1)],
                summary: "Returns how many members any of the sets has, up to a limit.",
                level: FeatureLevel.redis810Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.countMembers(call, .union, &reply) },
            Command(
                "sdiffcard",
                group: .set,
                since: "8.10.0",
                arity: -3,
                flags: [.readonly],
                keys: [.counted([.ro, .access], at: 1)],
                summary: "Returns how many members only the first set has, up to a limit.",
                level: FeatureLevel.redis810Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.countMembers(call, .difference, &reply) },
            Command(
                "sinterstore",
                group: .set,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .update]), .keys([.ro, .access], at: 2)],
                summary: "Stores the intersection of sets in a key."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.setAlgebraStore(call, .intersection, "sinterstore", &reply)
            },
            Command(
                "sismember",
                group: .set,
                since: "1.0.0",
                arity: 3,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Tells whether a set has a member."
            ) { (keys, call, reply) throws(CommandError) in try keys.sismember(call, &reply) },
            Command(
                "smembers",
                group: .set,
                since: "1.0.0",
                arity: 2,
                flags: [.readonly],
                tips: "nondeterministic_output_order",
                keys: [.key([.ro, .access])],
                summary: "Returns all members of a set."
            ) { (keys, call, reply) throws(CommandError) in try keys.smembers(call, &reply) },
            Command(
                "smismember",
                group: .set,
                since: "6.2.0",
                arity: -3,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Tells of each argument whether a set has it."
            ) { (keys, call, reply) throws(CommandError) in try keys.smismember(call, &reply) },
            Command(
                "smove",
                group: .set,
                since: "1.0.0",
                arity: 4,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .delete]), .key([.rw, .insert], at: 2)],
                summary: "Moves a member from one set to another."
            ) { (keys, call, reply) throws(CommandError) in try keys.smove(call, &reply) },
            Command(
                "spop",
                group: .set,
                since: "1.0.0",
                arity: -2,
                flags: [.write, .fast],
                tips: "nondeterministic_output",
                keys: [.key([.rw, .access, .delete])],
                summary: "Removes and returns random members of a set."
            ) { (keys, call, reply) throws(CommandError) in try keys.spop(call, &reply) },
            Command(
                "srandmember",
                group: .set,
                since: "1.0.0",
                arity: -2,
                flags: [.readonly],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Returns random members of a set."
            ) { (keys, call, reply) throws(CommandError) in try keys.srandmember(call, &reply) },
            Command(
                "srem",
                group: .set,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .fast],
                keys: [.key([.rw, .delete])],
                summary: "Removes members from a set, and the set with its last."
            ) { (keys, call, reply) throws(CommandError) in try keys.srem(call, &reply) },
            Command(
                "sscan",
                group: .set,
                since: "2.8.0",
                arity: -3,
                flags: [.readonly],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Walks over the members of a set."
            ) { (keys, call, reply) throws(CommandError) in try keys.sscan(call, &reply) },
            Command(
                "sunion",
                group: .set,
                since: "1.0.0",
                arity: -2,
                flags: [.readonly],
                tips: "nondeterministic_output_order",
                keys: [.keys([.ro, .access])],
                summary: "Returns the members that any of the sets has."
            ) { (keys, call, reply) throws(CommandError) in try keys.setAlgebra(call, .union, &reply) },
            Command(
                "sunionstore",
                group: .set,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update]), .keys([.ro, .access], at: 2)],
                summary: "Stores the union of sets in a key."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.setAlgebraStore(call, .union, "sunionstore", &reply)
            },
        ]
    }
}

extension Keyspace {
    mutating func sadd(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let added = try modify(SetValue.self, call, call[1], creating: true) { (set, keys) throws(CommandError) in
            var added = 0
            for member in call.arguments[2...] where set.insert(member, keys.packing) { added += 1 }
            if added > 0 { keys.touch(call.database, call[1]) }
            return added
        }
        if let added, added > 0 { notify(.set, "sadd", call.database, call[1]) }
        reply.integer(added ?? 0)
    }

    mutating func srem(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let removed = try modify(SetValue.self, call, call[1], creating: false) { (set, keys) throws(CommandError) in
            var removed = 0
            for member in call.arguments[2...] where set.remove(member) { removed += 1 }
            if removed > 0 {
                keys.touch(call.database, call[1])
                keys.notify(.set, "srem", call.database, call[1])
            }
            return removed
        }
        reply.integer(removed ?? 0)
    }

    mutating func smove(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let (database, from, to, member) = (call.database, call[1], call[2], call[3])
        // A destination of another type is only an error if there is a source.
        guard let source = try peek(SetValue.self, database, from) else { return reply.integer(0) }
        _ = try peek(SetValue.self, database, to)
        guard source.contains(member) else { return reply.integer(0) }
        if from.equals(to) { return reply.integer(1) }
        _ = try take(member, call)
        let isAdded = try modify(SetValue.self, call, to, creating: true) { (set, keys) throws(CommandError) in
            guard set.insert(member, keys.packing) else { return false }
            keys.touch(database, to)
            return true
        }
        if isAdded == true { notify(.set, "sadd", database, to) }
        reply.integer(1)
    }

    /// The first half of SMOVE. It is a separate method so that no reference to the source is left and it changes in
    /// place.
    private mutating func take(_ member: some ByteString, _ call: Call) throws(CommandError) {
        _ = try modify(SetValue.self, call, call[1], creating: false) { (set, keys) throws(CommandError) in
            _ = set.remove(member)
            keys.touch(call.database, call[1])
            keys.notify(.set, "srem", call.database, call[1])
        }
    }

    mutating func scard(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        reply.integer(try lookUp(SetValue.self, call.database, call[1])?.count ?? 0)
    }

    mutating func sismember(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let set = try lookUp(SetValue.self, call.database, call[1])
        reply.integer(set?.contains(call[2]) == true ? 1 : 0)
    }

    mutating func smismember(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let set = try lookUp(SetValue.self, call.database, call[1])
        reply.array(call.count - 2)
        for member in call.arguments[2...] { reply.integer(set?.contains(member) == true ? 1 : 0) }
    }

    mutating func smembers(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let set = try lookUp(SetValue.self, call.database, call[1])
        reply.set(set?.count ?? 0)
        set?.forEach { reply.bulk($0) }
    }

    mutating func sscan(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let cursor = try MemberScan.cursor(of: call[2])
        guard let set = try lookUp(SetValue.self, call.database, call[1]) else {
            return MemberScan.writeNothing(&reply)
        }
        let scan = try MemberScan(call, cursor: cursor, level: level)
        var members: [[UInt8]] = []
        let next = set.scan(cursor, scan.wanted) { if scan.matches($0) { members.append($0) } }
        reply.array(2)
        reply.bulk(self.cursor(at: next))
        reply.array(members.count)
        for member in members { reply.bulk(member) }
    }

    // MARK: Random selection

    mutating func spop(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        if call.count > 3 { throw .syntax }
        let count = call.count == 3 ? try call.integer(2, in: 0...Int64.max, else: Call.positive) : nil
        guard try peek(SetValue.self, call.database, call[1]) != nil, count != 0 else {
            if count == nil { reply.null() } else { reply.set(0) }
            return
        }
        _ = try modify(SetValue.self, call, call[1], creating: false) { (set, keys) throws(CommandError) in
            if let count {
                let popped = count >= set.count ? set.removeAll() : keys.pop(Int(count), from: &set)
                reply.set(popped.count)
                for member in popped { reply.bulk(member) }
            } else {
                for member in keys.pop(1, from: &set) { reply.bulk(member) }
            }
            keys.touch(call.database, call[1])
            keys.notify(.set, "spop", call.database, call[1])
        }
    }

    private mutating func pop(_ count: Int, from set: inout SetValue) -> [[UInt8]] {
        (0..<count).map { _ in
            let member = set.member(at: Int(random.below(UInt64(set.count))))
            _ = set.remove(member)
            return member
        }
    }

    mutating func srandmember(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        if call.count > 3 { throw .syntax }
        guard call.count == 3 else {
            guard let set = try lookUp(SetValue.self, call.database, call[1]) else { return reply.null() }
            return reply.bulk(set.member(at: Int(random.below(UInt64(set.count)))))
        }
        let count = try call.randomCount(2)
        guard let set = try lookUp(SetValue.self, call.database, call[1]), count != 0 else { return reply.array(0) }
        if count >= set.count {
            reply.array(set.count)
            set.forEach { reply.bulk($0) }
        } else if count > 0 {
            reply.array(Int(count))
            for place in distinct(Int(count), below: set.count) { reply.bulk(set.member(at: place)) }
        } else {
            let mark = reply.count
            reply.array(Int(count.magnitude))
            for _ in 0..<count.magnitude {
                reply.bulk(set.member(at: Int(random.below(UInt64(set.count)))))
                try checkLength(reply, from: mark)
            }
        }
    }
}
