import DequeModule
import Primitives

/// The work that `TurnRunner` still has to do in this turn.
final class TurnAgenda {
    /// This shard's messages to itself, in order.
    private var messages = UniqueDeque<ShardMessage>()
    /// Relays with unsent commands.
    private var relays: [Relay] = []
    private var replicas: [Replica] = []
    /// Relays that wait for capacity on a link, in the order in which they will get it.
    private var waitingRelays: [Relay] = []
    // Swapped with the lists above while these are processed, so that a turn allocates nothing.
    private var currentRelays: [Relay] = []
    private var currentReplicas: [Replica] = []

    var isEmpty: Bool { messages.isEmpty && replicas.isEmpty && relays.isEmpty }
    var hasMessages: Bool { !messages.isEmpty }

    @inline(__always)
    func post(_ message: consuming ShardMessage) { messages.append(message) }

    /// Hands over the messages that are posted so far. Returns true if they have caused further ones.
    @inline(__always)
    func deliverMessages(to router: MessageRouter) -> Bool {
        for _ in 0..<messages.count { router.handle(messages.removeFirst()) }
        return !messages.isEmpty
    }

    func schedule(_ relay: Relay) { relays.append(relay) }
    func schedule(_ replica: Replica) { replicas.append(replica) }
    func scheduleFirst(_ urgent: [Replica]) { replicas.insert(contentsOf: urgent, at: 0) }

    func waitForLink(_ relay: Relay) {
        if !waitingRelays.contains(where: { $0 === relay }) { waitingRelays.append(relay) }
    }

    /// Lets the waiting relays try again before all others. The first one goes last, so that each gets its turn.
    func retryWaitingRelays() {
        guard let first = waitingRelays.first else { return }
        relays.insert(contentsOf: waitingRelays.dropFirst() + [first], at: 0)
        waitingRelays.removeAll(keepingCapacity: true)
    }

    /// Flushes the relays that are scheduled so far. Returns false if there were none.
    func flushRelays() -> Bool {
        guard !relays.isEmpty else { return false }
        swap(&relays, &currentRelays)
        currentRelays.drain { $0.flush() }
        return true
    }

    /// Pumps the replicas that are scheduled so far. Returns false if there were none.
    func pumpReplicas(with driver: RaftDriver) -> Bool {
        guard !replicas.isEmpty else { return false }
        swap(&replicas, &currentReplicas)
        currentReplicas.drain { replica in
            replica.isDirty = false
            if !replica.isRemoved { driver.pump(replica) }
        }
        return true
    }
}
