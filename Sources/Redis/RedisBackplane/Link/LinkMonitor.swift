import Primitives
import RESP

/// Drives `LinkState`, reports its changes, and checks the health of the link end to end: the node regularly publishes
/// a probe on a channel of its own, and disconnects if the probe does not come back.
final class LinkMonitor {
    let probeChannel: [UInt8]
    /// The round-trip time of the last probe. Nil before the first one.
    private var lastRoundTrip: Interval?

    private let context: BackplaneContext
    private var restoringSince = Instant.zero
    private var reportedBreakerState = CircuitBreaker.State.closed
    private var probeNumber: UInt64 = 0
    /// Nil unless a probe is in flight.
    private var probeSentAt: Instant?
    private var nextProbe = Instant.zero
    private var hasCheckedEviction = false

    init(_ context: BackplaneContext) {
        self.context = context
        probeChannel = context.names.probe(of: context.settings.node)
        // A cluster delivers each probe through all its masters, so their numbers must differ.
        if context.isCluster { probeNumber = context.settings.seed >> 2 }
    }

    // MARK: Connecting

    /// Starts a connection attempt if one is due, and aborts one that takes too long.
    func tick() {
        if context.link.begin(at: context.now) { context.output.append(.connect) }
        reportBreaker()
        if context.link.phase == .restoring, context.now - restoringSince > context.settings.socketTimeout {
            context.disconnect("subscriptions were not confirmed in time")
        }
    }

    func onConnected() {
        hasCheckedEviction = false
        context.link.connected()
        restoringSince = context.now
    }

    func onRestored() {
        let wasFallback = context.link.isFallback
        context.link.restored()
        reportBreaker()
        context.emit(.up(attempts: context.link.attempts))
        if wasFallback { context.emit(.recovered) }
        probeSentAt = nil
        nextProbe = context.now
    }

    func onLinkLost(_ reason: String) {
        let wasUp = context.isUp
        let wasFallback = context.link.isFallback
        context.link.failed(at: context.now, reason)
        reportBreaker()
        if wasUp { context.emit(.lost(reason)) }
        if !wasFallback, context.link.isFallback { context.emit(.fallback(reason)) }
        probeSentAt = nil
    }

    func skipBackoff() { context.link.retryNow(at: context.now) }

    private func reportBreaker() {
        guard context.link.breaker.state != reportedBreakerState else { return }
        reportedBreakerState = context.link.breaker.state
        context.emit(.breaker(reportedBreakerState))
    }

    // MARK: Probes

    /// The last round trip, or the age of the probe in flight if that is longer, as when Redis hangs.
    var probeLatency: Interval? { lastRoundTrip.map { max($0, context.now - (probeSentAt ?? context.now)) } }

    func probeIfDue() {
        let now = context.now
        if let sentAt = probeSentAt, now - sentAt > context.settings.socketTimeout {
            probeSentAt = nil
            return context.disconnect("the Pub/Sub probe timed out")
        }
        guard now >= nextProbe, probeSentAt == nil else { return }
        nextProbe = now + context.settings.probeInterval
        probeNumber += 1
        probeSentAt = now
        let command = RESPCommand("PUBLISH", RESPArgument(probeChannel), RESPArgument(probeNumber))
        context.sendOnPublisher(command, for: .probe)
    }

    /// Handles the reply to a probe's PUBLISH.
    func onProbeReply(_ value: RESPValue) {
        guard let error = value.errorText else { return }
        if error.hasPrefix("NOPERM") { return context.disconnect(channelDenied: error) }
        // The probe was not published, so it says nothing about the link.
        probeSentAt = nil
    }

    func onProbeReceived(_ payload: [UInt8]) {
        // Ignores probes from another node with the same name, and from this node before a restart.
        guard let sentAt = probeSentAt, RESPValue.bulk(payload).number == Int64(probeNumber) else { return }
        lastRoundTrip = context.now - sentAt
        probeSentAt = nil
    }

    // MARK: Eviction

    /// Checks, once per link, whether the server is configured as a cache. It would then evict rooms.
    func checkEvictionPolicyOnce() {
        guard !hasCheckedEviction else { return }
        hasCheckedEviction = true
        // Either may be denied, and hosted servers often have no CONFIG at all.
        let queries = [RESPCommand("CONFIG", "GET", "maxmemory*"), RESPCommand("INFO", "memory")]
        context.sendOnPool(queries, for: .evictionPolicy)
    }

    func onEvictionPolicy(_ replies: [RESPValue]) {
        let info = RedisInfo.fields(in: replies.last?.text ?? "")
        let policy = replies.first?.member("maxmemory-policy")?.text ?? info["maxmemory_policy"]
        let limit = replies.first?.member("maxmemory")?.text ?? info["maxmemory"]
        guard let policy, policy != "noeviction", limit != "0" else { return }
        context.emit(.evicts(policy))
    }
}
