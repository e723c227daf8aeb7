import DequeModule
import Keys
import PeerProtocol
import Primitives
import Raft

/// Combines what all replicas write in one turn into a single append, and holds back the Raft messages that depend on
/// an append until it is durable.
final class AppendQueue {
    /// One replica's share of an append.
    private struct Write {
        var ticket: UInt64
        var replica: Replica
        var term: Term
        var index: LogIndex
        /// How many of `heldMessages` wait for it.
        var messageCount: Int
    }

    private var nextTicket: UInt64 = 1
    /// The writes that storage has not confirmed, oldest first.
    private var writes: Deque<Write> = []
    private var heldMessages: Deque<RaftMessage> = []
    // This turn's append.
    private var items: [StorageRequest.Item] = []
    private var isKeysOnly = true

    private let context: ShardContext

    init(_ context: ShardContext) { self.context = context }

    /// Handles the part of the replica's `Ready` that concerns storage.
    func persist(_ replica: Replica) {
        if replica.ready.mustSync {
            write(replica)
        } else if !replica.ready.messagesAfterAppend.isEmpty {
            for message in replica.ready.messagesAfterAppend { deliver(message, from: replica) }
        }
    }

    /// Adds the replica's entries and hard state to this turn's write.
    private func write(_ replica: Replica) {
        assert(
            replica.ready.entries.isEmpty || !replica.receiver.isInstalling,
            "no entry of the old log is written after the snapshot that replaces it"
        )
        replica.pendingAppends += 1
        let vote = Replica.Vote(term: replica.raft.term, vote: replica.raft.currentVote())
        assert(vote.term >= replica.syncedVote?.term ?? 0, "the stored term never decreases, even in a rebuilt replica")
        if replica.keyOwner == nil || replica.syncedVote != vote { isKeysOnly = false }
        if isKeysOnly, replica.ready.entries.contains(where: { SyncBarrier.isIn(entry: $0.data) }) {
            isKeysOnly = false
        }
        replica.syncedVote = vote
        items.append(
            StorageRequest.Item(
                group: replica.group,
                hardState: replica.ready.hardState,
                entries: replica.ready.entries
            )
        )
        for message in replica.ready.messagesAfterAppend { heldMessages.append(message) }
        writes.append(
            Write(
                ticket: nextTicket,
                replica: replica,
                term: replica.raft.term,
                index: replica.ready.entries.last?.index ?? replica.withRaft { $0.lastIndex },
                messageCount: replica.ready.messagesAfterAppend.count
            )
        )
    }

    /// Hands this turn's append to storage.
    func submit() {
        guard !items.isEmpty else { return }
        context.output.storage.append(.append(ticket: nextTicket, items: items, isKeysOnly: isKeysOnly))
        nextTicket += 1
        isKeysOnly = true
        let count = items.count
        items = []
        items.reserveCapacity(count)
    }

    func confirm(upTo ticket: UInt64) {
        invariant(
            ticket < nextTicket,
            "only a submitted append can become durable",
            "ticket \(ticket), next \(nextTicket)"
        )
        while !writes.isEmpty, writes[0].ticket <= ticket {
            let write = writes.removeFirst()
            let replica = write.replica
            assert(replica.pendingAppends > 0, "an append is confirmed once")
            assert(!replica.isRemoved, "a replica is not removed while it is being written")
            replica.pendingAppends -= 1
            replica.raft.onAppended(term: write.term, index: write.index)
            replica.keyOwner?.runAhead(written: write.index)
            for _ in 0..<write.messageCount { deliver(heldMessages.removeFirst(), from: replica) }
            replica.receiver.installWhenIdle()
            replica.scheduleWork()
        }
        assert(!writes.isEmpty || heldMessages.isEmpty, "every held message waits for a write")
    }

    /// A message to this node itself, such as a candidate's own vote, is stepped immediately.
    private func deliver(_ message: RaftMessage, from replica: Replica) {
        if message.to == context.settings.node {
            replica.raft.step(message)
            replica.scheduleWork()
        } else {
            context.output.peers.append(Envelope(message.to, .raft(replica.group, message)))
        }
    }
}
