import Primitives
import RESP

/// Keys of any type. Source: https://redis.io/docs/latest/commands/?group=generic
enum GenericCommands {
    static var commands: [Command] {
        [
            Command(
                "del",
                group: .generic,
                since: "1.0.0",
                arity: -2,
                flags: [.write],
                tips: "request_policy:multi_shard response_policy:agg_sum",
                keys: [.keys([.rm, .delete])],
                summary: "Deletes keys."
            ) { (keys, call, reply) throws(CommandError) in keys.delete(call, &reply) },
            Command(
                "unlink",
                group: .generic,
                since: "4.0.0",
                arity: -2,
                flags: [.write, .fast],
                tips: "request_policy:multi_shard response_policy:agg_sum",
                keys: [.keys([.rm, .delete])],
                summary: "Deletes keys."
            ) { (keys, call, reply) throws(CommandError) in keys.delete(call, &reply) },
            Command(
                "exists",
                group: .generic,
                since: "1.0.0",
                arity: -2,
                flags: [.readonly, .fast],
                tips: "request_policy:multi_shard response_policy:agg_sum",
                keys: [.keys([.ro])],
                summary: "Counts the keys that exist."
            ) { (keys, call, reply) throws(CommandError) in keys.countExisting(call, touches: false, &reply) },
            Command(
                "touch",
                group: .generic,
                since: "3.2.1",
                arity: -2,
                flags: [.readonly, .fast],
                tips: "request_policy:multi_shard response_policy:agg_sum",
                keys: [.keys([.ro])],
                summary: "Counts the keys that exist, and notes that they were used."
            ) { (keys, call, reply) throws(CommandError) in keys.countExisting(call, touches: true, &reply) },
            Command(
                "type",
                group: .generic,
                since: "1.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Returns the type of what a key holds."
            ) { (keys, call, reply) throws(CommandError) in
                reply.simple(keys.lookUp(call.database, call[1], touches: false)?.typeName ?? "none")
            },
            Command(
                "rename",
                group: .generic,
                since: "1.0.0",
                arity: 3,
                flags: [.write],
                keys: [.key([.rw, .access, .delete]), .key([.ow, .update], at: 2)],
                summary: "Renames a key and overwrites the other."
            ) { (keys, call, reply) throws(CommandError) in try keys.rename(call, ifFree: false, &reply) },
            Command(
                "renamenx",
                group: .generic,
                since: "1.0.0",
                arity: 3,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .delete]), .key([.ow, .insert], at: 2)],
                summary: "Renames a key if the new name is free."
            ) { (keys, call, reply) throws(CommandError) in try keys.rename(call, ifFree: true, &reply) },
            Command(
                "copy",
                group: .generic,
                since: "6.2.0",
                arity: -3,
                flags: [.write, .denyoom],
                keys: [.key([.ro, .access]), .key([.ow, .update], at: 2)],
                summary: "Copies what a key holds to another key."
            ) { (keys, call, reply) throws(CommandError) in try keys.copy(call, &reply) },
            Command(
                "move",
                group: .generic,
                since: "1.0.0",
                arity: 3,
                flags: [.write, .fast],
                keys: [.key([.rw, .access, .update])],
                summary: "Moves a key to another database."
            ) { (keys, call, reply) throws(CommandError) in try keys.move(call, &reply) },
            Command(
                "keys",
                group: .generic,
                since: "1.0.0",
                arity: 2,
                flags: [.readonly],
                categories: [.keyspace, .read, .slow, .dangerous],
                tips: "request_policy:all_shards nondeterministic_output_order",
                summary: "Returns the names that match a pattern."
            ) { (keys, call, reply) throws(CommandError) in keys.matching(call, &reply) },
            Command(
                "scan",
                group: .generic,
                since: "2.8.0",
                arity: -2,
                flags: [.readonly],
                tips: "nondeterministic_output request_policy:special response_policy:special",
                summary: "Walks through the names of the database."
            ) { (keys, call, reply) throws(CommandError) in try keys.scan(call, &reply) },
            Command(
                "randomkey",
                group: .generic,
                since: "1.0.0",
                arity: 1,
                flags: [.readonly],
                tips: "request_policy:all_shards response_policy:special nondeterministic_output",
                summary: "Returns a random name."
            ) { (keys, call, reply) throws(CommandError) in keys.randomKey(call, &reply) },
            Command(
                "expire",
                group: .generic,
                since: "1.0.0",
                arity: -3,
                flags: [.write, .fast],
                keys: [.key([.rw, .update])],
                summary: "Sets the time to live of a key, in seconds."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.expire(call, .seconds, isAbsolute: false, "expire", &reply)
            },
            Command(
                "pexpire",
                group: .generic,
                since: "2.6.0",
                arity: -3,
                flags: [.write, .fast],
                keys: [.key([.rw, .update])],
                summary: "Sets the time to live of a key, in milliseconds."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.expire(call, .milliseconds, isAbsolute: false, "pexpire", &reply)
            },
            Command(
                "expireat",
                group: .generic,
                since: "1.2.0",
                arity: -3,
                flags: [.write, .fast],
                keys: [.key([.rw, .update])],
                summary: "Sets when a key expires, in seconds since 1970."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.expire(call, .seconds, isAbsolute: true, "expireat", &reply)
            },
            Command(
                "pexpireat",
                group: .generic,
                since: "2.6.0",
                arity: -3,
                flags: [.write, .fast],
                keys: [.key([.rw, .update])],
                summary: "Sets when a key expires, in milliseconds since 1970."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.expire(call, .milliseconds, isAbsolute: true, "pexpireat", &reply)
            },
            Command(
                "ttl",
                group: .generic,
                since: "1.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Returns the time to live of a key, in seconds."
            ) { (keys, call, reply) throws(CommandError) in
                keys.timeToLive(call, .seconds, isAbsolute: false, &reply)
            },
            Command(
                "pttl",
                group: .generic,
                since: "2.6.0",
                arity: 2,
                flags: [.readonly, .fast],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Returns the time to live of a key, in milliseconds."
            ) { (keys, call, reply) throws(CommandError) in
                keys.timeToLive(call, .milliseconds, isAbsolute: false, &reply)
            },
            Command(
                "expiretime",
                group: .generic,
                since: "7.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns when a key expires, in seconds since 1970."
            ) { (keys, call, reply) throws(CommandError) in
                keys.timeToLive(call, .seconds, isAbsolute: true, &reply)
            },
            Command(
                "pexpiretime",
                group: .generic,
                since: "7.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns when a key expires, in milliseconds since 1970."
            ) { (keys, call, reply) throws(CommandError) in
                keys.timeToLive(call, .milliseconds, isAbsolute: true, &reply)
            },
            Command(
                "persist",
                group: .generic,
                since: "2.2.0",
                arity: 2,
                flags: [.write, .fast],
                keys: [.key([.rw, .update])],
                summary: "Takes the time to live from a key."
            ) { (keys, call, reply) throws(CommandError) in keys.persist(call, &reply) },
            Command(
                "flushdb",
                group: .server,
                since: "1.0.0",
                arity: -1,
                flags: [.write],
                categories: [.keyspace, .write, .slow, .dangerous],
                tips: "request_policy:all_shards response_policy:all_succeeded",
                summary: "Removes all keys of the database."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.flush(call, [call.database], &reply)
            },
            Command(
                "flushall",
                group: .server,
                since: "1.0.0",
                arity: -1,
                flags: [.write],
                categories: [.keyspace, .write, .slow, .dangerous],
                tips: "request_policy:all_shards response_policy:all_succeeded",
                summary: "Removes all keys of all databases."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.flush(call, Array(keys.databases.indices), &reply)
            },
            Command(
                "swapdb",
                group: .server,
                since: "4.0.0",
                arity: 3,
                flags: [.write, .fast],
                categories: [.keyspace, .write, .fast, .dangerous],
                summary: "Exchanges two databases."
            ) { (keys, call, reply) throws(CommandError) in try keys.swapDatabases(call, &reply) },
            Command(
                "dbsize",
                group: .server,
                since: "1.0.0",
                arity: 1,
                flags: [.readonly, .fast],
                categories: [.keyspace, .read, .fast],
                tips: "request_policy:all_shards response_policy:agg_sum",
                summary: "Counts the keys of the database."
            ) { (keys, call, reply) throws(CommandError) in reply.integer(keys.keyCount(call.database)) },
            Command(
                "object",
                group: .generic,
                since: "2.2.3",
                arity: -2,
                summary: "Tells how a value is kept.",
                subcommands: [
                    Command(
                        "object|encoding",
                        since: "2.2.3",
                        arity: 3,
                        flags: [.readonly],
                        tips: "nondeterministic_output",
                        keys: [.key([.ro], at: 2)],
                        summary: "Inspect the internal encoding of a Redis object"
                    ) { (keys, call, reply) throws(CommandError) in keys.objectEncoding(call, &reply) },
                    Command(
                        "object|freq",
                        since: "4.0.0",
                        arity: 3,
                        flags: [.readonly],
                        tips: "nondeterministic_output",
                        keys: [.key([.ro], at: 2)],
                        summary: "Get the logarithmic access frequency counter of a Redis object"
                    ) { (keys, call, reply) throws(CommandError) in try keys.objectFrequency(call, &reply) },
                    .help("object", since: "6.2.0") { (keys, call, reply) throws(CommandError) in
                        reply.help("OBJECT", Keyspace.objectHelp)
                    },
                    Command(
                        "object|idletime",
                        since: "2.2.3",
                        arity: 3,
                        flags: [.readonly],
                        tips: "nondeterministic_output",
                        keys: [.key([.ro], at: 2)],
                        summary: "Get the time since a Redis object was last accessed"
                    ) { (keys, call, reply) throws(CommandError) in try keys.objectIdleTime(call, &reply) },
                    Command(
                        "object|refcount",
                        since: "2.2.3",
                        arity: 3,
                        flags: [.readonly],
                        tips: "nondeterministic_output",
                        keys: [.key([.ro], at: 2)],
                        summary: "Get the number of references to the value of the key"
                    ) { (keys, call, reply) throws(CommandError) in keys.objectReferences(call, &reply) },
                ]
            ),
            Command(
                "memory",
                group: .server,
                since: "4.0.0",
                arity: -2,
                summary: "Tells how much memory a key takes.",
                subcommands: [
                    Command(
                        "memory|usage",
                        since: "4.0.0",
                        arity: -3,
                        flags: [.readonly],
                        keys: [.key([.ro], at: 2)],
                        summary: "Estimate the memory usage of a key"
                    ) { (keys, call, reply) throws(CommandError) in try keys.memoryUsage(call, &reply) }
                ]
            ),
            Command(
                "sort",
                group: .generic,
                since: "1.0.0",
                arity: -2,
                flags: [.write, .denyoom],
                categories: [.write, .set, .sortedset, .list, .slow, .dangerous],
                keys: [
                    .key([.ro, .access]),
                    .unknown([.ro, .access], notes: SortOptions.patternNote),
                    .unknown([.ow, .update], notes: SortOptions.storeNote),
                ],
                adjustsKeys: SortOptions.addStoreKey,
                summary: "Sorts the elements of a list, set or sorted set."
            ) { (keys, call, reply) throws(CommandError) in try keys.sort(call, isReadOnly: false, &reply) },
            Command(
                "sort_ro",
                group: .generic,
                since: "7.0.0",
                arity: -2,
                flags: [.readonly],
                categories: [.read, .set, .sortedset, .list, .slow, .dangerous],
                keys: [
                    .key([.ro, .access]),
                    .unknown([.ro, .access], notes: SortOptions.patternNote),
                ],
                summary: "Sorts elements and stores nothing."
            ) { (keys, call, reply) throws(CommandError) in try keys.sort(call, isReadOnly: true, &reply) },
            Command(
                "dump",
                group: .generic,
                since: "2.6.0",
                arity: 2,
                flags: [.readonly],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Returns what a key holds in the form of Redis's files."
            ) { (keys, call, reply) throws(CommandError) in keys.dumpKey(call, &reply) },
            restore("restore", since: "2.6.0", level: FeatureLevel.initial),
            // MIGRATE sends this one from a Redis Cluster.
            restore("restore-asking", since: "3.0.0", level: FeatureLevel.redis8Commands),
        ]
    }

    private static func restore(_ name: String, since: String, level: UInt16) -> Command {
        Command(
            name,
            group: .generic,
            since: since,
            arity: -4,
            flags: [.write, .denyoom],
            categories: [.keyspace, .write, .slow, .dangerous],
            keys: [.key([.ow, .update])],
            summary: "Makes a key from what DUMP returned.",
            level: level,
            payload: 3
        ) { (keys, call, reply) throws(CommandError) in try keys.restoreKey(call, &reply) }
    }
}

