import Hubs
import Primitives
import Rooms

/// Decides what an owner itself changes in its partition's tables: it removes expired keys, removes the rows of
/// ended runs, reports their clients and vacated rooms, and keeps mirrors up to date. One is made for each ownership.
///
/// All these compare with the tables as they are applied here. They therefore take a step only when the changes of the
/// last one are applied, which also keeps them from filling the log faster than it commits.
final class TableKeeper {
    /// The units of work of one change.
    static let cost = 2

    private let partition: PartitionID
    private let context: ShardContext
    private var sweep: LifecycleSweep?
    private var vacancies: VacancyTimers?
    private var clientRows: ClientRowSweep?
    private let mirrors: [KeyMirror]
    private var inFlight = 0

    init(_ partition: PartitionID, before index: LogIndex, _ context: ShardContext) {
        self.partition = partition
        self.context = context
        let settings = context.settings
        func isHere(_ room: RoomName) -> Bool { settings.hub.map.partition(of: room) == partition }
        mirrors = settings.mirrors.filter { isHere($0.room) }.map { KeyMirror($0, context) }
        context.mirrors.add(mirrors, in: context)
        noteEndedRuns(before: index)
        followLifecycleRoom()
    }

    private func followLifecycleRoom() {
        guard sweep == nil, let lifecycle = context.lifecycle, lifecycle.partition == partition else { return }
        sweep = LifecycleSweep(room: lifecycle.room, writesVacated: context.settings.vacatedDelay == .zero)
        vacancies = VacancyTimers(room: lifecycle.room, delay: context.settings.vacatedDelay)
    }

    /// The clients of these runs have written nothing after this entry.
    func noteEndedRuns(before index: LogIndex) {
        if context.hub.keyedRooms.hasClientRows { clientRows = ClientRowSweep(after: index) }
    }

    func maySweepClients(_ rollCall: RollCall) -> Bool {
        clientRows != nil && rollCall.coversAllMembers
    }

    /// The ownership has ended.
    func end() { context.mirrors.remove(mirrors, in: context) }

    /// A change has been applied.
    func applied(to room: RoomName, isRefused: Bool) {
        inFlight = max(0, inFlight - 1)
        if isRefused { mirrors.first { $0.room == room }?.wasRefused() }
    }

    /// Entries have been applied.
    var notesEffects: Bool { vacancies != nil }

    func note(_ effects: [PartitionState.Effect]) { vacancies?.note(effects, at: context.now) }

    /// True if there may be changes although no key has expired.
    var hasOwnTables: Bool { context.lifecycle?.partition == partition || !mirrors.isEmpty }

    /// True while a timer runs, or work that takes one step per tick is unfinished.
    var needsTicks: Bool {
        sweep?.isRunning == true || vacancies?.isRunning == true || clientRows?.isRunning == true
            || mirrors.contains { $0.isComparing }
    }

    func next(_ state: inout PartitionState, _ rollCall: RollCall, at time: Timestamp, units: Int) -> [PublishCommand] {
        guard inFlight == 0 else { return [] }
        var commands: [PublishCommand] = []
        if let due = state.nextKeyExpiry, due <= time {
            commands = state.expiredKeys(at: time, limit: max(1, units / TableKeeper.cost))
        }
        followLifecycleRoom()
        if let room = sweep?.events.room {
            commands += sweep?.next(in: state.table(of: room), at: context.now, isGone: context.isLongSilent) ?? []
            commands += vacancies?.next(in: state.table(of: room), at: context.now) ?? []
        }
        if maySweepClients(rollCall) {
            commands += clientRows?.next(&state, rollCall, context.hub.keyedRooms) ?? []
            if clientRows?.isDone == true { clientRows = nil }
        }
        for mirror in mirrors { commands += mirror.next(in: state.table(of: mirror.room)) }
        inFlight = commands.count
        return commands
    }
}
