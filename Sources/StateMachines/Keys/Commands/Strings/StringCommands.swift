import Primitives
import RESP

/// Strings. Source: https://redis.io/docs/latest/commands/?group=string
enum StringCommands {
    static var commands: [Command] {
        [
            Command(
                "get",
                group: .string,
                since: "1.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns the string value of a key."
            ) { (keys, call, reply) throws(CommandError) in try keys.get(call, &reply) },
            Command(
                "set",
                group: .string,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .denyoom],
                keys: [
                    .key(
                        [.rw, .access, .update, .variableFlags],
                        notes: "RW and ACCESS due to the optional `GET` argument"
                    )
                ],
                adjustsKeys: StringCommands.setFlags,
                summary: "Sets the string value of a key, ignoring its type."
            ) { (keys, call, reply) throws(CommandError) in try keys.set(call, &reply) },
            Command(
                "setnx",
                group: .string,
                since: "1.0.0",
                arity: 3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.ow, .insert])],
                summary: "Sets the value of a key that does not exist."
            ) { (keys, call, reply) throws(CommandError) in keys.setIfMissing(call, &reply) },
            Command(
                "setex",
                group: .string,
                since: "2.0.0",
                arity: 4,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update])],
                summary: "Sets the value and the time to live of a key, in seconds."
            ) { (keys, call, reply) throws(CommandError) in try keys.setExpiring(call, .seconds, "setex", &reply) },
            Command(
                "psetex",
                group: .string,
                since: "2.6.0",
                arity: 4,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update])],
                summary: "Sets the value and the time to live of a key, in milliseconds."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.setExpiring(call, .milliseconds, "psetex", &reply)
            },
            Command(
                "getset",
                group: .string,
                since: "1.0.0",
                arity: 3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Sets the value of a key and returns the old one."
            ) { (keys, call, reply) throws(CommandError) in try keys.getSet(call, &reply) },
            Command(
                "getdel",
                group: .string,
                since: "6.2.0",
                arity: 2,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .delete])],
                summary: "Returns the value of a key and deletes it."
            ) { (keys, call, reply) throws(CommandError) in try keys.getDelete(call, &reply) },
            Command(
                "getex",
                group: .string,
                since: "6.2.0",
                arity: -2,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .update], notes: "RW and UPDATE because it changes the TTL")],
                summary: "Returns the value of a key and sets or clears its time to live."
            ) { (keys, call, reply) throws(CommandError) in try keys.getExpire(call, &reply) },
            Command(
                "mget",
                group: .string,
                since: "1.0.0",
                arity: -2,
                flags: [.readonly, .fast],
                tips: "request_policy:multi_shard",
                keys: [.keys([.ro, .access])],
                summary: "Returns the values of several keys."
            ) { (keys, call, reply) throws(CommandError) in keys.getMany(call, &reply) },
            Command(
                "mset",
                group: .string,
                since: "1.0.1",
                arity: -3,
                flags: [.write, .denyoom],
                tips: "request_policy:multi_shard response_policy:all_succeeded",
                keys: [.keys([.ow, .update], step: 2)],
                summary: "Sets the values of several keys."
            ) { (keys, call, reply) throws(CommandError) in try keys.setMany(call, ifMissing: false, &reply) },
            Command(
                "msetnx",
                group: .string,
                since: "1.0.1",
                arity: -3,
                flags: [.write, .denyoom],
                tips: "request_policy:multi_shard response_policy:agg_min",
                keys: [.keys([.ow, .insert], step: 2)],
                summary: "Sets the values of several keys if none of them exists."
            ) { (keys, call, reply) throws(CommandError) in try keys.setMany(call, ifMissing: true, &reply) },
            Command(
                "append",
                group: .string,
                since: "2.0.0",
                arity: 3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .insert])],
                summary: "Appends to the value of a key."
            ) { (keys, call, reply) throws(CommandError) in try keys.append(call, &reply) },
            Command(
                "strlen",
                group: .string,
                since: "2.2.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Returns the length of a value."
            ) { (keys, call, reply) throws(CommandError) in try keys.stringLength(call, &reply) },
            Command(
                "getrange",
                group: .string,
                since: "2.4.0",
                arity: 4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns a part of a value."
            ) { (keys, call, reply) throws(CommandError) in try keys.getRange(call, &reply) },
            Command(
                "substr",
                group: .string,
                since: "1.0.0",
                arity: 4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns a part of a value: GETRANGE's old name."
            ) { (keys, call, reply) throws(CommandError) in try keys.getRange(call, &reply) },
            Command(
                "setrange",
                group: .string,
                since: "2.2.0",
                arity: 4,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .update])],
                summary: "Overwrites a part of a value from an offset on."
            ) { (keys, call, reply) throws(CommandError) in try keys.setRange(call, &reply) },
            Command(
                "incr",
                group: .string,
                since: "1.0.0",
                arity: 2,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Adds one to the integer value of a key."
            ) { (keys, call, reply) throws(CommandError) in try keys.increment(call, by: 1, &reply) },
            Command(
                "decr",
                group: .string,
                since: "1.0.0",
                arity: 2,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Subtracts one from the integer value of a key."
            ) { (keys, call, reply) throws(CommandError) in try keys.increment(call, by: -1, &reply) },
            Command(
                "incrby",
                group: .string,
                since: "1.0.0",
                arity: 3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Adds to the integer value of a key."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.increment(call, by: try call.integer(2), &reply)
            },
            Command(
                "decrby",
                group: .string,
                since: "1.0.0",
                arity: 3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Subtracts from the integer value of a key."
            ) { (keys, call, reply) throws(CommandError) in
                let amount = try call.integer(2)
                guard amount != .min else { throw .message("ERR decrement would overflow") }
                try keys.increment(call, by: -amount, &reply)
            },
            Command(
                "incrbyfloat",
                group: .string,
                since: "2.6.0",
                arity: 3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Adds to the decimal value of a key."
            ) { (keys, call, reply) throws(CommandError) in try keys.incrementDecimal(call, &reply) },
            Command(
                "lcs",
                group: .string,
                since: "7.0.0",
                arity: -3,
                flags: [.readonly],
                keys: [.keys([.ro, .access], last: 1)],
                summary: "Finds the longest common subsequence of two values."
            ) { (keys, call, reply) throws(CommandError) in try keys.longestCommonSubsequence(call, &reply) },
        ]
    }

    /// SET only reads the key if it has the option GET (db.c: setGetKeys).
    private static func setFlags(_ arguments: [[UInt8]], _ found: inout [KeyPosition]) {
        let reads = arguments.dropFirst(3).contains { Call.equals($0, "get") }
        let compares = arguments.indices.dropFirst(3).contains { index in
            StoredCall(arguments).lend { StringComparison($0, at: index) != nil }
        }
        for index in found.indices {
            found[index].flags = reads ? [.rw, .access, .update] : [compares ? .rw : .ow, .update]
        }
    }
}

