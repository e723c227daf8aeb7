import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import NodeKit
import Primitives

/// Sends requests that concern the whole cluster to any node that answers.
enum AnyNode {
    /// Returns the body of the answer. If there is none, prints the reason and exits.
    static func send(_ method: String, _ path: String, _ options: ConfigurationOptions) async throws -> [UInt8] {
        let cluster = await ClusterAdmin.open(try options.load())
        var failures: [String] = []
        // During an upgrade, only the nodes of this version are sure to do what the command promises.
        let isCurrent: (ClusterAdmin.Endpoint) -> Bool = { $0.report.version == BuildInfo.version }
        for endpoint in cluster.endpoints.filter(isCurrent) + cluster.endpoints.filter({ !isCurrent($0) }) {
            do {
                return try await endpoint.client.body(of: method, path, timeout: .seconds(12))
            } catch let refusal as AdminClient.Refusal where !refusal.isRetryableElsewhere {
                Output.error("vencejo: \(refusal)")
                throw ExitCode.failure
            } catch {
                failures.append("\(endpoint.name): \(AdminClient.explain(error))")
            }
        }
        if cluster.endpoints.isEmpty { failures = await cluster.survey().map { "\($0.node.id): \($0.reason)" } }
        Output.error("vencejo: the request failed on every node: \(failures.joined(separator: "; "))")
        if cluster.endpoints.isEmpty, let advice = ClusterAdmin.advice(cluster.configuration, failures) {
            Output.error(advice)
        }
        throw ExitCode.failure
    }

    static func post(_ path: String, _ options: ConfigurationOptions) async throws -> [UInt8] {
        try await send("POST", path, options)
    }
}
