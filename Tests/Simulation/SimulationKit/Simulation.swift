import Broker
import HistoryChecker
import Primitives
import Rooms

/// One or two clusters, their clients and their faults on one thread, all driven by one queue of events. Two runs of a
/// scenario are identical.
///
/// A run has a phase with faults, in which clients check what they see. Then the faults heal, and `FinalChecks` reads
/// everything back.
package final class Simulation {
    let scenario: Scenario
    /// What all clusters and clients have in common, and the shape of the first cluster.
    let swarm: Swarm
    let trace: Trace
    private(set) var clusters: [SimulatedCluster] = []
    private(set) var regions: RegionPair?
    private(set) var clients: [Client] = []

    private(set) var now = Simulation.start
    private var queue = EventQueue()
    private(set) var failures: [String] = []
    var sometimes = SometimesCounts()
    var isFaultPhase = true
    /// What clients will do after their rest. Nil unless they rest.
    private var postponed: [() -> Void]?

    var history = History()
    private(set) lazy var messages = MessageLedger(self)
    private(set) lazy var keys = KeyLedger(self)
    private(set) lazy var edits = EditModel(self)
    let sidebar = SidebarModel()
    /// When an operator first forced a promotion or restored a majority, which may lose acknowledged writes. From then
    /// on, rooms may begin new epochs, and only the guarantees that survive that are checked.
    private(set) var firstLoss: Instant?
    var mayHaveLostWrites: Bool { firstLoss != nil }

    // One random generator per component, so that they do not affect each other.
    var clientRandom: Xoshiro256
    var browserRandom: Xoshiro256
    var redisRandom: Xoshiro256
    private var random: Xoshiro256

    var nextMessage: UInt64 = 1
    var nextClient: UInt32 = 1
    var nextConnection: UInt32 = 1

    /// Called after every thousand events, for a watchdog.
    package var onProgress: () -> Void = {}
    private var handled: UInt64 = 0

    static let start = Instant(nanoseconds: 1_000_000_000)

    package convenience init(_ scenario: Scenario, trace: Trace = Trace()) {
        self.init(scenario, Swarm(scenario), trace: trace)
    }

    init(_ scenario: Scenario, _ swarm: Swarm, trace: Trace = Trace()) {
        self.scenario = scenario
        self.swarm = swarm
        self.trace = trace
        random = Xoshiro256(seed: scenario.seed &* 0x9e37_79b9 &+ 0x7f4a_7c15)
        (clientRandom, browserRandom, redisRandom) = (random.split(), random.split(), random.split())
        // Shards add their index to the seed, so with nearby seeds, both regions would draw the same relay ids.
        let seeds = (first: random.next(), second: random.next(), link: random.next())
        clusters = [SimulatedCluster(self, swarm, seed: seeds.first, name: scenario.has(.standby) ? "east" : "")]
        guard scenario.has(.standby) else { return }
        clusters.append(SimulatedCluster(self, Swarm(scenario, standbyOf: swarm), seed: seeds.second, name: "west"))
        regions = RegionPair(self, seed: seeds.link)
    }

    // MARK: Time

    func schedule(_ event: NodeEvent, at node: SimulatedNode, life: UInt32, time: Instant) {
        queue.push(.node(node, life: life, event), at: time)
    }

    func after(_ interval: Interval, _ body: @escaping () -> Void) { queue.push(.call(body), at: now + interval) }

    /// For the steps of clients, which wait while clients rest.
    func afterRest(_ interval: Interval, _ body: @escaping () -> Void) {
        after(interval) { [unowned self] in if isResting { postponed?.append(body) } else { body() } }
    }

    var isResting: Bool { postponed != nil }

    /// Runs events for this long, or until something has failed.
    func run(for interval: Interval) {
        let end = now + interval
        // Several times what the busiest seeds need, for every ten nodes. Their heartbeats add to that while a slow
        // sweep uses up `quietTimeout`.
        let mostEvents = (2_000_000 + 5 * UInt64((end - .zero).milliseconds)) * UInt64((swarm.nodes + 9) / 10)
        while failures.isEmpty, let next = queue.nextTime, next <= end, let (time, event) = queue.pop() {
            now = time
            if handled % 1000 == 0 { onProgress() }
            handled += 1
            if handled > mostEvents { return fail("more than \(mostEvents) events by \(now): probably a livelock") }
            switch event {
            case .call(let body):
                trace.note(1, time.nanoseconds)
                body()
            case .node(let node, let life, let event):
                guard node.life == life else { continue }
                if node.isPaused { node.deferred.append(event) } else { node.cluster.handle(event, at: node) }
            }
        }
        if failures.isEmpty { now = max(now, end) }
    }

    /// Runs until `condition` holds. Fails the run if that takes longer than `limit`.
    @discardableResult
    func wait(_ limit: Interval, _ what: @autoclosure () -> String, _ condition: () -> Bool) -> Bool {
        let end = now + limit
        while failures.isEmpty, now < end {
            if condition() { return failures.isEmpty }
            run(for: .milliseconds(50))
        }
        guard failures.isEmpty else { return false }
        let states = clients.filter { !$0.state.isEmpty }.map { "client \($0.number): \($0.state)" }
        let lines = clusters.map { $0.describe() } + states
        fail("\(what()): not within \(limit.seconds) virtual seconds\n\(lines.joined(separator: "\n"))")
        return false
    }

    func fail(_ text: String) {
        trace.line(now) { "FAILED: \(text)" }
        if failures.count < 20 { failures.append(text) }
    }

    // MARK: Clients

    func add(_ client: Client, after delay: Interval = .zero) {
        clients.append(client)
        after(delay) { client.begin() }
    }

    /// The cluster that takes writes. Of two that do, it is the one that will remain.
    var primary: SimulatedCluster { regions?.primary ?? clusters[0] }

    /// Where a client's next connection goes. Some go to the standby, until the final checks begin.
    func chooseCluster() -> SimulatedCluster {
        regions?.isSettled == false && clientRandom.chance(1, in: 2) ? clientRandom.pick(clusters) : primary
    }

    /// Lets the oracles see all entries that are committed anywhere.
    func examineLogs() {
        for cluster in clusters { for node in cluster.nodes { cluster.oracle.examine(node) } }
    }

    func acceptLoss() {
        firstLoss = firstLoss ?? now
        sometimes.note(.faultInjected)
    }

    func mayBeginEpoch(_ room: RoomName) -> Bool { mayHaveLostWrites || swarm.mayEnd(room.description) }

    // MARK: The run

    package func run() -> SimulationResult {
        for cluster in clusters { cluster.begin() }
        // In some runs, clients and faults meet a cluster that is still forming.
        let isEarly = SplitMix64.mix(scenario.seed &+ 89) % 4 == 0
        run(for: .milliseconds(regions != nil ? 1200 : isEarly ? 50 : 400))
        if scenario.has(.idle), random.chance(1, in: 3) { rest() }
        for client in Workload.clients(of: self) { add(client, after: clientRandom.microseconds(0...50_000)) }
        for cluster in clusters { cluster.beginFaults() }
        regions?.beginFaults()
        run(for: swarm.faultPhase / 2)
        if scenario.has(.idle) { rest() }
        run(for: swarm.faultPhase / 2)
        isFaultPhase = false
        if scenario.has(.restoredMajority), failures.isEmpty { MajorityRestore(of: random.pick(clusters)).run() }
        if failures.isEmpty { FinalChecks(self).run() }
        for cluster in clusters { for node in cluster.nodes { cluster.noteCounters(node) } }

        var result = SimulationResult(failures: failures)
        (result.sometimes, result.traceHash, result.events) = (sometimes, trace.hash, trace.events)
        result.acknowledged = messages.acknowledgedCount
        result.virtualMilliseconds = (now - Simulation.start).milliseconds
        result.shape = clusters.map(\.swarm.shape).joined(separator: "; standby: ")
        return result
    }

    /// Clients and faults rest while `body` runs.
    func whileResting<Value>(_ body: () -> Value) -> Value {
        postponed = []
        defer { for step in postponed.take() ?? [] { after(random.milliseconds(0...20), step) } }
        return body()
    }

    /// Rests until a node falls asleep. Then a fault wakes it.
    private func rest() {
        func isAnyAsleep() -> Bool { clusters.flatMap(\.nodes).contains { $0.brokers.first?.isAsleep == true } }
        whileResting {
            for _ in 0..<60 where !isAnyAsleep() { run(for: .milliseconds(50)) }
            run(for: random.milliseconds(0...400))
            let wasAsleep = isAnyAsleep()
            if random.pick(clusters).injectFault(), wasAsleep { sometimes.note(.faultWhileAsleep) }
            run(for: random.milliseconds(0...400))
        }
    }
}