extension Keyspace {
    /// Removes a live key and notifies `del`. Returns false if there was none.
    @discardableResult
    mutating func deleteIfLive(_ database: Int, _ key: some ByteString) -> Bool {
        expireIfDue(database, key)
        guard remove(database, key) else { return false }
        notify(.generic, "del", database, key)
        return true
    }

    fileprivate mutating func delete(_ call: Call, _ reply: inout RESPWriter) {
        var count = 0
        for key in call.arguments.dropFirst() where deleteIfLive(call.database, key) { count += 1 }
        reply.integer(count)
    }

    fileprivate mutating func countExisting(_ call: Call, touches: Bool, _ reply: inout RESPWriter) {
        var count = 0
        for key in call.arguments.dropFirst() where lookUp(call.database, key, touches: touches) != nil { count += 1 }
        reply.integer(count)
    }

    // MARK: Moving

    fileprivate mutating func rename(_ call: Call, ifFree: Bool, _ reply: inout RESPWriter) throws(CommandError) {
        let database = call.database
        let (source, target) = (call[1], call[2])
        guard let slot = expireIfDue(database, source) else { throw .noSuchKey }
        let object = databases[database].objects[slot]
        let value = databases[database].objects.value(at: slot)
        if !source.equals(target) {
            expireIfDue(database, target)
            if ifFree, exists(database, target) { return reply.integer(0) }
            // The target is removed first, as in Redis, so that the renamed key counts as new.
            remove(database, target)
            store(database, target, value, expiresAt: object.expiresAt)
            keepFrequency(of: object, database, target)
            remove(database, source)
            notify(.generic, "rename_from", database, source)
            notify(.generic, "rename_to", database, target)
            if ifFree { reply.integer(1) } else { reply.ok() }
        } else if ifFree {
            reply.integer(0)
        } else {
            reply.ok()
        }
    }

