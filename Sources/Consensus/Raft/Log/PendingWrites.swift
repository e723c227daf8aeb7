import Primitives

/// Writes that were given to storage and are not confirmed yet, oldest first.
///
/// Storage confirms a write by term and last index, which does not identify its entries. During a write, the log may be
/// truncated and grow back to the same index, even with the same entries. A late confirmation would then cover entries
/// whose own write has not finished (see etcd/raft's `async_storage_writes_append_aba_race`). Each write therefore
/// remembers how much of it is still in the log. Truncation lowers that index, and nothing raises it again.
struct PendingWrites: Sendable {
    struct Write: Equatable, Sendable {
        /// Term, vote and last index of the replica when the write was handed out.
        let term: Term
        let vote: NodeID?
        let index: LogIndex
        /// The last index of this write that is still in the log.
        var validThrough: LogIndex
    }

    private var writes = ShortQueue<Write>()

    var isEmpty: Bool { writes.isEmpty }

    mutating func begin(term: Term, vote: NodeID?, index: LogIndex, validThrough: LogIndex) {
        assert(validThrough <= index, "a write covers only entries of the log")
        assert(term >= writes.last?.term ?? 0, "writes are in term order")
        writes.append(Write(term: term, vote: vote, index: index, validThrough: validThrough))
    }

    /// Entries above `index` were removed from the log.
    mutating func truncate(after index: LogIndex) {
        for position in writes.indices where writes[position].validThrough > index {
            writes[position].validThrough = index
        }
    }

    /// Removes and returns the oldest write with this term and index, which storage has confirmed. Also removes all
    /// writes before it, because storage keeps their order. Returns nil if there is no such write.
    mutating func complete(term: Term, index: LogIndex) -> Write? {
        guard let position = writes.firstIndex(where: { $0.term == term && $0.index == index }) else { return nil }
        let write = writes[position]
        writes.remove(before: position + 1)
        return write
    }
}
