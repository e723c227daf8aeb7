import Primitives

/// The log appends of a shard that the disk has not confirmed, oldest first. Completions are reported to the broker in
/// order.
///
/// After a failure (such as a full disk), all remaining appends are written again, including those that succeeded after
/// the failed one. The log treats a rewritten entry as new and drops everything after it. Example: the append of
/// entries 1 to 3 fails, and that of 4 to 6 succeeds. Repeating only 1 to 3 would then remove 4 to 6.
///
/// In the module of its only user, because the optimizer then specializes it. Otherwise a single SET takes a tenth
/// longer.
struct AppendQueue<Work> {
    private struct Append {
        var ticket: UInt64
        var work: Work
        var since: Instant
        var isUnderWay: Bool
        var isDone = false
    }

    private var appends: [Append] = []
    /// An append has failed and has to be retried.
    private(set) var isBlocked = false

    init() {}

    var count: Int { appends.count }
    /// When the oldest append was added.
    var oldest: Instant? { appends.first?.since }
    var isUnderWay: Bool { appends.contains(where: \.isUnderWay) }

    /// Returns true if the append should be written now. Otherwise `retry` returns it later.
    mutating func add(_ ticket: UInt64, _ work: Work, at now: Instant) -> Bool {
        appends.append(Append(ticket: ticket, work: work, since: now, isUnderWay: !isBlocked))
        return !isBlocked
    }

    mutating func failed(_ ticket: UInt64) {
        guard let row = row(ticket) else { return }
        appends[row].isUnderWay = false
        isBlocked = true
    }

    /// Returns the ticket up to which everything is confirmed, or nil if this append did not change it.
    mutating func succeeded(_ ticket: UInt64) -> UInt64? {
        guard let row = row(ticket) else { return nil }
        appends[row].isUnderWay = false
        appends[row].isDone = true
        var released: UInt64?
        while let first = appends.first, first.isDone {
            released = first.ticket
            appends.removeFirst()
        }
        if isBlocked { isBlocked = !appends.allSatisfy { $0.isDone || $0.isUnderWay } }
        return released
    }

    /// Returns the appends to write again, in order. Call it when no append is in flight.
    mutating func retry() -> [(ticket: UInt64, work: Work)] {
        for row in appends.indices {
            appends[row].isDone = false
            appends[row].isUnderWay = true
        }
        return appends.map { ($0.ticket, $0.work) }
    }

    private func row(_ ticket: UInt64) -> Int? { appends.firstIndex { $0.ticket == ticket } }
}
