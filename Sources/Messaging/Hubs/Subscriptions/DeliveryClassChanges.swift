import Primitives
import Rooms

/// Rooms whose delivery class changes while clients are subscribed to them.
///
/// The clients are told to resubscribe, because only a subscription to a stored room has a position. None of them
/// misses a message that was acknowledged as guaranteed, even though nodes learn of the new class at different times:
///
/// - The room becomes stored. Other nodes may already have stored messages; this node has delivered them and knows the
///   last one. The new subscriptions continue after it.
/// - The room is no longer stored. It keeps its old class until every publish that was already accepted is decided, and
///   until lagging sessions have caught up. Best-effort messages are delivered in the meantime, too.
final class DeliveryClassChanges {
    /// A room whose class no longer matches its namespace.
    private struct Change {
        var room: HubRoomID
        var due: Instant
        /// From this time on, the change no longer waits for lagging sessions.
        var deadline: Instant
    }

    /// How long lagging sessions may delay a change.
    private static let timeout = Interval.seconds(60)

    private let context: HubContext
    private let registry: SessionRegistry
    private let subscribes: SubscribeRequests
    private let registrations: RoomRegistrations
    private var pending: [Change] = []
    private var nextCheck = Instant.zero

    init(
        context: HubContext,
        registry: SessionRegistry,
        subscribes: SubscribeRequests,
        registrations: RoomRegistrations
    ) {
        self.context = context
        self.registry = registry
        self.subscribes = subscribes
        self.registrations = registrations
    }

    /// Applies new namespaces, and schedules a change for each room that becomes stored or stops being stored.
    func adopt(_ namespaces: NamespaceTable, awaitsPublishes: Bool) {
        guard namespaces != context.settings.namespaces else { return }
        context.adopt(namespaces)
        pending.removeAll()
        nextCheck = context.now
        for room in registry.roomSlots where registry[room].subscribers > 0 {
            let policy = context.policy(for: registry[room].name)
            if policy.deliveryClass.isLogged == registry[room].isStored {
                registry[room].policy = policy
            } else {
                let due = registry[room].isStored && awaitsPublishes ? context.requestDeadline : context.now
                pending.append(Change(room: room, due: due, deadline: due + DeliveryClassChanges.timeout))
            }
        }
    }

    var isDue: Bool { !pending.isEmpty && context.now >= nextCheck }

    /// Call this at the start of a turn, when all messages of the previous one have been handed to the connections.
    func applyDue() {
        let now = context.now
        nextCheck = now + .milliseconds(100)
        let due = pending.filter { $0.due <= now }
        pending.removeAll { $0.due <= now }
        for change in due {
            let room = registry[change.room]
            let policy = context.policy(for: room.name)
            // The slot may have been reused for another room.
            guard room.subscribers > 0, room.isStored != policy.deliveryClass.isLogged else { continue }
            if room.isStored {
                if now < change.deadline, room.behind.contains(where: { isLagging($0, in: change.room) }) {
                    pending.append(change)
                    continue
                }
            } else if room.epoch != 0 {
                let end = EpochChange(newAfter: Position(epoch: room.epoch, offset: room.next - 1))
                subscribes.expectRenewals(in: change.room, after: end, liveNext: room.next)
            }
            registry[change.room].policy = policy
            registrations.reset(room.name)
        }
    }

    private func isLagging(_ slot: UInt32, in room: HubRoomID) -> Bool {
        registry.row(slot, room).map { registry[slot, $0].next < registry[room].next } ?? false
    }
}
