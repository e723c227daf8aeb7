import ArgumentParser

/// Compares cluster mode and Redis mode.
struct Compare: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Compares cluster mode and Redis mode: throughput, latency, and the cost of a killed node.",
        discussion: """
            Starts three nodes in each mode, and a Redis with replicas and Sentinels, and loads the modes in turn. \
            Takes at most three minutes, unless options change the load. Prints a table and a plot, and writes them \
            to \(defaultPage) unless you ask for another report.
            """
    )
    private static let defaultPage = "vencejo-compare.html"

    @Flag(
        help: """
            A long run with all workloads. The reports also get figures of Redis's own Pub/Sub, and of NATS and Nchan \
            if they are installed.
            """
    )
    var full = false
    @Option(help: "Workloads separated by commas: \(CompareWorkload.allCases.map(\.rawValue).joined(separator: ", ")).")
    var workloads: String?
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
    @Option(help: "Number of nodes to kill in each mode.")
    var kills: Int?
    @Option(help: "Number of Redis masters to kill.")
    var redisKills: Int?
    @Option(help: "Message size in bytes.")
    var size = 128
    @Option(help: "When Redis syncs: everysec, its default, or always, as cluster mode does before it answers.")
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
        let size = try amount()
        try requireOption("rounds", size.rounds, in: 1...100)
        try requireOption("seconds", size.seconds, in: 0.1...3600)
        try requireOption("subscribers", size.subscribers, in: 1...19_000)
        try requireOption("publishers", size.publishers, in: 1...1000)
        try requireOption("clients", size.storm.clients, in: 1...19_000)
        try requireOption("kills", size.kills, in: 0...1000)
        try requireOption("redis-kills", size.redisKills, in: 0...100)
        try requireOption("size", self.size, in: 1...60_000)
        guard !CompareRound.schedule(size, targets: servers.noRedis ? [.cluster] : CompareTarget.modes).isEmpty else {
            throw ValidationError(
                """
                nothing to measure: name a workload with --workloads. failover needs --kills above 0, and \
                redis-failover needs --redis-kills above 0 and a Redis with replicas
                """
            )
        }
    }

    func amount() throws -> CompareSize {
        var amount = full ? CompareSize.full : .standard
        if let workloads { amount.workloads = try parseNames(workloads, of: "workload") }
        if let rounds { (amount.rounds, amount.guaranteedRounds) = (rounds, rounds) }
        if let seconds { amount.seconds = seconds }
        if let subscribers { amount.subscribers = subscribers }
        if let publishers { amount.publishers = publishers }
        if let clients { amount.storm.clients = clients }
        if let kills { amount.kills = kills }
        if let redisKills { amount.redisKills = redisKills }
        // Whoever sets the length of the run gets all of it.
        if seconds != nil || (rounds ?? kills ?? redisKills) != nil { amount.deadlines = [:] }
        // Independent servers do not fail over.
        if redisTopology == .sharded { amount.redisKills = 0 }
        return amount
    }

    /// Returns nil if Redis is switched off.
    private func findRedis() throws -> RedisSetup? {
        guard !servers.noRedis else { return nil }
        let advice = "install Redis 7 or newer (on Debian: apt install redis-server), or name it with --redis-server"
        guard let binary = findExecutable(servers.redisServer) else {
            throw BenchError("Redis mode needs Redis, and \(servers.redisServer) was not found: \(advice)")
        }
        let version = Peer(name: "redis", binary: binary).version.value
        guard Int(version.prefix { $0 != "." }) ?? 0 >= 7 else {
            throw BenchError("the version of \(binary) is \(version): \(advice)")
        }
        return RedisSetup(binary: binary, version: version, topology: redisTopology, fsync: redisFsync)
    }

    func run() throws {
        let begin = Clock.now()
        var output = output
        if (output.json ?? output.markdown ?? output.html) == nil { output.html = Self.defaultPage }
        try output.validate()
        let (amount, vencejo, redis) = (try amount(), try servers.findVencejo(), try findRedis())
        let targets = (full ? CompareTarget.allCases : CompareTarget.modes).filter {
            $0.needsRedis ? redis != nil : OtherServers.isInstalled($0)
        }
        let workspace = try servers.makeWorkspace()
        var progress = Progress()
        progress.announce("starting the servers", 0)
        let scene = try CompareScene(vencejo: vencejo, redis: redis, targets: targets, workspace: workspace)
        let conditions = CompareConditions(
            redis: redis,
            messageSize: size,
            isOptimized: scene.isOptimized,
            isInMemory: workspace.isInMemory
        )

        var results = CompareResults()
        let schedule = CompareRound.schedule(amount, targets: targets)
        for (index, round) in schedule.enumerated() where !round.isOverdue(amount, after: Clock.seconds(since: begin)) {
            // A target that has failed at a workload is skipped. The others can still be measured.
            for target in round.targets where results.failure(round.workload, target) == nil {
                progress.announce(
                    "\(target.label): \(round.workload.activity) (\(round.number + 1))",
                    Double(index) / Double(schedule.count)
                )
                do {
                    try scene.run(round, on: target, amount, messageSize: size, isSticky: sticky, into: &results)
                } catch let error as BenchError {
                    results.fail(round.workload, target, error.description)
                }
            }
        }
        progress.finish()

        let summary = CompareSummary(results: results, amount: amount, targets: targets)
        var report = BenchmarkReport(
            "compare",
            [
                "size": size, "subscribers": amount.subscribers, "publishers": amount.publishers,
                "seconds": format(amount.seconds), "optimized": conditions.isOptimized,
                "redis": redis?.version ?? "none", "redis fsync": redisFsync.rawValue,
                "redis topology": redisTopology.rawValue, "sticky": sticky, "load average": loadAverage(),
                "took": "\(Int(Clock.seconds(since: begin)))s",
            ],
            measurements: summary.measurements,
            timelines: summary.timelines,
            details: (full ? BenchmarkReport.Detail.templates(summary.measurements) : []) + summary.details,
            breaches: summary.breaches(limits.thresholds)
        )
        report.scoreboard = Scoreboard(summary.measurements, amount, conditions)
        try output.write(report)
        if !report.breaches.isEmpty { throw ExitCode(1) }
    }
}

extension BenchTopology: ExpressibleByArgument {}
extension RedisFsync: ExpressibleByArgument {}
