import Primitives

/// Limits and timers of a Raft group. Time is counted in ticks, and the shell determines their length.
package struct RaftSettings: Equatable, Sendable {
    /// What is held back until `RaftNode.releaseDeferred`.
    package enum Deferral: Sendable {
        case nothing
        /// A new commit index travels with the next entry, instead of in a message of its own that needs a reply.
        /// Entries also stand in for heartbeats.
        case commits
        /// In addition, only a quorum gets each entry immediately, and the other followers get batches. Followers
        /// apply small entries in batches, so that their acknowledgements do not wait for that.
        case entries
    }

    /// Election timeout in ticks. A follower campaigns after a random `electionTicks ..< 2 * electionTicks` without a
    /// message from the leader. Also the length of the vote lease, the CheckQuorum interval and a leadership transfer.
    package var electionTicks: Int
    /// Ticks between two heartbeats of a leader. Must be well below `electionTicks`.
    package var heartbeatTicks: Int
    /// Maximum bytes of entries in one AppendEntries. A single entry may exceed it.
    package var maxEntriesBytesPerMessage: Int
    /// Maximum number of unanswered AppendEntries with entries per follower.
    package var maxInflightMessages: Int
    /// Maximum bytes of unanswered entries per follower. The last message may exceed it.
    package var maxInflightBytes: Int
    /// Maximum bytes of a leader's own uncommitted proposals. Above that, `propose` returns `.busy`.
    package var maxUncommittedBytes: Int
    /// Maximum bytes of entries in one `Ready.committed`. A single entry may exceed it.
    package var maxCommittedBytesPerReady: Int
    /// Maximum number of reads that wait for a quorum. Above that, `readIndex` returns false.
    package var maxPendingReads: Int
    /// The leader proposes `.leaveJoint` by itself once the joint membership is applied, even if another leader began
    /// the change.
    package var leavesJointAutomatically: Bool
    package var deferral = Deferral.nothing
    /// How long a `LeasePromise` holds. It must be the same for all members. Zero: there are no leases.
    package var leasePromise = Interval.zero

    package init(
        electionTicks: Int = 12,
        heartbeatTicks: Int = 2,
        maxEntriesBytesPerMessage: Int = 256 << 10,
        maxInflightMessages: Int = 256,
        maxInflightBytes: Int = 4 << 20,
        maxUncommittedBytes: Int = 16 << 20,
        maxCommittedBytesPerReady: Int = 1 << 20,
        maxPendingReads: Int = 65_536,
        leavesJointAutomatically: Bool = true
    ) {
        precondition(heartbeatTicks > 0 && electionTicks > heartbeatTicks, "electionTicks must exceed heartbeatTicks")
        precondition(maxInflightMessages > 0 && maxInflightBytes > 0, "a follower needs at least one message in flight")
        self.electionTicks = electionTicks
        self.heartbeatTicks = heartbeatTicks
        self.maxEntriesBytesPerMessage = maxEntriesBytesPerMessage
        self.maxInflightMessages = maxInflightMessages
        self.maxInflightBytes = maxInflightBytes
        self.maxUncommittedBytes = maxUncommittedBytes
        self.maxCommittedBytesPerReady = maxCommittedBytesPerReady
        self.maxPendingReads = maxPendingReads
        self.leavesJointAutomatically = leavesJointAutomatically
    }
}
