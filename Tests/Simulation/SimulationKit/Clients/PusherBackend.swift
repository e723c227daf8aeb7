import Broker
import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms
import Sessions

/// The receiver of a Pusher app's channel events, and an operator who keeps giving single nodes another `room_prefix`.
/// In the end, the receiver must know exactly the channels that are occupied under the last prefix.
final class PusherBackend: Client {
    /// What `ShardForwarders` does for the app's webhook.
    final class Sender {
        let forwarder: RoomForwarder
        fileprivate let occupancy: PusherOccupancy
        private let broker: Broker

        fileprivate init(_ backend: PusherBackend, _ node: SimulatedNode, shard: Int) {
            let (edge, broker) = (node.edges[shard].browsers, node.brokers[shard])
            self.broker = broker
            occupancy = PusherOccupancy(backend.app(at: node), room: LifecycleCheck.room, edge) {
                broker.lifecycleTable(of: LifecycleCheck.room)
            }
            var settings = RoomForwarder.Settings(name: "pusher", room: LifecycleCheck.room)
            settings.backlogLimit = 256 << 20
            occupancy.configure(&settings)
            forwarder = RoomForwarder(settings, edge, Link(backend, node), progress: { _ in nil }) {
                [unowned backend] in
                if $0.contains("were gone") { backend.hasMissedEvents = true }
            }
        }

        func tick() {
            occupancy.tick(forwarder, isOwner: broker.hub.acceptsOperations && broker.owns(LifecycleCheck.room))
        }
    }

    /// Stands in for the HTTP client.
    private final class Link: EventReceiver {
        private unowned let backend: PusherBackend
        private unowned let node: SimulatedNode

        init(_ backend: PusherBackend, _ node: SimulatedNode) {
            self.backend = backend
            self.node = node
        }

        func send(_ events: [ForwardedEvent], _ done: @escaping (ForwardFailure?) -> Void) {
            let failure = backend.receive(events, from: node)
            node.cluster.schedule(node, .edge(shard: 0) { _ in done(failure) }, after: .milliseconds(2))
        }
    }

    private static let lastPrefix = "ro"

    private lazy var random = Xoshiro256(seed: SplitMix64.mix(simulation.scenario.seed &+ 10))
    /// What the nodes' files say. Each of these gives the same rooms other names.
    private var prefixes: [ObjectIdentifier: String] = [:]
    private var occupied: Set<String> = []
    private var hasMissedEvents = false
    private var isChecking = false

    override var state: String { isChecking ? "the Pusher backend knows \(occupied.sorted())" : "" }

    override func begin() {
        for node in simulation.clusters.flatMap(\.nodes) { install(on: node) }
        step()
    }

    func install(on node: SimulatedNode) {
        guard let map = node.brokers.first?.settings.hub.map, !node.edges.isEmpty else { return }
        let shard = map.shard(of: map.partition(of: LifecycleCheck.room))
        guard node.edges[shard].pusher == nil else { return }
        let sender = Sender(self, node, shard: shard)
        node.edges[shard].pusher = sender
    }

    private func app(at node: SimulatedNode) -> PusherApp.Settings {
        let prefix = isChecking ? PusherBackend.lastPrefix : prefixes[ObjectIdentifier(node)] ?? "room-"
        var app = PusherApp.Settings(id: "1", key: "key", roomPrefix: prefix)
        app.webhookEvents = [.channelOccupied, .channelVacated]
        return app
    }

    private func step() {
        guard !isStopped else { return }
        let node = random.pick(simulation.clusters.flatMap(\.nodes))
        prefixes[ObjectIdentifier(node)] = random.pick(["room-", "room", "r", "nothing:"])
        node.cluster.log { "node \(node.id), Pusher webhook: prefix \(prefixes[ObjectIdentifier(node)] ?? "")" }
        reload(node)
        after(random.milliseconds(20...800)) { [unowned self] in step() }
    }

    private func reload(_ node: SimulatedNode) {
        for edges in node.edges { edges.pusher?.occupancy.app = app(at: node) }
    }

    /// A deposed owner's last request can overtake those of its successor with any webhook, so it is refused here.
    private func receive(_ batch: [ForwardedEvent], from node: SimulatedNode) -> ForwardFailure? {
        let partition = simulation.swarm.partition(of: LifecycleCheck.room)
        guard node.cluster.owner(of: partition) === node, node.cluster.primaryGeneration != nil,
            isStopped || !random.chance(1, in: 8)
        else { return ForwardFailure("refused") }
        let messages = batch.compactMap { (try? JSONMembers($0.json))?.valueText("data") }
        node.cluster.log { "node \(node.id), Pusher webhook: sends \(batch.map(\.offset))" }
        for json in messages.flatMap({ PusherOccupancy.events(in: $0, of: app(at: node)) }) {
            guard let event = try? JSONMembers(json), let channel = event.string("channel") else {
                simulation.fail("the Pusher backend got \(String(decoding: json, as: UTF8.self))")
                continue
            }
            node.cluster.log { "node \(node.id), Pusher webhook: \(String(decoding: json, as: UTF8.self))" }
            if event.string("name") == "channel_occupied" { occupied.insert(channel) } else { occupied.remove(channel) }
        }
        return !isStopped && random.chance(1, in: 16) ? ForwardFailure("no answer", kind: .timeout) : nil
    }

    override func check(in cluster: SimulatedCluster) {
        guard cluster.isUpgraded, !simulation.mayHaveLostWrites else { return }
        isChecking = true
        for node in simulation.clusters.flatMap(\.nodes) { reload(node) }
        let roomKey = "room\t" + PusherBackend.lastPrefix
        let isExact = simulation.wait(.seconds(90), "the Pusher backend knows the occupied channels") {
            guard let table = simulation.messages.tables.agreed(LifecycleCheck.room, in: cluster) else { return false }
            let keys = table.keys.map { String(decoding: $0, as: UTF8.self) }
            let channels = Set(keys.filter { $0.hasPrefix(roomKey) }.map { String($0.dropFirst(roomKey.count)) })
            return keys.filter { $0.hasPrefix("prefix\t") } == ["prefix\t1\t\(PusherBackend.lastPrefix)\t"]
                && (hasMissedEvents || occupied == channels)
        }
        if isExact, !hasMissedEvents { simulation.sometimes.note(.pusherChannelsExact) }
    }
}
