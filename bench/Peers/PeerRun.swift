import FoundationEssentials

/// The workloads of `bench peers`, each with its goals.
struct PeerRun {
    let scene: PeerScene
    let rounds: Int
    let scale: Double
    /// The least duration of a round.
    let seconds: Double
    let commands: [Peers.Command]
    private(set) var table = PeerTable()
    private(set) var details: [BenchmarkReport.Detail] = []
    /// The missed goals that are not in `table`.
    private(set) var breaches: [String] = []

    mutating func measure(_ workload: Peers.Workload) throws {
        switch workload {
        case .connections: try connections(nil)
        case .fanOut: try fanOut()
        case .rooms: try rooms()
        case .publish: try publish()
        case .commands: try keyCommands()
        case .idle: try idle()
        case .shards: try shards()
        case .crowd: try crowd()
        case .tlsConnections: try connections(scene.makeCertificate())
        case .tlsFanOut: try fanOutOverTLS()
        case .tlsPublish: try publishOverTLS()
        }
    }

    private func scaled(_ count: Int) -> Int { Int(Double(count) * scale) }

    /// Each contender once per round, in alternating order.
    private func turns(_ contenders: [Contender]) -> [(round: Int, contender: Contender)] {
        (0..<rounds).flatMap { round in contenders.turns(in: round).map { (round, contenders[$0]) } }
    }

    /// Keeps one server's leftover work out of the next one's round.
    private func rest() { Processors.awaitRest(seconds: scale / 2) }

    // MARK: WebSockets

    private mutating func connections(_ certificate: Certificate?) throws {
        let (suffix, goal) = certificate == nil ? ("", 1.5) : (", TLS", 1.2)
        let cpu = PeerFigure("CPU to upgrade, subscribe and close\(suffix)", "us", .ratio(.atMost(goal)))
        let loneCPU = PeerFigure("\(cpu.name), one at a time", "us", cpu.goal)
        let openingCPU = PeerFigure("CPU to upgrade and subscribe only", "us", cpu.goal)
        let memoryGoal: PeerFigure.Goal? = certificate == nil ? .absolute(.atMost(0.6)) : nil
        let memory = PeerFigure("memory per idle connection\(suffix)", "KiB", memoryGoal)
        // TLS handshakes take ten times as long.
        let (count, name) = (scaled(certificate == nil ? 10_000 : 2000), ClusterFile.room("peers", bestEffort: true))
        for round in 0..<rounds {
            // A used server would serve the connections from memory that it already has.
            let contenders = try scene.webSocketServers(certificate)
            for contender in contenders.turns(in: round).map({ contenders[$0] }) {
                // These clients stay, and bear what a server allocates only once.
                let early = try Subscribers.connect(scaled(500), to: contender, room: name)
                defer { withExtendedLifetime(early) {} }
                rest()
                let result = try ConnectionRound(
                    contender,
                    room: name,
                    count: count,
                    seconds: seconds,
                    settle: scale / 2
                )
                table.add(cpu, result.cpuMicroseconds, of: contender.name, kernel: result.kernelShare)
                table.add(memory, result.bytes / 1024, of: contender.name)
                // A client that arrives alone shares no turn of the event loop. Beside TLS, that cost is small.
                guard certificate == nil else { continue }
                let lone = try ConnectionRound(contender, room: name, count: count / 5, inFlight: 1, seconds: seconds)
                table.add(loneCPU, lone.cpuMicroseconds, of: contender.name, kernel: lone.kernelShare)
                table.add(openingCPU, lone.openingMicroseconds, of: contender.name)
            }
        }
    }

    private mutating func fanOut() throws {
        let contenders = try scene.webSocketServers(nil)
        var rows: [[String]] = []
        for (inFlight, goal) in [(1, 0.6), (4, 0.8), (64, 0.15)] {
            let bytes = try deliver(contenders, inFlight: inFlight, goal: goal) * inFlight
            let writes: [Double] = try (0..<rounds).map { _ in
                rest()
                return try BareFanOut.measure(sockets: scaled(1000), bytes: bytes, seconds: scale / 2)
            }
            rows.append(["\(inFlight)", format((median(writes) ?? 0) / Double(inFlight))])
        }
        let stores = try scene.keyStores()
        if !stores.isEmpty { try deliver([contenders[0]] + stores, inFlight: 64, goal: 0.9) }
        let columns = ["messages per write", "us per delivery"]
        details.append(.init(title: "A bare send loop", columns: columns, rows: rows))
    }

    private mutating func fanOutOverTLS() throws {
        try deliver(scene.webSocketServers(scene.makeCertificate()), inFlight: 4, goal: 1)
    }

