import Primitives
import RESP

/// Sorted sets. Source: https://redis.io/docs/latest/commands/?group=sorted-set
enum SortedSetCommands {
    /// ZRANK and ZREVRANK have the option WITHSCORE since Redis 7.2.
    static var commands: [Command] {
        [
            Command(
                "bzmpop",
                group: .sortedSet,
                since: "7.0.0",
                arity: -5,
                flags: [.write, .blocking],
                keys: [.counted([.rw, .access, .delete], at: 2)],
                summary: "Pops from the first of some sorted sets, or waits."
            ) { (keys, call, reply) throws(CommandError) in try keys.bzmpop(call, &reply) },
            Command(
                "bzpopmax",
                group: .sortedSet,
                since: "5.0.0",
                arity: -3,
                flags: [.write, .blocking, .fast],
                keys: [.keys([.rw, .access, .delete], last: -2)],
                summary: "Pops a highest member, or waits for one."
            ) { (keys, call, reply) throws(CommandError) in try keys.bzpop(call, .max, &reply) },
            Command(
                "bzpopmin",
                group: .sortedSet,
                since: "5.0.0",
                arity: -3,
                flags: [.write, .blocking, .fast],
                keys: [.keys([.rw, .access, .delete], last: -2)],
                summary: "Pops a lowest member, or waits for one."
            ) { (keys, call, reply) throws(CommandError) in try keys.bzpop(call, .min, &reply) },
            Command(
                "zadd",
                group: .sortedSet,
                since: "1.2.0",
                arity: -4,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .update])],
                summary: "Adds members with scores, or changes their scores."
            ) { (keys, call, reply) throws(CommandError) in try keys.zadd(call, isIncrement: false, &reply) },
            Command(
                "zcard",
                group: .sortedSet,
                since: "1.2.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Returns the number of members."
            ) { (keys, call, reply) throws(CommandError) in try keys.zcard(call, &reply) },
            Command(
                "zcount",
                group: .sortedSet,
                since: "2.0.0",
                arity: 4,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Counts the members within a range of scores."
            ) { (keys, call, reply) throws(CommandError) in try keys.zcount(call, .score, &reply) },
            Command(
                "zdiff",
                group: .sortedSet,
                since: "6.2.0",
                arity: -3,
                flags: [.readonly],
                keys: [.counted([.ro, .access], at: 1)],
                summary: "Returns the first sorted set without the others' members."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zalgebra(call, .difference, "zdiff", &reply)
            },
            Command(
                "zdiffstore",
                group: .sortedSet,
                since: "6.2.0",
                arity: -4,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update]), .counted([.ro, .access], at: 2)],
                summary: "Stores the difference of sorted sets in a key."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zalgebraStore(call, .difference, "zdiffstore", &reply)
            },
            Command(
                "zincrby",
                group: .sortedSet,
                since: "1.2.0",
                arity: 4,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Adds to the score of a member."
            ) { (keys, call, reply) throws(CommandError) in try keys.zadd(call, isIncrement: true, &reply) },
            Command(
                "zinter",
                group: .sortedSet,
                since: "6.2.0",
                arity: -3,
                flags: [.readonly],
                keys: [.counted([.ro, .access], at: 1)],
                summary: "Returns the members that all sorted sets have."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zalgebra(call, .intersection, "zinter", &reply)
            },
            Command(
                "zintercard",
                group: .sortedSet,
                since: "7.0.0",
                arity: -3,
                flags: [.readonly],
                keys: [.counted([.ro, .access], at: 1)],
                summary: "Counts the members that all sorted sets have."
            ) { (keys, call, reply) throws(CommandError) in try keys.zintercard(call, &reply) },
            Command(
                "zinterstore",
                group: .sortedSet,
                since: "2.0.0",
                arity: -4,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update]), .counted([.ro, .access], at: 2)],
                summary: "Stores the intersection of sorted sets in a key."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zalgebraStore(call, .intersection, "zinterstore", &reply)
            },
            Command(
                "zlexcount",
                group: .sortedSet,
                since: "2.8.9",
                arity: 4,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Counts the members within a range of members."
            ) { (keys, call, reply) throws(CommandError) in try keys.zcount(call, .lex, &reply) },
            Command(
                "zmpop",
                group: .sortedSet,
                since: "7.0.0",
                arity: -4,
                flags: [.write],
                keys: [.counted([.rw, .access, .delete], at: 1)],
                summary: "Pops from the first of several sorted sets that has members."
            ) { (keys, call, reply) throws(CommandError) in try keys.zmpop(call, &reply) },
            Command(
                "zmscore",
                group: .sortedSet,
                since: "6.2.0",
                arity: -3,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns the scores of members."
            ) { (keys, call, reply) throws(CommandError) in try keys.zmscore(call, &reply) },
            Command(
                "zpopmax",
                group: .sortedSet,
                since: "5.0.0",
                arity: -2,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .delete])],
                summary: "Removes and returns the highest members."
            ) { (keys, call, reply) throws(CommandError) in try keys.zpop(call, .max, &reply) },
            Command(
                "zpopmin",
                group: .sortedSet,
                since: "5.0.0",
                arity: -2,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .delete])],
                summary: "Removes and returns the lowest members."
            ) { (keys, call, reply) throws(CommandError) in try keys.zpop(call, .min, &reply) },
            Command(
                "zrandmember",
                group: .sortedSet,
                since: "6.2.0",
                arity: -2,
                flags: [.readonly],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Returns random members."
            ) { (keys, call, reply) throws(CommandError) in try keys.zrandmember(call, &reply) },
            Command(
                "zrange",
                group: .sortedSet,
                since: "1.2.0",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns members within a range of ranks, scores or members."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zrange(call, RangeOptions(call, first: 1, nil, nil), &reply)
            },
            Command(
                "zrangebylex",
                group: .sortedSet,
                since: "2.8.9",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the members within a range of members."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zrange(call, RangeOptions(call, first: 1, .lex, false), &reply)
            },
            Command(
                "zrangebyscore",
                group: .sortedSet,
                since: "1.0.5",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the members within a range of scores."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zrange(call, RangeOptions(call, first: 1, .score, false), &reply)
            },
            Command(
                "zrangestore",
                group: .sortedSet,
                since: "6.2.0",
                arity: -5,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update]), .key([.ro, .access], at: 2)],
                summary: "Stores a range of a sorted set in a key."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zrangestore(call, RangeOptions(call, first: 2, nil, nil), &reply)
            },
            Command(
                "zrank",
                group: .sortedSet,
                since: "2.0.0",
                arity: -3,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns the place of a member, from the lowest score."
            ) { (keys, call, reply) throws(CommandError) in try keys.zrank(call, reversed: false, &reply) },
            Command(
                "zrem",
                group: .sortedSet,
                since: "1.2.0",
                arity: -3,
                flags: [.write, .fast],
                keys: [.key([.rw, .delete])],
                summary: "Removes members."
            ) { (keys, call, reply) throws(CommandError) in try keys.zrem(call, &reply) },
            Command(
                "zremrangebylex",
                group: .sortedSet,
                since: "2.8.9",
                arity: 4,
                flags: [.write],
                keys: [.key([.rw, .delete])],
                summary: "Removes the members within a range of members."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zremrange(call, .lex, "zremrangebylex", &reply)
            },
            Command(
                "zremrangebyrank",
                group: .sortedSet,
                since: "2.0.0",
                arity: 4,
                flags: [.write],
                keys: [.key([.rw, .delete])],
                summary: "Removes the members within a range of ranks."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zremrange(call, .rank, "zremrangebyrank", &reply)
            },
            Command(
                "zremrangebyscore",
                group: .sortedSet,
                since: "1.2.0",
                arity: 4,
                flags: [.write],
                keys: [.key([.rw, .delete])],
                summary: "Removes the members within a range of scores."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zremrange(call, .score, "zremrangebyscore", &reply)
            },
            Command(
                "zrevrange",
                group: .sortedSet,
                since: "1.2.0",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the members within a range of ranks, highest first."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zrange(call, RangeOptions(call, first: 1, .rank, true), &reply)
            },
            Command(
                "zrevrangebylex",
                group: .sortedSet,
                since: "2.8.9",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the members within a range of members, last first."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zrange(call, RangeOptions(call, first: 1, .lex, true), &reply)
            },
            Command(
                "zrevrangebyscore",
                group: .sortedSet,
                since: "2.2.0",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the members within a range of scores, highest first."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.zrange(call, RangeOptions(call, first: 1, .score, true), &reply)
            },
            Command(
                "zrevrank",
                group: .sortedSet,
                since: "2.0.0",
                arity: -3,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns the place of a member, from the highest score."
            ) { (keys, call, reply) throws(CommandError) in try keys.zrank(call, reversed: true, &reply) },
            Command(
                "zscan",
                group: .sortedSet,
                since: "2.8.0",
                arity: -3,
                flags: [.readonly],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Walks over the members and their scores."
            ) { (keys, call, reply) throws(CommandError) in try keys.zscan(call, &reply) },
            Command(
                "zscore",
                group: .sortedSet,
                since: "1.2.0",
                arity: 3,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns the score of a member."
            ) { (keys, call, reply) throws(CommandError) in try keys.zscore(call, &reply) },
            Command(
                "zunion",
                group: .sortedSet,
                since: "6.2.0",
                arity: -3,
                flags: [.readonly],
                keys: [.counted([.ro, .access], at: 1)],
                summary: "Returns the members of all sorted sets."
            ) { (keys, call, reply) throws(CommandError) in try keys.zalgebra(call, .union, "zunion", &reply) },
            Command(
                "zunionstore",
                group: .sortedSet,
                since: "2.0.0",
                arity: -4,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update]), .counted([.ro, .access], at: 2)],
                summary: "Stores the union of sorted sets in a key."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.checkGrowth(byUnionOf: call.arguments.part(3...), in: call.database)
                try keys.zalgebraStore(call, .union, "zunionstore", &reply)
            },
        ]
    }
}

