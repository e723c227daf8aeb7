import Foundation

/// The workloads of `bench peers`, each with its goals.
struct PeerRun {
    let scene: PeerScene
    let rounds: Int
    let scale: Double
    private(set) var table = PeerTable()
    private(set) var details: [BenchmarkReport.Detail] = []

    mutating func measure(_ workload: Peers.Workload) throws {
        switch workload {
        case .connections: try connections()
        case .fanOut: try fanOut()
        case .publish: try publish()
        case .commands: try commands()
        case .idle: try idle()
        case .shards: try shards()
        case .crowd: try crowd()
        }
    }

    private func scaled(_ count: Int) -> Int { Int(Double(count) * scale) }

    /// Each contender once per round, in alternating order.
    private func turns(_ contenders: [Contender]) -> [(round: Int, contender: Contender)] {
        (0..<rounds).flatMap { round in contenders.turns(in: round).map { (round, contenders[$0]) } }
    }

    /// Keeps one server's leftover work out of the next one's round.
    private func rest() { Processors.awaitRest(seconds: scale / 2) }

    private func room(at contender: Contender, subscribers: Int, inFlight: Int) -> FanoutRound {
        FanoutRound(
            backend: contender.deployment,
            room: ClusterFile.room("peers", bestEffort: true),
            subscribers: subscribers,
            size: 128,
            inFlight: inFlight,
            seconds: scale / 2
        )
    }

    // MARK: WebSockets

    private mutating func connections() throws {
        let cpu = PeerFigure("CPU to upgrade, subscribe and close", "us", .ratio(.atMost(1.5)))
        let memory = PeerFigure("memory per idle connection", "KiB", .absolute(.atMost(0.6)))
        let (count, name) = (scaled(10_000), ClusterFile.room("peers", bestEffort: true))
        for round in 0..<rounds {
            // A used server would serve the connections from memory that it already has.
            let contenders = try [scene.vencejo()] + scene.uWebSockets()
            for contender in contenders.turns(in: round).map({ contenders[$0] }) {
                // These clients stay, and bear what a server allocates only once.
                let early = try Subscribers.connect(count / 20, to: contender, room: name)
                rest()
                let server = contender.deployment.servers[0]
                let (bytes, descriptors) = (Double(server.ownBytes()), server.descriptorCount())
                let meter = ProcessorMeter([server])
                defer { withExtendedLifetime(early) {} }
                let loop = try Subscribers.connect(count, to: contender, room: name)
                _ = loop.turn(seconds: scale / 2) { false }
                let growth = Double(server.ownBytes()) - bytes
                loop.closeAll()
                guard loop.turn(seconds: 20, until: { server.descriptorCount() < descriptors + 10 }), server.isRunning
                else { throw BenchError("\(contender.name) did not close its connections:\n\(server.logTail())") }
                table.add(cpu, meter.microseconds / Double(count), of: contender.name, kernel: meter.kernelShare)
                table.add(memory, growth / 1024 / Double(count), of: contender.name)
            }
        }
    }

    private mutating func fanOut() throws {
        let (own, sockets) = (try scene.vencejo(), try scene.uWebSockets())
        let cases = [(1, sockets, 0.6), (4, sockets, 0.8), (64, sockets, 0.15), (64, try scene.keyStores(), 0.9)]
        var floors: [Int: [Double]] = [:]
        for (inFlight, peers, goal) in cases {
            let name = "CPU per delivery to \(scaled(1000)), \(inFlight) in flight"
            let figure = PeerFigure(name, "us", .ratio(.atMost(goal)))
            for (_, contender) in turns([own] + peers) {
                let result = try room(at: contender, subscribers: scaled(1000), inFlight: inFlight).run()
                guard result.delivery.isClean else { throw BenchError("\(contender.name): \(result.delivery)") }
                table.add(figure, result.cpuMicroseconds, of: contender.name, kernel: result.kernelShare)
                guard contender.name == own.name, floors[inFlight, default: []].count < rounds else { continue }
                let bytes = Int(result.bytesPerDelivery) * inFlight
                rest()
                let write = try BareFanOut.measure(sockets: scaled(1000), bytes: bytes, seconds: scale / 2)
                floors[inFlight, default: []].append(write / Double(inFlight))
            }
        }
        let rows = floors.sorted { $0.key < $1.key }.map { ["\($0.key)", format(median($0.value) ?? 0)] }
        let columns = ["messages per write", "us per delivery"]
        details.append(.init(title: "A bare send loop", columns: columns, rows: rows))
    }

    // MARK: Logs and keys

