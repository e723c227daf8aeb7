import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import Primitives

/// `vencejo bootstrap`.
struct BootstrapCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bootstrap",
        abstract: "Found the cluster of nodes that use gossip.discovery.",
        discussion: """
            Waits until all nodes have met and confirmed that they are empty, lets the first one found the cluster, \
            and returns when the others have their replicas. Changes nothing if the cluster exists.
            """
    )

    @Option(name: .long, help: "The number of nodes, including any that are down.")
    var nodes: Int

    @Option(name: .long, help: "How long to wait, e.g. 30s or 1h.")
    var timeout = "10m"

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        guard nodes > 0 else { throw ValidationError("--nodes must be at least 1") }
        guard let limit = SettingText.duration(timeout) else {
            throw ValidationError("--timeout must be a duration such as 30s or 10m")
        }
        let configuration = try configurationOptions.load()
        guard configuration.discoveryName != nil else {
            Output.error("vencejo: only nodes in cluster mode with gossip.discovery need this command")
            throw ExitCode(78)
        }
        let deadline = MonotonicClock.now() + limit
        var founder: String?
        var shown = ""
        while let obstacle = try await advance(await ClusterAdmin.open(configuration), &founder) {
            guard MonotonicClock.now() < deadline else {
                Output.error("vencejo: still waiting after \(timeout): \(obstacle)")
                throw ExitCode.failure
            }
            if obstacle != shown { Output.line("waiting: \(obstacle)") }
            shown = obstacle
            try await Task.sleep(for: .seconds(1))
        }
    }

    /// Takes the next step. Returns what to wait for, or nil when done.
    ///
    /// - Parameter founder: the node that may have granted the request. No other one is asked from then on.
    private func advance(_ cluster: ClusterAdmin, _ founder: inout String?) async throws -> String? {
        let endpoints = cluster.endpoints.sorted { $0.name < $1.name }
        if let report = endpoints.map(\.report).first(where: { $0.clusterID != nil }), let id = report.clusterID {
            if founder != nil, let obstacle = incompleteness(report, cluster.configuration) { return obstacle }
            Output.line("cluster \(id) \(founder == nil ? "exists already" : "is ready")")
            return nil
        }
        guard let first = endpoints.first(where: { founder == nil || $0.name == founder }) else {
            if let founder { return "\(founder) is founding the cluster" }
            return await cluster.survey().map(\.absence).joined(separator: "; ")
        }
        do {
            try await first.client.post("/bootstrap?nodes=\(nodes)")
        } catch let refusal as AdminClient.Refusal {
            if refusal.isRetryableElsewhere { return refusal.description }
            Output.error("vencejo: \(first.name): \(refusal)")
            throw ExitCode.failure
        } catch {
            founder = first.name
            return "\(first.name): \(AdminClient.explain(error))"
        }
        founder = first.name
        return "\(first.name) is founding the cluster"
    }

    private func incompleteness(_ report: StatusReport, _ configuration: ClusterConfiguration) -> String? {
        guard report.nodes.count >= nodes else { return "\(report.nodes.count) of \(nodes) nodes have joined" }
        let replicas = min(nodes, configuration.replicationFactor)
        let isPlaced = report.partitions.allSatisfy { $0.replicas.count >= replicas }
        return isPlaced && report.health?.healthy == true ? nil : "the nodes are receiving their replicas"
    }
}
