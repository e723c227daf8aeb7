import PeerProtocol
import Primitives
import Rooms

/// Patterns with their numbers of subscribers. A change takes the same time however many there are.
struct PatternList {
    /// The order depends only on the changes so far.
    private(set) var rows: [PatternCount] = []
    private var index: [Glob: Int] = [:]

    init(_ counts: [PatternCount] = []) { for row in counts { set(row) } }

    var isEmpty: Bool { rows.isEmpty }

    subscript(pattern: Glob) -> UInt32 { index[pattern].map { rows[$0].count } ?? 0 }

    /// Replaces the number of subscribers. 0 removes the pattern.
    mutating func set(_ new: PatternCount) {
        guard let row = index[new.pattern] else {
            guard new.count > 0 else { return }
            index[new.pattern] = rows.count
            return rows.append(new)
        }
        guard new.count == 0 else { return rows[row].count = new.count }
        index[new.pattern] = nil
        rows.swapAt(row, rows.count - 1)
        rows.removeLast()
        if row < rows.count { index[rows[row].pattern] = row }
    }
}

/// The patterns of a node's clients, and what a partition's owner knows of them.
struct NodePatterns {
    private var hubs: [Int: PatternList] = [:]
    /// The number of changes so far.
    private var version: UInt64 = 0
    /// The version that the owner knows if no message was lost. Nil: it needs the whole list.
    private var told: UInt64?
    /// When the owner was last sent the whole list.
    private var fullListSentAt: Instant?

    var isEmpty: Bool { hubs.isEmpty }

    /// Takes a hub's new numbers of subscribers. Returns what to tell the owner, or nil if it needs the whole list.
    mutating func change(_ changes: [PatternCount], hub: Int) -> PatternChanges? {
        for change in changes { hubs[hub, default: PatternList()].set(change) }
        if hubs[hub]?.isEmpty == true { hubs[hub] = nil }
        version += 1
        guard let former = told else { return nil }
        told = version
        let counts = changes.map { change in
            PatternCount(pattern: change.pattern, count: hubs.values.reduce(0) { $0 + $1[change.pattern] })
        }
        return PatternChanges(former: former, version: version, counts)
    }

    /// Returns the whole list for the owner. If it was sent at the same instant already, because several requests are
    /// repeated together, the others only refer to it.
    mutating func whole(at now: Instant) -> PatternChanges {
        guard told != version || fullListSentAt != now else {
            return PatternChanges(former: version, version: version, [])
        }
        told = version
        fullListSentAt = now
        return PatternChanges(former: 0, version: version, all)
    }

    mutating func ownerChanged() { told = nil }

    /// The patterns of all hubs with their total numbers of subscribers.
    var all: [PatternCount] {
        var all = PatternList()
        for hub in hubs.keys.sorted() {
            for row in hubs[hub]?.rows ?? [] {
                all.set(PatternCount(pattern: row.pattern, count: all[row.pattern] + row.count))
            }
        }
        return all.rows
    }

    func hubs(matching channel: ArraySlice<UInt8>) -> [Int] {
        hubs.keys.sorted().filter { hubs[$0]?.rows.contains { $0.pattern.matches(channel) } == true }
    }
}
