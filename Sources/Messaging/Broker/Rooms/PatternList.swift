import PeerProtocol
import Primitives
import Rooms

/// Patterns and prefixes with their numbers of subscribers. A change takes the same time however many there are.
struct PatternList {
    /// Without the prefixes. The order depends only on the changes so far.
    private(set) var rows: [PatternCount] = []
    private var index: [Glob: Int] = [:]
    private(set) var prefixes = PrefixMap<UInt32>()

    init(_ counts: [PatternCount] = []) { for row in counts { set(row) } }

    var isEmpty: Bool { rows.isEmpty && prefixes.isEmpty }

    var all: [PatternCount] {
        rows + prefixes.sorted.map { PatternCount(pattern: Glob(Array($0.key.bytes)), count: $0.value, isPrefix: true) }
    }

    /// The number of subscribers that this list has for the same pattern or prefix.
    func count(of other: PatternCount) -> UInt32 {
        (other.isPrefix ? prefixes[RoomName(other.pattern.pattern)] : index[other.pattern].map { rows[$0].count }) ?? 0
    }

    /// Replaces the number of subscribers. 0 removes the pattern.
    mutating func set(_ new: PatternCount) {
        guard !new.isPrefix else { return prefixes[RoomName(new.pattern.pattern)] = new.count > 0 ? new.count : nil }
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
    /// Sorted by hub. No list is empty.
    private var hubs: [(hub: Int, list: PatternList)] = []
    /// The number of changes so far.
    private var version: UInt64 = 0
    /// The version that the owner knows if no message was lost. Nil: it needs the whole list.
    private var told: UInt64?
    /// When the owner was last sent the whole list.
    private var fullListSentAt: Instant?

    var isEmpty: Bool { hubs.isEmpty }
    var hasGlobs: Bool { hubs.indices.contains { !hubs[$0].list.rows.isEmpty } }
    var hasPrefixes: Bool { hubs.indices.contains { !hubs[$0].list.prefixes.isEmpty } }

    /// Takes a hub's new numbers of subscribers. Returns what to tell the owner, or nil if it needs the whole list.
    mutating func change(_ changes: [PatternCount], hub: Int) -> PatternChanges? {
        let row = hubs.firstIndex { $0.hub >= hub } ?? hubs.count
        if row == hubs.count || hubs[row].hub != hub { hubs.insert((hub, PatternList()), at: row) }
        for change in changes { hubs[row].list.set(change) }
        if hubs[row].list.isEmpty { hubs.remove(at: row) }
        version += 1
        guard let former = told else { return nil }
        told = version
        return PatternChanges(former: former, version: version, changes.map(total))
    }

    private func total(_ row: PatternCount) -> PatternCount {
        var total = row
        total.count = hubs.reduce(0) { $0 + $1.list.count(of: row) }
        return total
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

    /// The patterns and prefixes of all hubs with their total numbers of subscribers.
    private var all: [PatternCount] {
        hubs.count == 1 ? hubs[0].list.all : PatternList(hubs.flatMap { $0.list.all.map(total) }).all
    }

    func subscribers(matching channel: ArraySlice<UInt8>) -> Int {
        hubs.lazy.flatMap(\.list.rows).reduce(0) { $1.pattern.matches(channel) ? $0 + Int($1.count) : $0 }
    }

    func hubs(matching channel: ArraySlice<UInt8>) -> [Int] {
        hubs.filter { $0.list.rows.contains { $0.pattern.matches(channel) } }.map(\.hub)
    }

    /// The hubs that have a prefix of the room's name, or without a room, any prefix.
    func hubs(withPrefixOf room: RoomName?) -> ShardSet {
        var found = ShardSet()
        for row in hubs.indices where !hubs[row].list.prefixes.isEmpty {
            if room.map({ hubs[row].list.prefixes.matches($0) }) != false { found.insert(hubs[row].hub) }
        }
        return found
    }
}
