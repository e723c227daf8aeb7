import Primitives
import RESP

/// Lists. Source: https://redis.io/docs/latest/commands/?group=list and t_list.c of Redis 7.0.
enum ListCommands {
    static var commands: [Command] {
        [
            Command(
                "lpush",
                group: .list,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .insert])],
                summary: "Prepends one or more elements to a list."
            ) { (keys, call, reply) throws(CommandError) in try keys.push(call, .head, creating: true, &reply) },
            Command(
                "rpush",
                group: .list,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .insert])],
                summary: "Appends one or more elements to a list."
            ) { (keys, call, reply) throws(CommandError) in try keys.push(call, .tail, creating: true, &reply) },
            Command(
                "lpushx",
                group: .list,
                since: "2.2.0",
                arity: -3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .insert])],
                summary: "Prepends one or more elements to a list that exists."
            ) { (keys, call, reply) throws(CommandError) in try keys.push(call, .head, creating: false, &reply) },
            Command(
                "rpushx",
                group: .list,
                since: "2.2.0",
                arity: -3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .insert])],
                summary: "Appends one or more elements to a list that exists."
            ) { (keys, call, reply) throws(CommandError) in try keys.push(call, .tail, creating: false, &reply) },
            Command(
                "lpop",
                group: .list,
                since: "1.0.0",
                arity: -2,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .delete])],
                summary: "Removes and returns the first elements of a list."
            ) { (keys, call, reply) throws(CommandError) in try keys.pop(call, .head, &reply) },
            Command(
                "rpop",
                group: .list,
                since: "1.0.0",
                arity: -2,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .delete])],
                summary: "Removes and returns the last elements of a list."
            ) { (keys, call, reply) throws(CommandError) in try keys.pop(call, .tail, &reply) },
            Command(
                "llen",
                group: .list,
                since: "1.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Returns the length of a list."
            ) { (keys, call, reply) throws(CommandError) in try keys.llen(call, &reply) },
            Command(
                "lrange",
                group: .list,
                since: "1.0.0",
                arity: 4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns a range of elements of a list."
            ) { (keys, call, reply) throws(CommandError) in try keys.lrange(call, &reply) },
            Command(
                "lindex",
                group: .list,
                since: "1.0.0",
                arity: 3,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns an element of a list by its index."
            ) { (keys, call, reply) throws(CommandError) in try keys.lindex(call, &reply) },
            Command(
                "lset",
                group: .list,
                since: "1.0.0",
                arity: 4,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .update])],
                summary: "Sets an element of a list by its index."
            ) { (keys, call, reply) throws(CommandError) in try keys.lset(call, &reply) },
            Command(
                "lrem",
                group: .list,
                since: "1.0.0",
                arity: 4,
                flags: [.write],
                keys: [.key([.rw, .delete])],
                summary: "Removes elements that equal a value from a list."
            ) { (keys, call, reply) throws(CommandError) in try keys.lrem(call, &reply) },
            Command(
                "ltrim",
                group: .list,
                since: "1.0.0",
                arity: 4,
                flags: [.write],
                keys: [.key([.rw, .delete])],
                summary: "Removes all elements of a list but a range."
            ) { (keys, call, reply) throws(CommandError) in try keys.ltrim(call, &reply) },
            Command(
                "linsert",
                group: .list,
                since: "2.2.0",
                arity: 5,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .insert])],
                summary: "Inserts an element before or after another one of a list."
            ) { (keys, call, reply) throws(CommandError) in try keys.linsert(call, &reply) },
            Command(
                "lpos",
                group: .list,
                since: "6.0.6",
                arity: -3,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the indexes of elements of a list that equal a value."
            ) { (keys, call, reply) throws(CommandError) in try keys.lpos(call, &reply) },
            Command(
                "lmove",
                group: .list,
                since: "6.2.0",
                arity: 5,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .access, .delete]), .key([.rw, .insert], at: 2)],
                summary: "Moves an element from an end of a list to an end of another."
            ) { (keys, call, reply) throws(CommandError) in try keys.lmove(call, &reply) },
            Command(
                "rpoplpush",
                group: .list,
                since: "1.2.0",
                arity: 3,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .access, .delete]), .key([.rw, .insert], at: 2)],
                summary: "Moves the last element of a list to the head of another."
            ) { (keys, call, reply) throws(CommandError) in try keys.lmove(call, .tail, .head, &reply) },
            Command(
                "lmpop",
                group: .list,
                since: "7.0.0",
                arity: -4,
                flags: [.write],
                keys: [.counted([.rw, .access, .delete], at: 1)],
                summary: "Removes and returns elements of the first list that has some."
            ) { (keys, call, reply) throws(CommandError) in try keys.lmpop(call, &reply) },
            Command(
                "blpop",
                group: .list,
                since: "2.0.0",
                arity: -3,
                flags: [.write, .blocking],
                keys: [.keys([.rw, .access, .delete], last: -2)],
                summary: "LPOP of the first list that has elements, or waits."
            ) { (keys, call, reply) throws(CommandError) in try keys.blockingPop(call, .head, &reply) },
            Command(
                "brpop",
                group: .list,
                since: "2.0.0",
                arity: -3,
                flags: [.write, .blocking],
                keys: [.keys([.rw, .access, .delete], last: -2)],
                summary: "RPOP of the first list that has elements, or waits."
            ) { (keys, call, reply) throws(CommandError) in try keys.blockingPop(call, .tail, &reply) },
            Command(
                "blmove",
                group: .list,
                since: "6.2.0",
                arity: 6,
                flags: [.write, .denyoom, .blocking],
                keys: [.key([.rw, .access, .delete]), .key([.rw, .insert], at: 2)],
                summary: "LMOVE, or waits for an element."
            ) { (keys, call, reply) throws(CommandError) in try keys.blmove(call, &reply) },
            Command(
                "lmovem",
                group: .list,
                since: "8.10.0",
                arity: -5,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .access, .delete]), .key([.rw, .insert], at: 2)],
                summary: "Moves several elements from an end of a list to an end of another.",
                level: FeatureLevel.redis810Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.lmovem(call, &reply) },
            Command(
                "blmovem",
                group: .list,
                since: "8.10.0",
                arity: -6,
                flags: [.write, .denyoom, .blocking],
                keys: [.key([.rw, .access, .delete]), .key([.rw, .insert], at: 2)],
                summary: "LMOVEM, or waits for enough elements.",
                level: FeatureLevel.redis810Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.blmovem(call, &reply) },
            Command(
                "brpoplpush",
                group: .list,
                since: "2.2.0",
                arity: 4,
                flags: [.write, .denyoom, .blocking],
                keys: [.key([.rw, .access, .delete]), .key([.rw, .insert], at: 2)],
                summary: "RPOPLPUSH, or waits for an element."
            ) { (keys, call, reply) throws(CommandError) in
                let deadline = try keys.blockDeadline(seconds: call[3])
                try keys.blockingMove(call, .tail, .head, until: deadline, &reply)
            },
            Command(
                "blmpop",
                group: .list,
                since: "7.0.0",
                arity: -5,
                flags: [.write, .blocking],
                keys: [.counted([.rw, .access, .delete], at: 2)],
                summary: "LMPOP, or waits for an element."
            ) { (keys, call, reply) throws(CommandError) in try keys.blmpop(call, &reply) },
        ]
    }
}

