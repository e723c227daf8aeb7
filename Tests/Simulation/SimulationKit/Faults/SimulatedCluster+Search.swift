import Broker
import LogStorage
import PeerProtocol
import Primitives

/// How a starting process finds its cluster, and learns from others that its disk was rolled back. The decisions are
/// those of `DirectoryVerdict`, `ClusterSearch`, `StartHistory` and `PeerWatermarks`.
extension SimulatedCluster {
    /// The node has opened its log. Its brokers start when the search ends.
    func search(_ node: SimulatedNode, _ recovery: Recovery, _ verdict: DirectoryVerdict) {
        let founders = nodes.filter { !$0.isSpare }
        var situation = node.isSpare ? ClusterSearch.Situation.joining : .founding
        if node.hasFounded || node.hasBelonged {
            let members = newestControl?.members.map { ($0.id, $0.name) } ?? founders.map { ($0.id, $0.name) }
            let others = Dictionary(uniqueKeysWithValues: members.filter { $0.0 != node.id })
            situation = .member(others: others, isCopy: verdict.isClone, isAlone: false)
        }
        let search = ClusterSearch(
            situation,
            listed: founders.map(\.name),
            own: node.name,
            node: node.id,
            cluster: node.isSpare && !node.hasBelonged ? nil : newestControl?.cluster,
            hasRebooted: verdict.hasRebooted,
            now: now
        )
        node.bootstrap = (search, recovery, verdict)
        for waiting in nodes { stepSearch(waiting) }
        keepSearching(node, life: node.life)
    }

    private func keepSearching(_ node: SimulatedNode, life: UInt32) {
        guard node.life == life, node.bootstrap != nil, simulation.failures.isEmpty else { return }
        after(.milliseconds(20)) { [unowned self] in
            if node.life == life { stepSearch(node) }
            keepSearching(node, life: life)
        }
    }

    func stepSearch(_ node: SimulatedNode) {
        guard case (var search, let recovery, let verdict)? = node.bootstrap else { return }
        if case .wait = search.step(at: now) {
            for peer in nodes where peer !== node { introduce(node, &search, to: peer) }
        }
        node.bootstrap = (search, recovery, verdict)
        switch search.step(at: now) {
        case .wait: return
        case .refuse(let reason):
            guard node.wasCloned else { return fail("node \(node.id) is refused, but was never cloned: \(reason)") }
            crash(node, .kill)
            return restart(node, after: .milliseconds(500))
        case .found(let founders):
            let wanted = nodes.filter { !$0.isSpare }.map(\.id)
            guard founders.values.sorted() == wanted else { return fail("node \(node.id) founds \(founders)") }
            node.hasFounded = true
        case .enter:
            if let loss = search.loss {
                checkReportedLoss(loss, at: node)
                if !verdict.isClone { sometimes.note(.lossToldAtStart) }
            }
        }
        node.bootstrap = nil
        if case .restored = verdict.admission(reportedLoss: search.loss, isMoved: false) {
            node.doubt()
            node.history.distrust()
        }
        node.directory.adopt()
        begin(node, recovery)
    }

    /// A handshake. These links carry no messages, so each step of the search reconnects them.
    private func introduce(_ node: SimulatedNode, _ search: inout ClusterSearch, to peer: SimulatedNode) {
        search.part(from: peer.id)
        guard peer.isRunning || peer.bootstrap != nil, !peer.isPaused, network.isOpen(node.index, peer.index) else {
            return
        }
        var process = node.process
        process.isAsking = search.introduction.isAsking
        if let reason = objection(of: peer, to: process) {
            return search.refused("refused by the peer: \(reason)", at: now)
        }
        let theirs =
            peer.bootstrap?.search.introduction ?? Introduction(standing: .member, cluster: newestControl?.cluster)
        if let reason = search.refusal(of: peer.name, theirs) {
            return fail("node \(node.id) refuses \(peer.id): \(reason)")
        }
        if let lack = lack(of: node, knownBy: peer) { search.wentBack(lack) }
        peer.duplicates.accept(process)
        search.meet(peer.name, peer.id, theirs)
    }

    // MARK: Watermarks

    /// Sends the node's watermark to its reachable peers, and saves theirs. Called on every tick.
    func exchangeWatermarks(_ node: SimulatedNode) {
        guard now >= node.nextWatermark, let store = node.store else { return }
        node.nextWatermark = now + DiskWatermark.interval
        let mark = DiskWatermark(incarnation: node.process.incarnation, record: store.durableLSN)
        for peer in nodes where peer !== node && peer.isRunning && !peer.isPaused {
            guard network.pairs[network.pair(node.index, peer.index)].isConnected,
                !isCut(from: node.index, to: peer.index)
            else { continue }
            peer.watermarks.hear(mark, from: node.id)
        }
        if let bytes = node.watermarks.takeUnsaved(at: now) { node.savedWatermarks = bytes }
    }

    /// Describes the loss that the peer's watermark reveals on the node's disk, if any.
    func lack(of node: SimulatedNode, knownBy peer: SimulatedNode) -> String? {
        guard let known = peer.watermarks[node.id] else { return nil }
        return node.history.compare(known).map { "\(DuplicateCheck.wentBack): \($0)" }
    }

    /// If a node learns of a rollback after its brokers have started, it exits and restarts in doubt.
    func refused(_ node: SimulatedNode, _ reason: String) {
        log { "node \(node.id) is refused: \(reason)" }
        guard reason.hasPrefix(DuplicateCheck.wentBack) else { return }
        checkReportedLoss(reason, at: node)
        node.doubt()
        sometimes.note(.lossToldLater)
        crash(node, .kill)
        restart(node, after: .milliseconds(50))
    }

    private func checkReportedLoss(_ loss: String, at node: SimulatedNode) {
        log { "node \(node.id) learns: \(loss)" }
        if !node.isUnaware, !node.isInDoubt, !node.wasCloned {
            fail("node \(node.id) is told of a loss, and nobody restored or copied its disk: \(loss)")
        }
    }
}
