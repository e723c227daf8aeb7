import ClusterConfiguration
import EventLoops
import Gateway
import Hubs
import NIOCore
import NodeAccess
import NodeKit
import NodeSettings
import RESPGateway
import Sessions

/// The listeners for WebSocket, HTTP and Redis clients, and the drain that moves the clients away.
struct ClientListeners: Sendable {
    let drain: NodeDrain
    private let gateway: Gateway
    private let redisClients: RESPListeners

    static func open(_ setup: NodeSetup, _ backplane: NodeBackplane) async throws -> ClientListeners {
        let edgeSettings = try await EdgeSettings(setup, backplane.edges.map(\.gateway))
        let gateway = try await openGateway(setup, backplane.edges.map(\.gateway))
        let redisClients: RESPListeners
        do {
            redisClients = try await RESPListeners.open(setup, backplane.edges.compactMap(\.resp))
        } catch {
            await gateway.stop()
            throw error
        }
        let drain = NodeDrain(
            edges: backplane.edges,
            leadership: backplane.leadership,
            hasUnsaved: backplane.hasUnsaved,
            settings: setup.configuration.drain,
            name: setup.own.id,
            events: backplane.events,
            logger: setup.logger,
            announce: { [gossip = backplane.gossip] in gossip?.setListeners($0 ? .draining : .serving) }
        )
        backplane.gossip?.setListeners(.serving)
        drain.follow(setup.live)
        edgeSettings.followReloads()
        return ClientListeners(drain: drain, gateway: gateway, redisClients: redisClients)
    }

    private static func openGateway(_ setup: NodeSetup, _ shards: [GatewayShard]) async throws -> Gateway {
        let port = setup.own.gatewayPort
        let map = PartitionMap(setup.configuration, shards: shards.count)
        do {
            return try await Gateway.open(
                host: setup.host,
                port: port,
                backlog: setup.configuration.gateway.listenBacklog,
                shards: Array(shards[map.webShards]),
                tls: setup.certificates?.tls
            )
        } catch {
            throw NodeError.listen(what: "clients", host: setup.host, port: port, reason: NodeError.reason(error))
        }
    }

    /// The port on which WebSocket and HTTP clients are accepted.
    var port: Int { gateway.port }

    /// A balancer that has not noticed the drain now tries another node, without having sent its request here.
    func stopAccepting() async { await gateway.stopAccepting() }

    /// Closes the listeners and all connections.
    func stop() async {
        await redisClients.stop()
        await gateway.stop()
    }
}