    fileprivate func databaseNumber(_ text: BorrowedBytes) throws(CommandError) -> Int {
        guard let number = Decimal.integer(text), Int32(exactly: number) != nil else { throw .notAnInteger }
        guard databases.indices.contains(Int(number)) else { throw .message("ERR DB index is out of range") }
        return Int(number)
    }

    private static let sameObject = CommandError.message("ERR source and destination objects are the same")

    fileprivate mutating func move(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let target = try databaseNumber(call[2])
        let key = call[1]
        guard target != call.database else { throw Keyspace.sameObject }
        guard let slot = expireIfDue(call.database, key) else { return reply.integer(0) }
        let object = databases[call.database].objects[slot]
        let value = databases[call.database].objects.value(at: slot)
        expireIfDue(target, key)
        if exists(target, key) { return reply.integer(0) }
        store(target, key, value, expiresAt: object.expiresAt)
        keepFrequency(of: object, target, key)
        remove(call.database, key)
        notify(.generic, "move_from", call.database, key)
        notify(.generic, "move_to", target, key)
        reply.integer(1)
    }

    fileprivate mutating func copy(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var database = call.database
        var replaces = false
        var index = 3
        while index < call.count {
            if call.isWord(index, "replace") {
                replaces = true
            } else if call.isWord(index, "db"), index + 1 < call.count {
                database = try databaseNumber(call[index + 1])
                index += 1
            } else {
                throw .syntax
            }
            index += 1
        }
        let (source, target) = (call[1], call[2])
        if database == call.database, source.equals(target) { throw Keyspace.sameObject }
        guard let value = lookUp(call.database, source), let deadline = deadline(call.database, source) else {
            return reply.integer(0)
        }
        expireIfDue(database, target)
        if exists(database, target) {
            guard replaces else { return reply.integer(0) }
            remove(database, target)
        }
        store(database, target, value.live(at: now), expiresAt: deadline)
        notify(.generic, "copy_to", database, target)
        reply.integer(1)
    }

