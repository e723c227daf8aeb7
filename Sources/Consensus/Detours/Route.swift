import Primitives

/// Decides when the link to one peer takes a detour through a third node, and when it tries the direct path again.
///
/// A node that has stopped hearing the peer asks the others whether they still do. If none does, the peer is down, and
/// nothing happens. Otherwise, the link is established anew through the first node that offers to carry it.
///
/// Complications:
/// - Both ends notice the silence. The end that dials the direct path acts first and the other end waits longer, so
///   that the two do not replace each other's links.
/// - A peer without a link may just have restarted, so the direct path gets one more chance before a detour.
/// - A lossy direct path passes a handshake now and then, and each return to it interrupts the link. A path that fails
///   soon after a return *flaps*, and each flap in a row doubles the time on the detour.
///
/// `heard` is always the time at which a link last received something, or nil if its peer sends no keepalives yet.
package struct Route: Sendable {
    package enum Path: Sendable { case direct, detour }

    /// What to do about a third node's offer to carry a detour.
    package enum Step: Sendable { case ignore, dialDirectly, takeDetour }

    private enum Link: Equatable {
        /// `hasRedialled`: in this outage, the direct path has had a chance at a time when the peer was running.
        case down(hasRedialled: Bool)
        case up(Path)
    }

    /// Outlives the links, so that replacing one detour with another does not put off the return to the direct path.
    private enum Detour {
        case neverTaken
        /// The latest link is or was a detour. The direct path is tried again from `until` on.
        case held(until: Instant)
        /// A direct link has replaced the last detour.
        case left(at: Instant)
    }

    /// The time on a detour stops doubling after this many flaps: at 160 s by default.
    private static let maxFlaps = 5
    /// The pause between detours stops doubling after this many attempts: at 4 s by default.
    private static let maxAttempts = 2

    /// The silence after which the dialler counts its link as blocked: 500 ms by default.
    private let timeout: Interval
    private let isDialler: Bool

    private var link = Link.down(hasRedialled: false)
    /// When the link last came up or went down.
    private var since: Instant
    /// A question has been asked, and no offer has answered it yet. Only the first offer counts.
    private var awaitsOffer = false
    private var nextQuestion = Instant.zero
    /// The detours that were tried since a link was last up for `stableLinkAge`.
    private var attempts = 0
    private var detour = Detour.neverTaken
    /// How often in a row the direct path has failed within `flapWindow` of a return to it.
    private var flaps = 0

    /// - Parameters:
    ///   - timeout: the silence after which a link counts as blocked. All other times are derived from it.
    ///   - isDialler: this end dials the direct path.
    package init(timeout: Interval, isDialler: Bool, now: Instant) {
        self.timeout = timeout
        self.isDialler = isDialler
        since = now
    }

    /// The timeout for `init`. A detour is the last resort, so it comes a quarter later than the peer is suspected.
    package static func timeout(suspectAfter: Interval) -> Interval {
        Interval(nanoseconds: suspectAfter.nanoseconds / 4 * 5)
    }

    // MARK: The link

    package mutating func linkCameUp(_ path: Path, at now: Instant) {
        link = .up(path)
        since = now
        awaitsOffer = false
        switch (path, detour) {
        case (.direct, .held): detour = .left(at: now)
        case (.direct, _), (.detour, .held): break
        case (.detour, .left(let returned)) where now - returned < flapWindow:
            flaps = min(flaps + 1, Route.maxFlaps)
            detour = .held(until: now + holdDown)
        case (.detour, _):
            flaps = 0
            detour = .held(until: now + holdDown)
        }
    }

    package mutating func linkWentDown(at now: Instant) {
        link = .down(hasRedialled: false)
        since = now
        awaitsOffer = false
    }

    /// Whether the link has been down or silent for so long that this end looks for a detour.
    package func isBlocked(heard: Instant?, at now: Instant) -> Bool {
        guard case .up = link else { return now - since >= dialTimeout }
        guard let heard else { return false }
        return now - max(heard, since) >= silenceTimeout
    }

    /// Whether the direct path should be dialled. A blocked detour is given up before its hold-down has passed,
    /// because the direct path may be the only one left.
    package func needsDirectLink(heard: Instant?, at now: Instant) -> Bool {
        switch link {
        case .down: return true
        case .up(.direct): return false
        case .up(.detour):
            guard case .held(let until) = detour else { preconditionFailure("a detour that comes up is held") }
            return now >= until || isBlocked(heard: heard, at: now)
        }
    }

    // MARK: Finding a detour

    package var hasTriedDetour: Bool { attempts > 0 }

    /// Returns true if it is time to ask other nodes whether they hear the peer.
    package mutating func startQuestion(heard: Instant?, at now: Instant) -> Bool {
        guard isBlocked(heard: heard, at: now) else {
            if case .up = link, now - since > stableLinkAge { attempts = 0 }
            return false
        }
        guard now >= nextQuestion else { return false }
        awaitsOffer = true
        nextQuestion = now + halfTimeout
        return true
    }

    /// Whether this node, asked as the third one, offers to carry a detour to the peer.
    ///
    /// The peer must have been heard within 3/5 of the timeout, which is less than the silence that the asker has seen.
    /// A peer that froze when it went silent for the asker therefore gets no offer.
    package func mayCarryDetour(heard: Instant?, at now: Instant) -> Bool {
        guard link == .up(.direct), let heard else { return false }
        return (now - heard) * 5 < timeout * 3
    }

    package mutating func takeOffer(heard: Instant?, at now: Instant) -> Step {
        guard exchange(&awaitsOffer, with: false), isBlocked(heard: heard, at: now) else { return .ignore }
        if link == .down(hasRedialled: false) {
            // Most likely, the peer has restarted and the third node was quicker to notice.
            link = .down(hasRedialled: true)
            nextQuestion = now + dialTimeout
            return isDialler ? .dialDirectly : .ignore
        }
        nextQuestion = now + attemptTimeout
        attempts = min(attempts + 1, Route.maxAttempts)
        return .takeDetour
    }

    // MARK: Times

    /// The pause before an unanswered question is repeated, and the dialler's `dialTimeout`.
    private var halfTimeout: Interval { Interval(nanoseconds: timeout.nanoseconds / 2) }
    /// How long the end that does not dial waits, so that the dialler acts first.
    private var acceptorTimeout: Interval { timeout * 2 }
    /// How long a link that is up may be silent.
    private var silenceTimeout: Interval { isDialler ? timeout : acceptorTimeout }
    /// How long the direct path gets to bring up a link that is down.
    private var dialTimeout: Interval { isDialler ? halfTimeout : acceptorTimeout }
    /// How long a detour gets before another one is sought: 1 s by default, doubled by each earlier attempt.
    private var attemptTimeout: Interval { timeout * (2 << attempts) }
    /// A link that has been up for longer shows that the search is over: 10 s by default.
    private var stableLinkAge: Interval { timeout * 20 }
    /// How long a working detour is kept before the direct path is tried: 5 s by default, doubled by each flap.
    private var holdDown: Interval { timeout * (10 << flaps) }
    /// A direct path that has lasted this long after a return no longer counts as flapping: a minute by default.
    private var flapWindow: Interval { timeout * 120 }
}
