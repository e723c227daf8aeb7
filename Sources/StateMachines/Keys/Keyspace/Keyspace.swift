import DequeModule
import Primitives
import RESP

/// Redis's databases as a deterministic state machine. The same commands with the same times and random seeds give the
/// same replies and the same state on every replica.
///
/// The caller sets `now` and `random` before each command. The owner of a key partition chooses them before the command
/// goes into the log.
///
/// For every command, a key past its deadline does not exist. A command that writes to such a key removes it first.
/// `expireDue` removes those that no command asks for. The same applies to fields of hashes.
package struct Keyspace: Sendable {
    package static let databaseCount = 16

    /// Milliseconds since 1970.
    package var now: Int64 = 0
    package var random = Xoshiro256(seed: 0)
    /// The settings of `CONFIG` that commands use. They are the same on all replicas.
    package var configuration = KeyspaceConfiguration()

    /// The feature level according to the log. Commands, encodings and rules of higher levels are not used.
    package internal(set) var level: UInt16
    /// The commands that this version knows.
    let commands: KeyCommands

    var databases: [Database]
    let seed: UInt64
    /// The estimated memory of all keys, which is updated with each change.
    package internal(set) var keyBytes = 0
    /// True while the owner answers a read outside of the log, whose side effects only concern this replica.
    var isReading = false
    /// Those of the entry that is being applied, or of the current read.
    var limits = EntryLimits.none
    /// True if an error has replaced a reply that was too long. The caller resets it.
    var hasRefusedReply = false
    /// True once this replica has seen a string whose reply takes long to build. See `CommandEffort`.
    var hasLongStrings = false
    /// Keys that reads have used at this replica, until the owner tells the other replicas (see `takeUses`).
    var uses = UsedKeys()

    /// The key whose use the current command has counted last (LFU): its database and its slot.
    var counted: (database: Int, slot: Int32) = (-1, -1)

    /// The slot of the last changed key. `touch` is usually called next, for the same key.
    private var lastChanged: Int32 = 0
    /// The memory in which the last small value was changed. The next change then needs no allocation.
    var spare = PackedBytes.unused

    /// Counts the changes of all keys. The `version` of a key is the count at its last change (WATCH).
    package internal(set) var version: UInt64 = 0
    /// The version of keys that do not exist, for WATCH: the count when a key with the same hash was last removed.
    var removals: [UInt64]
    package static let removalBuckets = 4096

    /// Which keys of the cluster are here. Not part of snapshots, because the cluster's configuration determines it.
    package var share = KeyShare()
    var scripts = ScriptCache()
    var functions = FunctionLibraries()
    /// The instructions that one script may execute, from feature level 7 on. See `scriptLimits`.
    package internal(set) var scriptInstructions = Keyspace.initialScriptInstructions
    /// Nil until the first script arrives.
    var engine: ScriptEngine?

    /// Rules for times to live and invalidation, by the prefix of the key.
    package private(set) var categories = KeyCategories()
    var dependencies = DependencyTracker()
    package internal(set) var messages = ForwardingQueue()
    package internal(set) var subscribers = Subscribers()

    /// Multi-part commands that are still incomplete.
    var parts = CommandParts()
    var waiters = Waiters()
    package var statistics = KeyspaceStatistics()
    /// Events of keys, for subscribers of `__keyspace@0__:…`. The caller empties the array.
    package var notifications: [KeyNotification] = []
    /// Messages of scripts and transactions. The caller empties the array.
    package var publications: [KeyPublication] = []
    /// What scripts tell the nodes of their clients. The caller empties the array.
    var notes: [ScriptNote] = []
    /// The flushes of the current batch's scripts.
    var scriptFlushes: [ScriptFlush] = []
    /// Replies to commands that had to wait. The caller empties the array.
    package var served: [ServedWaiter] = []
    /// Nil while nobody asks for the names of changed keys.
    var changes: KeyChanges?
    /// Large values that were removed. Freeing them takes long, so the caller may do it elsewhere.
    var garbage: (values: [Value], bytes: Int) = ([], 0)
    /// Lent by the owner while it applies an entry.
    var recorder = ShortcutRecorder()

    /// What a database knows about a key, besides its value.
    package struct Object: Sendable {
        /// Milliseconds since 1970; 0: never.
        package var expiresAt: Int64 = 0
        var version: UInt64
        /// The last use in seconds since 1970 (OBJECT IDLETIME), or under an LFU policy a `UseFrequency` (OBJECT FREQ).
        /// Each replica has its own; it is not part of the replicated state.
        var usedAt: UInt32
        /// The same, as far as the log knows of uses. Eviction depends on this one.
        var loggedUse: UInt32

        init(expiresAt: Int64 = 0, version: UInt64, usedAt: UInt32) {
            self.expiresAt = expiresAt
            self.version = version
            self.usedAt = usedAt
            loggedUse = usedAt
        }

        mutating func use(_ use: KeyUse) { if case .time(let time) = use { note(time) } }

        /// A command has changed the key.
        mutating func note(version: UInt64, _ use: KeyUse) {
            self.version = version
            self.use(use)
        }

        mutating func note(_ use: UInt32) {
            usedAt = use
            loggedUse = use
        }
    }

    struct DatabaseKey: Hashable, Sendable {
        var database: Int
        var key: [UInt8]

        func _rawHashValue(seed: Int) -> Int { key.withUnsafeBytes { QuickHash.key($0, seed: seed ^ database) } }
    }

    /// `seed` is for the hash tables. It is the same on all replicas.
    package init(seed: UInt64, level: UInt16 = FeatureLevel.initial, commands: KeyCommands = .all) {
        self.seed = seed
        self.level = level
        self.commands = commands
        databases = (0..<Keyspace.databaseCount).map { number in
            Database(objects: ObjectTable(seed: SplitMix64.mix(seed &+ UInt64(number))))
        }
        removals = Array(repeating: 0, count: Keyspace.removalBuckets)
    }

    /// Resets the counts if the categories have changed.
    mutating func setCategories(_ categories: KeyCategories) {
        guard self.categories != categories else { return }
        self.categories = categories
        statistics.categories = categories.rows.map { _ in KeyUseCounts() }
        dependencies.isWatching = categories.graph.hasDependencies
        if !dependencies.isWatching { dependencies.pending = PendingInvalidations() }
        for database in databases.indices {
            let index = CategoryIndex(databases[database].objects, categories)
            keyBytes += index.byteCount - databases[database].categoryIndex.byteCount
            databases[database].categoryIndex = index
        }
    }

    /// Counts the event for all keys, and for the category of this one.
    @inline(__always)
    mutating func count(_ event: KeyUseCounts.Event, _ key: some ByteString) {
        statistics.total.add(event)
        if !categories.isEmpty { key.borrow { count(event, inCategoryOf: $0) } }
    }

    @inline(never)
    private mutating func count(_ event: KeyUseCounts.Event, inCategoryOf key: BorrowedBytes) {
        if let index = categories.index(of: key) { statistics.categories[index].add(event) }
    }

    // MARK: Reading

    /// Returns the slot of a key, even if it is past its deadline.
    func find(_ database: Int, _ key: some ByteString) -> Int32? {
        databases.withUnsafeBufferPointer { ObjectTable.find(key, in: $0[database].objects) }
    }

    func value(_ database: Int, at slot: Int32) -> Value {
        databases.withUnsafeBufferPointer { ObjectTable.value(at: slot, in: $0[database].objects) }
    }

    /// Returns the slot of a live key.
    @inline(__always)
    func slot(_ database: Int, _ key: some ByteString) -> Int32? {
        guard let slot = find(database, key) else { return nil }
        let deadline = databases[database].objects[slot].expiresAt
        guard deadline == 0 || deadline > now else { return nil }
        let isFullyExpired =
            databases[database].hashDeadlines.hasDue(now) && databases[database].objects.isFullyExpired(at: slot, now)
        return isFullyExpired ? nil : slot
    }

    func exists(_ database: Int, _ key: some ByteString) -> Bool { slot(database, key) != nil }

    /// Returns the value of a live key without counting a hit or a miss.
    func peek(_ database: Int, _ key: some ByteString) -> Value? {
        slot(database, key).map { value(database, at: $0) }
    }

    @inline(__always)
    var usedNow: KeyUse {
        configuration.maxMemoryPolicy.isLFU ? .firstOf(UseFrequency(now: now)) : .time(UInt32(clamping: now / 1000))
    }

    /// Returns the value of a live key and counts a hit or a miss, for commands that read. `touches` is false for
    /// commands that do not count as a use of the key.
    mutating func lookUp(_ database: Int, _ key: some ByteString, touches: Bool = true) -> Value? {
        guard let slot = lookUpSlot(database, key, touches: touches) else { return nil }
        return databases[database].value(at: slot)
    }

    /// The same, but returns the slot of the key.
    mutating func lookUpSlot(_ database: Int, _ key: some ByteString, touches: Bool = true) -> Int32? {
        if let found = databases[database].findLive(key, at: now) {
            count(.hit, key)
            if touches { noteUse(database, key, found) }
            return found.slot
        }
        count(.miss, key)
        if configuration.notifies(.miss) { notify(.miss, "keymiss", database, key) }
        return nil
    }

    /// Returns the container of type `V` at a live key, or nil if the key is missing.
    mutating func lookUp<V: ContainerValue>(_: V.Type, _ database: Int, _ key: some ByteString) throws(CommandError)
        -> V?
    {
        guard let value = lookUp(database, key) else { return nil }
        guard let container = V.unwrap(value) else { throw .wrongType }
        return container
    }

    // MARK: Writing

    /// Removes the key if it is past its deadline, or those of its fields that are. Every command that writes to a key
    /// calls this first. Returns the key's slot if it exists.
    @discardableResult
    mutating func expireIfDue(_ database: Int, _ key: some ByteString) -> Int32? {
        guard let found = databases[database].find(key, at: now) else { return nil }
        let slot = found.slot
        if found.isDue {
            expire(database, key)
            return nil
        }
        if found.areFieldsDue, expireFields(database, key, slot, limit: .max) > 0,
            !databases[database].objects.holds(key, at: slot)
        {
            return nil
        }
        if configuration.maxMemoryPolicy.isLFU { countUse(database, key, slot) }
        return slot
    }

    private mutating func expire(_ database: Int, _ key: some ByteString) {
        remove(database, key)
        count(.expiry, key)
        notify(.expired, "expired", database, key)
    }

    /// Changes the container at `key` in place. If there is none and `creating` is true, it is created first.
    ///
    /// When the last element is removed, the key is removed too and `del` is notified, as in Redis. `body` notifies its
    /// own events, and must not access the same key. Returns nil if the key is missing and was not created.
    @inline(__always)
    mutating func modify<V: ContainerValue, R>(
        _: V.Type,
        _ call: Call,
        _ key: some ByteString,
        creating: Bool,
        _ body: (inout V, inout Keyspace) throws(CommandError) -> R
    ) throws(CommandError) -> R? {
        let slot = expireIfDue(call.database, key)
        return try modify(V.self, call.database, key, at: slot, creating: creating, body)
    }

    /// The same with the result of `expireIfDue`.
    mutating func modify<V: ContainerValue, R>(
        _: V.Type,
        _ database: Int,
        _ key: some ByteString,
        at known: Int32?,
        creating: Bool,
        _ body: (inout V, inout Keyspace) throws(CommandError) -> R
    ) throws(CommandError) -> R? {
        guard known != nil || creating else { return nil }
        let slot = known ?? databases[database].objects.insert(key, Object(version: version, usedAt: usedNow.field))
        // The value is taken out of the table. It then has no other reference, and changes in place.
        var taken = databases[database].objects.takeValue(at: slot, spare: &spare)
        if known == nil { taken = V(seed: containerSeed).wrapped }
        var change = ValueChange(isNew: known == nil)
        let costs = costs
        let result: Result<R?, CommandError>
        do throws(CommandError) {
            result = .success(
                try V.change(&taken) { (container) throws(CommandError) -> R in
                    change.bytesBefore = costs.container(container)
                    change.deadlineBefore = container.nextDeadline
                    defer {
                        change.bytes = costs.container(container)
                        change.deadline = container.nextDeadline
                        change.isGone = container.isEmpty && !V.staysWhenEmpty
                    }
                    return try body(&container, &self)
                }
            )
        } catch {
            result = .failure(error)
        }
        if case .success(.some) = result { change.isDone = true }
        // As in Redis, WATCH ignores a change of a stream's groups. Those who keep copies of keys must not.
        if V.staysWhenEmpty, change.isDone { changes?.note(key.owned) }
        putBack(&taken, at: slot, database, key, change)
        switch result {
        case .success(let done?): return done
        case .success(nil): throw .wrongType
        case .failure(let error): throw error
        }
    }

    /// What a command has done to a value that `modify` has taken out of the table.
    private struct ValueChange {
        let isNew: Bool
        /// False if the command has failed, or if the value has another type.
        var isDone = false
        var isGone = false
        var bytesBefore = 0
        var bytes = 0
        var deadlineBefore: Int64 = 0
        var deadline: Int64 = 0
    }

    /// Ends `modify`. This part is the same for all types, and the compiler makes only one copy of it.
    private mutating func putBack(
        _ taken: inout Value,
        at known: Int32,
        _ database: Int,
        _ key: some ByteString,
        _ change: ValueChange
    ) {
        var slot = known
        // The key is at the same slot, unless the command has removed other keys.
        if !databases[database].isTaken(at: slot) {
            guard let again = find(database, key) else {
                preconditionFailure("a command's body removed the key that it holds")
            }
            slot = again
        }
        lastChanged = slot
        databases[database].objects.setValue(taken, at: slot)
        if case .packed(let packed) = taken, packed.size <= PackedBytes.inlineMax { spare = packed }
        taken = .taken
        if change.deadline != change.deadlineBefore { databases[database].hashDeadlines[key] = change.deadline }
        if change.isNew {
            guard change.isDone, !change.isGone else {
                databases[database].objects.remove(key)
                return
            }
            keyBytes += costs.key(key) + change.bytes
            if !categories.isEmpty { setDeadline(database, key, slot, 0) }
            signalNew(database, key, slot)
        } else {
            keyBytes += change.bytes - change.bytesBefore
            guard change.isDone, change.isGone else { return }
            remove(database, key)
            notify(.generic, "del", database, key)
        }
    }

    /// Sets the value of `key`. With `keepsDeadline`, its time to live stays the same.
    mutating func store(
        _ database: Int,
        _ key: some ByteString,
        _ value: Value,
        expiresAt: Int64 = 0,
        keepsDeadline: Bool = false
    ) {
        if value.isLongString { hasLongStrings = true }
        let size = (costs.value(value), value.nextDeadline)
        store(database, key, size, keepsDeadline ? nil : expiresAt, orIfNew: expiresAt) { $0.setValue(value, at: $1) }
    }

    /// The same for a string that may be a number.
    mutating func store(
        _ database: Int,
        _ key: BorrowedBytes,
        string: BorrowedBytes,
        expiresAt: Int64 = 0,
        keepsDeadline: Bool = false
    ) {
        if string.count >= Value.longString || string.count <= 20 && Decimal.integer(string) != nil {
            return store(database, key, Value(string: string), expiresAt: expiresAt, keepsDeadline: keepsDeadline)
        }
        store(database, key, (costs.text(string.count), 0), keepsDeadline ? nil : expiresAt, orIfNew: expiresAt) {
            $0.setString(string, at: $1)
        }
    }

    /// - Parameters:
    ///   - value: the estimated memory of what `put` stores, and the earliest deadline of its fields.
    ///   - deadline: nil: a key that exists keeps its own.
    @inline(__always)
    private mutating func store(
        _ database: Int,
        _ key: some ByteString,
        _ value: (bytes: Int, nextDeadline: Int64),
        _ deadline: Int64?,
        orIfNew firstDeadline: Int64,
        _ put: (inout ObjectChunk, _ index: Int) -> Void
    ) {
        let known = expireIfDue(database, key)
        version &+= 1
        let (version, use, costs) = (version, usedNow, costs)
        var former = (bytes: 0, nextDeadline: Int64(0))
        if let known { former = databases[database].measureValue(at: known, costs) }
        if value.nextDeadline != former.nextDeadline { databases[database].hashDeadlines[key] = value.nextDeadline }
        if let known { keepIfLarge(database, at: known, bytes: former.bytes) } else { keyBytes += costs.key(key) }
        keyBytes += value.bytes - former.bytes
        let slot = known ?? databases[database].objects.insert(key, Object(version: version, usedAt: use.field))
        databases[database].objects.change(slot) { chunk, index in
            put(&chunk, index)
            if known != nil { chunk.changeFixed(at: index) { $0.note(version: version, use) } }
        }
        if known == nil {
            if firstDeadline != 0 || !categories.isEmpty { setDeadline(database, key, slot, firstDeadline) }
            signalNew(database, key, slot)
        } else {
            if let deadline { setDeadline(database, key, slot, deadline) }
            signalReady(database, key)
        }
    }

    /// Removes the key without a notification. Returns false if it does not exist.
    @discardableResult
    mutating func remove(_ database: Int, _ key: some ByteString) -> Bool {
        guard let slot = find(database, key) else { return false }
        let bytes = databases[database].objects.byteCount(at: slot, costs)
        keyBytes -= bytes
        keepIfLarge(database, at: slot, bytes: bytes)
        if databases[database].objects[slot].expiresAt != 0 { noteStaleDeadline(database, key) }
        if databases[database].objects.nextDeadline(at: slot) != 0 { databases[database].hashDeadlines[key] = 0 }
        databases[database].objects.remove(at: slot)
        if categories.hasRules {
            keyBytes += databases[database].categoryIndex.update(key.owned, exists: false, categories)
        }
        version &+= 1
        removals[Keyspace.removalBucket(database, key)] = version
        signalReady(database, key)
        return true
    }

    /// Keeps a value that is being removed if it is large enough that another thread should free it. There is a bound,
    /// because a script may overwrite a large set with its union thousands of times within one entry.
    private mutating func keepIfLarge(_ database: Int, at slot: Int32, bytes: Int) {
        guard bytes >= 1 << 20, garbage.bytes < 64 << 20 else { return }
        let value = value(database, at: slot)
        // A string is freed in one step.
        guard value.stringBytes == nil else { return }
        garbage.values.append(value)
        garbage.bytes += bytes
    }

    /// Notes that a command has changed the value of `key`: WATCH sees a new version, and waiters are checked.
    mutating func touch(_ database: Int, _ key: some ByteString) {
        let isLast = databases[database].holds(key, at: lastChanged)
        let slot = isLast ? lastChanged : databases[database].find(key, at: now)?.slot
        touch(database, key, at: slot)
    }

    /// The same if the key's slot is known, or nil because the key is gone.
    mutating func touch(_ database: Int, _ key: some ByteString, at slot: Int32?) {
        version &+= 1
        if let slot {
            let version = version
            let use = usedNow
            databases[database].objects.change(slot) { chunk, index in
                chunk.changeFixed(at: index) { $0.note(version: version, use) }
            }
        }
        signalReady(database, key)
    }

    /// Sets the deadline of the key at `slot`, or clears it (0), as far as the key's category allows.
    mutating func setDeadline(_ database: Int, _ key: some ByteString, _ slot: Int32, _ wanted: Int64) {
        let deadline =
            categories.isEmpty ? wanted : categories.deadline(of: key, wanted: wanted, now: now, &random)
        let old = key.borrow { databases[database].setDeadline(deadline, of: $0, at: slot) }
        if old == deadline { return }
        if old == 0 { keyBytes += costs.deadline } else if deadline == 0 { keyBytes -= costs.deadline }
        if old != 0 { noteStaleDeadline(database, key) }
    }

    private mutating func noteStaleDeadline(_ database: Int, _ key: some ByteString) {
        databases[database].expires.cancelled(
            level >= FeatureLevel.keyspaceV2 ? nil : (databases[database].objects.hash(of: key), key.owned)
        )
    }

    /// Returns the deadline in milliseconds since 1970, 0 if the key has none, or nil if the key is missing.
    func deadline(_ database: Int, _ key: some ByteString) -> Int64? {
        slot(database, key).map { databases[database].objects[$0].expiresAt }
    }

    /// Removes up to `limit` keys and fields past their deadlines, or else packs as many older values. Returns true if
    /// more may be due.
    package mutating func expireDue(limit: Int) -> Bool {
        parts.expire(now)
        var left = limit
        for database in databases.indices {
            while left > 0, let row = databases[database].expires.popDue(now) {
                left -= 1
                // The row may be stale, because the key's deadline has changed.
                let now = now
                let due = databases[database].objects.find(hash: row.hash) { $0.expiresAt != 0 && $0.expiresAt <= now }
                if let due { expire(database, databases[database].objects.key(at: due)) }
            }
            while left > 0, let key = databases[database].hashDeadlines.firstDue(now) {
                guard let slot = find(database, key) else {
                    preconditionFailure("a deadline of a hash that does not exist")
                }
                left -= expireFields(database, key, slot, limit: left)
            }
            if left == 0 { return true }
            compactExpires(database)
        }
        return packOlderValues(limit: left)
    }

    /// Returns true if `expireDue` may have something to do at the given time.
    package func hasDue(_ time: Int64) -> Bool {
        parts.hasDue(time)
            || databases.contains {
                $0.expires.firstDeadline.map { $0 <= time } ?? false || $0.hashDeadlines.hasDue(time)
                    || $0.olderCount > 0 || $0.expires.isBloated(forKeys: $0.objects.count)
            }
    }

    mutating func compactExpires(_ database: Int) {
        guard databases[database].expires.isMostlyStale else { return }
        var fresh = ExpiryQueue()
        let objects = databases[database].objects
        objects.forEach { _, key, object in
            if object.expiresAt != 0 { fresh.add(object.expiresAt, objects.hash(of: key)) }
            return true
        }
        databases[database].expires = fresh
    }

    // MARK: Invalidation

    /// See `DependencyTracker.settle`.
    @inline(__always)
    mutating func invalidateDependents(upToVersion newest: UInt64) {
        if dependencies.hasChanges { DependencyTracker.settle(&self, upToVersion: newest) }
    }

    /// Removes a live key unless its version is above `newest`. The caller takes care of its dependents.
    mutating func invalidate(_ database: Int, _ key: some ByteString, upToVersion newest: UInt64) -> Bool {
        let wasWatching = exchange(&dependencies.isWatching, with: false)
        defer { dependencies.isWatching = wasWatching }
        guard let slot = expireIfDue(database, key), databases[database].object(at: slot).version <= newest else {
            return false
        }
        remove(database, key)
        changes?.hasIndirectChanges = true
        count(.invalidation, key)
        notify(.generic, "del", database, key)
        return true
    }

    // MARK: Databases

    mutating func flush(_ database: Int) {
        let wasWatching = exchange(&dependencies.isWatching, with: false)
        defer { dependencies.isWatching = wasWatching }
        changes?.noteEverything()
        let isWaited = !waiters.isEmpty
        for key in databases[database].objects.keys {
            version &+= 1
            removals[Keyspace.removalBucket(database, key)] = version
            if isWaited { signalReady(database, key) }
        }
        keyBytes -= byteCount(of: database)
        databases[database].removeAll()
    }

    mutating func swapDatabases(_ a: Int, _ b: Int) {
        guard a != b else { return }
        // Keys move together with their dependents.
        let wasWatching = exchange(&dependencies.isWatching, with: false)
        defer { dependencies.isWatching = wasWatching }
        databases.swapAt(a, b)
        // For watchers and waiters, all keys of both databases have changed.
        for database in [a, b] {
            for key in databases[database].objects.keys { touch(database, key) }
            let other = database == a ? b : a
            for key in databases[other].objects.keys {
                version &+= 1
                removals[Keyspace.removalBucket(database, key)] = version
                signalReady(database, key)
            }
        }
    }

    package func keyCount(_ database: Int) -> Int { databases[database].objects.count }
    package func expiringCount(_ database: Int) -> Int { databases[database].expires.count }

    // MARK: WATCH

    /// Returns the key's version. If it is the same later, nobody has changed the key.
    package func watchVersion(_ database: Int, _ key: some ByteString) -> UInt64 {
        if let slot = slot(database, key) { return databases[database].objects[slot].version << 1 | 1 }
        return removals[Keyspace.removalBucket(database, key)] << 1
    }

    /// Skips the versions that a lost owner may have given to lost changes. A client that watches one of them sees a
    /// change.
    mutating func skipVersions() { version &+= 1 << 32 }

    private static func removalBucket(_ database: Int, _ key: some ByteString) -> Int {
        let crc = key.borrow { CRC32C.checksum(UnsafeRawBufferPointer($0), seed: UInt32(truncatingIfNeeded: database)) }
        return Int(crc) & (removalBuckets - 1)
    }

    // MARK: Signals

    private mutating func signalNew(_ database: Int, _ key: some ByteString, _ slot: Int32) {
        if categories.hasRules {
            keyBytes += databases[database].categoryIndex.update(key.owned, exists: true, categories)
        }
        notify(.new, "new", database, key)
        touch(database, key, at: slot)
    }

    /// Notes a change of the key that a waiter may be waiting for.
    @inline(__always)
    mutating func signalReady(_ database: Int, _ key: some ByteString) {
        guard changes != nil || dependencies.isWatching || waiters.mayWait(atKeyOfLength: key.count) else { return }
        signalReady(DatabaseKey(database: database, key: key.owned))
    }

    @inline(never)
    private mutating func signalReady(_ key: DatabaseKey) {
        changes?.note(key.key)
        if dependencies.isWatching { dependencies.note(key, categories.graph) }
        if !waiters.isEmpty { waiters.noteChange(key) }
    }

    @inline(__always)
    mutating func notify(
        _ kind: KeyNotification.Kind,
        _ event: @autoclosure () -> String,
        _ database: Int,
        _ key: some ByteString
    ) {
        if kind.isDisjoint(with: [.new, .miss, .expired, .evicted]) { statistics.changes &+= 1 }
        if configuration.notifies(kind) { announce(kind, event(), database, key.owned) }
    }

    @inline(never)
    private mutating func announce(_ kind: KeyNotification.Kind, _ event: String, _ database: Int, _ key: [UInt8]) {
        var notification = KeyNotification(
            kind: kind,
            event: event,
            database: database,
            key: key,
            channels: configuration.notifications.intersection([.keyspace, .keyevent])
        )
        // Only the owner sees the misses of reads, so they must stay out of the replicated state.
        if messages.channels.hasEvents, !isReading { notification.channels = messages.add(notification) }
        if !notification.channels.isEmpty { notifications.append(notification) }
    }
}
