import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import Node
import NodeData
import Restore

/// `vencejo takeover`.
struct TakeoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "takeover",
        abstract: "Move from Redis mode to a cluster, node by node, without downtime.",
        discussion: """
            Set backplane = "cluster" in the file and keep its [redis] section. Run `begin` for one node and restart \
            it, restart the others with --join, then run `finish`. See docs/redis/redis-mode.md.
            """,
        subcommands: [Begin.self, Finish.self]
    )

    struct Begin: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Prepare the empty data directory of the first node, for a cluster whose rooms are in Redis."
        )

        @OptionGroup var first: FirstNodeOptions
        @OptionGroup var configurationOptions: ConfigurationOptions

        func run() throws {
            let configuration = try configurationOptions.load(for: .node)
            let node = try first.node(of: configuration)
            do {
                guard configuration.cluster.backplane == .cluster else {
                    throw ValidationError("set backplane = \"cluster\" in the file, and unset REDIS_ENABLED")
                }
                // The cluster serves the clients of Redis mode.
                try EarlierRelease.check(configuration.overRedis(), directory: node.dataDirectory)
                let owner = DirectoryOwner(of: node.dataDirectory)
                try DirectoryTree.make(node.dataDirectory)
                let identity = try TakeoverFounding.found(configuration, by: node, at: WallClock.now())
                Output.line("\(node.id) will found a cluster whose rooms stay in Redis for now.")
                if let owner { Output.line(owner.handOver()) }
                FoundingSteps.print(for: node, configuration, identity: identity)
                Output.line("Then: vencejo takeover finish")
            } catch {
                Output.error("vencejo: nothing was done: \(error)")
                throw ExitCode.failure
            }
        }
    }

    struct Finish: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Copy the rooms from Redis, and let the cluster serve them.",
            discussion: """
                Guaranteed publishes wait while the last messages are copied. Exit code 0 when the cluster serves the \
                rooms; 1 when they are still in Redis, or the node has stopped answering. It is safe to retry.
                """
        )

        @Flag(name: .long, help: "Print only the result, as JSON.")
        var json = false

        @OptionGroup var configurationOptions: ConfigurationOptions

        func run() async throws {
            let cluster = await ClusterAdmin.open(try configurationOptions.load())
            guard let name = cluster.endpoints.first(where: { $0.report.mode != "redis" })?.name else {
                Output.error("vencejo: no node of a cluster answers here: see vencejo takeover --help")
                throw ExitCode.failure
            }
            try await cluster.command("/takeover", to: name)
            let report: TakeoverReport
            do {
                report = try await follow(cluster, name)
            } catch {
                Output.error(
                    "vencejo: \(name) has stopped responding (\(AdminClient.explain(error))): run this again"
                )
                throw ExitCode.failure
            }
            if json { Output.line(report.json()) }
            guard report.state == .done else {
                Output.error("vencejo: the rooms are still in Redis: \(report.failure ?? "\(name) has restarted")")
                throw ExitCode.failure
            }
            guard !json else { return }
            guard let pause = report.pauseMilliseconds else { return Output.line("The cluster has the rooms.") }
            Output.line(
                "The cluster has the rooms: \(report.rooms) rooms with \(report.consumers) named consumers, "
                    + "\(report.messages) messages copied. Guaranteed publishes waited for \(pause) ms."
            )
        }

        private func follow(_ cluster: ClusterAdmin, _ name: String) async throws -> TakeoverReport {
            var round = 0
            while true {
                let report = try TakeoverReport(json: try await cluster.send("/takeover", to: name).body)
                if report.state == .done || report.state == .redis { return report }
                round += 1
                if !json, round % 10 == 0 {
                    Output.line("\(report.state.rawValue): \(report.rooms) rooms, \(report.messages) messages")
                }
                try await Task.sleep(for: .milliseconds(200))
            }
        }
    }
}
