import Broker
import DiskSimulation
import Glibc
import Primitives
import Raft

/// The nemesis: injects temporary faults, which may overlap.
extension SimulatedCluster {
    func scheduleFault() {
        simulation.afterRest(faultRandom.around(swarm.faultSpacing) + .milliseconds(1)) { [unowned self] in
            if simulation.isFaultPhase, injectFault() { scheduleFault() }
        }
    }

    /// Returns false if the cluster has no faults.
    func injectFault() -> Bool {
        guard !swarm.faults.isEmpty else { return false }
        inject(faultRandom.pick(swarm.faults))
        return true
    }

    /// Registers how to heal a fault, and heals it after `interval` at the latest.
    func until(_ interval: Interval, _ heal: @escaping () -> Void) {
        let id = nextHealer
        nextHealer += 1
        healers.append((id, heal))
        after(interval) { [unowned self] in
            guard let row = healers.firstIndex(where: { $0.id == id }) else { return }
            healers.remove(at: row).heal()
        }
    }

    /// If this run has pauses, sometimes aims one at a node, so that it sleeps through a deadline.
    func maybePause(_ node: SimulatedNode, until deadline: Instant) {
        guard simulation.isFaultPhase, swarm.faults.contains(.pause), faultRandom.chance(1, in: 4) else { return }
        after(.zero) { [unowned self] in
            guard simulation.isFaultPhase else { return }
            pause(node)
            until(deadline - now + faultRandom.milliseconds(20...200)) { [unowned self] in resume(node) }
        }
    }

    /// Heals all active faults.
    func healEverything() {
        for healer in healers { healer.heal() }
        healers = []
        clone = nil
    }

    private func someNode() -> SimulatedNode { faultRandom.pick(nodes.filter { !$0.isOutside }) }

    private func inject(_ fault: Fault) {
        trace.note(20, now.nanoseconds)
        sometimes.note(.faultInjected)
        log { "fault \(fault)" }
        switch fault {
        case .kill: die(someNode(), .kill)
        case .powerCut: die(someNode(), .powerCut)
        case .blackout:
            for node in nodes where faultRandom.chance(3, in: 4) { die(node, .powerCut) }
        case .dieInStorage:
            let node = someNode()
            guard node.isRunning else { return }
            if faultRandom.chance(1, in: 2) {
                node.disk.faults.powerOffAt = node.disk.operations + Int(faultRandom.below(12))
            } else {
                node.disk.faults.failSyncAfter = Int(faultRandom.below(4))
                node.disk.faults.syncError = EIO
            }
            node.isSyncBroken = true
        case .pause:
            let node = someNode()
            pause(node)
            until(faultRandom.milliseconds(50...1500)) { [unowned self] in resume(node) }
        case .split:
            var order = Array(nodes.indices)
            faultRandom.shuffle(&order)
            let size = Int(faultRandom.below(UInt64(nodes.count)))
            cutBetween(Array(order.prefix(size)), Array(order.dropFirst(size)), both: true)
        case .isolate:
            let node = someNode().index
            cutBetween([node], nodes.indices.filter { $0 != node }, both: true)
        case .oneWay:
            let node = someNode().index
            let others = nodes.indices.filter { $0 != node }
            if faultRandom.chance(1, in: 2) {
                cutBetween([node], others, both: false)
            } else {
                cutBetween(others, [node], both: false)
            }
        case .blockedLink:
            let (a, b) = somePair()
            cutBetween([a], [b], both: faultRandom.chance(1, in: 2))
        case .reset:
            let (a, b) = somePair()
            reset(a, b)
        case .slowLink:
            let (a, b) = somePair()
            let row = network.link(a, b)
            network.directions[row].slowness = faultRandom.pick([4, 20, 100])
            until(faultRandom.milliseconds(100...2000)) { [unowned self] in network.directions[row].slowness = 1 }
        case .lossyNode:
            let (node, end) = (someNode().index, now + faultRandom.milliseconds(500...3000))
            for other in nodes.indices where other != node {
                losePackets(from: node, to: other, until: end)
                losePackets(from: other, to: node, until: end)
                reportLoss(from: node, to: other, until: end)
                reportLoss(from: other, to: node, until: end)
            }
        case .swizzle: swizzle()
        case .diskStall:
            let node = someNode()
            node.stalledUntil = now + faultRandom.milliseconds(100...1500)
            sometimes.note(.diskStalled)
            until(.zero) {}
        case .diskFull:
            let node = someNode()
            if !node.isSyncBroken, faultRandom.chance(1, in: 2) {
                // Delayed allocation: only the sync finds the disk full.
                node.disk.faults.failSyncAfter = Int(faultRandom.below(4))
                node.disk.faults.syncError = ENOSPC
            }
            node.disk.faults.capacity = node.disk.usedBytes + Int(faultRandom.below(4000))
            until(faultRandom.milliseconds(100...1200)) { node.disk.faults.capacity = nil }
        case .bitFlip: flipBits()
        case .clockJump:
            // A cluster has no time of its own before it knows its members.
            if swarm.agreesOnTime, !isFounded { return }
            var node = someNode()
            let hour: Int64 = 3_600_000
            var offset = faultRandom.pick([-hour, -1000, 0, 1000, hour])
            let wrong = nodes.filter { $0.wallOffset != 0 && $0 !== node }
            if swarm.agreesOnTime, (wrong.count + 1) * 2 >= swarm.nodes {
                // Correct one clock first, because two that change at the same moment could form a majority.
                node = wrong[0]
                offset = 0
            }
            // The others count a corrected clock as wrong until they have measured it again.
            let unproven = nodes.count { $0 !== node && ($0.wallOffset != 0 || now < $0.seemsWrongUntil) }
            if swarm.agreesOnTime, offset != 0, (unproven + 1) * 2 >= swarm.nodes { return }
            if node.wallOffset != 0 { node.seemsWrongUntil = now + .milliseconds(1100) }
            node.wallOffset = offset
            sometimes.note(.clockJumped)
        case .leaderChurn: churn()
        case .join: join()
        case .leave: leave()
        case .rearrange: rearrange()
        case .resign: resign(someNode())
        case .drain: SimulatedDrain(of: someNode()).begin()
        case .longPause: pauseBeyondLeases(someNode())
        case .suspension: Suspension(in: self)?.begin()
        case .restoredDisk: rollBack()
        case .clonedDisk: cloneDisk()
        case .regionLink, .forcedPromotion, .restoredMajority, .permanent, .changedLog:
            preconditionFailure("\(fault) is not repeated")
        }
    }