/// The options of ZADD, which come before the scores.
private struct AddOptions {
    var onlyNew = false
    var onlyOld = false
    var onlyGreater = false
    var onlyLess = false
    var countsChanges = false
    var isIncrement: Bool
    /// The index of the first score.
    var first = 2

    init(_ call: Call, isIncrement: Bool) throws(CommandError) {
        self.isIncrement = isIncrement
        words: while first < call.count {
            switch true {
            case call.isWord(first, "nx"): onlyNew = true
            case call.isWord(first, "xx"): onlyOld = true
            case call.isWord(first, "gt"): onlyGreater = true
            case call.isWord(first, "lt"): onlyLess = true
            case call.isWord(first, "ch"): countsChanges = true
            case call.isWord(first, "incr"): self.isIncrement = true
            default: break words
            }
            first += 1
        }
        let rest = call.count - first
        guard rest > 0, rest % 2 == 0 else { throw .syntax }
        if onlyNew, onlyOld { throw .message("ERR XX and NX options at the same time are not compatible") }
        if onlyGreater && onlyNew || onlyLess && onlyNew || onlyGreater && onlyLess {
            throw .message("ERR GT, LT, and/or NX options at the same time are not compatible")
        }
        if self.isIncrement, rest > 2 { throw .message("ERR INCR option supports a single increment-element pair") }
    }

