import ArgumentParser

/// Measures what a flood of low priority does to critical messages.
struct Overload: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Floods a cluster at low priority; checks the latency of critical messages, and the recovery.",
        discussion: """
            A first cluster has no priorities. It gives the capacity, and is then flooded for comparison. In a second \
            one, the flood has low priority and the alerts are critical. Half of the flood is stored, and half is best \
            effort. It starts abruptly and ignores rejections, with up to 1,024 unanswered messages per publisher.
            """
    )

    @Option(help: "Nodes of the cluster.")
    var nodes = 3
    @Option(help: "Shards of each node.")
    var threads = 1
    @Option(help: "The flood's rate as a multiple of the capacity.")
    var factor = 3.0
    @Option(help: "Seconds of the flood. The other phases take a quarter of this each.")
    var seconds = 12.0
    @Option(help: "Connections that publish the flood.")
    var publishers = 24
    @Option(help: "Subscribers in each of the flood's 16 rooms.")
    var fanOut = 24
    @Option(help: "Size of the flood's messages in bytes.")
    var size = 256
    @Option(help: "Critical messages per second.")
    var alertRate = 100
    @Option(help: "Limit for the p99 of critical messages during the flood, in milliseconds.")
    var criticalP99 = 100.0
    @Option(help: "Seconds to wait for late messages and for the recovery.")
    var patience = 10.0
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    private struct Phase {
        let name: String
        let seconds: Double
        let rate: Double
        let flood: Flood.Tally
        let alerts: AlertProbe.Outcome
    }

    func validate() throws {
        try requireOption("nodes", nodes, in: 1...9)
        try requireOption("threads", threads, in: 1...64)
        try requireOption("factor", factor, in: 0.1...100)
        try requireOption("seconds", seconds, in: 1...3600)
        try requireOption("publishers", publishers, in: 1...2000)
        try requireOption("fan-out", fanOut, in: 1...1000)
        try requireOption("size", size, in: 1...60_000)
        try requireOption("alert-rate", alertRate, in: 4...10_000)
        try requireOption("critical-p99", criticalP99, above: 0)
        try requireOption("patience", patience, in: 1...3600)
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        let short = seconds / 4
        let (capacity, unprotected) = try withCluster(hasPriorities: false, workspace) { flood, probe in
            _ = flood.saturate(seconds: short / 3)
            // On a busy machine, the first acknowledgements may take longer than a short run allows.
            var capacity = 0.0
            for _ in 0..<10 where capacity == 0 { capacity = flood.saturate(seconds: short) }
            guard capacity > 0 else { throw BenchError("the cluster has accepted nothing: raise --seconds") }
            _ = flood.settle(within: patience, meanwhile: probe.poll)
            return (capacity, try phase("flood without priorities", capacity * factor, short, flood, probe))
        }
        let report = try withCluster(hasPriorities: true, workspace) { flood, probe in
            let before = try phase("before the flood", capacity / 20, short, flood, probe)
            let during = try phase("flood at low priority", capacity * factor, seconds, flood, probe)
            let recovery = flood.settle(within: patience, meanwhile: probe.poll)
            let after = try phase("after the flood", capacity / 20, short, flood, probe)
            let isSettled = flood.settle(within: patience, meanwhile: probe.poll) != nil
            var report = makeReport([unprotected, before, during, after], capacity: capacity)
            let verdict = OverloadVerdict(
                factor: factor,
                acceptedShare: Double(during.flood.accepted) / (during.rate * seconds),
                criticalP99: during.alerts.latency.p99,
                unprotectedP99: unprotected.alerts.lost == 0 ? unprotected.alerts.latency.p99 : .infinity,
                criticalLost: [before, during, after].reduce(0) { $0 + $1.alerts.lost },
                undelivered: flood.undelivered,
                isSettled: isSettled,
                failures: flood.failures,
                recovery: recovery,
                afterRecovery: after.flood,
                limits: (criticalP99, patience)
            )
            (report.goals, report.breaches) = (verdict.goals, verdict.breaches)
            return report
        }
        try output.finish(report, Thresholds())
    }

    private func withCluster<Value>(
        hasPriorities: Bool,
        _ workspace: Workspace,
        _ body: (Flood, AlertProbe) throws -> Value
    ) throws -> Value {
        let namespaces = [
            (AlertProbe.prefix, "guaranteed", "critical"), (Flood.storedPrefix, "guaranteed", "low"),
            (Flood.bestEffortPrefix, "best_effort", "low"),
        ]
        let cluster = try VencejoCluster(
            name: hasPriorities ? "priorities" : "plain",
            nodeCount: nodes,
            binary: try servers.findVencejo(),
            workspace: workspace,
            threads: threads
        ) { file in
            file.shedsLoad = hasPriorities
            file.special = namespaces.map { prefix, kind, priority in
                (prefix, "class = \"\(kind)\"\npriority = \"\(hasPriorities ? priority : "normal")\"\npublish_rate = 0")
            }
        }
        defer { cluster.stop() }
        let ports = cluster.file.nodes.map(\.gatewayPort)
        let flood = try Flood(ports: ports, publishers: publishers, fanOut: fanOut, size: size)
        let value = try body(flood, try AlertProbe(ports: ports, rate: alertRate))
        if let dead = cluster.servers.first(where: { !$0.isRunning }) {
            throw BenchError("\(dead.name) has exited:\n\(dead.logTail(lines: 60))")
        }
        return value
    }

    private func phase(_ name: String, _ rate: Double, _ seconds: Double, _ flood: Flood, _ probe: AlertProbe) throws
        -> Phase
    {
        // The probe belongs to the other thread until the task is done.
        nonisolated(unsafe) let probe = probe
        let alerts = BackgroundTask { [patience] in probe.run(seconds: seconds, patience: patience) }
        let tally = flood.offer(rate: rate, seconds: seconds)
        while !alerts.isDone { flood.poll() }
        return Phase(name: name, seconds: seconds, rate: rate, flood: tally, alerts: try alerts.value())
    }

    private func makeReport(_ phases: [Phase], capacity: Double) -> BenchmarkReport {
        let measurements = phases.map { phase in
            var line = Measurement(scenario: "alerts, \(phase.name)", target: "vencejo")
            line.latency = phase.alerts.latency
            line.attempted = UInt64(phase.alerts.expected)
            line.failed = UInt64(phase.alerts.lost)
            return line
        }
        let rates = BenchmarkReport.Detail(
            title: "Other publishes per second",
            columns: ["phase", "offered", "accepted", "rejected", "held back by backpressure", "unanswered"],
            rows: phases.map { phase in
                let counts = [phase.flood.accepted, phase.flood.rejected, phase.flood.heldBack, phase.flood.unanswered]
                return [phase.name, format(phase.rate)] + counts.map { format(Double($0) / phase.seconds) }
            }
        )
        return BenchmarkReport(
            "overload",
            [
                "nodes": nodes, "threads": threads, "publishers": publishers, "fan-out": fanOut, "size": size,
                "capacity": "\(format(capacity))/s", "load average": loadAverage(),
            ],
            measurements: measurements,
            details: [rates]
        )
    }
}
