import Hubs
import Keys
import Primitives
import Raft

/// Answers reads from this node's replica of a key partition that another node owns (`keys.replica_read_lag`).
///
/// In each *round*, the relay asks the owner for its position in the log. Once the replica has applied the log up to
/// there, it has every write that was acknowledged before the question. It then serves reads until the question is
/// older than the permitted lag.
///
/// Whatever else the owner sends to this node, such as the reply to a write, may reveal a state that the replica lacks.
/// No client of this node may see an older state afterwards, so reads then wait for a new round.
///
/// So may a message in any room, because its sender may have written a key first. Its receiver may read over another
/// connection, on another shard. Reads therefore also wait for a new round once any shard has delivered a message.
final class ReplicaReads {
    private struct Read {
        let batch: ArraySlice<UInt8>
        let hub: Int
        let token: RequestToken
    }

    /// A question for the owner's position, with the reads that arrived before it was sent.
    private struct Round {
        let number: UInt64
        let askedAt: Instant
        let reads: [Read]
        /// Nil until the owner has answered.
        var index: LogIndex?
        /// False if the owner may have revealed a newer state since the question was sent (`requireNewRound`).
        var isLatest = true
    }

    /// The encoded request for the owner's position in the log.
    private static let position = KeyBatch(kind: .position).encoded()
    /// For how long reads go to the owner after the replica has failed to catch up.
    private static let pause = Interval.seconds(1)

    private unowned(unsafe) let relay: KeyRelay
    private unowned(unsafe) let context: ShardContext
    /// The reads that wait for the next round to start.
    private var unasked: [Read] = []
    /// Oldest first.
    private var rounds: [Round] = []
    private var lastRound: UInt64 = 0
    /// When the question of the last complete round was sent. Nil if the owner may have revealed a newer state since
    /// (`requireNewRound`).
    private var upToDateAt: Instant?
    /// The index of the newest entry that clients may have seen. A replica that was removed and added again may be
    /// behind it, and must not answer until it has caught up.
    private var newestSeenIndex: LogIndex = 0
    private var pausedUntil = Instant.zero
    /// The node's `ShardContext.deliveries` that the rounds have taken into account.
    private var deliveries = 0

    init(_ relay: KeyRelay, _ context: ShardContext) {
        self.relay = relay
        self.context = context
    }

    private var lag: Interval { context.settings.replicaReadLag }

    /// Gives access to the keys of this node's replica, which has a `KeyOwner` even while it is a follower. Nil while
    /// this node has no replica that may answer.
    private var keys: KeyOwner? {
        guard context.acceptsWrites, context.now >= pausedUntil,
            let owner = relay.owner, owner != context.settings.node,
            let replica = context.replicas[GroupID(partition: relay.partition)], !replica.isFaulty, !replica.awaitsState
        else { return nil }
        return replica.keyOwner
    }

    // MARK: Reads

    /// Runs a batch of reads on the replica, into an empty buffer. Returns false if the replica cannot answer at once.
    func runInline(_ batch: UnsafeRawBufferPointer, into replies: inout OutputBuffer) -> Bool {
        noteDeliveries()
        guard let upToDateAt, context.now - upToDateAt < lag, let keys else { return false }
        // Once half of the permitted lag has passed, schedule `flush` to start the next round.
        if rounds.isEmpty, (context.now - upToDateAt) * 2 > lag { relay.scheduleWork() }
        return run(batch, on: keys, into: &replies)
    }

    /// Returns false if `run` has.
    private func answer(_ read: Read, _ run: (UnsafeRawBufferPointer, inout OutputBuffer) -> Bool) -> Bool {
        var replies = OutputBuffer()
        guard read.batch.withUnsafeBytes({ run($0, &replies) }) else { return false }
        context.answer(read.token, .success(.replied(replies.take())), to: read.hub)
        return true
    }

    /// Answers a batch of reads from the replica, at once or after the next round, or else forwards it to the owner.
    func take(_ batch: ArraySlice<UInt8>, hub: Int, token: RequestToken) {
        let read = Read(batch: batch, hub: hub, token: token)
        if answer(read, runInline) { return }
        guard keys != nil, upToDateAt.map({ context.now - $0 >= lag }) ?? true,
            unasked.count + rounds.count < context.settings.pendingFetches
        else { return forward([read]) }
        unasked.append(read)
        relay.scheduleWork()
    }

