import Broker
import ClusterConfiguration
import EventLoops
import Hubs
import LogStorage
import NIOCore
import NodeData
import NodeLimits
import NodeSettings
import PeerProtocol
import Primitives

/// The shards of a node that has brokers. They live as long as their loops.
struct BrokerShards: Sendable {
    /// One for each loop, in the same order.
    let runtimes: [ShardRuntime]

    /// Creates the brokers from what was recovered from the disk.
    init(on loops: Shards, _ node: NodeRuntime, _ cluster: KnownCluster, _ recovery: inout Recovery) throws {
        runtimes = try loops.all.map { shard in
            var settings = try BrokerSettings(
                node.configuration,
                node: node.identity.node,
                nodes: cluster.nodes,
                controlVoters: cluster.voters,
                shard: shard.index,
                shards: loops.count,
                shared: node.agreement.own
            )
            settings.isJoining = cluster.isJoining
            settings.run = node.setup.run
            settings.region = RegionSettings(node.configuration.region)
            settings.nodeSyncs = node.setup.usage.syncs
            settings.nodeComparers = node.setup.usage.comparers
            settings.nodeDeliveries = node.setup.usage.deliveries
            settings.nodeReplies = (node.setup.usage.replies.atOwners, node.setup.usage.replies.forClients)
            settings.hub.nodeSubscriptions = node.setup.usage.subscriptions
            settings.publishesByItself = !node.setup.isBackupViewer
            if node.setup.isBackupViewer { settings.lifecycleRoom = nil }
            settings.doubt = node.storage.directory.record.doubt
            // A group that is missing from an old image may have been added after the image was taken.
            settings.hasLostRecords = node.storage.hasLostRecords || settings.doubt == .all
            settings.agreedFeatureLevel = cluster.members.featureLevel
            // In a single-node cluster, the node's configuration takes effect immediately.
            if let members = node.storage.members, members.nodes.count > 1 { settings.lastAgreed = node.storage.agreed }
            let broker = try Broker(
                settings: settings,
                restored: recovery.takeReplicas(where: settings.isPartitionOfShard),
                now: MonotonicClock.now(),
                wall: WallClock.now()
            )
            return ShardRuntime(shard: shard, broker: broker, node: node)
        }
    }

    func start() async throws {
        for runtime in runtimes { try await runtime.shard.loop.submit { runtime.start() }.get() }
    }

    /// Passes the settings of each reload to the brokers, the webhooks and the Redis clients.
    func followReloads(of node: NodeRuntime) {
        node.setup.live.warn { node.respServer.warning(from: $0, to: $1) }
        node.setup.live.follow { running, file in
            let shared = SharedSettings(running.adoptingSecrets(of: file))
            let keyedRooms = KeyedRooms(running)
            let webhooks = WebhookDefinition.all(in: running)
            let room = running.lifecycleRoom
            let adoptForRedisClients = node.respServer.prepare(running)
            return {
                node.agreement.own = shared
                adoptForRedisClients()
                for runtime in runtimes {
                    runtime.shard.loop.execute {
                        runtime.adopt(shared, keyedRooms, webhooks, feeds: running.feeds, lifecycleRoom: room)
                    }
                }
                // During a takeover, the rooms are still in Redis.
                Task { await node.takeover.bridge()?.follow(node.agreement.own.namespaces) }
            }
        }
    }

    /// A new cluster agrees on its first state within moments, and its first clients should not be refused meanwhile.
    /// A new standby may wait much longer for its primary.
    func awaitCluster() async {
        let deadline = MonotonicClock.now() + .seconds(runtimes[0].broker.settings.region.startsAsStandby ? 1 : 5)
        for runtime in runtimes {
            while (try? await runtime.shard.loop.submit { runtime.broker.knowsCluster }.get()) == false,
                MonotonicClock.now() < deadline
            {
                try? await Task.sleep(for: .milliseconds(5))
            }
        }
    }

    func hasUnsaved() async -> Bool {
        for runtime in runtimes {
            if (try? await runtime.shard.loop.submit { runtime.broker.hasUnsaved }.get()) == true { return true }
        }
        return false
    }

    /// The client connections of the shards.
    var edges: [NodeDrain.Edge] {
        runtimes.map { NodeDrain.Edge(shard: $0.shard, gateway: $0.gateway, resp: $0.resp) }
    }

    /// The leaderships of the shards.
    var leadership: NodeDrain.Leadership {
        NodeDrain.Leadership(
            left: {
                var left = 0
                for runtime in runtimes {
                    left += (try? await runtime.shard.loop.submit { runtime.broker.leadershipsToHandOver }.get()) ?? 0
                }
                return left
            },
            resign: { for runtime in runtimes { runtime.post(.call { $0.broker.resign() }) } },
            standAgain: { for runtime in runtimes { runtime.post(.call { $0.broker.standAgain() }) } },
            isAlone: {
                let first = runtimes[0]
                return (try? await first.shard.loop.submit { first.broker.control.members.count }.get()) == 1
            }
        )
    }
}
