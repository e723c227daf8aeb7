import Primitives

/// The role of a replica in its current term.
@usableFromInline package enum Role: Equatable, Sendable {
    case follower
    case preCandidate
    case candidate
    case leader
}

/// The part of a replica's state that is not stored.
package struct SoftState: Equatable, Sendable {
    package var role: Role
    /// The leader of `term`, as far as the replica knows.
    package var leader: NodeID?
    package var term: Term

    package init(role: Role, leader: NodeID?, term: Term) {
        self.role = role
        self.leader = leader
        self.term = term
    }
}

/// A read that a quorum has confirmed. It may be served once `index` is applied.
package struct ReadState: Equatable, Sendable {
    /// The context that the caller gave to `readIndex`.
    package var context: UInt64
    package var index: LogIndex

    package init(context: UInt64, index: LogIndex) {
        self.context = context
        self.index = index
    }
}

/// A request to read retained entries that are no longer in memory. The shell answers each one once, with
/// `onEntriesRead`.
package struct LogRead: Equatable, Sendable {
    /// The follower that needs the entries, or the replica's own id if they are to be applied.
    package var peer: NodeID
    package var from: LogIndex
    /// Maximum bytes of entries to return. A single entry may exceed it.
    package var maxBytes: Int

    package init(peer: NodeID, from: LogIndex, maxBytes: Int) {
        self.peer = peer
        self.from = from
        self.maxBytes = maxBytes
    }
}

/// The work that a replica has for the shell: etcd/raft's `Ready` with asynchronous storage writes. The caller owns and
/// reuses this value, and `RaftNode.takeReady(into:)` fills it.
///
/// The shell must do the following, in this order:
/// 1. Queue `hardState` and `entries` as one write, after all earlier writes of the group.
/// 2. Send `messages` immediately.
/// 3. When the write is durable, send `messagesAfterAppend` and call `onAppended`.
/// 4. Replace the state machine with `snapshot`, apply `committed`, and call `onApplied`.
package struct Ready: Equatable, Sendable {
    /// Set if role, leader or term has changed.
    package var softState: SoftState?
    /// Set if term, vote or commit index has changed. Together with `entries`, it must become durable no later than
    /// they do, including the commit index: a restarted replica with a `.leaveJoint` entry must also know that the
    /// joint membership before it was committed.
    package var hardState: HardState?
    /// `hardState` and `entries` must be durable before `messagesAfterAppend` are sent. Also true if there is nothing
    /// to write but `messagesAfterAppend` depends on an earlier write that is not finished. A change of only the commit
    /// index needs no sync.
    package var mustSync: Bool
    /// Entries to append to stable storage. They replace everything from `entries[0].index` on.
    package var entries: [Entry]
    /// Messages to send immediately. They include the appends of a leader, which writes in parallel with its followers
    /// (Raft thesis, 10.2.1).
    package var messages: [RaftMessage]
    /// Messages to send only when this Ready and all earlier ones are durable (`mustSync` tells whether that needs a
    /// sync): granted votes, accepted appends, and vote requests of a candidate whose log is still being written.
    package var messagesAfterAppend: [RaftMessage]
    /// Entries to apply in order. All are committed and durable on this node. The next batch follows after `onApplied`
    /// for this one.
    package var committed: [Entry]
    package var readStates: [ReadState]
    /// Replace the state machine with this snapshot, which the shell has already stored (see `restoreSnapshot`), and
    /// then call `onApplied(snapshot.index)`.
    package var snapshot: SnapshotDescriptor?
    package var logReads: [LogRead]
    /// Followers that need entries before the retained log. Stream a snapshot to each, and then call `onSnapshotSent`.
    package var snapshotNeeded: [NodeID]

    package init() {
        mustSync = false
        entries = []
        messages = []
        messagesAfterAppend = []
        committed = []
        readStates = []
        logReads = []
        snapshotNeeded = []
    }

    /// Removes all content but keeps the capacity.
    @inline(__always)
    package mutating func removeAll() {
        softState = nil
        hardState = nil
        mustSync = false
        if case .some = snapshot { snapshot = nil }
        entries.clear()
        messages.clear()
        messagesAfterAppend.clear()
        committed.clear()
        readStates.clear()
        logReads.clear()
        snapshotNeeded.clear()
    }

    /// Whether there is nothing to do.
    package var isEmpty: Bool {
        softState == nil && hardState == nil && snapshot == nil && !mustSync && entries.isEmpty && messages.isEmpty
            && messagesAfterAppend.isEmpty && committed.isEmpty && readStates.isEmpty && logReads.isEmpty
            && snapshotNeeded.isEmpty
    }
}
