import ArgumentParser

/// Measures many members in a room with presence.
struct Presence: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Joins many clients to one room with presence, on three nodes."
    )

    @Option(help: "Members of the room.")
    var members = 10_000
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    /// For the memory, members join several rooms, because a process grows in steps.
    private static let moreRooms = 10

    func validate() throws {
        guard (3...18_000).contains(members) else { throw ValidationError("--members must be 3 to 18000") }
    }

    func run() throws {
        let special = [("hall", "presence = true\njoin_leave = true")]
        let cluster = try VencejoCluster("presence", nodes: 3, special, servers, try servers.makeWorkspace())
        defer { cluster.stop() }
        let (nodes, owner) = (cluster.file.nodes, try cluster.owner(of: "hall"))
        let asker = try BlockingClient(nodes[(owner + 1) % 3])
        func join(_ room: String, _ clients: [BlockingClient]) throws {
            for client in clients { try client.send([#""subscribe":{"channel":"\#(room)"}"#]) }
            for client in clients { try client.reply() }
            let end = Clock.now() + 10_000_000_000
            while try asker.ask(#""presence_stats":{"channel":"\#(room)"}"#).member("num_clients") != "\(clients.count)"
            {
                guard Clock.now() < end else { throw BenchError("not all members of \(room) are counted") }
            }
        }
        var figures = Figures()
        var clients: [BlockingClient] = []
        let connecting = try Clock.milliseconds {
            clients = try (0..<members).map { try BlockingClient(nodes[$0 % 3], user: "u\(10_000 + $0)") }
        }
        figures.add("all connect, one after the other", connecting, "ms")
        figures.add(
            "all join at once, until they are counted",
            try Clock.milliseconds { try join("hall", clients) },
            "ms"
        )
        for (name, command) in [
            ("a count", #""presence_stats":{"channel":"hall"}"#),
            ("a page of 100", #""presence":{"channel":"hall","limit":100}"#),
        ] {
            let times = try (0..<200).map { _ in try Clock.milliseconds { try asker.ask(command) } }
            figures.add("\(name), p50", percentile(50, of: times) ?? 0, "ms")
            figures.add("\(name), p99", percentile(99, of: times) ?? 0, "ms")
        }
        let others = clients.enumerated().filter { $0.offset % 3 != owner }.map(\.element)
        let before = cluster.servers[owner].ownBytes()
        for number in 0..<Presence.moreRooms { try join("hall\(number){hall}", others) }
        let growth = Double(cluster.servers[owner].ownBytes()) - Double(before)
        let each = growth / Double(others.count * Presence.moreRooms)
        figures.add("memory at the owner per member, with 42 bytes of id and user", each, "bytes")
        try output.finish(figures.report("presence", ["members": members]), Thresholds())
    }
}
