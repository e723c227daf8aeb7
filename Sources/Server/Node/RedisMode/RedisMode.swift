import Admin
import ClusterConfiguration
import EventLoops
import Hubs
import Logging
import NIOCore
import NodeKit
import NodeLimits
import NodeMonitoring
import NodeSettings
import Primitives
import RedisAdapter
import RedisBackplane
import Rooms
import Sessions
import SystemOpenSSL

extension NodeService {
    /// Starts the backplane of a node in Redis mode, which has no log, no mesh and no consensus. The adapter runs on
    /// shard 0.
    static func startRedisMode(_ setup: NodeSetup, _ parts: inout RunningParts) async throws -> NodeBackplane {
        let configuration = setup.configuration
        let logger = setup.logger
        let fence = TakeoverFence(setup)
        try fence.checkDirectory()
        for warning in NodeWarnings.atStart(configuration, knowsCluster: true) { logger.warning("\(warning)") }
        // The node stores nothing, so it needs no lasting identity.
        let identity = NodeID(try SecureRandom.number() | 1 << 63)
        let loops = setup.makeLoops()
        parts.add(.loops) { try? await loops.shutDown() }
        let events = EventLog(setup)

        let runtimes = loops.all.map { shard in
            var settings = HubSettings(
                configuration,
                shard: shard.index,
                // All rooms are in one place: Redis.
                map: PartitionMap(partitions: 1, shards: 1)
            )
            settings.nodeSubscriptions = setup.usage.subscriptions
            let gateway = GatewayConfiguration(setup, node: identity, shard: shard.index)
            let hub = Hub(settings: settings, now: MonotonicClock.now())
            return RedisShard(
                shard: shard,
                hub: hub,
                gateway: gateway,
                descriptors: DescriptorReserve(limit: setup.descriptorLimit, logger: logger)
            )
        }
        let settings = try RedisBridge.settings(configuration, own: setup.own, seed: SecureRandom.number())
        let adapter = RedisAdapter(
            shard: loops[0],
            settings: settings,
            hub: { runtimes[$0].deliver($1) },
            note: { event in
                RedisBridge.note(event, events, logger)
                if case .up = event { for runtime in runtimes { runtime.noteReconnect() } }
            }
        )
        let bridge = RedisBridge(adapter: adapter, shard: loops[0], configuration: configuration)
        // The adapter starts before the shards, so that its work at the end of a turn runs before that of the hubs.
        // They then process in the same turn what Redis has sent.
        try await bridge.start()
        parts.add(.redis) { await bridge.stop() }
        let questions = Inbox<RoomRequest>(shard: loops[0], capacity: 4 << 20) { adapter.receive($0) }
        for runtime in runtimes {
            try await runtime.shard.loop.submit {
                runtime.start { requests in
                    if runtime.shard.index == 0 {
                        adapter.receive(requests)
                    } else if !questions.post(contentsOf: requests) {
                        preconditionFailure("shard 0: the inbox of the Redis adapter overflowed")
                    }
                }
            }.get()
        }
        setup.live.follow { running, _ in
            let namespaces = NamespaceTable(running)
            return {
                // The backplane comes first, because the hubs register their rooms again if their class has changed.
                bridge.follow(namespaces)
                for runtime in runtimes {
                    runtime.shard.loop.execute { runtime.hub.follow(namespaces, isAgreed: false) }
                }
            }
        }
        let watch = try await fence.watch(bridge)
        let names = RedisNames(prefix: configuration.redis.channelPrefix, broadcastRoom: "")
        let revocations = RedisRevocations(
            bridge: bridge,
            names: names,
            shards: runtimes.map(\.gateway),
            logger: logger
        )
        for runtime in runtimes { runtime.watch(adapter, revocations: revocations) }
        let follower = try await revocations.follow()
        parts.add(.fence) {
            watch.cancel()
            follower.cancel()
        }
        let peers = RedisSessionPeers(
            bridge: bridge,
            names: names,
            node: setup.own.id,
            deployment: settings.backplane.deployment,
            identity: identity.rawValue
        )
        let sessions = ClusterSessions(setup, identity: "\(identity)", runtimes.map(\.gateway), peers)
        try await sessions.open { await RevocationRequest.run($0) { await revocations.revoke($0, peers: peers) } }
        let carrier = configuration.redisPubSubEnabled ? RedisEmulationCarrier(adapter: adapter, names: names) : nil
        let emulation = EmulationRelay(runtimes.map(\.gateway), carrier: carrier)
        try await emulation.open()
        try await loops[0].loop.submit {
            adapter.onCall = { call, isScoped in
                if let packet = RedisEmulationCarrier.packet(in: call) { return emulation.receive(packet) }
                if isScoped { peers.receive(call, sessions, revocations) }
            }
        }.get()
        let probes = runtimes.map { ShardProbe($0.gateway, hub: $0.hub, shards: loops.count) }
        return NodeBackplane(
            edges: runtimes.map { NodeDrain.Edge(shard: $0.shard, gateway: $0.gateway) },
            events: events,
            diagnostics: NodeDiagnostics(setup, setup.live, probes, events),
            stopRequest: await StopRequest(logger),
            report: RedisNodeReport(
                name: setup.own.id,
                identity: "\(identity)",
                runtimes: runtimes,
                bridge: bridge,
                events: events,
                started: setup.started,
                shards: loops,
                setup: setup
            ),
            redisHealth: { await bridge.health() },
            sessions: sessions,
            revocations: { revocations.current },
            hasUnsaved: { await bridge.hasUnsaved() },
            command: { command, parameters in
                guard command == "revoke" else { return .refused("\(command) is not available in Redis mode") }
                return await RevocationRequest.run(parameters) { await revocations.revoke($0, peers: peers) }
            }
        )
    }

    /// Connects a node whose rooms do not go through Redis to Redis, for health and statistics only. Returns nil if
    /// Redis is disabled.
    static func startPool(_ setup: NodeSetup, on shard: Shard, _ events: EventLog) async throws -> RedisBridge? {
        let configuration = setup.configuration
        let logger = setup.logger
        guard configuration.redisEnabled else { return nil }
        let adapter = RedisAdapter(
            shard: shard,
            settings: try RedisBridge.settings(configuration, own: setup.own, seed: SecureRandom.number()),
            hub: { _, _ in },
            note: { RedisBridge.note($0, events, logger) }
        )
        let bridge = RedisBridge(adapter: adapter, shard: shard, configuration: configuration)
        try await bridge.start()
        return bridge
    }
}
