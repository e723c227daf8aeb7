import FoundationEssentials

/// A cluster, its load generators, and the phases that they have gone through.
final class CapacityRun {
    /// How long a phase waits for clients or messages that are late, in seconds.
    private static let grace = 30.0

    var objectives: Objectives
    private(set) var phases: [CapacityPhase] = []
    private let cluster: VencejoCluster
    private let generators: Generators
    private var plan: CrowdPlan
    private var status = CrowdStatus()
    /// Since the previous phase.
    private var tally = CrowdTally()
    private var progress = Progress()

    init(_ load: CapacityOptions, _ servers: ServerOptions) throws {
        let workspace = try servers.makeWorkspace()
        let perGenerator = max(1, min(15_000, UtilizationMeter.descriptorLimit - 100))
        let count = max(load.generators, (load.clients + perGenerator - 1) / perGenerator)
        guard count <= CapacityOptions.processLimit else {
            throw BenchError("this would take \(count) generators: raise ulimit -n, or lower --connections")
        }
        cluster = try VencejoCluster(
            name: "capacity",
            nodeCount: load.nodeCount,
            binary: try servers.findVencejo(),
            workspace: workspace,
            threads: load.threads
        ) { ($0.maxConnections, $0.retentionSeconds) = (load.clients + 1000, 120) }
        objectives = try Objectives(metrics: Self.scrape(cluster.file.nodes[0]))
        plan = CrowdPlan(ports: cluster.file.nodes.map(\.gatewayPort), roomSize: load.roomSize, messageSize: load.size)
        plan.connectRate = load.connectRate
        generators = try Generators(count: count, idle: plan, in: try workspace.subdirectory("generators"))
        Processors.awaitRest(seconds: 3)
    }

    deinit { cluster.stop() }

    /// The last phase has met all objectives.
    var isHealthy: Bool { phases.last.map(objectives.missed)?.isEmpty ?? true }

    /// Each node's metrics. They are empty if it does not answer.
    func scrapeNodes() -> [String] { cluster.file.nodes.map(Self.scrape) }

    private static func scrape(_ node: ClusterFile.Node) -> String {
        String(decoding: AdminPort.get("/metrics", node, milliseconds: 20_000)?.body ?? Data(), as: UTF8.self)
    }

    // MARK: Phases

    func grow(to connections: Int) throws { try finish(.handshakes, "\(connections)", connect(upTo: connections)) }

    /// Adds clients within one second, while the others publish.
    func surge(of count: Int, publishRate: Double) throws {
        plan.connectRate = Double(count)
        plan.publishRate = publishRate
        try finish(.surge, "\(count)/s", connect(upTo: plan.connections + count))
    }

    private func connect(upTo connections: Int) throws -> UtilizationMeter {
        let (meter, expected) = (startMeter(), Double(connections - plan.connections) / plan.connectRate)
        plan.connections = connections
        try wait("connecting \(connections)", seconds: expected + Self.grace) { status.subscribed == connections }
        return meter
    }

    func publish(rate: Double, seconds: Double, label: String, as kind: CapacityPhase.Kind = .messages) throws {
        plan.publishRate = rate
        let meter = startMeter()
        try exchange()
        while meter.seconds < seconds {
            progress.show(label, meter.seconds / seconds)
            Clock.sleep(milliseconds: 50)
        }
        try finish(kind, label, meter)
    }

    /// Kills a node under load, and waits until its clients have resumed at the others.
    func killNode(rate: Double) throws {
        plan.publishRate = rate
        try wait("publishing", seconds: 1) { false }
        let meter = startMeter()
        cluster.servers[0].kill()
        try wait("resuming", seconds: 2 * Self.grace) { tally.closed > 0 && status.subscribed == plan.connections }
        try finish(.storm, "kill -9", meter)
    }

