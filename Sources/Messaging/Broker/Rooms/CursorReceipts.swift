import Primitives

/// The requests for receipts that an owner has yet to answer. A *cursor* is a consumer's position in a room, and a
/// relay asks for a *receipt* to learn that the cursors it has sent are stored. The owner therefore answers only once
/// the log entry with those cursors is applied. Until it has the receipt, the relay keeps the cursors and resends them.
struct CursorReceipts {
    private struct Row {
        let node: NodeID
        /// The relay's number for the request, which the receipt repeats.
        let token: UInt64
        /// The number of log entries that the owner has yet to propose to Raft. Counts only those that it had collected
        /// before the request arrived.
        var unproposed: Int
        /// The entry that must be applied before the answer. Final once `unproposed` is 0.
        var index: LogIndex
    }

    /// The nodes that have sent cursors since they last asked for a receipt.
    private var senders: Set<NodeID> = []
    private var rows: [Row] = []

    var isEmpty: Bool { rows.isEmpty }

    mutating func noteCursors(from node: NodeID) { senders.insert(node) }

    /// Keeps a request until the owner's entries so far are applied: those up to `lastIndex`, and `unproposed` more.
    /// Returns false if `node` has sent no cursors since its last request; the caller then answers at once. A relay
    /// resends its cursors before it repeats a request, so the repeated request is held too.
    mutating func hold(_ token: UInt64, for node: NodeID, unproposed: Int, lastIndex: LogIndex) -> Bool {
        guard senders.remove(node) != nil else { return false }
        if rows.contains(where: { $0.node == node && $0.token == token }) { return true }
        rows.append(Row(node: node, token: token, unproposed: unproposed, index: lastIndex))
        return true
    }

    /// Notes that the owner has proposed its next collected entry, which got this index.
    mutating func noteProposed(_ index: LogIndex) {
        for row in rows.indices where rows[row].unproposed > 0 {
            rows[row].unproposed -= 1
            rows[row].index = index
        }
    }

    /// Removes and returns the requests that can be answered now that the log is applied up to `applied`.
    mutating func takeDue(applied: LogIndex) -> [(node: NodeID, token: UInt64)] {
        func isDue(_ row: Row) -> Bool { row.unproposed == 0 && row.index <= applied }
        defer { rows.removeAll(where: isDue) }
        return rows.filter(isDue).map { ($0.node, $0.token) }
    }
}
