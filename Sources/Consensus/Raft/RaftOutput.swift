import Primitives

/// The messages and requests that a replica has produced since the last `Ready`.
struct RaftOutput: Sendable {
    private let sender: NodeID
    private var messages: [RaftMessage] = []
    private var messagesAfterAppend: [RaftMessage] = []
    private var logReads: [LogRead] = []
    private var snapshotNeeded: [NodeID] = []

    init(sender: NodeID) { self.sender = sender }

    @inline(__always)
    var isEmpty: Bool { messages.isEmpty && messagesAfterAppend.isEmpty && logReads.isEmpty && snapshotNeeded.isEmpty }

    /// Queues a message that makes no promise about this replica's disk, and so does not wait for it.
    @inline(__always)
    mutating func send(_ body: consuming RaftMessage.Body, to peer: NodeID, term: Term) {
        assert(peer != sender, "a replica sends no messages to itself")
        messages.append(RaftMessage(from: sender, to: peer, term: term, body: body))
        assert(messages.last?.body.requiresDurability == false, "votes and acknowledgements must wait for the disk")
    }

    /// Queues a message that may leave only once the current log and hard state are durable.
    @inline(__always)
    mutating func sendAfterAppend(_ body: consuming RaftMessage.Body, to peer: NodeID, term: Term) {
        assert(peer != sender, "a replica sends no messages to itself")
        messagesAfterAppend.append(RaftMessage(from: sender, to: peer, term: term, body: body))
    }

    /// Acknowledges the entries up to `index` once they are durable.
    mutating func acknowledge(through index: LogIndex, to leader: NodeID, term: Term) {
        sendAfterAppend(.appendReply(AppendReply(index: index)), to: leader, term: term)
    }

    /// Drops the queued acknowledgements, because their entries will not be written.
    mutating func dropAcknowledgements() {
        messagesAfterAppend.removeAll { message in
            if case .appendReply = message.body { true } else { false }
        }
    }

    mutating func requestEntries(for follower: NodeID, from index: LogIndex, maxBytes: Int) {
        logReads.append(LogRead(peer: follower, from: index, maxBytes: maxBytes))
    }

    mutating func requestSnapshot(for follower: NodeID) { snapshotNeeded.append(follower) }

    /// Drops the requests that a leader has made on behalf of its followers.
    mutating func dropRequests() {
        logReads.removeAll()
        snapshotNeeded.removeAll()
    }

    /// Swaps buffers with `ready`, so that neither side allocates.
    @inline(__always)
    mutating func take(into ready: inout Ready) {
        swap(&ready.messages, &messages)
        swap(&ready.messagesAfterAppend, &messagesAfterAppend)
        swap(&ready.logReads, &logReads)
        swap(&ready.snapshotNeeded, &snapshotNeeded)
        assert(isEmpty, "nothing is handed out twice")
    }
}