    /// True if the old score of a member does not matter, which saves a search.
    var isPlain: Bool { !(onlyNew || onlyOld || onlyGreater || onlyLess || isIncrement) }

    /// Returns the new score of a member, or nil if it stays the same.
    func score(_ given: Double, old: Double?) throws(CommandError) -> Double? {
        guard let old else { return onlyOld ? nil : given }
        if onlyNew { return nil }
        let score = isIncrement ? old + given : given
        if score.isNaN { throw .message("ERR resulting score is not a number (NaN)") }
        if onlyLess, score >= old { return nil }
        if onlyGreater, score <= old { return nil }
        return score
    }
}

extension Keyspace {
    /// ZADD and ZINCRBY.
    mutating func zadd(_ call: Call, isIncrement: Bool, _ reply: inout RESPWriter) throws(CommandError) {
        let options = try AddOptions(call, isIncrement: isIncrement)
        // All scores are checked before any is set. Most calls have only one, which needs no allocation.
        let first = try call.double(options.first)
        var others: [Double] = []
        for index in stride(from: options.first + 2, to: call.count, by: 2) { others.append(try call.double(index)) }

        var added = 0
        var changed = 0
        var score: Double?
        _ = try modify(SortedSetValue.self, call, call[1], creating: !options.onlyOld) {
            (set, keys) throws(CommandError) in
            for index in 0...others.count {
                let number = index == 0 ? first : others[index - 1]
                let member = call[options.first + 2 * index + 1]
                score = try options.isPlain ? number : options.score(number, old: set.score(of: member))
                guard let score else { continue }
                switch set.set(member, score, keys.packing) {
                case .added: added += 1
                case .changed: changed += 1
                case .unchanged: break
                }
            }
            if added + changed > 0 { keys.touch(call.database, call[1]) }
        }
        if added + changed > 0 { notify(.sortedSet, options.isIncrement ? "zincr" : "zadd", call.database, call[1]) }
        if !options.isIncrement {
            reply.integer(options.countsChanges ? added + changed : added)
        } else if let score {
            reply.double(score)
        } else {
            reply.null()
        }
    }