extension Keyspace {
    // MARK: Ends

    mutating func push(
        _ call: Call,
        _ end: ListValue.End,
        creating: Bool,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        let (database, key) = (call.database, call[1])
        func pushAll(_ list: inout ListValue) -> Int {
            for index in 2..<call.count { list.push(call[index], end) }
            return list.count
        }
        let slot = expireIfDue(database, key)
        if let slot, let length = growList(database, at: slot, pushAll) {
            touch(database, key, at: slot)
            reply.integer(length)
        } else {
            let length = try modify(ListValue.self, database, key, at: slot, creating: creating) { list, _ in
                pushAll(&list)
            }
            guard let length else { return reply.integer(0) }
            touch(database, key)
            reply.integer(length)
        }
        notify(.list, end.pushEvent, database, key)
    }

    /// A shortcut for `modify` that leaves a long list in its table. Returns nil for other values.
    @inline(__always)
    private mutating func growList(_ database: Int, at slot: Int32, _ body: (inout ListValue) -> Int) -> Int? {
        let costs = costs
        var growth = 0
        defer { keyBytes += growth }
        return databases[database].objects.change(slot) { chunk, index in
            chunk.growList(at: index) { list in
                let before = costs.container(list)
                let result = body(&list)
                growth = costs.container(list) - before
                return result
            }
        }
    }

