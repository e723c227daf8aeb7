import Admin
import ClusterConfiguration
import Primitives
import Sessions

/// The life of sessions on all shards: handshakes, heartbeats, queues and closes.
package struct SessionMetrics {
    private let shards: [GatewayMetrics]
    private let censuses: [SessionCensus]
    private var profiles: [(name: String, heartbeat: Heartbeat)] = []
    /// See `LostClients`.
    package var lostByOthers: UInt64 = 0

    package init(_ shards: [GatewayMetrics], _ censuses: [SessionCensus], _ configuration: ClusterConfiguration) {
        self.shards = shards
        self.censuses = censuses
        // Sessions only know their timing, so profiles with the same timing are reported under one name.
        for profile in configuration.heartbeats.filter({ $0.name == "standard" }) + configuration.heartbeats {
            let heartbeat = Heartbeat(pingInterval: profile.pingInterval, pingTimeout: profile.pingTimeout)
            if !profiles.contains(where: { $0.heartbeat == heartbeat }) { profiles.append((profile.name, heartbeat)) }
        }
    }

    package var queuedBytes: Int { censuses.sum { $0.byHeartbeat.values.sum(\.queuedBytes) } }

    package static var all: [Metric<SessionMetrics>] {
        [
            Metric("active_sessions", .gauge, "Open sessions. Excludes HTTP requests.", by: "transport") { node in
                SessionCensus.transports.map { name in (name, node.censuses.sum { $0.byTransport[name] ?? 0 }) }
            },
            Metric("connection_churn_rate", .gauge, "Sessions closed in the last minute per open one. Excludes drains.")
            {
                Double($0.censuses.sum(\.closesInLastMinute)) / Double(max(1, $0.shards.sum(\.activeSessions)))
            },
            Metric(
                "reconnects_total",
                .counter,
                "Sessions lost here, or with a failed node, whose clients have to reconnect.",
                by: "cause"
            ) { node -> [(String, UInt64)] in
                ReconnectCause.allCases.map { ("\($0)", node.reconnects($0)) }
            },
            byProfile("profile_sessions", "Sessions by heartbeat profile.", \.sessions),
            byProfile("profile_queue_bytes", "Unsent bytes of the sessions with a heartbeat profile.", \.queuedBytes),
            byProfile("congested_sessions", "Sessions whose socket takes no more output.", \.congested),
            percentiles("client_queue_bytes", "Unsent bytes per session.", \.queues),
            percentiles("send_queue_bytes", "The kernel's Send-Q per socket, from a sample.", \.sendQueues),
            Metric(histograms: "ping_latency_seconds", "Time from a ping to its pong.", by: "profile") {
                $0.pings.flatMap { name, shards in shards.map { (name, $0.roundTrips) } }
            },
            Metric(histograms: "ping_jitter_seconds", "Change between a client's ping round trips.", by: "profile") {
                $0.pings.flatMap { name, shards in shards.map { (name, $0.jitter) } }
            },
            Metric("heartbeat_errors_total", .counter, "Sessions closed for a missing pong.", by: "profile") {
                $0.pings.map { name, shards in (name, shards.sum(\.timeouts)) }
            },
        ]
    }

    private func reconnects(_ cause: ReconnectCause) -> UInt64 {
        let here: UInt64 = shards.sum { $0.turnover.reconnects[cause] ?? 0 }
        return cause == .broker ? here + lostByOthers : here
    }

    private var pings: [(String, [PingStatistics])] {
        profiles.map { name, heartbeat in (name, shards.map { $0.pings[heartbeat] ?? PingStatistics() }) }
    }

    private static func byProfile(_ name: String, _ help: String, _ value: @escaping (SessionCensus.Group) -> Int)
        -> Metric<SessionMetrics>
    {
        Metric(name, .gauge, help, by: "profile") { node in
            node.profiles.map { name, heartbeat in
                (name, node.censuses.compactMap { $0.byHeartbeat[heartbeat] }.sum(value))
            }
        }
    }

    private static func percentiles(_ name: String, _ help: String, _ values: @escaping (SessionCensus) -> [Int])
        -> Metric<SessionMetrics>
    {
        Metric(name, .gauge, help, by: "percentile") { node -> [(String, Int)] in
            let sorted = node.censuses.flatMap(values).sorted()
            return [50, 95, 99, 100].map { (percent: Int) in
                let rank = (sorted.count * percent + 99) / 100
                return (String(percent), rank > 0 ? sorted[rank - 1] : 0)
            }
        }
    }
}
