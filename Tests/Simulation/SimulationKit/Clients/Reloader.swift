import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms
import Sessions

/// An operator who keeps reloading single nodes, so that their files differ in a namespace that only `ClassWatcher`
/// uses. The other clients must notice nothing, and in the end the cluster must agree on the file that most nodes have.
final class Reloader: Client {
    private lazy var random = Xoshiro256(seed: SplitMix64.mix(simulation.scenario.seed &+ 8))

    override func begin() {
        guard !isStopped, simulation.isFaultPhase else { return }
        let nodes = simulation.clusters.flatMap(\.nodes).filter(Reloader.canReload)
        if !nodes.isEmpty { reload(random.pick(nodes), adding: random.pick([ClassWatcher.prefix, "spare:b"])) }
        after(random.milliseconds(10...400)) { [unowned self] in begin() }
    }

    private static func canReload(_ node: SimulatedNode) -> Bool {
        node.isRunning && !node.isAbandoned && !node.hasOldConfiguration
    }

    private func reload(_ node: SimulatedNode, adding prefix: String) {
        let isBestEffort = prefix == ClassWatcher.prefix && simulation.scenario.has(.classChanges)
        let prefix = Array(prefix.utf8)
        let policy = NamespacePolicy(prefix: prefix, deliveryClass: isBestEffort ? .bestEffort : .guaranteed)
        for (shard, broker) in node.brokers.enumerated() {
            var own = broker.settings.shared
            own.namespaces = NamespaceTable(
                own.namespaces.policies + [policy],
                limits: own.namespaces.limits
            )
            let event = NodeEvent.edge(shard: shard) { [own, unowned broker, unowned self] edges in
                // A standby with other namespaces than its primary cannot be promoted.
                if !simulation.scenario.has(.standby) {
                    broker.onSettingsReloaded(own, keyedRooms: broker.hub.keyedRooms)
                }
                var configuration = edges.browsers.configuration
                configuration.namespaces.removeAll { $0.prefix.starts(with: "spare:".utf8) }
                configuration.namespaces.insert(GatewayNamespace(prefix: prefix), at: 0)
                edges.browsers.adopt(configuration)
                simulation.sometimes.note(.reloaded)
            }
            simulation.schedule(event, at: node, life: node.life, time: simulation.now)
        }
    }

    override func check(in cluster: SimulatedCluster) {
        let members = cluster.latestControl?.members.map(\.id) ?? []
        let nodes = cluster.nodes.filter { Reloader.canReload($0) && members.contains($0.id) }
        guard cluster.isUpgraded, !simulation.scenario.has(.standby), nodes.count > members.count / 2 else { return }
        for node in nodes { reload(node, adding: "spare:last") }
        simulation.wait(.seconds(30), "the cluster agrees on the last file") {
            let agreed = cluster.latestControl?.agreed?.settings.namespaces
            return agreed?.policy(for: RoomName("spare:last")).prefix.elementsEqual("spare:last".utf8) == true
        }
    }
}
