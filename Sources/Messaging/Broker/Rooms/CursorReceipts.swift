import Primitives

/// An owner's unanswered requests for receipts. A relay asks for a receipt to learn that the consumers' cursors it has
/// sent are stored, so the owner answers only once the log entry with those cursors is applied.
struct CursorReceipts {
    private struct Row {
        let node: NodeID
        let token: UInt64
        /// The number of gathered entries that have to be proposed before `index` is final.
        var unproposed: Int
        var index: LogIndex
    }

    /// The nodes that have sent cursors since they last asked for a receipt.
    private var senders: Set<NodeID> = []
    private var rows: [Row] = []

    var isEmpty: Bool { rows.isEmpty }

    mutating func noteCursors(from node: NodeID) { senders.insert(node) }

    /// Returns false if the receipt has no cursors to wait for.
    mutating func hold(_ token: UInt64, for node: NodeID, unproposed: Int, lastIndex: LogIndex) -> Bool {
        guard senders.remove(node) != nil else { return false }
        if rows.contains(where: { $0.node == node && $0.token == token }) { return true }
        rows.append(Row(node: node, token: token, unproposed: unproposed, index: lastIndex))
        return true
    }

    mutating func noteProposed(_ index: LogIndex) {
        for row in rows.indices where rows[row].unproposed > 0 {
            rows[row].unproposed -= 1
            rows[row].index = index
        }
    }

    mutating func takeDue(applied: LogIndex) -> [(node: NodeID, token: UInt64)] {
        func isDue(_ row: Row) -> Bool { row.unproposed == 0 && row.index <= applied }
        defer { rows.removeAll(where: isDue) }
        return rows.filter(isDue).map { ($0.node, $0.token) }
    }
}
