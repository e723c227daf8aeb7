import Primitives

/// Estimates the age of the oldest row that waits in an outbox's table: its age at the last read, plus the time since.
struct OutboxLag {
    /// Keeps an absurd `created_at` from overflowing an `Interval`.
    private static let maxAgeMilliseconds: UInt64 = 1 << 40

    private var lastRead: Instant
    /// The age of the oldest waiting row at `lastRead`. Nil if that read found no rows, until `noteDelay` is called.
    private var age: Interval?
    /// The first row of the last read.
    private var firstRow: OutboxRowKey?

    init(at now: Instant) { lastRead = now }

    func value(at now: Instant) -> Interval { age.map { $0 + (now - lastRead) } ?? .zero }

    /// Updates the estimate from the rows that a read has found at the start of the table.
    mutating func note(_ rows: [OutboxRow], at now: Instant) {
        // A row that stays first keeps ageing by this node's clock, so that a `created_at` in the future cannot hide
        // how long the row has waited.
        let observed: Interval = firstRow == rows.first?.key ? value(at: now) : .zero
        let oldest: UInt64? = rows.map(\.ageMilliseconds).max()
        age = oldest.map { max(observed, Interval.milliseconds(min($0, OutboxLag.maxAgeMilliseconds))) }
        firstRow = rows.first?.key
        lastRead = now
    }

    /// Notes that the reader backs off, for example after an error. The estimate then grows even if the last read found
    /// no rows, because a row may have arrived just after that read.
    mutating func noteDelay() {
        if age == nil { age = Interval.zero }
    }
}
