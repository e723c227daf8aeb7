import Broker
import PeerProtocol
import Primitives
import Rooms

/// Two simulated clusters, each with its own size and faults, joined by a slow and lossy link. An operator promotes
/// either of them at random times, with or without force, while clients write to both.
final class RegionSimulation {
    /// The clusters take turns running for this long. It is the link's shortest delay, so no message arrives late.
    private static let slice = Interval.milliseconds(5)

    private let sides: [Simulation]
    private let ledger: RegionLedger
    private var random: Xoshiro256
    private let latency: Interval
    private let lossPerMille: UInt64
    private let forces: Bool
    /// By sending side.
    private var cutUntil = [Instant.zero, .zero]
    /// By sending side, sender and receiver.
    private var lastArrival: [[Int]: Instant] = [:]

    init(primary: Simulation) {
        // Shards add their index to the seed, so with nearby seeds, both regions would draw the same relay ids.
        let seed = SplitMix64.mix(~primary.seed)
        sides = [primary, Simulation(seed: seed, options: primary.options, standbyOf: primary.swarm)]
        ledger = RegionLedger(sides)
        random = Xoshiro256(seed: SplitMix64.mix(primary.seed))
        latency = .milliseconds(random.pick([5, 20, 50]))
        lossPerMille = random.pick([0, 10, 50])
        forces = random.chance(2, in: 3)
        for (side, simulation) in sides.enumerated() {
            simulation.onOutbox = { [unowned self] in carry($0, from: $1, shard: $2, of: side) }
            simulation.oracle.onCommit = { [unowned self] in ledger.committed($0, to: $1, effects: $2, at: side) }
        }
    }

    private var now: Instant { sides[0].now }
    private var isGood: Bool { sides.allSatisfy(\.failures.isEmpty) }
    private func state(_ side: Int) -> RegionState { sides[side].latestControl?.region ?? RegionState() }

    /// Leaves the failures and the coverage of both clusters in the first one.
    func run() {
        for side in sides { for node in side.nodes where !node.isOutside { side.start(node) } }
        run(for: .milliseconds(1200))
        for side in sides {
            for _ in 0..<2 { side.clients.append(RegionClient(side, ledger: ledger)) }
            for client in side.clients { client.begin() }
            if side.options.rollsBack { for node in side.nodes { side.takeImage(of: node) } }
            side.scheduleFault()
            side.scheduleUpgrade()
        }
        let end = now + sides[0].swarm.faultPhase * 2
        while isGood, now < end {
            disturb()
            run(for: random.milliseconds(100...900))
        }
        finish()
        sides[0].failures += sides[1].failures.map { "second region: \($0)" }
        sides[0].sometimes.merge(sides[1].sometimes)
        sides[0].oracle.acknowledged += sides[1].oracle.acknowledged
        sides[0].trace.note(50, sides[1].trace.hash)
        for line in sides[1].trace.lines { sides[0].trace.line(now) { "second region: \(line)" } }
    }

    private func run(for interval: Interval) {
        let end = now + interval
        while isGood, now < end {
            let next = now + RegionSimulation.slice
            for side in sides { side.run(until: next) }
            ledger.check()
        }
    }

    // MARK: The link and the operator

    private func carry(_ outbox: Outbox, from node: SimulatedNode, shard: Int, of side: Int) {
        let (here, there) = (sides[side], sides[1 - side])
        for tail in outbox.tails {
            let save = NodeEvent.edge(shard: shard) { [unowned self] _ in
                ledger.saved(tail, at: side)
                node.brokers[shard].onTailSaved(tail)
            }
            here.schedule(node, save, after: random.milliseconds(1...20))
        }
        for envelope in outbox.region where here.now >= cutUntil[side] {
            guard let message = try? RegionMessage(decoding: envelope.message.encoded()), message == envelope.message
            else { return here.fail("\(envelope.message) does not survive its encoding") }
            here.trace.line(here.now) { "node \(node.id) to the other region: \("\(message)".prefix(700))" }
            for target in there.nodes where target.isRunning && (envelope.to ?? target.id) == target.id {
                if here.isFaultPhase, random.below(1000) < lossPerMille { continue }
                let link = [side, node.index, target.index]
                let arrival = max(lastArrival[link] ?? .zero, here.now + latency + random.around(.milliseconds(2)))
                lastArrival[link] = arrival
                let delivery = NodeEvent.edge(shard: 0) { _ in
                    let brokers = message.partition.map { [target.broker(of: GroupID(partition: $0))] }
                    for broker in brokers ?? target.brokers { broker.onRegionMessage(from: node.id, message) }
                }
                there.queue.push(.node(target.index, life: target.life, delivery), at: arrival)
            }
        }
    }

