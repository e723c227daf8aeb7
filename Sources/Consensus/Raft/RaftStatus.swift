import Primitives

/// Counts messages and calls that were ignored because they violate the protocol. A growing count indicates a bug.
package struct RaftAnomalies: Equatable, Sendable {
    /// Messages for another node, with impossible numbers, or from a second leader of the same term.
    package var malformedMessages: UInt64 = 0
    /// Appends that contradict a committed entry, and replacements that a `TailGuard` has taken for a fork.
    package var refusedTruncations: UInt64 = 0
    /// Commit indices after the end of the log.
    package var commitsBeyondLog: UInt64 = 0
    /// Calls of `onAppended` for a write that is not pending.
    package var unknownWrites: UInt64 = 0
    /// Calls of `onEntriesRead` with entries that differ from the log: the log was truncated during the read, or the
    /// disk is bad.
    package var mismatchedReads: UInt64 = 0

    package init() {}
}

/// A summary of a replica's state for status pages and metrics.
package struct RaftStatus: Equatable, Sendable {
    /// One member as the leader sees it.
    package struct Peer: Equatable, Sendable {
        package var id: NodeID
        package var isLearner: Bool
        package var state: Progress.State
        package var match: LogIndex
        package var next: LogIndex
        package var inflightMessages: Int
        package var inflightBytes: Int
        package var isRecentlyActive: Bool
    }

    package var id: NodeID
    package var group: GroupID
    package var role: Role
    package var term: Term
    package var vote: NodeID?
    package var leader: NodeID?
    package var firstIndex: LogIndex
    package var lastIndex: LogIndex
    package var stableIndex: LogIndex
    package var commitIndex: LogIndex
    package var appliedIndex: LogIndex
    package var membership: Membership
    package var transferTarget: NodeID?
    package var uncommittedBytes: Int
    package var pendingReads: Int
    package var isFaulty: Bool
    package var anomalies: RaftAnomalies
    /// Sorted by id. Empty unless this replica is the leader.
    package var peers: [Peer]
}

extension RaftStatus {
    init(_ node: RaftNode, uncommittedBytes: Int, pendingReads: Int, peers: [Peer]) {
        id = node.id
        group = node.group
        role = node.role
        term = node.term
        vote = node.vote
        leader = node.leader
        firstIndex = node.firstIndex
        lastIndex = node.lastIndex
        stableIndex = node.stableIndex
        commitIndex = node.commitIndex
        appliedIndex = node.appliedIndex
        membership = node.membership
        isFaulty = node.isFaulty
        anomalies = node.anomalies
        transferTarget = node.transferringTo
        self.uncommittedBytes = uncommittedBytes
        self.pendingReads = pendingReads
        self.peers = peers
    }
}

extension RaftStatus.Peer {
    init(_ progress: Progress) {
        id = progress.id
        isLearner = !progress.isVoter && !progress.isOutgoingVoter
        state = progress.state
        match = progress.match
        next = progress.next
        inflightMessages = progress.inflights.count
        inflightBytes = progress.inflights.bytes
        isRecentlyActive = progress.isRecentlyActive
    }
}
