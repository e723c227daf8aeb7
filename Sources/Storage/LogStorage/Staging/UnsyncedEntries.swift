import Primitives

/// The first entry of each log that was written since the last sync.
struct UnsyncedEntries {
    /// By slot: the index, or 0. `slots` lists those that are not 0.
    private var firsts: [LogIndex] = []
    private var slots: [Int] = []

    var all: [(slot: Int, first: LogIndex)] { slots.map { ($0, firsts[$0]) } }

    @inline(__always)
    mutating func note(_ slot: Int, from index: LogIndex) {
        while firsts.count <= slot { firsts.append(0) }
        if firsts[slot] == 0 {
            slots.append(slot)
        } else if firsts[slot] <= index {
            return
        }
        firsts[slot] = index
    }

    mutating func removeAll() {
        for row in slots.indices { firsts[slots[row]] = 0 }
        slots.removeAll(keepingCapacity: true)
    }
}
