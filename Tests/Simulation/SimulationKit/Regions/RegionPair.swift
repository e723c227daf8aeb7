import Broker
import PeerProtocol
import Primitives
import Raft
import Rooms

/// The slow link between two clusters, and an operator who promotes either of them at random times.
final class RegionPair {
    private unowned let simulation: Simulation
    private let sides: [SimulatedCluster]
    private let ledger: RegionLedger
    private var random: Xoshiro256
    private let latency: Interval
    private let lossPerMille: UInt64
    /// By sending side.
    private var cutUntil = [Instant.zero, .zero]
    /// By sending side, sender and receiver.
    private var lastArrival: [[Int]: Instant] = [:]
    /// The roles will not change any more.
    private(set) var isSettled = false

    init(_ simulation: Simulation, seed: UInt64) {
        self.simulation = simulation
        sides = simulation.clusters
        ledger = RegionLedger(sides)
        random = Xoshiro256(seed: seed)
        latency = .milliseconds(random.pick([5, 20, 50]))
        let loss: UInt64 = random.pick([0, 10, 50])
        lossPerMille = simulation.scenario.has(.regionLink) ? loss : 0
    }

    private var now: Instant { simulation.now }

    var primary: SimulatedCluster {
        func rank(_ side: SimulatedCluster) -> UInt64 {
            let state = side.region
            return state.role == .primary || state.role == .handingOver ? state.generation : 0
        }
        return rank(sides[1]) > rank(sides[0]) ? sides[1] : sides[0]
    }

    var standby: SimulatedCluster { sides[1 - side(of: primary)] }

    private func side(of cluster: SimulatedCluster) -> Int { cluster === sides[0] ? 0 : 1 }

    // MARK: The link

    func carry(_ output: BrokerOutput, from node: SimulatedNode, shard: Int) {
        let side = side(of: node.cluster)
        let here = sides[side]
        let there = sides[1 - side]
        for tail in output.tails where tail.forkedTerm == nil {
            let save = NodeEvent.edge(shard: shard) { [unowned self] _ in
                ledger.saved(tail, at: side)
                node.brokers[shard].onTailSaved(tail)
            }
            here.schedule(node, save, after: random.milliseconds(1...20))
        }
        guard !output.region.isEmpty, now >= cutUntil[side] else { return }
        // The ledger has to see an entry here before it sees its copy.
        here.oracle.examine(node)
        ledger.noteRole(of: here)
        for envelope in output.region {
            guard let message = try? RegionMessage(decoding: envelope.message.encoded()), message == envelope.message
            else { return here.fail("\(envelope.message) does not survive its encoding") }
            here.log { "node \(node.id) to the other region: \("\(message)".prefix(700))" }
            for target in there.nodes where target.isRunning && (envelope.to ?? target.id) == target.id {
                if simulation.isFaultPhase, random.below(1000) < lossPerMille { continue }
                let link = [side, node.index, target.index]
                let arrival = max(lastArrival[link] ?? .zero, now + latency + random.around(.milliseconds(2)))
                lastArrival[link] = arrival
                let delivery = NodeEvent.edge(shard: 0) { _ in
                    let brokers = message.partition.map { [target.broker(of: GroupID(partition: $0))] }
                    for broker in brokers ?? target.brokers { broker.onRegionMessage(from: node.id, message) }
                }
                there.schedule(target, delivery, after: arrival - now)
            }
        }
    }

    func cutLink() {
        guard simulation.scenario.has(.regionLink) else { return }
        simulation.sometimes.note(.faultInjected)
        let until = now + random.milliseconds(50...3000)
        for side in 0..<2 where random.chance(3, in: 4) { cutUntil[side] = until }
    }

    // MARK: The operator

    func beginFaults() {
        simulation.afterRest(random.milliseconds(100...900)) { [unowned self] in
            guard simulation.isFaultPhase else { return }
            switch random.below(8) {
            case 0: cutLink()
            case 1, 2: for side in sides { side.request(.region(.promote)) }
            case 3 where simulation.scenario.has(.forcedPromotion): force(random.pick(sides))
            case 4: for side in sides { changeUser(in: side) }
            default: for side in sides { side.request(.region(.follow)) }
            }
            beginFaults()
        }
    }

