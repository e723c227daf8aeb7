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
    /// The arguments of the last command, whose memory is reused for the next one.
    private var arguments: [[UInt8]] = []
    /// The same for the commands of the last small transaction.
    private var queued: [(database: Int, arguments: [[UInt8]])] = []
    /// The memory in which replies are written.
    private var replyMemory: [UInt8] = []
    /// What the entry that is being applied, or the current read, has left for replies.
    private var allowance = ReplyAllowance.unlimited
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
                let count = try reader.readCount(limit: reader.remaining, "key batch")
                try applyBatch(relay, sequence, seen, try reader.readRaw(count: count), &effects)
            case .begin:
                let first = try reader.read(UInt64.self)
                if seed == 0 {
                    seed = first
                    let time = keyspace.now
                    let share = keyspace.share
                    keyspace = Keyspace(seed: first, level: keyspace.level, commands: keyspace.commands)
                    keyspace.now = time
                    keyspace.share = share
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
            collect(&effects)
        }
    }

    /// Prefetches the memory that the next batches will look up. Returns the position where it stopped.
    private func prefetch(from place: ByteReader, _ probes: inout KeyProbes) -> Int {
        guard isWorthProbing else { return .max }
        var reader = place
        do throws(DecodeError) {
            while !reader.isAtEnd, !probes.isFull, try reader.readByte() == KeyEntryWriter.Tag.batch.rawValue {
                _ = try KeyPartition.readBatchHead(&reader)
                note(try reader.readRaw(count: try reader.readCount(limit: .max, "key batch")), in: &probes)
            }
        } catch {}
        prefetch(&probes)
        return reader.position
    }

    static func readBatchHead(
        _ reader: inout ByteReader
    ) throws(DecodeError) -> (RelayID, sequence: UInt64, seen: UInt64) {
        (RelayID(rawValue: try reader.read(UInt64.self)), try reader.readVarint(), try reader.readVarint())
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
        if keyspace.publications.isEmpty { return }
        for publication in keyspace.publications { effects.append(.published(publication)) }
        keyspace.publications.removeAll()
    }

    private mutating func applyBatch(
        _ relay: RelayID,
        _ sequence: UInt64,
        _ seen: UInt64,
        _ batch: UnsafeRawBufferPointer,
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
        let lastInvalidation = keyspace.dependencies.pending.lastNumber
        let outcome = try perform(batch, relay)
        allowance.charge(outcome.byteCount)
        var kept = outcome
        if case .replied(let bytes) = outcome, bytes.count > KeyOutcome.keptMax { kept = .unknown }
        if case .waits(let bytes) = outcome, bytes.count > KeyOutcome.keptMax { kept = .unknown }
        relays.record(relay, sequence, kept, acknowledgedBelow: seen, now: now)
        effects.append(.decided(relay: relay, sequence: sequence, outcome))
        if !keyspace.scriptFlushes.isEmpty {
            effects.append(.flushed(keyspace.scriptFlushes))
            keyspace.scriptFlushes = []
        }
        let number = keyspace.dependencies.pending.lastNumber
        if number != lastInvalidation { effects.append(.invalidating(relay: relay, sequence: sequence, upTo: number)) }
    }

    private mutating func perform(
        _ bytes: UnsafeRawBufferPointer,
        _ relay: RelayID
    ) throws(DecodeError) -> KeyOutcome {
        if bytes.first == KeyBatch.Kind.commands.rawValue { return try run(bytes, relay) }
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

    // MARK: Commands

    /// Runs the items of a `.commands` batch one by one, while it decodes them. Without a relay, no command can wait.
    private mutating func run(
        _ bytes: UnsafeRawBufferPointer,
        _ relay: RelayID?
    ) throws(DecodeError) -> KeyOutcome {
        var reader = ByteReader(bytes)
        _ = try reader.readByte()
        let (isRESP3, isResumable, ticket) = try KeyBatch.readHead(&reader)
        var reply = RESPWriter(version: isRESP3 ? 3 : 2)
        swap(&reply.bytes, &replyMemory)
        var call = Call([])
        swap(&call.arguments, &arguments)
        defer {
            if !keyspace.notes.isEmpty { keyspace.notes = [] }
            keyspace.engine?.channelLimits = []
            if call.count <= 256 { swap(&call.arguments, &arguments) }
            if reply.bytes.capacity <= KeyPartition.replyMemoryMax {
                reply.bytes.removeAll(keepingCapacity: true)
                swap(&reply.bytes, &replyMemory)
            }
        }
        let mayEnd = isResumable || allowance.isTrial
        var isWhole = true
        while !reader.isAtEnd, isWhole {
            let mark = reply.count
            let isCommand = try KeyBatch.readTag(&reader) == .command
            if isCommand {
                call.database = try KeyBatch.readDatabase(&reader)
                try KeyBatch.readArguments(&reader, into: &call.arguments)
            }
            reply.limit = allowance.end(ofItemAt: mark)
            var mayUndo = allowance.isTrial
            if allowance.isSpent(at: mark) {
                let kind = replyKind(of: isCommand ? call : nil)
                isWhole = !mayEnd || mark < ReplyAllowance.shortBytes && kind != .copyingWrite && kind != .dump
                guard isWhole else { break }
                if kind == .read || kind == .dump { (reply.limit, mayUndo) = (ReplyAllowance.shortBytes, mayEnd) }
            }
            keyspace.hasRefusedReply = false
            if !isCommand {
                try runTransaction(&reader, isSmall: bytes.count <= KeyPartition.replyMemoryMax, &reply)
            } else if keyspace.admits(call.arguments) {
                if ticket != 0, let relay, reader.isAtEnd {
                    call.waiter = WaiterID(relay: relay.rawValue, session: ticket)
                }
                let outcome = keyspace.execute(call, &reply)
                keyspace.serveWaiters()
                if outcome == .blocked { return .waits(KeyPartition.kept(reply.bytes)) }
            } else {
                reply.error(Keyspace.outOfMemory)
            }
            guard keyspace.hasRefusedReply else { continue }
            allowance.exhaust()
            if mayUndo {
                reply.rollBack(to: mark)
                isWhole = false
            }
        }
        if !isWhole, !isResumable || reply.count == 0 { return .replied([]) }
        ScriptNote.append(keyspace.notes, to: &reply.bytes)
        return .replied(KeyPartition.kept(reply.bytes))
    }

    /// - Parameter call: nil for a transaction.
    private func replyKind(of call: Call?) -> ReplyKind {
        guard let call else { return keyspace.isReading ? .read : .copyingWrite }
        return keyspace.commands.find(call[0]).map { keyspace.commands.rows[$0].replyKind } ?? .write
    }

    /// - Parameter isSmall: the memory of its commands is worth keeping for the next transaction.
    private mutating func runTransaction(
        _ reader: inout ByteReader,
        isSmall: Bool,
        _ reply: inout RESPWriter
    ) throws(DecodeError) {
        var sent = exchange(&queued, with: [])
        let watches = try KeyBatch.readTransaction(&reader, into: &sent)
        defer { if isSmall { queued = sent } }
        guard let commands = keyspace.assembled(sent) else {
            return reply.error("EXECABORT Transaction discarded because a part of a command was lost")
        }
        guard commands.allSatisfy({ keyspace.admits($0.arguments) }) else {
            return reply.error("EXECABORT Transaction discarded because of: \(Keyspace.outOfMemory)")
        }
        if keyspace.messages.isFull,
            commands.contains(where: { $0.arguments[0].elementsEqual(KeyPublication.command.utf8) })
        {
            return reply.error("EXECABORT Transaction discarded because of: \(ForwardingQueue.refusal)")
        }
        guard watches.allSatisfy({ keyspace.watchVersion($0.database, $0.key) == $0.version }) else {
            return reply.nullArray()
        }
        reply.array(commands.count)
        for (database, arguments) in commands {
            keyspace.execute(Call(arguments, database: database), &reply)
            // Otherwise each of the remaining commands could build as long a reply in vain.
            if keyspace.hasRefusedReply { reply.limit = 0 }
        }
        keyspace.serveWaiters()
    }

    private static let replyMemoryMax = 64 << 10
    private static let (ok, zero, one) = (Array("+OK\r\n".utf8), Array(":0\r\n".utf8), Array(":1\r\n".utf8))

    /// Returns a reply without unused memory. The most frequent replies share their memory, as in Redis.
    private static func kept(_ bytes: [UInt8]) -> [UInt8] {
        // A reply that was rolled back may have left much more memory than the others need.
        if bytes.capacity > replyMemoryMax, bytes.count > bytes.capacity / 4 { return bytes }
        switch bytes.count {
        case 4 where bytes == one: return one
        case 4 where bytes == zero: return zero
        case 5 where bytes == ok: return ok
        default: return bytes.withUnsafeBytes { [UInt8]($0) }
        }
    }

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
        self.allowance = allowance
        keyspace.limits = EntryLimits(replyBytes: allowance.limit, keyBytes: .max)
        let logTime = keyspace.now
        keyspace.now = max(logTime, Int64(clamping: now))
        keyspace.isReading = true
        defer {
            keyspace.now = logTime
            keyspace.isReading = false
            (keyspace.limits, self.allowance) = (.none, .unlimited)
        }
        if bytes.first == KeyBatch.Kind.commands.rawValue { return try run(bytes, nil) }
        let batch = try KeyBatch(decoding: bytes)
        switch batch.kind {
        case .commands: return .unknown
        case .versions: return .replied(versions(batch.keys))
        case .poll: return .replied(poll(batch.tickets, relay))
        case .done, .cancel, .unblock, .hello, .replicas, .handOver, .part, .position, .subscribers: return .unknown
        }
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
