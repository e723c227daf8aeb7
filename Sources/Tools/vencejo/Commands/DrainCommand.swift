import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Primitives

/// `vencejo drain`.
struct DrainCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "drain",
        abstract: "Move a node's leaderships and clients to other nodes.",
        discussion: """
            Shows progress until the node is empty. It then keeps running, drained, until `vencejo undrain`. Exits \
            with 0 if all clients left in time, and with 1 if some were cut off at the end of the budget, or the node \
            kept leaderships that another node could take, or stopped responding. Warns if stopping the node would \
            leave partitions without a quorum.
            """
    )

    @Argument(help: "The node's name.")
    var node: String

    @Option(name: .long, help: "Time until remaining clients are cut off, e.g. 30s or 2m. Default: drain.budget.")
    var budget: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        var path = "/drain"
        if let budget {
            guard let interval = SettingText.duration(budget) else {
                throw ValidationError("--budget must be a duration such as 30s, 500ms or 2m")
            }
            path += "?budget=\(SettingText.duration(interval))"
        }
        let cluster = await ClusterAdmin.open(try configurationOptions.load(), until: node)
        try cluster.check(node)
        try await cluster.command(path, to: node)
        var shown = ""
        while true {
            let status: StatusReport
            do {
                status = try await cluster.status(of: node)
            } catch {
                Output.error("vencejo: \(node) stopped responding: \(AdminClient.explain(error))")
                throw ExitCode.failure
            }
            guard let drain = status.drain else {
                Output.error("vencejo: \(node) was undrained in the meantime")
                throw ExitCode.failure
            }
            let seconds = drain.elapsedMilliseconds / 1000
            if drain.state == "empty" {
                warnOfOutage(status)
                await warnOfDetours(in: cluster)
                return try report(drain, keptPartitions: status.partitions.count { $0.role == "leader" })
            }
            let left = "\(drain.state): \(drain.owners) leaderships, \(drain.clients) clients left"
            if left != shown { Output.line("\(node) \(left), \(seconds) s of \(drain.budgetMilliseconds / 1000) s") }
            shown = left
            try await Task.sleep(for: .milliseconds(200))
        }
    }

    /// Warns of partitions that would lack a quorum without the node.
    private func warnOfOutage(_ status: StatusReport) {
        let running = Set(status.nodes.filter { $0.state == "up" || $0.state == "leaving" }.map(\.name))
        let lost: Int = status.partitions.count { partition in
            let others: Int = partition.replicas.count { $0 != node && running.contains($0) }
            return partition.replicas.contains(node) && others * 2 <= partition.replicas.count
        }
        guard lost > 0 else { return }
        Output.error(
            "vencejo: warning: stopping \(node) makes \(lost) of the partitions unavailable, because too few of their "
                + "replicas are on other running nodes"
        )
    }

    /// Only the two ends of a detour report it, and they do not name the node that carries it.
    private func warnOfDetours(in cluster: ClusterAdmin) async {
        let reports: [StatusReport?] = await cluster.each { try? await cluster.status(of: $0.id, timeout: .seconds(1)) }
        let ends = reports.compactMap { $0 }.filter { $0.node != node && $0.health?.hasDetour == true }.map(\.node)
        guard ends.count >= 2 else { return }
        Output.error(
            "vencejo: warning: stopping \(node) may cut a link: \(ends.joined(separator: ", ")) route through a "
                + "third node. Do not stop it until `vencejo status` succeeds."
        )
    }

    /// - Parameter kept: all partitions that the node owns. `drain.owners` has only those that another could take over.
    private func report(_ drain: StatusReport.Drain, keptPartitions kept: Int) throws {
        Output.line(
            "\(node) is empty after \(drain.elapsedMilliseconds) ms: \(drain.moved) clients moved, "
                + "\(drain.cut) were cut off, \(max(drain.owners, kept)) leaderships left"
        )
        if drain.cut > 0 || drain.owners > 0 { throw ExitCode.failure }
    }
}

/// `vencejo undrain`.
struct UndrainCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "undrain",
        abstract: "Put a drained node back into service."
    )

    @Argument(help: "The node's name.")
    var node: String

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let cluster = await ClusterAdmin.open(try configurationOptions.load(), until: node)
        try cluster.check(node)
        try await cluster.command("/undrain", to: node)
        Output.line("\(node) is back in service")
    }
}
