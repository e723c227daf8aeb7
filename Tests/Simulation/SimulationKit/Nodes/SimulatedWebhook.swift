import Broker
import Hubs
import Primitives
import Rooms
import Sessions

/// What `ShardForwarders` does for one webhook on one shard.
final class SimulatedWebhook {
    /// Stands in for the HTTP client.
    private final class Sender: EventReceiver {
        unowned let node: SimulatedNode
        unowned let backend: WebhookBackend
        /// For how many ticks the shard has known that its cluster is not the primary.
        var ticksAsStandby = 0

        init(_ node: SimulatedNode, _ backend: WebhookBackend) { (self.node, self.backend) = (node, backend) }

        func send(_ events: [ForwardedEvent], _ done: @escaping (ForwardFailure?) -> Void) {
            if ticksAsStandby > 5 { node.cluster.fail("node \(node.id) sends a webhook from a standby") }
            backend.receive(events.map(\.json), from: node, done)
        }
    }

    let forwarder: RoomForwarder
    private let broker: Broker
    private let watch: PrefixWatch?
    private let sender: Sender

    /// Returns nil if the shard has none of the webhook's rooms.
    init?(_ backend: WebhookBackend, _ node: SimulatedNode, shard: Int) {
        let (settings, broker) = (backend.settings, node.brokers[shard])
        let map = broker.settings.hub.map
        guard settings.room.map({ map.shard(of: map.partition(of: $0)) == shard }) ?? map.hasRooms(on: shard) else {
            return nil
        }
        let watch = backend.prefix.map {
            broker.watch(
                prefix: $0,
                excluded: RoomForwarder.deadLetterPrefix,
                consumer: settings.consumer,
                backlogLimit: settings.backlogLimit
            )
        }
        self.broker = broker
        self.watch = watch
        sender = Sender(node, backend)
        let progress: RoomForwarder.Progress = { watch?.progress(in: $0) }
        forwarder = RoomForwarder(settings, node.edges[shard].browsers, sender, progress: progress) {
            [unowned node] reason in node.cluster.log { "node \(node.id), webhook: \(reason)" }
        }
    }

    /// Called at the shard's own ticks only, which are rare while it is idle.
    func tick() {
        let isPrimary = (broker.control.region?.role ?? .primary) == .primary
        sender.ticksAsStandby = isPrimary ? 0 : sender.ticksAsStandby + 1
        for room in watch?.takeRooms() ?? [] { forwarder.wake(room) }
        forwarder.tick(isOwner: broker.hub.acceptsOperations && broker.owns(forwarder.homeRoom))
    }
}
