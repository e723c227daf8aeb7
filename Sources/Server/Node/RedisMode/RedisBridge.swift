import Admin
import ClusterConfiguration
import EventLoops
import Hubs
import Locks
import Logging
import NIOCore
import NodeKit
import NodeSettings
import Primitives
import RESP
import RedisAdapter
import RedisBackplane
import Rooms
import SystemOpenSSL

/// Gives code on other threads access to a node's Redis adapter, and converts its settings.
final class RedisBridge: Sendable {
    private let adapter: RedisAdapter
    private let shard: Shard
    let configuration: ClusterConfiguration
    private let begun = Lock(false)

    init(adapter: RedisAdapter, shard: Shard, configuration: ClusterConfiguration) {
        self.adapter = adapter
        self.shard = shard
        self.configuration = configuration
    }

    /// Whether the first attempt to reach Redis has succeeded or failed yet.
    func hasBegun(isKnown: Bool) -> Bool {
        begun.withLock { begun in
            begun = begun || isKnown
            return begun
        }
    }

    func start() async throws { try await shard.loop.submit { self.adapter.start() }.get() }
    func stop() async { _ = try? await shard.loop.submit { self.adapter.stop() }.get() }

    func follow(_ namespaces: NamespaceTable) { shard.loop.execute { self.adapter.follow(namespaces) } }

    func hasUnsaved() async -> Bool { await ask { $1.resume(returning: $0.status.isUp && !$0.settleStreams()) } }

    func status() async -> RedisAdapterStatus {
        (try? await shard.loop.submit { self.adapter.status }.get()) ?? RedisAdapterStatus()
    }

    private func ask<Value: Sendable>(
        _ body: @escaping @Sendable (RedisAdapter, CheckedContinuation<Value, Never>) -> Void
    ) async -> Value {
        await withCheckedContinuation { continuation in
            shard.loop.execute { body(self.adapter, continuation) }
        }
    }

    // MARK: Takeover

    /// Connects a node of a cluster whose rooms are still in Redis. Called on the shard's loop.
    static func detour(
        _ setup: NodeSetup,
        on shard: Shard,
        _ events: EventLog,
        hub: @escaping (Int, HubMessage) -> Void
    ) throws -> RedisBridge {
        let configuration = try setup.configuration.overRedis()
        let logger = setup.logger
        let adapter = RedisAdapter(
            shard: shard,
            settings: try settings(configuration, own: setup.own, seed: SecureRandom.number()),
            hub: hub,
            note: { note($0, events, logger) }
        )
        adapter.start()
        return RedisBridge(adapter: adapter, shard: shard, configuration: configuration)
    }

    /// Called on the shard's loop.
    func receive(_ requests: [RoomRequest]) { adapter.receive(requests) }
    /// Whether Redis has answered everything that the hubs have asked of stored rooms. Called on the shard's loop.
    func settle() -> Bool { adapter.settleStreams() }

    var topology: RedisTopology { RedisBridge.topology(configuration) }

    func masters() async -> [RedisAddress] { await ask { $1.resume(returning: $0.masters) } }

