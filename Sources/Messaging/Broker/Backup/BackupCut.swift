import BackupFormat
import PeerProtocol
import Primitives
import Raft

/// The cut of a backup. One node leads it, in two steps that every node takes with all its shards:
///
/// 1. `hold`: the owners put no command into their logs. Commands that arrive are gathered, as they are while an entry
///    is under way.
/// 2. `cut`, when all nodes hold: each leader appends an entry without effect, and names it. It is the last one of the
///    backup.
///
/// Example: Ann's message is acknowledged, and Bob answers it in a room of another partition. If Ann's message is
/// behind its cut, its owner had let go, so every cut was made; Bob's answer is then behind its cut, too.
///
/// The entry also proves who leads: it is only committed if no other leader had been elected before it was appended.
extension Broker {
    /// The longest time for which owners wait for the others.
    package static let longestHold = Interval.milliseconds(250)

    /// Begins to hold back commands. Returns false if another backup is making its cut.
    package func hold(for backup: UInt64) -> Bool {
        guard context.hold == nil || context.hold?.backup == backup else { return false }
        context.hold = (backup, now + Broker.longestHold)
        return true
    }

    /// Appends the last entry of the backup to each group that this shard leads. Returns nil if the shard has not held
    /// back commands all the time since `hold`.
    package func cut(for backup: UInt64) -> [GroupCut]? {
        guard let hold = context.hold, hold.backup == backup, hold.until > now else { return nil }
        var cuts: [GroupCut] = []
        for replica in context.replicas.all where replica.raft.role == .leader && !replica.isFaulty {
            let entry: [UInt8]
            if let owner = replica.owner {
                guard owner.isServing else { continue }
                entry = owner.emptyEntry()
            } else {
                entry = ControlCommand.mark(wall).encoded()
            }
            guard case .accepted(let term, let index) = replica.raft.propose(entry) else { continue }
            replica.owner?.proposed(index, entry)
            replica.mark()
            cuts.append(GroupCut(group: replica.group, index: index, term: term))
        }
        return cuts
    }

    /// Lets the owners go on.
    package func release(for backup: UInt64) { if context.hold?.backup == backup { endHold() } }

    /// Owners go on by themselves if nobody tells them to.
    func checkHold() { if let hold = context.hold, hold.until <= now { endHold() } }

    private func endHold() {
        context.hold = nil
        for replica in context.replicas.all where replica.raft.role == .leader { replica.mark() }
    }

    /// The states of this shard's partitions.
    package var states: [SnapshotState] { context.replicas.all.compactMap(\.snapshot) }

    /// The last entry of each intact replica that is known to be committed.
    package var commits: [(group: GroupID, index: LogIndex)] {
        context.replicas.all.filter { !$0.isFaulty }.map { ($0.group, $0.raft.commitIndex) }
    }
}
