import Broker
import HistoryChecker
import Primitives

/// A whole cluster on one thread: brokers over real storage code on simulated disks, a simulated network, clients and
/// faults, all driven by one queue of events and one seed. Two runs of a seed are identical.
///
/// A run: start, a phase with faults, healing, then everything is read back and the history is checked.
package final class Simulation {
    package let seed: UInt64
    package let options: SimulationOptions
    let swarm: Swarm

    var now = Instant(nanoseconds: 1_000_000_000)
    var queue = EventQueue()
    var nodes: [SimulatedNode]
    var network: Network
    var oracle: Oracle
    var clients: [Client] = []
    var history = History()
    var trace: Trace
    var sometimes = SometimesCounts()
    var failures: [String] = []

    // One random generator per component, so that they do not affect each other.
    var networkRandom: Xoshiro256
    var diskRandom: Xoshiro256
    var faultRandom: Xoshiro256
    var clientRandom: Xoshiro256
    var sampleRandom: Xoshiro256
    var browserRandom: Xoshiro256
    var redisRandom: Xoshiro256

    var nextMessage: UInt64 = 1
    var nextConnection: UInt32 = 1
    var newestControl: ControlState?
    var isFaultPhase = true
    /// The closures that heal the active faults.
    var healers: [(id: Int, heal: () -> Void)] = []
    var nextHealer = 0
    /// The history of operations on Redis keys.
    var keyOperations: [(key: String, operation: KeyHistory.Operation)] = []
    var pushed: Set<UInt64> = []
    var popped: Set<UInt64> = []
    var poppedTwice: Set<UInt64> = []
    /// An owner of Redis keys was lost after acknowledging writes that may not have reached a majority.
    var mayLackKeys = false
    /// The replica whose log on disk was altered (see `changeLog`).
    var changedLog: (node: NodeID, group: GroupID)?
    /// The partitions of which a node has said that acknowledged entries may be missing.
    var reportedLosses: Set<PartitionID> = []
    /// The feature level of the binaries with which the cluster is founded.
    let firstLevel: UInt16
    /// A second process of the node whose disk may be corrupted.
    var clone: Clone?
    /// The one node whose disk may be corrupted: every partition keeps a quorum of sound replicas.
    var fragileNode: Int
    /// Nodes that are healed at the end: some of them in a liveness run, all of them otherwise.
    var core: [Int]
    /// Changes of membership were in progress when a liveness run chose its core.
    var wasChanging = false

    /// Sees the output of each shard, in runs with two regions.
    var onOutbox: ((Outbox, SimulatedNode, _ shard: Int) -> Void)?

    package convenience init(seed: UInt64, options: SimulationOptions = SimulationOptions()) {
        self.init(seed: seed, options: options, standbyOf: nil)
    }

    init(seed: UInt64, options: SimulationOptions, standbyOf primary: Swarm?) {
        self.seed = seed
        self.options = options
        var random = Xoshiro256(seed: seed &* 0x9e37_79b9 &+ 0x7f4a_7c15)
        swarm = Swarm(random: &random, options: options, standbyOf: primary)
        networkRandom = random.split()
        diskRandom = random.split()
        faultRandom = random.split()
        clientRandom = random.split()
        sampleRandom = random.split()
        fragileNode = Int(random.below(UInt64(swarm.nodes)))
        browserRandom = random.split()
        redisRandom = random.split()
        let shape = swarm
        nodes = (0..<shape.nodes + shape.spares).map { SimulatedNode(index: $0, isSpare: $0 >= shape.nodes) }
        firstLevel = Simulation.firstLevel(seed, options)
        for node in nodes where !node.isSpare { node.supportedLevel = firstLevel }
        network = Network(count: nodes.count)
        oracle = Oracle(partitions: swarm.partitions, keyPartitions: swarm.keyPartitions, nodes: nodes.count)
        trace = Trace(isKept: options.isTraced)
        core = Array(nodes.indices)
    }

    /// Ten times what the busiest seeds need, for every ten nodes.
    private var mostEvents: UInt64 { 2_000_000 * UInt64((swarm.nodes + 9) / 10) }

    // MARK: Time

    func schedule(_ event: Event, after interval: Interval) { queue.push(event, at: now + interval) }

    func schedule(_ node: SimulatedNode, _ event: NodeEvent, after interval: Interval) {
        queue.push(.node(node.index, life: node.life, event), at: now + interval)
    }

    func after(_ interval: Interval, _ body: @escaping () -> Void) { queue.push(.call(body), at: now + interval) }

    /// Runs events until `end`, or until something has failed.
    func run(until end: Instant) {
        while failures.isEmpty, let next = queue.nextTime, next <= end, let (time, event) = queue.pop() {
            now = time
            if trace.events > mostEvents {
                return fail("more than \(mostEvents) events: probably a livelock")
            }
            switch event {
            case .call(let body):
                trace.note(1, time.nanoseconds)
                body()
            case .node(let index, let life, let event):
                let node = nodes[index]
                guard node.life == life else { continue }
                if node.isPaused {
                    node.deferred.append(event)
                } else {
                    handle(event, at: node)
                }
            }
        }
        if failures.isEmpty { now = max(now, end) }
    }

    func fail(_ text: String) {
        trace.line(now) { "FAILED: \(text)" }
        if failures.count < 20 { failures.append(text) }
    }

    // MARK: The run

    /// Runs the whole seed.
    package func run() -> SimulationResult {
        if options.hasStandby {
            RegionSimulation(primary: self).run()
            return result()
        }
        for node in nodes where !node.isOutside { start(node) }
        run(until: now + .milliseconds(400))
        if seed % 4 == 1, !options.rollsBack { injectWhileAsleep() }
        makeClients()
        if options.rollsBack { for node in nodes { takeImage(of: node) } }
        scheduleUpgrade()
        scheduleFault()
        run(until: now + swarm.faultPhase)
        isFaultPhase = false
        if failures.isEmpty { finish() }
        for node in nodes { noteCounters(node) }
        return result()
    }

    private func result() -> SimulationResult {
        SimulationResult(
            seed: seed,
            options: options,
            failures: failures,
            sometimes: sometimes,
            traceHash: trace.hash,
            events: trace.events,
            records: history.records.count,
            acknowledged: oracle.acknowledged,
            virtualTime: now - Instant(nanoseconds: 1_000_000_000),
            abandoned: nodes.count(where: \.isAbandoned),
            wasChanging: wasChanging,
            trace: trace.lines,
            shape: """
                \(swarm.nodes) + \(swarm.spares) nodes, \(swarm.partitions) partitions, \(swarm.shards) shards, \
                RF \(swarm.replicationFactor), \
                faults \(swarm.faults.map { "\($0)" }.joined(separator: " ")), \
                operations \(swarm.operations.map { "\($0)" }.joined(separator: " "))
                """
        )
    }
}

/// The outcome of one seed's run.
package struct SimulationResult: Sendable {
    package var seed: UInt64
    package var options: SimulationOptions
    /// Violated guarantees. Empty if the run passed.
    package var failures: [String]
    package var sometimes: SometimesCounts
    /// Equal for two runs of the seed.
    package var traceHash: UInt64
    package var events: UInt64
    package var records: Int
    package var acknowledged: Int
    package var virtualTime: Interval
    /// Nodes that a liveness run left broken, and whether changes of membership were in progress then.
    package var abandoned: Int
    package var wasChanging: Bool
    /// Empty unless tracing is on.
    package var trace: [String]
    /// The parameters drawn from the seed.
    package var shape: String

    package var isGood: Bool { failures.isEmpty }

    /// What to print about a failed seed: what broke, and how to reproduce it.
    package var report: String {
        """
        seed \(seed) (\(shape)):
        \(failures.joined(separator: "\n"))
        replay: \(options.replayCommand(seed: seed))
        """
    }
}
