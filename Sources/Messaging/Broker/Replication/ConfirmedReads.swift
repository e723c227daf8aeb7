import Primitives
import Raft

/// Linearizable reads (ReadIndex; Raft dissertation 6.4). Each waits until a majority has confirmed that this replica
/// still leads, and until everything that was committed at the time of the request is applied here.
struct ConfirmedReads<Read> {
    private struct Row {
        var context: UInt64
        /// Nil until a majority has answered.
        var index: LogIndex?
        var read: Read
    }

    private var rows: [Row] = []
    private var nextContext: UInt64 = 1
    /// The last ReadIndex request has not been sent yet, so further reads may join it.
    private var isOpen = false

    var isEmpty: Bool { rows.isEmpty }
    var count: Int { rows.count }
    var all: [Read] { rows.map(\.read) }

    /// Adds a read to the unsent ReadIndex request. Returns false if the read needs a new request.
    mutating func join(_ read: Read) -> Bool {
        guard isOpen, let last = rows.last, last.index == nil else { return false }
        rows.append(Row(context: last.context, read: read))
        return true
    }

    /// Makes a new ReadIndex request for the read. Returns false if this replica does not lead.
    mutating func ask(_ read: Read, _ raft: inout RaftNode) -> Bool {
        defer { nextContext += 1 }
        guard raft.readIndex(context: nextContext) else { return false }
        isOpen = true
        rows.append(Row(context: nextContext, read: read))
        return true
    }

    /// The requests are being sent, so no read may join them any more.
    mutating func close() { isOpen = false }

    mutating func note(_ answers: [ReadState]) {
        for answer in answers {
            for row in rows.indices where rows[row].context == answer.context { rows[row].index = answer.index }
        }
    }

    /// Removes and returns the reads that may be answered, with the index that was confirmed for each.
    mutating func takeReady(applied: LogIndex) -> [(read: Read, index: LogIndex)] {
        guard rows.contains(where: { ($0.index ?? .max) <= applied }) else { return [] }
        var ready: [(read: Read, index: LogIndex)] = []
        ready.reserveCapacity(rows.count)
        rows.removeAll { row in
            guard let index = row.index, index <= applied else { return false }
            ready.append((row.read, index))
            return true
        }
        return ready
    }

    mutating func removeAll(where isOver: (Read) -> Bool) -> [Read] {
        guard rows.contains(where: { isOver($0.read) }) else { return [] }
        let over = rows.filter { isOver($0.read) }.map(\.read)
        rows.removeAll { isOver($0.read) }
        return over
    }
}
