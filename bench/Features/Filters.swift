import ArgumentParser

/// Measures a room whose subscribers have different filters, beside the same deliveries from a room for each filter.
/// Also measures the size of deltas.
struct Filters: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Publishes to subscribers with different filters, on one node."
    )

    @Option(help: "Subscribers of the room.")
    var subscribers = 10_000
    @Option(help: "Different filters. Each message passes one of them.")
    var filters = 100
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    private static let rounds = 20

    func validate() throws {
        guard (1...18_000).contains(subscribers), (1...subscribers).contains(filters) else {
            throw ValidationError("--subscribers must be 1 to 18000, and --filters at most as many")
        }
    }

    func run() throws {
        let special = [("document", "delta = true\npublish_rate = 0")]
        let cluster = try VencejoCluster("filters", nodes: 1, special, servers, try servers.makeWorkspace())
        defer { cluster.stop() }
        let node = cluster.file.nodes[0]
        let publisher = try BlockingClient(node)
        let clients = try (0..<subscribers).map { _ in try BlockingClient(node) }
        for (index, client) in clients.enumerated() {
            let filter = #"{"key":"symbol","cmp":"eq","val":"\#(index % filters)"}"#
            try client.ask(#""subscribe":{"channel":"ticker","tf":\#(filter)}"#)
            try client.ask(#""subscribe":{"channel":"ticker\#(index % filters)"}"#)
        }
        /// Returns the node's CPU time for each message, in microseconds.
        func measure(room: (Int) -> String, isWanted: Bool = true) throws -> Double {
            let before = cluster.servers[0].processorMicroseconds()
            for _ in 0..<Filters.rounds {
                for symbol in 0..<filters {
                    let tags = #"{"symbol":"\#(isWanted ? symbol : -1)"}"#
                    try publisher.ask(#""publish":{"channel":"\#(room(symbol))","data":\#(symbol),"tags":\#(tags)}"#)
                }
                for (index, client) in clients.enumerated() where isWanted {
                    guard try client.next().member("data") == "\(index % filters)" else {
                        throw BenchError("a subscriber got a message that was not for it")
                    }
                }
            }
            return Double(cluster.servers[0].processorMicroseconds() - before) / Double(Filters.rounds * filters)
        }
        var figures = Figures()
        figures.add("CPU per message, with a room for each filter", try measure(room: { "ticker\($0)" }), "µs")
        figures.add("CPU per message that passes one filter", try measure(room: { _ in "ticker" }), "µs")
        figures.add("CPU per message that passes none", try measure(room: { _ in "ticker" }, isWanted: false), "µs")
        let whole = try documentBytes(at: node, options: "")
        figures.add("a document of 4 KB with five changes, whole", whole, "bytes")
        figures.add("the same as a delta", try documentBytes(at: node, options: #","delta":"fossil""#), "bytes")
        try output.finish(figures.report("filters", ["subscribers": subscribers, "filters": filters]), Thresholds())
    }

    /// Returns the average size of a push, including the first one.
    private func documentBytes(at node: ClusterFile.Node, options: String) throws -> Double {
        let (publisher, reader) = (try BlockingClient(node), try BlockingClient(node))
        try reader.ask(#""subscribe":{"channel":"document"\#(options)}"#)
        var prices = [Int](repeating: 100, count: 80)
        var bytes = 0
        for change in 1...1000 {
            prices[change * 37 % prices.count] = change
            guard change % 5 == 0 else { continue }
            let rows = prices.indices.map { #"{"symbol":"S\#($0)","currency":"EUR","last_price":\#(prices[$0])}"# }
            let document = rows.joined(separator: ",")
            try publisher.ask(#""publish":{"channel":"document","data":[\#(document)]}"#)
            bytes += try reader.next().count
        }
        return Double(bytes) / 200
    }
}
