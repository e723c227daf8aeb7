import Broker
import PeerProtocol
import Primitives

/// A second process of a node, started on a clone of its disk. It stays out of the cluster until `ClusterSearch` admits
/// it.
final class Clone {
    let node: SimulatedNode
    let image: DiskImage
    fileprivate let directory: SimulatedDirectory
    fileprivate let process: DuplicateCheck.Process
    fileprivate var search: ClusterSearch
    /// The `life` of each node that has accepted it, by node index.
    fileprivate var links: [Int: UInt32] = [:]

    fileprivate init(
        of node: SimulatedNode,
        _ image: DiskImage,
        _ directory: SimulatedDirectory,
        _ search: ClusterSearch
    ) {
        self.node = node
        self.image = image
        self.directory = directory
        self.search = search
        process = DuplicateCheck.Process(
            name: node.name,
            node: node.id,
            incarnation: image.history.number(after: image.starts) << 32 | 0xffff_ffff,
            isAsking: search.introduction.isAsking
        )
    }
}

/// Two processes with one identity, and how their peers respond.
extension SimulatedCluster {
    /// Takes a disk image, or starts a process from the last image. The original may be running, cut off or down.
    func cloneDisk() {
        let node = nodes[fragileNode]
        guard let image = node.image else { return takeImage(of: node) }
        guard clone == nil, let control = latestControl, control.featureLevel >= FeatureLevel.oldestServed,
            mayRollBack(node, to: image)
        else { return }
        node.image = nil
        node.wasCloned = true
        var directory = image.directory
        directory.copyElsewhere()
        let verdict = directory.open(hasLogHoles: false)
        let others = control.members.filter { $0.id != node.id }
        let search = ClusterSearch(
            .member(
                others: Dictionary(uniqueKeysWithValues: others.map { ($0.id, $0.name) }),
                isCopy: verdict.isClone,
                isAlone: false
            ),
            listed: control.members.map(\.name),
            own: node.name,
            node: node.id,
            cluster: control.cluster,
            now: now
        )
        let made = Clone(of: node, image, directory, search)
        clone = made
        log { "a clone of node \(node.id) starts" }
        step(made)
    }

    private func step(_ clone: Clone) {
        guard self.clone === clone, simulation.failures.isEmpty else { return }
        for peer in nodes where peer !== clone.node && !peer.isOutside {
            if let life = clone.links[peer.index], life != peer.life {
                clone.links[peer.index] = nil
                clone.search.part(from: peer.id)
            }
            if clone.links[peer.index] == nil, peer.isRunning, !peer.isPaused { introduce(clone, to: peer) }
        }
        switch clone.search.step(at: now) {
        case .wait: after(.milliseconds(20)) { [unowned self] in step(clone) }
        case .enter: takeOver(clone)
        case .refuse(let reason):
            log { "the clone of node \(clone.node.id) is refused: \(reason)" }
            sometimes.note(.copyRefused)
            self.clone = nil
        case .found: fail("a clone of node \(clone.node.id) founds a cluster")
        }
    }

    private func introduce(_ clone: Clone, to peer: SimulatedNode) {
        if let reason = objection(of: peer, to: clone.process) {
            return clone.search.refused("refused by the peer: \(reason)", at: now)
        }
        let theirs = Introduction(standing: .member, cluster: latestControl?.cluster)
        if let reason = clone.search.refusal(of: peer.name, theirs) {
            return fail("a clone of node \(clone.node.id) refuses \(peer.id): \(reason)")
        }
        // The newer link replaces that of a process that was silent.
        drop(peer.index, clone.node.index, tellFirst: .zero, tellSecond: networkRandom.microseconds(0...2000))
        peer.duplicates.accept(clone.process)
        clone.links[peer.index] = peer.life
        clone.search.meet(peer.name, peer.id, theirs)
    }

    /// The clone replaces the original.
    private func takeOver(_ clone: Clone) {
        let node = clone.node
        // The clone cannot ask members that have joined since its image was taken.
        let linked = clone.image.members.map(self.node).filter { peer in
            peer !== node && peer.isRunning && network.pairs[network.pair(peer.index, node.index)].isConnected
        }
        guard !node.isRunning || linked.isEmpty else {
            return fail("a clone of node \(node.id) takes part, and so does its original with \(linked.map(\.id))")
        }
        self.clone = nil
        // Without links, the original can do nothing any more.
        crash(node, .kill)
        node.restore(clone.image)
        node.starts = clone.process.incarnation >> 32
        node.image = nil
        node.directory = clone.directory
        node.doubt()
        node.directory.adopt()
        sometimes.note(.copyTookOver)
        log { "a clone of node \(node.id) takes its place" }
        start(node)
    }

    /// Returns why a node refuses a link to the process, as the mesh decides it.
    func objection(of node: SimulatedNode, to process: DuplicateCheck.Process) -> String? {
        var linked: [(process: DuplicateCheck.Process, heard: Instant?)] = []
        for peer in nodes where peer !== node && peer.id == process.node {
            if network.pairs[network.pair(node.index, peer.index)].isConnected {
                linked.append((peer.process, network.directions[network.link(peer.index, node.index)].heard))
            }
            if let clone, clone.node === peer, clone.links[node.index] == node.life, clone.process != process {
                linked.append((clone.process, now))
            }
        }
        return node.duplicates.objection(to: process, linked: linked, at: now, aliveWithin: .milliseconds(500))
    }
}
