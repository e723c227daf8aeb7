import ArgumentParser

/// Measures one room with many subscribers on one node.
struct Fanout: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Delivers messages of one room to many subscribers.",
        discussion: "A message is done when every subscriber has it; --in-flight sets how many are pending."
    )

    enum Target: String, CaseIterable, ExpressibleByArgument {
        case redis
        case bestEffort = "best-effort"
        /// As `bestEffort`, and the node knows the user of each client.
        case users
        case guaranteed
        /// The default topology of three nodes and three replicas. All subscribers are on one node.
        case guaranteed3 = "guaranteed-3"

        var label: String {
            switch self {
            case .redis: "redis"
            case .bestEffort: "vencejo best effort"
            case .users: "vencejo best effort, known users"
            case .guaranteed: "vencejo guaranteed, 1 node"
            case .guaranteed3: "vencejo guaranteed, 3 nodes"
            }
        }
    }

    @Option(help: "Subscribers of the room.")
    var subscribers = 1000
    @Option(help: "Message size in bytes.")
    var size = 128
    @Option(help: "Messages in flight; several numbers separated by commas are measured one after the other.")
    var inFlight = "1,64"
    @Option(help: "Messages per round; by default as many as fit in --seconds.")
    var messages: Int?
    @Option(help: "Seconds per round.")
    var seconds = 3.0
    @Option(help: "Rounds; targets alternate within each, and medians are reported.")
    var rounds = 3
    @Option(help: "Targets separated by commas: \(Target.allCases.map(\.rawValue).joined(separator: ", ")).")
    var targets = "redis,best-effort,guaranteed,guaranteed-3"
    @Flag(help: "Subscribers use server-sent events instead of WebSockets. Those of the --beside program do not.")
    var sse = false
    @OptionGroup var servers: ServerOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        guard (1...19_000).contains(subscribers) else { throw ValidationError("--subscribers must be 1 to 19000") }
        guard (1...60_000).contains(size) else { throw ValidationError("--size must be 1 to 60000") }
        guard rounds > 0, seconds > 0, messages ?? 1 > 0 else { throw ValidationError("nothing to run") }
        _ = try depths()
        _ = try chosenTargets()
    }

    private func depths() throws -> [Int] {
        try inFlight.split(separator: ",").map {
            guard let depth = Int($0), (1...1024).contains(depth) else {
                throw ValidationError("--in-flight takes numbers from 1 to 1024")
            }
            return depth
        }
    }

    private func chosenTargets() throws -> [Target] { try parseNames(targets, of: "target") }

    /// A target whose servers run.
    private struct Running {
        var target: Target
        var label: String
        var backend: Deployment
        /// Why its rounds were abandoned. The other targets can still be measured.
        var failure: String?
    }

    /// - Parameter single: the program's cluster of one node, which two targets share.
    private func start(
        _ target: Target,
        _ program: Program,
        _ workspace: Workspace,
        single: inout VencejoCluster?
    ) throws -> Deployment {
        func cluster(_ name: String, nodes: Int) throws -> VencejoCluster {
            let name = program.directory(name)
            return try VencejoCluster(name: name, nodeCount: nodes, binary: program.binary, workspace: workspace) {
                $0.knowsUsers = target == .users
            }
        }
        let started: VencejoCluster
        switch target {
        case .redis: preconditionFailure("Redis is not a target of a vencejo binary")
        case .bestEffort, .guaranteed:
            started = try single ?? cluster("single", nodes: 1)
            single = started
        case .users: started = try cluster("users", nodes: 1)
        case .guaranteed3: started = try cluster("triple", nodes: 3)
        }
        var backend = Deployment(started, nodes: 0..<1)
        backend.namesUsers = target == .users
        return backend
    }

    /// Returns the running targets, each followed by its baseline counterpart.
    private func start(_ workspace: Workspace) throws -> (running: [Running], missing: [(Target, reason: String)]) {
        var running: [Running] = []
        var missing: [(Target, reason: String)] = []
        var singles: [VencejoCluster?] = [nil, nil]
        for target in try chosenTargets() {
            if target != .redis {
                do {
                    for (index, program) in try beside.programs(servers).enumerated() {
                        var backend = try start(target, program, workspace, single: &singles[index])
                        backend.usesEvents = sse && index == 0
                        let label = program.label(target.label) + (backend.usesEvents ? ", SSE" : "")
                        running.append(Running(target: target, label: label, backend: backend))
                    }
                } catch let error as BenchError { missing.append((target, error.description)) }
            } else if let reason = servers.redisIsMissing {
                missing.append((target, reason))
            } else {
                let redis = try RedisServer(binary: findExecutable(servers.redisServer)!, workspace: workspace)
                running.append(Running(target: target, label: target.label, backend: Deployment(redis: redis)))
            }
        }
        return (running, missing)
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        let depths = try depths()
        var (running, missing) = try start(workspace)
        var measurements: [Measurement] = []
        var table = BesideTable()
        var progress = Progress()
        var done = 0.0
        for depth in depths {
            let scenario = "fan-out to \(subscribers), \(depth) in flight"
            var results = [[FanoutRound.Result]](repeating: [], count: running.count)
            for round in 0..<rounds {
                for index in running.turns(in: round) {
                    let entry = running[index]
                    progress.show(
                        "\(scenario): \(entry.label), round \(round + 1)",
                        done / Double(depths.count * rounds * max(1, running.count))
                    )
                    let load = FanoutRound(
                        backend: entry.backend,
                        room: ClusterFile.room(
                            "fan-\(depth)-\(round)",
                            bestEffort: entry.target == .bestEffort || entry.target == .users
                        ),
                        subscribers: subscribers,
                        size: size,
                        inFlight: depth,
                        messages: messages,
                        seconds: seconds
                    )
                    done += 1
                    guard entry.failure == nil else { continue }
                    do {
                        results[index].append(try load.run())
                    } catch let error as BenchError { running[index].failure = error.description }
                }
            }
            for (index, entry) in running.enumerated() {
                if let reason = entry.failure {
                    measurements.append(.notRun(scenario: scenario, target: entry.label, because: reason))
                    continue
                }
                measurements.append(
                    Self.summary(scenario, entry.label, subscribers: subscribers, inFlight: depth, results[index])
                )
                guard index > 0, running[index - 1].target == entry.target else { continue }
                table.add("\(entry.target.label), \(depth) in flight", own: results[index - 1], beside: results[index])
            }
            for (target, reason) in missing {
                measurements.append(.notRun(scenario: scenario, target: target.label, because: reason))
            }
        }
        progress.finish()
        compareToRedis(&measurements)
        var report = BenchmarkReport(
            "fanout",
            ["subscribers": subscribers, "size": size, "rounds": rounds],
            measurements: measurements,
            details: table.details
        )
        report.breaches = missing.filter { $0.0 != .redis }.map { "\($0.0.label): \($0.reason)" }
        report.breaches += running.compactMap { entry in entry.failure.map { "\(entry.label): \($0)" } }
        try output.finish(report, limits.thresholds)
    }

    /// Returns the line of a scenario and target, with the medians of the rounds.
    static func summary(
        _ scenario: String,
        _ target: String,
        subscribers: Int,
        inFlight: Int,
        _ results: [FanoutRound.Result]
    ) -> Measurement {
        var line = Measurement(scenario: scenario, target: target)
        line.connections = subscribers
        line.inFlight = inFlight
        line.rounds = results.count
        line.rate = median(results.map(\.rate))
        line.cpuMicroseconds = median(results.map(\.cpuMicroseconds))
        line.residentBytes = results.map(\.residentBytes).max()
        line.descriptors = results.map(\.descriptors).max()
        line.latency = LatencySummary(merging: results.map(\.latency))
        let delivery = DeliveryCounts.sum(results.map(\.delivery))
        line.delivery = delivery
        line.attempted = delivery.delivered + delivery.lost
        line.failed = delivery.lost
        let rates = results.map(\.rate)
        line.remarks =
            "load generator \(format(median(results.map(\.generatorCPU)) ?? 0)) us/op, "
            + "rounds \(format(rates.min() ?? 0)) to \(format(rates.max() ?? 0))/s"
        let refused = results.map(\.refused).reduce(0, +)
        if refused > 0 { line.remarks += ", \(refused) publishes refused" }
        return line
    }
}