    /// Returns the bytes of one of Vencejo's deliveries.
    @discardableResult
    private mutating func deliver(_ contenders: [Contender], inFlight: Int, goal: Double) throws -> Int {
        let suffix = contenders[0].deployment.usesTLS ? ", TLS" : ""
        let name = "CPU per delivery to \(scaled(1000)), \(inFlight) in flight\(suffix)"
        let figure = PeerFigure(name, "us", .ratio(.atMost(goal)))
        var bytes = 0
        for (_, contender) in turns(contenders) {
            let result = try FanoutRound(
                backend: contender.deployment,
                room: ClusterFile.room("peers", bestEffort: true),
                subscribers: scaled(1000),
                size: 128,
                inFlight: inFlight,
                seconds: max(seconds, scale / 2)
            ).run()
            guard result.delivery.isClean else { throw BenchError("\(contender.name): \(result.delivery)") }
            table.add(figure, result.cpuMicroseconds, of: contender.name, kernel: result.kernelShare)
            if contender.name == PeerTable.own { bytes = Int(result.bytesPerDelivery) }
        }
        return bytes
    }

    // MARK: Logs and keys

    private mutating func rooms() throws {
        let report = try RoomRun(scene, rounds: rounds, scale: scale, seconds: seconds).report()
        details += report.details
        breaches += report.breaches
    }

    /// Warms the clusters up, and returns each one's rounds.
    private func publishes(_ contenders: [Contender], _ load: RoomLoad, count: Int)
        throws -> [(server: String, result: QuorumRound.Result)]
    {
        for each in contenders { try QuorumRound(each, .pipelined, node: 0).run(count: scaled(5000)) }
        return try turns(contenders).map { round, each in
            rest()
            return (each.name, try QuorumRound(each, load, node: round).run(count: scaled(count), seconds: seconds))
        }
    }

    private mutating func publish() throws {
        let contenders = try [scene.vencejo(nodes: 3, speaksRedis: true)] + scene.jetStream(syncs: false)
        let cpu = PeerFigure("CPU per quorum publish, 256 in flight", "us", .ratio(.atMost(0.4)))
        for (server, result) in try publishes(contenders, .pipelined, count: 60_000) {
            table.add(cpu, result.cpuMicroseconds, of: server, kernel: result.kernelShare)
        }
        // In prolonged rounds, a faster server stores more.
        guard seconds == 0 else { return }
        let total = scaled(5000 + rounds * 60_000)
        let memory = PeerFigure("largest node after \(total) publishes", "MiB", .absolute(.atMost(50)))
        for contender in contenders {
            let bytes = contender.deployment.servers.map { $0.residentBytes() }.max() ?? 0
            table.add(memory, Double(bytes) / 1_048_576, of: contender.name)
        }
    }

    /// Only the links between the servers are encrypted.
    private mutating func publishOverTLS() throws {
        let certificate = try scene.makeCertificate()
        let own = try scene.vencejo(nodes: 3, speaksRedis: true, tables: certificate.meshTable)
        let contenders = try [own] + scene.jetStream(syncs: true, certificate: certificate)
        let rate = PeerFigure("quorum publishes of 1 KB, 256 in flight, both sync, TLS", "1/s", .ratio(.atLeast(2)))
        let results = try publishes(contenders, RoomLoad(size: 1024), count: 30_000)
        for (server, result) in results { table.add(rate, result.rate, of: server) }
    }

    private mutating func keyCommands() throws {
        let contenders = try [scene.vencejo(speaksRedis: true)] + scene.keyStores()
        let load = "-P 16 -r 100000 -n \(scaled(1_000_000)) -t"
        func rate(_ command: Peers.Command, at contender: Contender) throws -> Double {
            try ReplicatedLoad.redisBenchmark(port: contender.deployment.ports[0], load, [command.rawValue])
        }
        for contender in contenders { _ = try rate(.set, at: contender) }
        for command in commands {
            let goal = Bound.atLeast([.set, .zadd].contains(command) ? 1.2 : 1)
            let figure = PeerFigure("\(command.rawValue), 50 pipelines of 16", "1/s", .ratio(goal))
            for (_, contender) in turns(contenders) {
                rest()
                let (meter, start) = (ProcessorMeter(contender.deployment.servers), Clock.now())
                // redis-benchmark takes a count, but no duration.
                var (runs, secondsPerCommand) = (0.0, 0.0)
                repeat {
                    secondsPerCommand += try 1 / rate(command, at: contender)
                    runs += 1
                } while Clock.seconds(since: start) < seconds
                table.add(figure, runs / secondsPerCommand, of: contender.name, kernel: meter.kernelShare)
            }
        }
    }

    // MARK: Whole clusters

