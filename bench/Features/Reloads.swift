import ArgumentParser
import FoundationEssentials

struct Reloads: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Reloads a large configuration under load, and compares its costs with those of a small one."
    )

    @Option(help: "Namespaces in the large configuration. A quarter as many Pusher apps share their rooms.")
    var namespaces = 2000
    @Option(help: "Subscribers, in 100 rooms.")
    var clients = 10_000
    @Option(help: "Reloads, each of which adds or removes a namespace, an app and a webhook.")
    var reloads = 100
    @Option(help: "Publishes whose cost is measured, in hundreds.")
    var rounds = 200
    @Flag(help: "Count the instructions of a publish with valgrind, instead of its CPU time.")
    var instructions = false
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    private static let smallCount = 10

    func validate() throws {
        try requireOption("namespaces", namespaces, in: Self.smallCount...3900)
        try requireOption("clients", clients, in: 100...15_000)
        try requireOption("rounds", rounds, in: 1...10_000)
        try requireOption("reloads", reloads, in: 2...10_000)
    }

    func run() throws {
        let (binary, workspace) = (try servers.findVencejo(), try servers.makeWorkspace())
        func start(_ name: String, _ count: Int, _ meter: CostMeter) throws -> TenantNode {
            try TenantNode(name, tenants: count, binary: binary, launcher: meter.launcher, workspace)
        }
        let meter = try CostMeter(countsInstructions: instructions, in: workspace)
        let costs = try [Self.smallCount, namespaces].map { count in
            let node = try start("publish\(count)", count, meter)
            defer { node.cluster.stop() }
            return try publishCost(at: node, meter)
        }
        let node = try start("reloads", namespaces, CostMeter(countsInstructions: false, in: workspace))
        defer { node.cluster.stop() }
        let startCost = Double(node.server.processorMicroseconds()) / 1e6
        let idle = ProcessorMeter([node.server])
        for number in 1...2 { try node.startReload(withExtra: number == 1).wait() }
        let reloadCost = idle.microseconds / 2e6
        let (line, memory, pause) = try ReloadLoad(node, clients: clients).run(reloads: reloads)
        var report = BenchmarkReport("reloads", ["namespaces": namespaces, "reloads": reloads], measurements: [line])
        report.details = [
            BenchmarkReport.Detail(
                title: "The large configuration",
                columns: [
                    "start, CPU s", "reload, CPU s", "longest pause of a loop, ms", "MiB halfway", "MiB at the end",
                ],
                rows: [
                    ([startCost, reloadCost, pause * 1000] + memory.map { Double($0) / 1_048_576 }).map { format($0) }
                ]
            ),
            BenchmarkReport.Detail(
                title: "A publish, in \(meter.unit)",
                columns: ["\(Self.smallCount) namespaces", "\(namespaces) namespaces", "ratio"],
                rows: [(costs + [costs[1] / costs[0]]).map { format($0) }]
            ),
        ]
        try output.finish(report, limits.thresholds)
    }

    private func publishCost(at node: TenantNode, _ meter: CostMeter) throws -> Double {
        let loop = try LoadLoop()
        defer { loop.closeAll() }
        var replies: UInt64 = 0
        var failure: String?
        loop.onMessage = { _, payload in
            Scan.forEachLine(payload) { line in
                if Scan.contains("\"error\":", in: line) { failure = String(decoding: line, as: UTF8.self) }
                replies += 1
            }
        }
        let publisher = try loop.openWebSocket(port: node.port, tag: 0)
        guard loop.turn(seconds: 60, until: { publisher.state == .ready }) else { throw BenchError("cannot connect") }
        let window: UInt64 = 100
        func publish() throws {
            for _ in 0..<rounds {
                let end = replies + window
                for number in replies..<end {
                    loop.publish(publisher, room: Array("t1:room".utf8), message: number, size: 128)
                }
                guard loop.turn(seconds: 60, until: { replies == end }), failure == nil else {
                    throw BenchError("a publish has failed: \(failure ?? "no reply")")
                }
            }
        }
        try publish()
        return try meter.cost(to: node.server, of: publish) / Double(window) / Double(rounds)
    }
}

/// A node with a namespace for each of many tenants.
private final class TenantNode {
    let cluster: VencejoCluster
    private let name: String
    private let tenants: Int
    private let workspace: Workspace

    init(_ name: String, tenants: Int, binary: String, launcher: [String], _ workspace: Workspace) throws {
        self.name = name
        self.tenants = tenants
        self.workspace = workspace
        cluster = try VencejoCluster(
            name: name,
            nodeCount: 1,
            binary: binary,
            workspace: workspace,
            places: [VencejoCluster.Place(launcher: launcher)]
        ) { $0.tables = TenantNode.tables(tenants) }
    }

    var server: ServerProcess { cluster.servers[0] }
    var port: UInt16 { cluster.file.nodes[0].gatewayPort }

    private static func namespace(_ number: Int) -> String {
        "[[namespace]]\nprefix = \"t\(number):\"\npublish_rate = 0\n"
            + "anonymous_subscribe = true\nanonymous_publish = true\n"
    }