    mutating func pop(_ call: Call, _ end: ListValue.End, _ reply: inout RESPWriter) throws(CommandError) {
        if call.count > 3 {
            let name = end.popEvent
            throw .message("ERR wrong number of arguments for '\(name)' command")
        }
        guard call.count == 3 else {
            guard let element = try popElement(call, call[1], end) else { return reply.null() }
            return reply.bulk(element)
        }
        let count = try call.integer(2, in: 0...Int64.max, else: "value is out of range, must be positive")
        guard try popElements(call, call[1], count, end, &reply) else { return reply.nullArray() }
    }

    /// Pops an element from a list. Returns nil if there is none.
    mutating func popElement(
        _ call: Call,
        _ key: some ByteString,
        _ end: ListValue.End
    ) throws(CommandError) -> [UInt8]? {
        try modify(ListValue.self, call, key, creating: false) { list, keys in
            let element = list.pop(end)
            keys.notify(.list, end.popEvent, call.database, key)
            keys.touch(call.database, key)
            return element
        } ?? nil
    }

    /// Pops up to `count` elements from a list and writes them as an array, after the key's name if `withKey` is true.
    /// Returns false if there is no list.
    mutating func popElements(
        _ call: Call,
        _ key: some ByteString,
        _ count: Int64,
        _ end: ListValue.End,
        withKey: Bool = false,
        _ reply: inout RESPWriter
    ) throws(CommandError) -> Bool {
        let isThere = try modify(ListValue.self, call, key, creating: false) { list, keys in
            if withKey {
                reply.array(2)
                reply.bulk(key)
            }
            let amount = Int(min(count, Int64(list.count)))
            reply.array(amount)
            if amount == 0 { return true }
            list.forEach(end == .head ? 0..<amount : list.count - amount..<list.count, reversed: end == .tail) {
                reply.bulk($0)
                return true
            }
            list.drop(amount, end)
            keys.notify(.list, end.popEvent, call.database, key)
            keys.touch(call.database, key)
            return true
        }
        return isThere != nil
    }

    // MARK: Reading

    mutating func llen(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        reply.integer(try lookUp(ListValue.self, call.database, call[1])?.count ?? 0)
    }

    mutating func lrange(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let start = try call.integer(2)
        let stop = try call.integer(3)
        guard let list = try lookUp(ListValue.self, call.database, call[1]) else { return reply.array(0) }
        let range = list.range(start, stop)
        reply.array(range.count)
        list.forEach(range) { element in
            reply.bulk(element)
            return true
        }
    }

    mutating func lindex(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let list = try lookUp(ListValue.self, call.database, call[1]) else { return reply.null() }
        guard let place = list.place(of: try call.integer(2)) else { return reply.null() }
        reply.bulk(list[place])
    }