extension Keyspace {
    // MARK: Reading

    /// Returns the string at a live key, or nil if the key is missing. Counts a hit or a miss.
    mutating func lookUpString(_ database: Int, _ key: some ByteString) throws(CommandError) -> [UInt8]? {
        guard let value = lookUp(database, key) else { return nil }
        guard let bytes = value.stringBytes else { throw .wrongType }
        return bytes
    }

    /// The same for commands that write: does not count a hit or a miss.
    func peekString(_ database: Int, _ key: some ByteString) throws(CommandError) -> [UInt8]? {
        guard let value = peek(database, key) else { return nil }
        guard let bytes = value.stringBytes else { throw .wrongType }
        return bytes
    }

    func stringLength(_ database: Int, _ key: some ByteString) throws(CommandError) -> Int? {
        try peekString(database, key)?.count
    }

    mutating func get(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let slot = lookUpSlot(call.database, call[1]) else { return reply.null() }
        guard writeString(call.database, slot, &reply) else { throw .wrongType }
    }

    /// Writes the string at a slot. Returns false if the value has another type.
    @inline(__always)
    private mutating func writeString(_ database: Int, _ slot: Int32, _ reply: inout RESPWriter) -> Bool {
        if let string = databases[database].string(at: slot) {
            reply.bulk(string)
            return true
        }
        guard case .integer(let number) = databases[database].value(at: slot) else { return false }
        reply.bulk(number)
        return true
    }

    fileprivate mutating func getMany(_ call: Call, _ reply: inout RESPWriter) {
        reply.array(call.count - 1)
        for index in 1..<call.count {
            if index % KeyProbes.limit == 1 {
                databases[call.database].prefetch(call.arguments.part(index..<min(call.count, index + KeyProbes.limit)))
            }
            guard let slot = lookUpSlot(call.database, call[index]), writeString(call.database, slot, &reply) else {
                reply.null()
                continue
            }
        }
    }

    fileprivate mutating func stringLength(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        reply.integer(try lookUpString(call.database, call[1])?.count ?? 0)
    }

    fileprivate mutating func getRange(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var start = try call.integer(2)
        var end = try call.integer(3)
        guard let bytes = try lookUpString(call.database, call[1]) else { return reply.bulk([]) }
        let count = Int64(bytes.count)
        if start < 0, end < 0, start > end { return reply.bulk([]) }
        if start < 0 { start = max(0, count &+ start) }
        if end < 0 { end = max(0, count &+ end) }
        end = min(end, count - 1)
        guard start <= end else { return reply.bulk([]) }
        reply.bulk(bytes[Int(start)...Int(end)])
    }

