import Hubs
import Primitives
import Raft
import Rooms

/// Maintains a partition's *folded* messages: those of editable rooms, with their changes applied. It has two jobs:
///
/// - *Evicting* keeps the messages within their memory limit. It *spills* the least recently changed ones: their bodies
///   go into the log in a *spill record*, and replicas remember only the location.
/// - *Replaying* builds the folded messages that a room lacks, such as those from before it became editable. It reads
///   the room's history and applies the changes. The results also reach the replicas in spill records.
final class FoldKeeper {
    private enum Replaying {
        case idle
        /// A page of the history is being read.
        case reading
        /// The replay continues once the spill records that it has written are applied.
        case paused(FoldReplay)
    }

    /// A round of evictions stops once it has freed this much memory.
    private static let evictionBytes = 4 << 20
    /// A spill record with at least this many bytes of bodies closes its log entry.
    private static let entryClosingBytes = 8 << 10
    /// The bytes that a spill record usually takes in an entry, in addition to its bodies.
    private static let recordOverhead = 2 << 10
    /// A replay reads the room's history in pages, which are limited to this many messages and bytes.
    private static let pageMessages = 1024
    private static let pageBytes = 512 << 10
    /// The wait after a round without progress.
    private static let retryDelay = Interval.milliseconds(200)

    /// The commands that write bodies of folded messages to the log, and are not applied yet. Erasure has to know of
    /// them, because such a command can put an erased body back into the log.
    var writes = FoldWrites()
    /// Safe as `unowned`: the `RoomOwner` holds this object, and pending reads and jobs retain the `Replica`, which
    /// holds the `RoomOwner`.
    private unowned(unsafe) let owner: RoomOwner
    private let context: ShardContext
    private let evicting = PacedTask(.timers)
    /// True once this owner has written the command that raises the partition to the format that allows spilling.
    private var hasRequestedSpillFormat = false
    private var nextSpill = Instant.zero
    private var replaying = Replaying.idle
    private var nextReplay = Instant.zero
    /// The room to replay next, because a client is waiting for it. Only the latest such room is remembered.
    private var urgent: RoomName?

    init(_ owner: RoomOwner) {
        self.owner = owner
        context = owner.context
    }

    /// True if the partition has editable rooms, but its format does not allow spilling yet.
    var awaitsFormat: Bool { owner.withState { $0.mayHaveChanges && !$0.canSpill } }

    private var excess: Int { owner.withState { $0.residentFoldedBytes } - context.settings.foldedBytesPerPartition }

    var hasWork: Bool {
        guard owner.withState({ $0.canSpill }) else { return awaitsFormat }
        return context.disk != .full && (excess > 0 || owner.withState { $0.incompletelyFoldedRoom } != nil)
    }

    var isWriting: Bool { !writes.isEmpty }
    var isSpilling: Bool { writes.isSpilling }

    /// True if `advance` has nothing to do.
    private var isIdle: Bool {
        guard case .idle = replaying, case nil = urgent, writes.isEmpty else { return false }
        return owner.withState { [limit = context.settings.foldedBytesPerPartition] in
            $0.canSpill ? $0.residentFoldedBytes <= limit && !$0.hasIncompleteFolds : !$0.mayHaveChanges
        }
    }

    /// Makes this room the next one to be replayed. A replay that is under way finishes first.
    func replayNext(_ room: RoomName) { urgent = room.compacted() }

    /// The owner no longer accepts writes.
    func stop() {
        writes = FoldWrites()
        hasRequestedSpillFormat = false
        replaying = .idle
    }

    /// Call it at every tick, and when entries were applied.
    func advance() {
        guard owner.acceptsWrites, !isIdle else { return }
        writes.noteApplied(owner.withState { $0.applied })
        if awaitsFormat, !exchange(&hasRequestedSpillFormat, with: true) {
            owner.gather { $0.adopt(format: PartitionFormat.spill) }
        }
        guard owner.withState({ $0.canSpill }), context.disk != .full else { return }
        if excess > 0, !writes.isSpilling, context.now >= nextSpill {
            evicting.request(for: owner) { [self] _ in evict() }
        }
        if !writes.isReplaying, context.now >= nextReplay { replay() }
    }

    /// Adds commands with bodies of folded messages to the owner's next log entry, and tracks them in `writes`.
    func write(_ subject: FoldWrites.Subject, bytes: Int, _ add: (inout RoomEntryWriter) -> Void) {
        owner.gather(capacity: bytes, add)
        writes.add(subject, erasures: owner.withState { $0.erasures.count }, entries: owner.unproposedEntries)
    }

