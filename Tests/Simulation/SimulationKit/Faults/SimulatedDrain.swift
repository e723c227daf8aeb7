import Broker
import Primitives
import RESPServer
import Sessions

/// What `NodeDrain` does: it carries out the directives of a `Drain`. The node then restarts, or returns to service.
final class SimulatedDrain {
    private unowned let node: SimulatedNode
    private let exits: Bool
    private var core = Drain()

    private var cluster: SimulatedCluster { node.cluster }

    init(of node: SimulatedNode) {
        self.node = node
        exits = node.cluster.faultRandom.chance(2, in: 3)
    }

    func begin() {
        guard node.isRunning, !node.isPaused, !node.isDraining else { return }
        node.isDraining = true
        let delay = Interval.milliseconds(
            expectsClients(hasBalancer: cluster.faultRandom.pick([false, true])) ? 200 : 0
        )
        var directives: [Drain.Directive] = []
        core.begin(
            Drain.Plan(budget: .seconds(2), spread: .milliseconds(300), delay: delay),
            now: cluster.now,
            into: &directives
        )
        execute(directives)
        scheduleStep()
    }

    private func expectsClients(hasBalancer: Bool) -> Bool {
        var balancers = BalancerWatch()
        if hasBalancer { for time in [Instant.zero, cluster.now] { balancers.notePassedCheck(at: time) } }
        let lastUse = node.edges.flatMap { [$0.browsers.lastUse, $0.redis.lastUse] }.compactMap { $0 }.max()
        let isAlone = node.brokers[0].control.members.count == 1
        return balancers.expectsClients(lastUse: lastUse, isAlone: isAlone, at: cluster.now)
    }

    private func scheduleStep() {
        cluster.schedule(node, .edge(shard: 0) { _ in self.step() }, after: .milliseconds(20))
    }

    private func step() {
        var directives: [Drain.Directive] = []
        guard cluster.simulation.isFaultPhase, exits || core.phase != .empty else {
            core.cancel(into: &directives)
            node.isDraining = false
            return execute(directives)
        }
        let isBusy = node.brokers.contains(where: \.hasUnsaved)
        if core.phase == .empty, core.mayExit(isBusy: isBusy, now: cluster.now) {
            if !isBusy { cluster.sometimes.note(.drained) }
            cluster.crash(node, .kill)
            return cluster.restart(node, after: cluster.faultRandom.milliseconds(20...500))
        }
        let load = Drain.Load(
            leaderships: node.brokers.reduce(0) { $0 + $1.leadershipsToHandOver },
            clients: node.edges.reduce(0) { $0 + $1.browsers.clientsLeft + $1.redis.metrics.connections }
        )
        core.step(load, now: cluster.now, into: &directives)
        execute(directives)
        scheduleStep()
    }

    private func execute(_ directives: [Drain.Directive]) {
        for directive in directives {
            for (broker, edge) in zip(node.brokers, node.edges) {
                switch directive {
                case .resign:
                    broker.resign()
                    edge.browsers.expectDrain()
                case .retire:
                    broker.resign()
                    edge.browsers.retire()
                    edge.redis.retire()
                case .move(let count):
                    _ = edge.redis.move(count - edge.browsers.move(count), within: core.patience(at: cluster.now))
                case .cut: _ = edge.browsers.cut() + edge.redis.cut()
                case .serve:
                    broker.standAgain()
                    edge.browsers.serve()
                    edge.redis.serve()
                }
            }
        }
    }
}
