import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import JSON
import Primitives

/// `vencejo events`.
struct EventsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "events",
        abstract: "Show recent events from all nodes, oldest first.",
        discussion: """
            Covers failovers and their durations, suspected nodes, quorum loss, membership, placement, drains, Redis \
            mode's circuit breaker, and slow, reconnecting and refused clients. Events that belong together share a \
            line. They survive restarts. Times are in UTC.
            """
    )

    @Option(name: .long, help: "How many of the newest lines to show.")
    var last = 100

    @Option(name: .long, help: "Show only this kind (repeatable): \(StatusReport.Event.kinds.joined(separator: ", ")).")
    var kind: [String] = []

    @Option(
        name: .long,
        help: "Show only events within a duration such as 2h, or from a time such as 2026-12-24T18:00:00Z."
    )
    var since: String?

    @Flag(name: .long, help: "Give each event its own line.")
    var ungrouped = false

    @Flag(name: .long, help: "Print one JSON object per event.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    /// Nil if `since` is invalid.
    private var start: Timestamp? {
        guard let since else { return 0 }
        let now = WallClock.now()
        return SettingText.duration(since).map { now - min(now, $0.milliseconds) } ?? UTCText.parse(since)
    }

    func validate() throws {
        if last < 1 { throw ValidationError("--last must be at least 1") }
        if start == nil {
            throw ValidationError("--since must be a duration such as 2h, or a time such as 2026-12-24T18:00:00Z")
        }
        let kinds = StatusReport.Event.kinds
        if let unknown = kind.first(where: { !kinds.contains($0) }) {
            throw ValidationError("unknown event kind \"\(unknown)\"; choose from \(kinds.joined(separator: ", "))")
        }
    }

    func run() async throws {
        let nodes = EveryNode(await ClusterAdmin.open(try configurationOptions.load()))
        let answers = await nodes.cluster.survey()
        let filter = EventList.Filter(kinds: kind, since: start ?? 0, limit: json || ungrouped ? last : .max)
        var rows: [EventGroup.Row] = []
        for answer in answers {
            guard let report = answer.report else { continue }
            // Earlier versions only have the events in their status.
            let list = try? await nodes.get(EventList.self, filter.target, at: answer.node.id).get()
            rows += (list ?? EventList(report.events, filter)).events.map { (answer.node.id, $0) }
        }
        rows.sort { ($0.event.time, $0.node) < ($1.event.time, $1.node) }
        if json {
            for (node, event) in rows.suffix(last) {
                let details = #""kind":\#(json: event.kind),"text":\#(json: event.text)"#
                Output.line(#"{"time":\#(event.time),"node":\#(json: node),\#(details)}"#)
            }
        } else {
            printLines(ungrouped ? rows.flatMap { EventGroup.groups(of: [$0]) } : EventGroup.groups(of: rows))
        }
        try ClusterSurvey.reportMissing(answers, "events")
    }

    private func printLines(_ groups: [EventGroup]) {
        let today = UTCText.of(WallClock.now()).prefix(10)
        let isPipe = !Terminal().isInteractive
        for group in groups.suffix(last) {
            let day = UTCText.of(group.time).prefix(10)
            let time = (day == today ? "" : "\(day)T") + TimeText.utc(group.time)
            // Scripts search for a partition or a phrase, which a range would hide.
            let details = isPipe && !group.details.isEmpty ? "  [\(group.details.joined(separator: "; "))]" : ""
            Output.line("\(time)  \(group.nodes)  \(group.kind)  \(group.text)\(details)")
        }
    }
}
