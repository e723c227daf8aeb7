import Hubs
import Primitives
import Raft
import Rooms

/// Moves the retained messages of a partition to the end of its log, so that the rest of the log can be dropped. It
/// does so when most of the log has expired, and for erasures.
final class LogSweeper {
    /// Unowned, because the `RoomOwner` holds this object. Pending log reads and jobs retain the `Replica`, which holds
    /// the `RoomOwner`, so the reference is still valid when they run.
    private unowned let owner: RoomOwner
    private let context: ShardContext
    private var sweep = SweepSchedule()
    private var rewrites = RewriteSchedule()

    init(_ owner: RoomOwner) {
        self.owner = owner
        context = owner.context
    }

    /// Begins a sweep if one is due. `settings.cleanup` is an interval: expired data should leave the disk within a few
    /// times that long.
    func tick() {
        guard sweep.end == nil, !rewriteForErasures() else { return }
        let cleanup = context.settings.cleanup
        let sweepBytes = context.settings.sweepBytes
        let hasBegun = owner.withState {
            sweep.begin(
                &$0,
                at: context.now,
                cleanup: cleanup,
                sweepBytes: sweepBytes,
                isDiskFull: context.disk == .full
            )
        }
        if hasBegun { continueSweep(movedBelow: 0) }
    }

    /// The owner no longer accepts writes.
    func stop() {
        sweep.finish(isWhole: false)
        rewrites = RewriteSchedule()
    }

    /// Takes the next step of the *rewrite*, the sweep that removes erased messages from the log. Returns false if
    /// there is no step to take or wait for, so that an ordinary sweep may begin.
    private func rewriteForErasures() -> Bool {
        let delay = context.settings.erasureDelay
        let cleanup = context.settings.cleanup
        // A write of folded messages that is still in flight may contain text that was erased after the write began,
        // and would put that text back into the log. So the rewrite covers only the erasures that precede all such
        // writes. `settled` is the number of those erasures.
        let settled = owner.folds.writes.lowestErasureCount
        let isDiskFull = context.disk == .full
        let step = owner.withState {
            rewrites.next(
                &$0,
                at: context.now,
                delay: delay,
                cleanup: cleanup,
                isDiskFull: isDiskFull,
                settled: settled
            )
        }
        switch step {
        case .idle: return false
        case .wait: break
        case .sweep:
            owner.withState { sweep.force(&$0, at: context.now) }
            continueSweep(movedBelow: 0)
        case .report(let erasure):
            owner.gather { batch in
                // The search for copies of erased messages needs the erasure's record. `PartitionFormat.finish` keeps
                // the record until that search is done; older formats may drop it once the log is rewritten.
                batch.adopt(format: PartitionFormat.finish)
                batch.rewritten(after: erasure)
            }
        }
        return true
    }

    /// Continues the sweep with the next part of the log. The owner calls this when it has applied a *move*, the
    /// command that writes the retained messages of the entries below `upTo` again. A new sweep passes 0.
    ///
    /// If an entry below `upTo` is still needed (`logFloor` is lower), the sweep ends as incomplete.
    func continueSweep(movedBelow upTo: LogIndex) {
        guard owner.isServing, let end = sweep.end else { return }
        let floor = owner.withState { $0.logFloor }
        guard floor >= upTo, floor <= end, let next = owner.withState({ LogSweep($0, at: max($0.now, context.wall)) })
        else { return sweep.finish(isWhole: floor >= upTo) }
        read(next, upTo: end)
    }

    /// Reads the next entries for `proceed`. Discards them if the owner has stopped accepting writes at any time since
    /// the read began (`writePeriod` has changed), because that has ended the sweep.
    private func read(_ next: LogSweep, upTo end: LogIndex) {
        context.read(owner.replica, from: next.index, upTo: end, maxBytes: 512 << 10) {
            [self, writePeriod = owner.writePeriod] entries in
            owner.perform(.cleanup) { [self] in owner.writePeriod == writePeriod ? proceed(next, entries?[...]) : 0 }
        }
    }

    /// The most messages that one call of `proceed` examines, and the most rooms whose messages go into one move
    /// command. Both limits are checked only between log entries, so one entry can exceed them.
    private static let messagesPerCall = 2048
    private static let roomsPerMove = 2048

    /// Collects the retained messages in `entries`. Writes a move command once it has collected enough or reached the
    /// sweep's end, and otherwise schedules the next call. Returns the work done, in the units of `WorkBudget`.
    private func proceed(_ begun: LogSweep, _ entries: ArraySlice<Entry>?) -> Int {
        guard let end = sweep.end else { return 0 }
        // The log was compacted in the meantime, or the disk failed. A later sweep tries again.
        guard var entries, entries.first?.index == begun.index else {
            sweep.finish(isWhole: false)
            return 0
        }
        // `part.visits` counts the messages that the sweep has examined.
        var part = begun
        var bytes = 0
        var isFull: Bool {
            // Stop before a large entry: once moved, its messages may fill a whole new entry, and leave no space for
            // those that are already collected.
            if part.index > part.start, entries.first?.data.count ?? 0 > RoomEntryWriter.largeCommandBytes {
                return true
            }
            return part.bytes >= context.settings.moveBytes || part.roomCount >= LogSweeper.roomsPerMove
        }
        do throws(DecodeError) {
            while !isFull, part.visits - begun.visits < LogSweeper.messagesPerCall, let entry = entries.popFirst() {
                try owner.withState { state throws(DecodeError) in try part.consume(entry, state) }
                bytes += entry.data.count
            }
        } catch {
            owner.replica.fail(at: part.index, "log read: \(error)")
            return 0
        }
        // Skipping a message is much cheaper than publishing it.
        var units = (part.visits - begun.visits + WorkBudget.units(bytes: bytes)) / 4
        if isFull || part.index > end {
            // Relocations are new spill records, for the spilled messages in these entries that are still needed.
            for record in part.takeRelocations() { owner.folds.write(record, as: nil) }
            owner.gather(capacity: part.bytes) { batch in owner.withState { part.write(into: &batch, $0) } }
            units += part.roomCount
        } else if entries.isEmpty {
            read(part, upTo: end)
        } else {
            owner.perform(.cleanup) { [self, part, entries, writePeriod = owner.writePeriod] in
                owner.writePeriod == writePeriod ? proceed(part, entries) : 0
            }
        }
        return units
    }
}
