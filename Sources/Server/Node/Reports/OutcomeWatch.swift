import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Locks
import Logging
import NodeData
import NodeKit
import NodeMonitoring
import PeerProtocol
import Primitives

/// Feeds an `OutcomeJudge` with the shards' counters, the node's probe and the word of other nodes.
final class OutcomeWatch: Sendable {
    private static let witnessTimeout = Interval.seconds(1)

    private let state = RankedLock(.registry, OutcomeJudge())
    private let suspicions: AsyncStream<Void>
    private let notifier: AsyncStream<Void>.Continuation

    init() {
        (suspicions, notifier) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    }

    var judge: OutcomeJudge { state.withLock { $0 } }

    /// See `OutcomeJudge.suspect`.
    func suspect() {
        state.withLock { $0.suspect() }
        notifier.yield()
    }

    /// Runs until the task is cancelled.
    func run(_ setup: NodeSetup, _ backplane: NodeBackplane) async {
        for probe in backplane.diagnostics.probes {
            try? await probe.run { [self] in $0.watchOutcomes { self.note($0, at: $1) } }
        }
        for await _ in suspicions {
            while judge.needsRounds {
                guard (try? await Task.sleep(for: .nanoseconds(OutcomeJudge.round.nanoseconds))) != nil else { return }
                let before = judge
                await runRound(setup, backplane)
                report(from: before, to: judge, backplane.events, setup.logger)
            }
        }
    }

    private func note(_ outcomes: Outcomes, at now: Instant) {
        state.withLock { $0.note(outcomes, at: now) }
        if outcomes.unanswered > 0 { notifier.yield() }
    }

    private func runRound(_ setup: NodeSetup, _ backplane: NodeBackplane) async {
        var problem: DeliveryProbe.Problem?
        if judge.needsProbe, let probe = backplane.probe { problem = await probe() }
        let isLost = problem?.isLost ?? false
        let now = MonotonicClock.now()
        state.withLock { $0.judge(isProbeLost: isLost, at: now) }
        guard judge.needsWitness(at: now) else { return }
        let hasWitness = await findWitness(setup, backplane)
        let heard = MonotonicClock.now()
        state.withLock { $0.hear(hasWitness: hasWitness, at: heard) }
    }

    /// A node passes `/health/socket` only if it is ready and not failing, and its probe comes back.
    private func findWitness(_ setup: NodeSetup, _ backplane: NodeBackplane) async -> Bool {
        guard let relay = backplane.relay, let members = backplane.control?.members.list.nodes else { return false }
        let request = AdminRequest(isPost: false, target: "/health/socket")
        for member in members where member.name != setup.own.id && !Task.isCancelled {
            let reply = await relay.pass(request, to: member.name, within: OutcomeWatch.witnessTimeout)
            if reply.status == 200 { return true }
        }
        return false
    }

    private func report(from old: OutcomeJudge, to new: OutcomeJudge, _ events: EventLog, _ logger: Logger) {
        guard new.isFailing != old.isFailing || new.isOut != old.isOut else { return }
        var text = "requests are answered again"
        if new.isFailing {
            let effect = new.isOut ? "is not ready" : "knows of none that does better"
            text = "most requests go unanswered: this node \(effect)"
        }
        events.append(kind: "health", text)
        logger.log(level: new.isFailing ? .warning : .notice, "\(text)")
    }
}
