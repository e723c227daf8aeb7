import Primitives

/// Decides when a shard in Redis mode holds back its clients' messages and input. A *hold* begins after a pause of the
/// process, a stall of its link to Redis, or a reconnect. It lasts until the node has read the token revocations that
/// it may have missed, so that a revoked client neither publishes nor receives meanwhile.
package struct RevocationHold: Sendable {
    /// What the shard must do in this turn.
    package enum Verdict: Sendable {
        case inTouch
        /// The node may have missed other nodes' changes (`Hub.noteAbsence`).
        case absent
        /// It is absent, and must also begin a hold.
        case hold
    }

    /// A longer gap between two turns counts as a pause of the process. This limit is below the 3 s for which the
    /// command `vencejo revoke` waits for a node to confirm, so any pause that makes a node miss that wait starts a
    /// hold.
    private static let pause = Interval.seconds(1)
    /// A hold ends after this time, even if the read of the revocations has not ended.
    private static let timeout = Interval.seconds(3)
    /// The link counts as stalled if the last finished read of the revocations began longer ago than this. Like
    /// `pause`, this limit is below the 3 s for which `vencejo revoke` waits. It is above twice the 1 s between a
    /// node's reads, so that one late read does not start a hold.
    private static let stall = Interval.milliseconds(2500)

    /// The deadline for the shard's next turn. A turn that comes later means that the process was paused.
    private var tickDeadline: Instant
    private var heldSince: Instant?
    /// The time of the last turn during a hold.
    private var lastHeld = Instant.zero

    package init(at now: Instant) { tickDeadline = now + RevocationHold.pause }

    package var isHolding: Bool { heldSince != nil }
    /// The time after which the edges leave their clients' input unread (`Hub.defersInputAfter`). During a hold, that
    /// time has passed. Otherwise it is `tickDeadline`, so that input is deferred even before `noteTurn` sees a pause.
    package var defersInputAfter: Instant { isHolding ? .zero : tickDeadline }

    /// Call at every turn of the shard. Ends a hold that has timed out.
    ///
    /// - Parameters:
    ///   - lastRead: when the last finished read of the revocations began.
    ///   - hasMessages: messages from Redis are waiting for the hub.
    ///   - isCutOff: a master is unreachable or does not answer.
    package mutating func noteTurn(at now: Instant, lastRead: Instant, hasMessages: Bool, isCutOff: Bool) -> Verdict {
        if isHolding { lastHeld = now }
        if let heldSince, now - heldSince > RevocationHold.timeout { self.heldSince = nil }
        let wasPaused = exchange(&tickDeadline, with: now + RevocationHold.pause) < now
        // No stall is suspected right after a hold, so that a slow Redis cannot keep messages back for good.
        let isStalled = !isHolding && max(lastRead, lastHeld) + RevocationHold.stall < now
        if wasPaused || isStalled && hasMessages { return .hold }
        return isStalled || isCutOff ? .absent : .inTouch
    }

    package mutating func begin(at now: Instant) { heldSince = now }

    /// Call when a read of the revocations has ended, even if it has failed. Ends the hold, unless the read began
    /// before the hold did.
    package mutating func noteRead(begunAt time: Instant) {
        if let heldSince, heldSince <= time { self.heldSince = nil }
    }
}
