import ArgumentParser

/// Compares the memory that keys take at a single node and at its peers.
struct Memory: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures the memory of each value type at one node, at redis-server and at Valkey.",
        discussion: """
            Memory is the growth of RssAnon, or of used_memory, over the empty server. VmRSS would flatter a node, \
            which drops pages of its program soon after its start. Each data set gets servers of its own, and all of \
            them run at once, which takes about 3 GiB at full scale. The peers have no persistence. At a small \
            scale, what a server needs for its first commands outweighs the keys.
            """
    )

    @Option(help: "Data sets separated by commas.")
    var sets = Choice<DataSet>()
    @Option(help: "The share of the full sizes: 3 million strings, 2,000 streams, and 200,000 keys of other types.")
    var scale = 1.0
    @Option(help: "Seconds between a server's last command and the reading.")
    var wait = 12.0
    @Flag(help: "Do not measure what is left after all keys are deleted.")
    var noDelete = false
    @Option(help: "Rounds, each with new servers; medians are reported.")
    var rounds = 1
    @OptionGroup var servers: ServerOptions
    @OptionGroup var valkey: ValkeyOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard (0.0001...10).contains(scale), (0...600).contains(wait), rounds > 0 else {
            throw ValidationError("--scale must be 0.0001 to 10, --wait 0 to 600, --rounds at least 1")
        }
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        defer { withExtendedLifetime(workspace) {} }
        let (peers, programs) = (try valkey.peers(servers), try beside.programs(servers))
        var table = MemoryTable(servers: programs.map { $0.label("vencejo") } + peers.map(\.name))
        var progress = Progress()
        for round in 0..<rounds {
            let groups = try sets.cases.enumerated().map { number, set in
                let name = "\(set.rawValue)-\(number)-\(round)"
                return try programs.map { try MemoryProbe($0, directory: name, workspace) }
                    + peers.map { try MemoryProbe($0, directory: name, workspace) }
            }
            // A node is still setting up its partitions when it becomes ready.
            Clock.sleep(milliseconds: UInt32(min(wait, 2) * 1000))
            let empty = try groups.map { try $0.map { try $0.read(after: 0).wait() } }
            let full = try readings(groups, round: round, deleting: false, &progress)
            let left = noDelete ? nil : try readings(groups, round: round, deleting: true, &progress)
            for (number, set) in sets.cases.enumerated() {
                for server in groups[number].indices {
                    let base = empty[number][server]
                    table.add(
                        set,
                        server: server,
                        full: full[number][server] - base,
                        left: left.map { $0[number][server] - base }
                    )
                }
            }
        }
        progress.finish()
        let (detail, breaches) = table.judge(scale: scale)
        let report = BenchmarkReport(
            "redis memory",
            versions: peers.map(\.version),
            ["scale": scale, "wait": wait, "rounds": rounds],
            details: [detail],
            breaches: breaches
        )
        try output.finish(report, Thresholds())
    }

    /// Fills or empties the servers of each data set one after the other. Each is read when its own wait is over.
    private func readings(
        _ groups: [[MemoryProbe]],
        round: Int,
        deleting: Bool,
        _ progress: inout Progress
    ) throws -> [[MemoryReading]] {
        var tasks: [[BackgroundTask<MemoryReading>]] = []
        for (set, probes) in zip(sets.cases, groups) {
            progress.show(
                "\(deleting ? "deleting" : "writing") \(set.label)",
                Double(tasks.count) / Double(groups.count)
            )
            let keys = set.keyCount(scale: scale)
            let batches = deleting ? set.deletes(keys: keys) : set.writes(keys: keys)
            let started = try probes.turns(in: round).map { index in
                try probes[index].send(batches, leaving: deleting ? 0 : keys)
                return (index: index, task: probes[index].read(after: wait))
            }
            tasks.append(started.sorted { $0.index < $1.index }.map(\.task))
        }
        progress.show("waiting \(format(wait)) s", 1)
        return try withExtendedLifetime(groups) { try tasks.map { try $0.map { try $0.wait() } } }
    }
}

/// The memory of a server in bytes, according to the kernel and to the server itself.
struct MemoryReading: Equatable {
    var resident: Double
    var used: Double