    private mutating func publish() throws {
        let contenders = try [scene.vencejo(nodes: 3, speaksRedis: true)] + scene.jetStream()
        let rate = PeerFigure("quorum publishes, 256 in flight", "1/s", .ratio(.atLeast(2)))
        let cpu = PeerFigure("CPU per quorum publish, 256 in flight", "us", .ratio(.atMost(0.4)))
        let p50 = PeerFigure("quorum publish, 1 in flight, p50", "ms", .ratio(.atMost(1)))
        let tail = PeerFigure("quorum publish, 1 in flight, p99.9", "ms", .ratio(.atMost(1.5)))
        let (warmUp, many, few) = (scaled(5000), scaled(60_000), scaled(3000))
        for contender in contenders { _ = try QuorumRound(contender.deployment, node: 0, count: warmUp, inFlight: 256) }
        for (round, contender) in turns(contenders) {
            rest()
            let result = try QuorumRound(contender.deployment, node: round, count: many, inFlight: 256)
            table.add(rate, result.rate, of: contender.name)
            table.add(cpu, result.cpuMicroseconds, of: contender.name, kernel: result.kernelShare)
        }
        for (round, contender) in turns(contenders) {
            rest()
            let result = try QuorumRound(contender.deployment, node: round, count: few, inFlight: 1)
            table.add(p50, result.latency.p50, of: contender.name, kernel: result.kernelShare)
            table.add(tail, result.latency.p999, of: contender.name)
            guard contender.name == PeerTable.own else { continue }
            rest()
            let bare = try BareQuorum.measure(count: few, directory: scene.directory)
            table.addBare(p50, bare.p50)
            table.addBare(tail, bare.p999)
        }
        let total = warmUp + rounds * (many + few)
        let memory = PeerFigure("largest node after \(total) publishes", "MiB", .absolute(.atMost(50)))
        for contender in contenders {
            let bytes = contender.deployment.servers.map { $0.residentBytes() }.max() ?? 0
            table.add(memory, Double(bytes) / 1_048_576, of: contender.name)
        }
        try publishWithoutSync(count: few, beside: contenders.dropFirst())
        let rows = [("p50", p50), ("p99.9", tail)].map { [$0, format(table.bare($1) ?? 0)] }
        details.append(.init(title: "A bare quorum write", columns: ["latency", "ms"], rows: rows))
    }

    /// Promises no more than JetStream does, which shows how much of a lone publish is the disk's.
    private mutating func publishWithoutSync(count: Int, beside peers: ArraySlice<Contender>) throws {
        let own = try scene.vencejo(nodes: 3, speaksRedis: true, awaitsSync: false)
        _ = try QuorumRound(own.deployment, node: 0, count: count, inFlight: 256)
        let name = "unsynced publish, 1 in flight"
        for (round, contender) in turns([own] + peers) {
            rest()
            let latency = try QuorumRound(contender.deployment, node: round, count: count, inFlight: 1).latency
            table.add(PeerFigure("\(name), p50", "ms", nil), latency.p50, of: contender.name)
            table.add(PeerFigure("\(name), p99.9", "ms", nil), latency.p999, of: contender.name)
        }
    }

    private mutating func commands() throws {
        let contenders = try [scene.vencejo(speaksRedis: true)] + scene.keyStores()
        let load = "-P 16 -r 100000 -n \(scaled(1_000_000)) -t"
        func rate(_ command: String, at contender: Contender) throws -> Double {
            try ReplicatedLoad.redisBenchmark(port: contender.deployment.ports[0], load, [command])
        }
        for contender in contenders { _ = try rate("SET", at: contender) }
        for command in ["GET", "INCR", "LPUSH"] {
            let figure = PeerFigure("\(command), 50 pipelines of 16", "1/s", .ratio(.atLeast(1)))
            for (_, contender) in turns(contenders) {
                rest()
                let meter = ProcessorMeter(contender.deployment.servers)
                table.add(figure, try rate(command, at: contender), of: contender.name, kernel: meter.kernelShare)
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
                _ = try QuorumRound(contender.deployment, node: node, count: 64, inFlight: 64)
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
        let uses = try publish(in: run, seconds: scale).map(\.use)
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
        let figure = PeerFigure(name, "ms", .absolute(.atMost(10)))
        // This goes first, because even an idle cluster would compete with it.
        try bareCrowd(seconds: 3 * scale)
        let run = try scene.crowd(connections: scaled(49_500), roomSize: 50)
        let phases = try publish(in: run, seconds: 3 * scale)
        for phase in phases { table.add(figure, phase.tally.messages.summary.p95, kernel: phase.use.kernelShare) }
        details.append(CapacityPhase.resources(of: phases))
    }

    /// Does not affect the verdict: its rounds are not paired with the cluster's, and a node can batch more.
    private mutating func bareCrowd(seconds: Double) throws {
        // One process holds both ends of each connection.
        let (connections, rate) = (min(scaled(4950), UtilizationMeter.descriptorLimit / 3), 1000 * scale)
        let crowd = BareCrowd(connections: connections, roomSize: 50, publishes: Int(ceil(rate * seconds)), rate: rate)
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
