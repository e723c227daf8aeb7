import Broker
import Detours
import Primitives

/// What the mesh does when a link is blocked. `Route` decides, as in production.
extension SimulatedCluster {
    var detourAfter: Interval { Route.timeout(suspectAfter: swarm.broker.suspectAfter) }

    /// Called on every tick.
    func followRoutes(of node: SimulatedNode) {
        guard node.takesDetours else { return }
        for peer in nodes where peer !== node && !peer.isOutside {
            let a = node.index
            let b = peer.index
            if a < b, network.pairs[network.pair(a, b)].carrier != nil,
                // Without its acknowledgements, TCP stalls in the other direction too.
                node.routes[b].needsDirectLink(heard: min(heard(peer, at: node), heard(node, at: peer)), at: now)
            {
                after(swarm.latency * 4) { [unowned self] in returnToDirectPath(a, b) }
            }
            guard node.routes[b].startQuestion(heard: heard(peer, at: node), at: now) else { continue }
            after(swarm.latency * 2) { [unowned self] in askForDetour(from: node, to: peer) }
        }
    }

    private func heard(_ peer: SimulatedNode, at node: SimulatedNode) -> Instant {
        network.directions[network.link(peer.index, node.index)].heard
    }

    private func askForDetour(from node: SimulatedNode, to peer: SimulatedNode) {
        func hears(_ listener: SimulatedNode, _ speaker: SimulatedNode) -> Bool {
            listener.routes[speaker.index].mayCarryDetour(heard: heard(speaker, at: listener), at: now)
        }
        guard node.takesDetours, peer.takesDetours else { return }
        let carriers = nodes.filter { third in
            third !== node && third !== peer && third.takesDetours && hears(node, third) && hears(third, peer)
                && network.isOpen(node.index, third.index)
        }
        guard !carriers.isEmpty,
            node.routes[peer.index].takeOffer(heard: heard(peer, at: node), at: now) == .takeDetour
        else { return }
        let carrier = networkRandom.pick(carriers).index
        guard network.isOpen(carrier, peer.index), replaceLink(node.index, peer.index, through: carrier) else { return }
        sometimes.note(.detourTaken)
    }

    private func returnToDirectPath(_ a: Int, _ b: Int) {
        guard network.pairs[network.pair(a, b)].carrier != nil, network.isOpen(a, b), nodes[a].takesDetours,
            nodes[b].takesDetours, replaceLink(a, b, through: nil)
        else { return }
        sometimes.note(.detourEnded)
    }

    private func replaceLink(_ a: Int, _ b: Int, through carrier: Int?) -> Bool {
        if network.pairs[network.pair(a, b)].isConnected {
            drop(a, b, tellFirst: nil, tellSecond: nil)
            for (x, y) in [(a, b), (b, a)] where nodes[x].isRunning { handle(.peerDown(y), at: nodes[x]) }
        }
        return carrier.map { nodes[$0].isRunning } != false && link(a, b, through: carrier)
    }

    /// Whether frames from one node to another are held back on their way.
    func isCut(from: Int, to: Int) -> Bool {
        func isCut(_ from: Int, _ to: Int) -> Bool { network.directions[network.link(from, to)].cuts > 0 }
        guard let carrier = network.pairs[network.pair(from, to)].carrier else { return isCut(from, to) }
        return isCut(from, carrier) || isCut(carrier, to) || nodes[carrier].isPaused
    }

    /// The pairs of nodes whose link runs through one of these.
    func detours(through carriers: Int...) -> [(Int, Int)] {
        network.pairs.indices.filter { network.pairs[$0].carrier.map(carriers.contains) == true }
            .map { ($0 / network.count, $0 % network.count) }
    }

    /// Blocks one link until `body` returns. Before that, all nodes must have found all owners again.
    func whileLinkIsBlocked(_ body: () -> Bool) -> Bool {
        let staying = (latestControl?.members ?? []).filter { !$0.isLeaving }.map { node($0.id) }
        var core = staying.filter { $0.takesDetours && !$0.isAbandoned }
        guard core.count >= 3 else { return body() }
        faultRandom.shuffle(&core)
        let a = core[0].index
        let b = core[1].index
        let directions = faultRandom.chance(1, in: 2) ? [(a, b)] : [(a, b), (b, a)]
        log { "link \(a + 1)-\(b + 1) stays blocked" }
        for (from, to) in directions { cut(from: from, to: to) }
        defer { for (from, to) in directions { mend(from: from, to: to) } }
        let isRouted = simulation.wait(detourAfter * 16, "a blocked link takes a detour") {
            network.pairs[network.pair(a, b)].carrier != nil
        }
        return isRouted && body()
    }
}
