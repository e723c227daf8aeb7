import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft

/// Answers the read-only batches of a `KeyOwner` while it has a lease, or once a majority has confirmed that it still
/// leads.
struct KeyReads {
    typealias Read = PendingKeyRead

    struct State {
        fileprivate var confirmed = ConfirmedReads<Read>()
        fileprivate var clock = ReadClock()
        /// Reads that need a higher feature level than the log has. See `KeyLevels`.
        fileprivate var early: [Read] = []
        /// Empty between reads. Keeps its memory.
        fileprivate var probes = KeyProbes()
        /// True once another node has asked for the position of the log, to answer reads itself.
        fileprivate var hasReadingReplicas = false

        fileprivate var count: Int { confirmed.count + early.count + clock.waiting.count }
        var all: [Read] { confirmed.all + early + clock.waiting }
        var awaitsLogTime: Bool { !clock.waiting.isEmpty }
        mutating func historyWasReset() { clock.forgetHorizon() }

        mutating func mustWait(_ batch: UnsafeRawBufferPointer, at time: Timestamp, _ keys: inout KeyPartition) -> Bool
        {
            clock.mustWait(batch, at: time, &keys)
        }
    }

    let owner: KeyOwner
    private var context: ShardContext { owner.context }
    private var now: Instant { owner.now }

    /// The last entry that a read may depend on. If only the owner answers, and only what it has applied, reads need
    /// not wait for any entry. A replica that answers too may have shown more, while the owner's disk is behind.
    private var readableIndex: LogIndex {
        let replicasAnswer = context.settings.replicaReadLag > .zero || owner.readState.hasReadingReplicas
        return replicasAnswer && !owner.answersEarly ? owner.withKeys { $0.applied } : .max
    }

    /// Runs a batch of reads synchronously if no other node can have taken the keys over. Returns false otherwise.
    @inline(__always)
    func runInline(_ batch: UnsafeRawBufferPointer, at instant: Instant?, into replies: inout OutputBuffer) -> Bool {
        let context = context
        guard !owner.slow.isBusy, owner.levels.isAgreed, owner.replica.raft.leadsAlone || holdsLease(at: instant),
            case let readable = readableIndex, readable == .max || readable >= owner.replica.raft.commitIndex
        else { return false }
        let time = owner.time
        return owner.withKeys { keys in
            let limit = context.settings.slowElements
            guard keys.effort(ofBatch: batch, limit: limit) < limit,
                !owner.readState.clock.mustWait(batch, at: time, &keys)
            else { return false }
            owner.meter.count(1, bytes: batch.count)
            context.busyNames.sample(batch: batch, owner.partition)
            // Only a pipeline has several keys whose lookups could overlap.
            if batch.count > 128, keys.isWorthProbing {
                keys.note(batch, in: &owner.readState.probes)
                keys.prefetch(&owner.readState.probes)
            }
            return QuickReads.run(batch, at: time, on: &keys, context, into: &replies)
        }
    }

    private func holdsLease(at instant: Instant?) -> Bool {
        guard let instant else { return false }
        let certainty = owner.replica.raft.useLease(at: instant)
        if certainty == .renewing { owner.replica.scheduleWork() }
        return certainty != .none
    }

    /// Answers the read once a majority has confirmed that this replica still leads.
    func take(_ read: Read) {
        if read.batch.first == KeyBatch.Kind.part.rawValue {
            reply(owner.longReplies.part(for: read, at: now), to: read.requester)
            // The replies may have been released.
            if owner.hasQueued || owner.hasOpenEntry { owner.replica.scheduleWork() }
            return retryAwaitingMemory()
        }
        if owner.slow.isBusy || !owner.slow.reads.isEmpty, owner.slow.contains(read) { return }
        guard owner.readState.count + owner.slow.reads.count < context.settings.pendingFetches else {
            switch read.requester {
            case .relay(let node, let token): context.send(reply(.busy, token), to: node)
            case .hub(let hub, let token): context.answer(token, .failure(.busy), to: hub)
            }
            return
        }
        let level = owner.levels.applied
        guard level == KeyCommands.all.newestLevel || KeyLevels.level(of: read.batch) <= level else {
            var read = read
            // By then, a relay has asked again.
            read.deadline = min(read.deadline, now + context.settings.resendAfter)
            return owner.readState.early.append(read)
        }
        owner.meter.count(1, bytes: read.batch.count)
        read.batch.withUnsafeBytes { context.busyNames.sample(batch: $0, owner.partition) }
        // Reads of the same turn share one request to the majority.
        if owner.readState.confirmed.join(read) { return }
        guard owner.readState.confirmed.ask(read, &owner.replica.raft) else { return refuse(read) }
        owner.replica.scheduleWork()
    }

    /// Retries the reads that arrived before the log had their feature level.
    func retryEarly() {
        for read in exchange(&owner.readState.early, with: []) {
            if read.deadline <= now { timeOut(read) } else { take(read) }
        }
    }

    func timeOutOverdue() {
        // If the request to the majority is lost, the heartbeats repeat it.
        let unconfirmed = owner.readState.confirmed.removeAll { $0.deadline <= now }
        for read in unconfirmed + owner.slow.takeOverdue(at: now) { timeOut(read) }
        for read in owner.readState.clock.takeOverdue(at: now) { timeOut(read) }
    }