    /// Stops publishing and waits for what is in flight, so that the slowest messages count too.
    private func finish(_ kind: CapacityPhase.Kind, _ label: String, _ meter: UtilizationMeter) throws {
        var phase = CapacityPhase(kind: kind, label: label, connections: plan.connections, seconds: meter.seconds)
        plan.publishRate = 0
        try exchange()
        phase.use = meter.read()
        try wait("draining", seconds: Self.grace) {
            status.publishesInFlight == 0 && status.undelivered == 0 && status.overduePings == 0
        }
        phase.absent = plan.connections - status.subscribed
        phase.undelivered = status.undelivered
        phase.unansweredPings = status.overduePings
        phase.tally = tally
        tally = CrowdTally()
        phases.append(phase)
        progress.finish()
    }

    private func startMeter() -> UtilizationMeter {
        UtilizationMeter(nodes: cluster.servers, generators: generators.processes)
    }

    private func exchange() throws {
        status = try generators.follow(plan)
        tally.add(status.tally)
    }

    private func wait(_ activity: String, seconds: Double, until isDone: () -> Bool) throws {
        let start = Clock.now()
        while case let share = Clock.seconds(since: start) / seconds, share < 1 {
            try exchange()
            if isDone() { return }
            progress.show(activity, share)
            Clock.sleep(milliseconds: 200)
        }
    }

    // MARK: Report

    /// Ends a search for a limit. If the last phase has missed an objective, `recover` runs a lighter one.
    ///
    /// - Parameters:
    ///   - ceiling: the option that ends the search otherwise.
    ///   - holdPeak: runs last, and returns the highest load that has lasted.
    func reportLimit(
        _ name: String,
        _ load: CapacityOptions,
        highest: String?,
        ceiling: String,
        recover: () throws -> Void,
        holdPeak: () throws -> String? = { nil }
    ) throws -> BenchmarkReport {
        var rows = [["highest load within objectives", highest ?? "none"]]
        var missed = highest == nil ? ["even the first step misses an objective"] : []
        if !isHealthy, let broken = phases.last {
            rows.append(["first missed", objectives.missed(by: broken).joined(separator: ", ")])
            let silent = zip(cluster.file.nodes, scrapeNodes()).first { $1.isEmpty }
            rows.append(["bottleneck", silent.map { "node \($0.0.id) does not answer" } ?? bottleneck(broken)])
            try recover()
            rows.append(["back at the first rate", isHealthy ? "recovered" : "still misses objectives"])
            if !isHealthy { missed.append("the cluster does not recover at the first rate") }
        } else {
            rows.append(["first missed", "nothing up to \(ceiling)"])
        }
        if isHealthy, let peak = try holdPeak() { rows.append(["held as a peak", peak]) }
        var report = report(name, load, missed: missed)
        report.details.insert(.init(title: "Operating limit", columns: ["finding", "remarks"], rows: rows), at: 0)
        return report
    }

    private func bottleneck(_ phase: CapacityPhase) -> String {
        objectives.excessMemory(in: phase) == nil ? phase.bottleneck : "memory"
    }

    /// - Parameter missed: the targets whose miss makes the run fail.
    func report(_ name: String, _ load: CapacityOptions, missed: [String]) -> BenchmarkReport {
        let lines: [Measurement] = phases.map { phase in
            var line = phase.measurement
            let missed = objectives.missed(by: phase).joined(separator: ", ")
            line.remarks = missed.isEmpty ? SizingModel.met : "\(missed); bottleneck: \(bottleneck(phase))"
            return line
        }
        var report = BenchmarkReport(
            "capacity \(name)",
            [
                "nodes": load.nodeCount, "generators": generators.processes.count, "room size": load.roomSize,
                "size": load.size, "publishes/s": Int(load.publishRate), "connects/s": Int(load.connectRate),
            ],
            measurements: lines,
            details: [CapacityPhase.resources(of: phases)]
        )
        report.parameters += objectives.parameters
        report.breaches = missed.map { "target missed: \($0)" }
        if let count = phases.last?.undelivered, count > 0 { report.breaches.append("\(count) deliveries never came") }
        // A node that was killed on purpose has no pid.
        for node in cluster.servers where node.pid != 0 && !node.isRunning {
            report.breaches.append("node \(node.name) has exited:\n\(node.logTail())")
        }
        report.details += SizingModel(report)?.tables(for: SizingModel.usualSizes, on: NodeType()) ?? []
        return report
    }
}
