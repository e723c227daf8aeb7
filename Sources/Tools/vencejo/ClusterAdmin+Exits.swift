import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Primitives

extension ClusterAdmin {
    /// Exits if no node is called `name`. If the node exists but does not answer, `send` reports that.
    func check(_ name: String) throws {
        let known = nodes.map(\.id)
        if known.contains(name) || configuration.node(id: name) != nil { return }
        Output.error("vencejo: \"\(name)\" is not a node of this cluster, which has \(known.joined(separator: ", "))")
        throw ExitCode(64)
    }

    /// Sends a command to the node `name`. If it fails, prints the reason and exits.
    func command(_ path: String, to name: String) async throws {
        do {
            let response = try await send(path, method: "POST", to: name, timeout: .seconds(5))
            if response.status == 200 { return }
            let reason = AdminRefusal(json: response.body)?.error ?? "\(response.status) \(response.text)"
            Output.error("vencejo: \(name): \(reason)")
        } catch {
            Output.error("vencejo: \(name) is unreachable: \(AdminClient.explain(error))")
        }
        throw ExitCode.failure
    }
}
