import Primitives

/// The result of a proposal.
package enum ProposeOutcome: Equatable, Sendable {
    /// Appended to the leader's log, but not committed yet. If an entry with this term is applied at `index`, the
    /// proposal is committed. If an entry with another term is applied there, it is lost.
    case accepted(term: Term, index: LogIndex)
    /// Not appended. Contains the leader if it is known.
    case notLeader(NodeID?)
    /// Not appended, because there are too many uncommitted bytes, the leadership is being transferred, or the
    /// membership cannot be changed now: another change is pending, no entry of this term is committed yet, or the
    /// change is invalid.
    case busy
}

/// Counts messages and calls that were ignored because they violate the protocol. A growing count indicates a bug.
package struct RaftAnomalies: Equatable, Sendable {
    /// Messages for another node, with impossible numbers, or from a second leader of the same term.
    package var malformedMessages: UInt64 = 0
    /// Appends that would have changed a committed entry.
    package var refusedTruncations: UInt64 = 0
    /// Commit indices after the end of the log.
    package var commitsBeyondLog: UInt64 = 0
    /// Calls of `onAppended` for a write that is not pending.
    package var unknownWrites: UInt64 = 0
    /// Calls of `onEntriesRead` with entries that differ from the log: the log was truncated during the read, or the
    /// disk is bad.
    package var mismatchedReads: UInt64 = 0

    package init() {}
}

