import AdminClient
import ClusterConfiguration
import Erasure
import Primitives

/// Carries the command line's erasure requests to the admin ports of the cluster's members, including
/// those that the configuration file does not list.
package struct AdminPorts: ErasureTransport {
    private let cluster: ClusterAdmin

    package init(_ configuration: ClusterConfiguration) async { cluster = await ClusterAdmin.open(configuration) }

    package var names: [String] { cluster.nodes.map(\.id) }
    package var isStandalone: Bool { cluster.configuration.mode == .standalone }

    /// Looks up the cluster's members again, because they may change while an erasure runs.
    package func withCurrentMembers() async -> AdminPorts { await AdminPorts(cluster.configuration) }

    package func send(_ path: String, isPost: Bool, to node: String, timeout: Interval) async throws(ErasureFailure)
        -> Response
    {
        do {
            let response = try await cluster.send(path, method: isPost ? "POST" : "GET", to: node, timeout: timeout)
            return (Int(response.status), response.body)
        } catch {
            throw ErasureFailure(AdminClient.explain(error))
        }
    }
}
