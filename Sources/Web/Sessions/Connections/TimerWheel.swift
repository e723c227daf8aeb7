import Primitives

/// A hashed timer wheel (Varghese and Lauck, 1987) with one deadline per connection, driven by the shard's tick.
///
/// The owners store the deadlines. An entry only says that its owner has to be checked in a certain slot. To postpone a
/// deadline, the owner just changes it: when the entry is due, the owner finds that it is too early and arms the wheel
/// again. Cancelling costs nothing either.
struct TimerWheel {
    /// An index into the caller's registry.
    typealias Entry = UInt32

    /// Larger slots give their memory back. After a pause, many connections are due together, and stay together from
    /// ping to ping, so they would enlarge one slot after the other.
    private static let keptCapacity = 64

    private let granularity: UInt64
    private var slots: [[Entry]]
    /// The slot number (not wrapped) up to which all entries were returned.
    private var position: UInt64
    private(set) var count = 0

    /// The number of entries for which the slots have memory.
    var capacity: Int { slots.reduce(0) { $0 + $1.capacity } }

    /// Entries with deadlines further away than `slots * granularity` are returned early, once per revolution.
    init(granularity: Interval = .milliseconds(50), slots: Int = 1024, now: Instant) {
        precondition(slots > 1 && granularity.nanoseconds > 0)
        self.granularity = granularity.nanoseconds
        self.slots = Array(repeating: [], count: slots)
        position = now.nanoseconds / granularity.nanoseconds
    }

    /// The entry is returned up to one granule late, and never early, unless the deadline is beyond the end of the
    /// wheel.
    mutating func arm(_ entry: Entry, at deadline: Instant) {
        let wanted = deadline.nanoseconds / granularity + 1
        let slot = min(max(wanted, position + 1), position + UInt64(slots.count) - 1)
        slots[Int(slot % UInt64(slots.count))].append(entry)
        count += 1
    }

    /// Appends the entries of all slots that have passed to `due`.
    mutating func advance(to now: Instant, due: inout [Entry]) {
        let target = now.nanoseconds / granularity
        guard target > position else { return }
        // After a long pause, each slot is visited only once.
        var slot = max(position + 1, target > UInt64(slots.count) ? target - UInt64(slots.count) + 1 : 0)
        while slot <= target {
            let index = Int(slot % UInt64(slots.count))
            count -= slots[index].count
            due.append(contentsOf: slots[index])
            let isSmall = slots[index].capacity <= TimerWheel.keptCapacity
            slots[index].removeAll(keepingCapacity: isSmall)
            slot += 1
        }
        position = target
    }
}
