import Primitives
import Raft

/// Commands that a former primary committed, and that its successor never received. Or those of a forked replica.
package struct DivergedTail: Equatable, Sendable {
    package var partition: PartitionID
    /// The generation that replaced them.
    package var generation: UInt64
    package var entries: [Entry]
    /// Earlier commands of the tail had already left the log.
    package var isTruncated: Bool
    /// The last term of the forked replica's log (`ForkRescue`). Nil if a promotion has replaced the commands.
    package var forkedTerm: Term?

    package init(partition: PartitionID, generation: UInt64, entries: [Entry], isTruncated: Bool) {
        self.partition = partition
        self.generation = generation
        self.entries = entries
        self.isTruncated = isTruncated
    }
}

/// Asks the new primary where the histories fork, and has the rest of a sealed partition's log saved piece by piece.
final class TailExport {
    private static let retryInterval = Interval.seconds(10)

    private unowned let owner: Owner
    private let peer: RegionPeer
    private let end: LogIndex
    /// Nil until the fork is known.
    private var next: LogIndex?
    private var offered: (tail: DivergedTail, upTo: LogIndex)?
    private var retryAt = Instant.zero

    init(_ owner: Owner, peer: RegionPeer) {
        self.owner = owner
        self.peer = peer
        end = owner.replica.raft.appliedIndex
    }

    var isComplete: Bool { next.map { $0 > end } ?? false }

    func noteFork(_ fork: SourcePosition) {
        guard next == nil else { return }
        let start = owner.copy.tailStart
        // If this cluster went back to older disks, the fork is not in its log, and any entry may have diverged.
        let raft = owner.replica.raft
        let isInHistory = fork.index < raft.firstIndex || raft.term(at: fork.index) == fork.term
        next = max(start.index, fork.generation >= start.generation && isInHistory ? min(fork.index, end) : 0) + 1
        retryAt = .zero
    }

    func noteSaved(_ tail: DivergedTail) {
        guard let offered, offered.tail == tail else { return }
        next = offered.upTo + 1
        self.offered = nil
        retryAt = .zero
    }

    func tick() {
        guard owner.now >= retryAt, !isComplete, owner.replica.raft.stableIndex >= end else { return }
        guard let next else {
            retryAt = owner.now + owner.context.settings.region.heartbeat
            return peer.send(.forkQuery, from: owner.replica)
        }
        retryAt = owner.now + TailExport.retryInterval
        let from = max(next, owner.replica.raft.firstIndex)
        guard from <= end else { return offer([], upTo: end, isTruncated: true) }
        owner.context.read(owner.replica, from: from, upTo: end, maxBytes: 1 << 20) { [weak self] entries in
            guard let self, self.next == next, let entries, let last = entries.last else { return }
            offer(entries.filter(owner.copy.isData), upTo: last.index, isTruncated: from > next)
        }
    }

    private func offer(_ entries: [Entry], upTo: LogIndex, isTruncated: Bool) {
        let tail = DivergedTail(
            partition: owner.partition,
            generation: owner.copy.generation,
            entries: entries,
            isTruncated: isTruncated
        )
        offered = (tail, upTo)
        if entries.isEmpty, !isTruncated { noteSaved(tail) } else { owner.context.output.tails.append(tail) }
    }
}
