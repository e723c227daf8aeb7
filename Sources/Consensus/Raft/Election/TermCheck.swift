import Primitives

/// Keeps a restored replica from following a leader until other voters have confirmed that leader's term.
///
/// The replica has forgotten the elections since its image was taken. Example: node 1 leads, and is suspended. Nodes 2
/// and 3 commit entries in a later term, and node 2 is restored. When node 1 resumes, the two would be a quorum.
///
/// One confirmation is enough, because the replica then has a term that is no lower than any that it has forgotten.
struct TermCheck: Sendable {
    private(set) var isDue: Bool
    /// Tells a confirmation for this replica from one that was meant for it before a restore.
    private let token: UInt64
    /// The term of the last vote since the start. A vote from the disk is older than the restore, and proves nothing.
    private var votedIn: Term = 0

    init(isDue: Bool, token: UInt64) {
        self.isDue = isDue
        self.token = token
    }

    /// The answer to any message from the leader of `term`, for as long as the check is due.
    func request(in term: Term) -> RaftMessage.Body { .termCheck(token: token, hasVoted: votedIn == term) }

    mutating func noteVote(in term: Term) { votedIn = term }

    /// The replica has won an election, which its own vote could decide only if all voters agreed.
    mutating func noteWin() { isDue = false }

    /// Returns false if the confirmation is not awaited.
    mutating func confirm(token: UInt64) -> Bool {
        guard isDue, token == self.token else { return false }
        isDue = false
        return true
    }
}

/// The leader's side of `TermCheck`. It confirms its term as it confirms a read, by a round of heartbeats that begins
/// after the request has arrived. Replicas whose own checks are due do not answer heartbeats.
struct TermChecks: Sendable {
    private struct Request {
        var peer: NodeID
        var token: UInt64
        var round: UInt64
    }

    /// All voters have elected this leader, so a vote in its term is as good as a round. It has to be: most voters are
    /// restored, and could not confirm the term to each other.
    var isElectedByAll = false
    /// At most one for each member.
    private var requests: [Request] = []

    var isEmpty: Bool { requests.isEmpty }

    func has(token: UInt64, of peer: NodeID) -> Bool { requests.contains { $0.peer == peer && $0.token == token } }

    mutating func add(token: UInt64, of peer: NodeID, round: UInt64) {
        requests.removeAll { $0.peer == peer }
        requests.append(Request(peer: peer, token: token, round: round))
    }

    /// Answers the requests whose rounds enough voters have confirmed.
    mutating func answer(term: Term, replicator: Replicator, output: inout RaftOutput) {
        requests.removeAll { request in
            guard replicator.rulesOutElection(before: request.round) else { return !replicator.isMember(request.peer) }
            output.send(.termConfirmed(token: request.token), to: request.peer, term: term)
            return true
        }
    }
}