    private func pauseBeyondLeases(_ node: SimulatedNode) {
        guard node.isRunning, !nodes.contains(where: \.isPaused) else { return }
        pause(node)
        let life = node.life
        // The mesh resets a silent link.
        after(swarm.broker.degradedAfter * 2) { [unowned self] in
            guard node.life == life, node.isPaused else { return }
            for peer in nodes where peer !== node { reset(node.index, peer.index) }
        }
        let length = swarm.broker.presenceGrace + faultRandom.milliseconds(100...500)
        until(length) { [unowned self] in resume(node) }
        guard faultRandom.chance(1, in: 2) else { return }
        after(length + faultRandom.milliseconds(100...1500)) { [unowned self] in
            if simulation.isFaultPhase, node.life == life { die(node, .kill) }
        }
    }

    /// A node hands over its leaderships as in a drain, and later cancels that unless it has died meanwhile.
    private func resign(_ node: SimulatedNode) {
        guard node.isRunning else { return }
        let led = node.brokers.map(\.leadershipsToHandOver).reduce(0, +)
        for broker in node.brokers { broker.resign() }
        let brokers = node.brokers
        until(faultRandom.milliseconds(100...3000)) { [unowned self] in
            let isSame = node.isRunning && zip(brokers, node.brokers).allSatisfy { $0 === $1 }
            guard isSame else { return }
            let left = brokers.map(\.leadershipsToHandOver).reduce(0, +)
            if led > 0, left == 0 { sometimes.note(.resigned) }
            for broker in brokers { broker.standAgain() }
        }
    }

    private func somePair() -> (Int, Int) {
        let a = someNode().index
        let b = (a + 1 + Int(faultRandom.below(UInt64(nodes.count - 1)))) % nodes.count
        return (a, b)
    }

    func die(_ node: SimulatedNode, _ death: Death) {
        guard node.isRunning else { return }
        crash(node, death, isSilent: faultRandom.chance(1, in: 4))
        restart(node, after: faultRandom.chance(1, in: 4) ? .microseconds(100) : faultRandom.milliseconds(20...1500))
    }