    private func force(_ side: SimulatedCluster) {
        simulation.acceptLoss()
        if simulation.isFaultPhase, side.region.role != .primary {
            for node in side.nodes { simulation.add(Replayer(simulation, on: node)) }
        }
        side.request(.region(.forcePromote))
    }

    private func changeUser(in side: SimulatedCluster) {
        let value: [UInt8]? = random.chance(1, in: 4) ? nil : [UInt8(random.below(256))]
        let row = ClusterRecords.Change.Row(name: RecordPrefix.users + [UInt8(random.below(2))], value: value)
        side.request(.write(ClusterRecords.Change(revision: side.latestControl?.records.revision ?? 0, rows: [row])))
    }

    // MARK: The end

    /// Once all faults have healed, the clusters must agree on a primary, and be able to swap roles again. Then all
    /// clients move to the new primary.
    func settle() -> Bool {
        cutUntil = [.zero, .zero]
        guard converge() else { return false }
        let next = standby
        let isPromoted = simulation.wait(.seconds(90), "the standby is promoted") {
            if next.region.role == .standby {
                if next.region.hasConflict { resolveConflict() } else { next.request(.region(.promote)) }
            }
            return next.region.role == .primary
        }
        guard isPromoted, converge() else { return false }
        isSettled = true
        for client in simulation.clients where client.connection.map({ $0.node.cluster !== primary }) == true {
            client.leaveStandby()
        }
        return simulation.failures.isEmpty
    }

    /// Waits until the standby has all that the primary has now.
    func converge() -> Bool {
        var targets: [LogIndex]?
        // With one entry in each append, a standby copies fewer than 100 entries a second.
        return simulation.wait(.seconds(300), "the standby catches up") {
            for side in sides where side.region.role == .fenced { side.request(.region(.follow)) }
            if standby.region.role == .standby, standby.region.hasConflict { resolveConflict() }
            let primary = primary
            let standby = standby
            let generation = primary.region.generation
            guard primary.region.role == .primary, standby.region.role == .standby,
                standby.region.generation == generation
            else {
                targets = nil
                return false
            }
            let wanted = targets ?? primary.oracle.references.dropFirst().map { LogIndex($0.log.count) }
            targets = wanted
            let users = sides.map { $0.latestControl?.records.rows(RecordPrefix.users) }
            return users[0] == users[1]
                && zip(standby.oracle.references.dropFirst().map(\.copy), wanted).allSatisfy {
                    $0.mode == .following && $0.position.generation == generation && $0.position.index >= $1
                }
        }
    }

    /// Whether a partition of the primary has restarted after the standby's position, and dropped the log there.
    private var mayBeUnverifiable: Bool {
        let references = zip(primary.oracle.references, standby.oracle.references).dropFirst()
        return references.enumerated().contains { number, pair in
            let position = pair.1.copy.position
            let restart = position.term + RegionSettings.skippedTerms.lowerBound
            let firstIndexes = primary.nodes.compactMap { $0.raft(of: PartitionID(UInt32(number)))?.firstIndex }
            return pair.0.log.last?.term ?? 0 >= restart && firstIndexes.contains { $0 > position.index }
        }
    }

    /// The standby has data that the primary lacks, or cannot verify.
    private func resolveConflict() {
        guard primary.oracle.mayRewind || mayBeUnverifiable else {
            return standby.fail("a conflict, although the primary has lost nothing")
        }
        simulation.sometimes.note(.conflictReported)
        force(standby)
    }

    func committed(_ entry: Entry, to group: Int, after copy: CopyState, in cluster: SimulatedCluster) {
        ledger.committed(entry, to: group, after: copy, at: side(of: cluster))
    }

    func finish() { if converge() { ledger.finish() } }
}