    mutating func zrem(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let removed = try modify(SortedSetValue.self, call, call[1], creating: false) {
            (set, keys) throws(CommandError) in
            var removed = 0
            for member in call.arguments[2...] where set.remove(member) { removed += 1 }
            if removed > 0 {
                keys.touch(call.database, call[1])
                keys.notify(.sortedSet, "zrem", call.database, call[1])
            }
            return removed
        }
        reply.integer(removed ?? 0)
    }

    mutating func zcard(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        reply.integer(try lookUp(SortedSetValue.self, call.database, call[1])?.count ?? 0)
    }

    mutating func zscore(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let set = try lookUp(SortedSetValue.self, call.database, call[1])
        if let score = set?.score(of: call[2]) { reply.double(score) } else { reply.null() }
    }

    mutating func zmscore(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let set = try lookUp(SortedSetValue.self, call.database, call[1])
        reply.array(call.count - 2)
        for member in call.arguments[2...] {
            if let score = set?.score(of: member) { reply.double(score) } else { reply.null() }
        }
    }

    mutating func zrank(_ call: Call, reversed: Bool, _ reply: inout RESPWriter) throws(CommandError) {
        if call.count > 4 {
            throw .message("ERR wrong number of arguments for '\(reversed ? "zrevrank" : "zrank")' command")
        }
        let withScore = call.count == 4
        if withScore, !call.isWord(3, "withscore") { throw .syntax }
        guard let set = try lookUp(SortedSetValue.self, call.database, call[1]), let rank = set.rank(of: call[2])
        else {
            if withScore { reply.nullArray() } else { reply.null() }
            return
        }
        if withScore { reply.array(2) }
        reply.integer(reversed ? set.count - 1 - rank : rank)
        if withScore, let score = set.score(of: call[2]) { reply.double(score) }
    }

    mutating func zscan(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let cursor = try MemberScan.cursor(of: call[2])
        guard let set = try lookUp(SortedSetValue.self, call.database, call[1]) else {
            return MemberScan.writeNothing(&reply)
        }
        let scan = try MemberScan(call, cursor: cursor, level: level)
        var found: [SortedRows.Row] = []
        let next = set.scan(cursor, scan.wanted, wholeMax: configuration.zsetMaxListpackEntries) { row in
            if scan.matches(row.member) { found.append(row) }
        }
        reply.array(2)
        reply.bulk(self.cursor(at: next))
        reply.array(found.count * (scan.isNamesOnly ? 1 : 2))
        for row in found {
            reply.bulk(row.member)
            // Adding 0 turns -0 into 0, which is what Redis shows here.
            if !scan.isNamesOnly { reply.bulk(reply.text(of: row.score + 0)) }
        }
    }

    mutating func zrandmember(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count > 2 else {
            guard let set = try lookUp(SortedSetValue.self, call.database, call[1]) else { return reply.null() }
            return reply.bulk(set.row(at: Int(random.below(UInt64(set.count)))).member)
        }
        let count = try call.randomCount(2)
        let withScores = call.count > 3
        if withScores, call.count > 4 || !call.isWord(3, "withscores") { throw .syntax }
        if withScores, count.magnitude > Int64.max / 2 { throw .message("ERR value is out of range") }
        guard let set = try lookUp(SortedSetValue.self, call.database, call[1]), count != 0 else {
            return reply.array(0)
        }
        if count > 0 {
            let places = distinct(Int(count), below: set.count)
            beginRows(places.count, withScores: withScores, &reply)
            for place in places { write(set.row(at: place), withScores: withScores, &reply) }
        } else {
            let mark = reply.count
            beginRows(Int(count.magnitude), withScores: withScores, &reply)
            for _ in 0..<count.magnitude {
                write(set.row(at: Int(random.below(UInt64(set.count)))), withScores: withScores, &reply)
                try checkLength(reply, from: mark)
            }
        }
    }

    // MARK: Rows

    /// Writes the header of an array of rows. In RESP3, each row with a score is an array itself.
    func beginRows(_ count: Int, withScores: Bool, _ reply: inout RESPWriter) {
        reply.array(withScores && !reply.isRESP3 ? count * 2 : count)
    }

    private func write(_ row: SortedRows.Row, withScores: Bool, _ reply: inout RESPWriter) {
        row.member.withUnsafeBufferPointer { Keyspace.write(row.score, $0, withScores: withScores, &reply) }
    }

    static func write(_ score: Double, _ member: BorrowedBytes, withScores: Bool, _ reply: inout RESPWriter) {
        if withScores, reply.isRESP3 { reply.array(2) }
        reply.bulk(member)
        if withScores { reply.double(score) }
    }
}
