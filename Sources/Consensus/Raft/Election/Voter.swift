import Primitives

/// A replica's own vote: who has it in the current term, and whether a `LeasePromise` delays it.
struct Voter: Sendable {
    private(set) var vote: NodeID?
    private let promiseLength: Interval
    private var promise = LeasePromise()
    /// A vote request whose reply waits for the promise to expire.
    private var withheldRequest: RaftMessage?

    init(vote: NodeID?, promiseLength: Interval) {
        self.vote = vote
        self.promiseLength = promiseLength
    }

    /// Whether the candidate can still get this term's vote. `leader` is the term's leader, if known.
    func isAvailable(to candidate: NodeID, leader: NodeID?) -> Bool {
        vote == candidate || (vote == nil && leader == nil)
    }

    mutating func startNewTerm() { vote = nil }

    private mutating func cast(for candidate: NodeID) {
        invariant(vote == nil || vote == candidate, "a replica votes for one candidate per term", "\(candidate)")
        vote = candidate
    }

    /// Votes for this replica, and requests the other votes. The requests go out while its own vote is still being
    /// written, but that vote counts only once it is durable.
    ///
    /// The log must be durable before a request describes it. Otherwise, a candidate could crash, lose the end of its
    /// log, start another election in the same term, and win it with a vote that was granted for the longer log. (A
    /// group that does not sync its appends may lose them even so, but its replica is then faulty and does not
    /// campaign.)
    mutating func campaign(
        as id: NodeID,
        term: Term,
        in membership: Membership,
        log: RaftLog,
        isTransfer: Bool,
        output: inout RaftOutput
    ) {
        cast(for: id)
        let request = VoteRequest(lastIndex: log.lastIndex, lastTerm: log.lastTerm, isTransfer: isTransfer)
        for peer in membership.electorate where peer != id {
            if log.stable >= log.lastIndex {
                output.send(.vote(request), to: peer, term: term)
            } else {
                output.sendAfterAppend(.vote(request), to: peer, term: term)
            }
        }
    }

    /// Answers a vote request of the current term. A vote is sent only once it is durable and no promise holds.
    mutating func answer(_ request: RaftMessage, with ballot: Ballot, output: inout RaftOutput) {
        let reply = ballot.reply(isPreVote: false)
        guard ballot != .rejected else { return output.send(reply, to: request.from, term: request.term) }
        cast(for: request.from)
        if promise.holds {
            withheldRequest = request
        } else {
            output.sendAfterAppend(reply, to: request.from, term: request.term)
        }
    }

    // MARK: - Lease promises

    var isBoundByPromise: Bool { promise.holds }
    var isWithholdingVote: Bool { withheldRequest != nil }

    mutating func givePromise() {
        if promiseLength > .zero { promise.give() }
    }

    /// Returns true if the promise has just expired.
    mutating func advance(to now: Instant) -> Bool { promise.advance(to: now, length: promiseLength) }

    mutating func takeWithheldRequest() -> RaftMessage? {
        assert(!promise.holds, "a vote is withheld until the promise expires")
        return withheldRequest.take()
    }
}