    private static func app(_ number: Int) -> String {
        "[[pusher_app]]\nid = \"\(number)\"\nkey = \"key\(number)\"\nsecret = \"only-for-this-benchmark-\(number)\"\n"
            + "room_prefix = \"t\(number):\"\n"
    }

    private static func tables(_ tenants: Int) -> String {
        (0..<tenants).map { namespace($0) + ($0 < tenants / 4 ? app($0) : "") }.joined()
    }

    /// Nothing is published to the webhook's room.
    func startReload(withExtra: Bool) throws -> BackgroundTask<Void> {
        var file = cluster.file
        if withExtra {
            file.tables += TenantNode.namespace(tenants) + TenantNode.app(tenants)
            file.tables += "[[webhook]]\nname = \"extra\"\nurl = \"http://127.0.0.1:\(port)/\"\nroom = \"unused\"\n"
            file.tables += "secret = \"only-for-this-benchmark-0123456789\"\n"
        }
        _ = try workspace.write(file.text(), to: "\(name)/cluster.toml")
        return BackgroundTask { [node = file.nodes[0]] in
            let answer = AdminPort.post("/reload", node).map { String(decoding: $0.body, as: UTF8.self) }
            guard answer?.contains("\"webhook\"") == true, answer?.contains("obstacle") == false else {
                throw BenchError("the reload was not applied: \(answer ?? "no answer")")
            }
        }
    }

    /// In seconds, since the node's start.
    var longestPause: Double {
        let text = AdminPort.get("/metrics", cluster.file.nodes[0], milliseconds: 10_000)?.body ?? .init()
        let lines = String(decoding: text, as: UTF8.self).split(separator: "\n")
        return lines.filter { $0.first != "#" && $0.contains("event_loop_lag_seconds_max") }
            .compactMap { $0.split(separator: " ").last.flatMap { Double($0) } }.max() ?? .nan
    }
}

/// Subscribers and steady publishes, none of which the reloads concern.
private final class ReloadLoad {
    private static let rooms = 100
    private static let publishesPerSecond = 100.0

    private let node: TenantNode
    private let loop: LoadLoop
    private var counters: [DeliveryCounter]
    private var subscribed = 0
    private var failure: String?

    init(_ node: TenantNode, clients: Int) throws {
        self.node = node
        counters = Array(repeating: DeliveryCounter(), count: clients)
        loop = try LoadLoop()
        loop.onClose = { [unowned self] _ in failure = "the node closed a connection" }
        loop.onReady = { [unowned self] in if $0.tag >= 0 { loop.subscribe($0, room: Self.room($0.tag)) } }
        loop.onMessage = { [unowned self] connection, payload in
            Scan.forEachLine(payload) { line in
                if Scan.contains("\"error\":", in: line) { failure = String(decoding: line.prefix(200), as: UTF8.self) }
                guard connection.tag >= 0 else { return }
                if line.starts(with: "{\"id\":".utf8) { subscribed += 1 }
                var at = 0
                while let number = Payload.next(in: line, &at) { counters[connection.tag].receive(number) }
            }
        }
    }

    private static func room(_ number: Int) -> String { "t\(number % 10):room\(number % rooms)" }

    /// Also returns the node's memory halfway and at the end, and the longest pause of its loops.
    func run(reloads: Int) throws -> (Measurement, memory: [UInt64], pause: Double) {
        defer { loop.closeAll() }
        let publisher = try loop.openWebSocket(port: node.port, tag: -1)
        for tag in counters.indices {
            _ = try loop.openWebSocket(port: node.port, tag: tag)
            try wait { tag - subscribed < 16 }
        }
        try wait { subscribed == counters.count && publisher.state == .ready }
        var (published, memory, progress) = (0, [UInt64](), Progress())
        func publish() {
            let number = UInt64(published / Self.rooms + 1)
            loop.publish(publisher, room: Array(Self.room(published).utf8), message: number, size: 128)
            published += 1
        }
        let start = Clock.now()
        for number in 1...reloads {
            progress.show("reload \(number)", Double(number) / Double(reloads))
            let reload = try node.startReload(withExtra: number % 2 == 1)
            try wait {
                while Double(published) < Clock.seconds(since: start) * Self.publishesPerSecond { publish() }
                return reload.isDone
            }
            try reload.value()
            if number == reloads / 2 || number == reloads { memory.append(node.server.ownBytes()) }
        }
        progress.finish()
        let pause = node.longestPause
        while published % Self.rooms != 0 { publish() }
        let last = UInt64(published / Self.rooms)
        _ = loop.turn(seconds: 30) { counters.allSatisfy { $0.expected > last } }
        var line = Measurement(scenario: "reloads", target: "vencejo")
        line.connections = counters.count
        line.delivery = counters.reduce(into: DeliveryCounts()) { $0 += $1.total(through: last) }
        return (line, memory, pause)
    }

    private func wait(until isDone: () -> Bool) throws {
        let isInTime = loop.turn(seconds: 60) { failure != nil || isDone() }
        if let failure = failure ?? (isInTime ? nil : "the node does not answer") { throw BenchError(failure) }
    }
}
