import Hubs
import Primitives

/// Counts the replies that a shard's clients have not read against the node's `ReplyMemory`, and finds the clients that
/// keep the others from getting theirs.
struct UnreadReplies {
    private struct Row {
        let share: ReplyMemory.Share
        /// The bytes that the kernel had not taken at the last look.
        var queued = 0
        /// The longest write. It stays in memory until the kernel has its last byte.
        var longest = 0
        /// When the client last read something.
        var readAt: Instant
    }

    /// For how long a client may read nothing while there is no room for more replies. Half the time that a read waits.
    private static let patience = Interval.seconds(5)
    private static let patienceWhenOverdrawn = Interval.milliseconds(250)

    let memory: ReplyMemory
    private var rows: [UInt64: Row] = [:]

    init(_ memory: ReplyMemory) { self.memory = memory }

    var isEmpty: Bool { rows.isEmpty }
    var clients: [UInt64] { rows.keys.sorted() }

    /// Notes how many bytes wait for a client, after `written` more have been added.
    mutating func note(_ client: UInt64, queued: Int, written: Int = 0, at now: Instant) {
        guard queued > 0 else { return rows[client] = nil }
        var row = rows[client] ?? Row(share: ReplyMemory.Share(0, at: .client, of: memory), readAt: now)
        if queued < row.queued + written { row.readAt = now }
        row.queued = queued
        row.longest = max(row.longest, written)
        row.share.bytes = max(queued, row.longest)
        rows[client] = row
    }

    /// True if the client has to be disconnected to make room.
    func isInTheWay(_ client: UInt64, at now: Instant) -> Bool {
        guard !memory.hasRoom, let row = rows[client], row.share.bytes > 1 << 16 else { return false }
        return now - row.readAt >= (memory.isOverdrawn ? UnreadReplies.patienceWhenOverdrawn : UnreadReplies.patience)
    }
}
