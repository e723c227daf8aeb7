import PeerProtocol
import Primitives
import Raft
import Rooms

/// The partition owner's side of *cursors*, the stored positions of named consumers. It writes cursor updates into the
/// log, and adds cursors to read replies. A relay (`CursorRelay`) resends its updates until it gets a *receipt*, which
/// the keeper sends once those updates are applied.
final class CursorKeeper {
    /// `RoomOwner` holds this keeper, and so outlives it.
    private unowned let owner: RoomOwner
    private let context: ShardContext
    /// Recent cursor updates that report a consumer's failed attempt at a message. Their log entries may not be applied
    /// yet, so `addCursor` looks here as well as in the state.
    private var failures = RecentFailures()
    private var receipts = CursorReceipts()
    private var starts = CursorStarts()

    init(_ owner: RoomOwner) {
        self.owner = owner
        context = owner.context
    }

    /// The owner no longer accepts writes: its ownership has ended, or its cluster is no longer the primary. The owner
    /// in a former primary goes on serving reads, without a call of `ownershipEnded`.
    func writesStopped() { failures = RecentFailures() }

    func ownershipEnded() {
        receipts = CursorReceipts()
        starts = CursorStarts()
    }

    // MARK: Writing

    /// Adds the updates to the entry that the owner is about to propose.
    ///
    /// - Parameter node: the node whose relay sent the updates, and may later ask for a receipt. Nil if they do not
    ///   come from a relay.
    func receive(_ message: [CursorUpdate], from node: NodeID? = nil) {
        guard owner.acceptsWrites else { return }
        starts.noteApplied(owner.withState { $0.applied })
        // A *start* creates a new consumer's cursor, at the position where it subscribes. Only the first start counts,
        // because a later one could move the cursor past unacknowledged messages.
        let start = CursorStarts.start(in: message)
        if let start, hasCursor(for: start) || starts.isCreating(start) { return }
        // A start arrives as two copies of one update (see `CursorStarts`). Only one goes into the log.
        let updates = start.map { [$0] } ?? message
        let new = updates.filter { !hasCursor(for: $0) }
        failures.note(updates, at: context.now)
        if let node { receipts.noteCursors(from: node) }
        owner.gather { $0.cursors(updates) }
        // The new cursors exist only once their entry is applied. Until then, `starts` rejects further starts for them.
        for update in new { starts.noteCreation(update, unproposedEntries: owner.unproposedEntries) }
    }

    /// Whether the consumer has a cursor in the room's current epoch.
    private func hasCursor(for update: CursorUpdate) -> Bool {
        owner.withState {
            $0.cursor(update.consumer, in: update.room) != nil
                && !$0.isCursorOfFormerEpoch(update.consumer, in: update.room)
        }
    }

    func noteProposed(_ index: LogIndex) {
        receipts.noteProposed(index)
        starts.noteProposed(index)
    }

    // MARK: Receipts

    var owesReceipts: Bool { !receipts.isEmpty }

    /// Holds a relay's request for a receipt, and answers it once the updates that `node` has sent are applied. Returns
    /// false if `node` has sent no updates since its last request, in which case the caller answers.
    ///
    /// - Parameter token: the relay's number for the request, which the receipt repeats.
    func holdReceipt(_ token: UInt64, for node: NodeID) -> Bool {
        let lastIndex = owner.replica.raft.lastIndex
        guard receipts.hold(token, for: node, unproposed: owner.unproposedEntries, lastIndex: lastIndex) else {
            return false
        }
        sendReceipts()
        return true
    }

    /// Sends the receipts whose cursors are applied.
    func sendReceipts() {
        for (node, token) in receipts.takeDue(applied: owner.withState { $0.applied }) {
            context.send(.noted(owner.partition, token: token), to: node)
        }
    }

    // MARK: Reading

    /// Adds the consumer's position and its failed attempts, including recent ones that may not be applied yet.
    func addCursor(of consumer: [UInt8], to reply: inout FetchReply) {
        let room = reply.room
        guard let cursor = owner.withState({ $0.cursor(consumer, in: room) }) else { return }
        reply.cursor = cursor
        reply.isCursorOfFormerEpoch = owner.withState { $0.isCursorOfFormerEpoch(consumer, in: room) }
        reply.failures = owner.withState { $0.cursorDetails(consumer, in: room).failures }
        if let recent = failures.update(of: consumer, in: reply.room), recent.position.epoch == reply.head.epoch {
            reply.cursor = max(cursor, recent.position.offset)
            reply.failures = max(reply.failures, recent.details.failures)
        }
        // A cursor from an older format belongs to no user yet. Assign it to the first user who subscribes with it.
        if let claim = owner.withState({ $0.claim(of: consumer, in: room) }) { owner.gather { $0.cursors([claim]) } }
    }
}