    // MARK: Setting

    fileprivate mutating func set(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count > 3 else {
            setString(call.database, call[1], call[2], 0, keepsDeadline: false)
            return reply.ok()
        }
        let options = try StringOptions(call, from: 3, mayCompare: hasRedis8Commands)
        let database = call.database
        let key = call[1]
        let deadline = try options.expiry.time?.keyDeadline(now, "set") ?? 0
        let mark = reply.count
        if options.returnsOld { try get(call, &reply) }
        guard options.mustExist == nil || options.mustExist == exists(database, key),
            try options.comparison?.holds(for: peek(database, key)) != false
        else {
            if reply.count == mark { reply.null() }
            return
        }
        setString(database, key, call[2], deadline, keepsDeadline: options.expiry == .keep)
        if reply.count == mark { reply.ok() }
    }

    /// Stores a string with a deadline (0: none), and notifies subscribers.
    mutating func setString(
        _ database: Int,
        _ key: BorrowedBytes,
        _ bytes: BorrowedBytes,
        _ deadline: Int64,
        keepsDeadline: Bool
    ) {
        store(database, key, string: bytes, expiresAt: deadline, keepsDeadline: keepsDeadline)
        notify(.string, "set", database, key)
        if deadline != 0 { notify(.generic, "expire", database, key) }
    }

    fileprivate mutating func setIfMissing(_ call: Call, _ reply: inout RESPWriter) {
        if exists(call.database, call[1]) { return reply.integer(0) }
        store(call.database, call[1], string: call[2])
        notify(.string, "set", call.database, call[1])
        reply.integer(1)
    }

    fileprivate mutating func setExpiring(
        _ call: Call,
        _ unit: TimeUnit,
        _ name: String,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        let deadline = try ExpiryTime(text: call[2], unit: unit, isAbsolute: false).keyDeadline(now, name)
        setString(call.database, call[1], call[3], deadline, keepsDeadline: false)
        reply.ok()
    }

    fileprivate mutating func getSet(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        try get(call, &reply)
        store(call.database, call[1], string: call[2])
        notify(.string, "set", call.database, call[1])
    }

    fileprivate mutating func getDelete(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        try get(call, &reply)
        deleteIfLive(call.database, call[1])
    }

    fileprivate mutating func getExpire(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var (expiry, index) = (ExpiryOption.unspecified, 2)
        while index < call.count {
            try expiry.read(call, &index, or: .persist)
            index += 1
        }
        if hasRedis8Commands, let time = expiry.time, time.value == nil { throw .notAnInteger }
        guard let bytes = try lookUpString(call.database, call[1]) else { return reply.null() }
        let deadline = try expiry.time?.keyDeadline(now, "getex")
        reply.bulk(bytes)
        changeExpiry(call.database, call[1], to: deadline, persists: expiry == .persist)
    }

    /// Applies the expiry option of GETEX or INCREX. A deadline in the past deletes the key.
    mutating func changeExpiry(_ database: Int, _ key: some ByteString, to deadline: Int64?, persists: Bool) {
        guard let slot = slot(database, key) else { return }
        if let deadline, deadline <= now {
            deleteIfLive(database, key)
        } else if let deadline {
            setDeadline(database, key, slot, deadline)
            touch(database, key)
            notify(.generic, "expire", database, key)
        } else if persists, databases[database].objects[slot].expiresAt != 0 {
            setDeadline(database, key, slot, 0)
            touch(database, key)
            notify(.generic, "persist", database, key)
        }
    }

    fileprivate mutating func setMany(
        _ call: Call,
        ifMissing: Bool,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        guard call.count % 2 == 1 else {
            throw .message("ERR wrong number of arguments for '\(ifMissing ? "msetnx" : "mset")' command")
        }
        let places = stride(from: 1, to: call.count, by: 2)
        if ifMissing, places.contains(where: { exists(call.database, call[$0]) }) { return reply.integer(0) }
        for place in places {
            store(call.database, call[place], string: call[place + 1])
            notify(.string, "set", call.database, call[place])
        }
        if ifMissing { reply.integer(1) } else { reply.ok() }
    }

    // MARK: Changing in place

