import ArgumentParser

/// Measures what an application gains from the key store as a cache in front of a database.
struct Cache: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures a hit and a miss of a cache in front of PostgreSQL, and PostgreSQL without the cache.",
        discussion: """
            One client asks for one product at a time. A hit is a GET. A miss is a GET, the prepared query, and a SET \
            with an expiry. The database is on loopback and has all rows in memory, which is its best case.
            """
    )

    @Option(help: "The directory of initdb and postgres; by default the one on the PATH, or Debian's.")
    var postgres: String?
    @Option(help: "Seconds per round.")
    var seconds = 0.2
    @Option(help: "Rounds; hits, misses and direct queries take turns within each.")
    var rounds = 5
    @OptionGroup var servers: ServerOptions
    @OptionGroup var valkey: ValkeyOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions

    private static let products = 1000
    private static let schema = """
        CREATE TABLE products AS SELECT id, 'product ' || id AS name, id % 100 + 0.99 AS price
            FROM generate_series(0, \(products - 1)) id;
        ALTER TABLE products ADD PRIMARY KEY (id);
        CREATE TABLE reviews AS SELECT n % \(products) AS product, n % 7 % 5 + 1 AS stars
            FROM generate_series(1, \(200 * products)) n;
        CREATE INDEX ON reviews (product);
        ANALYZE;
        PREPARE product(int) AS SELECT row_to_json(products) FROM products WHERE id = $1;
        PREPARE rating(int) AS SELECT json_build_object('name', name, 'reviews', count(*), 'stars', avg(stars))
            FROM products JOIN reviews ON product = id WHERE id = $1 GROUP BY name;
        """
    private static let queries = [("product", "a row by its primary key"), ("rating", "a join with 200 rows")]

    func validate() throws {
        guard rounds > 0, (0.01...10).contains(seconds) else {
            throw ValidationError("--rounds must be at least 1, --seconds 0.01 to 10")
        }
    }

    /// A way to get a product's value. `request` takes the number of the request.
    private struct Path {
        var name: String
        var store: String
        var request: (Int) throws -> Void
    }

    func run() throws {
        guard let programs = postgres ?? Postgres.findPrograms() else {
            throw BenchError("no initdb of PostgreSQL found")
        }
        let workspace = try servers.makeWorkspace()
        let database = try Postgres(programs: programs, keep: servers.keep)
        try database.query(Self.schema)
        let peers = try valkey.peers(servers)
        let stores =
            try ReplicatedStore.start(beside.programs(servers), at: [.owner, .other], threads: nil, workspace)
            + peers.map { try ReplicatedStore.start($0, isAppendOnly: true, workspace) }
        var progress = Progress()
        var rows: [[String]] = []
        for (number, (query, label)) in Self.queries.enumerated() {
            let paths = try paths(query, database, stores)
            var results = [[Timings]](repeating: [], count: paths.count)
            for round in 0..<rounds {
                progress.show(label, Double(number * rounds + round) / Double(Self.queries.count * rounds))
                for index in paths.turns(in: round) {
                    results[index].append(try Timings(seconds: seconds, paths[index].request))
                }
            }
            let middles = results.map { $0.map { $0.microseconds(0.5) } }
            for (index, path) in paths.enumerated() {
                let figures = [
                    median(middles[index]), median(results[index].map { $0.microseconds(0.99) }),
                    medianRatio(middles[index], middles[0]),
                ]
                rows.append([label, path.name, path.store] + figures.map { format($0 ?? 0) })
            }
        }
        progress.finish()
        let columns = ["query", "path", "server", "p50", "p99", "p50 / direct"]
        let report = BenchmarkReport(
            "redis cache",
            versions: peers.map(\.version),
            ["rounds": rounds, "seconds": seconds],
            details: [.init(title: "Latency at the application in microseconds", columns: columns, rows: rows)]
        )
        try withExtendedLifetime((workspace, stores)) { try output.finish(report, Thresholds()) }
    }

    /// Returns the direct path, and then a hit and a miss at each store, whose cache it fills.
    private func paths(_ query: String, _ database: Postgres, _ stores: [ReplicatedStore]) throws -> [Path] {
        func ask(_ number: Int) throws -> String {
            guard let value = try database.query("EXECUTE \(query)(\(number % Self.products))") else {
                throw BenchError("the database has no product \(number % Self.products)")
            }
            return value
        }
        let values = try (0..<Self.products).map(ask)
        let reads = values.indices.map { RedisBatch(["GET", "\(query):\($0)"], replyLines: 2) }
        var misses = 0
        return try [Path(name: "direct", store: "postgres") { _ = try ask($0) }]
            + stores.flatMap { store in
                let pipe = try RedisPipe(port: store.locate().port)
                try pipe.exchange(RedisBatch.batches(count: values.count) { ["SET", "\(query):\($0)", values[$0]] })
                let hit = Path(name: "hit", store: store.label) { try pipe.exchange(reads[$0 % reads.count]) }
                let miss = Path(name: "miss", store: store.label) { number in
                    misses += 1
                    let key = "\(query):new:\(misses)"
                    try pipe.exchange(RedisBatch(["GET", key]))
                    try pipe.exchange(RedisBatch(["SET", key, try ask(number), "EX", "3600"]))
                }
                return [hit, miss]
            }
    }
}
