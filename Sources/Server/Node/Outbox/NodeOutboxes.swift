import Broker
import ClusterConfiguration
import Hubs
import Locks
import NodeMonitoring
import NodeSettings
import Rooms

/// Runs a `NodeOutbox` for each `[[postgres_outbox]]` of the running configuration.
final class NodeOutboxes: Sendable {
    private let node: NodeRuntime
    private let shards: BrokerShards
    /// Lets an outbox query other nodes (`OutboxOwnerCheck`). Nil on a standalone node.
    private let relay: AdminRelay?
    /// Nil once the node has stopped.
    private let running = Lock<[NodeOutbox]?>([])

    /// Starts the outboxes, and follows reloads of the configuration. A row can call methods of the HTTP API, so create
    /// this only once the shards can serve all of them.
    init(_ node: NodeRuntime, _ shards: BrokerShards, _ relay: AdminRelay?) {
        self.node = node
        self.shards = shards
        self.relay = relay
        // The temporary node that `vencejo restore` starts on a backup must not consume the table's rows.
        guard !node.setup.isBackupViewer else { return }
        adopt(node.configuration.postgresOutboxes)
        // A reload calls the outer closure to prepare, and the inner one to put the new configuration into effect.
        node.setup.live.follow { [self] running, _ in { self.adopt(running.postgresOutboxes) } }
    }

    /// Starts, stops and replaces outboxes so that they match `sections`. A new outbox may resend a row that its
    /// predecessor has sent, but the partitions of stored rooms recognize the row and do not publish it twice.
    private func adopt(_ sections: [PostgresOutboxSection]) {
        let map = shards.runtimes[0].broker.settings.hub.map
        running.withLock { running in
            guard let former = running else { return }
            for outbox in former where !sections.contains(outbox.section) { outbox.stop() }
            running = sections.map { section in
                if let kept = former.first(where: { $0.section == section }) { return kept }
                let runtime = shards.runtimes[map.shard(of: map.partition(of: RoomName(section.failedRoom)))]
                let outbox = NodeOutbox(section, runtime, node, relay)
                outbox.start()
                return outbox
            }
        }
    }

    func samples() async -> [OutboxSample] {
        var samples: [OutboxSample] = []
        for outbox in running.withLock({ $0 }) ?? [] {
            if let sample = await outbox.sample() { samples.append(sample) }
        }
        return samples
    }

    func stop() async {
        for outbox in running.withLock({ $0.take() }) ?? [] {
            outbox.stop()
            // `stop` only queues work on the outbox's event loop. `sample` queues behind that work, and so awaits it.
            _ = await outbox.sample()
        }
    }
}