    /// Runs the batch on the replica. Returns false in these cases, which leaves the batch to the owner:
    ///
    /// - The replica is busy with a slow command.
    /// - The replica has not yet applied the entry at `newestSeenIndex`, or the entry that sets the cluster's feature
    ///   level.
    /// - The batch has a script, a slow read or a long reply, or `keymiss` notifications are on.
    /// - The batch reads a key whose deadline has passed by the clock, but not yet by the timestamps of the applied
    ///   entries (see `ReadClock`).
    private func run(_ batch: UnsafeRawBufferPointer, on keys: KeyOwner, into replies: inout OutputBuffer) -> Bool {
        guard !keys.slow.isBusy, keys.levels.isAgreed, !KeyBatch.mayRunScript(batch),
            keys.effort(ofBatch: batch) < context.settings.slowElements
        else { return false }
        let time = keys.time
        let isAnswered = keys.withState { state in
            guard state.applied >= newestSeenIndex, !state.announcesMisses,
                !keys.readState.mustWait(batch, at: time, &state)
            else { return false }
            newestSeenIndex = state.applied
            return QuickReads.run(batch, at: time, on: &state, context, into: &replies)
        }
        if isAnswered { context.counters.replicaReads += 1 }
        return isAnswered
    }

    private func forward(_ reads: [Read]) {
        for read in reads { relay.read(read.batch, hub: read.hub, token: read.token) }
    }

    // MARK: Rounds

    /// Starts a round if reads are waiting for one. Also starts one when half of the permitted lag has passed since the
    /// last round, so that the replica can go on serving reads without a pause.
    func flush() {
        noteDeliveries()
        let isDue = rounds.isEmpty && upToDateAt.map { (context.now - $0) * 2 > lag } == true
        guard !unasked.isEmpty || isDue else { return }
        lastRound += 1
        rounds.append(Round(number: lastRound, askedAt: context.now, reads: exchange(&unasked, with: [])))
        relay.ask(ReplicaReads.position) { [self, number = lastRound] in receive($0, in: number) }
    }

    private func receive(_ answer: [UInt8], in number: UInt64) {
        guard let row = rounds.firstIndex(where: { $0.number == number }) else { return }
        let index = answer.withUnsafeBytes { bytes -> LogIndex? in
            var reader = ByteReader(bytes)
            return try? reader.read(UInt64.self)
        }
        guard let index, let keys else { return giveUp() }
        rounds[row].index = index
        // Followers may put off applying entries. Reads are waiting, so have this one apply them in this turn.
        keys.replica.raft.releaseDeferred(awaited: index)
        keys.replica.scheduleWork()
        serve()
    }

    /// Completes the rounds whose log index the replica has applied, and answers their reads.
    func serve() {
        while let index = rounds.first?.index, let keys, keys.withState({ $0.applied }) >= index {
            let round = rounds.removeFirst()
            newestSeenIndex = max(newestSeenIndex, index)
            if round.isLatest { upToDateAt = round.askedAt }
            for read in round.reads where !answer(read, { run($0, on: keys, into: &$1) }) { forward([read]) }
        }
    }

    /// The owner has told this node something that the replica may not show yet, so later reads need a new round.
    func requireNewRound() {
        upToDateAt = nil
        for row in rounds.indices { rounds[row].isLatest = false }
    }

    /// Whether a client may conclude from the directive that a write has happened. A subscriber concludes from its
    /// confirmation that the writes whose messages it will not get have happened.
    static func mayFollowWrite(_ directive: EdgeDirective) -> Bool {
        switch directive {
        case .broadcast, .publications, .patternMessage, .history, .gap, .dropped, .keysChanged, .served: true
        case .subscribed, .patternSubscribed, .prefix: true
        case .published, .received, .keys, .channels, .resubscribe, .stranded: false
        case .presenceChanged, .presenceAnswered, .roster: false
        }
    }

    private func noteDeliveries() {
        let count = context.deliveries.ofNode
        if exchange(&deliveries, with: count) != count { requireNewRound() }
    }

    /// Forwards the waiting reads to the owner, and forgets all log indices: after a recovery or a promotion, they may
    /// not match the new owner's log.
    func ownerChanged() {
        upToDateAt = nil
        newestSeenIndex = 0
        forward(exchange(&rounds, with: []).flatMap(\.reads) + exchange(&unasked, with: []))
    }

    /// Sends the waiting reads to the owner, and all new ones for the length of `pause`.
    private func giveUp() {
        pausedUntil = context.now + ReplicaReads.pause
        ownerChanged()
    }

    func tick() {
        serve()
        if let oldest = rounds.first, context.now - oldest.askedAt > lag { giveUp() }
        // The owner decides on evictions, so send it a `TOUCH` for each key that was read on this replica.
        guard let uses = keys?.withState({ $0.takeUses() }), !uses.isEmpty else { return }
        var batch = KeyBatch(kind: .commands)
        batch.items = uses.map { .command(database: $0.database, arguments: [Array("touch".utf8), $0.key]) }
        relay.ask(batch.encoded()) { _ in }
    }
}
