import Rooms

/// The members of one room in the whole cluster, sorted by id, so that a page continues where the last one ended,
/// whoever has come or gone in between and whichever node answers.
struct Roster {
    private struct Row {
        var member: PresenceMember
        /// The call in which the member's node has last reported it.
        var call: UInt64
    }

    /// Represents a user by one of its members, so that the name needs no storage of its own.
    private struct User: Hashable {
        let member: PresenceMember

        static func == (a: User, b: User) -> Bool { a.member.user == b.member.user }
        func hash(into hasher: inout Hasher) { member.user.withUnsafeBytes { hasher.combine(bytes: $0) } }
    }

    /// Short runs of rows, so that an insertion moves only a few. None is empty.
    private var runs: [[Row]] = []
    private static let runMax = 128
    /// The number of members of each user.
    private var users: [User: UInt32] = [:]
    private(set) var count = 0

    var userCount: Int { users.count }

    /// Adds a member, or replaces the one with its id and returns that.
    mutating func set(_ member: PresenceMember, call: UInt64) -> PresenceMember? {
        let row = Row(member: member, call: call)
        if runs.isEmpty { runs = [[]] }
        let (run, index) = position(of: member.id)
        if index < runs[run].count, runs[run][index].member.id == member.id {
            let former = runs[run][index].member
            runs[run][index].call = call
            guard former != member else { return former }
            runs[run][index] = row
            subtract(fromCounts: former)
            add(toCounts: member)
            return former
        }
        runs[run].insert(row, at: index)
        add(toCounts: member)
        if runs[run].count >= Roster.runMax {
            let whole = runs[run]
            runs.replaceSubrange(
                run...run,
                with: [Array(whole[..<(whole.count / 2)]), Array(whole[(whole.count / 2)...])]
            )
        }
        return nil
    }

    /// Returns nil if there is no such member.
    mutating func remove(_ id: UInt64) -> PresenceMember? {
        guard !runs.isEmpty else { return nil }
        let (run, index) = position(of: id)
        guard index < runs[run].count, runs[run][index].member.id == id else { return nil }
        let member = runs[run].remove(at: index).member
        subtract(fromCounts: member)
        if runs[run].isEmpty {
            runs.remove(at: run)
        } else if runs[run].count * 4 < runs[run].capacity {
            // A room that was large once does not keep the memory.
            runs[run] = runs[run].map { $0 }
        }
        return member
    }

    /// The call in which a member was last reported, or nil if there is no such member.
    func call(of id: UInt64) -> UInt64? {
        guard !runs.isEmpty else { return nil }
        let (run, index) = position(of: id)
        return index < runs[run].count && runs[run][index].member.id == id ? runs[run][index].call : nil
    }

    /// Returns the ids of the members that were last reported in one of these calls.
    func ids(namedIn calls: Range<UInt64>) -> [UInt64] {
        runs.joined().filter { calls.contains($0.call) }.map(\.member.id)
    }

    func page(from id: UInt64, limit: Int, bytes: Int) -> PresencePage {
        var page = PresencePage(clients: UInt64(count), users: UInt64(users.count))
        guard limit > 0, !runs.isEmpty else { return page }
        let start = position(of: id)
        var weight = 0
        for run in start.run..<runs.count {
            for row in runs[run][(run == start.run ? start.index : 0)...] {
                weight += row.member.weight
                guard page.members.isEmpty || page.members.count < limit && weight <= bytes else {
                    page.next = row.member.id
                    return page
                }
                page.members.append(row.member)
            }
        }
        return page
    }

    /// Returns where the member with this id is, or belongs.
    private func position(of id: UInt64) -> (run: Int, index: Int) {
        let run = Roster.first(below: runs.count - 1) { runs[$0][runs[$0].count - 1].member.id >= id }
        return (run, Roster.first(below: runs[run].count) { runs[run][$0].member.id >= id })
    }

    /// Binary search. Returns `end` if no index is far enough.
    private static func first(below end: Int, isFarEnough: (Int) -> Bool) -> Int {
        var (low, high) = (0, end)
        while low < high {
            let middle = (low + high) / 2
            if isFarEnough(middle) { high = middle } else { low = middle + 1 }
        }
        return low
    }

    private mutating func add(toCounts member: PresenceMember) {
        count += 1
        users[User(member: member), default: 0] += 1
    }

    private mutating func subtract(fromCounts member: PresenceMember) {
        count -= 1
        let user = User(member: member)
        users[user] = users[user].flatMap { $0 > 1 ? $0 - 1 : nil }
    }
}
