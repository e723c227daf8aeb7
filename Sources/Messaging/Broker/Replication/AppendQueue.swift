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
    private var writes = UniqueDeque<Write>()
    private var heldMessages = UniqueDeque<RaftMessage>()
    // This turn's append.
    private var batch = LogBatch()
    private var isKeysOnly = true

    private let context: ShardContext

    init(_ context: ShardContext) { self.context = context }

    /// Takes the part of the replica's `Ready` that concerns storage.
    @inline(__always)
    func persist(_ ready: inout Ready, of replica: Replica) {
        if ready.mustSync {
            write(&ready, of: replica)
        } else {
            ready.messagesAfterAppend.drain { deliver($0, from: replica) }
        }
    }

    /// Adds the replica's entries and hard state to this turn's write.
    private func write(_ ready: inout Ready, of replica: Replica) {
        assert(
            ready.entries.isEmpty || !replica.receiver.isInstalling,
            "no entry of the old log is written after the snapshot that replaces it"
        )
        replica.pendingAppends += 1
        let (vote, lastIndex) = replica.withRaft { (Replica.Vote(term: $0.term, vote: $0.currentVote()), $0.lastIndex) }
        assert(vote.term >= replica.syncedVote?.term ?? 0, "the stored term never decreases, even in a rebuilt replica")
        if isKeysOnly {
            isKeysOnly =
                replica.keyOwner != nil && replica.syncedVote == vote
                && !ready.entries.contains { SyncBarrier.isIn(entry: $0.data) }
        }
        replica.syncedVote = vote
        writes.append(
            Write(
                ticket: nextTicket,
                replica: replica,
                term: vote.term,
                index: ready.entries.isEmpty ? lastIndex : ready.entries[ready.entries.count - 1].index,
                messageCount: ready.messagesAfterAppend.count
            )
        )
        batch.add(replica.group, hardState: ready.hardState, taking: &ready.entries)
        ready.messagesAfterAppend.drain { heldMessages.append($0) }
    }

    /// Hands this turn's append to storage.
    func submit() {
        guard !batch.isEmpty else { return }
        let next = LogBatch(sizedLike: batch)
        context.output.storage.append(.append(ticket: nextTicket, exchange(&batch, with: next), isKeysOnly: isKeysOnly))
        nextTicket += 1
        isKeysOnly = true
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
            if let keys = replica.keyOwner {
                keys.runAhead(written: write.index)
                // An owner that answers early may propose its next entry now.
                replica.schedulePump()
            }
            for _ in 0..<write.messageCount { deliver(heldMessages.removeFirst(), from: replica) }
            if replica.receiver.isReceiving {
                replica.receiver.installWhenIdle()
                replica.scheduleWork()
            }
            replica.schedulePumpIfReady()
        }
        assert(!writes.isEmpty || heldMessages.isEmpty, "every held message waits for a write")
    }

    /// A message to this node itself, such as a candidate's own vote, is stepped immediately.
    private func deliver(_ message: consuming RaftMessage, from replica: Replica) {
        let node = message.to
        if node == context.settings.node {
            replica.raft.step(message)
            replica.scheduleWork()
        } else {
            context.transmit(message, of: replica.group)
        }
    }
}
