import ClusterConfiguration
import EventLoops
import Gateway
import Glibc
import Logging
import NIOCore
import NodeAccess
import NodeKit
import NodeSettings
import RESPGateway
import RESPServer

/// The ports on which a node listens for Redis clients: one each for the standalone server, the cluster, the Sentinel
/// and the replica. A Unix socket serves the standalone server too.
struct RESPListeners: Sendable {
    private let shards: [RESPShard]
    private var listeners: [Listener] = []

    private init(_ shards: [RESPShard]) { self.shards = shards }

    static func open(_ setup: NodeSetup, _ shards: [RESPShard]) async throws -> RESPListeners {
        let configuration = setup.configuration
        let own = setup.own
        var all = RESPListeners(shards)
        guard !shards.isEmpty else { return all }
        for configured in configuration.listeners(of: own) {
            guard let (listenerRole, what) = listenerRole(of: configured.kind) else { continue }
            let port = configured.port
            let settings = RESPListenerSettings(
                kind: listenerRole,
                port: port,
                address: own.host,
                proxiesKeys: listenerRole != .cluster || !configuration.resp.clusterRedirects
            )
            do {
                try await all.open(
                    ListenerSettings(host: setup.host, port: port),
                    settings,
                    setup.certificates?.tls,
                    configuration
                )
            } catch let error as IOError where error.errnoCode == EADDRINUSE && configuration.isRedisOff {
                // The port is the default, and most likely belongs to the Redis server that this node uses in Redis
                // mode.
                setup.logger.warning(
                    "nothing serves \(what) here, because another process is using port \(port)",
                    metadata: ["advice": "set resp_port = 0 if this is intended"]
                )
            } catch {
                await all.stop()
                throw NodeError.listen(what: what, host: setup.host, port: port, reason: NodeError.reason(error))
            }
        }
        guard !own.respSocket.isEmpty, let permissions = configuration.resp.socketPermissions else { return all }
        var listener = ListenerSettings(host: "", port: 0)
        listener.mode = .single
        listener.file = SocketFile(path: own.respSocket, permissions: permissions)
        let settings = RESPListenerSettings(kind: .standalone, port: 0, address: own.respSocket, proxiesKeys: true)
        do { try await all.open(listener, settings, nil, configuration) } catch {
            await all.stop()
            let isTaken = (error as? IOError)?.errnoCode == EADDRINUSE
            let reason = isTaken ? "another file or a running process has this path" : NodeError.reason(error)
            throw NodeError.socketFile(path: own.respSocket, reason: reason)
        }
        return all
    }

    private mutating func open(
        _ address: ListenerSettings,
        _ settings: RESPListenerSettings,
        _ tls: ClientTLS?,
        _ configuration: ClusterConfiguration
    ) async throws {
        var listener = address
        listener.backlog = configuration.gateway.listenBacklog
        var loops = shards.map(\.loop)
        if let home = RESPAffinity(configuration, shards: shards.count)?.shard {
            loops.swapAt(0, home)
            listener.mode = .single
            // Sockets that waited for a busy shard to refuse them would use up the descriptors of the log.
            listener.prefersFirstShard = { [first = shards[home]] in
                first.metrics.connections < RESPAffinity.connections || first.isShortOfDescriptors
            }
        }
        listeners.append(
            try await Listener.open(listener, on: loops) { [shards] loop, stream in
                shards.first { $0.loop === loop }?.accept(stream, settings, tls)
            }
        )
    }

    private static func listenerRole(of kind: NodeListener.Kind) -> (RESPListenerKind, clients: String)? {
        switch kind {
        case .redis: (.standalone, "Redis clients")
        case .redisCluster: (.cluster, "clients of a Redis Cluster")
        case .sentinel: (.sentinel, "clients of Redis Sentinels")
        case .redisReplica: (.replica, "clients of Redis replicas")
        case .gateway, .mesh, .gossip, .region, .admin: nil
        }
    }

    /// Closes the listeners and all connections.
    func stop() async {
        for listener in listeners { await listener.close() }
        for shard in shards { _ = try? await shard.loop.loop.submit { shard.stop() }.get() }
    }
}
