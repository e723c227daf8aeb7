import Primitives
import Testing

@testable import Raft

/// Rules that only matter at a bound, or after a rare failure. The replica is node 1 of three.
@Suite struct SafeguardTests {
    private func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }

    private func replica(_ restored: RestoredReplica = RestoredReplica(), mayLackEnd: Bool = false) -> RaftNode {
        var settings = RaftSettings(maxPendingReads: 1)
        settings.leasePromise = .milliseconds(100)
        return RaftNode(
            id: NodeID(1),
            group: .control,
            membership: Membership(voters: [NodeID(1), NodeID(2), NodeID(3)]),
            restored: restored,
            mayLackEnd: mayLackEnd,
            settings: settings,
            seed: 1
        )
    }

    /// Has committed entry 1 of term 1 with node 2.
    private func leader() throws -> RaftNode {
        var node = replica()
        node.campaign()
        try node.hear(.preVoteReply(granted: true))
        try node.hear(.voteReply(granted: true))
        try node.hear(.appendReply(AppendReply(index: 1)))
        return node
    }

    /// A leader whose followers have acknowledged everything, right after a round of heartbeats.
    private func deferringLeader(electionTicks: Int = 12) throws -> RaftNode {
        var settings = RaftSettings(electionTicks: electionTicks)
        settings.deferral = .commits
        var node = RaftNode(
            id: NodeID(1),
            group: .control,
            membership: Membership(voters: [NodeID(1), NodeID(2), NodeID(3)]),
            restored: RestoredReplica(),
            settings: settings,
            seed: 1
        )
        node.campaign()
        try node.hear(.preVoteReply(granted: true))
        try node.hear(.voteReply(granted: true))
        for follower: UInt64 in [2, 3] { try node.hear(.appendReply(AppendReply(index: 1)), from: follower) }
        node.tick()
        try node.settle()
        return node
    }

    @Test("only a follower that has just taken entries gets no heartbeat, and only for one interval")
    func entriesAsHeartbeats() throws {
        var node = try deferringLeader()
        _ = node.propose([1])
        try node.settle()
        try node.hear(.appendReply(AppendReply(index: 2)))
        let first = node.nextHeartbeats()
        // This acknowledgement is late, so it says nothing about when the follower last heard from its leader.
        try node.hear(.appendReply(AppendReply(index: 2)), from: 3)
        let second = node.nextHeartbeats()
        #expect([first, second] == [[3], [2, 3]])
    }

    @Test("entries replace no heartbeats that a read waits for, or if elections start early", arguments: [true, false])
    func heartbeatsBesideEntries(isReading: Bool) throws {
        var node = try deferringLeader(electionTicks: isReading ? 12 : 9)
        _ = node.propose([1])
        if isReading { _ = node.readIndex(context: 1) }
        try node.settle()
        try node.hear(.appendReply(AppendReply(index: 2)))
        let receivers = node.nextHeartbeats()
        #expect(receivers == [2, 3])
    }

    @Test("a lease needs a quorum, is renewed at half time, ends before the promises, and with the membership")
    func lease() throws {
        var node = try leader()
        node.takesLeases = true
        let admitted = [node.readIndex(context: 7), node.readIndex(context: 8)]
        try node.settle()
        try node.hear(.heartbeatReply(context: 2))
        var states = [node.useLease(at: at(1))]
        try node.hear(.heartbeatReply(context: 1))
        for time: UInt64 in [45, 46, 89, 90] { states.append(node.useLease(at: at(time))) }
        _ = node.proposeMembership(.setLearners([NodeID(4)]))
        try node.settle()
        try node.hear(.appendReply(AppendReply(index: 2)))
        states.append(node.useLease(at: at(1)))
        #expect(admitted == [true, false])
        #expect(states == [.none, .leased, .renewing, .leased, .none, .none])
    }

    @Test("a vote waits for a promise to end, even for one from before a restart", arguments: [true, false])
    func promise(hasRestarted: Bool) throws {
        var node = replica(RestoredReplica(hardState: HardState(term: hasRestarted ? 1 : 0)))
        if !hasRestarted { try node.hear(.heartbeat(commit: 0, context: 1)) }
        var sent = [try node.hear(.vote(VoteRequest(lastIndex: 0, lastTerm: 0, isTransfer: true)), term: 2)]
        let isWaiting = node.awaitsPromise
        for time: UInt64 in [10, 109, 110] {
            node.advance(to: at(time))
            sent.append(try node.settle())
        }
        #expect(isWaiting && sent == [[], [], [], [.voteReply(granted: true)]])
    }

    @Test("a candidate waits for its own promise too, and an empty disk may have forgotten one")
    func ownPromise() throws {
        var (node, wiped) = (replica(RestoredReplica(hardState: HardState(term: 1))), replica(mayLackEnd: true))
        node.campaign()
        try node.hear(.preVoteReply(granted: true), term: 2)
        try node.hear(.voteReply(granted: true), term: 2)
        let isWaiting = node.awaitsPromise
        for time: UInt64 in [10, 110] { node.advance(to: at(time)) }
        #expect(isWaiting && node.role == .leader && !node.leadsInDoubt)
        let sent = try wiped.hear(.vote(VoteRequest(lastIndex: 0, lastTerm: 0)))
        #expect(sent.isEmpty)
    }

    @Test("a replica in doubt takes a heartbeat's commit index only for an entry of the leader's term")
    func heartbeatEndsDoubt() throws {
        var node = replica(mayLackEnd: true)
        let entries = [Entry(term: 1, index: 1), Entry(term: 2, index: 2)]
        let request = AppendRequest(previousIndex: 0, previousTerm: 0, commit: 0, entries: entries)
        try node.hear(.append(request), term: 2)
        for unproven: LogIndex in [1, 3] { try node.hear(.heartbeat(commit: unproven, context: 0), term: 2) }
        #expect(node.commitIndex == 0 && node.anomalies.commitsBeyondLog == 0)
        try node.hear(.heartbeat(commit: 2, context: 0), term: 2)
        #expect(node.commitIndex == 2 && node.isRepaired)
    }

    @Test("a lease counts from the start of its round, and an earlier round does not renew it")
    func leaseStart() {
        var lease = ReadLease(promise: .milliseconds(100))
        lease.began(round: 1, at: at(0))
        lease.began(round: 2, at: at(50))
        lease.confirmed(round: 2)
        lease.began(round: 3, at: at(60))
        lease.confirmed(round: 2)
        #expect(lease.isHeld(at: at(89)) && !lease.isHeld(at: at(90)))
    }

    @Test("heartbeats repeat a read's round; a lease needs permission, and ends with a term", arguments: [false, true])
    func leaseEnd(takesLeases: Bool) throws {
        var node = try leader()
        node.takesLeases = takesLeases
        _ = node.readIndex(context: 7)
        try node.settle()
        node.tick()
        let sent = try node.hear(.heartbeatReply(context: 1))
        let isLeased = node.useLease(at: at(1)) == .leased
        try node.hear(.heartbeat(commit: 0, context: 0), term: 2)
        let hasEnded = node.useLease(at: at(1)) == LeaseStatus.none
        #expect(sent.contains(.heartbeat(commit: 1, context: 1)))
        #expect(isLeased == takesLeases && hasEnded)
    }

    @Test("a leader neither counts on a learner nor hands over to it, takes no snapshot, and resigns when damaged")
    func leaderRefusals() throws {
        var node = try leader()
        _ = node.proposeMembership(.setLearners([NodeID(4)]))
        try node.settle()
        for peer: UInt64 in [2, 4] { try node.hear(.appendReply(AppendReply(index: 2)), from: peer) }
        node.transferLeadership(to: NodeID(4))
        let voters = node.upToDateVoters(within: 0) { _ in true }
        let isPrepared = node.prepareSnapshot(SnapshotDescriptor(index: 9, term: 1, membership: node.membership))
        #expect(voters == 2 && node.transferringTo == nil && !isPrepared)
        node.markFaulty()
        #expect(node.role == .follower)
    }

    @Test("the last voter does not lead alone before the joint membership ends, and that end is synced")
    func endOfJoint() throws {
        var (node, ready) = (try leader(), Ready())
        _ = node.proposeMembership(.enterJoint(voters: [NodeID(1)], learners: []))
        try node.settle()
        try node.hear(.appendReply(AppendReply(index: 2)))
        let isAlone = node.leadsAlone
        node.step(RaftMessage(from: NodeID(2), to: node.id, term: 1, body: .appendReply(AppendReply(index: 3))))
        node.takeReady(into: &ready)
        try node.applyMembership(MembershipChange.leaveJoint.encoded())
        node.takeReady(into: &ready)
        #expect(!isAlone && ready.mustSync && ready.hardState?.commit == 3)
    }

    @Test("a former voter accepts a shorter log only from the same term, and with no membership change ahead")
    func shorterLog() {
        let rows: [(EntryKind, Term, Bool)] = [(.command, 2, true), (.command, 1, false), (.membership, 2, false)]
        for (kind, term, isCovered) in rows {
            let entries = [Entry(term: 2, index: 1), Entry(term: 2, index: 2, kind: kind)]
            let log = RaftLog(RestoredReplica(lastIndex: 2, entries: entries))
            #expect(log.isCovered(by: VoteRequest(lastIndex: 1, lastTerm: term), isVoter: false) == isCovered)
        }
    }

    @Test("a leader reports its progress, and is not moved by impossible messages or by strangers")
    func figures() throws {
        var node = try leader()
        let recovery = node.proposeMembership(.recover(voters: [NodeID(1)]))
        _ = node.propose([1])
        try node.hear(.appendReply(AppendReply(index: 3)))
        try node.hear(.heartbeat(commit: 0, context: 0))
        try node.hear(.heartbeatReply(context: 0), from: 9, term: 5)
        let status = node.status()
        #expect(recovery == .busy && status.role == .leader && status.anomalies.malformedMessages == 2)
        #expect([status.uncommittedBytes] + status.peers.map(\.inflightBytes) == [25, 0, 25, 0])
        var counts = [0, 1, 9].map { node.upToDateVoters(within: $0) { _ in true } }
        counts.append(node.upToDateVoters(within: 9) { _ in false })
        node.onPeerDamaged(NodeID(2))
        counts.append(node.upToDateVoters(within: 9) { _ in true })
        #expect(counts == [1, 2, 2, 1, 1] && node.isDamaged(NodeID(2)))
    }

    @Test("entries that a snapshot is about to replace are not acknowledged, unless it is abandoned")
    func abandonedSnapshot() throws {
        var node = replica()
        let request = AppendRequest(previousIndex: 0, previousTerm: 0, commit: 0, entries: [Entry(term: 1, index: 1)])
        node.step(RaftMessage(from: NodeID(2), to: node.id, term: 1, body: .append(request)))
        _ = node.prepareSnapshot(SnapshotDescriptor(index: 9, term: 1, membership: node.membership))
        let during = try node.hear(.append(request))
        #expect(!node.isPromotable)
        node.abandonSnapshot()
        let after = try node.hear(.append(request))
        #expect([during, after] == [[], [.appendReply(AppendReply(index: 1))]])
    }

    @Test("entries from disk that differ from the log are not applied, and are read again at the next tick")
    func mismatchedRead() throws {
        let starts = [TermStart(index: 1, term: 1)]
        var node = replica(RestoredReplica(hardState: HardState(term: 2, commit: 1), lastIndex: 1, termStarts: starts))
        var (ready, applied) = (Ready(), [LogIndex]())
        for term: Term in [2, 1] {
            node.tick()
            node.takeReady(into: &ready)
            node.onEntriesRead(try #require(ready.logReads.first), entries: [Entry(term: term, index: 1)])
            try node.settle()
            applied.append(node.appliedIndex)
        }
        #expect(applied == [0, 1] && node.anomalies.mismatchedReads == 1)
    }

    @Test("an offer of the leadership lasts half an election timeout, and unanimity ends when a voter reconnects")
    func expiries() {
        var (transfer, tally, ticks) = (LeadershipTransfer(), VoteTally(), 0)
        transfer.receiveOffer(electionTicks: 10)
        for _ in 0..<10 where transfer.hasOffer {
            transfer.tick()
            ticks += 1
        }
        let members = replica().membership
        for voter in members.voters { _ = tally.record(.doubtful, from: voter) }
        let before = tally.result(in: members, excused: [])
        tally.distrust(members.voters[1])
        #expect(ticks == 5 && [before, tally.result(in: members, excused: [])] == [.won, .pending])
    }
}

