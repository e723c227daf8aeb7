import Primitives

/// Finds the sessions that an `Outage` has left in a stored room without an owner.
///
/// Only subscriptions from before the first request count, so a client that no other node has taken may stay.
final class StrandedSessions {
    /// A search takes this many ticks, so that the clients do not all reconnect at once.
    private static let ticksPerSearch = 100

    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private var unserved: Set<PartitionID> = []
    /// Subscriptions with later serial numbers were made after the first request. Nil until then.
    private var outageSerial: UInt32?
    /// The slots that existed when the search began.
    private var slotCount = 0
    private var nextSlot = 0
    private var slotsLeft = 0

    init(context: HubContext, registry: SessionRegistry, router: RequestRouter) {
        self.context = context
        self.registry = registry
        self.router = router
    }

    func endOutage() { outageSerial = nil }

    func note(lost: Set<PartitionID>, found: Set<PartitionID>) {
        unserved = unserved.subtracting(found).union(lost)
        guard !lost.isEmpty else { return }
        outageSerial = outageSerial ?? context.nextSerial()
        // A search that is under way goes on from where it is, so that it reaches every slot.
        slotsLeft = registry.slotCount
        slotCount = registry.slotCount
    }

    /// Until a takeover has ended, rooms do not depend on their partitions.
    func isUnserved(_ room: HubRoomID) -> Bool {
        !unserved.isEmpty && registry[room].isStored && unserved.contains(registry[room].partition)
            && router.route == .cluster
    }

    func tick() {
        guard slotsLeft > 0 else { return }
        guard let outageSerial else {
            slotsLeft = 0
            return
        }
        // Serial numbers wrap around.
        let serialsSince = context.nextSerial() &- outageSerial
        let count = min(slotsLeft, slotCount / StrandedSessions.ticksPerSearch + 1)
        slotsLeft -= count
        for _ in 0..<count {
            let slot = UInt32(nextSlot % slotCount)
            nextSlot = Int(slot) + 1
            let isStranded = (0..<registry.subscriptionCount(of: slot)).contains { row in
                registry[slot, row].serial &- outageSerial > serialsSince && isUnserved(registry[slot, row].room)
            }
            guard isStranded else { continue }
            let (session, acceptsLoss) = (registry.session(slot), context.settings.movesAllWhenCutOff)
            // Only this node knows where a renewal continues.
            guard acceptsLoss || !context.renewals.isExpected(from: session) else { continue }
            context.emit(.stranded(session, acceptsLoss: acceptsLoss))
        }
    }
}
