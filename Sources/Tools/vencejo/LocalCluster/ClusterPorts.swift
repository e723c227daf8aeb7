import ArgumentParser
import ClusterConfiguration
import CommandKit
import Doctor

/// Keeps `vencejo cluster` from starting on ports that are in use. It would take the answers of whatever listens there
/// for those of its own nodes.
enum ClusterPorts {
    /// - Parameter path: the file in which the user can change the ports.
    static func requireFree(_ configuration: ClusterConfiguration, path: String) async throws {
        // With Redis mode switched off, a node leaves its Redis ports to the Redis server.
        let needed = configuration.activeListeners.filter { $0.audience != .redisClients || !configuration.isRedisOff }
        let taken = await TakenPort.all(among: needed)
        guard let first = taken.first,
            let node = configuration.nodes.first(where: { configuration.listeners(of: $0).contains(first.listener) })
        else { return }
        let (port, setting) = (first.listener.port, first.listener.kind.rawValue)
        let (holder, step) = describeHolder(of: first)
        let pid = first.holder.map { " (pid \($0.pid))" } ?? ""
        let count = taken.count > 1 ? "; \(taken.count) of the cluster's ports are taken" : ""
        Output.error("vencejo: port \(port), the \(setting) of \(node.id), is in use by \(holder)\(pid)\(count).")
        Output.error("\(step), or change \(taken.count > 1 ? "the ports" : setting) in \(path).")
        throw ExitCode.failure
    }

    private static func describeHolder(of port: TakenPort) -> (name: String, step: String) {
        let isDev = DevFolder.running.contains { folder in
            let dev = try? ClusterConfiguration.load(path: folder.configuration, environment: [:], for: .command)
            return dev?.activeListeners.contains { $0.port == port.listener.port } ?? false
        }
        if isDev { return ("`vencejo dev`", "Stop it") }
        return switch port.holder?.program {
        case nil: ("another process", "Stop the program that `sudo ss -tulpn` shows on this port")
        case "vencejo": ("another Vencejo node", "Stop it or the `vencejo cluster` that runs it")
        case let program?: (program, "Stop it")
        }
    }
}
