import ArgumentParser

struct Capacity: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Finds how much load a cluster carries within its [slo], and sizes larger ones.",
        discussion: "Nodes inherit the environment, so VENCEJO_SLO_MESSAGE_P95=50ms changes an objective.",
        subcommands: [Ramp.self, Surge.self, Hold.self, Heartbeats.self, Size.self, Generator.self],
        defaultSubcommand: Ramp.self
    )
}

/// The cluster and its load.
struct CapacityOptions: ParsableArguments {
    enum Preset: String, CaseIterable, ExpressibleByArgument {
        case small = "10k"
        case medium = "20k"
        case large = "50k"
        case huge = "100k"

        var shape: (connections: Int, nodes: Int) {
            switch self {
            case .small: (10_000, 2)
            case .medium: (20_000, 4)
            case .large: (50_000, 8)
            case .huge: (100_000, 8)
            }
        }
    }

    /// For nodes and for generators. `ChildProcesses` has space for both.
    static let processLimit = 32

    @Option(help: "Connections, on 2, 4, 8 and 8 nodes respectively.")
    var profile = Preset.small
    @Option(help: "Replaces the profile's connections.")
    var connections: Int?
    @Option(help: "Replaces the profile's nodes.")
    var nodes: Int?
    @Option(help: "Shards of each node; by default the server's choice.")
    var threads: Int?
    @Option(help: "The least number of load generator processes.")
    var generators = 1
    @Option(help: "Subscribers of each room.")
    var roomSize = 50
    @Option(help: "Message size in bytes.")
    var size = 128
    @Option(help: "Guaranteed publishes per second, in all rooms together.")
    var publishRate = 200.0
    @Option(help: "New connections per second.")
    var connectRate = 2000.0

    var clients: Int { connections ?? profile.shape.connections }
    var nodeCount: Int { nodes ?? profile.shape.nodes }

    func validate() throws {
        try requireOption("connections", clients, in: 32...480_000)
        try requireOption("nodes", nodeCount, in: 1...Self.processLimit)
        try requireOption("threads", threads ?? 1, in: 1...256)
        try requireOption("generators", generators, in: 1...Self.processLimit)
        try requireOption("room-size", roomSize, in: 1...15_000)
        try requireOption("size", size, in: 1...60_000)
        try requireOption("publish-rate", publishRate, in: 1...1_000_000)
        try requireOption("connect-rate", connectRate, in: 1...1_000_000)
    }
}

struct Ramp: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Raises connections and then the publish rate until an objective breaks, and names the bottleneck."
    )

    @OptionGroup var load: CapacityOptions
    @Option(help: "Seconds of each step.")
    var seconds = 30.0
    @Option(help: "Seconds for which the highest good step is held at the end; by default those of four steps.")
    var peakSeconds: Double?
    @Option(help: "The most resident memory of a node, in MiB. A step that ends above it misses its objectives.")
    var memoryLimit = 1024.0
    @Option(help: "Stop before exceeding this many publishes per second.")
    var maxPublishRate = 1_000_000.0
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        try requireOption("seconds", seconds, in: 0.5...3600)
        try requireOption("peak-seconds", peakSeconds ?? 1, in: 0.5...86_400)
        try requireOption("memory-limit", memoryLimit, in: 1...1_048_576)
        try requireOption("max-publish-rate", maxPublishRate, in: load.publishRate...1_000_000)
    }

    func run() throws {
        let run = try CapacityRun(load, servers)
        run.objectives.memoryLimit = memoryLimit
        var steps = (1...4).map { (connections: load.clients * $0 / 4, rate: load.publishRate * Double($0) / 4) }
        while let rate = steps.last?.rate, rate * 1.5 <= maxPublishRate { steps.append((load.clients, rate * 1.5)) }
        var good: [(connections: Int, rate: Double)] = []
        for step in steps {
            if step.connections != good.last?.connections { try run.grow(to: step.connections) }
            if run.isHealthy { try run.publish(rate: step.rate, seconds: seconds, label: "\(format(step.rate))/s") }
            guard run.isHealthy else { break }
            good.append(step)
        }
        let highest = good.last.map { "\($0.connections) connections, \(format($0.rate)) publishes/s" }
        let report = try run.reportLimit("ramp", load, highest: highest, ceiling: "--max-publish-rate") {
            try run.publish(rate: steps[0].rate, seconds: seconds, label: "afterwards")
        } holdPeak: {
            // Clients do not leave again. If the highest step does not last, the one below gets a chance.
            let length = peakSeconds ?? 4 * seconds
            for step in good.suffix(2).reversed() where step.connections == run.phases.last?.connections {
                try run.publish(rate: step.rate, seconds: length, label: "peak of \(format(step.rate))/s")
                if run.isHealthy { return "\(format(step.rate)) publishes/s for \(format(length)) s" }
            }
            return "none"
        }
        try output.finish(report, Thresholds())
    }
}

struct Surge: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Doubles the rate of new subscribers until an objective breaks, and names the bottleneck."
    )

    @OptionGroup var load: CapacityOptions
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard load.connectRate <= Double(load.clients) else {
            throw ValidationError(
                "the first surge exceeds --connections: lower --connect-rate to \(load.clients) or less"
            )
        }
    }

    func run() throws {
        let run = try CapacityRun(load, servers)
        var (count, left) = (Int(load.connectRate), load.clients)
        var highest: String?
        while count <= left {
            try run.surge(of: count, publishRate: load.publishRate)
            guard run.isHealthy else { break }
            highest = "\(count) new subscribers in a second"
            (count, left) = (2 * count, left - count)
        }
        let report = try run.reportLimit("surge", load, highest: highest, ceiling: "--connections") {
            try run.publish(rate: load.publishRate, seconds: 3, label: "afterwards")
        }
        try output.finish(report, Thresholds())
    }
}

struct Hold: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Connects all clients in a surge, holds a load, and kills a node. Fails if an objective is missed."
    )

    /// Before that, memory still grows with the retained messages.
    private static let shortestSoak = 600.0

    @OptionGroup var load: CapacityOptions
    @Option(help: "Seconds of steady load. From 600 on, memory and latency must not drift.")
    var seconds = 30.0
    @Flag(help: "Kill no node. Clusters of fewer than three are always spared.")
    var noKill = false
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    func validate() throws { try requireOption("seconds", seconds, in: 0.5...604_800) }

    func run() throws {
        let run = try CapacityRun(load, servers)
        try run.grow(to: load.clients)
        let windows = max(1, min(12, Int(seconds / 10)))
        let length = seconds / Double(windows)
        for window in 1...windows {
            try run.publish(rate: load.publishRate, seconds: length, label: "to \(format(length * Double(window))) s")
        }
        let steady = run.phases.filter { $0.kind == .messages }
        let stability = Stability(steady, metrics: run.scrapeNodes())
        if !noKill, load.nodeCount >= 3 {
            try run.killNode(rate: load.publishRate)
            let label = "\(load.nodeCount - 1) nodes"
            try run.publish(rate: load.publishRate, seconds: min(length, 5), label: label, as: .recovery)
        }
        let missed = run.phases.flatMap { phase in
            run.objectives.missed(by: phase).map { "\(phase.kind.rawValue), \(phase.label): \($0)" }
        }
        let drift = seconds >= Self.shortestSoak ? Drift(steady) : nil
        var report = run.report("hold", load, missed: missed + (drift?.missed ?? []))
        report.details.insert(stability.table, at: 0)
        if let drift { report.details.insert(drift.table, at: 0) }
        try output.finish(report, Thresholds())
    }
}
