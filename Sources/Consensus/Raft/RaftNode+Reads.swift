import Primitives

// Linearizable reads without log entries: ReadIndex, and the lease that its rounds give.
extension RaftNode {
    /// Requests a linearizable read. A `ReadState` with the same `context` confirms it.
    ///
    /// Returns false if this replica is not the leader, if too many reads are waiting, or if no entry of its own term
    /// is committed yet, because only then is its commit index known to be current. When the leadership ends (see
    /// `Ready.softState`), reads without a `ReadState` are lost, and the caller must fail or retry them. Contexts need
    /// not be unique.
    package mutating func readIndex(context: UInt64) -> Bool {
        guard hasCommittedInTerm, reads.count < settings.maxPendingReads else { return false }
        reads.add(context: context, index: log.commit)
        return true
    }

    /// What a leader knows about other leaders without asking.
    package enum Certainty: Sendable {
        case none
        case leased
        /// The same, but the next Ready has the messages that renew the lease.
        case renewing
    }

    /// Says whether a read that arrived before `now` may be answered at once.
    package mutating func useLease(at now: Instant) -> Certainty {
        guard lease.isHeld(at: now) else { return .none }
        guard lease.needsRenewal(at: now), !reads.isRoundDue else { return .leased }
        reads.askForRound()
        return .renewing
    }

    /// Gives the replica a time that is later than all its inputs so far. With `RaftSettings.leasePromise`, call it
    /// before each `takeReady`.
    package mutating func advance(to now: Instant) {
        self.now = now
        guard promise.advance(to: now, length: settings.leasePromise) else { return }
        if let message = withheldVote.take(), message.term == term { step(message) }
        if role == .candidate { countVotes() }
    }

    /// True if a vote waits for the end of a promise, so that the replica needs `advance` soon. Mutating for the same
    /// reason as `leadsAlone`.
    package var awaitsPromise: Bool {
        mutating get { promise.holds && (withheldVote != nil || role == .candidate) }
    }

    /// Confirms all reads of this turn, by the lease or by one heartbeat round.
    mutating func beginReadRound() {
        if lease.isHeld(at: now) {
            reads.releaseAll(into: &readStates)
            guard lease.needsRenewal(at: now) else { return }
        }
        let round = reads.beginRound()
        if takesLeases { lease.began(round: round, at: now) }
        if let position = progressPosition(id) { progress[position].confirmedRead = round }
        broadcastHeartbeat(context: round)
        releaseReads()
    }

    mutating func releaseReads() {
        let confirmed = Quorum.jointValue(progress) { $0.confirmedRead }
        lease.confirmed(round: confirmed)
        reads.release(confirmed: confirmed, into: &readStates)
    }
}