/// One replica of a Raft group: a pure state machine with etcd/raft's contract, including asynchronous storage writes.
///
/// Inputs are `tick`, `step`, `propose...`, `on...` and a few commands. All output comes from `takeReady(into:)`. There
/// is no I/O, clock, thread or hidden randomness: time is an input, and the random generator gets a seed.
///
/// Sources: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended version); Ongaro's
/// thesis (4.3 joint membership, 6.4 ReadIndex, 9.6 PreVote, 10.2.1 parallel writes); etcd-io/raft.
///
/// Choices and differences from etcd/raft:
/// - PreVote and CheckQuorum are always on. Read leases do not rest on them, but on promises. See `ReadLease`.
/// - Replicas may hold back what no commit waits for. See `releaseDeferred`.
/// - A candidate sends its vote requests only when its log is durable (etcd sends them at once). Otherwise it could
///   crash, lose entries, and be elected with votes for its former log. The requests do not wait for the candidate's
///   own vote, but it only becomes leader once that is durable, too.
/// - Appends are built in `takeReady`, so that all proposals of one turn share one message per follower.
/// - ReadIndex numbers its own rounds instead of relying on the callers' contexts. See `ReadIndex`.
/// - Storage confirmations are matched to writes, not to terms. See `PendingWrites`.
/// - Committed entries are applied only when they are also durable on this node.
/// - A replica is a large value. Mutating it in place costs nothing, but a getter on a class's property copies it
///   (about twenty retains). Shells therefore remember which replicas they have touched, instead of polling `hasReady`
///   of all.
/// - No message from a peer can trap, or change anything at or below the commit index. Impossible input is ignored and
///   counted in `anomalies`.
package struct RaftNode: Sendable {
    package let id: NodeID
    package let group: GroupID
    package let settings: RaftSettings

    package internal(set) var role: Role = .follower
    package internal(set) var term: Term
    /// The leader of `term`, or nil if unknown.
    package internal(set) var leader: NodeID?
    /// The applied membership.
    package internal(set) var membership: Membership
    /// Part of the acknowledged log is missing and being repaired. The replica does not vote, pre-vote or campaign,
    /// unless only the end of the log may be missing (`mayLackEnd`).
    package internal(set) var isFaulty: Bool
    /// The log has no holes, but may lack its newest entries and votes. Until the replica is repaired, its vote only
    /// counts if all voters agree: then the most complete log wins, and there is nobody left who could know more.
    package internal(set) var mayLackEnd: Bool
    /// The log has holes, in a directory that was restored as a whole. The replica cannot lead, and nobody can use what
    /// it has, so it agrees with whatever all others agree on. Example: an image was taken while the node wrote.
    let agreesWithAll: Bool
    /// This leader was elected by all voters, but not by a majority of those that have everything they acknowledged.
    /// Entries may be lost that a former leader had committed.
    package internal(set) var leadsInDoubt = false
    /// Voters that do not exist any more. All others can agree without them. Example: the disk of node 3 was replaced,
    /// and a replica that was restored a moment later does not know yet that the change of members is committed.
    package var excused: [NodeID] = []
    /// The replica does not campaign by itself yet, because others that may know more are still starting.
    package var holdsBack = false
    /// Followers that get no entries for now. See `throttle`.
    var throttled: [NodeID] = []
    /// All members keep their `LeasePromise`s, so that this replica may rely on them when it leads.
    package var takesLeases = false
    package internal(set) var anomalies = RaftAnomalies()

    package internal(set) var vote: NodeID?
    var log: RaftLog
    var writes = PendingWrites()
    var random: Xoshiro256

    // Timers.
    var electionElapsed = 0
    var heartbeatElapsed = 0
    var randomizedElectionTicks = 0
    /// Only leases need it.
    var now = Instant.zero

    // Elections.
    var granted: [NodeID] = []
    var rejected: [NodeID] = []
    /// Voters whose votes only count if all agree.
    var doubtful: [NodeID] = []
    /// Ticks during which this replica may still accept a leadership transfer. The leader may hand over while committed
    /// entries are not applied here yet, and one of them may change the members. The election then starts right after
    /// they are applied. It should not wait for long, because no one can publish until the leader gives up the
    /// transfer.
    var transferTicks = 0
    var promise = LeasePromise()
    /// A request that is granted when the promise has ended.
    var withheldVote: RaftMessage?

    // Leadership.
    /// One element per member, sorted by id. Empty unless this replica is the leader.
    var progress: [Progress] = []
    var reads = ReadIndex()
    var lease: ReadLease
    var transferTarget: NodeID?
    var uncommittedBytes = 0
    /// Index of the no-op entry with which the current leadership began.
    var termStartIndex: LogIndex = 0
    /// No other membership change may be proposed until this index is applied.
    var pendingMembershipIndex: LogIndex = 0
    /// There may be something to send to followers.
    var isReplicationDue = false
    /// Something was held back from a follower.
    var hasDeferred = false
    /// Nothing is held back in the next round of appends.
    var sendsAll = false
    /// Some followers were the first with an entry since the last `releaseDeferred`. See `Progress.isPrompt`.
    var hasPromptQuorum = false

    // Snapshots and reads for applying.
    /// A follower does not defer applying the entries up to here.
    var urgentThrough: LogIndex
    var postponement = Postponement.none
    /// The shell is installing this snapshot. Appends are ignored in the meantime.
    var installing: SnapshotDescriptor?
    /// Index of a restored snapshot that the state machine may not contain yet.
    var unappliedSnapshot: LogIndex = 0
    var restoredSnapshot: SnapshotDescriptor?
    var isApplyReadPending = false
    /// The entries to apply could not be read from disk. The next tick tries again.
    var hasApplyReadFailed = false
    var applyBuffer: [Entry] = []
    /// The term in which this faulty replica and the leader have agreed where its log ends.
    var repairTerm: Term = 0
    /// The leader's commit index at that moment. Up to there, it may have counted on entries that this replica lacks.
    var repairCommit: LogIndex = 0

    // Output.
    var messages: [RaftMessage] = []
    var messagesAfterAppend: [RaftMessage] = []
    var readStates: [ReadState] = []
    var logReads: [LogRead] = []
    var snapshotNeeded: [NodeID] = []
    var emittedSoftState: SoftState
    var emittedHardState: HardState
    /// The hard state that was last handed out together with a write.
    var writtenHardState: HardState
    /// A joint membership has ended since the last Ready, so the commit index has to be written.
    var hasLeftJoint = false

    /// - Parameters:
    ///   - membership: the membership at `restored.snapshot?.index`, or the initial one.
    ///   - restored: the content of the disk. Committed entries above the snapshot appear in `Ready.committed` again.
    ///     Those that are not among `restored.entries` are requested by a `LogRead` with this node as the peer.
    ///   - mayLackEnd: the newest entries that this replica acknowledged, and its last votes, may be missing on the
    ///     disk. Example: the data directory was restored from last night's copy.
    ///   - seed: determines the election timeouts.
    package init(
        id: NodeID,
        group: GroupID,
        membership: Membership,
        restored: RestoredReplica,
        mayLackEnd: Bool = false,
        settings: RaftSettings,
        seed: UInt64
    ) {
        self.id = id
        self.group = group
        self.membership = membership
        self.settings = settings
        term = restored.hardState.term
        vote = restored.hardState.vote
        isFaulty = restored.isFaulty || mayLackEnd
        self.mayLackEnd = mayLackEnd && !restored.isFaulty
        agreesWithAll = mayLackEnd && restored.isFaulty
        log = RaftLog(restored)
        urgentThrough = log.lastIndex
        random = Xoshiro256(seed: seed)
        emittedSoftState = SoftState(role: .follower, leader: nil, term: restored.hardState.term)
        emittedHardState = HardState(term: restored.hardState.term, vote: restored.hardState.vote, commit: log.commit)
        writtenHardState = restored.hardState
        lease = ReadLease(promise: settings.leasePromise)
        // Promises are not written down, so the replica may have given one a moment ago.
        if settings.leasePromise > .zero, term > 0 || isFaulty { promise.give() }
        resetElectionTimer()
    }

    // MARK: - State

    package var commitIndex: LogIndex { log.commit }
    package var appliedIndex: LogIndex { log.applied }
    package var lastIndex: LogIndex { log.lastIndex }
    package var lastTerm: Term { log.lastTerm }
    /// The first retained entry, or `lastIndex + 1` if the log is empty.
    package var firstIndex: LogIndex { log.firstIndex }
    /// The last durable entry on this node.
    package var stableIndex: LogIndex { log.stable }
    package var isLearner: Bool { membership.learners.contains(id) && !membership.isVoter(id) }
    /// Whether this leader has committed an entry of its own term. It serves no reads before that.
    package var hasCommittedInTerm: Bool { role == .leader && log.commit >= termStartIndex }

    /// Whether this leader is the only voter. No other node can have replaced it, so reads need no confirmation.
    ///
    /// The getter changes nothing. It is `mutating` because every read of a key asks it, and must not copy the replica.
    package var leadsAlone: Bool {
        mutating get {
            hasCommittedInTerm && membership.outgoing.isEmpty && membership.voters.count == 1
                && membership.voters[0] == id
        }
    }

    /// The target of the current leadership transfer.
    package var transferringTo: NodeID? { transferTarget }

    /// The term of an entry in `firstIndex - 1 ... lastIndex`, or nil outside of this range.
    package func term(at index: LogIndex) -> Term? { log.term(at: index) }

    /// Whether the replica may campaign: it must be a voter without holes in its log, its snapshot must be in place,
    /// and no committed membership change may be unapplied.
    package var isPromotable: Bool {
        membership.isVoter(id) && (!isFaulty || mayLackEnd) && installing == nil && unappliedSnapshot <= log.applied
            && !log.hasUnappliedMembership
    }

    var softState: SoftState { SoftState(role: role, leader: leader, term: term) }
    var hardState: HardState { HardState(term: term, vote: vote, commit: log.commit) }

    // MARK: - Time

    /// Advances the time by one tick.
    package mutating func tick() {
        electionElapsed += 1
        if transferTicks > 0 { transferTicks -= 1 }
        if hasApplyReadFailed {
            hasApplyReadFailed = false
            isApplyReadPending = false
        }
        if role == .leader {
            tickLeader()
        } else if electionElapsed >= randomizedElectionTicks {
            resetElectionTimer()
            if !holdsBack { startPreVote() }
        }
    }

    private mutating func tickLeader() {
        heartbeatElapsed += 1
        if electionElapsed >= settings.electionTicks {
            electionElapsed = 0
            checkQuorum()
            if role != .leader { return }
            // The time for a leadership transfer is over, so proposals are accepted again.
            transferTarget = nil
        }
        if heartbeatElapsed >= settings.heartbeatTicks {
            heartbeatElapsed = 0
            broadcastHeartbeat(context: reads.count > 0 ? reads.round : 0)
        }
        leaveJointIfDue()
    }

    mutating func resetElectionTimer() {
        electionElapsed = 0
        randomizedElectionTicks =
            settings.electionTicks + Int(random.below(UInt64(settings.electionTicks)))
    }

    // MARK: - Messages

    /// Handles a message from a peer. Messages may arrive in any order and any number of times.
    package mutating func step(_ message: RaftMessage) {
        guard message.to == id, message.from != id, message.term <= Term.max / 2 else {
            anomalies.malformedMessages += 1
            return
        }
        // Ignore replies of nodes that are no members, so that they cannot depose a leader.
        if role == .leader, message.body.isReply, progressPosition(message.from) == nil { return }
        if message.term > term {
            guard acceptsHigherTerm(message) else { return }
        } else if message.term < term {
            answerLowerTerm(message)
            return
        }
        switch message.body {
        case .preVote(let request): handlePreVote(request, message)
        case .vote(let request): handleVote(request, message)
        case .preVoteReply(let isGranted): handlePreVoteReply(isGranted, message)
        case .voteReply(let isGranted): handleVoteReply(isGranted, message)
        case .doubtfulVote(let isPreVote): handleDoubtfulVote(isPreVote: isPreVote, message)
        case .append(let request):
            if followsLeader(message) { handleAppend(request, from: message.from) }
        case .heartbeat(let commit, let context):
            if followsLeader(message) { handleHeartbeat(commit: commit, context: context, from: message.from) }
        case .snapshot(let descriptor):
            if followsLeader(message) { handleSnapshot(descriptor) }
        case .timeoutNow: handleTimeoutNow()
        case .appendReply(let reply): handleAppendReply(reply, from: message.from)
        case .heartbeatReply(let context): handleHeartbeatReply(context: context, from: message.from)
        }
    }

    /// Adopts the higher term of the message, where it stands for an actual term. Returns false if the message must be
    /// ignored.
    private mutating func acceptsHigherTerm(_ message: RaftMessage) -> Bool {
        switch message.body {
        case .preVote, .vote:
            // The vote lease: a voter that hears from its leader does not help to replace it, unless the leader asked
            // for that.
            if isVoteLeaseHeld, !message.isTransferVote { return false }
            if case .vote = message.body { becomeFollower(term: message.term, leader: nil) }
        case .preVoteReply(granted: true), .doubtfulVote(isPreVote: true):
            // Contains the term that this replica asked about, in which there may never be an election.
            break
        case .append, .heartbeat, .snapshot:
            becomeFollower(term: message.term, leader: message.from)
        default:
            becomeFollower(term: message.term, leader: nil)
        }
        return true
    }

    /// Tells a sender with an older term about the current one, in cases where it could otherwise be stuck forever.
    private mutating func answerLowerTerm(_ message: RaftMessage) {
        switch message.body {
        case .append, .heartbeat, .snapshot:
            send(.heartbeatReply(context: 0), to: message.from)
        case .preVote:
            send(.preVoteReply(granted: false), to: message.from)
        default:
            break
        }
    }

    /// Follows the sender, which leads the current term. Returns false if that is impossible.
    private mutating func followsLeader(_ message: RaftMessage) -> Bool {
        guard role != .leader, term > 0 else {
            anomalies.malformedMessages += 1
            return false
        }
        if role != .follower { becomeFollower(term: term, leader: message.from) }
        leader = message.from
        electionElapsed = 0
        return true
    }

    mutating func send(_ body: RaftMessage.Body, to peer: NodeID) {
        messages.append(RaftMessage(from: id, to: peer, term: term, body: body))
    }

    mutating func sendAfterAppend(_ body: RaftMessage.Body, to peer: NodeID) {
        messagesAfterAppend.append(RaftMessage(from: id, to: peer, term: term, body: body))
    }

    // MARK: - Commands

    /// Appends a command for the state machine to the leader's log. Proposals are never forwarded to the leader,
    /// because only the leader may put timestamps into entries.
    package mutating func propose(_ data: [UInt8]) -> ProposeOutcome { propose(data, kind: .command) }

    /// Appends an entry that no state machine sees. Replicas pass it at the same index, and may take note of `data`.
    package mutating func proposeMark(_ data: [UInt8]) -> ProposeOutcome { propose(data, kind: .noop) }

    /// Proposes a membership change. See `ProposeOutcome.busy` for when it is refused.
    package mutating func proposeMembership(_ change: MembershipChange) -> ProposeOutcome {
        guard role == .leader else { return .notLeader(leader) }
        if case .recover = change { return .busy }
        guard hasCommittedInTerm, pendingMembershipIndex <= log.applied, change.applied(to: membership) != nil
        else { return .busy }
        let outcome = propose(change.encoded(), kind: .membership)
        if case .accepted(_, let index) = outcome { pendingMembershipIndex = index }
        return outcome
    }

    private mutating func propose(_ data: [UInt8], kind: EntryKind) -> ProposeOutcome {
        guard role == .leader else { return .notLeader(leader) }
        guard transferTarget == nil else { return .busy }
        let entry = Entry(term: term, index: log.lastIndex + 1, kind: kind, data: data)
        // A single proposal above the limit is accepted if no other is pending. Otherwise it could never be made.
        guard uncommittedBytes == 0 || uncommittedBytes + entry.footprint <= settings.maxUncommittedBytes
        else { return .busy }
        uncommittedBytes += entry.footprint
        log.append(entry)
        isReplicationDue = true
        return .accepted(term: term, index: entry.index)
    }

    /// Returns the entry that `data` would be in the log if nothing is under way and no other member has to get it. The
    /// shell may then write and apply it at once, and call `appendedAlone`, instead of `propose`.
    package mutating func entryAlone(_ data: [UInt8]) -> Entry? {
        guard leadsAlone, progress.count == 1, transferTarget == nil, writes.isEmpty, log.applied == log.lastIndex,
            log.stable == log.lastIndex, installing == nil, !isFaulty
        else { return nil }
        return Entry(term: term, index: log.lastIndex + 1, kind: .command, data: data)
    }

    /// The entry that `entryAlone` has just returned is on this node's disk, which is the majority, and is applied.
    package mutating func appendedAlone(_ entry: Entry) {
        log.appendApplied(entry)
        _ = progress[0].acceptedThrough(entry.index)
        // The next write of the hard state contains the commit index. Until then, it is not worth a write of its own.
        emittedHardState.commit = log.commit
    }

    /// Starts a pre-vote now, for example because the leader's node is known to be dead.
    package mutating func campaign() {
        guard role != .leader else { return }
        resetElectionTimer()
        startPreVote()
    }

    /// Drops the vote lease because the leader's node appears to be dead, so that another node can be elected at once
    /// (etcd's `ForgetLeader`). If the leader is alive, its next message restores it.
    package mutating func forgetLeader() {
        if role == .follower { leader = nil }
    }

    /// The replica may vote and campaign again. Its log contains everything that it ever acknowledged, or the leader's
    /// committed log has replaced it. Call this when `isRepaired` is true.
    package mutating func markRepaired() {
        isFaulty = false
        mayLackEnd = false
    }

    /// Ends the doubt about the end of the log if the replica has caught up. Returns whether it has. Mutating for the
    /// same reason as `leadsAlone`.
    package mutating func endDoubtIfRepaired() -> Bool {
        guard mayLackEnd, isRepaired else { return false }
        markRepaired()
        return true
    }

    /// Part of the acknowledged log is unreadable. The replica does not lead, vote or campaign until it is repaired.
    package mutating func markFaulty() {
        guard !isFaulty || mayLackEnd else { return }
        isFaulty = true
        mayLackEnd = false
        repairTerm = 0
        if role != .follower { becomeFollower(term: term, leader: nil) }
    }

    /// Whether a faulty replica has caught up with everything that it may have helped to commit. Its durable log must
    /// reach a commit index in the current leader's own term, because everything of earlier terms is below that. And it
    /// must reach what this leader had committed when the repair began. Example: node 1 has acknowledged entries 10 to
    /// 99 of term 2, and its disk goes back to entry 5. At entry 20, which is of term 2, it still lacks most of them.
    package var isRepaired: Bool {
        isFaulty && leader != nil && repairTerm == term && log.commit >= repairCommit && log.stable >= log.commit
            && unappliedSnapshot <= log.applied && log.term(at: log.commit) == term
    }
}

extension RaftMessage {
    var isTransferVote: Bool {
        if case .vote(let request) = body { return request.isTransfer }
        return false
    }
}

extension RaftMessage.Body {
    /// Whether the message is a reply to a leader or candidate.
    var isReply: Bool {
        switch self {
        case .preVoteReply, .voteReply, .doubtfulVote, .appendReply, .heartbeatReply: true
        default: false
        }
    }
}