    mutating func lpos(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var rank: Int64 = 1
        var count: Int64?
        var steps: Int64 = 0
        var index = 3
        while index < call.count {
            guard index + 1 < call.count else { throw .syntax }
            if call.isWord(index, "rank") {
                rank = try call.integer(index + 1)
                if rank == 0 {
                    throw .message(
                        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... "
                            + "or use negative to start from the end of the list"
                    )
                }
                // As in Redis 7.2; 7.0 negates it.
                if rank == Int64.min {
                    throw .message("ERR value is out of range, value must between \(-Int64.max) and \(Int64.max)")
                }
            } else if call.isWord(index, "count") {
                count = try call.integer(index + 1, in: 0...Int64.max, else: "COUNT can't be negative")
            } else if call.isWord(index, "maxlen") {
                steps = try call.integer(index + 1, in: 0...Int64.max, else: "MAXLEN can't be negative")
            } else {
                throw .syntax
            }
            index += 2
        }
        guard let list = try lookUp(ListValue.self, call.database, call[1]) else {
            return count == nil ? reply.null() : reply.array(0)
        }
        let walk = steps == 0 ? list.count : Int(min(steps, Int64(list.count)))
        let wanted = count ?? 1
        var toSkip = rank.magnitude - 1
        var matches: [Int] = []
        list.find(call[2], from: rank > 0 ? .head : .tail, limit: walk) { place in
            if toSkip > 0 { toSkip -= 1 } else { matches.append(place) }
            return wanted == 0 || matches.count < wanted
        }
        if count != nil {
            reply.array(matches.count)
            for place in matches { reply.integer(place) }
        } else if let place = matches.first {
            reply.integer(place)
        } else {
            reply.null()
        }
    }

    // MARK: Editing in the middle

    mutating func lset(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let isSet = try modify(ListValue.self, call, call[1], creating: false) { (list, _) throws(CommandError) in
            guard let place = list.place(of: try call.integer(2)) else { throw .message("ERR index out of range") }
            list.replace(at: place, with: call[3])
            return true
        }
        guard isSet != nil else { throw .noSuchKey }
        touch(call.database, call[1])
        notify(.list, "lset", call.database, call[1])
        reply.ok()
    }

    mutating func lrem(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let count = try call.integer(2)
        // 0 means all.
        let limit = count == 0 ? Int.max : Int(clamping: count.magnitude)
        let removed = try modify(ListValue.self, call, call[1], creating: false) { list, keys in
            let removed = list.removeAll(call[3], limit: limit, from: count < 0 ? .tail : .head)
            if removed > 0 {
                keys.touch(call.database, call[1])
                keys.notify(.list, "lrem", call.database, call[1])
            }
            return removed
        }
        reply.integer(removed ?? 0)
    }

    mutating func ltrim(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let start = try call.integer(2)
        let stop = try call.integer(3)
        _ = try modify(ListValue.self, call, call[1], creating: false) { list, keys in
            let range = list.range(start, stop)
            list.drop(list.count - range.upperBound, .tail)
            list.drop(range.lowerBound, .head)
            keys.touch(call.database, call[1])
            keys.notify(.list, "ltrim", call.database, call[1])
        }
        reply.ok()
    }

    mutating func linsert(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let isAfter = call.isWord(2, "after")
        guard isAfter || call.isWord(2, "before") else { throw .syntax }
        let length = try modify(ListValue.self, call, call[1], creating: false) { list, keys in
            var pivot: Int?
            list.find(call[3], from: .head, limit: list.count) { place in
                pivot = place
                return false
            }
            guard let pivot else { return -1 }
            list.insert(call[4], at: isAfter ? pivot + 1 : pivot)
            keys.touch(call.database, call[1])
            keys.notify(.list, "linsert", call.database, call[1])
            return list.count
        }
        reply.integer(length ?? 0)
    }
}

extension Call {
    /// Returns an integer within `range`. For anything else, throws an error with the given text.
    func integer(_ index: Int, in range: ClosedRange<Int64>, else text: String) throws(CommandError) -> Int64 {
        if let value = Decimal.integer(arguments[index]), range.contains(value) { return value }
        throw .message("ERR \(text)")
    }
}
