import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import JSON

/// `vencejo hot`.
struct HotCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hot",
        abstract: "Show the busiest partitions, rooms and keys, and how even the load is.",
        discussion: """
            Collects the load of the partitions that each node owns. HOT marks a partition with a sustained large \
            share of its node's load (cluster.hot_share, hot_rate, hot_after). Rates of rooms and keys are estimates.
            """
    )

    @Option(help: "How many of the busiest partitions to show.")
    var top = 10

    @Flag(name: .long, help: "Print a JSON object with each node's load, or null if it does not respond.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if top < 1 { throw ValidationError("--top or --last must be at least 1") }
    }

    func run() async throws {
        let answers = await ClusterSurvey.ask(try configurationOptions.load())
        try ClusterSurvey.reportMissing(answers, "loads")
        if json {
            let nodes = answers.map { "\(json: $0.node.id):\($0.report?.load?.json() ?? "null")" }
            return Output.line("{\(nodes.joined(separator: ","))}")
        }
        var rows: [(node: String, load: StatusReport.Load.Partition)] = []
        for answer in answers { rows += (answer.report?.load?.partitions ?? []).map { (answer.node.id, $0) } }
        rows.sort { ($1.load.operations, $1.load.bytes, $0.load.id) < ($0.load.operations, $0.load.bytes, $1.load.id) }
        var table = [["PARTITION", "OWNER", "", "OPERATIONS/S", "BYTES/S", "OF ITS NODE", "ROOMS OR KEYS"]]
        for (node, load) in rows.prefix(top) {
            table.append([
                load.isKeys ? "\(load.id) (keys)" : "\(load.id)", node, load.hot ? "HOT" : "", "\(load.operations)",
                SizeText.short(Int(clamping: load.bytes)), "\(Int((load.share * 100).rounded())) %",
                (load.rooms + load.keys).map { "\($0.name) \($0.rate)/s" }.joined(separator: ", "),
            ])
        }
        for line in TextTable.format(table, right: [3, 4, 5]) { Output.line(line) }
        if let imbalance = answers.compactMap({ $0.report?.load?.imbalance }).first {
            Output.line()
            Output.line("The most loaded node is \(Int((imbalance * 100).rounded())) % above the mean.")
        }
    }
}