    /// Adds a spill record to the owner's next log entry. A large record closes that entry to keep it short, because
    /// reading one spilled message means reading its whole entry.
    ///
    /// - Parameter subject: nil for a record that a sweep moves out of the oldest part of the log (`LogSweep`). Such a
    ///   record needs no tracking, because a rewrite of the log for erasures never begins during a sweep.
    func write(_ record: SpillRecord, as subject: FoldWrites.Subject?) {
        // Size the entry's buffer in advance. A buffer that grew by doubling could be half empty, and the log keeps it
        // in memory until the entry is flushed.
        let bytes = record.bodyBytes + FoldKeeper.recordOverhead
        if let subject {
            write(subject, bytes: bytes) { $0.spill(record) }
        } else {
            owner.gather(capacity: bytes) { $0.spill(record) }
        }
        if record.bodyBytes >= FoldKeeper.entryClosingBytes, let entry = owner.takeOpenEntry() { owner.enqueue(entry) }
    }

    // MARK: Evicting

    /// Runs one round of evictions, and returns its cost in the units of the shard's `WorkBudget`.
    private func evict() -> Int {
        guard excess > 0, !writes.isSpilling else { return 0 }
        // Freeing more than the excess makes the records larger, and the rounds fewer.
        let bytes = min(excess + context.settings.foldedBytesPerPartition / 4, FoldKeeper.evictionBytes)
        let records = owner.withState { [time = owner.time] in $0.evictions(bytes: bytes, at: time) }
        if records.isEmpty { nextSpill = context.now + FoldKeeper.retryDelay }
        for record in records { write(record, as: .spill(record.room, lastVersion: record.lastVersion)) }
        return records.reduce(1) { $0 + 1 + WorkBudget.units(bytes: $1.bodyBytes) / 4 }
    }

    // MARK: Replaying

    private func replay() {
        var current: FoldReplay?
        switch exchange(&replaying, with: .idle) {
        case .reading: return replaying = .reading
        case .paused(let replay): if owner.withState({ replay.isCurrent(in: &$0) }) { current = replay }
        case .idle: break
        }
        if current == nil, let room = urgent.take() { current = owner.withState { FoldReplay(room, in: &$0) } }
        if current == nil, let room = owner.withState({ $0.incompletelyFoldedRoom }) {
            current = owner.withState { FoldReplay(room, in: &$0) }
        }
        guard var replay = current.take() else { return }
        replaying = .reading
        let room = replay.room
        let from = replay.next
        read(room, from: from) { [self] page in
            replaying = .idle
            // An erasure may have been applied during the read.
            guard let page, owner.withState({ replay.isCurrent(in: &$0) }) else {
                return nextReplay = context.now + FoldKeeper.retryDelay
            }
            for record in owner.withState({ replay.consume(page, in: &$0) }) { write(record, as: .replay) }
            replaying = .paused(replay)
            if !writes.isReplaying { self.replay() }
        }
    }

    /// Reads a page of the room's history, and calls `then` with the page, or with nil if the log could not be read.
    /// The call may come in a later turn. It is skipped if the owner has stopped writing in the meantime.
    private func read(_ room: RoomName, from: UInt64, then: @escaping ([Publication]?) -> Void) {
        let writePeriod = owner.writePeriod
        var isWanted: Bool { owner.acceptsWrites && owner.writePeriod == writePeriod }
        func finish(_ page: [Publication]?) {
            context.hub.budget.enqueue(.replies) { [replica = owner.replica] _ in
                if !replica.isRemoved, isWanted { then(page) }
                return WorkBudget.units(replying: page ?? [])
            }
        }
        func proceed(_ begun: LogScan) {
            guard !begun.isComplete else { return finish(begun.publications) }
            let wanted = begun.wanted(upTo: owner.withState { $0.applied })
            guard !wanted.isEmpty else { return finish(nil) }
            context.read(owner.replica, each: wanted, maxBytes: FoldKeeper.pageBytes) { entries in
                guard isWanted else { return }
                guard let entries, entries.first?.index == begun.index else { return finish(nil) }
                var scan = begun
                do { try scan.consume(entries) } catch { return finish(nil) }
                proceed(scan)
            }
        }
        let (limit, maxBytes) = (FoldKeeper.pageMessages, FoldKeeper.pageBytes)
        switch owner.withState({ $0.read(room, from: from, limit: limit, maxBytes: maxBytes) }) {
        case .publications(let page): finish(page)
        case .log(let scan): proceed(scan)
        }
    }
}
