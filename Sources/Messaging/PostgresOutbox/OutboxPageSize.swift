import Primitives

/// How many rows a reader asks for. It starts small, like a TCP window: on a slow link or node, a full page can delay
/// heartbeats until the reader is replaced, and each successor would repeat that page without deleting a row.
struct OutboxPageSize {
    private static let first = 16
    /// A page that takes longer is not doubled.
    private static let quick = Interval.milliseconds(250)
    /// It still grows, because the time may be the latency of a distant replica.
    private static let increment = 4
    /// A page that takes longer is halved.
    private static let slow = Interval.seconds(2)

    private let maximum: Int
    private(set) var rows: Int

    init(maximum: Int) {
        self.maximum = maximum
        rows = min(OutboxPageSize.first, maximum)
    }

    mutating func notePage(of count: Int, took duration: Interval) {
        if duration > OutboxPageSize.slow { return shrink(below: count) }
        guard count >= rows else { return }
        rows = min(maximum, rows + (duration <= OutboxPageSize.quick ? rows : OutboxPageSize.increment))
    }

    /// A page of this many rows was too slow, or could not be read.
    mutating func shrink(below count: Int) { rows = min(rows, max(OutboxPageSize.first, count / 2)) }
}
