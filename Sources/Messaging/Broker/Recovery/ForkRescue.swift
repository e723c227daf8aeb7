import Primitives
import Raft

/// Has the entries of a *forked* replica saved before a snapshot replaces them. Such a replica has committed entries
/// that its leader lacks, because a voter took part on a disk that was restored unnoticed (`TailGuard`).
final class ForkRescue {
    private static let retryInterval = Interval.seconds(10)

    /// The replica owns this.
    private unowned(unsafe) let replica: Replica
    private let context: ShardContext
    private let owner: Owner
    /// The first entry that is not saved yet.
    private var next: LogIndex
    /// Entries that the leader lacks may have left the log already.
    private var isTruncated: Bool
    private var offered: (tail: DivergedTail, upTo: LogIndex)?
    private var retryAt = Instant.zero

    /// - Parameter survivingTerm: looks up the leader's retained log. A snapshot of keys comes without one, so the fork
    ///   is unknown, and the replica's whole log is saved.
    init(_ owner: Owner, survivingTerm: (LogIndex) -> Term?) {
        self.owner = owner
        (replica, context) = (owner.replica, owner.context)
        let raft = owner.replica.raft
        let shared = (raft.firstIndex - 1...raft.lastIndex).last { index in
            survivingTerm(index).map { $0 == raft.term(at: index) } ?? false
        }
        next = shared.map { $0 + 1 } ?? raft.firstIndex
        isTruncated = shared == nil && raft.firstIndex > 1
    }

    var isComplete: Bool { next > replica.raft.lastIndex }

    /// Reads the next piece of the log and offers it, unless one is being saved.
    func proceed() {
        guard context.now >= retryAt, !isComplete else { return }
        retryAt = context.now + ForkRescue.retryInterval
        let (from, end) = (next, replica.raft.lastIndex)
        context.read(replica, from: from, upTo: end, maxBytes: 1 << 20) { [weak self] entries in
            guard let self, next == from else { return }
            // What the disk cannot read cannot be saved, and must not keep the replica from its repair.
            if entries?.last == nil { isTruncated = true }
            offer((entries ?? []).filter(owner.copy.isData), upTo: entries?.last?.index ?? end)
        }
    }

    private func offer(_ entries: [Entry], upTo: LogIndex) {
        var tail = DivergedTail(partition: owner.partition, generation: 0, entries: entries, isTruncated: isTruncated)
        tail.forkedTerm = replica.raft.lastTerm
        offered = (tail, upTo)
        if entries.isEmpty, !isTruncated { noteSaved(tail) } else { context.output.tails.append(tail) }
    }

    func noteSaved(_ tail: DivergedTail) {
        guard let offered, offered.tail == tail else { return }
        (next, isTruncated, retryAt) = (offered.upTo + 1, false, .zero)
        self.offered = nil
    }
}
