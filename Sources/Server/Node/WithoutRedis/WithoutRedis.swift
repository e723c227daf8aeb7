import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Hubs
import LogStorage
import NodeKit
import Rooms

/// Replaces the Redis adapter in a build without it (see Package.swift). It has no instances.
enum RedisBridge: Sendable {
    func health() async -> String { switch self {} }
    func report(connections: Int) async -> RedisReport { switch self {} }
    func addMetrics(to snapshot: inout MetricSnapshot) async {}
    static var metrics: [Metric<Void>] { [] }
    func stop() async {}
    func receive(_ requests: [RoomRequest]) {}
    func follow(_ namespaces: NamespaceTable) {}
    func settle() -> Bool { switch self {} }

    static func detour(
        _ setup: NodeSetup,
        on shard: Shard,
        _ events: EventLog,
        hub: @escaping (Int, HubMessage) -> Void
    ) throws -> RedisBridge? {
        throw NodeError.withoutRedis
    }
}

extension NodeService {
    static func startRedisMode(_ setup: NodeSetup, _ parts: inout RunningParts) async throws -> NodeBackplane {
        throw NodeError.withoutRedis
    }

    static func startPool(_ setup: NodeSetup, on shard: Shard, _ events: EventLog) async throws -> RedisBridge? {
        if setup.configuration.redisEnabled { throw NodeError.withoutRedis }
        return nil
    }

    /// There are none to copy, because the node exits if a takeover is in progress.
    static func followRedisRevocations(_ node: NodeRuntime, _ report: NodeReport) -> Task<Void, any Error> { Task {} }

    /// A node without the adapter exits if the rooms are still in Redis, so there is never anything to finish.
    static func takeoverRoute(_ node: NodeRuntime, _ report: NodeReport) -> @Sendable (Bool) async -> TakeoverReport {
        { _ in TakeoverReport(state: await node.takeover.record() == nil ? .done : .redis) }
    }
}

/// No takeover can finish without the adapter.
struct TakeoverFence {
    init(_ setup: NodeSetup) {}

    func raise(_ redis: RedisBridge, _ writer: LogWriter) {}
}
