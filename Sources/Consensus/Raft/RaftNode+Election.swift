import Primitives

// Elections: PreVote, votes, CheckQuorum, leadership transfer.
extension RaftNode {
    /// Whether a leader is in contact: this replica leads, or has heard from the leader within an election timeout.
    var isVoteLeaseHeld: Bool { leader != nil && electionElapsed < settings.electionTicks }

    // MARK: - Roles

    /// Clears the vote only if the term grows. Stepping down within a term must not allow a second vote.
    private mutating func reset(term newTerm: Term) {
        if newTerm > term {
            term = newTerm
            vote = nil
        }
        leader = nil
        resetElectionTimer()
        heartbeatElapsed = 0
        forgetVotes()
        leadsInDoubt = false
        transferTicks = 0
        progress.removeAll()
        reads = ReadIndex()
        lease = ReadLease(promise: settings.leasePromise)
        hasDeferred = false
        hasPromptQuorum = false
        transferTarget = nil
        uncommittedBytes = 0
        isReplicationDue = false
        logReads.removeAll { $0.peer != id }
        snapshotNeeded.removeAll()
    }

    mutating func becomeFollower(term newTerm: Term, leader newLeader: NodeID?) {
        reset(term: newTerm)
        role = .follower
        leader = newLeader
    }

    private mutating func becomeLeader() {
        let isInDoubt = Quorum.voteResult(membership, granted: granted, rejected: rejected) != .won
        reset(term: term)
        role = .leader
        leader = id
        leadsInDoubt = isInDoubt
        // Nobody has more than this log.
        if mayLackEnd { markRepaired() }
        installProgress()
        // Any entry of the log may be a membership change that is not applied yet.
        pendingMembershipIndex = log.lastIndex
        termStartIndex = log.lastIndex + 1
        log.append(Entry(term: term, index: termStartIndex, kind: .noop))
        isReplicationDue = true
        heartbeatElapsed = settings.heartbeatTicks
    }

    // MARK: - Campaign

    /// Asks the other voters whether an election could be won, without changing their state.
    mutating func startPreVote() {
        guard role != .leader, isPromotable else { return }
        role = .preCandidate
        leader = nil
        forgetVotes()
        let request = VoteRequest(lastIndex: log.lastIndex, lastTerm: log.lastTerm)
        forEachOtherVoter { node, voter in
            node.messages.append(
                RaftMessage(from: node.id, to: voter, term: node.term + 1, body: .preVote(request))
            )
        }
        tallyOwn()
    }

    private mutating func forgetVotes() {
        granted.removeAll(keepingCapacity: true)
        rejected.removeAll(keepingCapacity: true)
        doubtful.removeAll(keepingCapacity: true)
    }

    /// Starts an election in the next term. The requests to the other voters go out while the own vote is still being
    /// written, but this replica only becomes leader once its vote is durable (see `tally`).
    ///
    /// The log must be durable before a request describes it. Otherwise, a candidate could crash, lose the end of its
    /// log, start another election in the same term, and win it with a vote that was granted for the longer log. (A
    /// group that does not sync its appends may lose them even so, but its replica is then faulty and does not
    /// campaign.)
    private mutating func startElection(isTransfer: Bool) {
        reset(term: term + 1)
        role = .candidate
        vote = id
        let request = VoteRequest(lastIndex: log.lastIndex, lastTerm: log.lastTerm, isTransfer: isTransfer)
        let isLogDurable = log.stable >= log.lastIndex
        forEachOtherVoter { node, voter in
            if isLogDurable {
                node.send(.vote(request), to: voter)
            } else {
                node.sendAfterAppend(.vote(request), to: voter)
            }
        }
    }

    private mutating func forEachOtherVoter(_ body: (inout RaftNode, NodeID) -> Void) {
        let voters = membership.voters
        let outgoing = membership.outgoing
        for voter in voters where voter != id { body(&self, voter) }
        for voter in outgoing where voter != id && !voters.contains(voter) { body(&self, voter) }
    }

    /// A reply to the current election.
    enum Vote {
        case granted
        case rejected
        /// Counts only if all voters agree.
        case doubtful
    }

    /// Counts the replica's own vote.
    mutating func tallyOwn() { tally(id, mayLackEnd ? .doubtful : .granted) }

    mutating func tally(_ voter: NodeID, _ vote: Vote) {
        guard membership.isVoter(voter), !granted.contains(voter), !rejected.contains(voter),
            !doubtful.contains(voter)
        else { return }
        switch vote {
        case .granted: granted.append(voter)
        case .rejected: rejected.append(voter)
        case .doubtful: doubtful.append(voter)
        }
        countVotes()
    }

    mutating func countVotes() {
        switch Quorum.voteResult(membership, granted: granted, rejected: rejected) {
        case .pending: if isUnanimous { won() }
        case .lost: becomeFollower(term: term, leader: nil)
        case .won: won()
        }
    }

    /// All voters of both majorities agree, although some of them may have forgotten what they acknowledged.
    private var isUnanimous: Bool {
        (membership.voters + membership.outgoing).allSatisfy {
            granted.contains($0) || doubtful.contains($0) || excused.contains($0)
        }
    }

    private mutating func won() {
        if role == .preCandidate {
            startElection(isTransfer: false)
        } else if !promise.holds, granted.contains(id) || doubtful.contains(id) {
            // Without its own durable vote, this replica could crash, forget the term, and lead it a second time with a
            // different log.
            becomeLeader()
        }
    }

