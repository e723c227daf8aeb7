import Primitives

/// Knows which replicas of a group are replaying: they have committed entries that take a while to apply, after a
/// restart or an absence. Their logs are complete, but as leaders they could not serve until they have applied them.
struct ReplayProgress {
    /// This replica is replaying.
    private(set) var isReplaying = false
    /// The commit index at `since`, which is zero before the first tick.
    private var target: LogIndex = 0
    private var since = Instant.zero
    /// Until then, any lag in applying that lasts for a moment counts. Nil until the group has had a leader.
    private var startUntil: Instant?
    /// The peers that have reported that they are replaying, and when.
    private var peers: [(node: NodeID, at: Instant)] = []
    private var reportedAt = Instant.zero

    /// A replica that applies what is committed within this time is up to date.
    private static let moment = Interval.milliseconds(100)
    /// A replica that was up to date may lag for this long, as it does behind a faster owner.
    private static let timeout = Interval.seconds(1)
    /// How often a replaying node repeats its report. A report expires after three such intervals.
    private static let repetition = Interval.seconds(1)

    /// Called with every tick. Returns true if the other nodes have to be told.
    mutating func note(applied: LogIndex, committed: LogIndex, hasLeader: Bool, at now: Instant) -> Bool {
        let wasReplaying = isReplaying
        if startUntil == nil, hasLeader { startUntil = now + ReplayProgress.timeout }
        // The owner proposes nothing after a slow entry until it has applied it, so a replica that lacks only the last
        // entry is as far as the owner is.
        let isAtLastEntry = applied + 1 >= committed
        if since == .zero {
            (isReplaying, target, since) = (applied < committed, committed, now)
        } else if applied >= target {
            if isAtLastEntry || now - since <= ReplayProgress.moment { isReplaying = false }
            (target, since) = (committed, now)
        } else if now < startUntil ?? .distantFuture {
            if now - since > ReplayProgress.moment { isReplaying = true }
        } else if !isAtLastEntry, now - since > ReplayProgress.timeout {
            isReplaying = true
        }
        guard isReplaying != wasReplaying || isReplaying && now - reportedAt >= ReplayProgress.repetition else {
            return false
        }
        reportedAt = now
        return true
    }

    mutating func hear(_ node: NodeID, isReplaying: Bool, at now: Instant) {
        peers.removeAll { $0.node == node }
        if isReplaying { peers.append((node, now)) }
    }

    func isReplaying(_ peer: NodeID, at now: Instant) -> Bool {
        peers.contains { $0.node == peer && now - $0.at <= ReplayProgress.repetition * 3 }
    }
}
