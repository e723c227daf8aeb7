import Hubs
import Primitives

/// Does the work of a shard's turn: calls the broker's parts until none has work left, and collects their output.
///
/// `context.agenda` lists the messages, relays and replicas that are waiting. Each *round* goes through these steps:
/// 1. Handle the shard's messages to itself, and the answers to the broker's own requests.
/// 2. Route the hub's requests, and *flush* the relays, which then send their commands to the owners.
/// 3. *Pump* the replicas: propose the owners' commands, and process what Raft has ready.
///
/// A step that may have made work for an earlier one begins a new round. Because the replicas come last, all waiting
/// publishes reach their owner before it proposes, and share one log entry per partition.
final class TurnRunner {
    /// The most rounds in a turn, so that parts that keep answering each other cannot starve sockets and timers. An
    /// ordinary turn takes a few.
    private static let roundsPerTurn = 1024

    private let context: ShardContext
    private let hub: Hub
    private let router: MessageRouter
    private let driver: RaftDriver
    private let appends: AppendQueue
    private var isRunning = false
    /// True if the last turn stopped at `roundsPerTurn`, and may have left work for the next.
    private(set) var isCutShort = false

    init(_ context: ShardContext, router: MessageRouter, driver: RaftDriver, appends: AppendQueue) {
        self.context = context
        hub = context.hub
        self.router = router
        self.driver = driver
        self.appends = appends
    }

    /// Runs one turn. A call from within a turn does nothing.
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
                // Runs the last steps once more, so that writes and elections go on while the earlier steps stay busy.
                _ = context.agenda.flushRelays()
                _ = context.agenda.pumpReplicas(with: driver)
                break
            }
            if context.agenda.deliverMessages(to: router) { continue }
            // Handles the answers to the broker's own requests, such as the publishes of a script's messages.
            if !hub.ownPublishReplies.isEmpty {
                let answers = hub.ownPublishReplies
                hub.ownPublishReplies = []
                for (number, result) in answers { context.completePublish(number, with: result) }
                continue
            }
            if let (number, result) = hub.ownKeyReplies.popLast() {
                context.completeKeyRequest(number, with: result)
                continue
            }
            // Sends changes of pattern subscriptions (`PSUBSCRIBE`) to the owners now. Waiting for the tick would slow
            // down a client that subscribes to one pattern at a time.
            hub.flushPatterns()
            if router.routeHubRequests() || context.agenda.flushRelays() { continue }
            guard context.agenda.pumpReplicas(with: driver) else { break }
        }
        assert(isCutShort || context.agenda.isEmpty, "a turn leaves no scheduled work behind")
        // Shares this shard's count of commands in flight with the other shards, and picks up theirs.
        hub.inFlight.exchange()
        appends.submit()
        // Passes on the hub's output for client connections, such as replies and messages to deliver.
        guard hub.hasDirectives else { return }
        if context.settings.replicaReadLag > .zero, hub.directives.contains(where: ReplicaReads.mayFollowWrite) {
            context.deliveries.set(to: context.deliveries.ofShard + 1)
        }
        if context.output.edge.isEmpty {
            swap(&context.output.edge, &hub.directives)
        } else {
            context.output.edge += hub.directives
            hub.directives.removeAll(keepingCapacity: true)
        }
    }
}
