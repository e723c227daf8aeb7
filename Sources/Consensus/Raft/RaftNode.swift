import Primitives

/// One replica of a Raft group: a pure state machine with etcd/raft's contract, including asynchronous storage writes.
///
/// Inputs are `tick`, `step`, `propose...`, `on...` and a few commands. All output comes from `takeReady(into:)`. There
/// is no I/O, clock, thread or hidden randomness: time is an input, and the random generator gets a seed. This type
/// changes roles and routes each input to its parts, which own the rest of the state.
///
/// Sources: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended version); Ongaro's
/// thesis (4.3 joint membership, 6.4 ReadIndex, 9.6 PreVote, 10.2.1 parallel writes); etcd-io/raft.
///
/// Choices and differences from etcd/raft:
/// - PreVote and CheckQuorum are always on. Read leases do not rely on them, but on promises. See `ReadLease`.
/// - Replicas may defer work that no commit waits for. See `releaseDeferred`.
/// - A candidate requests votes only once its log is durable, whereas etcd does not wait. See `Voter.campaign`.
/// - Appends are built in `takeReady`, so that all proposals of one turn share one message per follower.
/// - `ReadIndex` numbers its own rounds, and `PendingWrites` matches confirmations to writes instead of terms.
/// - Committed entries are applied only when they are also durable on this node.
/// - A replica is a large value, which a getter on a class's property copies (about twenty retains). Shells therefore
///   remember which replicas they have touched instead of polling `hasReady`, and some queries are `mutating`.
/// - No message from a peer can trap, or change anything at or below the commit index. Impossible input is ignored and
///   counted in `anomalies`.
package struct RaftNode: Sendable {
    package let id: NodeID
    package let group: GroupID
    package let settings: RaftSettings

    package private(set) var role: Role = .follower
    package private(set) var term: Term
    /// The leader of `term`, or nil if unknown.
    package private(set) var leader: NodeID?
    /// The applied membership.
    package private(set) var membership: Membership
    /// This leader needed doubtful votes to win, or was told of a fork, so committed entries may be lost.
    package private(set) var leadsInDoubt = false
    package private(set) var anomalies = RaftAnomalies()
    /// Voters that no longer exist, so a unanimous vote does not need them. Example: node 3's disk was replaced, and a
    /// replica that was restored a moment later does not know yet that the membership change is committed.
    package var excused: [NodeID] = []
    /// The replica does not campaign on its own yet, because others that may know more are still starting.
    package var holdsBack = false
    /// The next election leaves out this many terms, unless this replica hears from a leader first.
    package var termsToSkip: Term = 0
    /// All members keep their `LeasePromise`s, so this replica may rely on them when it leads.
    package var takesLeases = false
    /// A leader in doubt begins its term with `CopyCommand.doubt`, so that no successor has its log without knowing.
    package var recordsDoubt = false

    private var log: RaftLog
    private var storage: StorageHandoff
    private var applyQueue: ApplyQueue
    private var timers: RaftTimers
    private var voter: Voter
    private var tally = VoteTally()
    private var termCheck: TermCheck
    /// A voter has reported a fork to this replica, which has not led or followed since.
    private var knowsOfFork = false
    private var leadership: Leadership
    private var follower: Follower
    private var output: RaftOutput
    private var emittedSoftState: SoftState

    /// - Parameters:
    ///   - membership: the membership at `restored.snapshot?.index`, or the initial one.
    ///   - restored: the content of the disk. Committed entries above the snapshot appear in `Ready.committed` again.
    ///     Those that are not among `restored.entries` are requested by a `LogRead` with this node as the peer.
    ///   - mayLackEnd: the newest entries that this replica acknowledged, and its last votes, may be missing on the
    ///     disk. Example: the data directory was restored from last night's backup.
    ///   - mayLackTerms: it may also have forgotten terms, so it follows nobody before a `TermCheck`.
    ///   - seed: determines the election timeouts, and must differ from start to start.
    package init(
        id: NodeID,
        group: GroupID,
        membership: Membership,
        restored: RestoredReplica,
        mayLackEnd: Bool = false,
        mayLackTerms: Bool = false,
        settings: RaftSettings,
        seed: UInt64
    ) {
        self.id = id
        self.group = group
        self.membership = membership
        self.settings = settings
        term = restored.hardState.term
        log = RaftLog(restored)
        storage = StorageHandoff(restored: restored.hardState, commit: log.commit)
        applyQueue = ApplyQueue(id: id, settings: settings, lastIndex: log.lastIndex)
        timers = RaftTimers(settings: settings, seed: seed)
        voter = Voter(vote: restored.hardState.vote, promiseLength: settings.leasePromise)
        leadership = Leadership(id: id, settings: settings)
        follower = Follower(isDamaged: restored.isFaulty, mayLackEnd: mayLackEnd)
        termCheck = TermCheck(isDue: mayLackTerms, token: seed)
        output = RaftOutput(sender: id)
        emittedSoftState = SoftState(role: .follower, leader: nil, term: term)
        // Promises are not persisted, so the replica may have given one just before it restarted.
        if term > 0 || isFaulty { voter.givePromise() }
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
    /// Whether this leader has committed an entry of its own term. It serves no reads before that.
    package var hasCommittedInTerm: Bool { role == .leader && log.commit >= leadership.termStartIndex }
    package var vote: NodeID? { voter.vote }
    package var transferringTo: NodeID? { leadership.transfer.target }
    /// Acknowledged entries may be missing from the log. See `LogIntegrity`.
    package var isFaulty: Bool { follower.integrity.isFaulty }
    /// The replica is faulty, but at most its newest entries and votes are missing.
    package var mayLackEnd: Bool { follower.integrity.mayLackEnd }
    package var awaitsTermCheck: Bool { termCheck.isDue }
    /// The replica is damaged because it has committed entries that its leader lacks.
    package var isForked: Bool { follower.isDamaged && anomalies.refusedTruncations > 0 }
    package var tailGuard: TailGuard { follower.tailGuard.inEffect(for: id, in: membership) }
    private var isSnapshotApplied: Bool { applyQueue.snapshotIndex <= log.applied }
    @inline(__always)
    private var softState: SoftState { mutating get { SoftState(role: role, leader: leader, term: term) } }
    @inline(__always)
    private var hardState: HardState { mutating get { HardState(term: term, vote: voter.vote, commit: log.commit) } }

    /// Whether this leader is the only voter. No other node can have replaced it, so reads need no confirmation.
    package var leadsAlone: Bool {
        mutating get {
            hasCommittedInTerm && membership.outgoing.isEmpty && membership.voters.count == 1
                && membership.voters[0] == id
        }
    }

    /// The term of an entry in `firstIndex - 1 ... lastIndex`, or nil outside of this range.
    package func term(at index: LogIndex) -> Term? { log.term(at: index) }
    /// See `RaftLog.run(nearestTo:)`.
    package func run(nearestTo index: LogIndex) -> TermStart? { log.run(nearestTo: index) }

    package mutating func uncommittedEntries() -> UInt64 { log.lastIndex - log.commit }
    package mutating func currentVote() -> NodeID? { voter.vote }

    package func status() -> RaftStatus { leadership.status(of: self) }

    // MARK: - Time and messages

    package mutating func tick() {
        leadership.transfer.tick()
        applyQueue.retryFailedRead()
        guard role == .leader else {
            if timers.tickFollower(), !holdsBack { startPreVote() }
            return
        }
        let due = timers.tickLeader()
        if due.quorumCheck, !leadership.checkQuorum() { return stepDown() }
        if due.heartbeat { leadership.sendHeartbeats(commit: log.commit, output: &output) }
        leaveJointIfDue()
    }

    /// Sets a time that is later than all inputs so far. With leases, call it before each `takeReady`.
    @inline(__always) package mutating func advance(to now: Instant) {
        leadership.advance(to: now)
        if voter.advance(to: now) { promiseExpired() }
    }

    @inline(never) private mutating func promiseExpired() {
        if let request = voter.takeWithheldRequest(), request.term == term { step(request) }
        if role == .candidate { decideElection() }
    }

    /// Handles a message from a peer. Messages may arrive in any order and any number of times.
    package mutating func step(_ message: RaftMessage) {
        guard message.to == id, message.from != id, message.term <= Term.max / 2 else {
            anomalies.malformedMessages += 1
            return
        }
        // Ignore replies from non-members, so that they cannot depose a leader.
        if role == .leader, message.body.isReply, !leadership.replicator.isMember(message.from) { return }
        if message.term > term {
            guard acceptsHigherTerm(message) else { return }
        } else if message.term < term {
            if let reply = message.body.replyIfStale { output.send(reply, to: message.from, term: term) }
            return
        }
        switch message.body {
        case .preVote(let request): handlePreVote(request, in: message)
        case .vote(let request): handleVote(request, in: message)
        case .preVoteReply(let isGranted): handleBallot(isGranted ? .granted : .rejected, isPreVote: true, in: message)
        case .voteReply(let isGranted): handleBallot(isGranted ? .granted : .rejected, isPreVote: false, in: message)
        case .doubtfulVote(let isPreVote): handleBallot(.doubtful, isPreVote: isPreVote, in: message)
        case .append(let request):
            guard follow(message.from) else { return }
            let (from, tail) = (message.from, follower.tailGuard.inEffect(for: id, in: membership))
            follower.append(request, from: from, term: term, tail, &log, &storage, &applyQueue, &output, &anomalies)
        case .heartbeat(let commit, let context):
            guard follow(message.from) else { return }
            if !storage.isInstallingSnapshot {
                follower.learn(commit: commit, from: message.from, term: term, &log, &output, &anomalies)
            }
            if context != 0 { voter.givePromise() }
            output.send(.heartbeatReply(context: context), to: message.from, term: term)
        case .snapshot(let snapshot):
            if follow(message.from), !storage.isInstallingSnapshot, !log.needs(snapshot) { acknowledge(snapshot) }
        case .timeoutNow:
            if role == .follower { leadership.transfer.receiveOffer(electionTicks: settings.electionTicks) }
            campaignIfTransferDue()
        case .appendReply(let reply):
            leadership.handle(reply, from: message.from, log: &log, output: &output, anomalies: &anomalies)
        case .heartbeatReply(let round):
            let last = log.lastIndex
            leadership.handleHeartbeatReply(round, from: message.from, term: term, lastIndex: last, output: &output)
        case .termCheck: if role == .leader { leadership.checkTerm(for: message, commit: log.commit, output: &output) }
        case .termConfirmed(let token):
            guard termCheck.confirm(token: token), follow(message.from) else { return }
            // The leader resumes its probes.
            output.send(.heartbeatReply(context: 0), to: message.from, term: term)
        case .forkReport: if role == .leader, !leadsInDoubt { reelectInDoubt() }
        }
    }

    /// Adopts the message's term, unless a pre-vote merely proposes it. Returns false if the message must be ignored.
    @inline(never) private mutating func acceptsHigherTerm(_ message: RaftMessage) -> Bool {
        switch message.body {
        case .preVote, .vote:
            // The vote lease: a voter in contact with its leader helps to replace it only at that leader's request.
            if leader != nil, timers.isWithinElectionTimeout, !message.isTransferVote { return false }
            if case .vote = message.body { become(.follower, term: message.term) }
        case .preVoteReply(granted: true), .doubtfulVote(isPreVote: true): break
        default: become(.follower, term: message.term)
        }
        return true
    }

    // MARK: - Roles

    @inline(never) private mutating func become(_ newRole: Role, term newTerm: Term) {
        invariant(newTerm >= term, "the term never decreases", "\(newTerm) after \(term)")
        // Stepping down within a term must not allow a second vote.
        if newTerm > term { voter.startNewTerm() }
        term = newTerm
        role = newRole
        leader = newRole == .leader ? id : nil
        leadsInDoubt = false
        timers.drawElectionTimeout()
        tally.reset()
        leadership.reset()
        output.dropRequests()
    }

    private mutating func stepDown() { if role != .follower { become(.follower, term: term) } }

    /// Accepts the sender as the leader of the current term. Returns false if that is impossible, or too early.
    private mutating func follow(_ sender: NodeID) -> Bool {
        guard role != .leader, term > 0 else {
            anomalies.malformedMessages += 1
            return false
        }
        guard !termCheck.isDue else {
            output.send(termCheck.request(in: term), to: sender, term: term)
            return false
        }
        stepDown()
        leader = sender
        termsToSkip = 0
        knowsOfFork = false
        timers.restartElectionTimer()
        return true
    }

    private mutating func becomeLeader() {
        invariant(role == .candidate && voter.vote == id, "a leader has voted for itself", "\(role), term \(term)")
        invariant(!follower.isDamaged && !storage.isInstallingSnapshot, "a leader has a usable log", "term \(term)")
        let isUnanimous = !tally.hasQuorum(in: membership)
        let isInDoubt = exchange(&knowsOfFork, with: false) || isUnanimous
        become(.leader, term: term)
        leadsInDoubt = isInDoubt
        // This log has won the election, so there is no better one to catch up with.
        follower.markRepaired()
        follower.tailGuard = .off
        termCheck.noteWin()
        let command = isInDoubt && recordsDoubt ? CopyCommand.doubt.encoded : nil
        leadership.start(term: term, membership: membership, command: command, isUnanimous: isUnanimous, log: &log)
        timers.startHeartbeats()
    }

    /// Starts a term that it will lead in doubt. If another replica wins, that one gets the fork's report as well.
    @inline(never) private mutating func reelectInDoubt() {
        knowsOfFork = true
        if isPromotable { startElection(isTransfer: true) } else { stepDown() }
    }

    // MARK: - Elections

    /// Whether the replica may campaign.
    package var isPromotable: Bool {
        membership.isVoter(id) && !follower.isDamaged && !storage.isInstallingSnapshot && isSnapshotApplied
            && !log.hasUnappliedMembership
    }

    /// Whether a vote is waiting for a lease promise to expire, so the replica needs `advance` soon.
    package var awaitsPromise: Bool {
        mutating get { voter.isBoundByPromise && (voter.isWithholdingVote || role == .candidate) }
    }

    /// Starts a pre-vote now, for example because the leader's node is known to be dead.
    package mutating func campaign() {
        guard role != .leader else { return }
        timers.drawElectionTimeout()
        startPreVote()
    }

    /// Drops the vote lease because the leader's node appears to be dead, so that another node is elected promptly
    /// (etcd's `ForgetLeader`). If the leader is alive, its next message restores it.
    package mutating func forgetLeader() { if role == .follower { leader = nil } }

    /// A voter has a new link, so it may have restarted on an older disk. Call this before that link's first message.
    package mutating func onVoterConnected(_ voter: NodeID) { if role == .candidate { tally.distrust(voter) } }

    /// True if the message asks for a pre-vote that this replica refuses because its own log is more complete.
    package mutating func outranks(_ message: RaftMessage) -> Bool {
        guard case .preVote(let request) = message.body else { return false }
        return !log.isUpToDate(lastIndex: request.lastIndex, lastTerm: request.lastTerm)
    }

    /// Asks the other voters whether an election could be won, without changing their state.
    private mutating func startPreVote() {
        guard isPromotable else { return }
        role = .preCandidate
        leader = nil
        tally.reset()
        let request = VoteRequest(lastIndex: log.lastIndex, lastTerm: log.lastTerm)
        for peer in membership.electorate where peer != id { output.send(.preVote(request), to: peer, term: term + 1) }
        count(mayLackEnd ? .doubtful : .granted, from: id)
    }

    @inline(never) private mutating func startElection(isTransfer: Bool) {
        become(.candidate, term: term + 1 + exchange(&termsToSkip, with: 0))
        voter.campaign(as: id, term: term, in: membership, log: log, isTransfer: isTransfer, output: &output)
    }

    @inline(never) private mutating func handleBallot(_ ballot: Ballot, isPreVote: Bool, in message: RaftMessage) {
        // A granted pre-vote carries the term of the planned election. Any other term belongs to an older request.
        let expectedTerm = isPreVote && ballot != .rejected ? term + 1 : term
        guard role == (isPreVote ? .preCandidate : .candidate), message.term == expectedTerm else { return }
        count(ballot, from: message.from)
    }

    private mutating func count(_ ballot: Ballot, from member: NodeID) {
        if membership.isVoter(member), tally.record(ballot, from: member) { decideElection() }
    }

    private mutating func decideElection() {
        switch tally.result(in: membership, excused: excused) {
        case .pending: break
        case .lost: stepDown()
        case .won where role == .preCandidate: startElection(isTransfer: false)
        case .won:
            // Without its own durable vote, it could crash, forget the term, and lead it again with a different log.
            if !voter.isBoundByPromise, tally.hasSupport(of: id) { becomeLeader() }
        }
    }

    private func ballot(for request: VoteRequest, in message: RaftMessage) -> Ballot {
        guard message.term > term || voter.isAvailable(to: message.from, leader: leader) else { return .rejected }
        return follower.integrity.ballot(
            isCandidateComplete: log.isCovered(by: request, isVoter: membership.isVoter(id))
        )
    }

    @inline(never) private mutating func handlePreVote(_ request: VoteRequest, in message: RaftMessage) {
        let ballot = ballot(for: request, in: message)
        if ballot == .granted, role == .preCandidate, (request.lastTerm, request.lastIndex) > (lastTerm, lastIndex) {
            // Two campaigns would split the vote, so yield to the more complete log.
            role = .follower
        }
        output.send(ballot.reply(isPreVote: true), to: message.from, term: ballot == .rejected ? term : message.term)
    }

    @inline(never) private mutating func handleVote(_ request: VoteRequest, in message: RaftMessage) {
        let ballot = ballot(for: request, in: message)
        if ballot != .rejected {
            timers.restartElectionTimer()
            termCheck.noteVote(in: term)
        }
        voter.answer(message, with: ballot, output: &output)
    }

    /// Hands the leadership to a voter as soon as its log is complete. Gives up after one election timeout. Proposals
    /// are refused in the meantime. A new target replaces the previous one.
    package mutating func transferLeadership(to target: NodeID) {
        guard role == .leader, target != id, target != transferringTo, membership.isVoter(target) else { return }
        timers.restartElectionTimer()
        leadership.startTransfer(to: target, lastIndex: log.lastIndex, output: &output)
    }

    @inline(__always) private mutating func campaignIfTransferDue() {
        if leadership.transfer.hasOffer, role == .follower, isPromotable { startElection(isTransfer: true) }
    }

    // MARK: - Leading

    /// Appends a command for the state machine to the leader's log. Proposals are never forwarded to the leader,
    /// because only the leader may put timestamps into entries.
    package mutating func propose(_ data: [UInt8]) -> ProposeOutcome { propose(data, kind: .command) }

    /// Appends a barrier entry. State machines skip it, but all replicas reach it at one index and may read `data`.
    package mutating func proposeBarrier(_ data: [UInt8]) -> ProposeOutcome { propose(data, kind: .noop) }

    /// Proposes a membership change. See `ProposeOutcome.busy` for when it is refused.
    package mutating func proposeMembership(_ change: MembershipChange) -> ProposeOutcome {
        guard role == .leader else { return .notLeader(leader) }
        guard leadership.allows(change, of: membership, log: log) else { return .busy }
        return propose(change.encoded(), kind: .membership)
    }

    @inline(__always) private mutating func propose(_ data: [UInt8], kind: EntryKind) -> ProposeOutcome {
        guard role == .leader else { return .notLeader(leader) }
        let entry = Entry(term: term, index: log.lastIndex + 1, kind: kind, data: data)
        return leadership.propose(entry, to: &log) ? .accepted(term: term, index: entry.index) : .busy
    }

    /// The fast path of a single-member group with nothing in flight: returns the entry that `data` would become.
    /// Instead of calling `propose`, the shell may write and apply it immediately, and then call `appendedAlone`.
    package mutating func entryAlone(_ data: [UInt8]) -> Entry? {
        guard leadsAlone, leadership.replicator.memberCount == 1, leadership.transfer.target == nil, storage.isIdle,
            log.applied == log.lastIndex, log.stable == log.lastIndex
        else { return nil }
        return Entry(term: term, index: log.lastIndex + 1, kind: .command, data: data)
    }

    /// The entry that `entryAlone` has just returned is on this node's disk, which is a quorum, and is applied.
    package mutating func appendedAlone(_ entry: Entry) {
        log.appendApplied(entry)
        _ = leadership.replicator.noteDurable(through: entry.index)
        storage.deferCommit(log.commit)
    }

    /// Requests a linearizable read. A `ReadState` with the same `context` confirms it.
    ///
    /// Returns false if this replica is not the leader, if too many reads are waiting, or if no entry of its own term
    /// is committed yet, because only then is its commit index known to be current. When the leadership ends (see
    /// `Ready.softState`), reads without a `ReadState` are lost, and the caller must fail or retry them. Contexts need
    /// not be unique.
    package mutating func readIndex(context: UInt64) -> Bool {
        hasCommittedInTerm && leadership.addRead(context: context, index: log.commit, limit: settings.maxPendingReads)
    }

    /// Returns whether a read that arrived before `now` may be answered immediately.
    package mutating func useLease(at now: Instant) -> LeaseStatus { leadership.useLease(at: now) }

    /// Sends these followers no entries until the next call, because their links are full. Heartbeats continue.
    package mutating func throttle(_ followers: [NodeID]) { leadership.replicator.throttle(followers) }
    package var isThrottled: Bool { role == .leader && leadership.replicator.isThrottled }
    /// Whether the next Ready may depend on `throttle`.
    @inline(__always) package var heedsThrottle: Bool {
        mutating get { isThrottled || leadership.replicator.hasUnsent(lastIndex: log.lastIndex) }
    }
    package func hasEntriesInFlight(to follower: NodeID) -> Bool {
        leadership.replicator.hasEntriesInFlight(to: follower)
    }

    /// The number of voters, including this leader, that are at most `slack` entries behind it.
    package mutating func upToDateVoters(within slack: LogIndex, isInReach: (NodeID) -> Bool) -> Int {
        leadership.replicator.upToDateVoters(within: slack, of: log.lastIndex, isInReach: isInReach)
    }

    // MARK: - Ready

    /// Whether `takeReady` would return anything.
    package mutating func hasReady() -> Bool {
        storage.hasUnwritten(in: log) || storage.mustEmit(hardState) || !output.isEmpty || leadership.hasReady()
            || applyQueue.hasSnapshot || hasNewSoftState || canApply
    }

    @inline(__always) private var hasNewSoftState: Bool {
        mutating get {
            term != emittedSoftState.term || role != emittedSoftState.role || leader != emittedSoftState.leader
        }
    }

    @inline(__always) private var canApply: Bool { mutating get { applyQueue.hasEntries(in: log, role: role) } }

    package mutating func takeReadyIfAny(into ready: inout Ready) -> Bool {
        guard hasReady() else { return false }
        takeReady(into: &ready)
        return true
    }

    /// Moves all pending work into `ready`, and replaces its previous content. Nothing is handed out twice.
    ///
    /// After a Ready with `mustSync`, call `onAppended(term:index:)` once the write is durable, with the values that
    /// `term` and `lastIndex` have when this method returns.
    package mutating func takeReady(into ready: inout Ready) {
        assert(role == .leader ? !isFaulty : leadership.replicator.memberCount == 0, "only an intact leader replicates")
        log.assertInvariants()
        ready.removeAll()
        if role == .leader {
            leadership.confirmReadsIfDue(takingLease: takesLeases, commit: log.commit, output: &output)
        }
        if storage.hasUnwritten(in: log) { log.takeUnwritten(into: &ready.entries) }
        if leadership.replicator.isDue { leadership.replicate(newest: ready.entries, log: &log, output: &output) }
        if hasNewSoftState {
            emittedSoftState = softState
            ready.softState = softState
        }
        if !output.isEmpty { output.take(into: &ready) }
        leadership.takeReads(into: &ready)
        storage.take(into: &ready, hardState: hardState, log: &log)
        if applyQueue.hasSnapshot {
            ready.snapshot = applyQueue.takeSnapshot()
        } else if canApply {
            applyQueue.takeEntries(into: &ready, log: &log, role: role)
        }
    }

    /// Releases what `RaftSettings.deferral` has held back long enough, and returns true if so. Call every 10 ms or so.
    /// With `awaited`, reads wait for a follower to apply that entry, so nothing that it needs is held back.
    @discardableResult package mutating func releaseDeferred(awaited: LogIndex = 0) -> Bool {
        applyQueue.releaseDeferred(through: max(awaited, log.commit))
        if awaited > 0, role == .leader { leadership.replicator.scheduleAll() }
        return leadership.replicator.releaseDeferred() || role == .follower && log.applying < log.appliableEnd
    }

    /// Has a follower hand out these entries together, and no later ones with them. It waits until all of them can be
    /// applied, whatever `releaseDeferred` says, so the caller must bound that wait. Needs the deferral `.entries`.
    package mutating func expectRun(_ run: ClosedRange<LogIndex>?) { applyQueue.run = run }

    /// Whether this leader holds something back from a follower until a later `releaseDeferred`.
    package var hasDeferred: Bool { leadership.replicator.hasDeferred }

    /// If there are entries to write, and `bytes` or more to apply, hands out nothing to apply until `resumeApplying`,
    /// and returns true. Disks and followers can then work on the new entries while the shell applies the old ones.
    @inline(__always) package mutating func postponeApplying(ofAtLeast bytes: Int) -> Bool {
        guard !applyQueue.takeResumed(), storage.hasUnwritten(in: log), canApply else { return false }
        return log.hasUnapplied(bytes: bytes) && pauseApplying()
    }

    /// Hands out nothing to apply until `resumeApplying`. Returns false if there is nothing to apply anyway.
    package mutating func pauseApplying() -> Bool {
        guard canApply else { return false }
        applyQueue.pause()
        return true
    }

    package mutating func resumeApplying() { applyQueue.resume() }

    /// Storage confirms the write that was handed out at this term and last index, and all writes before it. Entries
    /// that were truncated since then do not count. Call this in the order of the Readys.
    package mutating func onAppended(term writeTerm: Term, index: LogIndex) {
        guard let write = storage.complete(term: writeTerm, index: index) else {
            anomalies.unknownWrites += 1
            return
        }
        log.stableTo(write.validThrough)
        if role == .leader {
            leadership.noteDurable(&log)
        } else if role == .candidate, write.term == term, write.vote == id {
            count(mayLackEnd ? .doubtful : .granted, from: id)
        }
    }

    /// The state machine and the membership include everything up to `index`.
    @inline(__always) package mutating func onApplied(_ index: LogIndex) {
        log.appliedTo(index)
        leaveJointIfDue()
        campaignIfTransferDue()
    }

    /// Takes the answer to a `LogRead`: consecutive entries from `read.from` on, or none if they are no longer
    /// retained. Every `LogRead` must be answered, or its follower waits forever. A late answer is harmless.
    package mutating func onEntriesRead(_ read: LogRead, entries: [Entry]) {
        guard read.peer != id else { return applyQueue.receive(entries, for: read, log: log, anomalies: &anomalies) }
        leadership.replicator.send(entries, for: read, log: &log, output: &output, anomalies: &anomalies)
    }

    /// Removes entries up to `index` from memory, because they are in segments. See `RaftLog.evict`.
    package mutating func evictEntries(upTo index: LogIndex) { log.evict(upTo: index) }
    package mutating func evictMore(atMost limit: Int) -> Int { log.evictMore(atMost: limit) }

    /// Removes entries up to `index` from the retained log, but only applied ones.
    package mutating func compactLog(upTo index: LogIndex) { log.compact(upTo: index) }

    // MARK: - Membership

    /// Applies a committed `.membership` entry, and returns the resulting membership. Call it in the order of the log,
    /// before `onApplied` for that entry. An invalid change has no effect on any replica.
    @discardableResult
    package mutating func applyMembership(_ data: [UInt8]) throws(DecodeError) -> Membership {
        let change = try MembershipChange(decoding: data)
        // A snapshot that was just restored already contains this entry, which belongs to an older batch.
        if isSnapshotApplied, let changed = change.applied(to: membership) { install(changed) }
        return membership
    }

    private mutating func install(_ changed: Membership) {
        if membership.isJoint, !changed.isJoint { storage.noteLeftJoint() }
        membership = changed
        if role == .leader, !leadership.adopt(membership, term: term, log: &log, output: &output) { stepDown() }
    }

    @inline(__always) private mutating func leaveJointIfDue() {
        if settings.leavesJointAutomatically, role == .leader, membership.isJoint { _ = proposeMembership(.leaveJoint) }
    }

    // MARK: - Snapshots and repair

    /// Prepares the replacement of log and state by a snapshot. Call this before storage starts. Until
    /// `restoreSnapshot` or `abandonSnapshot`, appends are ignored, no entries are handed out, and no election starts.
    /// Storage must do the replacement after all writes that were handed out so far. If the result is false, the
    /// snapshot is not needed, and the disk must not be changed.
    package mutating func prepareSnapshot(_ descriptor: SnapshotDescriptor) -> Bool {
        guard !storage.isInstallingSnapshot, role != .leader, log.needs(descriptor) else { return false }
        // Nothing shows that the snapshot continues this log.
        if case .against = tailGuard {
            anomalies.refusedTruncations += 1
            return false
        }
        stepDown()
        storage.beginSnapshot()
        output.dropAcknowledgements()
        return true
    }

    /// The prepared snapshot did not arrive or could not be stored. The old log is unchanged.
    package mutating func abandonSnapshot() { storage.endSnapshot() }

    /// The shell has stored a snapshot durably, and replaced the log on disk by the entries
    /// `firstRetained...descriptor.index`, or by an empty log if `firstRetained` is higher. `termStarts` covers these
    /// entries. The next Ready contains `snapshot`, and the leader is notified.
    ///
    /// Returns false if the snapshot is stale or part of the log. The log on disk must not be replaced in that case, so
    /// call `prepareSnapshot` first.
    package mutating func restoreSnapshot(
        _ descriptor: SnapshotDescriptor,
        firstRetained: LogIndex,
        termStarts: [TermStart]
    ) -> Bool {
        storage.endSnapshot()
        guard role != .leader else { return false }
        defer { acknowledge(descriptor) }
        guard log.needs(descriptor) else { return false }
        stepDown()
        log.restore(descriptor, firstRetained: firstRetained, termStarts: termStarts)
        storage.noteLogReplaced()
        membership = descriptor.membership
        applyQueue.restore(descriptor)
        return true
    }

    @inline(never) private mutating func acknowledge(_ snapshot: SnapshotDescriptor) {
        log.fastForward(to: snapshot)
        if let leader { output.acknowledge(through: log.commit, to: leader, term: term) }
    }

    /// The snapshot that `Ready.snapshotNeeded` asked for was delivered, and the follower has everything up to `index`.
    /// `index` is nil if the delivery failed. In both cases, the leader probes the follower to find out where it is.
    package mutating func onSnapshotSent(to peer: NodeID, through index: LogIndex?) {
        leadership.replicator.noteSnapshotSent(to: peer, through: index)
    }

    /// A member reports that its log is damaged and will be replaced by a snapshot. Its earlier acknowledgements no
    /// longer count. Nothing that they helped to commit is lost if the snapshot reaches the current commit index.
    package mutating func onPeerDamaged(_ peer: NodeID) {
        leadership.replicator.noteDamaged(peer, lastIndex: log.lastIndex)
    }

    /// Whether the peer has lost entries that it had acknowledged. It may vote again as soon as it has a snapshot, so
    /// this snapshot must include everything that its acknowledgements helped to commit. The commit index of a leader
    /// that has committed an entry in its term is enough.
    package func isDamaged(_ peer: NodeID) -> Bool { leadership.replicator.isDamaged(peer) }

    /// Part of the acknowledged log is unreadable. The replica does not lead, vote or campaign until it is repaired.
    package mutating func markFaulty() {
        follower.markDamaged(isForked: anomalies.refusedTruncations > 0)
        stepDown()
    }

    /// Changes how the end of the log is protected. A leader's needs no protection.
    package mutating func guardTail(_ new: TailGuard) { if role != .leader { follower.tailGuard = new } }
    package var isWaitingWithTail: Bool { follower.tailGuard == .waiting }

    /// Whether a faulty replica has caught up with everything that it may have helped to commit.
    package var isRepaired: Bool {
        leader != nil && isSnapshotApplied && follower.integrity.hasCaughtUp(log, term: term)
    }

    /// Lets the replica vote and campaign again, once it `isRepaired` or the leader's log has replaced its own.
    package mutating func markRepaired() { follower.markRepaired() }

    /// Clears `mayLackEnd` and returns true if the replica has caught up.
    package mutating func endDoubtIfRepaired() -> Bool {
        guard mayLackEnd, isRepaired else { return false }
        markRepaired()
        return true
    }
}
