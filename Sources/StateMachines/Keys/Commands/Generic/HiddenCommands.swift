import Primitives
import RESP

/// Commands that a server sends to key partitions by itself. Their names begin with a dot, which the names of clients'
/// commands may not.
enum HiddenCommands {
    /// The feature levels of those that version 0.1.0 does not know.
    static let levels: [String: UInt16] = [
        ".as": FeatureLevel.scripting, ".describe": FeatureLevel.keyspaceV3, ".part": FeatureLevel.largeCommands,
        ".run": FeatureLevel.largeCommands, ".sizes": FeatureLevel.scriptLimits, ".tell": FeatureLevel.keyspaceV3,
        ".categories": FeatureLevel.cacheInvalidation, ".invalidate": FeatureLevel.cacheInvalidation,
        SyncBarrier.command: FeatureLevel.redis8Commands, KeyPublication.command: FeatureLevel.keyEffects,
    ]

    static let handlers: [String: Handler] = [
        ".as": { (keys, call, reply) throws(CommandError) in try keys.runLimited(call, &reply) },
        SyncBarrier.command: { (_, _, reply) in reply.ok() },
        ".statistics": { (keys, _, reply) in keys.writeStatistics(&reply) },
        ".resetstat": { (keys, _, reply) in
            keys.statistics.reset()
            reply.ok()
        },
        ".categories": { (keys, _, reply) in
            var writer = ByteWriter()
            keys.categories.encode(into: &writer)
            reply.bulk(writer.bytes)
        },
        ".invalidate": { (keys, call, reply) throws(CommandError) in try InvalidationStep.run(&keys, call, &reply) },
        ".configuration": { (keys, _, reply) in keys.writeConfiguration(&reply) },
        ".configure": { (keys, call, reply) throws(CommandError) in try keys.configure(call, &reply) },
        ".describe": { (keys, call, reply) in keys.describe(call, &reply) },
        ".export": { (keys, call, reply) throws(CommandError) in try keys.exportRows(call, &reply) },
        ".part": { (keys, call, reply) throws(CommandError) in try keys.addPart(call, &reply) },
        KeyPublication.command: { (keys, call, reply) throws(CommandError) in
            try keys.publishInTransaction(call, &reply)
        },
        ".run": { (keys, call, reply) throws(CommandError) in try keys.runParts(call, &reply) },
        ".sizes": { (keys, call, reply) throws(CommandError) in try keys.runSized(call, &reply) },
        ".tell": { (keys, call, reply) throws(CommandError) in try keys.runReportingCalls(call, &reply) },
        ".slotcount": { (keys, call, reply) throws(CommandError) in try keys.countSlot(call, &reply) },
        ".slotkeys": { (keys, call, reply) throws(CommandError) in try keys.keysOfSlot(call, &reply) },
    ]
}

extension Keyspace {
    /// Writes hits, misses, expired, evicted, changes, waiters, `maxmemory`, its policy and the memory of the keys. The
    /// numbers of keys and of expiring keys follow for each database. Since version 0.4.0, the expired fields, the
    /// cached scripts and each database's number of hashes with expiring fields come last.
    fileprivate func writeStatistics(_ reply: inout RESPWriter) {
        reply.array(11 + 3 * databases.count)
        let total = statistics.total
        for count in [
            total.hits, total.misses, total.expired, total.evicted, statistics.changes, UInt64(waiterCount),
        ] { reply.integer(Int64(clamping: count)) }
        reply.integer(configuration.maxMemory)
        reply.bulk(configuration.maxMemoryPolicy.rawValue)
        reply.integer(memoryEstimate)
        for database in databases.indices {
            reply.integer(keyCount(database))
            reply.integer(expiringCount(database))
        }
        reply.integer(statistics.expiredFields)
        reply.integer(scripts.count)
        for database in databases.indices { reply.integer(databases[database].hashDeadlines.count) }
    }

    /// Writes names and values alternately.
    fileprivate func writeConfiguration(_ reply: inout RESPWriter) {
        let names = KeyspaceConfiguration.names(level: level)
        reply.array(names.count * 2)
        for name in names {
            reply.bulk(name)
            reply.bulk(configurationGet(name) ?? "")
        }
    }

    /// `.configure name value [name value …]` sets all parameters or none.
    fileprivate mutating func configure(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let before = configuration
        for index in stride(from: 1, to: call.count - 1, by: 2) {
            let name = String(decoding: call[index], as: UTF8.self)
            do throws(KeyspaceConfiguration.Refusal) {
                try configurationSet(name, String(decoding: call[index + 1], as: UTF8.self))
            } catch {
                configuration = before
                switch error {
                case .unknownName:
                    throw .message("ERR Unknown option or number of arguments for CONFIG SET - '\(name)'")
                case .badValue(let why):
                    throw .message("ERR CONFIG SET failed (possibly related to argument '\(name)') - \(why)")
                }
            }
        }
        reply.ok()
    }

    // MARK: Slots, for CLUSTER COUNTKEYSINSLOT and GETKEYSINSLOT. Both look at every key, so they are for tools only.

    fileprivate func countSlot(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let slot = try call.integer(1)
        var count = 0
        databases[call.database].objects.forEach { _, key, _ in
            if Int64(HashSlot.slot(of: key)) == slot { count += 1 }
            return true
        }
        reply.integer(count)
    }

    fileprivate func keysOfSlot(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let slot = try call.integer(1)
        let limit = try call.integer(2)
        var found: [[UInt8]] = []
        databases[call.database].objects.forEach { _, key, _ in
            guard Int64(found.count) < limit else { return false }
            if Int64(HashSlot.slot(of: key)) == slot { found.append(key) }
            return true
        }
        reply.array(found.count)
        for key in found { reply.bulk(key) }
    }
}
