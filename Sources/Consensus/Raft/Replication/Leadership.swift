import Primitives

/// The leader's side of a replica: appends proposals, replicates and commits them, confirms reads, and hands over to a
/// successor. It connects the parts that do these jobs, and resets them together when the role changes.
///
/// `RaftNode` decides whether the replica leads. It calls `replicator` and `transfer` directly for inputs that concern
/// no other part.
struct Leadership: Sendable {
    var replicator: Replicator
    var transfer = LeadershipTransfer()
    private let id: NodeID
    private var proposals: Proposals
    private var reads: LeaderReads
    private var termChecks = TermChecks()

    init(id: NodeID, settings: RaftSettings) {
        self.id = id
        proposals = Proposals(settings: settings)
        replicator = Replicator(id: id, settings: settings)
        reads = LeaderReads(promiseLength: settings.leasePromise)
    }

    /// The index of the first entry of this leader's term.
    var termStartIndex: LogIndex { proposals.termStartIndex }

    func status(of node: RaftNode) -> RaftStatus {
        let bytes = proposals.uncommittedBytes
        return RaftStatus(node, uncommittedBytes: bytes, pendingReads: reads.pendingCount, peers: replicator.peers)
    }

    /// Whether the leader has work for the next `Ready`: entries to send, reads to confirm, or confirmed reads.
    @inline(__always)
    mutating func hasReady() -> Bool { reads.hasReady || replicator.isDue }

    // MARK: - Beginning and end

    /// Begins a term with its first entry, which contains `command` if there is one.
    ///
    /// - Parameter command: normally nil. A leader that won only with the votes of replicas that may have lost entries
    ///   passes `CopyCommand.doubt`, which warns later leaders that committed entries may be missing.
    mutating func start(term: Term, membership: Membership, command: [UInt8]?, isUnanimous: Bool, log: inout RaftLog) {
        termChecks.isElectedByAll = isUnanimous
        replicator.start(term: term, membership: membership, log: log)
        proposals.start(term: term, command: command, log: &log)
    }

    mutating func reset() {
        transfer = LeadershipTransfer()
        proposals.reset()
        replicator.reset()
        reads.reset()
        termChecks = TermChecks()
    }

    /// Call it once per election timeout. Returns false if no quorum has answered in that time, and the leader must
    /// step down. Otherwise returns true, and gives up any leadership transfer that has not succeeded yet.
    mutating func checkQuorum() -> Bool {
        guard replicator.checkQuorum() else { return false }
        transfer.abort()
        return true
    }

    /// Begins to hand the leadership to `target`, which is told to campaign as soon as it has the whole log.
    mutating func startTransfer(to target: NodeID, lastIndex: LogIndex, output: inout RaftOutput) {
        transfer.start(to: target)
        replicator.scheduleAll()
        replicator.offerLeadership(to: target, ifMatching: lastIndex, output: &output)
    }

    /// Follows a change of the membership. Returns false if the leader is no longer a voter, and must step down.
    mutating func adopt(_ membership: Membership, term: Term, log: inout RaftLog, output: inout RaftOutput) -> Bool {
        replicator.track(membership, log: log)
        // The read lease rests on a quorum of the old membership, which has promised to elect nobody else. After one
        // more membership change, a quorum without any of those voters could elect another leader.
        reads.dropLease()
        replicator.scheduleAll()
        guard membership.isVoter(id) else {
            // Hand over to the voter with the most complete log. Before it campaigns, it needs the commit index of this
            // change and, under load, the rest of the log.
            replicate(log: &log, output: &output)
            if let successor = replicator.mostCompleteVoter { output.send(.timeoutNow, to: successor, term: term) }
            return false
        }
        if let target = transfer.target, !membership.isVoter(target) { transfer.abort() }
        // If the change has made the quorum smaller, more entries may already be on enough voters to commit.
        advanceCommit(of: &log)
        return true
    }

    // MARK: - Entries

    func allows(_ change: MembershipChange, of membership: Membership, log: RaftLog) -> Bool {
        proposals.allows(change, of: membership, log: log)
    }

    /// Appends the entry. Returns false during a leadership transfer, or if too many bytes are uncommitted.
    @inline(__always)
    mutating func propose(_ entry: Entry, to log: inout RaftLog) -> Bool {
        guard transfer.target == nil, proposals.append(entry, to: &log) else { return false }
        replicator.schedule()
        return true
    }

