import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import Primitives
import Tracing

/// `vencejo trace`.
struct TraceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "trace",
        abstract: "Follow a room, a user or a message live on all nodes.",
        discussion: """
            Shows each step from publish to socket under one correlation id, and why something was refused, dropped \
            or slow. Payloads are never shown. Filters combine. Exit code 1 if a node could not be traced throughout.
            """
    )

    private static let pollInterval = Duration.milliseconds(200)

    @Option(help: "A room, or a pattern such as 'chat:*'.")
    var room: String?

    @Option(help: "A user's connections, and the messages that they publish.")
    var user: String?

    @Option(help: "A correlation id, such as a message's correlation_id tag, or a message id.")
    var message: String?

    @Flag(help: "Show only what was refused, dropped or slow.")
    var problems = false

    @Option(name: .customLong("for"), help: "Stop after this time, at most 24h.")
    var duration = "5m"

    @Flag(help: "Also write the records to the nodes' logs.")
    var log = false

    @Flag(name: .long, help: "Print one JSON object per line.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        let filters = [room, user, message].compactMap { $0 }
        if filters.contains("") { throw ValidationError("--room, --user and --message must not be empty") }
        guard let time = SettingText.duration(duration), time > .zero, time <= .seconds(86_400) else {
            throw ValidationError("--for must be a duration such as 30s or 5m, at most 24h")
        }
    }

    func run() async throws {
        let nodes = try await EveryNode(configurationOptions.load())
        let target = EveryNode.target(
            "/trace",
            [
                "id": String(UInt64.random(in: 0...UInt64.max), radix: 16), "room": room, "user": user,
                "message": message, "problems": "\(problems)", "log": "\(log)",
            ]
        )
        let end = MonotonicClock.now() + (SettingText.duration(duration) ?? .zero)
        let printer = TracePrinter(nodes: nodes.cluster.nodes.map(\.id), duration: duration, json: json)
        let interrupts = Interrupts.stream()
        let interruption = Task { for await _ in interrupts { await printer.stop() } }
        // Each node has its own loop, so that one that hangs does not let the others' traces expire.
        _ = await nodes.cluster.each { node in
            while true {
                let now = MonotonicClock.now()
                let isLast = await printer.isStopped || now >= end
                let page = await nodes.get(TracePage.self, target + "&stop=\(isLast)", at: node.id)
                await printer.receive(page, from: node.id, polledAt: now)
                if isLast { return }
                try? await Task.sleep(for: TraceCommand.pollInterval)
            }
        }
        interruption.cancel()
        guard await printer.finish() else { throw ExitCode.failure }
    }
}
