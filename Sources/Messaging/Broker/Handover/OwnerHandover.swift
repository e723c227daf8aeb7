import PeerProtocol
import Primitives
import Raft

/// Passes the ownership of a partition to another node without losing a message that is in flight.
///
/// Stored messages are safe anyway: Raft replicates them, and relays resend unanswered commands to the next owner.
/// Best-effort messages and the messages for pattern subscribers are sent only once, so the links to and from the owner
/// have to be empty before the successor takes over. If that takes too long, or the owner's disk is in trouble, the
/// leadership is transferred without waiting.
final class OwnerHandover {
    private enum Phase {
        /// The owner has told the relays to pause. Once they have answered, it has received all that they have sent.
        case pausing
        /// The owner commits and sends out what it has accepted.
        case applying
        /// The owner has sent a second pause. Once the relays have answered, they have received all that it has sent.
        case flushing
        /// Raft is transferring the leadership to `target`.
        case transferring
    }

    var target: NodeID
    private unowned let owner: Owner
    private let context: ShardContext
    private let deadline: Instant
    private var phase = Phase.pausing
    /// A random number that matches the relays' answers to the latest pause.
    private var round: UInt64 = 0
    /// The nodes that have not answered this round.
    private var awaited: [NodeID] = []

    init(of owner: Owner, to target: NodeID) {
        self.owner = owner
        self.target = target
        context = owner.context
        // A paused relay starts sending again after `degradedAfter`, so wait for at most half of that time.
        deadline = context.now + Interval(nanoseconds: context.settings.degradedAfter.nanoseconds / 2)
    }

    /// Whether the owner must not propose entries. An entry proposed during the flush might be applied only by the
    /// successor. The successor sends pattern subscribers nothing from the entries that it inherits, because the former
    /// owner may have sent those messages already. The entry's messages would thus reach no pattern subscriber.
    var stopsProposals: Bool { phase == .flushing }

    /// Sends a pause (`RelaySignal.pause`) to the relays of all nodes that are registered with the owner.
    func beginRound() {
        round = context.random.next()
        awaited = owner.rollCall.present
        for node in awaited { owner.signal(.pause(round: round), to: node) }
    }

    func notePaused(_ node: NodeID, round: UInt64) {
        if round == self.round { awaited.removeAll { $0 == node } }
    }

    /// Moves on through the phases as far as possible. Returns false once Raft's transfer has ended. If this node is
    /// still the leader then, the handover has failed.
    func advance() -> Bool {
        guard phase != .transferring else { return owner.replica.raft.transferringTo != nil }
        awaited.removeAll { node in
            node != context.settings.node && context.peers[node].map { !$0.isUp || $0.isSuspected } != false
        }
        if phase == .pausing, awaited.isEmpty { phase = .applying }
        if phase == .applying, !owner.hasOpenEntry, !owner.hasQueued, !owner.holdsMessages, owner.hasAppliedAll {
            phase = .flushing
            beginRound()
        }
        if phase == .flushing && awaited.isEmpty || context.now >= deadline || context.disk != .well {
            phase = .transferring
            owner.replica.raft.transferLeadership(to: target)
            // Schedule the replica for this turn, so that Raft's messages for the transfer are sent.
            owner.replica.scheduleWork()
        }
        return true
    }
}
