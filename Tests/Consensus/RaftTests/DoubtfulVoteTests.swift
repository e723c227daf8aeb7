import Primitives
import Testing

@testable import Raft

/// Elections among replicas that may have forgotten what they acknowledged.
@Suite struct DoubtfulVoteTests {
    private static let ids = (1...3).map { NodeID(UInt64($0)) }

    private static func node(_ number: Int, entries: Int = 0, isFaulty: Bool = false) -> RaftNode {
        let log = (0..<entries).map { Entry(term: 1, index: LogIndex($0 + 1), data: [1]) }
        return RaftNode(
            id: ids[number - 1],
            group: GroupID(rawValue: 1),
            membership: Membership(voters: ids),
            restored: RestoredReplica(
                hardState: HardState(term: 1),
                lastIndex: LogIndex(entries),
                termStarts: [TermStart(index: 0, term: 0)] + (entries > 0 ? [TermStart(index: 1, term: 1)] : []),
                entries: log,
                isFaulty: isFaulty
            ),
            mayLackEnd: true,
            settings: RaftSettings(),
            seed: UInt64(number)
        )
    }

    /// Lets a replica campaign, with the answers of these voters.
    private static func elect(_ candidate: inout RaftNode, by voters: [NodeID]) {
        var ready = Ready()
        candidate.campaign()
        for isPreVote in [true, false] {
            let term = candidate.term + (isPreVote ? 1 : 0)
            for voter in voters {
                let body = RaftMessage.Body.doubtfulVote(isPreVote: isPreVote)
                candidate.step(RaftMessage(from: voter, to: candidate.id, term: term, body: body))
            }
            candidate.takeReady(into: &ready)
            if ready.mustSync { candidate.onAppended(term: candidate.term, index: candidate.lastIndex) }
        }
    }

    @Test("doubtful votes only count if all voters agree, and the leader knows that it leads in doubt")
    func unanimity() {
        var candidate = Self.node(1)
        Self.elect(&candidate, by: [Self.ids[1]])
        #expect(candidate.role == .preCandidate, "two of three may both have forgotten the same entry")
        Self.elect(&candidate, by: [Self.ids[1], Self.ids[2]])
        #expect(candidate.role == .leader && candidate.leadsInDoubt && !candidate.isFaulty)
    }

    @Test("a voter that does not exist any more is not waited for")
    func excused() {
        var candidate = Self.node(1)
        candidate.excused = [Self.ids[2]]
        Self.elect(&candidate, by: [Self.ids[1]])
        #expect(candidate.role == .leader)
    }

    @Test("a voter that rejects prevents an election in doubt, even if it was believed to be gone")
    func excusedRejects() {
        var candidate = Self.node(1)
        candidate.excused = [Self.ids[2]]
        candidate.campaign()
        candidate.step(RaftMessage(from: Self.ids[2], to: candidate.id, term: 1, body: .preVoteReply(granted: false)))
        candidate.step(RaftMessage(from: Self.ids[1], to: candidate.id, term: 2, body: .doubtfulVote(isPreVote: true)))
        #expect(candidate.role == .preCandidate && candidate.term == 1)
    }

    @Test("a minority cannot elect a leader, even if it believes that all other voters are gone")
    func excusedMajority() {
        var candidate = Self.node(1)
        candidate.excused = [Self.ids[1], Self.ids[2]]
        Self.elect(&candidate, by: [])
        #expect(candidate.role == .preCandidate && candidate.term == 1)
    }

    @Test("a replica stays in doubt until it has all that the leader had committed when it came back")
    func catchingUp() {
        var replica = Self.node(2, entries: 5)
        var ready = Ready()
        for index in LogIndex(6)...9 {
            // It has helped to commit entry 8 in the same term, and its disk has forgotten that.
            let request = AppendRequest(
                previousIndex: index - 1,
                previousTerm: index == 6 ? 1 : 2,
                commit: max(8, index),
                entries: [Entry(term: 2, index: index, data: [1])]
            )
            replica.step(RaftMessage(from: Self.ids[0], to: replica.id, term: 2, body: .append(request)))
            replica.takeReady(into: &ready)
            #expect(!replica.isRepaired, "entry \(index) is not durable yet")
            replica.onAppended(term: 2, index: index)
            let hasEnded = replica.endDoubtIfRepaired()
            #expect(hasEnded == (index == 8), "entry \(index)")
        }
    }

    @Test("an election skips terms and records its doubt, unless a voter has reconnected", arguments: [false, true])
    func reconnection(hasReconnected: Bool) {
        var (candidate, ready) = (Self.node(1), Ready())
        candidate.recordsDoubt = true
        candidate.termsToSkip = 5
        candidate.campaign()
        for isPreVote in [true, false] {
            let body = RaftMessage.Body.doubtfulVote(isPreVote: isPreVote)
            for voter in Self.ids[1...] {
                candidate.step(RaftMessage(from: voter, to: candidate.id, term: isPreVote ? 2 : 7, body: body))
            }
            candidate.takeReady(into: &ready)
            if isPreVote { candidate.onAppended(term: 7, index: 0) }
            if hasReconnected { candidate.onVoterConnected(Self.ids[1]) }
        }
        let expected: [UInt8]? = hasReconnected ? nil : CopyCommand.doubt.encoded
        #expect(ready.entries.first?.data == expected && candidate.termsToSkip == 0)
    }

    @Test("a repair needs a commit of the leader's term, and new damage is more than doubt and starts it over")
    func repair() {
        var replica = Self.node(2, entries: 5)
        func isRepaired(in term: Term) -> Bool {
            let request = AppendRequest(previousIndex: 5, previousTerm: 1, commit: 5, entries: [])
            replica.step(RaftMessage(from: Self.ids[0], to: Self.ids[1], term: term, body: .append(request)))
            return replica.isRepaired
        }
        var states = [isRepaired(in: 1)]
        replica.markFaulty()
        states += [replica.isRepaired, isRepaired(in: 1), replica.endDoubtIfRepaired(), isRepaired(in: 2)]
        #expect(states == [true, false, true, false, false])
    }

    @Test("a voter with a longer log refuses, and one whose restored log has holes agrees with anybody")
    func completeness() {
        func answer(_ voter: RaftNode) -> RaftMessage.Body? {
            var (voter, ready) = (voter, Ready())
            let request = RaftMessage.Body.preVote(VoteRequest(lastIndex: 2, lastTerm: 1))
            voter.step(RaftMessage(from: Self.ids[0], to: voter.id, term: 2, body: request))
            voter.takeReady(into: &ready)
            return ready.messages.first?.body
        }
        #expect(answer(Self.node(2, entries: 2)) == .doubtfulVote(isPreVote: true))
        #expect(answer(Self.node(2, entries: 3)) == .preVoteReply(granted: false))
        #expect(answer(Self.node(2, entries: 3, isFaulty: true)) == .doubtfulVote(isPreVote: true))
        var torn = Self.node(2, entries: 3, isFaulty: true)
        torn.campaign()
        #expect(torn.role == .follower, "it cannot lead")
    }
}