    /// Returns one reply for each command. Without a master, each goes to the server of its key.
    func ask(_ commands: [RESPCommand], at master: RedisAddress? = nil) async throws -> [RESPValue] {
        guard !commands.isEmpty else { return [] }
        let result: Result<[RESPValue], RedisError> = await ask { adapter, continuation in
            adapter.request(commands, at: master) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }

    // MARK: Reports

    /// What is wrong with Redis, or nil if nothing is.
    func problem() async -> String? {
        await ask { adapter, continuation in
            adapter.health { continuation.resume(returning: $0) }
        }
    }

    /// The answer to `/health/redis`.
    func health() async -> String { await problem().map { AdminRoutes.redisUnhealthy($0) } ?? AdminRoutes.redisHealthy }

    private func ping() async -> UInt64? {
        let start = MonotonicClock.now()
        let isAnswered: Bool = await ask { adapter, continuation in
            adapter.request([RESPCommand("PING")]) { continuation.resume(returning: (try? $0.get()) != nil) }
        }
        return isAnswered ? (MonotonicClock.now() - start).nanoseconds / 1000 : nil
    }

    /// The Redis section of `/status`.
    func report(connections: Int) async -> RedisReport {
        let info: [String: String]? = await ask { adapter, continuation in
            adapter.info { continuation.resume(returning: $0) }
        }
        let ping = info == nil ? nil : await ping()
        let status = await status()
        let masters = status.masters.map {
            RedisReport.Master(address: $1.server, slots: $0, isUp: $1.isUp, reason: $1.reason)
        }
        return RedisReport(
            status: RedisReport.Status(
                isEnabled: true,
                isPubSubEnabled: configuration.redisPubSubEnabled,
                localConnections: connections,
                isFallback: status.isFallback
            ),
            stats: info.map { RedisReport.Stats(info: $0) } ?? .unavailable,
            link: RedisReport.Link(
                isUp: status.isUp,
                breaker: status.breaker.rawValue,
                breakerOpenings: status.breakerOpenings,
                attempts: status.attempts,
                reason: status.reason,
                connections: status.connections,
                pingMicroseconds: ping,
                publishToReceiveMicroseconds: status.probeLatency.map { $0.nanoseconds / 1000 },
                failovers: status.switches
            ),
            masters: masters.isEmpty ? nil : masters.sorted { $0.address < $1.address }
        )
    }

    /// No name begins with `redis_`, because redis_exporter uses that prefix.
    static var metrics: [Metric<RedisAdapterStatus>] {
        [
            Metric("backplane_connections", .gauge, "Open connections to Redis, by type.", by: "type") { status in
                ["pool", "publisher", "subscriber", "reader", "writer", "sentinel"].map {
                    ($0, status.connections[$0] ?? 0)
                }
            },
            Metric("backplane_operations_total", .counter, "Requests to Redis, by purpose.", by: "use") {
                [
                    ("publish", $0.counters.published), ("append", $0.counters.appended), ("pool", $0.poolRequests),
                ]
            },
            Metric("backplane_up", .gauge, "1 while rooms go through Redis.") { $0.isUp ? 1 : 0 },
            Metric("backplane_master_up", .gauge, "1 for each connected master, if there are several.", by: "master") {
                $0.masters.map { ($0.status.server, $0.status.isUp ? 1 : 0) }
            },
            Metric("backplane_fallback", .gauge, "1 while rooms are served locally.") { $0.isFallback ? 1 : 0 },
            Metric("backplane_breaker", .gauge, "1 for the circuit breaker's state.", by: "state") { status in
                ["closed", "open", "half-open"].map { ($0, status.breaker.rawValue == $0 ? 1 : 0) }
            },
            Metric("backplane_breaker_openings_total", .counter, "Times that the circuit breaker opened.") {
                $0.breakerOpenings
            },
            Metric("backplane_attempts_total", .counter, "Attempts to connect the backplane.") { $0.attempts },
            Metric("backplane_received_total", .counter, "Messages received on channels.") { $0.counters.received },
            Metric("backplane_read_total", .counter, "Messages read from streams.") { $0.counters.read },
            Metric("backplane_local_total", .counter, "Messages delivered on this node only.") {
                $0.counters.localBroadcasts
            },
            Metric("backplane_retried_total", .counter, "Publishes and requests sent again.") {
                $0.counters.retried + $0.poolRetries
            },
            Metric(
                "backplane_unplaced_total",
                .counter,
                "Messages dropped because they reached a stored room by Redis's PUBLISH instead of its stream."
            ) {
                $0.counters.unplaced
            },
            Metric("backplane_foreign_peers", .gauge, "Nodes that respond, but are not registered in this Redis.") {
                $0.foreignPeers.count
            },
            Metric("backplane_resets_total", .counter, "Rooms whose stream was reset.") { $0.counters.resets },
            Metric("backplane_failovers_total", .counter, "Redis masters that were replaced.") { $0.switches },
            Metric("backplane_latency_seconds", .gauge, "Time from publishing a probe to receiving it.", by: []) {
                $0.probeLatency.map { [([], $0.seconds)] } ?? []
            },
        ]
    }

    func broadcasts() async -> UInt64 { await status().counters.broadcasts }

    func addMetrics(to snapshot: inout MetricSnapshot) async {
        snapshot.add(RedisBridge.metrics, of: await status())
    }

    // MARK: Settings

    private static func topology(_ configuration: ClusterConfiguration) -> RedisTopology {
        // Without rooms, only the server in the URL is monitored.
        switch configuration.redisPubSubEnabled ? configuration.redis.topology : .single {
        case .single: .single
        case .cluster: .cluster
        case .sharded: .sharded
        }
    }

    static func settings(
        _ configuration: ClusterConfiguration,
        own: ClusterConfiguration.Node,
        seed: UInt64
    ) throws -> RedisAdapterSettings {
        let redis = configuration.redis
        let url = try RedisURL(redis.url.text)
        var settings = RedisAdapterSettings()
        settings.server = RedisAdapterSettings.Address(host: url.host, port: url.port)
        settings.user = url.user
        settings.password = url.password
        settings.database = url.database
        if url.isTLS {
            settings.tls = try TLSContext(
                authorities: redis.tlsAuthorities,
                certificate: redis.tlsCertificate,
                key: redis.tlsKey
            )
            settings.tlsAlias = redis.tlsAlias
        }
        func addresses(_ list: [String]) -> [RedisAdapterSettings.Address] {
            (ClusterConfiguration.Redis.addresses(list) ?? []).map {
                RedisAdapterSettings.Address(host: $0.host, port: $0.port)
            }
        }
        settings.otherServers = addresses(redis.servers)
        settings.replicas = addresses(redis.replicas)
        settings.sentinels = addresses(redis.sentinels)
        settings.sentinelMaster = redis.sentinelMaster
        settings.sentinelUser = redis.sentinelUser
        settings.sentinelPassword = redis.sentinelPassword.text
        settings.isPubSubEnabled = configuration.redisPubSubEnabled
        settings.poolMinimum = redis.poolMinimum
        settings.poolSize = redis.poolSize
        settings.maxConnections = redis.maxConnections
        settings.connectTimeout = redis.connectTimeout
        settings.socketTimeout = redis.socketTimeout
        settings.retryOnTimeout = redis.retryOnTimeout
        settings.retryAttempts = redis.retryAttempts
        let peers = configuration.nodes.filter { $0.id != own.id }
        for peer in peers {
            settings.peers[peer.id] = RedisAdapterSettings.Address(host: peer.host, port: peer.gatewayPort)
        }
        var backplane = BackplaneSettings()
        backplane.node = own.id
        backplane.peers = peers.map(\.id)
        backplane.deployment = "\(url.database)"
        backplane.topology = topology(configuration)
        if backplane.topology == .sharded {
            backplane.deployment += "/" + SlotMap.fingerprint(of: [settings.server] + settings.otherServers)
        }
        backplane.prefix = redis.channelPrefix
        backplane.broadcastRoom = configuration.gateway.broadcastRoom
        backplane.namespaces = NamespaceTable(configuration)
        backplane.usesPattern = redis.subscribe == .pattern
        backplane.retryOnTimeout = redis.retryOnTimeout
        backplane.retryAttempts = redis.retryAttempts
        backplane.socketTimeout = redis.socketTimeout
        backplane.retryBase = redis.retryBase
        backplane.retryCeiling = redis.retryCeiling
        backplane.probeInterval = redis.probeInterval
        backplane.readers = redis.streamReaders
        backplane.waitReplicas = redis.waitReplicas
        backplane.waitTimeout = redis.waitTimeout
        backplane.idempotencyWindow = configuration.limits.idempotencyWindow
        backplane.pendingPublishes = configuration.limits.pendingPublishes
        backplane.historyLimit = configuration.limits.historyPage
        backplane.seed = seed
        settings.backplane = backplane
        return settings
    }

    // MARK: Events

    /// Writes an event to the log and to the list of events.
    static func note(_ event: BackplaneEvent, _ events: EventLog, _ logger: Logger) {
        switch event {
        case .up(let attempts):
            events.append(kind: "redis", "rooms go through Redis")
            logger.notice("rooms go through Redis", metadata: ["attempts": "\(attempts)"])
        case .lost(let reason):
            events.append(kind: "redis", "the connections to Redis are lost: \(reason)")
            logger.warning("the connections to Redis are lost", metadata: ["reason": "\(reason)"])
        case .fallback(let reason):
            events.append(kind: "redis", "rooms are served on this node only: \(reason)")
            logger.error(
                "rooms are served on this node only, and guaranteed publishes are refused",
                metadata: [
                    "reason": "\(reason)", "advice": "redis-cli ping; check redis.url, the network, the firewall",
                ]
            )
        case .recovered:
            events.append(kind: "redis", "rooms reach other nodes again")
            logger.notice("rooms reach other nodes again")
        case .breaker(let state):
            events.append(kind: "breaker", "the circuit breaker of Redis is \(state.rawValue)")
            logger.info("circuit breaker", metadata: ["state": "\(state.rawValue)"])
        case .unplaced(let room):
            logger.warning(
                "a message on the channel of a guaranteed room is dropped: it has no position in the room's stream",
                metadata: [
                    "room": "\(room)",
                    "advice": "publish through a node, or make the room best_effort; all nodes need the same class",
                ]
            )
        case .refused(let reason):
            events.append(kind: "redis", "Redis refused: \(reason)")
            logger.warning("Redis refused", metadata: ["reason": "\(reason)"])
        case .evicts(let policy):
            events.append(kind: "redis", "Redis may delete rooms: maxmemory-policy is \(policy)")
            logger.warning(
                "Redis deletes rooms when its memory is full",
                metadata: [
                    "maxmemory-policy": "\(policy)",
                    "advice": "set it to noeviction, with CONFIG SET or in your provider's settings",
                ]
            )
        case .roomReset(let room):
            events.append(kind: "redis", "the stream of \(room) was reset")
            logger.warning("a room's stream was reset: earlier positions are invalid", metadata: ["room": "\(room)"])
        case .foreignPeer(let peer):
            events.append(kind: "redis", "\(peer) responds but is not registered in this Redis")
            logger.warning("\(foreignPeerWarning(peer))")
        case .sharedChannels(let deployment):
            events.append(kind: "redis", sharedChannelsWarning(deployment))
            logger.warning("\(sharedChannelsWarning(deployment))")
        }
    }

    static func sharedChannelsWarning(_ deployment: String) -> String {
        "another deployment (database \(deployment)) uses the same Redis channels, so best-effort messages "
            + "reach the clients of both: give each its own redis.channel_prefix"
    }

    static func foreignPeerWarning(_ peer: String) -> String {
        "\(peer) responds but is not registered in this node's Redis: it uses another one, or cannot reach this one"
    }
}