    /// Sends the followers what they may receive now. Messages that no commit waits for may be deferred
    /// (`RaftSettings.Deferral`).
    ///
    /// Nothing is deferred for a follower that has yet to be sent the commit index `urgentCommit`. Followers must learn
    /// at once that the term's first entry or a membership change is committed. During a leadership transfer, `.max`
    /// turns deferral off for all followers.
    ///
    /// - Parameter newest: the end of the log, if an array with it exists anyway.
    mutating func replicate(newest: [Entry] = [], log: inout RaftLog, output: inout RaftOutput) {
        let urgentCommit = transfer.target == nil ? proposals.urgentCommit : .max
        replicator.replicate(newest: newest, log: &log, urgentCommit: urgentCommit, output: &output)
    }

    mutating func handle(
        _ reply: AppendReply,
        from peer: NodeID,
        log: inout RaftLog,
        output: inout RaftOutput,
        anomalies: inout RaftAnomalies
    ) {
        let match = replicator.handle(reply, from: peer, log: &log, anomalies: &anomalies)
        if match == .advanced, reply.index > log.commit { advanceCommit(of: &log) }
        guard match != .unconfirmed, transfer.target == peer else { return }
        replicator.offerLeadership(to: peer, ifMatching: log.lastIndex, output: &output)
    }

    /// Counts what is durable on the leader's own disk towards the quorum.
    @inline(__always)
    mutating func noteDurable(_ log: inout RaftLog) {
        if replicator.noteDurable(through: log.stable), log.stable > log.commit { advanceCommit(of: &log) }
    }

    private mutating func advanceCommit(of log: inout RaftLog) {
        proposals.noteCommitted(bytes: replicator.advanceCommit(of: &log))
    }

    // MARK: - Heartbeats and reads

    /// Sets the time against which `confirmReadsIfDue` checks the read lease.
    mutating func advance(to now: Instant) { reads.advance(to: now) }

    mutating func sendHeartbeats(commit: LogIndex, output: inout RaftOutput) {
        // A round that is still awaited is repeated, in case its messages were lost.
        let context = reads.pendingCount > 0 || !termChecks.isEmpty ? reads.round : 0
        replicator.sendDueHeartbeats(commit: commit, context: context, output: &output)
    }

    mutating func handleHeartbeatReply(
        _ round: UInt64,
        from peer: NodeID,
        term: Term,
        lastIndex: LogIndex,
        output: inout RaftOutput
    ) {
        replicator.handleHeartbeatReply(from: peer, lastIndex: lastIndex)
        reads.confirm(round: round, by: peer, replicator: &replicator)
        if !termChecks.isEmpty { termChecks.answer(term: term, replicator: replicator, output: &output) }
    }

    /// Takes a `.termCheck`. Repeating it starts no further round.
    mutating func checkTerm(for message: RaftMessage, commit: LogIndex, output: inout RaftOutput) {
        guard case .termCheck(let token, let hasVoted) = message.body else { return }
        if hasVoted, termChecks.isElectedByAll {
            return output.send(.termConfirmed(token: token), to: message.from, term: message.term)
        }
        guard !termChecks.has(token: token, of: message.from) else { return }
        let round = reads.forceRound()
        termChecks.add(token: token, of: message.from, round: round)
        termChecks.answer(term: message.term, replicator: replicator, output: &output)
        replicator.broadcastHeartbeat(commit: commit, context: round, output: &output)
        reads.confirm(round: round, by: id, replicator: &replicator)
    }

    /// Queues a linearizable read at the commit index `index`. The `ReadState` that confirms it has the same `context`.
    /// Returns false if `limit` reads are already waiting.
    mutating func addRead(context: UInt64, index: LogIndex, limit: Int) -> Bool {
        guard reads.pendingCount < limit else { return false }
        reads.add(context: context, index: index)
        return true
    }

    /// Returns whether the read lease allows a read to be answered immediately, and schedules its renewal when due.
    mutating func useLease(at now: Instant) -> LeaseStatus { reads.useLease(at: now) }

    /// Confirms the waiting reads by the read lease, or else sends a round of heartbeats whose replies confirm that
    /// this replica still leads. Also sends a round when the lease needs renewal.
    ///
    /// - Parameter takingLease: whether a quorum of replies also starts or renews the lease.
    @inline(__always)
    mutating func confirmReadsIfDue(takingLease: Bool, commit: LogIndex, output: inout RaftOutput) {
        guard reads.isRoundDue, let round = reads.beginRound(takingLease: takingLease) else { return }
        replicator.broadcastHeartbeat(commit: commit, context: round, output: &output)
        reads.confirm(round: round, by: id, replicator: &replicator)
    }

    /// Moves the confirmed reads into `ready`.
    mutating func takeReads(into ready: inout Ready) { reads.take(into: &ready) }
}
