import Hubs
import Primitives

/// Does the work of a shard's turn: calls the parts that have work until none is left, and collects their output.
///
/// After any step that did something, it starts again with the first. The replicas come last, so the publishes that
/// are waiting reach their owners before those propose, and share one log entry per partition.
final class TurnRunner {
    /// An ordinary turn takes a few rounds. Parts that keep answering each other must not starve sockets and timers.
    private static let roundsPerTurn = 1024

    private let context: ShardContext
    private let hub: Hub
    private let router: MessageRouter
    private let driver: RaftDriver
    private let appends: AppendQueue
    private var isRunning = false
    /// The last turn has reached `roundsPerTurn`.
    private(set) var isCutShort = false

    init(_ context: ShardContext, router: MessageRouter, driver: RaftDriver, appends: AppendQueue) {
        self.context = context
        hub = context.hub
        self.router = router
        self.driver = driver
        self.appends = appends
    }

    /// A call from within a turn does nothing.
    func run() {
        guard !isRunning else { return }
        isRunning = true
        defer { isRunning = false }
        hub.beginTurn()
        context.agenda.retryWaitingRelays()
        var rounds = 0
        while true {
            rounds += 1
            isCutShort = rounds > TurnRunner.roundsPerTurn
            if isCutShort {
                // Writes and elections go on, whatever keeps the earlier steps busy.
                _ = context.agenda.flushRelays()
                _ = context.agenda.pumpReplicas(with: driver)
                break
            }
            if context.agenda.deliverMessages(to: router) { continue }
            if !hub.ownPublishes.isEmpty {
                let answers = hub.ownPublishes
                hub.ownPublishes = []
                for (number, result) in answers { context.completePublish(number, with: result) }
                continue
            }
            if let (number, result) = hub.ownKeyReplies.popLast() {
                context.completeKeyRequest(number, with: result)
                continue
            }
            // Sends changes of pattern subscriptions to the owners in this turn. Left to the tick, they would delay a
            // client that waits for each subscription before it makes the next.
            hub.flushPatterns()
            if router.routeHubRequests() || context.agenda.flushRelays() { continue }
            guard context.agenda.pumpReplicas(with: driver) else { break }
        }
        assert(isCutShort || context.agenda.isEmpty, "a turn leaves no scheduled work behind")
        // Shares this shard's count of commands in flight with the other shards, and picks up theirs.
        hub.inFlight.exchange()
        appends.submit()
        guard hub.hasDirectives else { return }
        if context.output.edge.isEmpty {
            swap(&context.output.edge, &hub.directives)
        } else {
            context.output.edge += hub.directives
            hub.directives.removeAll(keepingCapacity: true)
        }
    }
}
