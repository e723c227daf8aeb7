import Primitives
import Rooms

/// Decides which rooms of a partition are deleted, and when. A room is deleted when it is empty and has no subscribers.
///
/// A subscriber must never see a new epoch of a room that it is subscribed to. So no room is deleted while nodes may
/// not have registered their rooms yet, which is the case after a change of owner and after a lost link.
///
/// Deletions begin eras, which change the epochs of rooms that do not exist. This type therefore records which of these
/// epochs clients were told. `OfferIntake` relies on that record to tell a plain channel from an empty room.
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
    /// What was `told` before the command that is not applied yet.
    private var keeping: Set<RoomName> = []
    /// From this era on, every position that a client was given is on record. Nil if there is no such era yet.
    private var recordedEra: UInt64?
    /// A command that only begins a new era is not applied yet.
    private var isClosingEra = false
    /// The era in which the epochs in `told` were given.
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
        keeping = []
        isClosingEra = false
        notePositionsUnknown()
    }

    /// The command was applied.
    ///
    /// - Parameter isEmpty: it has deleted no room.
    mutating func ended(isEmpty: Bool = false) {
        // Without a new era, the partition could forget a room that it keeps, and yet not change its epoch.
        if isEmpty, !isClosingEra { notePositionsUnknown() }
        (ending, keeping, isClosingEra) = ([], [], false)
    }

    private var isInFlight: Bool { !ending.isEmpty || isClosingEra }

    // MARK: Positions in rooms that do not exist

    /// The partition is new, so nobody has a position in it.
    mutating func noteFounded() { recordedEra = 0 }

    /// Clients may have positions that are not on record.
    mutating func notePositionsUnknown() { (recordedEra, nextRefreshEra) = (nil, 0) }

    /// Whether every valid position in a room that does not exist is known here or kept by the partition.
    func knowsAllPositions(inEra era: UInt64) -> Bool { recordedEra.map { $0 <= era } ?? false }

    func wasTold(_ room: RoomName) -> Bool { told.contains(room) || keeping.contains(room) }

    /// Records that a client is given the epoch of a room that does not exist.
    mutating func noteTold(_ room: RoomName, inEra era: UInt64, _ audience: Audience) {
        // On a standby, eras pass without a command from this owner, so it is too late to keep earlier epochs.
        if toldEra != era, !told.isEmpty { (told, nextRefreshEra) = ([], 0) }
        toldEra = era
        // If no room is deleted for a long time, `told` must not grow with rooms whose subscribers have left.
        if told.count >= pruneThreshold {
            told = told.filter { audience.hasPositions(in: $0) }
            pruneThreshold = max(RoomLimits().roomsPerPartition, 2 * told.count)
            recordedEra = nil
        }
        told.insert(room.compacted())
    }

    /// Returns the commands that must precede a new era, which invalidates all positions that are not on record. Nil
    /// while an earlier command is in flight.
    mutating func closeEra(_ state: PartitionState, _ audience: Audience) -> [Command]? {
        guard !isInFlight else { return nil }
        isClosingEra = true
        recordedEra = state.era + 1
        return commands(ending: [], state, audience).filter { !$0.told.isEmpty }
    }

    // MARK: Deleting

    /// Returns whether a node may register the room immediately. If not, the answer must wait, because the room may be
    /// about to be deleted.
    mutating func mayRegister(_ room: RoomName, _ state: PartitionState, _ audience: Audience) -> Bool {
        if ending.contains(room) { return false }
        let exists = state.contains(room)
        guard state.format >= PartitionFormat.deletion, !exists || isInFlight && state.isVacant(room),
            state.stores(room)
        else { return true }
        if isInFlight { return false }
        noteTold(room, inEra: state.era, audience)
        return true
    }

    /// Returns whether rooms may be deleted now. `isPressing` means that the partition is near its room limit.
    /// Otherwise, reconnecting clients get the same grace period as after an unsubscribe, and there is at most one
    /// deletion per second, because the epochs given to clients are only remembered for a limited number of deletions.
    func mayDelete(isPressing: Bool, at now: Instant, registrationTime: Interval, vacancy: Interval) -> Bool {
        let known = registrationsLostAt + registrationTime
        return !isInFlight && now >= (isPressing ? known : known + vacancy)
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
        let commands = commands(ending: over, state, audience)
        return (commands, commands.reduce(names.count) { $0 + $1.told.count })
    }

    /// Returns the commands that keep the epochs which clients were told. The last one also deletes the rooms `over`.
    private mutating func commands(ending over: [RoomName], _ state: PartitionState, _ audience: Audience) -> [Command]
    {
        if state.era >= nextRefreshEra {
            nextRefreshEra = state.era + PartitionState.erasKept / 2
            for name in audience.roomNames
            where !state.contains(name) && state.stores(name) && audience.hasPositions(in: name) {
                told.insert(name)
            }
        }
        var rest = told.sorted(by: RoomName.precedes)[...]
        keeping = exchange(&told, with: [])
        var commands: [Command] = []
        while rest.count > RoomDeletions.most {
            commands.append(Command(ending: [], told: Array(rest.prefix(RoomDeletions.most))))
            rest = rest.dropFirst(RoomDeletions.most)
        }
        commands.append(Command(ending: over, told: Array(rest)))
        return commands
    }
}
