import Primitives

/// Decides when the link to one peer takes a detour through a third node, and when it tries the direct path again.
///
/// A node that has stopped hearing the peer asks the others whether they still do. If none does, the peer is down, and
/// nothing happens. Otherwise, the link is established anew through the first node that offers to carry it.
///
/// `heard` is always the time at which a link last received something, or nil if its peer sends no keepalives yet.
package struct Route: Sendable {
    package enum Path: Sendable { case direct, detour }

    /// What to do about an offer.
    package enum Step: Sendable { case ignore, dialDirectly, takeDetour }

    /// The silence after which the link counts as blocked. All other times are multiples of it.
    private let patience: Interval
    /// The other end waits twice as long, so that the two do not replace each other's links.
    private let isDialler: Bool

    /// Nil while there is no link.
    private var path: Path?
    private var since: Instant
    private var isAsking = false
    private var nextQuestion = Instant.zero
    /// Since the link went down, the direct path has had a chance at a time when the peer was running.
    private var hasRedialled = false
    /// The detours that were tried since a link last held.
    private var attempts = 0
    /// When to try the direct path again. Nil unless the last link was a detour.
    private var returnsAt: Instant?
    private var lastReturn: Instant?
    /// How often in a row the direct path has failed soon after a return.
    private var relapses = 0

    /// - Parameter isDialler: this end dials the direct path.
    package init(patience: Interval, isDialler: Bool, now: Instant) {
        (self.patience, self.isDialler, since) = (patience, isDialler, now)
    }

    /// A detour is the last resort, so a peer must be suspected first.
    package static func patience(suspectAfter: Interval) -> Interval {
        Interval(nanoseconds: suspectAfter.nanoseconds / 4 * 5)
    }

    package mutating func linkCameUp(_ path: Path, at now: Instant) {
        (self.path, since, isAsking) = (path, now, false)
        if path == .direct {
            if returnsAt.take() != nil { lastReturn = now }
        } else if returnsAt == nil {
            // A lossy path passes a handshake now and then, and each return interrupts the link.
            relapses = lastReturn.map { now - $0 < patience * 120 } == true ? min(relapses + 1, 5) : 0
            returnsAt = now + patience * (10 << relapses)
        }
    }

    package mutating func linkWentDown(at now: Instant) {
        (path, since, isAsking, hasRedialled) = (nil, now, false, false)
    }

    package func isBlocked(heard: Instant?, at now: Instant) -> Bool {
        guard path != nil else { return now - since >= (isDialler ? half : patience * 2) }
        guard let heard else { return false }
        return now - max(heard, since) >= (isDialler ? patience : patience * 2)
    }

    /// Returns true if it is time to ask other nodes whether they hear the peer.
    package mutating func startQuestion(heard: Instant?, at now: Instant) -> Bool {
        guard isBlocked(heard: heard, at: now) else {
            if path != nil, now - since > patience * 20 { attempts = 0 }
            return false
        }
        guard now >= nextQuestion else { return false }
        (isAsking, nextQuestion) = (true, now + half)
        return true
    }

    /// The third node's answer. A peer that froze when it went silent for the asker is no longer heard here either.
    package func mayCarryDetour(heard: Instant?, at now: Instant) -> Bool {
        guard path == .direct, let heard else { return false }
        return (now - heard) * 5 < patience * 3
    }

    package mutating func takeOffer(heard: Instant?, at now: Instant) -> Step {
        guard exchange(&isAsking, with: false), isBlocked(heard: heard, at: now) else { return .ignore }
        if path == nil, !hasRedialled {
            // Most likely, the peer has restarted and the third node was quicker to notice.
            (hasRedialled, nextQuestion) = (true, now + (isDialler ? half : patience * 2))
            return isDialler ? .dialDirectly : .ignore
        }
        nextQuestion = now + patience * (2 << attempts)
        attempts = min(attempts + 1, 2)
        return .takeDetour
    }

    package var hasTriedDetour: Bool { attempts > 0 }

    /// A blocked detour is not waited out, because the direct path may be the only one left.
    package func needsDirectLink(heard: Instant?, at now: Instant) -> Bool {
        guard path == .detour else { return path == nil }
        return now >= returnsAt ?? now || isBlocked(heard: heard, at: now)
    }

    private var half: Interval { Interval(nanoseconds: patience.nanoseconds / 2) }
}
