import Primitives

extension Keyspace {
    /// Versions of the snapshot's format. `first` is that of feature level 1, which version 0.1.0 reads, `second` that
    /// of level 2, and `newest` is written at higher levels. Development builds wrote the others, which begin with the
    /// level, and may end with the scripts and with parts of commands.
    private static let (first, scripts, parts, second, newest): (UInt8, UInt8, UInt8, UInt8, UInt8) = (2, 4, 5, 6, 7)

    /// Writes the whole replicated state. A keyspace that is made from it gives the same replies to all later commands,
    /// byte for byte. Equal states with equal histories have equal bytes, so the bytes can also serve as a digest.
    ///
    /// These properties are not included:
    ///
    /// - `random`, which is set before each command
    /// - statistics, and uses that the log does not know of: each replica has its own
    /// - `notifications`, `publications`, `notes`, `scriptFlushes` and `served`, which the caller has emptied
    /// - `keyBytes`, which follows from the keys
    ///
    /// - Parameter wrote: called after each key. It may drain what has been written.
    package func encodeSnapshot(into writer: inout ByteWriter, wrote: (inout ByteWriter) -> Void = { _ in }) {
        assert(
            level >= FeatureLevel.keyspaceV2
                || scripts.isUntouched && functions.isEmpty && parts.isEmpty && categories.isEmpty,
            "none of these is there at feature level 1"
        )
        writer.write(
            level >= FeatureLevel.keyspaceV3
                ? Keyspace.newest : level >= FeatureLevel.keyspaceV2 ? Keyspace.second : Keyspace.first
        )
        if level >= FeatureLevel.keyspaceV2 { writer.writeVarint(UInt64(level)) }
        writer.write(seed)
        writer.write(now)
        writer.writeVarint(version)
        for removal in removals { writer.writeVarint(removal) }
        configuration.encode(into: &writer, level: level)
        for database in databases {
            database.objects.encode(into: &writer) { slot, object, writer in
                database.objects.value(at: slot).encode(into: &writer)
                writer.writeVarint(UInt64(bitPattern: object.expiresAt))
                writer.writeVarint(object.version)
                writer.writeVarint(UInt64(object.loggedUse))
                wrote(&writer)
            }
            if level >= FeatureLevel.keyspaceV2 {
                database.expires.encode(into: &writer)
            } else {
                database.expires.encode(into: &writer, database.objects)
            }
        }
        waiters.encode(into: &writer)
        guard level >= FeatureLevel.keyspaceV2 else { return }
        scripts.encode(into: &writer)
        functions.encode(into: &writer)
        parts.encode(into: &writer)
        categories.encode(into: &writer)
        if categories.graph.hasDependencies { dependencies.pending.encode(into: &writer) }
        guard level >= FeatureLevel.keyspaceV3 else { return }
        for database in databases { writer.writeVarint(UInt64(database.olderCount)) }
        if level >= FeatureLevel.keyEffects { messages.encode(into: &writer, wrote: wrote) }
        if level >= FeatureLevel.scriptSubscribers { subscribers.encode(into: &writer) }
        if level >= FeatureLevel.longScripts { writer.writeVarint(UInt64(scriptInstructions)) }
    }

    package init(snapshot bytes: [UInt8]) throws(DecodeError) {
        self = try bytes.withUnsafeBufferPointer { (buffer) throws(DecodeError) in
            var reader = ByteReader(UnsafeRawBufferPointer(buffer))
            let keys = try Keyspace(from: &reader)
            try reader.expectEnd()
            return keys
        }
    }

    init(from reader: inout ByteReader, commands: KeyCommands = .all) throws(DecodeError) {
        let form = try reader.readByte()
        guard (Keyspace.first...Keyspace.newest).contains(form) else {
            throw .unknown(field: "snapshot version", value: UInt64(form))
        }
        let level = try form == Keyspace.first ? FeatureLevel.initial : Keyspace.readLevel(&reader, commands)
        self.init(seed: try reader.read(UInt64.self), level: level, commands: commands)
        now = Int64(bitPattern: try reader.read(UInt64.self))
        version = try reader.readVarint()
        for bucket in removals.indices { removals[bucket] = try reader.readVarint() }
        configuration = try KeyspaceConfiguration(from: &reader, level: level)
        for number in databases.indices {
            var value = Value.taken
            var hasLongStrings = hasLongStrings
            let objects = try ObjectTable(from: &reader) { (reader) throws(DecodeError) in
                value = try Value(from: &reader)
                if value.isLongString { hasLongStrings = true }
                let deadline = Int64(bitPattern: try reader.readVarint())
                let version = try reader.readVarint()
                let usedAt = UInt32(clamping: try reader.readVarint())
                return Object(expiresAt: deadline, version: version, usedAt: usedAt)
            } placed: { objects, slot in
                objects.setValue(value, at: slot)
            }
            let expires =
                try form >= Keyspace.second
                ? ExpiryQueue(from: &reader)
                : ExpiryQueue(from: &reader, objects, keepsNames: level == FeatureLevel.initial)
            databases[number] = Database(objects: objects, expires: expires)
            databases[number].findHashDeadlines()
            keyBytes += byteCount(of: number)
            self.hasLongStrings = hasLongStrings
        }
        waiters = try Waiters(from: &reader)
        if form >= Keyspace.scripts {
            scripts = try ScriptCache(from: &reader)
            functions = try FunctionLibraries(from: &reader)
        }
        if form >= Keyspace.parts { parts = try CommandParts(from: &reader) }
        if form >= Keyspace.second { setCategories(try KeyCategories(from: &reader)) }
        if categories.graph.hasDependencies { dependencies.pending = try PendingInvalidations(from: &reader) }
        guard form == Keyspace.newest else { return }
        for number in databases.indices {
            databases[number].olderCount = try reader.readCount(limit: Int(Int32.max), "older values")
        }
        if level >= FeatureLevel.keyEffects { messages = try ForwardingQueue(from: &reader) }
        if level >= FeatureLevel.scriptSubscribers { subscribers = try Subscribers(from: &reader) }
        if level >= FeatureLevel.longScripts { scriptInstructions = try Keyspace.readScriptInstructions(&reader) }
    }

    /// Throws if this version does not support the level, because other replicas may have used commands that it does
    /// not know.
    static func readLevel(_ reader: inout ByteReader, _ commands: KeyCommands) throws(DecodeError) -> UInt16 {
        let level = try reader.readCount(limit: Int(UInt16.max), "feature level of keys")
        guard level <= commands.newestLevel else {
            throw .unknown(field: "feature level of keys", value: UInt64(level))
        }
        return UInt16(level)
    }
}

extension Keyspace.Database {
    /// Fills `hashDeadlines`, which are not in snapshots, because they follow from the hashes.
    fileprivate mutating func findHashDeadlines() {
        objects.forEach { slot, key, _ in
            let deadline = objects.nextDeadline(at: slot)
            if deadline != 0 { hashDeadlines[key] = deadline }
            return true
        }
    }
}
