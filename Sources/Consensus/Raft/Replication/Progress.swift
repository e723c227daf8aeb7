import Primitives

/// The leader's view of one member, including itself, and how it sends entries to it (etcd/raft's `tracker.Progress`).
package struct Progress: Sendable {
    package enum State: Equatable, Sendable {
        /// The last matching index is unknown. The leader sends one message, and waits for its reply or for a heartbeat
        /// reply.
        case probe
        /// The leader sends entries without waiting for replies, limited by `inflights`.
        case replicate
        /// The follower needs entries that are no longer in the log. The leader sends nothing until the snapshot has
        /// arrived or failed.
        case snapshot
    }

    package let id: NodeID
    /// Votes in the new (or only) majority.
    package var isVoter = false
    /// Votes in the old majority of a joint membership.
    package var isOutgoingVoter = false

    package internal(set) var state: State = .probe
    /// The highest entry that is known to be durable on the member.
    package internal(set) var match: LogIndex = 0
    /// The next entry to send; always above `match`.
    package internal(set) var next: LogIndex
    /// The commit index that the member will know once it has received everything sent so far.
    package internal(set) var sentCommit: LogIndex = 0
    /// In state `probe`: a message was sent and not answered yet.
    package internal(set) var isProbeSent = false
    /// In state `replicate`: send an append even without entries, to find out whether earlier ones were lost.
    package internal(set) var isAppendForced = false
    /// Entries for this member are being read from disk.
    package internal(set) var isReadPending = false
    /// The member has answered since the last CheckQuorum.
    package internal(set) var isRecentlyActive = false
    /// The member has lost entries that it had acknowledged, and has not acknowledged any since.
    package internal(set) var isDamaged = false
    /// The member was part of the quorum that committed the last entry.
    package internal(set) var isPrompt = false
    /// The newest ReadIndex round that the member has confirmed in this term.
    package internal(set) var confirmedRead: UInt64 = 0
    /// The member was sent entries since heartbeats were last due, and has acknowledged new ones.
    private var sinceHeartbeat = (wasSent: false, hasAccepted: false)
    package internal(set) var inflights: Inflights

    package init(id: NodeID, next: LogIndex, settings: RaftSettings) {
        self.id = id
        self.next = max(next, 1)
        inflights = Inflights(maxCount: settings.maxInflightMessages, maxBytes: settings.maxInflightBytes)
    }

    package mutating func becomeProbe(next: LogIndex? = nil) {
        reset(.probe)
        self.next = max(match + 1, next ?? 0)
        sentCommit = min(sentCommit, self.next - 1)
    }

    package mutating func becomeReplicate() {
        reset(.replicate)
        next = match + 1
    }

    package mutating func becomeSnapshot() { reset(.snapshot) }

    private mutating func reset(_ state: State) {
        self.state = state
        isProbeSent = false
        isAppendForced = false
        isReadPending = false
        inflights.removeAll()
    }

    /// The member accepted entries up to `index`. Returns false if that was already known.
    package mutating func acceptedThrough(_ index: LogIndex) -> Bool {
        guard index > match else { return false }
        isDamaged = false
        sinceHeartbeat.hasAccepted = true
        match = index
        next = max(next, index + 1)
        isProbeSent = false
        return true
    }

    /// The member refused an append after entry `rejected`. The logs may match up to `hint`. Returns false if the
    /// refusal is stale.
    package mutating func refused(_ rejected: LogIndex, hint: LogIndex) -> Bool {
        switch state {
        case .replicate:
            // A duplicated or reordered reply: the follower has confirmed more than this in the meantime.
            guard rejected > match else { return false }
            next = match + 1
        case .probe:
            // If it refuses what it has confirmed, the same probe would follow at once, over and over.
            guard rejected == next - 1, rejected > match else { return false }
            next = max(min(rejected, hint + 1), match + 1)
        case .snapshot:
            return false
        }
        sentCommit = min(sentCommit, next - 1)
        isProbeSent = false
        return true
    }

    /// The member has lost entries that it had acknowledged, and its log ends at `last`. Starts over.
    package mutating func forgetAcknowledged(last: LogIndex) {
        reset(.probe)
        isDamaged = true
        match = 0
        next = last + 1
        sentCommit = 0
    }

    /// Call it whenever heartbeats are due. Returns true if entries and their acknowledgements have done a heartbeat's
    /// job since the last call.
    package mutating func takeSignsOfLife() -> Bool {
        exchange(&sinceHeartbeat, with: (false, false)) == (true, true) && state == .replicate
    }

    /// An append was sent: `count` entries from `next` on, with the leader's commit index.
    package mutating func sent(count: Int, bytes: Int, commit: LogIndex) {
        assert(match < next, "acknowledged entries are not sent again")
        let last = next - 1 + LogIndex(count)
        sentCommit = max(sentCommit, min(commit, last))
        isAppendForced = false
        switch state {
        case .probe:
            isProbeSent = true
        case .replicate where count > 0:
            next = last + 1
            sinceHeartbeat.wasSent = true
            inflights.add(lastIndex: last, bytes: bytes)
        case .replicate, .snapshot:
            break
        }
    }
}
