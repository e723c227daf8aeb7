import ArgumentParser

/// Shows what a `ping_timeout` trades: live connections closed on a bad network, against the time to notice dead ones.
struct Heartbeats: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Counts false closes under packet loss and jitter, and times the detection of dead clients.",
        discussion: "Needs root and nft. It runs in a network namespace of its own."
    )

    /// Up to this percentage of loss, the longest timeout must close no live connection.
    private static let lightLoss = 5
    private static let detectionSeconds = 30.0

    @Option(help: "Connections in each round.")
    var connections = 500
    @Option(parsing: .upToNextOption, help: "Percentages of packets that are dropped, in each direction.")
    var loss = [0, 5, 20, 40]
    @Option(help: "Each pong is delayed by up to this many milliseconds.")
    var jitter: UInt64 = 200
    @Option(help: "The ping_interval in seconds.")
    var interval = 15
    @Option(parsing: .upToNextOption, help: "The values of ping_timeout in seconds.")
    var timeouts = [2, 10]
    @Option(help: "Ping intervals in each round.")
    var pings = 3
    @Option(help: .hidden)
    var inside: String?
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        try requireOption("connections", connections, in: 1...15_000)
        try requireOption("jitter", jitter, in: 0...30_000)
        try requireOption("interval", interval, in: 1...29)
        try requireOption("pings", pings, in: 1...10_000)
        for percent in loss { try requireOption("loss", percent, in: 0...99) }
        for timeout in timeouts { try requireOption("timeouts", timeout, in: 1...(30 - interval)) }
    }

    func run() throws {
        guard inside != nil else { throw ExitCode(try NamespaceSupervisor(keep: false).run()) }
        try SystemTool.run("ip", "link", "set", "lo", "up")
        var report = BenchmarkReport(
            "capacity heartbeats",
            ["interval": "\(interval)s", "jitter": "\(jitter)ms", "pings": pings]
        )
        for timeout in timeouts { try measure(timeout, &report) }
        try output.finish(report, Thresholds())
    }

    private func measure(_ timeout: Int, _ report: inout BenchmarkReport) throws {
        let (binary, workspace) = (try servers.findVencejo(), try servers.makeWorkspace())
        let cluster = try VencejoCluster(name: "heartbeats", nodeCount: 1, binary: binary, workspace: workspace) {
            $0.heartbeat = (interval, timeout)
        }
        defer { cluster.stop() }
        let port = cluster.file.nodes[0].gatewayPort
        for percent in loss {
            let clients = try PingedClients(connections, port: port, jitterMilliseconds: jitter)
            try drop(percent, at: port)
            clients.run(seconds: Double(pings * interval + timeout))
            try drop(0, at: port)
            // A close may still be waiting for its retransmission.
            clients.run(seconds: Double(timeout + 1))
            var line = Measurement(scenario: "live clients, timeout \(timeout) s", target: "\(percent) % loss")
            (line.connections, line.attempted) = (connections, UInt64(connections))
            (line.failed, line.remarks) = (UInt64(clients.closes.count), "\(clients.closes.count) false closes")
            report.measurements.append(line)
            if timeout == timeouts.max(), percent <= Self.lightLoss, !clients.closes.isEmpty {
                report.breaches.append("target missed: \(line.scenario), \(line.target): \(line.remarks)")
            }
        }
        let dead = try PingedClients(connections, port: port, jitterMilliseconds: nil)
        dead.run(seconds: Self.detectionSeconds + 1)
        var line = Measurement(scenario: "detection of dead clients", target: "timeout \(timeout) s")
        line.connections = connections
        line.latency = LatencySummary(nanoseconds: dead.closes)
        report.measurements.append(line)
        if dead.closes.count < connections {
            report.breaches.append("\(line.target): \(connections - dead.closes.count) dead clients were not closed")
        }
    }

    private func drop(_ percent: Int, at port: UInt16) throws {
        var rules = [FaultNetwork.rules(of: 0, hosts: [], [])]
        for side in ["sport", "dport"] where percent > 0 {
            rules.append("add rule ip faults input tcp \(side) \(port) numgen random mod 100 < \(percent) drop")
        }
        try SystemTool.run("nft", rules.joined(separator: "; "))
    }
}

/// Connections that do nothing but answer pings.
private final class PingedClients {
    private let loop: LoadLoop
    private var connectedAt: [UInt64]
    private var pongs: [(connection: Connection, due: UInt64)] = []
    /// The age of each connection that the server has closed, in nanoseconds.
    private(set) var closes: [UInt64] = []

    /// - Parameter jitterMilliseconds: nil for clients that never answer.
    init(_ count: Int, port: UInt16, jitterMilliseconds: UInt64?) throws {
        loop = try LoadLoop()
        connectedAt = Array(repeating: 0, count: count)
        loop.onReady = { [unowned self] in connectedAt[$0.tag] = Clock.now() }
        loop.onClose = { [unowned self] in closes.append(Clock.now() - connectedAt[$0.tag]) }
        loop.onPing = { [unowned self] connection in
            guard let jitterMilliseconds else { return }
            pongs.append((connection, Clock.now() + UInt64.random(in: 0...jitterMilliseconds) * 1_000_000))
        }
        for tag in 0..<count {
            _ = try loop.openWebSocket(port: port, tag: tag)
            run(seconds: 20) { loop.opening < min(100, count - tag) }
        }
        guard !connectedAt.contains(0) else { throw BenchError("not all clients could connect") }
    }

    func run(seconds: Double, until isDone: () -> Bool = { false }) {
        _ = loop.turn(seconds: seconds) {
            let now = Clock.now()
            for (connection, due) in pongs where due <= now { loop.pong(connection) }
            pongs.removeAll { $0.due <= now }
            return isDone() || closes.count == connectedAt.count
        }
    }
}
