import Access
import ClusterConfiguration
import EventLoops
import Gateway
import Locks
import NIOCore
import NodeSettings
import Sessions

/// The keys between a node and its backends, in both directions. They follow reloads of the configuration.
final class NodeAPIKeys: Sendable {
    private struct LastKeyRemoved: Error, CustomStringConvertible {
        let description = "removing the last API key would open the API to every local program: that needs a restart"
    }

    private let shards: [GatewayShard]
    private let outgoing = RankedLock(.registry, "")

    init(_ setup: NodeSetup, _ shards: [GatewayShard]) {
        self.shards = shards
        use(setup.configuration)
        let startedWithKeys = !setup.configuration.allAPIKeys.isEmpty
        setup.live.add(["auth.api_key", "auth.hook_key", "api_key"]) { [self, live = setup.live] new in
            if new.allAPIKeys.isEmpty, startedWithKeys || !live.current.allAPIKeys.isEmpty { throw LastKeyRemoved() }
            return { self.use(new) }
        }
    }

    /// What the node sends to hooks and RPC backends. May be empty.
    var hookKey: String { outgoing.withLock { $0 } }

    private func use(_ configuration: ClusterConfiguration) {
        outgoing.withLock { $0 = configuration.auth.hookKey.text }
        let keys = configuration.allAPIKeys.map { entry in
            BackendKey(
                name: entry.name,
                secret: Array(entry.key.text.utf8),
                prefixes: entry.prefixes.map { Array($0.utf8) }
            )
        }
        for shard in shards { shard.loop.loop.execute { shard.edge.apiKeys = keys } }
    }
}
