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
    /// Publishes share a disk sync, whose cost would otherwise hide that of the filters.
    private static let batch = 100

    /// All rooms are in one partition, so that storing a message costs the same in each.
    private static func room(_ symbol: Int) -> String { "ticker\(symbol){ticker}" }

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
        let audience = Audience()
        for index in 0..<subscribers {
            let client = try BlockingClient(node)
            let filter = #"{"key":"symbol","cmp":"eq","val":"\#(index % filters)"}"#
            try client.ask(#""subscribe":{"channel":"ticker","tf":\#(filter)}"#)
            try client.ask(#""subscribe":{"channel":"\#(Filters.room(index % filters))"}"#)
            audience.clients.append(client)
            try audience.keepAlive()
        }
        let publisher = try BlockingClient(node)
        /// Returns the node's CPU time for each message, in microseconds.
        func measure(room: (Int) -> String, isWanted: Bool = true) throws -> Double {
            let before = cluster.servers[0].processorMicroseconds()
            for _ in 0..<Filters.rounds {
                for first in stride(from: 0, to: filters, by: Filters.batch) {
                    let commands = (first..<min(first + Filters.batch, filters)).map { symbol -> String in
                        let tags = #"{"symbol":"\#(isWanted ? symbol : -1)"}"#
                        return #""publish":{"channel":"\#(room(symbol))","data":\#(symbol),"tags":\#(tags)}"#
                    }
                    try publisher.send(commands)
                    for _ in commands { try publisher.reply() }
                    try audience.keepAlive()
                }
                for (index, client) in audience.clients.enumerated() where isWanted {
                    guard try client.next().member("data") == "\(index % filters)" else {
                        throw BenchError("a subscriber got a message that was not for it")
                    }
                }
            }
            return Double(cluster.servers[0].processorMicroseconds() - before) / Double(Filters.rounds * filters)
        }
        var figures = Figures()
        // The messages that nobody wants come first, so that the later checks notice any that is delivered.
        let unheard = try measure(room: { _ in Filters.room(-1) }, isWanted: false)
        figures.add("CPU per message in a room without subscribers", unheard, "µs")
        figures.add(
            "CPU per message that passes no filter",
            try measure(room: { _ in "ticker" }, isWanted: false),
            "µs"
        )
        figures.add("CPU per message that passes one filter", try measure(room: { _ in "ticker" }), "µs")
        figures.add("CPU per message, with a room for each filter", try measure(room: Filters.room), "µs")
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

/// Clients that must answer pings while the benchmark is busy with others, or the node disconnects them.
private final class Audience {
    var clients: [BlockingClient] = []
    private var nextTurn = Clock.now()

    func keepAlive() throws {
        guard Clock.now() >= nextTurn else { return }
        for client in clients { try client.answerPings() }
        nextTurn = Clock.now() + 1_000_000_000
    }
}
