import Primitives
import RESP

/// The replicated state machine of one key partition: a keyspace, and what the partition remembers about the relays
/// that use it.
///
/// Everything that changes the state is in the log, including the owner's time and random seed. Therefore replicas that
/// have applied the same entries are identical, and a batch that is sent again after a failover gets the same answer as
/// the first time.
package struct KeyPartition: Sendable {
    /// The number of keys that one log command may expire. If more are due at once, several commands share the work.
    static let expireLimit = 1000
    /// The bytes of replies over `KeyOutcome.keptMax` that replicas keep for one relay, since feature level 7.
    static let longRepliesMax: Int = 4 << 20

    package let partition: PartitionID
    package internal(set) var applied: LogIndex = 0
    /// The time of the log. It never goes back, whatever the owners' clocks do.
    package internal(set) var now: Timestamp = 0
    /// 0 until the first owner has begun.
    package internal(set) var seed: UInt64 = 0
    package internal(set) var keyspace: Keyspace
    package internal(set) var copy = CopyState()
    var relays = RelayStreams<KeyOutcome>()
    /// Replies to waits. They are kept until the relays confirm that they have them.
    var served: [WaiterID: [UInt8]] = [:]
    /// The node and the shard that each relay serves.
    var homes: [Home] = []
    /// The memory in which replies are written.
    var replyMemory = OutputBuffer()
    /// Lent by a follower while it applies an entry.
    var shortcuts = ShortcutReader()
    /// What the entry that is being applied, or the current read, has left for replies.
    var allowance = ReplyAllowance.unlimited
    /// True if there are more keys past their deadlines, so that the next command is due immediately.
    package internal(set) var hasMoreDue = false
    /// The memory limit of cluster.toml when an owner last put it into the log. CONFIG SET may have changed the limit
    /// since.
    package internal(set) var memoryLimit = MemoryLimit()

    struct Home: Equatable, Sendable {
        var relay: RelayID
        var node: UInt64
        var shard: UInt32
    }

    package init(partition: PartitionID, share: KeyShare = KeyShare(), commands: KeyCommands = .all) {
        self.partition = partition
        keyspace = Keyspace(seed: 0, commands: commands)
        keyspace.share = share
    }

    /// An effect of an applied entry, which the owner reports.
    package enum Effect: Sendable {
        /// The outcome of a batch is known.
        case decided(relay: RelayID, sequence: UInt64, KeyOutcome)
        /// A wait ended.
        case served(RelayID, ticket: UInt64, reply: [UInt8])
        case notified(KeyNotification)
        /// A script or a transaction has published a message.
        case published(KeyPublication)
        /// Comes right after the outcome of the batch whose scripts have done this.
        case flushed([ScriptFlush])
        /// Comes after the outcome of a batch that has added pending invalidations, up to this number.
        case invalidating(relay: RelayID, sequence: UInt64, upTo: UInt64)
    }

    /// The status of a ticket in the answer to `.poll`.
    package enum PollReply: UInt8, Sendable {
        /// The reply follows.
        case served = 0
        case waits = 1
        /// No connection is waiting with this ticket. The wait was dropped together with its relay.
        case unknown = 2
    }

    // MARK: Apply

    /// Applies one committed entry of kind `.command`. Throws if this build cannot read the entry. The replica must
    /// then stop, because skipping the entry would make the replicas differ.
    package mutating func apply(
        index: LogIndex,
        data: [UInt8],
        into effects: inout [Effect]
    ) throws(DecodeError) {
        invariant(index > applied, "entries are applied once, in order", "\(index) after \(applied)")
        applied = index
        _ = takeGarbage()
        guard !data.isEmpty, try admit(index: index, data: data) else { return }
        let outcome = data.withUnsafeBytes { raw -> Result<Void, DecodeError> in
            do throws(DecodeError) {
                try applyCommands(raw, &effects)
                return .success(())
            } catch {
                return .failure(error)
            }
        }
        try outcome.get()
    }

    /// Passes an entry to `copy`. Returns true if it contains commands that must be applied.
    private mutating func admit(index: LogIndex, data: [UInt8]) throws(DecodeError) -> Bool {
        switch try copy.step(index: index, data: data) {
        case .apply: return true
        // Keys never refer to old entries.
        case .ignore: copy.trim(below: index)
        case .install(let snapshot):
            let share = keyspace.share
            let commands = keyspace.commands
            var state = try KeyPartition(partition: partition, snapshot: snapshot, share: share, commands: commands)
            state.copy = copy
            state.applied = applied
            self = state
        case .changePrimary(let seed):
            // Blocked commands of the former primary's clients must not pop any more elements.
            for home in homes { forget(home.relay) }
            if seed != 0 { keyspace.skipVersions() }
        }
        return false
    }

    /// Returns the large values that the last entry has removed, if there are any.
    package mutating func takeGarbage() -> [Value]? {
        guard keyspace.garbage.bytes > 0 else { return nil }
        defer { keyspace.garbage = ([], 0) }
        return keyspace.garbage.values
    }

    /// True if there are streams of relays that may have to be forgotten, so that housekeeping is needed.
    package var remembersRelays: Bool { relays.isRemembering }

    package var hasDependencies: Bool { keyspace.dependencies.isWatching }
    package var announcesMisses: Bool { keyspace.configuration.notifies(.miss) }
    package var pendingInvalidations: PendingInvalidations { keyspace.dependencies.pending }

    /// Notes that the log is applied up to `index`. The entries before it that `apply` did not get have no commands
    /// (no-ops, membership changes).
    package mutating func skip(to index: LogIndex) { applied = max(applied, index) }

    private mutating func applyCommands(
        _ raw: UnsafeRawBufferPointer,
        _ effects: inout [Effect]
    ) throws(DecodeError) {
        var reader = ByteReader(raw)
        let version = try reader.readByte()
        guard version == KeyEntryWriter.version else {
            throw .unknown(field: "key entry version", value: UInt64(version))
        }
        now = max(now, try reader.readVarint())
        keyspace.now = Int64(clamping: now)
        keyspace.random = Xoshiro256(seed: try reader.read(UInt64.self))
        keyspace.dependencies.beginEntry()
        defer { (keyspace.limits, allowance) = (.none, .unlimited) }
        var probes = KeyProbes()
        var probedTo = 0
        while !reader.isAtEnd {
            if reader.position >= probedTo { probedTo = prefetch(from: reader, &probes) }
            let tag = try reader.readByte()
            switch KeyEntryWriter.Tag(rawValue: tag) {
            case .batch:
                let (relay, sequence, seen) = try KeyPartition.readBatchHead(&reader)
                let batch = try reader.readBytesInPlace()
                try applyBatch(relay, sequence, seen, batch, at: BatchPlace(applied, reader.position), &effects)
            case .begin:
                let first = try reader.read(UInt64.self)
                if seed == 0 {
                    seed = first
                    let time = keyspace.now
                    let (share, recorder) = (keyspace.share, keyspace.recorder)
                    keyspace = Keyspace(seed: first, level: keyspace.level, commands: keyspace.commands)
                    keyspace.now = time
                    (keyspace.share, keyspace.recorder) = (share, recorder)
                }
            case .expire:
                hasMoreDue = keyspace.expireDue(limit: KeyPartition.expireLimit)
                keyspace.timeOutWaiters()
                keyspace.evictIfNeeded(limit: KeyPartition.expireLimit)
            case .forget:
                for _ in 0..<(try reader.readCount(limit: 1 << 20, "relays")) {
                    forget(RelayID(rawValue: try reader.read(UInt64.self)))
                }
            case .suspension:
                let relay = try reader.read(UInt64.self)
                keyspace.waiters.setSuspended(try reader.readByte() != 0, relay: relay)
            case .uses:
                for _ in 0..<(try reader.readCount(limit: 1 << 20, "keys")) {
                    let database = try reader.readCount(limit: Keyspace.databaseCount - 1, "database")
                    keyspace.use(database, try reader.readBytes(limit: Int(Int32.max), "key"))
                }
            case .limits:
                keyspace.limits = try EntryLimits(from: &reader)
                allowance = ReplyAllowance(limit: keyspace.limits.replyBytes, room: keyspace.limits.replyBytes)
                continue
            case .housekeeping: relays.expire(now: now)
            case .takeOver: keyspace.skipVersions()
            case .memoryLimit:
                memoryLimit = try MemoryLimit(from: &reader)
                keyspace.configuration.maxMemory = memoryLimit.bytes
                keyspace.configuration.maxMemoryPolicy = memoryLimit.policy
            case .scriptInstructions: keyspace.scriptInstructions = try Keyspace.readScriptInstructions(&reader)
            case .categories: keyspace.setCategories(try KeyCategories(from: &reader))
            case .invalidated:
                let number = try reader.readVarint()
                let confirming = try reader.readCount(limit: Int(HashSlot.count), "key partition")
                keyspace.dependencies.pending.confirm(upTo: number, by: confirming)
            case .stream:
                let id = try reader.read(UInt64.self)
                keyspace.messages.begin(stream: id, try StoredChannels(from: &reader))
            case .forwarded: keyspace.messages.confirm(try KeyEntryWriter.readForwarded(&reader))
            case .level: keyspace.raise(to: try Keyspace.readLevel(&reader, keyspace.commands))
            case nil: throw .unknown(field: "key entry command", value: UInt64(tag))
            }
            // Keys also expire and are evicted outside of commands.
            repeat {
                keyspace.invalidateDependents(upToVersion: .max)
                keyspace.serveWaiters()
            } while keyspace.dependencies.hasChanges
            if !keyspace.served.isEmpty || !keyspace.notifications.isEmpty || !keyspace.publications.isEmpty {
                collect(&effects)
            }
        }
    }

    /// Prefetches the memory that the next batches will look up. Returns the position where it stopped.
    private func prefetch(from place: ByteReader, _ probes: inout KeyProbes) -> Int {
        guard isWorthProbing else { return .max }
        var reader = place
        do throws(DecodeError) {
            while !reader.isAtEnd, !probes.isFull, try reader.readByte() == KeyEntryWriter.Tag.batch.rawValue {
                _ = try KeyPartition.readBatchHead(&reader)
                note(try reader.readBytesInPlace(), in: &probes)
            }
        } catch {}
        prefetch(&probes)
        return reader.position
    }

    @inline(__always)
    static func readBatchHead(
        _ reader: inout ByteReader
    ) throws(DecodeError) -> (RelayID, sequence: UInt64, seen: UInt64) {
        (RelayID(rawValue: try reader.read(UInt64.self)), try reader.readVarintInline(), try reader.readVarintInline())
    }

    /// Moves the side effects of commands from the keyspace to `effects`.
    private mutating func collect(_ effects: inout [Effect]) {
        for row in keyspace.served {
            served[row.waiter] = row.reply
            effects.append(
                .served(RelayID(rawValue: row.waiter.relay), ticket: row.waiter.session, reply: row.reply)
            )
        }
        keyspace.served.removeAll(keepingCapacity: true)
        for notification in keyspace.notifications { effects.append(.notified(notification)) }
        keyspace.notifications.removeAll(keepingCapacity: true)
        for publication in keyspace.publications { effects.append(.published(publication)) }
        keyspace.publications.removeAll()
    }

    private mutating func applyBatch(
        _ relay: RelayID,
        _ sequence: UInt64,
        _ seen: UInt64,
        _ batch: UnsafeRawBufferPointer,
        at place: BatchPlace,
        _ effects: inout [Effect]
    ) throws(DecodeError) {
        switch relays.verdict(relay, sequence) {
        case .fresh: break
        case .repeated(let first):
            if let first { effects.append(.decided(relay: relay, sequence: sequence, first)) }
            return
        case .outOfOrder:
            // Batches are missing: the former owner answered them before a quorum had them, and died. The relay has
            // seen the answers, so the stream continues after them.
            guard relays.skip(relay, to: seen), sequence == seen else { return }
        }
        if let shortcut = try shortcuts.take(at: place) {
            try keyspace.follow(shortcut.steps, of: batch, &replyMemory)
            // Without replies, the relay confirms the outcome before the state is next seen. See `ShortcutRecorder`.
            let outcome = shortcut.replies.map { KeyOutcome.replied(KeyPartition.copy(ofReplies: $0)) } ?? .unknown
            return relays.record(relay, sequence, outcome, acknowledgedBelow: seen, now: now)
        }
        let lastInvalidation = keyspace.dependencies.pending.lastNumber
        keyspace.beginRecording()
        let outcome = try perform(batch, relay)
        keyspace.recorder.endBatch(at: place, relay, sequence, outcome)
        let bytes = outcome.byteCount
        allowance.charge(bytes)
        relays.record(
            relay,
            sequence,
            bytes <= KeyOutcome.keptMax || mayKeep(bytes, for: relay, seen..<max(seen, sequence)) ? outcome : .unknown,
            acknowledgedBelow: seen,
            now: now
        )
        effects.append(.decided(relay: relay, sequence: sequence, outcome))
        if !keyspace.scriptFlushes.isEmpty {
            effects.append(.flushed(keyspace.scriptFlushes))
            keyspace.scriptFlushes = []
        }
        let number = keyspace.dependencies.pending.lastNumber
        if number != lastInvalidation { effects.append(.invalidating(relay: relay, sequence: sequence, upTo: number)) }
    }

    /// Whether long replies can be kept for a failover, beside those to the relay's `unconfirmed` batches. Without
    /// them, its client is disconnected, and loses what it has popped.
    private mutating func mayKeep(_ bytes: Int, for relay: RelayID, _ unconfirmed: Range<UInt64>) -> Bool {
        guard keyspace.level >= FeatureLevel.keyShortcuts else { return false }
        var sum: Int = bytes
        for sequence in unconfirmed.reversed() {
            guard sum <= KeyPartition.longRepliesMax, case .repeated(let outcome?) = relays.verdict(relay, sequence)
            else { break }
            if outcome.byteCount > KeyOutcome.keptMax { sum += outcome.byteCount }
        }
        return sum <= KeyPartition.longRepliesMax
    }

    private mutating func perform(
        _ bytes: UnsafeRawBufferPointer,
        _ relay: RelayID
    ) throws(DecodeError) -> KeyOutcome {
        if bytes.first == KeyBatch.Kind.commands.rawValue { return try run(bytes, relay) }
        keyspace.recorder.abandon()
        let batch = try KeyBatch(decoding: bytes)
        switch batch.kind {
        case .commands, .replicas, .handOver, .part, .position: return .unknown
        case .versions: return .replied(versions(batch.keys))
        case .done:
            for ticket in batch.tickets { served[WaiterID(relay: relay.rawValue, session: ticket)] = nil }
            return .replied([])
        case .poll: return .replied(poll(batch.tickets, relay))
        case .cancel:
            for ticket in batch.tickets {
                let id = WaiterID(relay: relay.rawValue, session: ticket)
                keyspace.forget(id)
                served[id] = nil
            }
            return .replied([])
        case .unblock:
            var writer = RESPWriter()
            var count = 0
            let error = batch.error.isEmpty ? nil : String(decoding: batch.error, as: UTF8.self)
            for ticket in batch.tickets {
                let id = WaiterID(relay: relay.rawValue, session: ticket)
                if keyspace.unblock(id, error: error) { count += 1 }
            }
            writer.integer(count)
            return .replied(writer.bytes)
        case .subscribers:
            keyspace.subscribers.apply(batch.subscribers, of: relay.rawValue)
            return .replied([])
        case .hello:
            let home = Home(relay: relay, node: batch.node, shard: batch.shard)
            let former = homes.filter { $0.node == home.node && $0.shard == home.shard && $0.relay != relay }
            for row in former { forget(row.relay) }
            homes.removeAll { $0.node == home.node && $0.shard == home.shard }
            homes.append(home)
            return .replied([])
        }
    }

    /// Writes for each ticket its status u8 and, if it is served, the length-prefixed reply. When the replies exceed a
    /// megabyte, the others wait for the next poll.
    private func poll(_ tickets: [UInt64], _ relay: RelayID) -> [UInt8] {
        var writer = ByteWriter(capacity: tickets.count * 2)
        for ticket in tickets {
            let id = WaiterID(relay: relay.rawValue, session: ticket)
            if let bytes = served[id], writer.count < 1 << 20 {
                writer.write(PollReply.served.rawValue)
                writer.writeBytes(bytes)
            } else {
                let isThere = served[id] != nil || keyspace.isWaiting(id)
                writer.write(isThere ? PollReply.waits.rawValue : PollReply.unknown.rawValue)
            }
        }
        return writer.bytes
    }

    private mutating func forget(_ relay: RelayID) {
        keyspace.forget(relay: relay.rawValue)
        for id in served.keys.filter({ $0.relay == relay.rawValue }) { served[id] = nil }
        homes.removeAll { $0.relay == relay }
    }

    /// The relays that have subscribers, blocked commands or replies to them here, and those of former members, each
    /// with its node. A relay has none if it was forgotten, and has blocked a command before its next `hello`.
    package func relaysWithClients(isMember: (UInt64) -> Bool) -> [(relay: RelayID, node: UInt64?)] {
        var relays = Set(homes.filter { !isMember($0.node) }.map(\.relay.rawValue))
        for id in keyspace.waiters.waiters.keys { relays.insert(id.relay) }
        for id in served.keys { relays.insert(id.relay) }
        relays.formUnion(keyspace.subscribers.relays)
        return relays.sorted().map { (RelayID(rawValue: $0), node(of: RelayID(rawValue: $0))) }
    }

    /// The relays that have blocked commands which are suspended, or which are not.
    package func waitingRelays(suspended: Bool) -> [RelayID] {
        let relays = Set(keyspace.waiters.waiters.lazy.filter { $0.value.isSuspended == suspended }.map(\.key.relay))
        return relays.sorted().map(RelayID.init(rawValue:))
    }

    /// The node of a relay.
    package func node(of relay: RelayID) -> UInt64? { homes.first { $0.relay == relay }?.node }

    private func versions(_ keys: [(database: Int, key: [UInt8])]) -> [UInt8] {
        var writer = ByteWriter(capacity: keys.count * 8)
        for (database, key) in keys { writer.write(keyspace.watchVersion(database, key)) }
        return writer.bytes
    }

    // MARK: Reading

    /// Answers a read-only batch at the owner's time, without the log. Side effects, such as the counts of hits and
    /// misses, only exist at the owner.
    package mutating func read(
        _ bytes: UnsafeRawBufferPointer,
        from relay: RelayID,
        now: Timestamp,
        allowance: ReplyAllowance = .unlimited
    ) throws(DecodeError) -> KeyOutcome {
        let logTime = beginReading(at: now, allowance)
        defer { endReading(logTime) }
        if bytes.first == KeyBatch.Kind.commands.rawValue { return try run(bytes, nil) }
        let batch = try KeyBatch(decoding: bytes)
        switch batch.kind {
        case .commands: return .unknown
        case .versions: return .replied(versions(batch.keys))
        case .poll: return .replied(poll(batch.tickets, relay))
        case .done, .cancel, .unblock, .hello, .replicas, .handOver, .part, .position, .subscribers: return .unknown
        }
    }

    /// The same for a batch of commands, whose replies go into an empty buffer.
    package mutating func read(
        commands bytes: UnsafeRawBufferPointer,
        now: Timestamp,
        allowance: ReplyAllowance,
        into replies: inout OutputBuffer
    ) throws(DecodeError) {
        let logTime = beginReading(at: now, allowance)
        defer { endReading(logTime) }
        _ = try run(bytes, nil, into: &replies)
    }

    /// Returns the time of the log.
    @inline(__always)
    private mutating func beginReading(at time: Timestamp, _ allowance: ReplyAllowance) -> Int64 {
        self.allowance = allowance
        keyspace.limits = EntryLimits(replyBytes: allowance.limit, keyBytes: .max)
        keyspace.isReading = true
        let logTime = keyspace.now
        keyspace.now = max(logTime, Int64(clamping: time))
        return logTime
    }

    @inline(__always)
    private mutating func endReading(_ logTime: Int64) {
        (keyspace.now, keyspace.isReading, keyspace.limits, allowance) = (logTime, false, .none, .unlimited)
    }

    /// Returns the keys that reads have used since the last call, for the next entry of the log.
    package mutating func takeUses() -> [(database: Int, key: [UInt8])] { keyspace.uses.take() }

    /// Returns true if a command is due in the log because keys are past their deadlines, keys must be evicted, or
    /// waits have timed out.
    package func isDue(_ time: Timestamp) -> Bool {
        let time = Int64(clamping: time)
        if hasMoreDue || keyspace.canEvict || keyspace.hasDue(time) { return true }
        return keyspace.nextTimeout.map { $0 <= time } ?? false
    }
}
