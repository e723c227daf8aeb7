import Hubs
import Primitives
import Rooms

/// Removes a partition's expired messages and deletes its empty rooms, by proposing commands for the owner. Both jobs
/// run in steps, within the shard's `WorkBudget`.
final class RoomCleaner {
    /// `unowned` is safe: `RoomOwner` holds this cleaner, and a step that waits for the budget holds the `RoomOwner`.
    private unowned(unsafe) let owner: RoomOwner
    private let context: ShardContext
    private var deletions = RoomDeletions()
    private let expiring = PacedTask(.cleanup)
    private let deleting = PacedTask(.cleanup)
    /// The last step of expiry has not reached all rooms that were due.
    private(set) var hasMoreExpired = false

    init(_ owner: RoomOwner) {
        self.owner = owner
        context = owner.context
    }

    private var now: Instant { context.now }

    // MARK: Expiry

    /// Requests another step of expiry if the last one left rooms that were due. Call it at every tick.
    func continueExpiry() { if hasMoreExpired { expiring.request(for: owner, step: expire) } }

    func expireIfDue() { if needsExpiry { expiring.request(for: owner, step: expire) } }

    /// Whether to propose the command that removes what has expired. Something must be due, so that an idle partition
    /// writes no needless entries. Only a partition with the format of version 0.1.0 gets the command regardless.
    ///
    /// Rounds of expiry begin at least `BrokerSettings.housekeeping` apart, or one Raft tick in a partition that is
    /// near its limit of rooms, or refuses idempotency keys.
    ///
    /// The command also makes the partition forget relays that have long been silent. It is therefore also due when it
    /// is time to look for such relays.
    private var needsExpiry: Bool {
        let since = now - owner.lastHousekeeping
        if since >= context.settings.housekeeping {
            let time = owner.timeOfEntry()
            if owner.withState({ $0.remembersRelays }), owner.isRelayCheckDue { return true }
            return owner.withState { $0.format < PartitionFormat.deletion || $0.isHousekeepingDue(at: time) }
        }
        guard since >= context.settings.raftTick, owner.withState({ $0.isCrowded || $0.isFullOfKeys }) else {
            return false
        }
        let time = owner.timeOfEntry()
        return owner.withState { $0.isExpiryDue(at: time) }
    }

    /// Proposes to remove what has expired. `limit` and the result, the work done, are in units of the `WorkBudget`.
    private func expire(limit: Int) -> Int {
        // A room's *slot* is its index in `PartitionState.rooms`. The command names the rooms by their slots.
        let time = owner.timeOfEntry()
        let (slots, units) = owner.withState { $0.expiredRoomSlots(at: time, limit: limit) }
        hasMoreExpired = units >= limit
        owner.gather { $0.expire(slots: slots) }
        owner.noteHousekeeping()
        return units
    }

    // MARK: Deleting rooms

    /// Call it after a change of owner or a lost link, when the owner may not know which rooms have subscribers. No
    /// room is deleted until the nodes have had time to report their subscribers again.
    func noteLostRegistrations() { deletions.noteLostRegistrations(at: now) }

    func ownershipEnded() { deletions.ownershipEnded() }

    /// A command that deletes rooms, or begins an era, was applied.
    func roomsWereDeleted(_ count: Int) { deletions.ended(isEmpty: count == 0) }

    /// Whether a node may *register* the room, that is, tell this owner that it has subscribers there. False while the
    /// room may be about to be deleted; the owner then answers `.busy`.
    func mayRegister(_ room: RoomName, onlyListens: Bool) -> Bool {
        if onlyListens, !owner.withState({ $0.contains(room) }) { return true }
        return owner.withState { deletions.mayRegister(room, $0, owner.audience) }
    }

    /// - Parameter isPressing: the partition is near its limit of rooms, or short of memory, so empty rooms are deleted
    ///   without the grace period `BrokerSettings.vacancy`.
    func deleteRoomsIfDue(isPressing: Bool) {
        guard mayDeleteRooms(isPressing: isPressing) else { return }
        deleting.request(for: owner) { [self] _ in deleteRooms(isPressing: isPressing) }
    }

    /// Deletes empty rooms at once if the partition is too near its limit of rooms for this many publishes, each of
    /// which may create a room.
    func makeSpace(for publishes: Int) {
        let mayFill = owner.withState {
            $0.roomLimit - $0.roomCount < 2 * publishes && $0.format >= PartitionFormat.deletion
        }
        if mayFill { context.hub.budget.spend(deleteRooms(isPressing: true), on: .cleanup) }
    }

    /// Proposes to delete the rooms that are due, and returns the work done, in units of the `WorkBudget`.
    private func deleteRooms(isPressing: Bool) -> Int {
        guard mayDeleteRooms(isPressing: isPressing) else { return 0 }
        let (time, vacancy) = (owner.timeOfEntry(), context.settings.vacancy)
        let (commands, visited) = owner.withState {
            deletions.next(&$0, owner.audience, isPressing: isPressing, time: time, at: now, vacancy: vacancy)
        }
        // `ending` lists the rooms to delete. A deletion changes the epoch that new rooms get. `told` lists the
        // exceptions: rooms that do not exist yet, but must keep the epoch that their subscribers were given.
        for command in commands { owner.gather { $0.end(command.ending, told: command.told) } }
        return visited
    }

    private func mayDeleteRooms(isPressing: Bool) -> Bool {
        deletions.mayDelete(
            isPressing: isPressing,
            at: now,
            registrationTime: context.settings.registrationTime,
            vacancy: context.settings.vacancy
        )
    }

    // MARK: Positions in rooms that do not exist

    func noteFounded() { deletions.noteFounded() }
    func notePositionsUnknown() { deletions.notePositionsUnknown() }

    /// A read has given a client the epoch of a room that does not exist.
    func noteTold(_ room: RoomName) { deletions.noteTold(room, inEra: owner.withState { $0.era }, owner.audience) }

    /// Whether the room exists, or a client is known to have a position in it.
    func isInUse(_ room: RoomName) -> Bool {
        owner.withState { $0.hasLastingEpoch(room) } || deletions.wasTold(room) || owner.audience.hasPositions(in: room)
    }

    /// Whether no client has a valid position in a room for which `isInUse` is false.
    var knowsAllPositions: Bool { deletions.knowsAllPositions(inEra: owner.withState { $0.era }) }

    /// Proposes a new era, after which this owner `knowsAllPositions`.
    func closeEra() {
        // Snapshots of earlier formats have no eras. The owner is about to adopt a later one.
        guard owner.withState({ $0.format >= PartitionFormat.deletion }),
            let commands = owner.withState({ deletions.closeEra($0, owner.audience) })
        else { return }
        for command in commands { owner.gather { $0.end([], told: command.told) } }
        owner.gather { $0.newEra() }
    }
}
