import ArgumentParser
import FoundationEssentials

/// Tests faults of processes, networks and disks under load.
struct Faults: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Runs a matrix of faults on nodes in network namespaces, and checks what the clients got.",
        discussion: """
            Each node runs in a network namespace of its own; a bridge joins them. Every room has publishers at two \
            nodes, which send on schedule whether or not they are answered, and a resuming subscriber at every node; \
            all of them stay with their node. A silence is what clients at healthy nodes notice of a fault. Cells are \
            \(FaultCell.names); victims are \
            \(FaultVictim.names). In link, lossy, mtu and cut-off, clients go through the samples in deploy/ instead, \
            and those of the victim are measured, too. Needs Linux, root, ip and, to drop packets, nft. Namespaces, \
            mounts and processes are removed however this program exits.
            """
    )

    @Option(help: "Cells separated by commas; all by default.")
    var cells = FaultCell.allCases.map(\.rawValue).joined(separator: ",")
    @Option(help: "Victims separated by commas; all by default.")
    var victims = FaultVictim.choices.map(\.rawValue).joined(separator: ",")
    @Option(help: "Balancers separated by commas, for the cells that have one. Those hit only the first victim.")
    var balancers = FaultBalancer.allCases.map(\.rawValue).joined(separator: ",")
    @Option(help: "Number of nodes.")
    var nodes = 5
    @Option(help: "Shards of each node; by default, this machine's cores divided among the nodes.")
    var threads: Int?
    @Option(help: "Rounds of each cell and victim.")
    var rounds: Int?
    @Option(name: .customLong("interval-ms"), help: "Milliseconds between two bursts of a publisher.")
    var interval: Double?
    @Option(help: "Messages per burst.")
    var burst: UInt64 = 2
    @Option(help: "Message size in bytes.")
    var size = 128
    @Flag(help: "One round, and faults of half the length.")
    var quick = false
    @Option(help: .hidden)
    var inside: String?
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        let size = amount
        try requireOption("nodes", nodes, in: 3...9)
        try requireOption("threads", shards, in: 1...256)
        try requireOption("rounds", size.rounds, in: 1...1000)
        try requireOption("interval-ms", size.interval, in: 1...1000)
        try requireOption("burst", burst, in: 1...32)
        try requireOption("size", self.size, in: 1...60_000)
        _ = try chosen()
    }

    /// Each node has an address of its own, so `threads = "auto"` would give every one of them all cores.
    private var shards: Int { threads ?? min(256, max(1, ProcessInfo.processInfo.activeProcessorCount / nodes)) }

    private var amount: FaultMatrix.Size {
        var amount = FaultMatrix.Size(interval: interval ?? 20, burst: burst, size: size)
        if quick { (amount.rounds, amount.pace) = (1, 0.5) }
        if let rounds { amount.rounds = rounds }
        return amount
    }

    private func chosen() throws -> [FaultMatrix.Outcome] {
        let cells: [FaultCell] = try parseNames(self.cells, of: "cell")
        let victims = try parseNames(self.victims, of: "victim") { name in
            FaultVictim.choices.first { $0.rawValue == name }
        }
        let balancers: [FaultBalancer] = try parseNames(self.balancers, of: "balancer")
        return FaultMatrix.plan(cells, victims, balancers)
    }

    func run() throws {
        guard let inside else { throw ExitCode(try NamespaceSupervisor(keep: servers.keep).run()) }
        let begin = Clock.now()
        ChildProcesses.installCleanUp()
        let workspace = try Workspace(existing: inside)
        let plan = try chosen()
        let cells = plan.map { $0.cell }
        let binary = try servers.findVencejo()
        let scene = try FaultScene(
            nodeCount: nodes,
            threads: shards,
            hasNewcomer: cells.contains(.join),
            hasDisks: cells.contains { $0.needsDisks && $0.isMissing == nil },
            binary: binary,
            workspace: workspace
        )
        let matrix = FaultMatrix(scene: scene, size: amount)
        let outcomes = matrix.run(plan)
        let summary = FaultSummary(outcomes: outcomes, logs: matrix.compareLogs(binary: binary))
        var report = BenchmarkReport(
            "faults",
            [
                "nodes": nodes, "threads": shards, "rounds": amount.rounds, "interval": "\(format(amount.interval))ms",
                "burst": burst, "size": size, "length of faults": format(amount.pace), "load average": loadAverage(),
                "took": "\(Int(Clock.seconds(since: begin)))s",
            ],
            measurements: summary.measurements,
            goals: summary.goals
        )
        report.details = summary.details
        report.breaches = summary.breaches
        report.breaches += report.goals.filter { $0.isMet == false }.map {
            "target missed: \($0.name): \($0.required); it was \($0.measured.map(format) ?? "")"
        }
        try output.finish(report, limits.thresholds)
    }
}
