import Primitives

/// Decides when a shard in Redis mode holds back its clients' messages and input: after a pause of the process, a
/// stall of its link or a reconnect to Redis, until the node has read the revocations that it may have missed.
package struct RevocationHold: Sendable {
    /// Less than the time for which `vencejo revoke` waits for a node.
    private static let pause = Interval.seconds(1)
    private static let timeout = Interval.seconds(3)
    /// Also less than that time, and more than two of the intervals at which a node reads the revocations.
    private static let stall = Interval.milliseconds(2500)

    /// The deadline for the shard's next turn. A turn that comes later means that the process was paused.
    private var tickDeadline: Instant
    private var heldSince: Instant?
    private var lastHeld = Instant.zero

    package init(at now: Instant) { tickDeadline = now + RevocationHold.pause }

    package var isHolding: Bool { heldSince != nil }
    /// See `Hub.defersInputAfter`.
    package var defersInputAfter: Instant { isHolding ? .zero : tickDeadline }

    /// Returns true if the process was paused since its last turn.
    package mutating func noteTurn(at now: Instant) -> Bool {
        if isHolding { lastHeld = now }
        if let heldSince, now - heldSince > RevocationHold.timeout { self.heldSince = nil }
        return exchange(&tickDeadline, with: now + RevocationHold.pause) < now
    }

    /// Whether messages that arrive now may have been waiting on a stalled link. False for the length of `stall` after
    /// each hold, so that a slow Redis cannot keep messages back for good.
    package func suspectsStall(lastRead: Instant, at now: Instant) -> Bool {
        !isHolding && max(lastRead, lastHeld) + RevocationHold.stall < now
    }

    package mutating func begin(at now: Instant) { heldSince = now }

    /// The read of the revocations that began at this time has ended, even if it has failed.
    package mutating func noteRead(begunAt time: Instant) {
        if let heldSince, heldSince <= time { self.heldSince = nil }
    }
}