    /// Takes one long reading, because a median of short ones would hide periodic work.
    private mutating func idle() throws {
        let cpu = PeerFigure("CPU per node of an idle cluster of 3", "%", .absolute(.atMost(0.3)))
        var cases = try ([scene.vencejo(nodes: 3, speaksRedis: true)] + scene.nats()).map { (cpu, $0) }
        let large = try scene.vencejo(threads: 64, speaksRedis: true)
        cases.append((PeerFigure("CPU of an idle node with 64 shards", "%", nil), large))
        // In its first minute, a cluster balances its leaderships and compares all replicas.
        Clock.sleep(milliseconds: UInt32(scaled(65_000)))
        let meters = cases.map { ProcessorMeter($1.deployment.servers) }
        let (bytes, start) = (try Self.loopbackBytes(), Clock.now())
        Clock.sleep(milliseconds: UInt32(scaled(30_000)))
        let seconds = Clock.seconds(since: start)
        let traffic = PeerFigure("traffic of an idle cluster of 3, with headers", "KB/s", .absolute(.atMost(5)))
        table.add(traffic, try (Self.loopbackBytes() - bytes) / 1000 / seconds)
        for ((figure, contender), meter) in zip(cases, meters) {
            let servers = contender.deployment.servers
            guard servers.allSatisfy(\.isRunning) else { throw BenchError("\(contender.name) has exited") }
            let percent = meter.microseconds / 1e4 / seconds / Double(servers.count)
            table.add(figure, percent, of: contender.name, kernel: meter.kernelShare)
        }
        // Frozen nodes would be the most frugal of all.
        for (_, contender) in cases where contender.name == PeerTable.own {
            for node in contender.deployment.ports.indices {
                try QuorumRound(contender, .pipelined, node: node).run(count: 64)
            }
        }
    }

    private static func loopbackBytes() throws -> Double {
        let words = try String(contentsOfFile: "/proc/net/dev", encoding: .utf8).split { $0.isWhitespace || $0 == ":" }
        guard let bytes = words.drop(while: { $0 != "lo" }).dropFirst().first.flatMap({ Double($0) }) else {
            throw BenchError("/proc/net/dev does not list the loopback device")
        }
        return bytes
    }

    private mutating func shards() throws {
        let run = try scene.crowd(connections: scaled(6000), roomSize: 20, threads: 8)
        let uses = try publish(in: run, seconds: max(seconds, scale)).map(\.use)
        let figure = PeerFigure("CPU of the busiest of 8 shards", "x mean", .absolute(.atMost(1.5)))
        for imbalance in uses.compactMap(\.shardImbalance) { table.add(figure, imbalance) }
        let nodes = uses[0].threads.indices
        let active = Set(uses.flatMap(\.threads).joined().filter { $0.value > 0 }.map(\.key))
        let rows: [[String]] = active.sorted().map { name in
            [name] + nodes.map { node in format(100 * (median(uses.compactMap { $0.threads[node][name] }) ?? 0)) }
        }
        let columns = ["thread"] + nodes.map { "n\($0 + 1)" }
        details.append(.init(title: "CPU per thread, % of a core", columns: columns, rows: rows))
    }

    private mutating func crowd() throws {
        let name = "\(scaled(49_500)) connections, \(scaled(1000)) publishes/s, p95"
        let figure = PeerFigure(name, "ms", nil)
        // This goes first, because even an idle cluster would compete with it.
        try bareCrowd(seconds: 3 * scale)
        let run = try scene.crowd(connections: scaled(49_500), roomSize: 50)
        let phases = try publish(in: run, seconds: max(seconds, 3 * scale))
        for phase in phases { table.add(figure, phase.tally.messages.summary.p95, kernel: phase.use.kernelShare) }
        details.append(CapacityPhase.resources(of: phases))
    }

    /// Only a rough floor: its rounds are not paired with the cluster's, and a node can batch more.
    private mutating func bareCrowd(seconds: Double) throws {
        // One process holds both ends of each connection.
        let (connections, rate) = (min(scaled(4950), UtilizationMeter.descriptorLimit / 3), 1000 * scale)
        let publishes = Int((rate * seconds).rounded(.up))
        let crowd = BareCrowd(connections: connections, roomSize: 50, publishes: publishes, rate: rate)
        let values: [Double] = try (0..<rounds).map { _ in
            rest()
            return LatencySummary(nanoseconds: try crowd.measure(directory: scene.directory)).p95
        }
        let rows = [("fastest", values.min()), ("median", median(values)), ("slowest", values.max())]
        details.append(
            .init(title: "A bare crowd", columns: ["round", "p95 ms"], rows: rows.map { [$0, format($1 ?? 0)] })
        )
    }

    /// Returns a phase for each round. Throws unless every client has received every message.
    private func publish(in run: CapacityRun, seconds: Double) throws -> [CapacityPhase] {
        for round in 1...rounds { try run.publish(rate: 1000 * scale, seconds: seconds, label: "round \(round)") }
        let phases = Array(run.phases.suffix(rounds))
        for phase in phases where !phase.shortfalls.isEmpty || phase.measurement.successRate != 1 {
            throw BenchError("\(phase.label): \(phase.shortfalls.first ?? "not every publish was acknowledged")")
        }
        return phases
    }
}
