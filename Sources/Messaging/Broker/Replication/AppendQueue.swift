import DequeModule
import Keys
import PeerProtocol
import Primitives
import Raft

/// Combines what all replicas write in one turn into a single append, and holds back the Raft messages that depend on
/// an append until it is durable.
final class AppendQueue {
    private struct PendingAppend {
        struct Part {
            var replica: Replica
            var term: Term
            var index: LogIndex
            var messages: [RaftMessage]
        }
        var ticket: UInt64
        var parts: [Part]
    }

    private var nextTicket: UInt64 = 1
    /// The appends that storage has not confirmed, oldest first.
    private var pendingAppends: Deque<PendingAppend> = []
    // This turn's append.
    private var items: [StorageRequest.Item] = []
    private var parts: [PendingAppend.Part] = []
    private var isKeysOnly = true

    private let context: ShardContext

    init(_ context: ShardContext) { self.context = context }

    /// Handles the part of the replica's `Ready` that concerns storage.
    func persist(_ replica: Replica) {
        if replica.ready.mustSync {
            write(replica)
        } else if !replica.ready.messagesAfterAppend.isEmpty {
            deliver(replica.ready.messagesAfterAppend, from: replica)
        }
    }

    /// Adds the replica's entries and hard state to this turn's write.
    private func write(_ replica: Replica) {
        replica.pendingAppends += 1
        let vote = Replica.Vote(term: replica.raft.term, vote: replica.raft.currentVote())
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
        parts.append(
            PendingAppend.Part(
                replica: replica,
                term: replica.raft.term,
                index: replica.ready.entries.last?.index ?? replica.withRaft { $0.lastIndex },
                messages: replica.ready.messagesAfterAppend
            )
        )
    }

    /// Hands this turn's append to storage.
    func submit() {
        assert(items.count == parts.count, "every write is confirmed to exactly one replica")
        guard !items.isEmpty else { return }
        context.outbox.storage.append(.append(ticket: nextTicket, items: items, isKeysOnly: isKeysOnly))
        pendingAppends.append(PendingAppend(ticket: nextTicket, parts: parts))
        nextTicket += 1
        isKeysOnly = true
        items.removeAll(keepingCapacity: true)
        parts.removeAll(keepingCapacity: true)
    }

    func confirm(upTo ticket: UInt64) {
        assert(ticket < nextTicket, "only a submitted append can become durable")
        while let first = pendingAppends.first, first.ticket <= ticket {
            pendingAppends.removeFirst()
            for part in first.parts {
                assert(part.replica.pendingAppends > 0, "an append is confirmed once")
                assert(!part.replica.isRemoved, "a replica is not removed while it is being written")
                part.replica.pendingAppends -= 1
                part.replica.raft.onAppended(term: part.term, index: part.index)
                part.replica.keyOwner?.runAhead(written: part.index)
                deliver(part.messages, from: part.replica)
                part.replica.receiver.installWhenIdle()
                part.replica.mark()
            }
        }
    }

    /// Sends messages of a group. Messages to this node itself, such as a candidate's own vote, are stepped
    /// immediately.
    private func deliver(_ messages: [RaftMessage], from replica: Replica) {
        for message in messages {
            if message.to == context.settings.node {
                replica.raft.step(message)
                replica.mark()
            } else {
                context.outbox.peers.append(Envelope(message.to, .raft(replica.group, message)))
            }
        }
    }
}
