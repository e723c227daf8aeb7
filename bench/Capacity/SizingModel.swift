import ArgumentParser
import FoundationEssentials

/// The machines that a cluster is to run on.
struct NodeType {
    var cores = 8.0
    var memoryGiB = 16.0
    var gigabits = 10.0
    var connections = 50_000.0
    /// The kernel's memory for a socket and its buffers, which a process's own does not include.
    var socketKiB = 16.0
    /// The share of CPU, memory and network that the load may take.
    var utilization = 0.5
    /// For a node and month, and for a GB sent to clients.
    var price = 0.0
    var egressPrice = 0.0
}

/// Scales a measured load linearly, with the same room size and the same traffic for each connection.
struct SizingModel {
    struct Estimate {
        var nodes: Int
        var limitedBy: String
        var cores: Double
        var memoryGiB: Double
        var gigabits: Double
    }

    /// The remark of a measurement that the model may use.
    static let met = "objectives met"
    static let usualSizes = [10_000, 20_000, 50_000, 100_000, 1_000_000, 5_000_000]

    private let connections: Int
    private let deliveries: Double
    private let cpuMicroseconds: Double
    private let deliveryBytes: Double
    private let residentBytes: Double

    /// Uses the highest load that has met all objectives. Nil if there is none, or if the run has failed.
    init?(_ report: BenchmarkReport) {
        guard report.breaches.isEmpty else { return nil }
        let scenario = CapacityPhase.Kind.messages.rawValue
        let good = report.measurements.filter { $0.scenario == scenario && $0.remarks == Self.met }
        guard let line = good.max(by: { $0.rate ?? 0 < $1.rate ?? 0 }), let count = line.connections, count > 0,
            let rate = line.rate, let cpu = line.cpuMicroseconds, let bytes = line.bytesPerDelivery,
            let resident = line.residentBytes, min(rate, cpu, bytes) > 0
        else { return nil }
        connections = count
        deliveries = rate
        cpuMicroseconds = cpu
        deliveryBytes = bytes
        residentBytes = Double(resident)
    }

    func estimate(_ count: Int, on node: NodeType) -> Estimate {
        let scale = Double(count) / Double(connections)
        let cores = scale * deliveries * cpuMicroseconds / 1e6
        let socketBytes = Double(count) * node.socketKiB * 1024
        let memory = (scale * residentBytes + socketBytes) / 1_073_741_824
        let gigabits = scale * deliveries * deliveryBytes * 8 / 1e9
        let needs: KeyValuePairs<String, Double> = [
            "CPU": cores / node.cores / node.utilization, "memory": memory / node.memoryGiB / node.utilization,
            "network": gigabits / node.gigabits / node.utilization, "connections": Double(count) / node.connections,
        ]
        let most = needs.reduce((key: "quorum", value: 2.0)) { $1.value > $0.value ? $1 : $0 }
        // One more, so that the rest carry the load when a node fails.
        let nodes = Int(min(most.value, 1e9).rounded(.up)) + 1
        return Estimate(nodes: nodes, limitedBy: most.key, cores: cores, memoryGiB: memory, gigabits: gigabits)
    }

    func tables(for sizes: [Int], on node: NodeType) -> [BenchmarkReport.Detail] {
        let measured: KeyValuePairs<String, Double> = [
            "connections": Double(connections), "deliveries/s per connection": deliveries / Double(connections),
            "CPU us per delivery": cpuMicroseconds, "bytes per delivery": deliveryBytes,
            "RSS of all nodes, KiB per connection": residentBytes / 1024 / Double(connections),
        ]
        let assumed: KeyValuePairs<String, Double> = [
            "cores per node": node.cores, "GiB per node": node.memoryGiB, "Gbit/s per node": node.gigabits,
            "connections per node": node.connections, "kernel KiB per socket": node.socketKiB,
            "utilization": node.utilization,
        ]
        var inputs = measured.map { ["measured", $0.key, format($0.value)] }
        inputs += assumed.map { ["assumed", $0.key, format($0.value)] }
        var columns = ["connections", "nodes", "limited by", "busy cores", "GiB", "Gbit/s to clients", "basis"]
        let hasPrices = node.price + node.egressPrice > 0
        if hasPrices { columns.append("cost/month") }
        let rows: [[String]] = sizes.map { count in
            let (need, scale) = (estimate(count, on: node), Double(count) / Double(connections))
            let basis = count == connections ? "measured load" : "extrapolated, \(format(scale)) x"
            let gigabytes: Double = need.gigabits / 8 * 30 * 86_400
            var row = ["\(count)", "\(need.nodes)", need.limitedBy]
            row += [format(need.cores), format(need.memoryGiB), format(need.gigabits), basis]
            if hasPrices { row.append(format(Double(need.nodes) * node.price + gigabytes * node.egressPrice)) }
            return row
        }
        return [
            .init(title: "Sizing", columns: columns, rows: rows),
            .init(title: "Inputs of the sizing", columns: ["source", "input", "value"], rows: inputs),
        ]
    }
}

struct Size: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Estimates nodes, memory, bandwidth and cost from a run.")

    @Argument(help: "The JSON report of `capacity hold` or `capacity ramp`.")
    var report: String
    @Option(parsing: .upToNextOption, help: "The numbers of connections to size for.")
    var connections = SizingModel.usualSizes
    @Option(help: "Cores of a node.")
    var cores = NodeType().cores
    @Option(help: "GiB of memory of a node.")
    var memory = NodeType().memoryGiB
    @Option(help: "Gbit/s of a node's network.")
    var network = NodeType().gigabits
    @Option(help: "The most connections that a node may have.")
    var perNode = NodeType().connections
    @Option(help: "KiB of kernel memory for each socket.")
    var socketMemory = NodeType().socketKiB
    @Option(help: "The share of a node's CPU, memory and network to use.")
    var utilization = NodeType().utilization
    @Option(help: "The price of a node for a month.")
    var nodePrice = 0.0
    @Option(help: "The price of a GB sent to clients, including the load balancer's charge.")
    var egressPrice = 0.0
    @OptionGroup var output: OutputOptions

    func validate() throws {
        for count in connections { try requireOption("connections", count, in: 1...100_000_000) }
        for (name, value) in [("cores", cores), ("memory", memory), ("network", network), ("per-node", perNode)] {
            try requireOption(name, value, in: 0.01...10_000_000)
        }
        for (name, value) in [
            ("socket-memory", socketMemory), ("node-price", nodePrice), ("egress-price", egressPrice),
        ] {
            try requireOption(name, value, in: 0...1_000_000)
        }
        try requireOption("utilization", utilization, in: 0.01...1)
    }

    func run() throws {
        guard let data = FileManager.default.contents(atPath: report),
            let source = try? JSONDecoder().decode(BenchmarkReport.self, from: data)
        else { throw BenchError("cannot read a report from \(report): write one with `bench capacity hold --json`") }
        guard let model = SizingModel(source) else {
            let reason = source.breaches.first ?? "no load has met its objectives"
            throw BenchError("cannot size from \(report) (\(reason)): measure a lower load")
        }
        var node = NodeType(cores: cores, memoryGiB: memory, gigabits: network, connections: perNode)
        node.socketKiB = socketMemory
        node.utilization = utilization
        node.price = nodePrice
        node.egressPrice = egressPrice
        try output.write(
            BenchmarkReport(
                benchmark: "capacity size",
                machine: source.machine,
                parameters: source.parameters,
                measurements: [],
                details: model.tables(for: connections, on: node)
            )
        )
    }
}