    private func disturb() {
        switch random.below(8) {
        case 0, 1:
            let until = now + random.milliseconds(50...2000)
            for side in 0..<2 where random.chance(3, in: 4) { cutUntil[side] = until }
        case 2, 3: for side in sides { side.request(.region(.promote)) }
        case 4 where forces: random.pick(sides).request(.region(.forcePromote))
        case 5: for side in sides { changeUser(in: side) }
        default: for side in sides { side.request(.region(.follow)) }
        }
    }

    private func changeUser(in side: Simulation) {
        let value: [UInt8]? = random.chance(1, in: 4) ? nil : [UInt8(random.below(256))]
        let row = ClusterRecords.Change.Row(name: RecordPrefix.users + [UInt8(random.below(2))], value: value)
        side.request(.write(ClusterRecords.Change(revision: side.latestControl?.records.revision ?? 0, rows: [row])))
    }

    // MARK: The end

    /// Once all faults have healed, the clusters must agree on a primary, and be able to swap roles again.
    private func finish() {
        cutUntil = [.zero, .zero]
        for side in sides {
            side.isFaultPhase = false
            side.healNodes()
            for client in side.clients { client.windDown() }
        }
        guard converge(), wait("both regions raise their level", until: { sides.allSatisfy(\.isUpgraded) }) else {
            return
        }
        let standby = state(0).role == .primary ? 1 : 0
        let isPromoted = wait("the standby is promoted") {
            if state(standby).role == .standby { sides[standby].request(.region(.promote)) }
            return state(standby).role == .primary
        }
        guard isPromoted else { return }
        let writer = RegionClient(sides[standby], ledger: ledger)
        sides[standby].clients.append(writer)
        writer.begin()
        guard wait("the new primary accepts writes", until: { writer.hasWritten }) else { return }
        writer.windDown()
        guard converge() else { return }
        ledger.finish()
    }

    private func converge() -> Bool {
        var targets: [LogIndex]?
        return wait("the standby catches up") {
            for side in 0..<2 where state(side).role == .fenced { sides[side].request(.region(.follow)) }
            guard let primary = (0..<2).first(where: { state($0).role == .primary && state(1 - $0).role == .standby }),
                state(0).generation == state(1).generation
            else {
                targets = nil
                return false
            }
            let wanted = targets ?? sides[primary].oracle.references.dropFirst().map { LogIndex($0.log.count) }
            targets = wanted
            let users = sides.map { $0.latestControl?.records.rows(RecordPrefix.users) }
            return users[0] == users[1]
                && zip(sides[1 - primary].oracle.references.dropFirst().map(\.copy), wanted).allSatisfy {
                    $0.mode == .following && $0.position.generation == state(primary).generation
                        && $0.position.index >= $1
                }
        }
    }

    private func wait(_ what: String, until condition: () -> Bool) -> Bool {
        let end = now + .seconds(90)
        while isGood, now < end {
            if condition() { return true }
            run(for: .milliseconds(100))
        }
        guard isGood else { return false }
        for (number, side) in sides.enumerated() {
            let copies = side.oracle.references.dropFirst().map(\.copy).map {
                "\($0.mode) in revision \($0.revision) at \($0.position), loading from \($0.loadStart ?? 0)\n"
            }
            side.fail("\(what): not in time\n\(state(number))\n\(copies.joined())\(side.describe())")
        }
        return false
    }
}
