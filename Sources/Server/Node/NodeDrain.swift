import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import Logging
import NIOCore
import NodeKit
import NodeSettings
import Primitives
import RESPGateway
import RESPServer
import Sessions

/// Drains a node and puts it back into service. `Drain` makes the decisions. This actor reports the remaining load to
/// it every few milliseconds, and carries out its directives.
actor NodeDrain {
    /// One shard's client connections.
    struct Edge: Sendable {
        var shard: Shard
        var gateway: GatewayShard
        /// Nil if Redis clients are not served.
        var resp: RESPShard?
    }

    /// The leaderships of the node. Nil in Redis mode, which has none.
    struct Leadership: Sendable {
        var left: @Sendable () async -> Int
        var resign: @Sendable () -> Void
        var standAgain: @Sendable () -> Void
        /// A load balancer has no other member to turn to.
        var isAlone: @Sendable () async -> Bool
    }

    private static let interval = Duration.milliseconds(20)

    private let edges: [Edge]
    private let leadership: Leadership?
    /// See `NodeBackplane.hasUnsaved`.
    private let hasUnsaved: @Sendable () async -> Bool
    private var settings: ClusterConfiguration.Drain
    private let name: String
    private let events: EventLog
    private let logger: Logger
    /// Tells the other nodes whether this one accepts clients.
    private let announce: @Sendable (_ isDraining: Bool) -> Void

    private var core = Drain()
    private var balancers = BalancerWatch()
    /// The number of drains and cancellations so far. The loop of an older drain stops when it changes.
    private var number = 0
    /// The latest task. Each task waits for the previous one.
    private var work: Task<Void, Never>?
    private var moved = 0
    private var cut = 0
    private var elapsed = Interval.zero
    private var isStopping = false

    init(
        edges: [Edge],
        leadership: Leadership?,
        hasUnsaved: @escaping @Sendable () async -> Bool,
        settings: ClusterConfiguration.Drain,
        name: String,
        events: EventLog,
        logger: Logger,
        announce: @escaping @Sendable (_ isDraining: Bool) -> Void = { _ in }
    ) {
        self.edges = edges
        self.leadership = leadership
        self.hasUnsaved = hasUnsaved
        self.settings = settings
        self.name = name
        self.events = events
        self.logger = logger
        self.announce = announce
    }

    // MARK: Commands

    /// The new settings apply to drains that begin later.
    func change(_ settings: ClusterConfiguration.Drain) { self.settings = settings }

    /// Applies changes of the `drain` settings while the node runs.
    nonisolated func follow(_ live: LiveSettings) {
        live.add(["drain.budget", "drain.delay", "drain.spread"]) { configuration in
            { Task { await self.change(configuration.drain) } }
        }
    }

    /// Starts to drain the node, unless that is in progress, and returns the state of the drain.
    func begin(budget text: String?) async -> CommandOutcome {
        var budget = settings.budget
        if let text {
            guard let wanted = SettingText.duration(text), wanted <= .seconds(3600) else {
                return .invalid("budget must be a duration such as 30s, at most 1h")
            }
            budget = wanted
        }
        await begin(budget)
        return .done(await report()?.json() ?? "{}")
    }

    private func begin(_ budget: Interval) async {
        let isAlone = await leadership?.isAlone() ?? false
        let delay = await expectsClients(isAlone: isAlone) ? settings.delay : .zero
        guard core.phase == .serving else { return }
        let spread = Interval(nanoseconds: UInt64(Double(budget.nanoseconds) * settings.spread))
        var directives: [Drain.Directive] = []
        let plan = Drain.Plan(budget: budget, spread: spread, delay: delay, isAlone: isAlone)
        core.begin(plan, now: MonotonicClock.now(), into: &directives)
        moved = 0
        cut = 0
        announce(true)
        note("\(name) is draining within \(SettingText.duration(budget))")
        next { [directives] in await $0.run($1, directives) }
    }

    private func expectsClients(isAlone: Bool) async -> Bool {
        var uses: [Instant?] = []
        for edge in edges {
            let query = edge.shard.loop.submit { [edge.gateway.edge.lastUse, edge.resp?.edge.lastUse] }
            uses += (try? await query.get()) ?? []
        }
        return balancers.expectsClients(
            lastUse: uses.compactMap { $0 }.max(),
            isAlone: isAlone,
            at: MonotonicClock.now()
        )
    }

    /// Puts the node back into service.
    func cancel() async -> CommandOutcome {
        guard !isStopping else { return .refused("the node is stopping") }
        guard core.phase != .serving else { return .done(#"{"state":"serving"}"#) }
        var directives: [Drain.Directive] = []
        core.cancel(into: &directives)
        announce(false)
        let task = next { [directives] drain, _ in await drain.execute(directives) }
        await task.value
        note("\(name) serves again")
        return .done(#"{"state":"serving"}"#)
    }

    /// Drains the node before it stops, and returns when it is empty. If a drain is in progress, it ends within the
    /// usual budget from now, so that whoever stops the process does not wait longer.
    func finish(closeListeners: @Sendable () async -> Void) async {
        isStopping = true
        await begin(settings.budget)
        core.hasten(within: settings.budget, now: MonotonicClock.now())
        await work?.value
        await closeListeners()
        while true {
            let requests = await each { $0.gateway.edge.finishRequests() }
            let hasUnsaved = await hasUnsaved()
            if core.mayExit(isBusy: requests > 0 || hasUnsaved, now: MonotonicClock.now()) { return }
            // A cancelled task would not sleep.
            await Task { try? await Task.sleep(for: NodeDrain.interval) }.value
        }
    }

    /// Asks all clients to reconnect within about five seconds, and keeps the leaderships. A drain takes precedence.
    func moveClients() async {
        guard core.phase == .serving else { return }
        await next { await $0.moveClients($1) }.value
    }

    private func moveClients(_ own: Int) async {
        let clients = await load().clients
        guard clients > 0 else { return }
        note("\(name) asks \(clients) clients to reconnect, because this cluster is no longer the primary")
        await admitClients(false)
        let step = max(10, clients / 250)
        for _ in 0...clients / step where own == number {
            await execute([.move(step)])
            try? await Task.sleep(for: NodeDrain.interval)
        }
        await admitClients(true)
    }

    private func admitClients(_ admits: Bool) async {
        await each { edge in
            if admits { edge.gateway.serve() } else { edge.gateway.retire() }
            if admits { edge.resp?.serve() } else { edge.resp?.retire() }
            return 0
        }
    }

    @discardableResult
    private func next(_ body: @escaping @Sendable (NodeDrain, Int) async -> Void) -> Task<Void, Never> {
        number += 1
        let before = work
        let own = number
        let task = Task {
            await before?.value
            await body(self, own)
        }
        work = task
        return task
    }

    // MARK: Progress

    private func run(_ own: Int, _ directives: [Drain.Directive]) async {
        var directives = directives
        while true {
            await execute(directives)
            let load = await load()
            guard own == number, let began = core.began else { return }
            directives = []
            let before = core.phase
            let now = MonotonicClock.now()
            core.step(load, now: now, into: &directives)
            elapsed = now - began
            if core.phase == .empty { return ended(load) }
            if core.phase != before, core.phase == .movingClients {
                note("\(name) moves \(load.clients) clients; \(load.leaderships) leaderships are left")
            }
            if directives.isEmpty { try? await Task.sleep(for: NodeDrain.interval) }
        }
    }

    private func ended(_ load: Drain.Load) {
        note(
            "\(name) is empty after \(elapsed.milliseconds) ms: \(moved) clients asked to reconnect, \(cut) cut off, "
                + "\(load.leaderships) leaderships left"
        )
    }

    private func execute(_ directives: [Drain.Directive]) async {
        for directive in directives {
            switch directive {
            case .resign:
                leadership?.resign()
                await each { edge in
                    edge.gateway.edge.expectDrain()
                    return 0
                }
            case .retire:
                leadership?.resign()
                await admitClients(false)
            case .serve:
                leadership?.standAgain()
                await admitClients(true)
            case .move(let count):
                var left = count
                for edge in edges where left > 0 {
                    let most = left
                    let patience = core.patience(at: MonotonicClock.now())
                    let told = await on(edge) { edge in
                        let told = edge.gateway.move(most)
                        return told + (edge.resp?.move(most - told, within: patience) ?? 0)
                    }
                    left -= told
                    moved += told
                }
            case .cut: cut += await each { edge in edge.gateway.cut() + (edge.resp?.cut() ?? 0) }
            }
        }
    }

    private func load() async -> Drain.Load {
        let clients = await each { $0.gateway.clientsLeft + ($0.resp?.metrics.connections ?? 0) }
        return Drain.Load(leaderships: await leadership?.left() ?? 0, clients: clients)
    }

    /// Runs `body` on every shard's loop, and returns the sum of the results.
    @discardableResult
    private func each(_ body: @escaping @Sendable (Edge) -> Int) async -> Int {
        var sum = 0
        for edge in edges { sum += await on(edge, body) }
        return sum
    }

    private func on(_ edge: Edge, _ body: @escaping @Sendable (Edge) -> Int) async -> Int {
        // A loop that has shut down has no clients either.
        (try? await edge.shard.loop.submit { body(edge) }.get()) ?? 0
    }

    private func note(_ text: String) {
        events.append(kind: "drain", text)
        logger.notice("\(text)")
    }

    // MARK: Queries

    /// Nil unless the node is draining or drained.
    func report() async -> StatusReport.Drain? {
        guard core.phase != .serving else { return nil }
        let load = await load()
        guard let began = core.began else { return nil }
        return StatusReport.Drain(
            state: core.phase.rawValue,
            owners: load.leaderships,
            clients: load.clients,
            moved: moved,
            cut: cut,
            budgetMilliseconds: core.plan.budget.milliseconds,
            elapsedMilliseconds: (core.phase == .empty ? elapsed : MonotonicClock.now() - began).milliseconds
        )
    }

    /// A draining node is not ready, however healthy it is.
    func readiness(_ other: @Sendable () async -> HealthReport) async -> HealthReport {
        core.phase == .serving ? await other() : .unhealthy("draining")
    }

    /// A client of the admin port or the gateway was told that the node is ready.
    func notePassedCheck() { balancers.notePassedCheck(at: MonotonicClock.now()) }

    /// Returns `report` with the state of the drain added.
    func complete(_ report: StatusReport) async -> StatusReport {
        guard let drain = await self.report() else { return report }
        var report = report
        report.drain = drain
        report.ready = false
        report.reason = "draining"
        return report
    }

    var currentPhase: Drain.Phase { core.phase }
}