extension RaftNode {
    @discardableResult
    fileprivate mutating func hear(_ body: RaftMessage.Body, from: UInt64 = 2, term: Term = 1) throws -> [RaftMessage
        .Body]
    {
        step(RaftMessage(from: NodeID(from), to: id, term: term, body: body))
        return try settle()
    }

    /// Lets one interval of heartbeats pass, and returns who gets one.
    fileprivate mutating func nextHeartbeats() -> [UInt64] {
        var ready = Ready()
        for _ in 0..<settings.heartbeatTicks { tick() }
        takeReady(into: &ready)
        return ready.messages.compactMap { if case .heartbeat = $0.body { $0.to.rawValue } else { nil } }
    }

    /// Writes and applies everything, and returns what is sent.
    @discardableResult
    fileprivate mutating func settle() throws -> [RaftMessage.Body] {
        var (ready, sent) = (Ready(), [RaftMessage]())
        while takeReadyIfAny(into: &ready) {
            sent += ready.messages + ready.messagesAfterAppend
            if ready.mustSync { onAppended(term: term, index: lastIndex) }
            for entry in ready.committed where entry.kind == .membership { try applyMembership(entry.data) }
            if let last = ready.committed.last { onApplied(last.index) }
        }
        return sent.map(\.body)
    }
}
