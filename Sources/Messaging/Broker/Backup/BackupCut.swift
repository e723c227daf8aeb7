import BackupFormat
import PeerProtocol
import Primitives
import Raft

/// A shard's part in making a consistent cut for a backup. One node coordinates two steps, which every shard of every
/// node takes:
///
/// 1. `hold`: the owners stop proposing. New commands accumulate, as they do while an entry is in flight.
/// 2. `cut`, once all nodes hold: each leader appends a barrier entry and reports its index. The backup ends with it.
///
/// The cut respects causality. Example: Ann's message is acknowledged, and Bob replies in a room of another partition.
/// If Ann's message comes after its barrier, its owner had already resumed, so every barrier had been appended. Bob's
/// reply therefore comes after its barrier too.
///
/// The barrier also proves leadership: it commits only if no other leader had been elected before it was appended.
struct BackupCut {
    private let context: ShardContext

    init(_ context: ShardContext) { self.context = context }

    /// Starts holding back commands. Returns false if another backup is making its cut.
    func hold(for backup: UInt64) -> Bool { context.hold.acquire(for: backup, until: context.now + Broker.longestHold) }

    /// Appends a barrier to each group that this shard leads. Returns nil if the hold has lapsed since `hold`.
    func cut(for backup: UInt64) -> [GroupCut]? {
        guard context.hold.isHeld(by: backup), !context.hold.hasExpired(at: context.now) else { return nil }
        var cuts: [GroupCut] = []
        for replica in context.replicas.all where replica.raft.role == .leader && !replica.isFaulty {
            let entry: [UInt8]
            if let owner = replica.owner {
                guard owner.isServing else { continue }
                entry = owner.acceptsWrites ? owner.emptyEntry() : CopyCommand.nothing.encoded
            } else {
                entry = ControlCommand.mark(context.wall).encoded()
            }
            guard case .accepted(let term, let index) = replica.raft.propose(entry) else { continue }
            // An owner of rooms counts only the entries that it has gathered, which the hold keeps behind this one.
            replica.keyOwner?.proposed(index, entry)
            replica.scheduleWork()
            cuts.append(GroupCut(group: replica.group, index: index, term: term))
        }
        return cuts
    }

    func release(for backup: UInt64) { if context.hold.isHeld(by: backup) { endHold() } }

    /// Resumes the owners if the coordinator has not released them in time.
    func tick() { if context.hold.hasExpired(at: context.now) { endHold() } }

    private func endHold() {
        context.hold.release()
        for replica in context.replicas.all where replica.raft.role == .leader { replica.scheduleWork() }
    }
}

/// A lease, held by at most one backup, that keeps a shard's owners from proposing.
struct BackupHold {
    private var lease: (backup: UInt64, until: Instant)?

    var isActive: Bool { lease != nil }
    func isHeld(by backup: UInt64) -> Bool { lease?.backup == backup }
    func hasExpired(at time: Instant) -> Bool { lease.map { $0.until <= time } ?? false }

    /// Returns false if another backup holds the lease.
    mutating func acquire(for backup: UInt64, until deadline: Instant) -> Bool {
        guard !isActive || isHeld(by: backup) else { return false }
        lease = (backup, deadline)
        return true
    }

    mutating func release() { lease = nil }
}
