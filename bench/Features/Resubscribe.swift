import ArgumentParser
import Histogram

struct Resubscribe: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Has clients leave a busy room and resume it over and over, and checks the order of its messages."
    )

    @Option(help: "Subscribers, spread over three nodes.")
    var clients = 300
    @Option(help: "Publishes per second.")
    var publishRate = 100.0
    @Option(help: "Each stay and each absence lasts up to this many milliseconds.")
    var pause: UInt64 = 500
    @Option(help: "Seconds of publishing.")
    var seconds = 10.0
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        try requireOption("clients", clients, in: 1...15_000)
        try requireOption("publish-rate", publishRate, in: 1...100_000)
        try requireOption("pause", pause, in: 0...10_000)
        try requireOption("seconds", seconds, in: 1...3600)
    }

    func run() throws {
        let (binary, workspace) = (try servers.findVencejo(), try servers.makeWorkspace())
        let cluster = try VencejoCluster(name: "resubscribe", nodeCount: 3, binary: binary, workspace: workspace)
        defer { cluster.stop() }
        let report = BenchmarkReport(
            "resubscribe",
            ["publishes/s": format(publishRate), "pause": "\(pause)ms"],
            measurements: [try ResubscribeLoad(self).run(ports: cluster.file.nodes.map(\.gatewayPort))]
        )
        try output.finish(report, limits.thresholds)
    }
}

private final class ResubscribeLoad {
    private enum State {
        case joining(since: UInt64)
        case present(until: UInt64)
        case leaving
        case absent(until: UInt64)
    }

    private struct Client {
        let connection: Connection
        var state = State.joining(since: 0)
        var position: (epoch: String, offset: UInt64)?
        var counter = DeliveryCounter()
    }

    private let room = "resubscribe"
    private let options: Resubscribe
    private let loop: LoadLoop
    private var clients: [Client] = []
    private var latency = LatencySummary.makeHistogram()
    private var replayed = 0
    private var failure: String?

    init(_ options: Resubscribe) throws {
        self.options = options
        loop = try LoadLoop()
        loop.onClose = { [unowned self] _ in failure = "a node closed a connection" }
        loop.onReady = { [unowned self] in if $0.tag >= 0 { loop.subscribe($0, room: room) } }
        loop.onMessage = { [unowned self] connection, payload in
            Scan.forEachLine(payload) { line in
                if Scan.contains("\"error\":", in: line) {
                    failure = String(decoding: line.prefix(200), as: UTF8.self)
                } else if connection.tag >= 0 {
                    receive(line, by: &clients[connection.tag])
                }
            }
        }
    }

    func run(ports: [UInt16]) throws -> Measurement {
        defer { loop.closeAll() }
        let publisher = try loop.openWebSocket(port: ports[0], tag: -1)
        for tag in 0..<options.clients {
            clients.append(Client(connection: try loop.openWebSocket(port: ports[tag % ports.count], tag: tag)))
            try wait { loop.opening < 256 }
        }
        guard try wait(until: { publisher.state == .ready && clients.allSatisfy { $0.position != nil } }) else {
            throw BenchError("not all clients could subscribe")
        }
        let start = Clock.now()
        var published: UInt64 = 0
        try wait(seconds: options.seconds) {
            while Double(published) < Clock.seconds(since: start) * options.publishRate {
                published += 1
                loop.publish(publisher, room: Array(room.utf8), message: published, size: 128)
            }
            moveClients(mayLeave: true)
            return false
        }
        try wait {
            moveClients(mayLeave: false)
            return clients.allSatisfy { $0.counter.expected > published }
        }
        var line = Measurement(scenario: "resubscribe", target: "vencejo")
        (line.connections, line.latency) = (clients.count, LatencySummary(latency))
        line.rate = Double(latency.totalCount) / Clock.seconds(since: start)
        // Duplicates may still follow.
        try wait(seconds: 0.2) { false }
        guard replayed > 0 else { throw BenchError("nothing was replayed: raise --seconds or --publish-rate") }
        line.delivery = clients.reduce(into: DeliveryCounts()) { $0 += $1.counter.total(through: published) }
        line.remarks = "latency until the subscribe reply; \(replayed) messages replayed"
        return line
    }

    @discardableResult
    private func wait(seconds: Double = 30, until isDone: () -> Bool) throws -> Bool {
        let isInTime = loop.turn(seconds: seconds) { failure != nil || isDone() }
        if let failure { throw BenchError(failure) }
        return isInTime
    }

    private func moveClients(mayLeave: Bool) {
        let now = Clock.now()
        for tag in clients.indices {
            switch clients[tag].state {
            case .present(let end) where mayLeave && end <= now:
                clients[tag].state = .leaving
                loop.unsubscribe(clients[tag].connection, room: room)
            case .absent(let end) where end <= now:
                clients[tag].state = .joining(since: now)
                loop.subscribe(clients[tag].connection, room: room, after: clients[tag].position)
            default: break
            }
        }
    }

    private func nextMove() -> UInt64 { Clock.now() + UInt64.random(in: 0...options.pause) * 1_000_000 }

    private func receive(_ line: UnsafeRawBufferPointer, by client: inout Client) {
        let isReply = line.starts(with: "{\"id\":".utf8)
        if isReply, case .leaving = client.state { client.state = .absent(until: nextMove()) }
        if isReply, case .joining(let since) = client.state, let page = HistoryPage(line) {
            if client.position != nil { latency.record(Clock.now() - since) }
            client.position = client.position ?? (page.epoch, page.top)
            client.state = .present(until: nextMove())
            replayed += page.entries.count
        }
        var at = 0
        while let number = Payload.next(in: line, &at) {
            if case .absent = client.state { failure = "a message arrived after its unsubscribe was confirmed" }
            client.counter.receive(number)
            client.position?.offset = Scan.number(after: "\"offset\":", in: line, from: at) ?? 0
        }
    }
}
