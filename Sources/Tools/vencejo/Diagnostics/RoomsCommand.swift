import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Tracing

/// `vencejo rooms`.
struct RoomsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rooms",
        abstract: "List the largest, busiest or most subscribed rooms.",
        discussion: """
            SIZE is what each replica holds: retained messages before compression, plus the TABLE and the SCHEDULED \
            messages, which are in memory. Rates are measured for one second. Exit code 1 if rooms may be missing.
            """
    )

    @Option(help: "What to sort by, highest first.")
    var sort = RoomList.Order.size

    @Option(help: "Only this room, or those that match a pattern such as 'chat:*'.")
    var match: String?

    @Option(help: "Maximum rooms to list, up to \(DiagnosticQuery.limitMax).")
    var limit = 20

    @Flag(name: .long, help: "Print a JSON object.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        guard (1...DiagnosticQuery.limitMax).contains(limit) else {
            throw ValidationError("--limit must be 1 to \(DiagnosticQuery.limitMax)")
        }
    }

    func run() async throws {
        let configuration = try configurationOptions.load()
        let nodes = try await EveryNode(configuration)
        let hasOwners = configuration.mode != .redis
        // Without owners, a room's figures are spread over the nodes, and need not be at the top of any.
        let wanted = hasOwners ? limit : DiagnosticQuery.limitMax
        let target = EveryNode.target("/rooms", ["sort": sort.rawValue, "limit": "\(wanted)", "match": match])
        let answers = await nodes.cluster.each { ($0.id, await nodes.get(RoomList.self, target, at: $0.id)) }
        let lists = answers.compactMap { try? $0.1.get() }
        let list = RoomList(merging: lists, by: sort, limit: limit)
        let missing = configuration.cluster.partitions - list.partitions.count
        let isComplete = hasOwners ? missing <= 0 : lists.count == answers.count
        for line in json ? [AdminJSON.encode(list)] : RoomsCommand.table(list, isComplete) { Output.line(line) }

        for case (let node, .failure(let failure)) in answers {
            Output.error("vencejo: \(node) did not list its rooms: \(failure.reason)")
        }
        if hasOwners, missing > 0 { Output.error("vencejo: the rooms of \(missing) partitions are not listed") }
        if !isComplete { throw ExitCode.failure }
    }

    private static func table(_ list: RoomList, _ isComplete: Bool) -> [String] {
        guard !list.rooms.isEmpty else { return isComplete ? ["no rooms"] : [] }
        func size(_ bytes: Int) -> String { bytes == 0 ? "-" : SizeText.short(bytes) }
        let head = [
            "ROOM", "SIZE", "MESSAGES", "TABLE", "SCHEDULED", "PUBLISHES/S", "BYTES/S", "SUBSCRIBERS", "PARTITION",
            "OWNER",
        ]
        let rows = list.rooms.map { room -> [String] in
            [
                PrintableText.of(room.name), size(room.bytes), room.node == nil ? "-" : "\(room.messages)",
                size(room.tableBytes), size(room.scheduledBytes), "\(room.rate)", size(room.byteRate),
                "\(room.subscribers)", room.partition.map { "\($0)" } ?? "-", room.node ?? "-",
            ]
        }
        let more = list.total > rows.count ? ["\(rows.count) of \(list.total) rooms; --limit shows more"] : []
        return TextTable.format([head] + rows, right: Set(1...8)) + more
    }
}

extension RoomList.Order: ExpressibleByArgument {}