    // MARK: Scanning

    fileprivate func matching(_ call: Call, _ reply: inout RESPWriter) {
        let glob = Glob(call[1].owned)
        let all = glob.matchesAll
        let mark = reply.count
        var count = 0
        databases[call.database].objects.forEach { slot, key, _ in
            if isLive(call.database, slot), all || glob.matches(key) {
                reply.bulk(key)
                count += 1
            }
            return true
        }
        reply.insertArray(count, at: mark)
    }

    fileprivate func scan(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let cursor = try MemberScan.cursor(of: call[1])
        var wanted: Int64 = 10
        var glob = Glob([UInt8(ascii: "*")])
        var type: [UInt8]?
        var index = 2
        while index < call.count {
            guard index + 1 < call.count else { throw .syntax }
            if call.isWord(index, "count") {
                wanted = try call.integer(index + 1)
                if wanted < 1 { throw .syntax }
            } else if call.isWord(index, "match") {
                glob = Glob(call[index + 1].owned)
            } else if call.isWord(index, "type") {
                type = call[index + 1].map { $0 >= 65 && $0 <= 90 ? $0 | 32 : $0 }
            } else {
                throw .syntax
            }
            index += 2
        }
        let objects = databases[call.database].objects
        let all = glob.matchesAll
        var found: [[UInt8]] = []
        let next = objects.scan(cursor, Int(min(wanted, 1 << 40))) { slot in
            guard isLive(call.database, slot) else { return }
            if let type, !type.elementsEqual(objects.value(at: slot).typeName.utf8) { return }
            objects.read(slot) { chunk, index in
                chunk.withKey(at: index) { if all || glob.matches($0) { found.append([UInt8]($0)) } }
            }
        }
        reply.array(2)
        reply.bulk(self.cursor(at: next))
        reply.array(found.count)
        for key in found { reply.bulk(key) }
    }

