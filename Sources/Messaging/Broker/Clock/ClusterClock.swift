import PeerProtocol
import Primitives

/// The time that the members of a cluster agree on: the median of all their wall clocks, so that a minority of wrong
/// clocks cannot move it.
///
/// Each clock is stored as its lead over this node's monotonic clock, which nobody sets. A clock that jumps is
/// therefore recognized as wrong, even this node's own, and the agreed time advances by itself between two
/// measurements.
///
/// A peer's lead is computed from four times, as in NTP (RFC 5905): when a pulse left this node, when the peer received
/// it, when the peer's own pulse left, and when that arrived here. The two directions may take different times, so an
/// estimate may be wrong by half of the round trip.
struct ClusterClock {
    private struct Estimate {
        var node: NodeID
        /// Milliseconds that the node's wall clock is ahead of this node's monotonic clock.
        var lead: Int64
        var error: Int64
        var at: Instant

        /// The error grows with the age of the estimate, because clocks drift by up to 500 ppm.
        func error(at now: Instant) -> Int64 { error + Int64((now - at).milliseconds / 2000) }
    }

    private var peers: [Estimate] = []
    /// The lead of this node's own wall clock.
    private var own: Int64 = 0
    /// The lead of the agreed time. Nil while too few clocks are known.
    private(set) var lead: Int64?
    /// By how many milliseconds the measurement of `lead` may be wrong.
    private var leadError: Int64 = 0
    /// The clocks of a majority were known when `lead` was computed.
    private var isAgreed = false
    /// The later of the two clocks in the middle, while `lead` is the earlier one.
    private var rival: Int64?
    private let began: Instant

    /// A node that has not heard from a majority for this long uses the clocks that it knows.
    private static let timeout = Interval.seconds(1)

    /// By how much a reading of the clock may be out of date.
    private static let readingLag = Interval.milliseconds(50)

    init(now: Instant) { began = now }

    /// Returns the agreed time, or nil while there is none.
    func time(at now: Instant) -> Timestamp? {
        lead.map { Timestamp(clamping: ClusterClock.monotonic(now) &+ $0) }
    }

    private static func monotonic(_ now: Instant) -> Int64 { Int64(now.nanoseconds / 1_000_000) }

    mutating func hear(_ pulse: NodePulse, from node: NodeID, at now: Instant) {
        let (sent, held) = (pulse.echo.nanoseconds, pulse.held.nanoseconds)
        // A pulse that answers none of ours does not tell the round-trip time.
        guard sent > 0, sent <= now.nanoseconds else { return }
        // Nodes do not read the clock for every message, so a round trip may seem to take no time.
        let trip = now.nanoseconds - sent
        // If the peer claims to have held the pulse for much longer than the whole round trip, one of the nodes was
        // stalled between reading its clock and using the reading.
        guard held <= trip + trip / 1000 + ClusterClock.readingLag.nanoseconds else { return }
        let halfWay = Int64(clamping: (trip > held ? trip - held : 0) / 2_000_000)
        let estimate = Estimate(
            node: node,
            lead: Int64(clamping: pulse.wall) &+ halfWay &- ClusterClock.monotonic(now),
            error: halfWay + 1,
            at: now
        )
        guard let row = peers.firstIndex(where: { $0.node == node }) else { return peers.append(estimate) }
        // Keeps the more accurate estimate. If the two contradict each other, one of the clocks was set, and the new
        // one counts.
        let error = peers[row].error(at: now)
        let isSet = (estimate.lead &- peers[row].lead).magnitude > UInt64(estimate.error + error)
        if isSet || estimate.error <= error { peers[row] = estimate }
    }

    /// Recomputes the median. Without a majority of the members, the last agreed time continues.
    mutating func settle(wall: Timestamp, at now: Instant, members: [NodeID]) {
        // The members are not known yet.
        guard !members.isEmpty else { return }
        own = Int64(clamping: wall) &- ClusterClock.monotonic(now)
        peers.removeAll { !members.contains($0.node) }
        let leads = (peers.map(\.lead) + [own]).sorted()
        let isMajority = leads.count * 2 > members.count
        guard isMajority || !isAgreed && now - began > ClusterClock.timeout else { return }
        // With an even number of clocks, there are two in the middle. The one closer to the last agreed time is used,
        // or the earlier one, because data that expires too late does less harm than data that expires too early.
        let (low, high) = (leads[(leads.count - 1) / 2], leads[leads.count / 2])
        let last = isAgreed ? lead ?? low : low
        isAgreed = isMajority
        if (low &- last).magnitude <= (high &- last).magnitude { follow(low, rival: high) } else { follow(high) }
    }

    /// Notes a time that a log has reached. A node that has just started, and knows only two clocks, may have chosen
    /// one that is far behind. The log shows that, if its time is closer to the other clock.
    mutating func note(logTime: Timestamp, at now: Instant) {
        let logLead = Int64(clamping: logTime) &- ClusterClock.monotonic(now)
        guard let lead, let rival, (rival &- logLead).magnitude < (lead &- logLead).magnitude else { return }
        isAgreed = true
        follow(rival)
    }

    private mutating func follow(_ chosen: Int64, rival: Int64? = nil) {
        lead = chosen
        self.rival = rival
        leadError = chosen == own ? 0 : peers.first { $0.lead == chosen }?.error ?? 0
    }

    /// Returns the milliseconds that each known clock is ahead of the agreed time. This node's own clock is first.
    /// A difference that slow round trips could explain, as on an overloaded node, counts as none.
    func skews(of node: NodeID) -> [(node: NodeID, milliseconds: Int64)] {
        guard let lead else { return [] }
        func skew(_ other: Int64, error: Int64) -> Int64 {
            (other &- lead).magnitude > UInt64(error + leadError) ? other &- lead : 0
        }
        return [(node, skew(own, error: 0))] + peers.map { ($0.node, skew($0.lead, error: $0.error)) }
    }
}

/// The time of a log between its entries. It never stops and never goes back.
///
/// It may be ahead of the cluster's time, if a majority of clocks or an owner of an older release was wrong. It then
/// runs at three quarters of the normal speed until the clocks have caught up. A lock of 30 s therefore lives for at
/// most 40 s. If the log's time stopped instead, the lock would live for as long as the log is ahead.
struct LogTime {
    private var last: Timestamp = 0
    private var at = Instant.zero

    /// Notes the time of an entry in the log.
    mutating func note(_ time: Timestamp, at now: Instant) {
        guard time > reading(at: now) else { return }
        last = time
        at = now
    }

    func reading(at now: Instant) -> Timestamp { last == 0 ? 0 : last + (now - at).milliseconds / 4 * 3 }
}
