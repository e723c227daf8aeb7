import JSON
import Primitives

/// Whether messages can get from a publisher to the sockets of a ready node in time.
package struct SocketHealth: Sendable {
    /// An event loop that does not respond for this long is blocked.
    package static let longestWait = Interval.seconds(1)
    /// Fewer congested clients than this are their own problem, not the node's.
    private static let congestion = (clients: 10.0, share: 0.1)

    private var checks: [(name: String, problem: String?)]

    /// - Parameter wait: how long the event loops took to report their metrics.
    package init(_ metrics: MetricSnapshot, wait: Interval) {
        checks = [
            ("loop", wait > SocketHealth.longestWait ? "the event loops took \(wait.milliseconds) ms to respond" : nil),
            ("queues", SocketHealth.queueProblem(metrics)),
            ("backplane", SocketHealth.backplaneProblem(metrics)),
        ]
    }

    /// The result if a precondition of the other checks has failed.
    package init(failed check: String, _ problem: String) { checks = [(check, problem)] }

    package mutating func add(check: String, problem: String?) { checks.append((check, problem)) }

    private static func queueProblem(_ metrics: MetricSnapshot) -> String? {
        let congested = metrics.sum("congested_sessions") ?? 0
        let all = metrics.sum("active_sessions") ?? 0
        guard congested >= congestion.clients, congested > all * congestion.share else { return nil }
        return "\(Int(congested)) of \(Int(all)) clients cannot keep up: see vencejo clients --sort lag"
    }

    private static func backplaneProblem(_ metrics: MetricSnapshot) -> String? {
        if let degraded = metrics.sum("partitions_degraded") {
            return degraded > 0 ? "\(Int(degraded)) partitions have no reachable owner" : nil
        }
        guard metrics.sum("backplane_up") == 1 else { return "Redis is unavailable" }
        guard let latency = metrics.sum("backplane_latency_seconds"),
            let objective = metrics.sum("slo_seconds", where: ["objective": "message_p95"]), latency > objective
        else { return nil }
        return "a probe through Redis took \(Int(latency * 1000)) ms"
    }

    package var isHealthy: Bool { checks.allSatisfy { $0.problem == nil } }

    package func json() -> String {
        let members = checks.map { "\(json: $0.name):\(json: $0.problem ?? "ok")" }.joined(separator: ",")
        let reason = checks.compactMap(\.problem).joined(separator: "; ")
        let status = isHealthy ? #""ok""# : #""unavailable","reason":\#(json: reason)"#
        return #"{"status":\#(status),"checks":{\#(members)}}"#
    }

    package static var metrics: [Metric<SocketHealth>] {
        let help = "1 if a check of /health/socket passes. Absent while the node is not ready."
        return [
            Metric("socket_health", .gauge, help, by: "check") {
                $0.checks.map { ($0.name, $0.problem == nil ? 1 : 0) }
            }
        ]
    }
}