    fileprivate mutating func randomKey(_ call: Call, _ reply: inout RESPWriter) {
        let objects = databases[call.database].objects
        guard !objects.isEmpty else { return reply.null() }
        for _ in 0..<100 {
            let slot = objects.randomSlot(&random)
            if isLive(call.database, slot) { return reply.bulk(objects.key(at: slot)) }
        }
        // Nearly all keys have expired, so settle for the first live one.
        var key: [UInt8]?
        objects.forEach { slot, candidate, _ in
            if isLive(call.database, slot) { key = candidate }
            return key == nil
        }
        if let key { reply.bulk(key) } else { reply.null() }
    }

    // MARK: Databases

    fileprivate mutating func flush(_ call: Call, _ flushed: [Int], _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count == 1 || (call.count == 2 && (call.isWord(1, "async") || call.isWord(1, "sync"))) else {
            throw .syntax
        }
        for database in flushed { flush(database) }
        reply.ok()
    }

    fileprivate mutating func swapDatabases(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let first = Decimal.integer(call[1]), Int32(exactly: first) != nil else {
            throw .message("ERR invalid first DB index")
        }
        guard let second = Decimal.integer(call[2]), Int32(exactly: second) != nil else {
            throw .message("ERR invalid second DB index")
        }
        swapDatabases(try databaseNumber(call[1]), try databaseNumber(call[2]))
        reply.ok()
    }
}
