import Glibc

/// How much of each resource a phase has used. CPU is in cores.
struct Utilization {
    var nodes: [Double] = []
    var generators: [Double] = []
    var busiestThread = 0.0
    /// For each node, by name. Threads of the same name are added up.
    var threads: [[String: Double]] = []
    /// The share of `nodes` that was spent in the kernel.
    var kernelShare: Double?
    var machine = 0.0
    /// What a hypervisor has withheld from this machine.
    var stolen = 0.0
    var machineCores = Double(sysconf(Int32(_SC_NPROCESSORS_ONLN)))
    /// The fullest node's share of its limit of open files.
    var descriptors = 0.0
    /// Each node's resident bytes.
    var memory: [UInt64] = []
    /// The part of `memory` that is not backed by files: heap and stacks.
    var anonymousMemory: [UInt64] = []

    private static let saturation = 0.85
    private static let tolerableSteal = 0.05

    var nodeCores: Double { nodes.reduce(0, +) }
    var residentBytes: UInt64 { memory.reduce(0, +) }

    /// The busiest shard's CPU divided by the mean of its node's shards, on the node where that is highest.
    var shardImbalance: Double? {
        threads.compactMap { node -> Double? in
            let shards = node.filter { $0.key.hasPrefix("shard ") }.values
            guard let most = shards.max(), most > 0 else { return nil }
            return most * Double(shards.count) / shards.reduce(0, +)
        }.max()
    }

    /// Names the resource that explains a missed objective.
    func bottleneck(commitsAreSlow: Bool) -> String {
        if descriptors > 0.9 { return "file descriptors: raise ulimit -n, or add nodes" }
        if generators.max() ?? 0 > Self.saturation { return "a load generator, not the cluster: raise --generators" }
        if busiestThread > Self.saturation {
            return kernelShare ?? 0 > 0.5 ? "an event loop, mostly in the kernel's network stack" : "an event loop"
        }
        if machine > Self.saturation * machineCores {
            let load = generators.reduce(0, +)
            return "this machine's CPU: nodes use \(format(nodeCores)) cores, generators \(format(load)), "
                + "other work \(format(max(0, machine - nodeCores - load)))"
        }
        if stolen > Self.tolerableSteal * machineCores {
            return "the hypervisor, which has withheld \(format(stolen)) cores: repeat the run on a quieter host"
        }
        return commitsAreSlow ? "the log: disk syncs or replication" : "unknown: no resource was saturated on average"
    }
}

/// Measures the `Utilization` since its creation.
struct UtilizationMeter {
    static var descriptorLimit: Int { sysconf(Int32(_SC_OPEN_MAX)) }

    private let nodes: [ServerProcess]
    private let generators: [ServerProcess]
    private let start = Clock.now()
    private let split: ProcessorMeter
    /// All in microseconds.
    private let machineTime = Processors.busyTicks() * 10_000
    private let stolenTime = Processors.stolenTicks() * 10_000
    private let nodeTimes: [UInt64]
    private let generatorTimes: [UInt64]
    private let threadTimes: [[String: (name: String, microseconds: UInt64)]]

    init(nodes: [ServerProcess], generators: [ServerProcess]) {
        self.nodes = nodes
        self.generators = generators
        nodeTimes = nodes.map { $0.processorMicroseconds() }
        generatorTimes = generators.map { $0.processorMicroseconds() }
        split = ProcessorMeter(nodes)
        threadTimes = nodes.map { $0.threads() }
    }

    var seconds: Double { Clock.seconds(since: start) }

    func read() -> Utilization {
        let end = UtilizationMeter(nodes: nodes, generators: generators)
        func cores(_ before: UInt64, _ after: UInt64) -> Double {
            Double(after - min(before, after)) * 1000 / Double(end.start - start)
        }
        var use = Utilization()
        use.nodes = zip(nodeTimes, end.nodeTimes).map(cores)
        use.generators = zip(generatorTimes, end.generatorTimes).map(cores)
        use.kernelShare = split.kernelShare
        for (before, after) in zip(threadTimes, end.threadTimes) {
            let threads = after.map { ($1.name, cores(before[$0]?.microseconds ?? 0, $1.microseconds)) }
            use.busiestThread = threads.reduce(use.busiestThread) { max($0, $1.1) }
            use.threads.append(Dictionary(threads, uniquingKeysWith: +))
        }
        use.machine = cores(machineTime, end.machineTime)
        use.stolen = cores(stolenTime, end.stolenTime)
        use.descriptors = Double(nodes.map { $0.descriptorCount() }.max() ?? 0) / Double(Self.descriptorLimit)
        use.memory = nodes.map { $0.residentBytes() }
        use.anonymousMemory = nodes.map { $0.ownBytes() }
        return use
    }
}
