import EventLoops
import Hubs
import NIOCore
import Primitives
import RESPGateway
import RESPServer
import SystemOpenSSL

/// The RESP server over a `LocalRESPBroker` on loopback ports.
package final class LocalRESPServer: Sendable {
    package let shards: Shards
    package let node: RESPNode
    /// The edge and the broker of the first shard.
    package let edge: RESPEdge
    package let broker: LocalRESPBroker
    private let listeners: [Listener]

    private init(shards: Shards, node: RESPNode, edge: RESPEdge, broker: LocalRESPBroker, listeners: [Listener]) {
        self.shards = shards
        self.node = node
        self.edge = edge
        self.broker = broker
        self.listeners = listeners
    }

    package var port: Int { listeners[0].port }
    /// The port of the listener at this index in `roles`.
    package func port(_ index: Int) -> Int { listeners[index].port }

    /// The actions of a server without persistence.
    package static func actions(started: Timestamp = 0) -> RESPActions {
        RESPActions(
            save: { _, done in done(.done) },
            process: { ProcessStatistics.read() },
            persistence: { RESPPersistence(lastSave: started) },
            digest: Digest.hexadecimal
        )
    }

    /// `ports` has one port per role, with 0 for any free port. Each shard has its own broker, and they share neither
    /// keys nor channels. Connections are assigned round-robin.
    package static func start(
        settings: RESPSettings = RESPSettings(),
        keyPartitions: Int = 1,
        roles: [RESPListenerKind] = [.standalone],
        ports: [Int]? = nil,
        proxiesKeys: Bool = false,
        shardCount: Int = 1,
        actions: RESPActions? = nil
    ) async throws -> LocalRESPServer {
        let shards = Shards(count: shardCount)
        let started = WallClock.now()
        let node = RESPNode(
            settings: settings,
            actions: actions ?? LocalRESPServer.actions(started: started),
            now: MonotonicClock.now()
        )
        let brokers = shards.all.map { LocalRESPBroker(loop: $0, keyPartitions: keyPartitions) }
        let edges = shards.all.map { RESPShard(node: node, loop: $0, broker: brokers[$0.index]) }
        for (index, shard) in shards.all.enumerated() {
            let (broker, edge) = (brokers[index], edges[index])
            try await shard.loop.submit {
                shard.atEndOfTurn(.step) {
                    while !broker.directives.isEmpty { edge.handle(broker.takeDirectives()) }
                }
                shard.atEveryTick { _, wall in broker.tick(wall) }
                edge.start()
                shard.startTicking()
            }.get()
        }
        var listeners: [Listener] = []
        for (index, kind) in roles.enumerated() {
            var settings = ListenerSettings(host: "127.0.0.1", port: ports?[index] ?? 0)
            settings.mode = .single
            let listener = RESPListenerSettings(
                kind: kind,
                port: ports?[index] ?? 0,
                proxiesKeys: proxiesKeys
            )
            listeners.append(
                try await Listener.open(settings, on: shards.all) { shard, stream in
                    edges[shard.index].accept(stream, listener)
                }
            )
        }
        return LocalRESPServer(
            shards: shards,
            node: node,
            edge: edges[0].edge,
            broker: brokers[0],
            listeners: listeners
        )
    }

    /// Runs on the loop.
    package func onLoop<Value: Sendable>(
        _ body: @escaping @Sendable (LocalRESPBroker, RESPEdge) -> Value
    ) async throws -> Value {
        let (broker, edge, shard) = (broker, edge, shards[0])
        return try await shard.loop.submit {
            let value = body(broker, edge)
            shard.setNeeds(.step)
            return value
        }.get()
    }

    /// Calls `body` at each tick of the first shard from now on.
    package func atEveryTick(_ body: @escaping @Sendable (LocalRESPBroker) -> Void) async throws {
        let shard = shards[0]
        try await onLoop { broker, _ in shard.atEveryTick { _, _ in body(broker) } }
    }

    package func stop() async {
        for listener in listeners { await listener.close() }
        _ = try? await onLoop { _, edge in edge.stop() }
        for shard in shards.all { try? await shard.loop.submit { shard.stopTicking() }.get() }
        try? await shards.shutDown()
    }
}
