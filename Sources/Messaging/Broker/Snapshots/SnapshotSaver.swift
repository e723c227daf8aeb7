import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Saves snapshots of a replica's state machine, and drops the part of the log that is no longer needed.
final class SnapshotSaver {
    /// The replica owns this.
    private unowned(unsafe) let replica: Replica
    private let context: ShardContext
    private(set) var lastIndex: LogIndex
    private(set) var isSaving = false
    /// The only purpose of the snapshot being saved is to drop part of the log.
    private var isSavedToDrop = false
    /// Bytes of the entries applied since the last snapshot began, and of those before it while it is being saved.
    private var bytesSince = 0
    private var bytesBeingSaved = 0
    /// The work of the scripts and long commands applied since the last snapshot began, in visits of elements.
    private var effortSince = 0
    /// When the last snapshot began, or this replica was created.
    private var savedAt: Instant
    /// The version and the size of the keys at that time.
    private var savedKeyVersion: UInt64 = 0
    private var savedKeyBytes: Int
    /// The rooms' `logFloor` and `bytesBelowFloor` at that time.
    private var savedFloor = LogIndex.max
    private var savedBelowFloor = 0
    /// The size of the last snapshot, and that of its keys in memory. Streams can be five times as large in a snapshot.
    private var lastSizes = (snapshot: 0, keys: 0)
    /// The size of a leader's snapshot that is being decoded.
    var incomingBytes = 0
    /// The first entry that is kept for the other region.
    var heldForStandby: LogIndex?
    /// Bytes of all entries that this process has applied.
    private(set) var appliedBytes = 0
    /// The size of the index by room in the last snapshot.
    private var indexBytes = 0
    /// False if a restart would have to rebuild the index from the log.
    private var isIndexSaved = true

    /// Each snapshot writes the whole index, so it waits until the log has grown or shrunk by this much. A page or less
    /// costs nothing.
    private var indexSpacing: Int { 16 * max(0, indexBytes - 4096) }
    private var savesIndex: Bool { !context.hasOldLevel }

    /// Rooms that change while their snapshot waits for the disk are in memory twice.
    private var turns: LargePartitionTurns { LargePartitionTurns(of: replica, context) { $0.saver.isSaving } }

    private var keyBytes: Int? { replica.keyOwner?.withState { $0.keyspace.keyBytes } }
    /// A snapshot of rooms contains their tables, their scheduled and folded messages, and their idempotency keys.
    private var roomBytes: Int {
        replica.roomOwner?.withState { state -> Int in
            state.tableBytes + state.scheduledBytes + state.foldedBytes + state.idempotencyBytes + state.roomCount * 64
        } ?? 0
    }

    init(_ replica: Replica, lastIndex: LogIndex, _ context: ShardContext) {
        self.replica = replica
        self.context = context
        self.lastIndex = lastIndex
        savedAt = context.now
        savedKeyBytes = replica.keyOwner?.withState { $0.keyspace.keyBytes } ?? 0
    }

    /// Counts applied rather than appended entries, so that a restart counts those that it applies again.
    func noteApplied(bytes: Int) {
        bytesSince += bytes
        appliedBytes += bytes
    }

    func noteApplied(effort: Int) { effortSince += effort }

    /// Whether the entries up to `applied` may call for a snapshot that should not wait for the next tick.
    @inline(__always)
    func mayBeDue(applied: LogIndex) -> Bool {
        applied - min(applied, lastIndex) >= context.settings.snapshotEntries
            || bytesSince >= context.settings.snapshotBytes || context.disk == .full || effortSince > 0 && isReplayLong
    }

    /// True if a restart would spend a second or more on commands that are short in the log, such as scripts. Large
    /// keyspaces wait for a second per 32 MB, so that their snapshots cost less than the commands do.
    private var isReplayLong: Bool {
        effortSince >= 1000 * SlowCommand.effortPerMillisecond && effortSince >= (keyBytes ?? 0) / 8
    }

    /// The state machine has been loaded from a snapshot of this size.
    func noteLoaded(bytes: Int) {
        lastSizes = (bytes, keyBytes ?? 0)
        replica.roomOwner?.withState { (isIndexSaved, indexBytes) = ($0.hasIndex, $0.hasIndex ? $0.indexBytes : 0) }
    }

