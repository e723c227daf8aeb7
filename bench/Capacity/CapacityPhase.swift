/// One stretch of load, and what came of it.
struct CapacityPhase {
    enum Kind: String {
        case handshakes
        case surge
        case messages
        case storm = "reconnect storm"
        case recovery = "after the storm"
    }

    let kind: Kind
    let label: String
    let connections: Int
    var seconds: Double
    var tally = CrowdTally()
    var use = Utilization()
    /// The clients without a subscription, and the outstanding deliveries and pongs, when the phase gave up waiting.
    var absent = 0
    var undelivered: UInt64 = 0
    var unansweredPings = 0

    /// What went wrong, whatever the objectives are.
    var shortfalls: [String] {
        var found: [String] = []
        if absent > 0 { found.append("\(absent) clients are not subscribed") }
        if undelivered > 0 { found.append("\(undelivered) deliveries are outstanding") }
        if unansweredPings > 0 { found.append("\(unansweredPings) pings were not answered") }
        if tally.foreignEpochs > 0 { found.append("\(tally.foreignEpochs) clients found their room in another epoch") }
        if !tally.delivery.isClean { found.append("messages were lost or duplicated") }
        return found
    }

    /// The share of connections that close per minute.
    var churn: Double { Double(tally.closed) / Double(connections) * 60 / seconds }

    var bottleneck: String {
        let (commit, delivery) = (tally.acknowledgements.summary.p95, tally.messages.summary.p95)
        return use.bottleneck(commitsAreSlow: commit > max(delivery / 2, 4 * tally.pings.summary.p95))
    }

    /// Rates and costs are per delivery in a phase of messages, and otherwise per subscribed connection.
    var measurement: Measurement {
        var line = Measurement(scenario: kind.rawValue, target: label)
        let hasMessages = kind == .messages || kind == .recovery
        let (attempted, succeeded) =
            hasMessages ? (tally.published, tally.acknowledgements.count) : (tally.dialled, tally.joined)
        let operations = Double(hasMessages ? tally.delivery.delivered : tally.joined)
        (line.attempted, line.failed) = (attempted, attempted - min(attempted, succeeded))
        (line.connections, line.residentBytes, line.rate) = (connections, use.residentBytes, operations / seconds)
        line.latency = (hasMessages ? tally.messages : tally.handshakes).summary
        if kind != .handshakes { line.delivery = tally.delivery }
        if kind == .storm { line.silenceMilliseconds = seconds * 1000 }
        guard operations > 0, kind != .storm else { return line }
        line.cpuMicroseconds = use.nodeCores * seconds * 1e6 / operations
        if hasMessages { line.bytesPerDelivery = Double(tally.bytes) / operations }
        return line
    }

    static func resources(of phases: [CapacityPhase]) -> BenchmarkReport.Detail {
        let columns = [
            "scenario", "step", "node cores", "busiest node", "busiest thread", "generator cores", "machine cores",
            "fds %", "commit p95 ms", "ping p95 ms", "closed", "stolen cores",
        ]
        let rows: [[String]] = phases.map { phase in
            let (use, tally) = (phase.use, phase.tally)
            let figures: [Double] = [
                use.nodeCores, use.nodes.max() ?? 0, use.busiestThread, use.generators.reduce(0, +), use.machine,
                use.descriptors * 100, tally.acknowledgements.summary.p95, tally.pings.summary.p95,
            ]
            return [phase.kind.rawValue, phase.label] + figures.map(format) + ["\(tally.closed)", format(use.stolen)]
        }
        return .init(title: "Resources", columns: columns, rows: rows)
    }
}
