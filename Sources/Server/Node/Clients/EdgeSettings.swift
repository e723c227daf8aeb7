import ClusterConfiguration
import EventLoops
import Gateway
import Locks
import NIOCore
import NodeAccess
import NodeLimits
import NodeSettings
import Sessions

/// Installs the HTTP clients for backend hooks in each shard's `ClientEdge`, and gives the edges the settings of each
/// reload.
final class EdgeSettings: Sendable {
    private let setup: NodeSetup
    private let shards: [GatewayShard]
    private let keys: NodeAPIKeys
    /// By shard.
    private let hooks: RankedLock<[ShardHooks]>

    /// Call it before the edges have clients.
    init(_ setup: NodeSetup, _ shards: [GatewayShard]) async throws {
        self.setup = setup
        self.shards = shards
        let keys = NodeAPIKeys(setup, shards)
        var installed: [ShardHooks] = []
        for shard in shards {
            let endpoints = shard.configuration.hookEndpoints
            let backends = try ShardHooks(setup.configuration, endpoints, keys, setup.isolation, for: shard)
            try await shard.loop.loop.submit { backends.install() }.get()
            installed.append(backends)
        }
        self.keys = keys
        hooks = RankedLock(.registry, installed)
    }

    func followReloads() { setup.live.follow { [self] running, _ in try prepare(running) } }

    /// Does the work of a reload that can fail, and returns the closure that puts the new settings into effect.
    private func prepare(_ running: ClusterConfiguration) throws -> @Sendable () -> Void {
        // A reload may add the first hook, which needs libcurl. Nil is the logger, so proxies are not logged.
        try running.prepareHTTPClients(nil)
        // It may also add the first rooms of the class `retained`, which need their own audit file.
        try setup.audit.openRoomsLog(for: running)
        let quotas = setup.quotas(under: running)
        var gateway = GatewayConfiguration(running, setup, quotas)
        gateway.publishQuota = UserRates(running)
        gateway.addressQuota = AddressRates(running)
        let endpoints = gateway.hookEndpoints
        let backends = try zip(shards, hooks.withLock { $0 }).map { shard, former in
            try ShardHooks(running, endpoints, keys, setup.isolation, for: shard, after: former)
        }
        return { [self, gateway] in
            setup.quotas = quotas
            hooks.withLock { $0 = backends }
            for (shard, backends) in zip(shards, backends) {
                shard.loop.loop.execute {
                    backends.install()
                    shard.edge.adopt(gateway)
                }
            }
        }
    }
}
