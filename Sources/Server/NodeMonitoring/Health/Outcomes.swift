import Access
import Admin
import Hubs
import Primitives
import RESPServer
import Sessions

/// Counts of requests, credentials, new connections and hook calls, by what became of them. `OutcomeJudge` and
/// `RefusalJudge` judge the node's health from these counts.
package struct Outcomes: Equatable, Sendable {
    enum Credential: String, CaseIterable, Sendable {
        case apiKey = "api_key"
        case token
    }

    enum Kind: Hashable, Sendable {
        /// The owner of a partition has answered a publish to a stored room, or a Redis command.
        case served
        case failed(RequestFailure)
        case accepted(Credential)
        /// The credential does not match the node's secrets.
        case refused(Credential)
        /// New connections. The gateway (the port for web clients) counts only completed handshakes. The Redis port
        /// counts every connection that it accepts, including those that it then turns away.
        case admitted(RefusalJudge.Port)
        /// New clients that the node has refused.
        case turnedAway(RefusalJudge.Reason)
        case hookCalled(Hook)
        case hookFailed(Hook)
        /// The total duration of a backend hook's calls.
        case hookMilliseconds(Hook)
    }

    /// Kinds whose count is zero are left out.
    private var counts: [Kind: UInt64]
    /// The cause of each backend hook's latest failure.
    var hookFailures: [Hook: String] = [:]

    init(_ counts: [Kind: UInt64] = [:]) { self.counts = counts.filter { $0.value > 0 } }

    /// Collects a shard's totals since it started.
    init(_ requests: RequestOutcomes, _ gateway: GatewayMetrics, _ resp: RESPMetrics? = nil) {
        var counts: [Kind: UInt64] = [:]
        counts[.served] = requests.served
        for (failure, count) in requests.failed { counts[.failed(failure)] = count }
        counts[.accepted(.apiKey)] = gateway.apiKeys.accepted
        counts[.refused(.apiKey)] = gateway.apiKeys.refused
        counts[.accepted(.token)] = gateway.tokensAccepted
        counts[.refused(.token)] = gateway.tokensWithWrongSignature
        counts[.admitted(.gateway)] = gateway.handshakes.count
        counts[.admitted(.redis)] = resp?.connectionsTotal
        for reason in RefusalJudge.Reason.allCases { counts[.turnedAway(reason)] = reason.count(gateway, resp) }
        for (hook, metrics) in gateway.hooks {
            counts[.hookCalled(hook)] = metrics.calls
            counts[.hookFailed(hook)] = metrics.failures
            counts[.hookMilliseconds(hook)] = metrics.milliseconds
        }
        self.init(counts)
        hookFailures = gateway.hooks.filter { $0.value.failures > 0 }.mapValues(\.lastFailure)
    }

    subscript(kind: Kind) -> UInt64 { counts[kind] ?? 0 }

    var isEmpty: Bool { counts.isEmpty }
    var failed: UInt64 { RequestFailure.allCases.sum { self[.failed($0)] } }
    /// The failed requests that another node might have served. The other failures (a full disk, full memory, or a
    /// refusal by the Redis of Redis mode) would happen through any node.
    package var unanswered: UInt64 { self[.failed(.noQuorum)] + self[.failed(.timeout)] }

    mutating func add(_ other: Outcomes) {
        counts.merge(other.counts) { $0 + $1 }
        hookFailures.merge(other.hookFailures) { $1 }
    }

    /// Returns how much each count has grown. A count that has fallen was reset by `CONFIG RESETSTAT`, so its whole
    /// value is growth.
    func since(_ earlier: Outcomes) -> Outcomes {
        var growth = counts
        for (kind, count) in counts where count >= earlier[kind] { growth[kind] = count - earlier[kind] }
        var change = Outcomes(growth)
        change.hookFailures = hookFailures.filter { change[.hookFailed($0.key)] > 0 }
        return change
    }

    package static var metrics: [Metric<Outcomes>] {
        [
            Metric("requests_served_total", .counter, "Stored publishes and Redis commands that an owner answered.") {
                $0[.served]
            },
            Metric(
                "requests_failed_total",
                .counter,
                "Those that failed instead. Excludes refusals for rights, limits or the region's role.",
                by: "reason"
            ) { outcomes -> [(String, UInt64)] in
                RequestFailure.allCases.map { ($0.rawValue, outcomes[.failed($0)]) }
            },
            Metric("credentials_accepted_total", .counter, "Valid API keys and tokens.", by: "kind") {
                outcomes -> [(String, UInt64)] in
                Credential.allCases.map { ($0.rawValue, outcomes[.accepted($0)]) }
            },
            Metric("credentials_refused_total", .counter, "Those that match no secret of this node.", by: "kind") {
                outcomes -> [(String, UInt64)] in
                Credential.allCases.map { ($0.rawValue, outcomes[.refused($0)]) }
            },
            Metric("hook_calls_total", .counter, "Calls of backend hooks.", by: "hook") {
                outcomes -> [(String, UInt64)] in
                Hook.allCases.map { ($0.rawValue, outcomes[.hookCalled($0)]) }
            },
            Metric("hook_failures_total", .counter, "Those without a usable answer. Excludes refusals.", by: "hook") {
                outcomes -> [(String, UInt64)] in
                Hook.allCases.map { ($0.rawValue, outcomes[.hookFailed($0)]) }
            },
            Metric("hook_seconds_total", .counter, "Time that the calls have taken.", by: "hook") {
                outcomes -> [(String, Double)] in
                Hook.allCases.map { ($0.rawValue, Double(outcomes[.hookMilliseconds($0)]) / 1000) }
            },
        ]
    }
}
