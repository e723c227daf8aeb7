import Hubs
import PeerProtocol
import Primitives
import Rooms

/// The part of a relay that keeps the acknowledgements of this node's named consumers (those whose position, or
/// *cursor*, the cluster stores) until the partition's log has them. The acknowledgements are sent in batches, one
/// batch at a time. A batch is repeated until an owner confirms it with a *receipt*.
///
/// Receipts reuse the `subscribers` message, which normally reports subscriber counts and is answered by `noted`. The
/// relay sends an empty one after the batch, and the owner holds back its answer until the batch is applied.
final class CursorRelay {
    /// A caller of `save` that waits for `.cursorsSaved`.
    private typealias Waiter = (hub: Int, token: UInt64)

    private struct Batch {
        let updates: [CursorUpdate]
        let token: UInt64
        var waiters: [Waiter]
        var sendAt = Instant.zero
    }

    /// Unowned, because the relay holds this object.
    private unowned let relay: Relay
    private let context: ShardContext
    /// The acknowledgements for the next batch. `nextDueAt` is nil while there are none.
    private var next = CursorBatch()
    private var nextDueAt: Instant?
    private var nextWaiters: [Waiter] = []
    /// The batch that no owner has confirmed.
    private var current: Batch?

    init(_ relay: Relay) {
        self.relay = relay
        context = relay.context
    }

    var isEmpty: Bool { nextDueAt == nil && current == nil }

    /// Notes the position of a named consumer. It is sent to the owner a little later, together with others, unless it
    /// is urgent. An urgent update is sent at once and never repeated, so it is lost if there is no owner.
    ///
    /// Three kinds of updates are urgent:
    /// - The update that creates a cursor when its consumer first subscribes (a *start*, see `CursorStarts`). The hub
    ///   reads the cursor back, and repeats the update until the cursor is stored or the subscribe times out.
    /// - A count of failed attempts at a message.
    /// - An acknowledgement by a consumer whose messages become dead letters after `max_attempts`, so that no other
    ///   consumer of the cursor turns the message into one meanwhile. The hub also sends an ordinary update, in case
    ///   the urgent one is lost.
    func note(_ update: CursorUpdate, isUrgent: Bool) {
        guard !isUrgent else {
            guard let owner = relay.owner else { return }
            context.send(.acknowledge(relay.partition, CursorStarts.message(for: update)), to: owner)
            return
        }
        next.note(update)
        nextDueAt = next.count >= 4096 ? context.now : nextDueAt ?? context.now + context.settings.cursorFlush
    }

    /// Sends the waiting acknowledgements without the usual delay. Unless `token` is 0, the hub gets `.cursorsSaved`
    /// once they are stored, or once the partition is unavailable. See `RoomRequest.saveCursors`.
    func save(hub: Int, token: UInt64) {
        if nextDueAt != nil { nextDueAt = context.now }
        if token != 0 {
            if isEmpty || relay.isDegraded {
                notify([(hub, token)])
            } else if nextDueAt == nil {
                current?.waiters.append((hub, token))
            } else {
                nextWaiters.append((hub, token))
            }
        }
        sendIfDue()
    }

    func sendIfDue() {
        guard let owner = relay.owner else { return }
        if current == nil, let due = nextDueAt, due <= context.now {
            current = Batch(
                updates: next.take(),
                token: context.random.next() | 1,
                waiters: exchange(&nextWaiters, with: [])
            )
            nextDueAt = nil
        }
        guard let batch = current, batch.sendAt <= context.now else { return }
        current?.sendAt = context.now + context.settings.resendAfter
        context.send(.acknowledge(relay.partition, batch.updates), to: owner)
        context.send(.subscribers(relay.partition, token: batch.token, []), to: owner)
    }

    /// Makes the unconfirmed batch due at once, so that the owner gets it with the next `sendIfDue`.
    func ownerFound() { current?.sendAt = .zero }

    func noteReceipt(_ token: UInt64) {
        if current?.token == token { notify(current.take()?.waiters ?? []) }
    }

    /// Called when the partition is unavailable, so that the callers of `save` do not wait for a quorum. The
    /// acknowledgements are kept, and sent once an owner is back.
    func releaseWaiters() {
        notify((current?.waiters ?? []) + exchange(&nextWaiters, with: []))
        current?.waiters = []
    }

    private func notify(_ waiters: [Waiter]) {
        for (hub, token) in waiters { context.notify(.cursorsSaved(token: token), to: hub) }
    }
}
