import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Primitives

/// `vencejo rebalance`.
struct RebalanceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rebalance",
        abstract: "Spread partitions evenly across the nodes.",
        discussion: """
            The cluster rebalances automatically when nodes join, leave or change weight, so this is only needed after \
            manual moves. Replicas move a few at a time; `vencejo status` shows the progress.
            """
    )

    @Flag(name: .long, help: "Only show what would move, and what it costs.")
    var dryRun = false

    @Flag(name: .long, help: "Print the plan as JSON.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let body = try await AnyNode.post("/rebalance" + (dryRun ? "?dry-run=1" : ""), configurationOptions)
        if json { return Output.line(String(decoding: body, as: UTF8.self)) }
        let plan = try PlacementPlan(json: body)
        guard !plan.moves.isEmpty else { return Output.line("Nothing to move: the partitions are balanced.") }
        var rows = [["PARTITION", "NOW", "THEN", "COPIES TO"]]
        for move in plan.moves {
            let added = move.added.isEmpty ? "-" : move.added.joined(separator: " ")
            rows.append(["\(move.partition)", move.from.joined(separator: " "), move.to.joined(separator: " "), added])
        }
        for line in TextTable.format(rows, right: [0]) { Output.line(line) }
        Output.line()
        Output.line(
            "\(plan.moves.count) partitions: \(plan.copies) replicas to move, \(plan.owners) owners to change"
                + (dryRun ? " (nothing was done)" : "")
        )
    }
}

/// `vencejo move`.
struct MoveCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "move",
        abstract: "Make a node the owner of a partition.",
        discussion: "If the node has no replica of the partition, it first takes over that of the current owner."
    )

    @Argument(help: "The partition's number, as `vencejo status` shows it.")
    var partition: UInt32

    @Argument(help: "The node's name.")
    var node: String

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        _ = try await AnyNode.post("/move?partition=\(partition)&node=\(node)", configurationOptions)
        Output.line("partition \(partition) is moving to \(node)")
    }
}

/// `vencejo revoke`.
struct RevokeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Disconnect a user from all nodes, and reject their tokens issued so far.",
        discussion: "The user can reconnect with a new token from your backend, provided that it has an iat claim."
    )

    @Argument(help: "The user, as in the sub claim.")
    var user: String

    @Option(
        name: .customLong("for"),
        help: """
            How long to keep the revocation: the longest lifetime of the user's tokens or certificates, e.g. 24h. An \
            existing revocation is never shortened.
            """
    )
    var period = "forever"

    @Flag(name: .long, help: "Accept the user's tokens again.")
    var undo = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        guard period == "forever" || SettingText.duration(period) != nil else {
            throw ValidationError("--for must be a duration such as 24h or 30m, or forever")
        }
        // A node of version 0.6.0 refuses "forever". Without a period, it would keep the revocation for 30 days only.
        let query = "user=\(AdminClient.escaped(user))&" + (undo ? "undo=1" : "for=\(AdminClient.escaped(period))")
        let answer = try await AnyNode.post("/revoke?" + query, configurationOptions)
        let report = try RevocationReport(json: answer)
        let unreached = report.unreached?.joined(separator: ", ")
        let nodes = unreached.map { "all nodes except \($0), which could not be reached and will catch up on return" }
        let result =
            undo
            ? "the tokens of \(user) are accepted again" + (nodes.map { " on \($0)" } ?? "")
            : "\(user) needs a new token on \(nodes ?? "all nodes")"
        Output.line(result)
    }
}

/// `vencejo leave`.
struct LeaveCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "leave",
        abstract: "Decommission a node: move its data and remove it from the cluster.",
        discussion: """
            The node exits once its replicas have moved to other nodes. For a restart, use `vencejo drain`, or just \
            stop it.
            """
    )

    @Argument(help: "The node's name.")
    var node: String

    @Flag(name: .long, help: "Keep the node in the cluster after all.")
    var cancel = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        _ = try await AnyNode.post("/\(cancel ? "stay" : "leave")?node=\(node)", configurationOptions)
        Output.line(cancel ? "\(node) stays" : "\(node) will leave once its replicas have moved")
    }
}

/// `vencejo forget`.
struct ForgetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "forget",
        abstract: "Forcibly remove a node that will not come back.",
        discussion: """
            Its replicas are rebuilt on other nodes immediately, instead of after cluster.replace_after. It can never \
            rejoin with its old data directory.
            """
    )

    @Argument(help: "The node's name.")
    var node: String

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        _ = try await AnyNode.post("/forget?node=\(node)", configurationOptions)
        Output.line("\(node) is removed from the cluster: `vencejo status` lists it until that is committed")
    }
}

/// `vencejo weight`.
struct WeightCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "weight",
        abstract: "Change a node's share of the partitions."
    )

    @Argument(help: "The node's name.")
    var node: String

    @Argument(help: "1 to 100: a node of weight 2 carries twice as many as one of weight 1.")
    var weight: Int

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if !(1...100).contains(weight) { throw ValidationError("the weight must be 1 to 100") }
    }

    func run() async throws {
        _ = try await AnyNode.post("/weight?node=\(node)&weight=\(weight)", configurationOptions)
        Output.line("\(node) gets weight \(weight): `vencejo status` shows the progress of rebalancing")
    }
}
