import Hubs
import Primitives

/// Counts the replies that a shard's clients have not read against the node's `ReplyMemory`, and finds the clients that
/// keep the others from getting theirs.
struct UnreadReplies {
    private struct Row {
        let share: ReplyMemory.Share
        /// The bytes that the kernel had not taken at the last look.
        var queued = 0
        /// The memory of the longest write. It stays in memory until the kernel has its last byte.
        var longest = 0
        /// When the client last read something.
        var readAt: Instant
    }

    /// For how long a client may read nothing while there is no room for more replies. Half the time that a read waits.
    private static let patience = Interval.seconds(5)
    /// The same while writes wait too.
    private static let patienceWhenOverdrawn = Interval.seconds(1)

    let memory: ReplyMemory
    private var rows: [UInt64: Row] = [:]
    /// Clients are judged as of the tick before the last, so that the shard's own stalls do not count against them.
    private var ticks = (former: Instant.zero, last: Instant.zero)
    private var overdrawnSince: Instant?

    init(_ memory: ReplyMemory) { self.memory = memory }

    var isEmpty: Bool { rows.isEmpty }
    var clients: [UInt64] { rows.keys.sorted() }

    /// Notes how many bytes wait for a client, after `written` more were added in an array of this `capacity`.
    mutating func note(_ client: UInt64, queued: Int, written: Int = 0, capacity: Int = 0, at now: Instant) {
        guard queued > 0 else { return rows[client] = nil }
        var row = rows[client] ?? Row(share: ReplyMemory.Share(0, at: .client, of: memory), readAt: now)
        if queued < row.queued + written { row.readAt = now }
        row.queued = queued
        row.longest = max(row.longest, written, capacity)
        row.share.bytes = max(queued, row.longest)
        rows[client] = row
    }

    mutating func tick(at now: Instant) {
        ticks = (ticks.last, now)
        overdrawnSince = !rows.isEmpty && memory.isOverdrawn ? overdrawnSince ?? now : nil
    }

    /// True if the client has to be disconnected to make room. One that reads is only in the way if all writes would
    /// time out otherwise.
    func isInTheWay(_ client: UInt64) -> Bool {
        guard !memory.hasRoom, let row = rows[client] else { return false }
        func hasPassed(_ time: Interval, since start: Instant) -> Bool { start + time <= ticks.former }
        guard memory.isOverdrawn else {
            return row.share.bytes > 1 << 16 && hasPassed(UnreadReplies.patience, since: row.readAt)
        }
        return hasPassed(UnreadReplies.patienceWhenOverdrawn, since: row.readAt)
            || overdrawnSince.map { hasPassed(UnreadReplies.patience, since: $0) } == true
    }
}
