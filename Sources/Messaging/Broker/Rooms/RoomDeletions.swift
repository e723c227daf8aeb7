import Primitives
import Rooms

/// Decides which rooms of a partition are deleted, and when. A room is deleted when it is empty and has no subscribers.
///
/// A subscriber must never see a new epoch of a room that it is subscribed to. So no room is deleted while nodes may
/// not have registered their rooms yet, which is the case after a change of owner and after a lost link.
struct RoomDeletions {
    struct Command {
        var ending: [RoomName]
        var told: [RoomName]
    }

    /// The most rooms that one command deletes, and the most names whose epochs it keeps.
    private static let most = 4096

    /// Rooms that are named in a command that is not applied yet.
    private var ending: Set<RoomName> = []
    private var lastDeletion = Instant.zero
    /// Rooms that do not exist, but whose epochs were given to a subscriber since the last deletion.
    private var told: Set<RoomName> = []
    /// The era in which those epochs were given.
    private var toldEra: UInt64 = 0
    /// When `told` reaches this size, the rooms without listeners are removed from it.
    private var pruneThreshold = RoomLimits().roomsPerPartition
    /// The era in which all rooms with listeners that do not exist are added to `told` again.
    private var nextRefreshEra: UInt64 = 0
    /// When nodes with subscribers may last have been unregistered.
    private var registrationsLostAt = Instant.zero

    mutating func noteLostRegistrations(at now: Instant) { registrationsLostAt = now }

    mutating func ownershipEnded() {
        ending = []
        told = []
        nextRefreshEra = 0
    }

    /// The command was applied.
    mutating func ended() { ending = [] }

    /// Returns whether a node may register the room immediately. If not, the answer must wait, because the room may be
    /// about to be deleted.
    mutating func mayRegister(_ room: RoomName, _ state: PartitionState, _ audience: Audience) -> Bool {
        if ending.contains(room) { return false }
        guard state.format >= PartitionFormat.deletion, state.isVacant(room),
            state.stores(room)
        else { return true }
        if !ending.isEmpty { return false }
        if !state.contains(room) {
            // On a standby, eras pass without a command from this owner, so it is too late to keep earlier epochs.
            if toldEra != state.era, !told.isEmpty { (told, nextRefreshEra) = ([], 0) }
            toldEra = state.era
            // If no room is deleted for a long time, `told` must not grow with rooms whose subscribers have left.
            if told.count >= pruneThreshold {
                told = told.filter { audience.hasListeners($0) }
                pruneThreshold = max(RoomLimits().roomsPerPartition, 2 * told.count)
            }
            told.insert(room.compacted())
        }
        return true
    }

    /// Returns whether rooms may be deleted now. `isPressing` means that the partition is near its room limit.
    /// Otherwise, reconnecting clients get the same grace period as after an unsubscribe, and there is at most one
    /// deletion per second, because the epochs given to clients are only remembered for a limited number of deletions.
    func mayDelete(isPressing: Bool, at now: Instant, registrationTime: Interval, vacancy: Interval) -> Bool {
        let known = registrationsLostAt + registrationTime
        return ending.isEmpty && now >= (isPressing ? known : known + vacancy)
            && (isPressing || now - lastDeletion >= .seconds(1))
    }

    /// Returns the commands that delete the rooms which are due, and how many rooms were looked at.
    mutating func next(
        _ state: inout PartitionState,
        _ audience: Audience,
        isPressing: Bool,
        time: Timestamp,
        at now: Instant,
        vacancy: Interval
    ) -> (commands: [Command], visited: Int) {
        let timeout = vacancy.nanoseconds / 1_000_000
        let since = isPressing ? time : time - min(time, timeout)
        var names = state.vacantRooms(since: since, limit: RoomDeletions.most)
        if isPressing { names += state.overdueRooms(at: time, limit: RoomDeletions.most) }
        var over: [RoomName] = []
        for name in names {
            if audience.hasListeners(name) {
                state.delayVacancy(of: name, until: time + timeout)
            } else {
                over.append(name)
            }
        }
        guard !over.isEmpty else { return ([], names.count) }
        ending = Set(over)
        lastDeletion = now
        if state.era >= nextRefreshEra {
            nextRefreshEra = state.era + PartitionState.erasKept / 2
            for name in audience.roomNames
            where !state.contains(name) && state.stores(name) {
                told.insert(name)
            }
        }
        var rest = told.sorted(by: RoomName.precedes)[...]
        told = []
        var commands: [Command] = []
        while rest.count > RoomDeletions.most {
            commands.append(Command(ending: [], told: Array(rest.prefix(RoomDeletions.most))))
            rest = rest.dropFirst(RoomDeletions.most)
        }
        commands.append(Command(ending: over, told: Array(rest)))
        return (commands, commands.reduce(names.count) { $0 + $1.told.count })
    }
}