    private func timeOut(_ read: Read) {
        if case .hub(let hub, let token) = read.requester { context.answer(token, .failure(.timeout), to: hub) }
    }

    private func reply(_ status: KeyReadReply.Status, _ token: UInt64) -> PeerMessage {
        .keyReadReply(KeyReadReply(partition: owner.partition, token: token, status: status))
    }

    /// This replica does not lead, so it cannot answer the read.
    func refuse(_ read: Read) {
        switch read.requester {
        case .relay(let node, let token): context.send(reply(.notOwner(nil), token), to: node)
        case .hub(let hub, let token): context.relays[keys: owner.partition]?.read(read.batch, hub: hub, token: token)
        }
    }

    func close() { owner.readState.confirmed.close() }

    func serve(_ answers: [ReadState]) {
        guard !owner.readState.confirmed.isEmpty || !owner.slow.reads.isEmpty || !owner.readState.clock.waiting.isEmpty
        else { return }
        owner.readState.confirmed.note(answers)
        guard !owner.slow.isBusy else { return }
        serveQuick()
        beginSlow()
    }

    /// Answers the reads that are confirmed, and queues those that are slow.
    func serveQuick() {
        for read in owner.readState.clock.takeReady(logTime: owner.newestTime) { run(read) }
        let ready = owner.readState.confirmed.takeReady(applied: readableIndex)
        var probedTo = 0
        for position in ready.indices {
            if position == probedTo { probedTo = prefetch(ready[position...]) }
            answer(ready[position].read, confirmedAt: ready[position].index)
        }
    }

    func beginSlow() {
        guard !owner.slow.reads.isEmpty else { return }
        let hasRoom = context.replyMemory.hasRoom
        // The writes that have waited for these reads go ahead.
        if !hasRoom, !owner.slow.awaitsMemory { owner.replica.scheduleWork() }
        owner.slow.awaitsMemory = !hasRoom
        guard hasRoom else { return }
        let (applied, areWritesWaiting) = (owner.withKeys { $0.applied }, owner.hasOpenEntry || owner.hasQueued)
        while let read = owner.slow.takeRead(applied: applied, areWritesWaiting: areWritesWaiting) {
            if let time = admit(read) { owner.begin(slow: .read(read, at: time)) }
        }
    }

    func retryAwaitingMemory() { if owner.slow.awaitsMemory { beginSlow() } }

    private func isSlow(batch: ArraySlice<UInt8>) -> Bool {
        batch.withUnsafeBytes(owner.effort(ofBatch:)) >= context.settings.slowElements
    }

    /// Prefetches the keys of the first reads. Returns the index of the first read that was not prefetched.
    private func prefetch(_ rows: ArraySlice<(read: Read, index: LogIndex)>) -> Int {
        owner.withKeys { keys in
            guard keys.isWorthProbing else { return rows.endIndex }
            var position = rows.startIndex
            while position < rows.endIndex, !owner.readState.probes.isFull {
                rows[position].read.batch.withUnsafeBytes { keys.note($0, in: &owner.readState.probes) }
                position += 1
            }
            keys.prefetch(&owner.readState.probes)
            return position
        }
    }

    private func answer(_ read: Read, confirmedAt index: LogIndex) {
        if read.batch.first == KeyBatch.Kind.position.rawValue {
            owner.readState.hasReadingReplicas = true
            // The replica that asks applies nothing without its run.
            owner.shortcuts.send()
        }
        guard let outcome = ReplicationQuery.answer(read.batch, confirmedAt: index, by: owner) else { return run(read) }
        reply(outcome, to: read.requester)
    }

    /// Returns the time at which the read runs, or nil if it has to wait for the log.
    private func admit(_ read: Read) -> Timestamp? {
        let (time, deadline) = (owner.time, now + context.settings.requestTimeout)
        // A standby cannot advance its log. Like a Redis replica, it hides expired keys by its own clock.
        if !owner.acceptsWrites { return time }
        if let time = owner.withKeys({ owner.readState.clock.admit(read, at: time, until: deadline, &$0) }) {
            return time
        }
        advanceLogTime()
        return nil
    }

    /// Makes sure that an entry with the current time follows. Any entry that has not been proposed yet serves this
    /// purpose.
    func advanceLogTime() { if !owner.hasOpenEntry, !owner.hasQueued { owner.gather { $0.expire() } } }

    private func run(_ read: Read) {
        if !isSlow(batch: read.batch) {
            guard let time = admit(read) else { return }
            let outcome = read.batch.withUnsafeBytes { batch in
                owner.withKeys { QuickReads.run(batch, from: read.relay, at: time, on: &$0, context) }
            }
            if let outcome { return reply(outcome, to: read) }
        }
        owner.slow.add(read, until: now + context.settings.requestTimeout)
    }

    func reply(_ outcome: KeyOutcome, to read: Read) {
        guard case .relay(let node, let token) = read.requester, node != context.settings.node else {
            return reply(outcome, to: read.requester)
        }
        reply(owner.longReplies.fit(outcome, of: read, token: token, context), to: read.requester)
    }

    private func reply(_ outcome: KeyOutcome, to requester: Read.Requester) {
        switch requester {
        case .relay(let node, let token): context.send(reply(.ok(outcome), token), to: node)
        case .hub(let hub, let token): context.answer(token, .success(outcome), to: hub)
        }
    }
}
