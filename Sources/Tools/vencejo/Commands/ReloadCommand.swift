import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Primitives

/// `vencejo reload`: asks every node to reread its configuration file, and prints what each has applied.
struct ReloadCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "reload",
        abstract: "Make every node reread its configuration file.",
        discussion: """
            Each node reads its own file, so install the new one everywhere first. Clients stay connected, unless the \
            change affects what they may do. A file with an error changes nothing. Exit code 1 unless all nodes took \
            their files.
            """
    )
    /// The most items that are printed of each list in a node's report.
    private static let shownMax = 20

    @Flag(help: "Change nothing, and also show how many clients would lose a room, and which data would be lost.")
    var dryRun = false

    @Flag(name: .long, help: "Print the nodes' answers, as JSON.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        guard let configuration = try? configurationOptions.load() else {
            Output.error("vencejo: no node was reloaded")
            throw ExitCode.failure
        }
        let cluster = try await EveryNode(configuration).cluster
        var reports = await cluster.each { await ask($0.id, in: cluster) }
        if configuration.cluster.mode == .standalone {
            // A standalone node's file may already list the nodes of a planned cluster. Those nodes do not run yet, so
            // their missing answers are not failures.
            reports.removeAll { report in !cluster.endpoints.contains { $0.name == report.node } }
        }
        if json {
            Output.line(AdminJSON.encode(["nodes": reports]))
        } else {
            for line in reports.flatMap(lines) { Output.line(line) }
        }
        guard reports.allSatisfy(\.isAccepted) else { throw ExitCode.failure }
    }

    private func ask(_ node: String, in cluster: ClusterAdmin) async -> ReloadReport {
        do {
            let target = dryRun ? "/reload?dry_run=true" : "/reload"
            let response = try await cluster.send(target, method: "POST", to: node, timeout: .seconds(30))
            if response.status == 200 { return try ReloadReport(json: response.body) }
            let reason = AdminRefusal(json: response.body)?.error ?? "status \(response.status)"
            return ReloadReport(
                node: node,
                error: response.status == 404 ? "its version is too old: restart it" : reason
            )
        } catch {
            return ReloadReport(node: node, error: "no answer: \(AdminClient.explain(error))")
        }
    }

    private func lines(of report: ReloadReport) -> [String] {
        if let error = report.error {
            return ["\(report.node): not reloaded"] + error.split(separator: "\n").map { "  \($0)" }
        }
        func list(_ items: [String], separator: String = ", ") -> String {
            let more = items.count - Self.shownMax
            return items.prefix(Self.shownMax).joined(separator: separator) + (more > 0 ? " and \(more) more" : "")
        }
        let applied = report.applied.isEmpty ? "no change" : list(report.applied)
        var lines = ["\(report.node): \(dryRun ? "would apply" : "applied") \(applied)"]
        func add(_ label: String, _ text: String) { if !text.isEmpty { lines.append("  \(label): \(text)") } }
        add(
            dryRun ? "needs a majority of the nodes" : "waits for a majority of the nodes",
            list(report.waitingForMajority)
        )
        add("waits for a restart", list(report.waitingForRestart))
        // The *application's settings* are namespaces, webhooks and the others that a node reloads all together or not
        // at all (`RunningConfiguration`). `obstacle` says why the node could not reload them.
        add("the application's settings need a restart", report.obstacle ?? "")
        add("clients that would lose a room", report.clientsLosingRooms.map { String($0) } ?? "")
        for loss in report.losses ?? [] { add("would lose data", loss) }
        add("warning", list(report.warnings, separator: "\n  warning: "))
        return lines
    }
}
