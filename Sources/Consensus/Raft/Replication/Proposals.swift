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

/// Admits a leader's proposals to its log. Limits the uncommitted bytes, and allows one membership change at a time.
struct Proposals: Sendable {
    private let maxUncommittedBytes: Int
    private(set) var uncommittedBytes = 0
    /// The index of the entry that started the current leadership.
    private(set) var termStartIndex: LogIndex = 0
    /// No other membership change may be proposed until this index is applied.
    private var pendingMembershipIndex: LogIndex = 0

    init(settings: RaftSettings) { maxUncommittedBytes = settings.maxUncommittedBytes }

    /// Followers must learn of commits up to here without delay, because they act on the first entry of a term and on
    /// membership changes as soon as they apply them.
    var urgentCommit: LogIndex { max(termStartIndex, pendingMembershipIndex) }

    /// Appends a new leader's first entry: the command, or else a no-op.
    mutating func start(term: Term, command: [UInt8]?, log: inout RaftLog) {
        precondition(uncommittedBytes == 0, "the previous leadership was reset")
        assert(term > log.lastTerm, "a new leader's log has no entry of its term yet")
        // Any entry of the log may be a membership change that is not applied yet.
        pendingMembershipIndex = log.lastIndex
        termStartIndex = log.lastIndex + 1
        log.append(
            Entry(term: term, index: termStartIndex, kind: command == nil ? .noop : .command, data: command ?? [])
        )
    }

    mutating func reset() { uncommittedBytes = 0 }

    func allows(_ change: MembershipChange, of membership: Membership, log: RaftLog) -> Bool {
        if case .recover = change { return false }
        return log.commit >= termStartIndex && pendingMembershipIndex <= log.applied
            && change.applied(to: membership) != nil
    }

    /// Appends the entry, or returns false if too many bytes are uncommitted.
    @inline(__always)
    mutating func append(_ entry: Entry, to log: inout RaftLog) -> Bool {
        assert(entry.index > termStartIndex, "a leader never truncates its own log")
        assert(entry.term == log.lastTerm, "a proposal follows the first entry of its leader's term")
        // A single proposal above the limit is accepted if no other is pending. Otherwise it could never be made.
        guard uncommittedBytes == 0 || uncommittedBytes + entry.footprint <= maxUncommittedBytes else { return false }
        if entry.kind == .membership {
            invariant(
                pendingMembershipIndex <= log.applied,
                "membership changes do not overlap",
                "pending \(pendingMembershipIndex), applied \(log.applied)"
            )
            pendingMembershipIndex = entry.index
        }
        uncommittedBytes += entry.footprint
        log.append(entry)
        return true
    }

    /// `bytes` may include the term's first entry, which was never counted.
    mutating func noteCommitted(bytes: Int) { uncommittedBytes = max(uncommittedBytes - bytes, 0) }
}
