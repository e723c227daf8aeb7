import ArgumentParser

/// Measures a large keyed room against an ordinary room and a hash in redis-server.
struct Table: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Fills a keyed room, changes it, and subscribes to it.")

    @Option(help: "Keys of the room.")
    var keys = 100_000
    @Option(help: "Rounds of changes, each in the keyed room and in an ordinary one.")
    var rounds = 61
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    private static let special = [("keyed", "keyed = true"), ("plain", "")]
    private static let keyed = "keyed{t}"
    private static let plain = "plain{t}"

    func validate() throws {
        try requireOption("keys", keys, in: 1000...1_000_000)
        try requireOption("rounds", rounds, above: 0)
    }

    /// Keys come in random order, as those of users or devices do.
    private func row(_ number: Int) -> (key: String, value: String) {
        let id = 1_000_000 + number * 7919 % keys
        return ("device:\(id)", #"{"lat":38.\#(id),"lon":-9.\#(id),"battery":\#(10 + number % 90)}"#)
    }

    /// Publishes with `window` messages in flight per client. In the ordinary room, the key is part of the data.
    private func fill(_ room: String, count: Int, _ clients: [BlockingClient], window: Int = 64) throws {
        for start in stride(from: 0, to: count, by: window * clients.count) {
            let parts = clients.indices.map { min(count, start + window * $0)..<min(count, start + window * ($0 + 1)) }
            for (client, part) in zip(clients, parts) where !part.isEmpty {
                try client.send(
                    part.map(row).map { key, value in
                        let fields =
                            room == Table.keyed
                            ? #""type":1,"key":"\#(key)","data":\#(value)"# : #""data":["\#(key)",\#(value)]"#
                        return #""publish":{"channel":"\#(room)",\#(fields)}"#
                    }
                )
            }
            for (client, part) in zip(clients, parts) { for _ in part { try client.reply() } }
        }
    }

    /// Subscribes as centrifuge-js does.
    private func subscribe(_ client: BlockingClient) throws {
        func step(_ fields: String) throws -> ArraySlice<UInt8> {
            try client.ask(#""subscribe":{"channel":"\#(Table.keyed)","type":1,\#(fields)}"#).prefix(300)
        }
        let first = try step(#""phase":2"#)
        var page = first
        while let cursor = page.member("cursor") { page = try step(#""phase":2,"cursor":"\#(cursor)""#) }
        _ = try step(#""phase":1,"offset":\#(first.member("offset") ?? ""),"epoch":"\#(first.member("epoch") ?? "")""#)
    }

    /// How much a single node grows when the room gets a message for each key.
    private func growth(_ room: String, _ workspace: Workspace) throws -> Double {
        let cluster = try VencejoCluster(String(room.prefix(5)), nodes: 1, Table.special, servers, workspace)
        defer { cluster.stop() }
        let before = cluster.servers[0].ownBytes()
        try fill(room, count: keys, try (0..<4).map { _ in try BlockingClient(cluster.file.nodes[0]) })
        Clock.sleep(milliseconds: 3000)
        return (Double(cluster.servers[0].ownBytes()) - Double(before)) / Double(keys)
    }

    private func growth(ofRedis binary: String, _ workspace: Workspace) throws -> Double {
        let redis = try RedisServer(binary: binary, workspace: workspace)
        let client = try RedisPipe(port: redis.port, timeoutMilliseconds: 5000)
        let before = redis.server.ownBytes()
        for start in stride(from: 0, to: keys, by: 100) {
            let fields: [String] = (start..<min(keys, start + 100)).map(row).flatMap { [$0.key, $0.value] }
            guard (try? client.exchange(RedisBatch(["HSET", "t"] + fields))) != nil else {
                throw BenchError("redis-server rejected the hash")
            }
        }
        Clock.sleep(milliseconds: 1000)
        return (Double(redis.server.ownBytes()) - Double(before)) / Double(keys)
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        var figures = Figures()
        let (keyed, plain) = (try growth(Table.keyed, workspace), try growth(Table.plain, workspace))
        figures.add("growth of a node per key", keyed, "bytes")
        figures.add("… with the same messages in an ordinary room", plain, "bytes")
        if servers.redisIsMissing == nil, let binary = findExecutable(servers.redisServer) {
            let hash = try growth(ofRedis: binary, workspace)
            figures.add("growth of redis-server per field of a hash", hash, "bytes")
            figures.add("the table alone, divided by the hash", (keyed - plain) / hash)
        }
        let cluster = try VencejoCluster("table", nodes: 3, Table.special, servers, workspace)
        defer { cluster.stop() }
        let node = cluster.file.nodes[(try cluster.owner(of: Table.keyed) + 1) % 3]
        let clients = try (0..<4).map { _ in try BlockingClient(node) }
        try fill(Table.keyed, count: keys, clients)
        let times = try (0..<5).map { _ in try Clock.milliseconds { try subscribe(try BlockingClient(node)) } }
        figures.add("a subscriber at another node has the table after", median(times) ?? 0, "ms")
        let rooms = [Table.keyed, Table.plain]
        for (window, count) in [(1, 400), (64, 5120)] {
            var rates: [[Double]] = [[], []]
            for round in 0..<rounds {
                for turn in rooms.turns(in: round) {
                    let time = try Clock.milliseconds { try fill(rooms[turn], count: count, clients, window: window) }
                    rates[turn].append(Double(count) * 1000 / time)
                }
            }
            figures.add("changes, \(window * clients.count) in flight", median(rates[0]) ?? 0, "per second")
            figures.add("… divided by the publishes of an ordinary room", median(zip(rates[0], rates[1]).map(/)) ?? 0)
        }
        try output.finish(figures.report("table", ["keys": keys, "rounds": rounds]), Thresholds())
    }
}