    // MARK: - Votes

    /// Whether the candidate has every entry that this replica may have helped to commit.
    ///
    /// A replica that is no longer a voter may also vote for a shorter log. Example: a partition with a single copy
    /// moves from node 1 to node 2, and entry 101 is the change. Node 1 led until then and has written entry 102. Node
    /// 2 has entry 101, but does not know that it is committed, so it still needs the vote of node 1. If node 1
    /// insisted on entry 102, it would refuse forever.
    private func isComplete(_ request: VoteRequest) -> Bool {
        if log.isUpToDate(lastIndex: request.lastIndex, lastTerm: request.lastTerm) { return true }
        guard !membership.isVoter(id), !log.hasMembershipAhead else { return false }
        // Only if the same leader wrote both logs: the candidate's log then contains everything that this replica has
        // applied. Entries that a leader of another term wrote after the change may already be committed.
        return request.lastTerm == log.lastTerm && request.lastIndex >= log.applied
    }

    /// True if the message asks for a pre-vote that this replica refuses because its own log is more complete.
    package mutating func outranks(_ message: RaftMessage) -> Bool {
        guard case .preVote(let request) = message.body else { return false }
        return !log.isUpToDate(lastIndex: request.lastIndex, lastTerm: request.lastTerm)
    }

    /// Holes of a restored log, which the leader's snapshot has not replaced yet.
    private var agreesInHoles: Bool { agreesWithAll && isFaulty }

    /// This replica's vote only counts if all voters agree.
    private var isInDoubt: Bool { mayLackEnd || agreesInHoles }

    mutating func handlePreVote(_ request: VoteRequest, _ message: RaftMessage) {
        let isFree = message.term > term || vote == message.from || (vote == nil && leader == nil)
        let mayGrant = isFree && (agreesInHoles || isComplete(request))
        let isGranted = !isFaulty && mayGrant
        if isInDoubt, mayGrant {
            let body = RaftMessage.Body.doubtfulVote(isPreVote: true)
            messages.append(RaftMessage(from: id, to: message.from, term: message.term, body: body))
            return
        }
        if isGranted, role == .preCandidate, (request.lastTerm, request.lastIndex) > (log.lastTerm, log.lastIndex) {
            // Both campaigns would split the votes, and the other candidate has more.
            role = .follower
        }
        // This reply promises nothing, so it need not wait for the disk.
        messages.append(
            RaftMessage(
                from: id,
                to: message.from,
                term: isGranted ? message.term : term,
                body: .preVoteReply(granted: isGranted)
            )
        )
    }

    mutating func handleVote(_ request: VoteRequest, _ message: RaftMessage) {
        let isFree = vote == message.from || (vote == nil && leader == nil)
        guard !isFaulty || isInDoubt, isFree, agreesInHoles || isComplete(request) else {
            send(.voteReply(granted: false), to: message.from)
            return
        }
        vote = message.from
        electionElapsed = 0
        guard !promise.holds else {
            withheldVote = message
            return
        }
        sendAfterAppend(isInDoubt ? .doubtfulVote(isPreVote: false) : .voteReply(granted: true), to: message.from)
    }

    mutating func handlePreVoteReply(_ isGranted: Bool, _ message: RaftMessage) {
        guard role == .preCandidate else { return }
        // A granted reply contains the term of the planned election. A reply with another term belongs to an older
        // request.
        guard message.term == (isGranted ? term + 1 : term) else { return }
        tally(message.from, isGranted ? .granted : .rejected)
    }

    mutating func handleVoteReply(_ isGranted: Bool, _ message: RaftMessage) {
        guard role == .candidate else { return }
        tally(message.from, isGranted ? .granted : .rejected)
    }

    mutating func handleDoubtfulVote(isPreVote: Bool, _ message: RaftMessage) {
        guard role == (isPreVote ? .preCandidate : .candidate), message.term == (isPreVote ? term + 1 : term) else {
            return
        }
        tally(message.from, .doubtful)
    }

    /// The leader hands over its leadership. Starts an election at once, without PreVote and regardless of vote leases.
    mutating func handleTimeoutNow() {
        guard role == .follower else { return }
        // After that time, the leader may have given up the transfer and continued to lead.
        transferTicks = max(1, settings.electionTicks / 2)
        campaignIfTransferDue()
    }

    mutating func campaignIfTransferDue() {
        guard transferTicks > 0, role == .follower, isPromotable else { return }
        startElection(isTransfer: true)
    }

    // MARK: - Leadership

    /// Steps down if less than a quorum has answered within an election timeout.
    mutating func checkQuorum() {
        let active = Quorum.jointValue(progress) { $0.isRecentlyActive || $0.id == id ? 1 : 0 }
        for position in progress.indices { progress[position].isRecentlyActive = false }
        if active == 0 { becomeFollower(term: term, leader: nil) }
    }

    /// Hands the leadership to a voter as soon as its log is complete. Gives up after one election timeout. Proposals
    /// are refused in the meantime. A new target replaces the previous one.
    package mutating func transferLeadership(to target: NodeID) {
        guard role == .leader, target != id, target != transferTarget, membership.isVoter(target),
            let position = progressPosition(target)
        else { return }
        transferTarget = target
        electionElapsed = 0
        sendAll()
        if progress[position].match == log.lastIndex { send(.timeoutNow, to: target) }
    }
}
