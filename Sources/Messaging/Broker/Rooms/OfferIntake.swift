import DequeModule
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Decides for a room's owner whether a Redis client's message has to be stored, where no namespace asks for that.
///
/// A client with a position must find every later message in the log. So a message is *wanted* if its room exists, or
/// if a client was told the room's epoch. Otherwise the name is a plain channel, and the message is passed on like a
/// best-effort one. Before that, the owner rules out positions that it does not know of:
///
/// - A former owner may have given some out. The first such message of an ownership waits for a new era, which makes
///   them invalid.
/// - A successor may be giving some out already. Each message waits until a majority has confirmed that there is none.
///
/// Offers are answered in order, so that the messages of a room keep theirs.
final class OfferIntake {
    private struct Offer {
        let node: NodeID
        let token: UInt64
        let room: RoomName
        /// Nil for an inquiry.
        let body: ArraySlice<UInt8>?
        /// By then, the relay has given up.
        let deadline: Instant
        /// The first request to the majority that is sent after the offer's arrival.
        let round: UInt64
    }

    /// Safe as `unowned`: the `RoomOwner` holds this object.
    private unowned let owner: RoomOwner
    private let context: ShardContext
    private var waiting: Deque<Offer> = []
    /// The last round that was asked for, and the last one that a majority has confirmed.
    private var askedRound: UInt64 = 0
    private var confirmedRound: UInt64 = 0
    /// The request of `askedRound` has not been sent yet.
    private var isRoundOpen = false

    init(_ owner: RoomOwner) {
        self.owner = owner
        context = owner.context
    }

    var isEmpty: Bool { waiting.isEmpty }

    func take(_ body: ArraySlice<UInt8>?, in room: RoomName, token: UInt64, from node: NodeID) {
        let deadline = context.now + context.settings.requestTimeout
        let round = isRoundOpen ? askedRound : askedRound + 1
        waiting.append(Offer(node: node, token: token, room: room, body: body, deadline: deadline, round: round))
        advance()
        guard !waiting.isEmpty, !isRoundOpen, owner.confirmOffers(round: round) else { return }
        (askedRound, isRoundOpen) = (round, true)
    }

    func closeRound() { isRoundOpen = false }

    func noteConfirmed(round: UInt64) {
        confirmedRound = max(confirmedRound, round)
        advance()
    }

    /// The ownership has ended. Relays inquire at the next owner.
    func dropAll() { (waiting, isRoundOpen) = ([], false) }

    /// Answers the offers that need not wait any longer. Call it at every tick, and when entries were applied.
    func advance() {
        while let offer = waiting.first {
            guard context.now < offer.deadline else {
                waiting.removeFirst()
                continue
            }
            guard owner.acceptsWrites else { return }
            let isWanted = wants(offer.room)
            guard isWanted || prepareToPass(offer) else { return }
            waiting.removeFirst()
            if isWanted {
                context.send(.wanted(owner.partition, token: offer.token), to: offer.node)
            } else if let body = offer.body {
                let receivers = UInt32(clamping: owner.announce(offer.room, body))
                context.send(.received(owner.partition, token: offer.token, receivers), to: offer.node)
            } else {
                context.send(.noted(owner.partition, token: offer.token), to: offer.node)
            }
        }
    }

    /// A webhook for a prefix has no position in a new room, but must get its first message too.
    private func wants(_ room: RoomName) -> Bool {
        context.shared.namespaces.redisPublishing(in: room) != .offer || owner.cleaner.isInUse(room)
            || context.prefixWatches.contains { $0.matches(room) }
    }

    /// Returns true if the message may be passed on now. Otherwise proposes the entry that is missing, if any.
    private func prepareToPass(_ offer: Offer) -> Bool {
        // A standby learns from the log which names may be plain channels. That may have waited for the feature level.
        guard owner.withState({ $0.namespaces?.redisPublishing(in: offer.room) == .offer }) else {
            owner.settingsChanged()
            return false
        }
        guard owner.cleaner.knowsAllPositions else {
            // The rooms of nodes that have yet to register would get new epochs.
            if !owner.rollCall.isOpen { owner.cleaner.closeEra() }
            return false
        }
        return offer.round <= confirmedRound || owner.replica.raft.leadsAlone
    }
}