    /// Partitions the network between two sets of nodes. Connections that stay cut may time out and be reset.
    private func cutBetween(_ left: [Int], _ right: [Int], both: Bool) {
        for a in left {
            for b in right {
                cut(from: a, to: b)
                if both { cut(from: b, to: a) }
            }
        }
        let length = faultRandom.milliseconds(50...2500)
        if faultRandom.chance(1, in: 2) {
            let timeout = faultRandom.milliseconds(20...1000)
            after(timeout) { [unowned self] in
                for a in left {
                    for b in right where !network.isOpen(a, b) { reset(a, b) }
                }
            }
        }
        until(length) { [unowned self] in
            for a in left {
                for b in right {
                    mend(from: a, to: b)
                    if both { mend(from: b, to: a) }
                }
            }
        }
    }

    /// TCP turns lost packets into stalls.
    private func losePackets(from: Int, to: Int, until end: Instant) {
        after(faultRandom.milliseconds(10...200)) { [unowned self] in
            guard simulation.isFaultPhase, now < end else { return }
            cut(from: from, to: to)
            until(faultRandom.around(swarm.broker.suspectAfter)) { [unowned self] in
                mend(from: from, to: to)
                if nodes[from].brokers.first?.status().readiness == .lossy { sometimes.note(.lossyNodeNotReady) }
                losePackets(from: from, to: to, until: end)
            }
        }
    }

    /// Each mesh notices the loss after a while, and remembers it for a while.
    private func reportLoss(from: Int, to: Int, until end: Instant) {
        let (node, peer, life) = (nodes[from], nodes[to].id, nodes[from].life)
        after(faultRandom.milliseconds(20...400)) { [unowned self] in
            guard simulation.isFaultPhase, node.isRunning, node.life == life else { return }
            schedule(node, .lossy(peer, isOn: true), after: .zero)
            schedule(node, .lossy(peer, isOn: false), after: end - now + .milliseconds(500))
        }
    }

    /// Clogs some nodes one after the other and lets them go in another order (FoundationDB's swizzle).
    private func swizzle() {
        for node in nodes.indices where faultRandom.chance(1, in: 2) {
            after(faultRandom.milliseconds(0...300)) { [unowned self] in
                guard simulation.isFaultPhase else { return }
                cutBetween([node], nodes.indices.filter { $0 != node }, both: faultRandom.chance(1, in: 2))
            }
        }
    }

    /// Flips some bits on the one disk that may be corrupted.
    private func flipBits() {
        let node = nodes[fragileNode]
        // Spare the newest file. Its last records are not yet known to be durable, so damage there looks like a torn
        // tail, and no log can distinguish it from a disk that lied about a sync.
        let files = node.disk.files.filter { !$0.hasSuffix("/spare") && !$0.hasSuffix(".tmp") }
        guard let newest = files.last(where: { $0.hasSuffix(".wal") }) else { return }
        let targets = files.filter { $0 != newest && (node.disk.bytes(of: $0)?.isEmpty == false) }
        guard !targets.isEmpty else { return }
        node.wasTampered = true
        for _ in 0...faultRandom.below(3) {
            let file = faultRandom.pick(targets)
            let count = node.disk.bytes(of: file)?.count ?? 1
            let byte = Int(faultRandom.below(UInt64(count)))
            node.disk.flipBit(of: file, byte: byte, bit: Int(faultRandom.below(8)))
            log { "node \(node.id): bit flipped in \(file) at \(byte)" }
        }
        if faultRandom.chance(2, in: 3) { die(node, .kill) }
    }

    /// Disrupts leaders right after their election, when Raft's subtle rules matter.
    func churn(until end: Instant) {
        guard now < end else { return }
        churn()
        after(faultRandom.milliseconds(5...100)) { [unowned self] in churn(until: end) }
    }

    private func churn() {
        for node in nodes where node.isRunning && !node.isPaused {
            guard faultRandom.chance(1, in: 2) else { continue }
            let leads = (0...swarm.allPartitions).contains { row in
                let id = GroupID(rawValue: UInt32(row))
                return node.broker(of: id).raftNode(id)?.role == .leader
            }
            guard leads else { continue }
            switch faultRandom.below(4) {
            case 0: die(node, .kill)
            case 1: pause(node); until(faultRandom.milliseconds(150...700)) { [unowned self] in resume(node) }
            case 2: cutBetween([node.index], nodes.indices.filter { $0 != node.index }, both: false)
            default: cutBetween(nodes.indices.filter { $0 != node.index }, [node.index], both: true)
            }
        }
        // Strike again during the next election.
        if faultRandom.chance(2, in: 3) {
            after(faultRandom.milliseconds(30...400)) { [unowned self] in
                if simulation.isFaultPhase { churn() }
            }
        }
    }
}
