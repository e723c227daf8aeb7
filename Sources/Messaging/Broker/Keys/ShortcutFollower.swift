import DequeModule
import Keys
import PeerProtocol
import Primitives
import Raft

/// Has a follower of a key partition wait for the runs of its `ShortcutSender`, and apply each of them at once.
///
/// Within a run, the state may lack replies that the run's later entries confirm. Nothing else sees it then.
struct ShortcutFollower {
    struct State {
        /// Oldest first.
        fileprivate var runs: Deque<KeyShortcuts> = []
        fileprivate var bytes: Int = 0
        /// Nil unless the first run is being applied.
        fileprivate var reader: ShortcutReader?
        /// The owner that has sent the runs. Nil while Raft waits for none.
        fileprivate var sender: NodeID?
        /// The first entry of the run that the sender has announced.
        fileprivate var next: LogIndex?
        /// Since when committed entries have waited, while none was applied.
        fileprivate var waitingSince: Instant?
    }

    /// The longest wait for a run. Its owner usually sends it within a tick.
    static let patience = Interval.milliseconds(250)
    /// A follower that is far behind keeps no more runs than this.
    private static let bytesMax: Int = 8 << 20
    private static let runOverhead: Int = 1024

    let owner: KeyOwner
    private var replica: Replica { owner.replica }

    func receive(_ run: KeyShortcuts, from node: NodeID) {
        guard replica.raft.role == .follower, replica.raft.leader == node else { return }
        if owner.followedRuns.sender != node { owner.followedRuns = State() }
        let size: Int = run.bytes.count + ShortcutFollower.runOverhead
        let isKept: Bool =
            !run.entries.isEmpty && owner.followedRuns.bytes + size <= ShortcutFollower.bytesMax
            && run.entries.lowerBound >= owner.followedRuns.runs.last?.entries.upperBound ?? 0
        if isKept {
            owner.followedRuns.runs.append(run)
            owner.followedRuns.bytes += size
        }
        owner.followedRuns.sender = node
        owner.followedRuns.next = isKept && run.isContinued ? run.entries.upperBound : nil
        expectNextRun()
        replica.schedulePumpIfReady()
    }

    var isInRun: Bool { owner.followedRuns.reader != nil }

    /// Returns true if the entry is in a run, all the rest of which is among `entries`. The caller then applies that.
    func admit(_ entry: Entry, of entries: [Entry]) -> Bool {
        guard owner.followedRuns.sender != nil, !isInRun else { return isInRun }
        dropRuns(before: entry.index)
        guard replica.raft.role == .follower, !owner.slow.isBusy, let run = owner.followedRuns.runs.first,
            run.entries.contains(entry.index), run.entries.upperBound <= entries[entries.count - 1].index + 1
        else { return false }
        let rest: ArraySlice<Entry> = entries.prefix(Int(run.entries.upperBound - entries[0].index))
        // After a forced recovery, this log may have other entries than the one that the run was made from.
        guard rest.last?.term == run.term, rest.allSatisfy({ $0.index < entry.index || $0.kind == .command }) else {
            return false
        }
        owner.followedRuns.reader = ShortcutReader(run.bytes, first: run.entries.lowerBound)
        replica.saver.noteApplied(effort: Int(min(run.effort, 1 << 40)))
        return true
    }

    /// Applies the next entry of the run.
    func apply(_ entry: Entry) throws(DecodeError) {
        guard var reader = owner.followedRuns.reader.take() else { preconditionFailure("the entry was admitted") }
        try owner.state.apply(index: entry.index, data: entry.data, into: &owner.effects, taking: &reader)
        // A follower answers nobody.
        owner.effects.clear()
        owner.freeGarbage(of: &owner.state)
        if owner.followedRuns.runs.first?.entries.upperBound == entry.index + 1 {
            owner.context.counters.keyShortcuts += UInt64(reader.taken)
        } else {
            owner.followedRuns.reader = reader
        }
    }

    /// Called when entries have been applied.
    func advance() {
        guard owner.followedRuns.sender != nil else { return }
        owner.followedRuns.waitingSince = nil
        expectNextRun()
    }

    /// Stops waiting for an owner that has lost a run, or is no longer followed.
    func tick() {
        guard let sender = owner.followedRuns.sender else { return }
        let isWaiting: Bool = replica.withRaft { $0.appliedIndex < $0.commitIndex }
        let since: Instant = owner.followedRuns.waitingSince ?? owner.now
        owner.followedRuns.waitingSince = isWaiting ? since : nil
        guard replica.raft.leader != sender || isWaiting && owner.now - since >= ShortcutFollower.patience else {
            return
        }
        owner.followedRuns = State()
        replica.raft.expectRun(nil)
        replica.schedulePumpIfReady()
    }

    private func expectNextRun() {
        dropRuns(before: replica.withRaft { $0.appliedIndex } + 1)
        let run: Range<LogIndex>? = owner.followedRuns.runs.first?.entries
        replica.raft.expectRun(run.map { ClosedRange($0) } ?? owner.followedRuns.next.map { $0...LogIndex.max })
    }

    private func dropRuns(before index: LogIndex) {
        while let end = owner.followedRuns.runs.first?.entries.upperBound, end <= index {
            owner.followedRuns.bytes -= owner.followedRuns.runs.removeFirst().bytes.count + ShortcutFollower.runOverhead
        }
    }
}
