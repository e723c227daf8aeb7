import Primitives

/// A leader's right to answer reads without contacting a quorum (Raft thesis, 6.4.1).
///
/// Each voter that confirms a ReadIndex round gives a `LeasePromise`. Once a quorum has, no other leader can be elected
/// until the promises expire. The lease starts before the round is sent, and each promise after it is received, so
/// message delays and process pauses do not matter. Only the rates of the monotonic clocks do.
struct ReadLease: Sendable {
    private let length: Interval
    private var end = Instant.zero
    /// The round that will extend the lease.
    private var renewal: (round: UInt64, began: Instant)?

    /// The lease is a tenth shorter than the promises, so the voters' clocks may run that much faster.
    init(promise: Interval) { length = Interval(nanoseconds: promise.nanoseconds / 10 * 9) }

    func isHeld(at now: Instant) -> Bool { now < end }

    /// True if half of the lease is over, and no round is in flight.
    func needsRenewal(at now: Instant) -> Bool { (end - now) * 2 < length && !isRenewing(at: now) }

    private func isRenewing(at now: Instant) -> Bool { renewal.map { now - $0.began < length } ?? false }

    /// `now` must not be later than the round's messages.
    mutating func began(round: UInt64, at now: Instant) {
        if !isRenewing(at: now) { renewal = (round, now) }
    }

    /// A quorum has confirmed all rounds up to this one.
    mutating func confirmed(round: UInt64) {
        guard let renewal, renewal.round <= round else { return }
        end = renewal.began + length
        self.renewal = nil
    }
}

/// A voter's side of a `ReadLease`: for a short time, its vote helps nobody to become leader, not even itself. Unlike
/// the vote lease, the promise holds even if the leader appears to be dead.
struct LeasePromise: Sendable {
    private enum State {
        case ended
        /// The replica's last clock reading may predate the leader's request, so the promise starts at the next
        /// reading.
        case given
        case until(Instant)
    }

    private var state = State.ended

    var holds: Bool { if case .ended = state { false } else { true } }

    mutating func give() { state = .given }

    /// Returns true if the promise has just expired.
    mutating func advance(to now: Instant, length: Interval) -> Bool {
        switch state {
        case .given: state = .until(now + length)
        case .until(let end) where end <= now:
            state = .ended
            return true
        case .until, .ended: break
        }
        return false
    }
}
