import DequeModule
import Primitives
import Rooms

/// Lets the owner of the lifecycle room write `vacated` for rooms that have stayed empty for a while.
///
/// The timers are not replicated. A new owner finds the empty rooms in the table, and starts their timers again.
struct VacancyTimers {
    private static let timersPerStep = 1024
    /// Beyond this many, the oldest timers fire early.
    private static let timersMax = 250_000
    /// Without a delay, nodes write `vacated` themselves. The timers then only cover for nodes that still have a delay
    /// configured, as during a rolling restart.
    private static let fallback = Interval.seconds(10)

    private let events: LifecycleEvents
    private let delay: Interval
    private var timers: Deque<(key: [UInt8], due: Instant)> = []
    /// By a room's row key: its newest timer, which replaces the earlier ones.
    private var newest: [[UInt8]: Instant] = [:]
    /// Where the search for rooms that are already empty continues. Nil once it is complete.
    private var searched: [UInt8]? = LifecycleEvents.Kind.room.prefix

    init(room: RoomName, delay: Interval) {
        events = LifecycleEvents(room: room)
        self.delay = delay == .zero ? VacancyTimers.fallback : delay
    }

    var isRunning: Bool { searched != nil || !timers.isEmpty }

    /// Restarts the timer of each room that a member has left.
    mutating func note(_ effects: [PartitionState.Effect], at now: Instant) {
        for effect in effects {
            guard let (room, publication) = effect.appended, room == events.room,
                let key = LifecycleEvents.keyOfRoom(leftIn: publication)
            else { continue }
            start(key, at: now)
        }
    }

    private mutating func start(_ key: [UInt8], at now: Instant) {
        let due = now + delay
        if newest.updateValue(due, forKey: key) != due { timers.append((key, due)) }
    }

    mutating func next(in table: KeyedTable, at now: Instant) -> [PublishCommand] {
        if let after = searched {
            let (rows, next) = LifecycleSweep.rows(.room, after: after, table)
            searched = next
            for row in rows where LifecycleEvents.isVacant(row, in: table) {
                start(Array(MessageBody.key(of: row.body) ?? []), at: now)
            }
        }
        var commands: [PublishCommand] = []
        for _ in 0..<VacancyTimers.timersPerStep {
            guard let (key, due) = timers.first, due <= now || timers.count > VacancyTimers.timersMax else { break }
            timers.removeFirst()
            guard newest[key] == due else { continue }
            newest[key] = nil
            if let row = table.publication(of: key[...], at: 0), LifecycleEvents.isVacant(row, in: table) {
                commands.append(events.ending(row, .room))
            }
        }
        return commands
    }
}