    static func - (lhs: Self, rhs: Self) -> Self {
        Self(resident: lhs.resident - rhs.resident, used: lhs.used - rhs.used)
    }
}

/// A server whose memory is measured.
private struct MemoryProbe {
    private let process: ServerProcess
    private let port: UInt16

    init(_ program: Program, directory: String, _ workspace: Workspace) throws {
        let cluster = try VencejoCluster(
            name: program.directory(directory),
            nodeCount: 1,
            binary: program.binary,
            workspace: workspace,
            hasRedisClients: true
        )
        process = cluster.servers[0]
        port = cluster.file.nodes[0].respPort
    }

    init(_ peer: Peer, directory: String, _ workspace: Workspace) throws {
        let redis = try RedisServer(binary: peer.binary, workspace: workspace, name: "\(directory)-\(peer.name)")
        process = redis.server
        port = redis.port
    }

    /// Throws unless the server has `keys` keys afterwards.
    func send(_ batches: [RedisBatch], leaving keys: Int) throws {
        try RedisPipe(port: port).exchange(batches)
        let size = try RedisPipe(port: port).call(["DBSIZE"])
        guard size == ["\(keys)"] else { throw BenchError("\(process.name) has \(size) keys instead of \(keys)") }
    }

    func read(after seconds: Double) -> BackgroundTask<MemoryReading> {
        BackgroundTask { [pid = process.pid, port] in
            Clock.sleep(milliseconds: UInt32(seconds * 1000))
            let resident = ServerProcess.ownBytes(of: pid)
            let info = try RedisPipe(port: port).call(["INFO", "memory"])
            let field = "used_memory:"
            guard let used = info.first(where: { $0.hasPrefix(field) }).flatMap({ Double($0.dropFirst(field.count)) })
            else { throw BenchError("INFO has no used_memory") }
            return MemoryReading(resident: Double(resident), used: used)
        }
    }
}

/// The growth of each server with each data set. The first server is the one that has goals.
struct MemoryTable {
    private let servers: [String]
    private var rounds: [DataSet: [[(full: MemoryReading, left: MemoryReading?)]]] = [:]

    init(servers: [String]) { self.servers = servers }

    mutating func add(_ set: DataSet, server: Int, full: MemoryReading, left: MemoryReading?) {
        rounds[set, default: servers.map { _ in [] }][server].append((full, left))
    }

    func judge(scale: Double) -> (detail: BenchmarkReport.Detail, breaches: [String]) {
        func mebibytes(_ values: [Double]) -> String { median(values).map { format($0 / 1_048_576) } ?? "" }
        var verdicts = Verdicts()
        var rows: [[String]] = []
        for set in DataSet.allCases {
            guard let readings = rounds[set] else { continue }
            let keys = set.keyCount(scale: scale)
            let resident = readings.map { $0.map(\.full.resident) }
            let toRedis = servers.firstIndex(of: "redis").flatMap { medianRatio(resident[0], resident[$0]) }
            for (index, name) in servers.enumerated() {
                let perKey = (median(resident[index]) ?? 0) / Double(keys)
                var row = [set.label, "\(keys)", name, mebibytes(resident[index]), format(perKey)]
                row.append(index == 0 ? "" : medianRatio(resident[0], resident[index]).map(format) ?? "")
                let goal = index == 0 ? set.goal : nil
                row +=
                    set == .strings
                    ? verdicts.cells(perKey, goal, unit: "B/key") : verdicts.cells(toRedis, goal, unit: "x redis")
                row.append(mebibytes(readings[index].map(\.full.used)))
                let left = readings[index].compactMap(\.left)
                row += [mebibytes(left.map(\.resident)), mebibytes(left.map(\.used))]
                rows.append(row + [formatRange(resident[index].map { $0 / 1_048_576 })])
            }
        }
        let columns = [
            "data set", "keys", "server", "RSS MiB", "B/key", "vencejo / it", "goal", "verdict", "used_memory MiB",
            "deleted: RSS MiB", "deleted: used MiB", "RSS range",
        ]
        return (.init(title: "Growth over the empty server", columns: columns, rows: rows), verdicts.breaches)
    }
}
