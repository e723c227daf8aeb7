/// The `[slo]` of the nodes under test.
struct Objectives {
    /// More than 99.95 % of handshakes must succeed. `[slo]` has no setting for this.
    private static let handshakeFailures = 0.0005
    /// Clients that arrive within a second must all be subscribed after this many.
    private static let surgeSeconds = 1.5
    private static let names = [
        "handshake_p95", "message_p95", "ping_p95", "client_recovery", "errors", "churn",
    ]

    /// Seconds or ratios.
    private var limits = ["handshake failure ratio": handshakeFailures, "seconds to subscribe": surgeSeconds]

    /// The most resident memory that a node may have, in MiB.
    var memoryLimit = Double.infinity

    /// Reads them from a node's `/metrics`, so that defaults and overrides are the node's own.
    init(metrics: String) throws {
        let lines = metrics.split(separator: "\n").filter { $0.contains("slo_") && !$0.hasPrefix("#") }
        for name in Self.names {
            let line = lines.first { $0.contains("\"\(name)\"") }
            guard let limit = line?.split(separator: " ").last.flatMap({ Double($0) }) else {
                throw BenchError("the node's metrics lack the objective \(name)")
            }
            limits[name] = limit
        }
        limits["subscribe p95"] = limits["message_p95"]
    }

    var parameters: [BenchmarkReport.Parameter] { Self.names.map { .init(name: "SLO \($0)", value: "\(self[$0])") } }

    private subscript(name: String) -> Double {
        guard let limit = limits[name] else { preconditionFailure("no objective is called \(name)") }
        return limit
    }

    /// Describes each objective that the phase has missed. One for which nothing was measured counts as missed.
    func missed(by phase: CapacityPhase) -> [String] {
        func p95(_ counts: LatencyCounts) -> Double? { counts.count > 0 ? counts.summary.p95 / 1000 : nil }
        let (tally, failures) = (phase.tally, phase.measurement.successRate.map { 1 - $0 })
        let figures: KeyValuePairs<String, Double?> =
            switch phase.kind {
            case .handshakes:
                [
                    "handshake_p95": p95(tally.handshakes), "handshake failure ratio": failures,
                    "subscribe p95": p95(tally.subscribes),
                ]
            case .surge:
                [
                    "handshake_p95": p95(tally.handshakes), "handshake failure ratio": failures,
                    "seconds to subscribe": phase.seconds, "message_p95": p95(tally.messages), "churn": phase.churn,
                ]
            case .storm: ["client_recovery": phase.seconds]
            case .messages, .recovery:
                [
                    "message_p95": p95(tally.messages), "ping_p95": p95(tally.pings), "errors": failures,
                    "churn": phase.churn,
                ]
            }
        let missed: [String] = figures.compactMap { name, value in
            guard let value else { return "\(name) was not measured" }
            let limit = self[name]
            guard value > limit else { return nil }
            // Rounding must not hide a near miss.
            let shown = [format(value), format(value, as: "%g")].first { (Double($0) ?? limit) > limit }
            return "\(name) \(shown ?? String(value)) > \(limit)"
        }
        return missed + (excessMemory(in: phase).map { [$0] } ?? []) + phase.shortfalls
    }

    /// Nil unless a node was above `memoryLimit` at the end of the phase.
    func excessMemory(in phase: CapacityPhase) -> String? {
        let largest = Double(phase.use.memory.max() ?? 0) / 1_048_576
        return largest > memoryLimit
            ? "memory of a node \(format(largest.rounded(.up))) > \(format(memoryLimit)) MiB" : nil
    }
}