    fileprivate mutating func append(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let database = call.database
        let key = call[1]
        let suffix = call[2]
        if let length = try stringLength(database, key) {
            try checkLength(Int64(length), adding: suffix.count)
            try checkGrowth(ofString: length, to: length + suffix.count)
            reply.integer(
                editString(database, key) { bytes in
                    bytes += suffix
                    return bytes.count
                }
            )
        } else {
            store(database, key, string: suffix)
            reply.integer(suffix.count)
        }
        notify(.string, "append", database, key)
    }

    fileprivate mutating func setRange(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let offset = try call.integer(2)
        guard offset >= 0 else { throw .message("ERR offset is out of range") }
        let part = call[3]
        let length = try stringLength(call.database, call[1])
        if part.isEmpty { return reply.integer(length ?? 0) }
        try checkLength(offset, adding: part.count)
        let start = Int(offset)
        try checkGrowth(ofString: length, to: start + part.count)
        let count = editString(call.database, call[1]) { bytes in
            bytes.pad(to: start + part.count)
            bytes.replaceSubrange(start..<(start + part.count), with: part)
            return bytes.count
        }
        notify(.string, "setrange", call.database, call[1])
        reply.integer(count)
    }

    /// Changes the bytes of the string at `key` in place. A missing key begins as an empty string. The caller has
    /// checked the type. Without `touching`, the caller calls `touch` if something has changed.
    mutating func editString<R>(
        _ database: Int,
        _ key: some ByteString,
        touching: Bool = true,
        _ body: (inout [UInt8]) -> R
    ) -> R {
        expireIfDue(database, key)
        var bytes: [UInt8] = []
        guard let slot = find(database, key) else {
            let result = body(&bytes)
            store(database, key, .string(bytes))
            return result
        }
        var taken = databases[database].objects.takeValue(at: slot, spare: &spare)
        if case .string(let held) = taken { bytes = held } else { bytes = taken.stringBytes ?? [] }
        let bytesBefore = costs.value(taken)
        // `bytes` must be the only reference, so that the string changes in place.
        taken = .taken
        let result = body(&bytes)
        if Value.string(bytes).isLongString { hasLongStrings = true }
        databases[database].objects.setValue(.string(bytes), at: slot)
        keyBytes += costs.text(bytes.count) - bytesBefore
        if touching { touch(database, key) }
        return result
    }

    /// Throws if the string would be longer than allowed (`proto-max-bulk-len`).
    func checkLength(_ length: Int64, adding count: Int) throws(CommandError) {
        let (total, overflow) = length.addingReportingOverflow(Int64(count))
        guard !overflow, total <= configuration.protoMaxBulkLength else {
            throw .message("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
        }
    }

    // MARK: Numbers

    fileprivate mutating func increment(
        _ call: Call,
        by amount: Int64,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        let slot = databases[call.database].findLive(call[1], at: now)?.slot
        if let slot, let sum = databases[call.database].objects.change(slot, { $0.add(amount, at: $1) }) {
            if configuration.maxMemoryPolicy.isLFU { countUse(call.database, call[1], slot) }
            touch(call.database, call[1], at: slot)
            notify(.string, "incrby", call.database, call[1])
            return reply.integer(sum)
        }
        let old: Int64
        switch slot.map({ databases[call.database].value(at: $0) }) {
        case nil: old = 0
        case .integer(let value)?: old = value
        case .string(let bytes)?:
            guard let value = Decimal.integer(bytes) else { throw .notAnInteger }
            old = value
        default: throw .wrongType
        }
        let (value, overflow) = old.addingReportingOverflow(amount)
        if overflow { throw .message("ERR increment or decrement would overflow") }
        store(call.database, call[1], .integer(value), keepsDeadline: true)
        notify(.string, "incrby", call.database, call[1])
        reply.integer(value)
    }

    fileprivate mutating func incrementDecimal(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let old = peek(call.database, call[1])
        if let old, old.stringBytes == nil { throw .wrongType }
        guard let value = LongDecimal(old?.stringBytes ?? [48]), let amount = LongDecimal(call[2]) else {
            throw .notAFloat
        }
        guard let sum = LongDecimal.sum(value, amount) else {
            throw .message("ERR increment would produce NaN or Infinity")
        }
        let text = sum.text
        store(call.database, call[1], .string(text), keepsDeadline: true)
        notify(.string, "incrbyfloat", call.database, call[1])
        reply.bulk(text)
    }
}

extension [UInt8] {
    private static let zeros = [UInt8](repeating: 0, count: 4096)

    /// Appends zeros if there are fewer than `length` bytes. They are copied in blocks, because a bitmap may grow by
    /// hundreds of megabytes at once.
    mutating func pad(to length: Int) {
        // For small increments, the array's own doubling is enough.
        if length > 2 * capacity { reserveCapacity(length) }
        while count < length { append(contentsOf: Self.zeros.prefix(length - count)) }
    }
}
