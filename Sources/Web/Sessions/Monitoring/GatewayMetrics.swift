import Access
import ClientProtocol
import HTTP
import Primitives
import Rooms
import WebSocket

/// Why a message did not reach a connection.
package enum DropReason: Int, CaseIterable, Sendable {
    /// The connection reads too slowly.
    case slow
    /// Its time to live has passed.
    case stale
    /// It is larger than `limits.write_limit`.
    case size
    /// Its room has low priority, and the shard was saturated.
    case overload
}

/// Counters of one `RoomForwarder`.
package struct ForwarderMetrics: Sendable {
    package var delivered: UInt64 = 0
    package var failures: UInt64 = 0
    package var deadLetters: UInt64 = 0
    /// Messages that retention removed before they were sent.
    package var missed: UInt64 = 0
    package var backlogBytes = 0
}

/// The calls of one kind of hook.
package struct HookMetrics: Sendable {
    package var calls: UInt64 = 0
    /// The time that all calls have taken.
    package var milliseconds: UInt64 = 0
    /// Calls in which the backend has made no decision, and why it has not in the last of them.
    package var failures: UInt64 = 0
    package var lastFailure = ""
    /// Calls in which the backend has said no.
    package var refusals: UInt64 = 0
}

/// Counters of one shard since its start. They are a plain value, so the admin port gets a copy.
package struct GatewayMetrics: Sendable {
    package var activeConnections = 0
    package var activeSessions = 0
    package var connectionsTotal: UInt64 = 0
    package var sessionsTotal: UInt64 = 0
    /// Sessions closed, by close code (1006 = broken). All known codes start with 0, because `increase()` does not see
    /// the first event of a series that starts with 1.
    package var closedByCode = GatewayMetrics.zeros(CloseCode.common.map(\.rawValue) + Disconnect.all.map(\.code))
    /// Refused HTTP requests and upgrades, by status. All known statuses start with 0, too.
    package var refusedByStatus = GatewayMetrics.zeros(HTTPStatus.refusals.map(\.rawValue))
    /// New clients that were sent to another node.
    package var redirects: UInt64 = 0
    /// Sessions that left because of a drain or an outage, and clients that were cut off at the end of a drain.
    package var moved: UInt64 = 0
    package var cut: UInt64 = 0
    package var messagesSent: UInt64 = 0
    package var messagesReceived: UInt64 = 0
    /// When a client last answered a ping.
    package var lastPong: Timestamp = 0
    /// Messages that consumers have acknowledged.
    package var acknowledged: UInt64 = 0
    /// Redelivered messages, and those that went to a dead-letter room after the last attempt.
    package var redeliveries: UInt64 = 0
    package var deadLetters: UInt64 = 0
    /// Messages that retention removed before a named consumer got them.
    package var missedByConsumers: UInt64 = 0
    /// Calls of backends that could not be decoded.
    package var invalidCalls: UInt64 = 0
    package var errorReplies: UInt64 = 0
    /// Connections that began with a PROXY header although none was expected, or the other way round.
    package var proxyMismatches: UInt64 = 0
    /// Requests for a WebSocket's path that were no valid handshakes.
    package var invalidHandshakes: UInt64 = 0
    /// Webhooks and the lifecycle stream, by name.
    package internal(set) var forwarders: [String: ForwarderMetrics] = [:]
    package var sendErrors: UInt64 = 0
    package var resets: UInt64 = 0
    package var flushes: UInt64 = 0
    package var bytesIn: UInt64 = 0
    package var bytesOut: UInt64 = 0
    /// The total size of all compressed publications, before and after compression. Each publication counts once.
    package var plainBytes: UInt64 = 0
    package var deflatedBytes: UInt64 = 0
    package var deflateTime = Interval.zero
    /// Bytes that are in the connections' own queues at the moment.
    package var queuedBytes = 0
    /// How often a full queue paused a stored room.
    package var pauses: UInt64 = 0
    /// How often reading paused because of too many unanswered requests.
    package var readPauses: UInt64 = 0
    /// The time from a publish to its writes to sockets.
    package var latency: Histogram { latencies.total }
    package internal(set) var latencies = NamespaceLatencies()
    package internal(set) var messageSizes = Histogram(bytes: [128, 512, 2048, 8192, 32768, 131_072, 1_048_576])
    package var handshakeAttempts: UInt64 = 0
    /// The time from the request for a session until it is established.
    package internal(set) var handshakes = Histogram(milliseconds: [1, 5, 10, 25, 50, 100, 200, 300, 500, 1000, 5000])
    /// The time to release what a closed session has held.
    package internal(set) var cleanups = Histogram(microseconds: [10, 50, 100, 500, 1000, 10_000, 100_000])
    package internal(set) var pings: [Heartbeat: PingStatistics] = [:]
    package internal(set) var turnover = SessionTurnover()
    /// Subscriptions that have resumed from a position, with and without all missed messages.
    package var recoveries: (complete: UInt64, incomplete: UInt64) = (0, 0)
    package var replayed: UInt64 = 0
    /// The time to authenticate a client, by token or through a backend.
    package internal(set) var identification = Histogram(microseconds: [
        50, 100, 250, 500, 1000, 5000, 25_000, 100_000, 500_000, 2_500_000,
    ])
    private var drops = [UInt64](repeating: 0, count: 3 * DropReason.allCases.count)
    package var tokensAccepted: UInt64 = 0
    /// Requests of backends that presented an API key, or the signature of a Pusher app.
    package internal(set) var apiKeys: (accepted: UInt64, refused: UInt64) = (0, 0)
    package private(set) var hooks: [Hook: HookMetrics] = [:]
    private var tokenRefusals = [UInt64](repeating: 0, count: TokenRefusal.Reason.allCases.count)
    private var clientRefusals = [UInt64](repeating: 0, count: ClientRefusal.allCases.count)
    private var policyRefusals = [UInt64](repeating: 0, count: PolicyRefusal.allCases.count)

    package init() {}

    private static func zeros(_ labels: [UInt16]) -> [UInt16: UInt64] {
        Dictionary(uniqueKeysWithValues: labels.map { ($0, 0) })
    }

    package func dropped(_ deliveryClass: DeliveryClass, _ reason: DropReason) -> UInt64 {
        drops[Int(deliveryClass.rawValue) * DropReason.allCases.count + reason.rawValue]
    }

    mutating func drop(_ deliveryClass: DeliveryClass, _ reason: DropReason, _ count: UInt64 = 1) {
        drops[Int(deliveryClass.rawValue) * DropReason.allCases.count + reason.rawValue] += count
    }

    /// The number of clients that were turned away for this reason.
    package func refused(_ refusal: ClientRefusal) -> UInt64 { clientRefusals[refusal.rawValue] }

    mutating func refuse(_ refusal: ClientRefusal) { clientRefusals[refusal.rawValue] += 1 }

    /// The number of requests that a namespace's policy refused for this reason.
    package func refused(_ reason: PolicyRefusal) -> UInt64 { policyRefusals[reason.rawValue] }

    mutating func refuse(_ reason: PolicyRefusal) { policyRefusals[reason.rawValue] += 1 }

    /// The number of tokens that were refused for this reason.
    package func refused(_ reason: TokenRefusal.Reason) -> UInt64 { tokenRefusals[reason.rawValue] }

    mutating func refuse(_ reason: TokenRefusal.Reason) { tokenRefusals[reason.rawValue] += 1 }

    /// Tokens that none of the node's keys has signed.
    package var tokensWithWrongSignature: UInt64 {
        refused(TokenRefusal.Reason.key) + refused(TokenRefusal.Reason.signature)
    }

    mutating func countAPIKey(isValid: Bool) { if isValid { apiKeys.accepted += 1 } else { apiKeys.refused += 1 } }

    mutating func count<Answer>(_ answer: Result<Answer, ConnectRefusal>, of hook: Hook, after time: Interval) {
        hooks[hook, default: HookMetrics()].calls += 1
        hooks[hook]?.milliseconds += time.milliseconds
        guard case .failure(let refusal) = answer else { return }
        guard refusal.isOutage else { return hooks[hook, default: HookMetrics()].refusals += 1 }
        hooks[hook]?.failures += 1
        hooks[hook]?.lastFailure = refusal.cause
    }
}
