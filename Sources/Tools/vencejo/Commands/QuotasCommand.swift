import Admin
import AdminClient
import ArgumentParser
import CommandKit

/// `vencejo quotas`.
struct QuotasCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "quotas",
        abstract: "Show how much of the cluster-wide quotas is in use.",
        discussion: """
            Lists the roles and namespaces with a quota, and the users with the most connections. Exit code 1 if the \
            clients of a node are not counted. A user's limit is followed by the roles that override it.
            """
    )

    @Option(help: "Show this user instead of those with the most connections.")
    var user: String?

    @Flag(name: .long, help: "Print the node's answer, as JSON.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws { if user == "" { throw ValidationError("--user is empty") } }

    func run() async throws {
        let query = user.map { "?user=" + AdminClient.escaped($0) } ?? ""
        let report = try QuotaReport(json: await AnyNode.send("GET", "/quotas" + query, configurationOptions))
        for line in json ? [report.json()] : QuotasCommand.table(report) { Output.line(line) }
        guard !report.uncounted.isEmpty else { return }
        Output.error(
            "vencejo: the clients of \(report.uncounted.joined(separator: ", ")) are not counted: all nodes must be "
                + "reachable, and have the quotas in their files"
        )
        throw ExitCode.failure
    }

    private static func table(_ report: QuotaReport) -> [String] {
        guard !report.quotas.isEmpty else { return ["no cluster-wide quota is in use"] }
        // Quoting shows the empty prefix, and escapes control characters in the names of users.
        let rows = report.quotas.map {
            [$0.kind, $0.name.debugDescription, "\($0.used)", limit(of: $0)]
        }
        return TextTable.format([["QUOTA", "NAME", "USED", "LIMIT"]] + rows, right: [2, 3])
    }

    /// For example `20`, or `20 (staff: 100)` if a role overrides the limit per user.
    private static func limit(of row: QuotaReport.Row) -> String {
        guard let roleLimits = row.roleLimits else { return row.limit?.description ?? "-" }
        let general = row.limit?.description ?? "unlimited"
        let overrides = roleLimits.map { "\($0.key): \($0.value)" }.sorted().joined(separator: ", ")
        return overrides.isEmpty ? general : "\(general) (\(overrides))"
    }
}