    func noteIndexRebuilt() {
        isIndexSaved = false
        replica.scheduleWork()
    }

    /// The size of the keys in memory, or in a snapshot if that is more.
    ///
    /// The last snapshot says nothing about keys that have come since, so its excess counts twice at most. By then, the
    /// log has usually grown enough for the next one.
    var keyFootprint: Int {
        guard let keyBytes, lastSizes.keys > 0 else { return keyBytes ?? 0 }
        let growth = min(2, Double(keyBytes) / Double(lastSizes.keys))
        return keyBytes + Int(Double(max(0, lastSizes.snapshot - lastSizes.keys)) * growth)
    }

    /// The size of the rooms in memory. The index counts as of the last snapshot, and so does what only a snapshot
    /// measures, such as cursors and producers.
    var roomFootprint: Int {
        guard let count = replica.roomOwner?.withState({ $0.roomCount }) else { return 0 }
        return max(roomBytes + indexBytes, lastSizes.snapshot) + count * (PartitionState.bytesPerRoom - 64)
    }

    /// A leader's snapshot has replaced the state machine.
    func noteReplaced(at index: LogIndex) {
        lastIndex = index
        bytesSince = 0
        effortSince = 0
        savedKeyBytes = keyBytes ?? 0
        noteLoaded(bytes: incomingBytes)
        replica.purge?.logWasReplaced()
    }

    /// Saves the state machine if enough has changed since the last snapshot.
    func consider() {
        guard !isSaving, let applied = replica.applied else { return }
        // Each snapshot would contain all chunks that have arrived from the primary so far.
        if !context.acceptsWrites, replica.owner?.copy.loadStart != nil { return }
        if let purge = replica.purge, purge.isDue {
            purge.proceed()
            if isSaving { return }
        }
        let behind = applied - min(applied, lastIndex)
        if behind > 0, context.now - savedAt >= context.settings.cleanup, mayDrop { return saveInTurn(toDrop: true) }
        if behind > 0, isReplayLong || relievesFullDisk || isIndexDue { return saveInTurn() }
        guard behind > 0, behind >= context.settings.snapshotEntries || bytesSince >= context.settings.snapshotBytes
        else { return }
        // A snapshot contains all keys, so it waits until the log has grown by the size of the keys at the last
        // snapshot. Otherwise a large keyspace would be written every few seconds (Raft thesis, 5.1.3; Redis's
        // auto-aof-rewrite-percentage 100).
        if let bytes = keyBytes, bytesSince < max(context.settings.keySnapshotBytes, min(bytes, savedKeyBytes)) {
            return
        }
        guard bytesSince >= roomBytes / 2 + indexSpacing else { return }
        saveInTurn()
    }

    private func saveInTurn(toDrop: Bool = false) {
        guard !turns.mustWait else { return }
        isSavedToDrop = toDrop
        save()
    }

    private var isIndexDue: Bool {
        !isIndexSaved && savesIndex && replica.roomOwner?.withState { $0.hasIndex } == true
            && context.hub.budget.allows(.cleanup)
    }

    /// True if the disk is full and a snapshot frees more than it writes. It must not wait, or a sweep would copy
    /// retained messages until the reserve is used up.
    private var relievesFullDisk: Bool {
        guard context.disk == .full, let owner = replica.roomOwner else { return false }
        let (floor, belowFloor) = owner.withState { ($0.logFloor, $0.bytesBelowFloor) }
        return floor > replica.raft.firstIndex && belowFloor - savedBelowFloor >= max(4 << 20, roomBytes + indexBytes)
    }

    /// True if the log contains expired data that a snapshot would free. With little traffic, the regular snapshots
    /// would take days to do so. Without changes, there is nothing to save.
    private var mayDrop: Bool {
        switch replica.kind {
        case .control: return false
        case .rooms(let owner):
            let (format, floor) = owner.withState { ($0.format, $0.logFloor) }
            guard format >= PartitionFormat.deletion, floor > replica.withRaft({ $0.firstIndex }),
                context.hub.budget.allows(.cleanup)
            else { return false }
            // A snapshot that writes more than it frees waits, the longer the larger it is. Scheduled messages count
            // four times, because they may wait for months.
            let (freed, scheduled) = owner.withState { ($0.bytesBelowFloor - savedBelowFloor, $0.scheduledBytes) }
            let cost = roomBytes + indexSpacing
            let rounds = freed >= cost ? 1 : 1 + (cost + 3 * scheduled) >> 20
            return context.now - savedAt >= context.settings.cleanup * UInt64(rounds)
        case .keys(let owner):
            // Each snapshot writes all keys, so the more there are, the less often it is taken.
            let (version, bytes) = owner.withState { ($0.keyspace.version, $0.keyspace.keyBytes) }
            return version != savedKeyVersion
                && context.now - savedAt >= context.settings.cleanup * UInt64(1 + bytes >> 20)
        }
    }

