import ArgumentParser

/// Compares cluster mode, Redis mode and Redis itself.
struct Compare: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Puts cluster mode, redis mode and redis-server side by side under the same loads.",
        discussion: """
            Cluster mode: three nodes. Redis mode: three nodes with backplane = "redis" over a master, a replica and \
            three Sentinels, appendonly, wait_replicas = 1; a second replica joins before failovers. redis: one \
            redis-server's Pub/Sub. NATS and Nchan, where they are installed, take part in the fan-out. All run at the \
            same time; the one under load alternates.
            """
    )

    @Flag(help: "A smaller run of two to three minutes.")
    var quick = false
    @Option(help: "Workloads separated by commas: \(CompareWorkload.allCases.map(\.rawValue).joined(separator: ", ")).")
    var workloads = CompareWorkload.allCases.map(\.rawValue).joined(separator: ",")
    @Option(help: "Rounds of each load.")
    var rounds: Int?
    @Option(help: "Seconds per round.")
    var seconds: Double?
    @Option(help: "Subscribers of the fan-out.")
    var subscribers: Int?
    @Option(help: "Publishing connections of the guaranteed load, each with 48 publishes in flight.")
    var publishers: Int?
    @Option(help: "Clients of the resume storm.")
    var clients: Int?
    @Option(help: "Owners killed.")
    var kills: Int?
    @Option(help: "Number of Redis masters to kill.")
    var redisKills: Int?
    @Option(help: "Message size in bytes.")
    var size = 128
    @Option(
        help: "When redis mode's Redis syncs: everysec, its default, or always, as cluster mode does before it answers."
    )
    var redisFsync = RedisFsync.everysec
    @Option(
        help: """
            Redis mode's servers: one master with Sentinels, a Redis Cluster of three masters with replicas, or three \
            independent servers without replicas.
            """
    )
    var redisTopology = BenchTopology.sentinel
    @Flag(help: "In the resume storm clients return to their previous node instead of the next one.")
    var sticky = false
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        let size = amount
        try requireOption("rounds", size.rounds, in: 1...100)
        try requireOption("seconds", size.seconds, in: 0.1...3600)
        try requireOption("subscribers", size.subscribers, in: 1...19_000)
        try requireOption("publishers", size.publishers, in: 1...1000)
        try requireOption("clients", size.storm.clients, in: 1...19_000)
        try requireOption("kills", size.kills, in: 0...1000)
        try requireOption("redis-kills", size.redisKills, in: 0...100)
        try requireOption("size", self.size, in: 1...60_000)
        _ = try chosenWorkloads()
    }

    private var amount: CompareSize {
        var amount = quick ? CompareSize.quick : .full
        if let rounds { (amount.rounds, amount.guaranteedRounds, amount.stormRounds) = (rounds, rounds, rounds) }
        if let seconds { amount.seconds = seconds }
        if let subscribers { amount.subscribers = subscribers }
        if let publishers { amount.publishers = publishers }
        if let clients { amount.storm.clients = clients }
        if let kills { amount.kills = kills }
        if let redisKills { amount.redisKills = redisKills }
        // Independent servers do not fail over.
        if redisTopology == .sharded { amount.redisKills = 0 }
        return amount
    }

    private func chosenWorkloads() throws -> [CompareWorkload] {
        try parseNames(workloads, of: "workload", CompareWorkload.init)
    }

    func run() throws {
        let begin = Clock.now()
        let workspace = try servers.makeWorkspace()
        let workloads = try chosenWorkloads()
        let vencejo = try servers.findVencejo()
        let redis = servers.redisIsMissing == nil ? findExecutable(servers.redisServer) : nil
        let scene = try CompareScene(
            vencejo: vencejo,
            redis: redis,
            topology: redisTopology,
            fsync: redisFsync,
            workspace: workspace
        )
        var missing: [CompareTarget: String] = [:]
        for target in CompareTarget.allCases {
            missing[target] = target.needsRedis ? servers.redisIsMissing : OtherServers.absence(of: target)
        }
        let targets = CompareTarget.allCases.filter { missing[$0] == nil }
        let schedule = CompareSchedule(workloads: workloads, targets: targets, size: amount)
        var results = CompareResults()
        var progress = Progress()
        for (index, step) in schedule.steps.enumerated() {
            progress.show(
                "\(step.workload.rawValue): \(step.target.label), round \(step.round + 1)",
                Double(index) / Double(schedule.steps.count)
            )
            // A target that has failed at a workload is skipped. The others can still be measured.
            guard results.failure(step.workload, step.target) == nil else { continue }
            do {
                try scene.run(step, amount, messageSize: size, isSticky: sticky, into: &results)
            } catch let error as BenchError {
                results.fail(step.workload, step.target, error.description)
            }
        }
        progress.finish()

        let summary = CompareSummary(
            results: results,
            workloads: workloads,
            amount: amount,
            missing: missing
        )
        var report = BenchmarkReport(
            "compare",
            [
                "size": size, "subscribers": amount.subscribers, "publishers": amount.publishers,
                "clients": amount.storm.clients, "rounds": amount.rounds, "seconds": format(amount.seconds),
                "sticky": sticky, "redis": redis.map { Peer(name: "redis", binary: $0).version.value } ?? "none",
                "redis fsync": redisFsync.rawValue, "redis topology": redisTopology.rawValue,
                "load average": loadAverage(), "took": "\(Int(Clock.seconds(since: begin)))s",
            ],
            measurements: summary.measurements,
            goals: Goal.comparing(summary.measurements),
            timelines: summary.timelines
        )
        report.details =
            [.sideBySide(report.measurements)]
            + BenchmarkReport.Detail.templates(report.measurements) + summary.details
        report.breaches = summary.breaches
        report.breaches += report.goals.filter { $0.isMet == false }.map {
            "target missed: \($0.name): \($0.required); \($0.remarks)"
        }
        try output.finish(report, limits.thresholds)
    }
}

extension BenchTopology: ExpressibleByArgument {}
extension RedisFsync: ExpressibleByArgument {}
