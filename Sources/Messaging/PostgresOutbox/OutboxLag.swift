import Primitives

/// Estimates the age of the oldest row that waits in an outbox's table: its age at the last read, plus the time since.
struct OutboxLag {
    /// Keeps an absurd `created_at` from overflowing an `Interval`.
    private static let maxAgeMilliseconds: UInt64 = 1 << 40

    private var lastRead: Instant
    /// The age of the oldest waiting row at `lastRead`. Nil if no row can be waiting.
    private var age: Interval?
    private var firstRow: OutboxRowKey?

    init(at now: Instant) { lastRead = now }

    func value(at now: Instant) -> Interval { age.map { $0 + (now - lastRead) } ?? .zero }

    /// Takes the first waiting rows of the table.
    mutating func note(_ rows: [OutboxRow], at now: Instant) {
        // A row that stays first keeps ageing by our clock, so that a `created_at` in the future cannot hide it.
        let observed: Interval = firstRow == rows.first?.key ? value(at: now) : .zero
        let oldest: UInt64? = rows.map(\.ageMilliseconds).max()
        age = oldest.map { max(observed, Interval.milliseconds(min($0, OutboxLag.maxAgeMilliseconds))) }
        firstRow = rows.first?.key
        lastRead = now
    }

    /// The reader is held up, so a row may have been waiting ever since the last read, even if that found none.
    mutating func noteDelay() {
        if age == nil { age = Interval.zero }
    }
}
