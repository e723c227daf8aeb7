import ArgumentParser

/// Measures replication to a standby cluster over a slow link, and both kinds of promotion.
struct Regions: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures a standby's lag over a slow link, its cost to the primary, and promotions.",
        discussion: """
            Each cluster runs in a network namespace of its own. Needs Linux, root, ip, openssl and /dev/net/tun. \
            Namespaces and processes are removed however this program exits.
            """
    )

    @Option(help: "Nodes in each cluster.")
    var nodes = 3
    @Option(help: "Partitions, and as many rooms.")
    var partitions = 64
    @Option(help: "Publishes per second.")
    var rate = 5000
    @Option(help: "Message size in bytes.")
    var size = 128
    @Option(name: .customLong("round-trip-ms"), help: "Round-trip time between the clusters.")
    var roundTrip = 100
    @Option(help: "Percentage of packets lost in each direction.")
    var loss = 1.0
    @Option(help: "Seconds of load in each phase: without a standby, with one, and with a frozen one.")
    var seconds = 5.0
    @Option(help: "Rounds of these phases.")
    var rounds = 3
    @Option(help: "A Python with centrifuge-python, to measure when its client continues in the other region.")
    var python: String?
    @Option(help: .hidden)
    var inside: String?
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        try requireOption("nodes", nodes, in: 1...9)
        try requireOption("partitions", partitions, in: 1...128)
        try requireOption("rate", rate, in: 10...100_000)
        try requireOption("size", size, in: 1...60_000)
        try requireOption("round-trip-ms", roundTrip, in: 0...2000)
        try requireOption("loss", loss, in: 0...20)
        try requireOption("seconds", seconds, in: 0.1...15)
        try requireOption("rounds", rounds, in: 1...100)
    }

    func load(to source: VencejoCluster, watching copy: VencejoCluster?) throws -> RegionLoad {
        try RegionLoad(to: source, watching: copy, rooms: partitions, rate: rate, size: size)
    }

    func run() throws {
        guard let inside else { throw ExitCode(try NamespaceSupervisor(keep: servers.keep).run()) }
        ChildProcesses.installCleanUp()
        let workspace = try Workspace(existing: inside)
        let scene = try RegionScene(
            nodes: nodes,
            partitions: partitions,
            link: WideAreaLink(roundTripMilliseconds: roundTrip, lossPercent: loss),
            binary: try servers.findVencejo(),
            workspace: workspace
        )
        var run = try RegionRun(scene, self)
        for _ in 0..<rounds { try run.measureRound() }
        scene.unpaired.cluster.stop()
        let client = try python.map { try SDKClient(python: $0, scene, workspace) }
        try run.switchOver(client)
        try run.loseRegion(client)

        var report = BenchmarkReport(
            "regions",
            [
                "nodes": nodes, "partitions": partitions, "rate": rate, "size": size, "round trip": "\(roundTrip)ms",
                "loss": "\(format(loss))%", "rounds": rounds,
                "move_clients_after": "\(RegionScene.moveClientsAfterSeconds)s", "load average": loadAverage(),
            ],
            measurements: run.measurements,
            goals: run.goals,
            details: [run.lagTable]
        )
        report.breaches = report.goals.filter { $0.isMet == false }.map { "target missed: \($0.name): \($0.required)" }
        report.breaches += report.measurements.filter { $0.failed ?? 0 > 0 }.map { "publishes failed: \($0.target)" }
        try output.finish(report, Thresholds())
    }
}
