import Access
import HTTP
import Hubs
import Primitives
import Rooms

/// Decides whether a new connection is served, redirected or refused, and counts connections against the node's limits.
final class AdmissionControl {
    enum Phase {
        case serving
        /// A drain waits for load balancers. Clients are admitted, but HTTP connections are not kept open.
        case unready
        /// New clients are refused or sent to other nodes, except for single requests.
        case draining
    }

    /// The maximum number of connections of the node that are kept open only to tell their clients why they are
    /// refused.
    private static let refusedMax = 256

    private let context: EdgeContext
    var phase = Phase.serving
    /// The node is stopping, so there are no new connections.
    private var isStopping = false
    /// The other nodes with spare capacity, as far as this node knows.
    var redirectTargets = RedirectTargets()
    /// The number of connections that were only accepted to refuse their requests.
    private var refused: ShardCount
    /// The number of all other connections.
    private var admitted: ShardCount
    /// Those of them that were accepted during a drain.
    private(set) var passing = 0
    /// The state of the upgrade rate limit, if it is not shared with other shards.
    private var upgradesFullAt: UInt64 = 0
    /// When the last connection arrived before the node knew its cluster. Its request may be read after that.
    private var lastEarlyAt: Instant?

    init(context: EdgeContext) {
        self.context = context
        refused = ShardCount(partOf: context.configuration.nodeRefusedConnections)
        admitted = ShardCount(partOf: context.configuration.nodeConnections)
    }

    var admittedOnShard: Int { admitted.ofShard }
    var isFull: Bool { admitted.ofNode >= context.configuration.maxConnections }

    /// Why the node does not serve a connection that it accepted at `time`, although it has capacity.
    func unavailability(acceptedAt time: Instant) -> String? {
        if isDraining { return "the node is draining" }
        let isEarly = !context.broker.knowsCluster || lastEarlyAt.map { time <= $0 } == true
        return isEarly ? "the node is waiting for the state of its cluster" : nil
    }

    /// Returns false if the node's remaining connections are reserved for other roles.
    func hasCapacity(for identity: Identity) -> Bool {
        let reserved = context.configuration.reservedConnections
        return reserved == 0 || admitted.ofNode <= context.configuration.maxConnections - reserved
            || identity.limitedRoles.contains { context.configuration.reservedRoles.contains($0) }
    }

    var isDraining: Bool { phase == .draining }
    func stop() { isStopping = true }

    /// Counts a new connection until `release`. Returns nil, and counts nothing, if it must be closed without a
    /// response. See `ClientEdge.accept` for the flags.
    func admit(_ stream: any ByteStreamOutput, isShort: Bool, isLast: Bool) -> ClientConnection.Admission? {
        guard !isStopping else { return nil }
        if !context.broker.knowsCluster { lastEarlyAt = context.now }
        let admission = decide(isShort: isShort)
        // Refused clients get an answer with the reason, up to a limit of such connections.
        if admission == .refused, isLast || !refused.increment(upTo: AdmissionControl.refusedMax) {
            context.metrics.refusedByStatus[HTTPStatus.serviceUnavailable.rawValue, default: 0] += 1
            if unavailability(acceptedAt: context.now) == nil {
                context.recordRefusal(
                    .limit,
                    "the node has no capacity for more connections",
                    client: stream.peerAddress
                )
            }
            return nil
        }
        return admission
    }

    /// Counts a new connection as admitted, unless it is refused.
    private func decide(isShort: Bool) -> ClientConnection.Admission {
        guard context.broker.knowsCluster, !isShort, admitted.increment(upTo: context.configuration.maxConnections)
        else {
            return .refused
        }
        if isDraining {
            passing += 1
            return .passing
        }
        let isCrowded = context.configuration.redirectAbove > 0 && admitted.ofNode > context.configuration.redirectAbove
        return isCrowded && !redirectTargets.isEmpty ? .redirected : .open
    }

    func release(_ admission: ClientConnection.Admission) {
        if admission == .refused { refused.decrement() } else { admitted.decrement() }
        if admission == .passing { passing -= 1 }
    }

    /// Returns another node for a client that this one refuses.
    func redirectTarget() -> RedirectTargets.Target? {
        redirectTargets.choose(context.random.next(), context.random.next())
    }

    /// New sessions are refused. Single requests are still served, because they may delete something.
    var lacksMemory: Bool { Growth.connection.isRefused(at: context.broker.memory) }

    /// Returns false if there were too many new WebSockets in the last second, or there is no memory for one.
    func takeUpgrade() -> Bool {
        guard !lacksMemory else { return false }
        guard let rate = context.limits.upgradeRate else { return true }
        return context.configuration.nodeUpgrades?.take(rate, at: context.now)
            ?? rate.take(&upgradesFullAt, now: context.now)
    }

    /// Returns the seconds after which a refused client may try again.
    func retryAfter() -> UInt64 {
        let least = UInt64(max(1, context.configuration.retryAfter))
        return least + context.random.below(least + 1)
    }
}