    /// Saves the current state of the state machine. The log is compacted when the snapshot is on disk.
    func save() {
        invariant(!isSaving, "a replica saves one snapshot at a time", "group \(replica.group)")
        guard var state = replica.snapshot, let applied = replica.applied, applied > 0,
            let term = replica.raft.term(at: applied)
        else { return }
        let (commit, durable) = replica.withRaft { ($0.commitIndex, $0.stableIndex) }
        invariant(
            applied <= min(commit, durable),
            "a snapshot has only committed, durable entries",
            "group \(replica.group), snapshot \(applied), commit \(commit), durable \(durable)"
        )
        isSaving = true
        savedAt = context.now
        savedKeyVersion = replica.keyOwner?.withState { $0.keyspace.version } ?? 0
        savedKeyBytes = keyBytes ?? 0
        replica.roomOwner?.withState { rooms in
            savedFloor = rooms.logFloor
            savedBelowFloor = rooms.bytesBelowFloor
            // While another thread encodes the state, entries have to copy the parts that they change.
            context.hub.budget.spend((rooms.roomCount + rooms.scheduledCount) / 8, on: .cleanup)
        }
        if case .rooms(var rooms) = state {
            rooms.savesIndex = savesIndex
            (isIndexSaved, indexBytes) = (savesIndex && rooms.hasIndex, savesIndex ? rooms.indexBytes : 0)
            state = .rooms(rooms)
        }
        bytesBeingSaved = bytesSince
        effortSince = 0
        bytesSince = 0
        let descriptor = SnapshotDescriptor(index: applied, term: term, membership: replica.raft.membership)
        context.output.storage.append(
            .saveSnapshot(group: replica.group, descriptor: descriptor, state: state)
        )
    }

    func saved(_ index: LogIndex, bytes: Int?) {
        assert(isSaving, "storage saved a snapshot that it was not given")
        isSaving = false
        turns.pass()
        defer { isSavedToDrop = false }
        guard let bytes else {
            // Counts half of the bytes again, so that the next attempt comes soon, but not immediately.
            bytesSince += bytesBeingSaved / 2
            return
        }
        guard index > lastIndex else { return }
        lastSizes = (bytes, savedKeyBytes)
        lastIndex = index
        // The floor may have risen since, but a backup can be restored to any moment from the snapshot on.
        let below = firstNeeded(behind: index, floor: savedFloor, keepsMargin: !isSavedToDrop)
        invariant(
            below <= index + 1,
            "only entries that a saved snapshot covers are dropped",
            "group \(replica.group), dropping below \(below), snapshot \(index)"
        )
        guard below > replica.raft.firstIndex else { return }
        replica.raft.compactLog(upTo: below - 1)
        context.output.storage.append(.dropLog(group: replica.group, below: below))
    }

    /// Returns the first entry that is still needed, by a retained message, a slow follower or a transfer in flight.
    func firstNeeded(behind index: LogIndex, floor: LogIndex, keepsMargin: Bool) -> LogIndex {
        let settings = context.settings
        var below = min(floor, index + 1)
        // Followers that are a little behind catch up from the log rather than by a snapshot. Those that are active may
        // be further behind. Otherwise a slow follower that has just been filled would need one snapshot after another.
        if replica.keyOwner != nil, keepsMargin { below -= min(below - 1, settings.snapshotEntries / 2) }
        let longest = index - min(index, max(64, settings.snapshotEntries * 4))
        for peer in replica.raft.status().peers where peer.isRecentlyActive && peer.state == .replicate {
            below = min(below, max(peer.match, longest) + 1)
        }
        return min(below, replica.sender.firstEntry ?? below, heldForStandby ?? below)
    }
}
