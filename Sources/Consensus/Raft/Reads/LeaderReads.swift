import Primitives

/// Whether a leader can rule out a newer leader without contacting a quorum.
package enum LeaseStatus: Sendable {
    case none
    case leased
    /// The lease is held, and the next Ready has the messages that renew it.
    case renewing
}

/// Confirms a leader's linearizable reads: immediately while it holds a `ReadLease`, and otherwise with a `ReadIndex`
/// round, which also renews the lease.
struct LeaderReads: Sendable {
    private let promiseLength: Interval
    private var rounds = ReadIndex()
    private var lease: ReadLease
    private var now = Instant.zero
    private var confirmed: [ReadState] = []

    init(promiseLength: Interval) {
        self.promiseLength = promiseLength
        lease = ReadLease(promise: promiseLength)
    }

    var pendingCount: Int { rounds.count }
    var isRoundDue: Bool { rounds.isRoundDue }
    var hasReady: Bool { !confirmed.isEmpty || rounds.isRoundDue }
    /// The newest round, or 0.
    var round: UInt64 { rounds.round }

    mutating func advance(to now: Instant) { self.now = now }

    mutating func add(context: UInt64, index: LogIndex) { rounds.add(context: context, index: index) }

    mutating func useLease(at now: Instant) -> LeaseStatus {
        guard lease.isHeld(at: now) else { return .none }
        guard lease.needsRenewal(at: now), !rounds.isRoundDue else { return .leased }
        rounds.requestRound()
        return .renewing
    }

    /// Confirms all reads of this turn by the lease, or starts one round for them. Returns the round to broadcast.
    mutating func beginRound(takingLease: Bool) -> UInt64? {
        if lease.isHeld(at: now) {
            rounds.releaseAll(into: &confirmed)
            guard lease.needsRenewal(at: now) else { return nil }
        }
        let round = rounds.beginRound()
        if takingLease { lease.began(round: round, at: now) }
        return round
    }

    /// Starts a round even if the lease is held. Returns the round to broadcast.
    mutating func forceRound() -> UInt64 { rounds.beginRound() }

    /// A member has answered `round`. Confirms the reads for which that completes a quorum.
    mutating func confirm(round: UInt64, by member: NodeID, replicator: inout Replicator) {
        guard round <= rounds.round, let reached = replicator.confirmRead(round: round, by: member) else { return }
        lease.confirmed(round: reached)
        rounds.release(confirmed: reached, into: &confirmed)
    }

    mutating func take(into ready: inout Ready) { swap(&ready.readStates, &confirmed) }

    mutating func dropLease() { lease = ReadLease(promise: promiseLength) }

    /// The leadership has ended. Pending reads are lost, but confirmed ones are still handed out.
    mutating func reset() {
        rounds = ReadIndex()
        dropLease()
    }
}
