import ArgumentParser
import FoundationEssentials

/// Counts the same commands in a node and in redis-server.
struct RedisCounts: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "counts",
        abstract: "Counts the instructions of each family of commands beside redis-server, under valgrind.",
        discussion: """
            The commands come in pipelines, and Redis has appendonly. bench/Counts/Libraries has programs for --client \
            that use BullMQ, Sidekiq and a rate limiter.
            """
    )

    @Option(help: "Rows separated by commas; by default all, or none with --client.")
    var families: String?
    @Option(help: "A command that gets the server's port as its last word, and prints how many operations it did.")
    var client: [String] = []
    @Option(help: "Keep the profiles in this folder, for callgrind_annotate or KCachegrind.")
    var profiles: String?
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    /// Gets a server's port, and returns what does the counted work, which returns the number of its operations.
    private typealias Row = (name: String, prepare: (UInt16) throws -> () throws -> Int)
    private static let pipeline: Int = 50

    func validate() throws { _ = try rows() }

    private func rows() throws -> [Row] {
        let named: [CommandFamily]? = try families.map { names in
            try parseNames(names, of: "family") { name in CommandFamily.all.first { $0.name == name } }
        }
        return (named ?? (client.isEmpty ? CommandFamily.all : [])).map(Self.row) + client.map(Self.row)
    }

    private static func row(of family: CommandFamily) -> Row {
        (
            family.name,
            { port in
                let link = try RedisPipe(port: port)
                let round = { (number: Int) in
                    try link.pipeline((number * pipeline..<(number + 1) * pipeline).flatMap(family.commands))
                }
                try link.pipeline([["FLUSHALL", "SYNC"]] + family.preparation)
                try round(0)
                return {
                    for number in 1...4 { try round(number) }
                    return 4 * pipeline
                }
            }
        )
    }

    private static func row(ofClient command: String) -> Row {
        let words: [String] = command.split(separator: " ").map(String.init)
        func run(at port: UInt16) throws -> Int {
            let printed: String = try SystemTool.run(words + ["\(port)"]).trimmed
            guard let count = Int(printed), count > 0 else {
                throw BenchError("\(command) must print only a number, but printed: \(printed)")
            }
            return count
        }
        return (
            String(command.split(separator: "/").last ?? ""),
            { port in
                _ = try run(at: port)
                return { try run(at: port) }
            }
        )
    }

    func run() throws {
        guard let binary = findExecutable(servers.redisServer) else { throw BenchError("no redis-server found") }
        if let profiles { try FileManager.default.createDirectory(atPath: profiles, withIntermediateDirectories: true) }
        let (rows, workspace): ([Row], Workspace) = (try rows(), try servers.makeWorkspace())
        var progress = Progress()
        progress.announce("starting the servers", 0)
        let scene = try CountScene(.plain, nodes: 1, threads: 1, binary: servers.findVencejo(), workspace: workspace)
        defer { scene.stop() }
        let callgrind = try Callgrind(in: workspace)
        let redis = try RedisServer(
            binary: binary,
            workspace: workspace,
            isAppendOnly: true,
            launcher: callgrind.launcher
        )
        try RedisPipe(port: redis.port).pipeline([["CONFIG", "SET", "slowlog-log-slower-than", "-1"]])
        try callgrind.begin([redis.server])

        var table: [[String]] = []
        for row in rows {
            progress.announce(row.name, Double(table.count) / Double(rows.count))
            let counts: [Double] = try [(scene.node.respPort, scene.servers), (redis.port, [redis.server])].map {
                let work: () throws -> Int = try row.prepare($0)
                var operations: Int = 0
                let profile = try callgrind.profile($1, keptAt: profiles.map { "\($0)/\(row.name)" }) {
                    operations = try work()
                }
                return Count(work: row.name, profile, operations: operations).instructions
            }
            table.append([row.name, "\(Int(counts[0]))", "\(Int(counts[1]))", format(counts[0] / counts[1])])
        }
        progress.finish()
        let detail = BenchmarkReport.Detail(
            title: "Instructions for each operation",
            columns: ["work", "vencejo", "redis", "ratio"],
            rows: table
        )
        let peer = Peer(name: "redis", binary: binary)
        try output.finish(
            BenchmarkReport("redis counts", versions: [peer.version], [:], details: [detail]),
            Thresholds()
        )
    }
}
