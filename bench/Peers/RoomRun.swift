/// The workload `rooms` of `bench peers`: stored rooms on three nodes, beside JetStream with and without syncs.
struct RoomRun {
    private static let servers: [String] = [PeerTable.own, JetStream.name(syncs: false), JetStream.name(syncs: true)]
    private static let bareSync: String = "a bare write and fdatasync"
    private static let bareQuorum: String = "a bare quorum write"

    private let scale: Double
    private let seconds: Double
    private var table: RoomTable = RoomTable(peers: [servers[1]: .atLeast(2), servers[2]: .atLeast(4)])
    /// The rounds of a lone publish, in milliseconds, by server or bare loop.
    private var lone: [String: [(p50: Double, p999: Double)]] = [:]
    /// Vencejo's rounds, by the name of their load.
    private var own: [String: [QuorumRound.Result]] = [:]

    /// Each cluster runs alone and on a new directory, or the unsynced one's writes would delay the others' syncs.
    init(_ scene: PeerScene, rounds: Int, scale: Double, seconds: Double) throws {
        (self.scale, self.seconds) = (scale, max(seconds, scale))
        for round in 0..<rounds {
            for index in Self.servers.turns(in: round) {
                let scene: PeerScene = try scene.anew()
                defer { withExtendedLifetime(scene) {} }
                if index == 0 {
                    try measureVencejo(in: scene, node: round)
                } else {
                    for peer in try scene.jetStream(syncs: index == 2) { try compare(peer, node: round) }
                }
            }
        }
    }

    private mutating func measureVencejo(in scene: PeerScene, node: Int) throws {
        let cluster: Contender = try scene.vencejo(nodes: 3, speaksRedis: true)
        // A new cluster is ready before it has spread its leaderships.
        Clock.sleep(milliseconds: UInt32(5000 * scale))
        for load in RoomLoad.paced { _ = try measure(load, at: cluster, node: node) }
        try compare(cluster, node: node)
        let sync: Timings = try BareFile.timeSyncs(seconds: scale / 2, directory: scene.directory)
        lone[Self.bareSync, default: []].append((sync.microseconds(0.5) / 1000, sync.microseconds(0.999) / 1000))
        let quorum: LatencySummary = try BareQuorum.measure(count: Int(3000 * scale), directory: scene.directory)
        lone[Self.bareQuorum, default: []].append((quorum.p50, quorum.p999))
    }

    private mutating func compare(_ contender: Contender, node: Int) throws {
        for load in RoomLoad.compared {
            let (result, server) = (try measure(load, at: contender, node: node), contender.name)
            if load.rate == nil {
                table.add("\(load.name), publishes/s", result.rate, of: server, prefersMore: true)
            } else {
                table.add("\(load.name), us of CPU per publish", result.cpuMicroseconds, of: server, prefersMore: false)
                table.add("\(load.name), p50 in ms", result.latency.p50, of: server, prefersMore: false)
            }
            if load == .lone { lone[server, default: []].append((result.latency.p50, result.latency.p999)) }
        }
    }

    private mutating func measure(_ load: RoomLoad, at contender: Contender, node: Int) throws -> QuorumRound.Result {
        var load: RoomLoad = load
        load.rooms = max(1, Int(Double(load.rooms) * scale))
        Processors.awaitRest(seconds: scale / 2)
        let round: QuorumRound = try QuorumRound(contender, load, node: node)
        // The warm-up creates the rooms.
        try round.run(count: load.rooms, seconds: scale / 4)
        let result: QuorumRound.Result = try round.run(seconds: seconds)
        if contender.name == PeerTable.own { own[load.name, default: []].append(result) }
        return result
    }

    func report() -> (details: [BenchmarkReport.Detail], breaches: [String]) {
        let (summary, breaches) = table.judge()
        let latencies: [[String]] = (Self.servers + [Self.bareSync, Self.bareQuorum]).compactMap { name in
            lone[name].map { [name] + medianAndRange($0.map(\.p50)) + medianAndRange($0.map(\.p999)) }
        }
        let costs: [[String]] = (RoomLoad.paced + [.pipelined]).map { load in
            let results: [QuorumRound.Result] = own[load.name] ?? []
            let (cpu, disk) = (results.map { $0.cpuMicroseconds / 3 }, results.map { $0.diskBytes / 3 })
            return [load.name] + [results.map(\.rate), cpu, disk].flatMap(medianAndRange)
        }
        let latencyColumns: [String] = ["of", "p50 ms", "p50 range", "p99.9 ms", "p99.9 range"]
        let costColumns: [String] = ["load", "1/s", "rate range", "CPU us", "CPU range", "disk bytes", "disk range"]
        let details: [BenchmarkReport.Detail] = [
            table.figures, summary,
            .init(title: "A lone publish", columns: latencyColumns, rows: latencies),
            .init(title: "Cost of a publish on each replica", columns: costColumns, rows: costs),
        ]
        return (details, breaches)
    }
}
