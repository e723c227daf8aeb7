import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import Console
import Primitives

/// `vencejo rebalance`.
struct RebalanceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rebalance",
        abstract: "Level the partitions over the nodes, or show what that would move.",
        discussion: """
            The cluster does this by itself when nodes come, go or change their weight. It is for what was moved by \
            hand. Copies are sent a few at a time; `vencejo status` shows how far it is.
            """
    )

    @Flag(name: .long, help: "Only show what would move, and what it costs.")
    var dryRun = false

    @Flag(name: .long, help: "A JSON object.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let body = try await AnyNode.post("/rebalance" + (dryRun ? "?dry-run=1" : ""), configurationOptions)
        if json { return Output.line(String(decoding: body, as: UTF8.self)) }
        let plan = try PlacementPlan(json: body)
        guard !plan.moves.isEmpty else { return Output.line("Nothing to move: the partitions are level.") }
        var rows = [["PARTITION", "NOW", "THEN", "COPIES TO"]]
        for move in plan.moves {
            let added = move.added.isEmpty ? "-" : move.added.joined(separator: " ")
            rows.append(["\(move.partition)", move.from.joined(separator: " "), move.to.joined(separator: " "), added])
        }
        for line in TextTable.format(rows, right: [0]) { Output.line(line) }
        Output.line()
        Output.line(
            "\(plan.moves.count) partitions: \(plan.copies) copies to send, \(plan.owners) owners to change"
                + (dryRun ? " (nothing was done)" : "")
        )
    }
}

/// `vencejo move`.
struct MoveCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "move",
        abstract: "Make a node the owner of a partition.",
        discussion: "A node that has no copy of it gets one first, in the place of the owner so far."
    )

    @Argument(help: "The partition's number, as `vencejo status` shows it.")
    var partition: UInt32

    @Argument(help: "The node's name.")
    var node: String

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        _ = try await AnyNode.post("/move?partition=\(partition)&node=\(node)", configurationOptions)
        Output.line("partition \(partition) goes to \(node)")
    }
}

/// `vencejo revoke`.
struct RevokeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Disconnect a user from all nodes, and accept no token that was issued until now.",
        discussion: "The user can come back with a new token from your backend. Tokens need the claim iat for that."
    )

    @Argument(help: "The user, as in the claim sub.")
    var user: String

    @Option(
        name: .customLong("for"),
        help: "The longest time that a token or certificate of the user is valid, e.g. 24h."
    )
    var period = "720h"

    @Flag(name: .long, help: "Accept the user's tokens again.")
    var undo = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        guard let period = SettingText.duration(period) else {
            throw ValidationError("--for is a duration such as 24h or 30m")
        }
        let query = "user=\(AnyNode.escaped(user))&for=\(SettingText.duration(period))" + (undo ? "&undo=1" : "")
        _ = try await AnyNode.post("/revoke?" + query, configurationOptions)
        Output.line(undo ? "the tokens of \(user) are accepted again" : "\(user) needs a new token on all nodes")
    }
}

/// `vencejo leave`.
struct LeaveCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "leave",
        abstract: "Take a node out of the cluster for good.",
        discussion: """
            Its partitions are copied to the others first; when it carries nothing any more, it stops by itself. For a \
            restart use `vencejo drain`, or just stop it.
            """
    )

    @Argument(help: "The node's name.")
    var node: String

    @Flag(name: .long, help: "It stays after all.")
    var cancel = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        _ = try await AnyNode.post("/\(cancel ? "stay" : "leave")?node=\(node)", configurationOptions)
        Output.line(cancel ? "\(node) stays" : "\(node) leaves when the others have its partitions")
    }
}

/// `vencejo forget`.
struct ForgetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "forget",
        abstract: "Remove a node that does not come back.",
        discussion: """
            Its partitions are copied to others at once, instead of after cluster.replace_after. The cluster never \
            takes it back with the disk that it had.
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
        Output.line("\(node) gets weight \(weight): `vencejo status` shows how far the copies are")
    }
}

/// `vencejo events`.
struct EventsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "events",
        abstract: "What happened lately, on all nodes, oldest first.",
        discussion: "Take-overs with their durations, suspicions, losses of quorum, members, placements, drains."
    )

    @Option(name: .long, help: "At most so many, the newest.")
    var last = 100

    @Option(name: .long, help: "Of this kind only: \(StatusReport.Event.kinds.joined(separator: ", ")).")
    var kind: String?

    @Flag(name: .long, help: "A JSON object per line.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if last < 1 { throw ValidationError("--last must be at least 1") }
        let kinds = StatusReport.Event.kinds
        if let kind, !kinds.contains(kind) {
            throw ValidationError("there is no kind \"\(kind)\" of events; there are \(kinds.joined(separator: ", "))")
        }
    }

    func run() async throws {
        let answers = await ClusterSurvey.ask(try configurationOptions.load())
        var rows: [(node: String, event: StatusReport.Event)] = []
        for answer in answers {
            for event in answer.report?.events ?? [] where kind == nil || event.kind == kind {
                rows.append((answer.node.id, event))
            }
        }
        rows.sort { ($0.event.time, $0.node) < ($1.event.time, $1.node) }
        for row in rows.suffix(last) {
            if json {
                Output.line(
                    "{\"time\":\(row.event.time),\"node\":\(JSONPayload.quote(row.node)),"
                        + "\"kind\":\(JSONPayload.quote(row.event.kind)),\"text\":\(JSONPayload.quote(row.event.text))}"
                )
            } else {
                Output.line("\(TimeText.utc(row.event.time))  \(row.node)  \(row.event.kind)  \(row.event.text)")
            }
        }
        try ClusterSurvey.tellMissing(answers, "events")
    }
}
