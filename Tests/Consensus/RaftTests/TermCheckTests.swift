import Primitives
import Testing

@testable import Raft

/// A restored replica, and the leader that has to prove its term to it.
@Suite struct TermCheckTests {
    private static func id(_ number: Int) -> NodeID { NodeID(UInt64(number)) }

    private static func node(_ number: Int, _ membership: Membership, isRestored: Bool = false) -> RaftNode {
        RaftNode(
            id: id(number),
            group: GroupID(rawValue: 1),
            membership: membership,
            restored: RestoredReplica(hardState: HardState(term: 1, vote: id(1))),
            mayLackEnd: isRestored,
            mayLackTerms: isRestored,
            settings: RaftSettings(),
            seed: 7
        )
    }

    private static func voters(_ count: Int) -> Membership { Membership(voters: (1...count).map(id)) }

    /// Returns what the replica sends to node 2, or as node 2.
    @discardableResult
    private static func step(_ node: inout RaftNode, _ body: RaftMessage.Body, from: Int, term: Term = 2)
        -> [RaftMessage.Body]
    {
        var ready = Ready()
        node.step(RaftMessage(from: id(from), to: node.id, term: term, body: body))
        node.takeReady(into: &ready)
        if ready.mustSync { node.onAppended(term: node.term, index: node.lastIndex) }
        return (ready.messages + ready.messagesAfterAppend).filter { [$0.from, $0.to].contains(id(2)) }.map(\.body)
    }

    /// Node 1 after an election for term 2, in which all other voters have answered alike.
    private static func leader(_ membership: Membership, isDoubted: Bool = false) -> RaftNode {
        var leader = node(1, membership)
        leader.campaign()
        for isPreVote in [true, false] {
            for voter in membership.electorate.dropFirst() {
                let ballot: Ballot = isDoubted ? .doubtful : .granted
                step(&leader, ballot.reply(isPreVote: isPreVote), from: Int(voter.rawValue))
            }
        }
        return leader
    }

    @Test func `a restored replica answers a leader only with its request, until its own token is confirmed`() {
        var replica = Self.node(2, Self.voters(3), isRestored: true)
        let entries = [Entry(term: 1, index: 1, data: [1])]
        let append = RaftMessage.Body.append(
            AppendRequest(previousIndex: 0, previousTerm: 0, commit: 0, entries: entries)
        )
        // Its vote for node 1 in this term is from before the restore.
        let request = RaftMessage.Body.termCheck(token: 7, hasVoted: false)
        Self.step(&replica, .termConfirmed(token: 8), from: 1, term: 1)
        #expect(Self.step(&replica, .heartbeat(commit: 0, context: 5), from: 1, term: 1) == [request])
        #expect(Self.step(&replica, append, from: 1, term: 1) == [request])
        #expect(replica.leader == nil && replica.lastIndex == 0)
        Self.step(&replica, .termConfirmed(token: 7), from: 1, term: 1)
        #expect(Self.step(&replica, append, from: 1, term: 1) == [.appendReply(AppendReply(index: 1))])
    }

    @Test(
        "a leader confirms its term once every quorum has a voter that answered after the request",
        arguments: [(2, 0), (3, 1), (4, 1), (5, 2)]
    )
    func witnesses(count: Int, needed: Int) {
        var leader = Self.leader(Self.voters(count))
        let confirmation = RaftMessage.Body.termConfirmed(token: 7)
        // A round for an earlier process of the same node.
        Self.step(&leader, .termCheck(token: 6, hasVoted: false), from: 2)
        var answers = Self.step(&leader, .termCheck(token: 7, hasVoted: true), from: 2)
        for witness in (1...count).dropFirst(2) {
            answers += Self.step(&leader, .heartbeatReply(context: 1), from: witness)
        }
        for witness in 3..<(3 + needed) {
            #expect(!answers.contains(confirmation))
            answers += Self.step(&leader, .heartbeatReply(context: 2), from: witness)
        }
        #expect(answers.contains(confirmation))
    }

    @Test func `a joint membership needs witnesses in both halves`() {
        var membership = Membership(voters: [1, 2, 3].map(Self.id))
        membership.outgoing = [1, 2, 4].map(Self.id)
        var leader = Self.leader(membership)
        Self.step(&leader, .termCheck(token: 7, hasVoted: false), from: 2)
        let answers = [3, 4].map { Self.step(&leader, .heartbeatReply(context: 1), from: $0) }
        #expect(answers.map { $0.contains(.termConfirmed(token: 7)) } == [false, true])
    }

    @Test("after a unanimous election, a vote in it is proof enough", arguments: [false, true])
    func unanimous(hasVoted: Bool) {
        var leader = Self.leader(Self.voters(3), isDoubted: true)
        let answers = Self.step(&leader, .termCheck(token: 7, hasVoted: hasVoted), from: 2)
        #expect(leader.role == .leader && answers.contains(.termConfirmed(token: 7)) == hasVoted)
    }

    @Test("a candidate does not count the vote of a node that may have been restored since", arguments: [false, true])
    func forgottenVote(hasReconnected: Bool) {
        var candidate = Self.node(1, Self.voters(5))
        candidate.campaign()
        for voter in 2...3 { Self.step(&candidate, .preVoteReply(granted: true), from: voter) }
        Self.step(&candidate, .voteReply(granted: true), from: 2)
        if hasReconnected { candidate.onVoterConnected(Self.id(2)) }
        Self.step(&candidate, .voteReply(granted: true), from: 3)
        #expect(candidate.role == (hasReconnected ? .candidate : .leader))
    }
}
