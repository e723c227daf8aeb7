import Hubs
import Primitives
import Rooms

/// Reads a replica's log in the background while its index by room is incomplete. Followers do this too, so that they
/// have the index when they take over.
final class RoomIndexer {
    /// The owner owns this.
    private unowned(unsafe) let owner: RoomOwner
    private var isBusy = false
    /// When to try again after a part of the log could not be read.
    private var notBefore = Instant.zero

    /// The units of work after which other jobs get their turn.
    private static let step = 256

    init(_ owner: RoomOwner) { self.owner = owner }

    /// A rebuild keeps a record for each room whose index is incomplete.
    private var turns: LargePartitionTurns {
        LargePartitionTurns(of: owner.replica, owner.context) { $0.roomOwner?.indexer.isBusy ?? false }
    }

    func proceed() {
        guard !isBusy, !owner.withState({ $0.hasIndex }), owner.now >= notBefore else { return }
        let replica = owner.replica
        guard !replica.isFaulty, !replica.isRemoved, !turns.mustWait,
            let wanted = owner.withState({ $0.entriesToIndex() })
        else { return }
        isBusy = true
        owner.context.read(replica, from: wanted.lowerBound, upTo: wanted.upperBound, maxBytes: 512 << 10) {
            [self] entries in
            guard let entries else { return postpone() }
            // They are not on the disk yet, or not any more. The replica's next turn tries again.
            guard !entries.isEmpty else { return isBusy = false }
            index(entries[...], of: replica)
        }
    }

    /// Reads of histories wait for the index, so it uses their share of the budget.
    private func index(_ entries: ArraySlice<Entry>, of replica: Replica) {
        owner.context.hub.budget.perform(.replies) { [self] _ in
            var (rest, units) = (entries, 0)
            do throws(DecodeError) {
                while units < RoomIndexer.step, let entry = rest.popFirst() {
                    let visits = try owner.withState { state throws(DecodeError) in try state.addToIndex(entry) }
                    units += 1 + (visits + WorkBudget.units(bytes: entry.data.count)) / 4
                }
            } catch {
                postpone()
                return units
            }
            guard rest.isEmpty else {
                index(rest, of: replica)
                return units
            }
            isBusy = false
            if owner.withState({ $0.hasIndex }) { replica.saver.noteIndexRebuilt() } else { proceed() }
            if !isBusy { turns.pass() }
            return units
        }
    }

    /// Reads of histories scan the log in the meantime, and report the damage if it affects them.
    private func postpone() {
        (isBusy, notBefore) = (false, owner.now + .seconds(60))
        turns.pass()
    }
}
