import Glibc
import Locks
import LogFormat
import Primitives

/// The writer's thread, and appends that callers write themselves while it is idle.
extension LogWriter {
    /// What the writer's thread does next.
    private enum Next {
        case batch
        /// A timer has expired.
        case timers
        /// Another thread has changed the timers.
        case again
        case stop
    }

    func write() {
        var pauseUntil: Instant?
        var gatherUntil = Instant.zero
        var syncBy: Instant?
        var cleanBy: Instant?
        var pacer = SealPacer()
        var batch: [Submission] = []
        while true {
            if gatherUntil > .zero { gather(until: gatherUntil) }
            let deadline = min(syncBy ?? .distantFuture, pauseUntil ?? .distantFuture, cleanBy ?? .distantFuture)
            let next = inbox.wait(until: deadline == .distantFuture ? nil : deadline) { inbox -> Next? in
                if inbox.turn == .writers { inbox.turn = .nobodys }
                // A caller is writing. It wakes this thread when it is done.
                inbox.writerWaits = inbox.turn == .callers
                if inbox.writerWaits { return nil }
                if inbox.syncBy != syncBy || inbox.cleanBy != cleanBy {
                    syncBy = inbox.syncBy
                    cleanBy = inbox.cleanBy
                    return .again
                }
                let next: Next
                if !inbox.submissions.isEmpty {
                    LogWriter.takeBatch(from: &inbox, into: &batch)
                    next = .batch
                } else if inbox.isStopping {
                    next = .stop
                } else if deadline <= monotonicNow() {
                    next = .timers
                } else {
                    return nil
                }
                inbox.turn = .writers
                return next
            }
            switch next {
            case .stop:
                do throws(StorageError) { try store.close() } catch { fail(error) }
                return
            case .batch:
                holdBack()
                // Several appends arrived during the last sync. Delaying the next one a little lets it cover many more.
                gatherUntil =
                    batch.count >= LogWriter.commitSiblings ? monotonicNow() + store.settings.commitDelay : .zero
                let left = write(&batch, isDirty: syncBy != nil)
                switch left {
                case .nothing: syncBy = nil
                case .dirty: syncBy = syncBy ?? monotonicNow() + LogWriter.everySecond
                case .unpromised: break
                }
                pauseUntil = monotonicNow() + LogWriter.pause
                // The disk is done with this batch, however long the completions take.
                inbox.with { inbox in
                    inbox.oldestInFlight = nil
                    inbox.syncBy = syncBy
                    return ((), false)
                }
                batch.drain { $0.complete() }
                // After a sync, sealing has nothing to wait for.
                if left == .nothing,
                    pacer.shouldSeal(
                        isOverTarget: store.isOverMemoryTarget,
                        isFlushing: store.sealedFiles > 0,
                        at: monotonicNow()
                    )
                {
                    beginNextFile()
                }
                if store.needsFlush { wakeMaintenance() }
            case .timers:
                let now = monotonicNow()
                if let due = syncBy, due <= now {
                    syncBy = syncBesideAppends()
                    if store.isNearlyFull { beginNextFile() }
                }
                if let due = pauseUntil, due <= now {
                    pauseUntil = nil
                    // Nothing depends on this record, so a full disk does not matter here.
                    do throws(StorageError) { try store.noteDurable() } catch { fail(error) }
                }
                if let due = cleanBy, due <= now {
                    // Sync first, so that little is left for the sync that seals the old file, which blocks all
                    // appends.
                    syncBy = syncBesideAppends()
                    cleanBy = clean()
                    wakeMaintenance()
                }
            case .again: break
            case nil:
                // A timer has expired, but a caller is writing.
                takeTurn()
            }
        }
    }

    /// Returns when to try again if the disk is full, or if more was dropped during the cleaning.
    private func clean() -> Instant? {
        var next: Instant?
        do throws(StorageError) {
            try store.clean()
        } catch {
            fail(error)
            next = monotonicNow() + store.settings.cleanAfter
        }
        func schedule() {
            inbox.with { inbox in
                inbox.cleanBy = next
                return ((), false)
            }
        }
        schedule()
        if next == nil, store.holdsDropped {
            // Something was dropped during the cleaning. It did not set a timer, because the old one was still set.
            next = monotonicNow() + store.settings.cleanAfter
            schedule()
        }
        return next
    }

    /// Writes a submission that needs no sync on the caller's thread. If more than a write is necessary, the submission
    /// is queued.
    func writeInline(_ submission: Submission) {
        var written: [Submission] = []
        var left = Leftover.unpromised
        if case .items = submission.work, store.hasSpace(bytes: submission.bytes, items: submission.items),
            store.sealedFiles <= store.settings.sealedFileLimit
        {
            written = [submission]
            left = write(&written, isDirty: false)
        }
        inbox.with { inbox in
            // Other submissions may have been queued in the meantime, but none for the same group, because each group
            // is used by one thread.
            if written.isEmpty { inbox.submissions.insert(submission, at: 0) }
            return ((), inbox.endCallersTurn(isDirty: left == .dirty))
        }
        guard !written.isEmpty else { return }
        written[0].complete()
        if store.needsFlush { wakeMaintenance() }
    }

    /// Writes the next entry of a group on the caller's thread. Returns false if it would have to wait for other writes
    /// or for a sync, or if the write fails. The entry then needs `submit`.
    package func writeInline(_ entry: Entry, of group: GroupID, hardState: HardState? = nil, sync policy: SyncPolicy)
        -> Bool
    {
        let bytes = entry.data.count + 16
        guard policy != .always, bytes <= LogWriter.maxInlineBytes else { return false }
        let now = monotonicNow()
        guard inbox.with({ ($0.takeCallersTurn(at: now), false) }) else { return false }
        var isWritten = false
        if store.hasSpace(bytes: bytes, items: 1), store.sealedFiles <= store.settings.sealedFileLimit {
            do throws(StorageError) {
                try store.append(entry, of: group, hardState: hardState)
                isWritten = true
            } catch {
                fail(error)
            }
        }
        inbox.with { ((), $0.endCallersTurn(isDirty: isWritten && policy == .everysecond)) }
        if store.needsFlush { wakeMaintenance() }
        return isWritten
    }

    /// Delays the next batch of a busy log, so that it grows (like PostgreSQL's commit_delay and commit_siblings). A
    /// single publish never waits.
    private func gather(until instant: Instant) {
        let left = instant - monotonicNow()
        guard left > .zero else { return }
        var time = timespec(tv_sec: 0, tv_nsec: Int(min(left.nanoseconds, 100_000_000)))
        nanosleep(&time, nil)
    }

    /// - Parameter batch: empty. The inbox usually gets its storage, so that neither side allocates.
    private static func takeBatch(from inbox: inout Inbox, into batch: inout [Submission]) {
        var (items, bytes, count) = (0, 0, 0)
        while count < inbox.submissions.count {
            items += inbox.submissions[count].items
            bytes += inbox.submissions[count].bytes
            if count > 0, items > batchItems || bytes > batchBytes { break }
            count += 1
        }
        inbox.oldestInFlight = inbox.submissions[0].arrived
        guard count < inbox.submissions.count else { return swap(&batch, &inbox.submissions) }
        batch += inbox.submissions[..<count]
        inbox.submissions.removeFirst(count)
    }

    /// Backpressure: blocks while too many write-ahead files are waiting to be flushed, because their entries are in
    /// memory. Does not block if the maintenance thread is stuck, for example on a full disk: the writer then gets the
    /// same error itself.
    private func holdBack() {
        guard store.sealedFiles > store.settings.sealedFileLimit else { return }
        while store.sealedFiles > store.settings.sealedFileLimit {
            wakeMaintenance()
            let isStuck = inbox.wait(until: monotonicNow() + .milliseconds(20)) { inbox -> Bool? in
                inbox.maintenanceFailure != nil || inbox.maintenanceWaits ? true : nil
            }
            if isStuck == true { return }
        }
    }

    private enum Leftover {
        /// Everything written is synced.
        case nothing
        /// Some appends must be synced within a second.
        case dirty
        /// Only appends that need no sync were written.
        case unpromised
    }

    /// Notes each failure in its submission.
    private func write(_ batch: inout [Submission], isDirty: Bool) -> Leftover {
        var (mustSync, isDirty) = (false, isDirty)
        var firstStaged = 0
        for row in batch.indices {
            switch batch[row].work {
            case .items(let items):
                do throws(StorageError) {
                    try store.stage(items)
                    if batch[row].policy == .always { mustSync = true }
                    if batch[row].policy == .everysecond { isDirty = true }
                } catch {
                    batch[row].failure = error
                    switch error {
                    case .notContiguous, .tooLarge: break
                    default:
                        // The record under construction is lost, with all items staged in it.
                        fail(firstStaged..<row, of: &batch, error)
                        firstStaged = row + 1
                    }
                }
            case .change(let run):
                writeStaged(firstStaged..<row, of: &batch)
                firstStaged = row + 1
                if case .failure(let error) = run(store) { fail(row..<row + 1, of: &batch, error) }
            }
        }
        writeStaged(firstStaged..<batch.count, of: &batch)
        guard mustSync else { return isDirty ? .dirty : .unpromised }
        do throws(StorageError) {
            try timedSync()
            return .nothing
        } catch {
            for row in batch.indices where batch[row].policy == .always { batch[row].failure = error }
            fail(error)
            // Other appends still have to be synced within a second.
            return .dirty
        }
    }

    private func writeStaged(_ rows: Range<Int>, of batch: inout [Submission]) {
        do throws(StorageError) { try store.writeStaged() } catch { fail(rows, of: &batch, error) }
    }

    /// Submissions that were refused keep their own errors.
    private func fail(_ rows: Range<Int>, of batch: inout [Submission], _ error: StorageError) {
        for row in rows { batch[row].failure = batch[row].failure ?? error }
        fail(error)
    }

    /// Syncs what was written without a sync. Callers can keep writing in the meantime. Otherwise all of them would
    /// wait for the disk once a second, and a disk that is busy with a snapshot may take a tenth of a second. Returns
    /// when the next sync is due.
    private func syncBesideAppends() -> Instant? {
        var failure: StorageError?
        do throws(StorageError) {
            if let sync = try store.beginSync() {
                let start = monotonicNow()
                inbox.with { inbox in
                    // The next write sets a new deadline.
                    inbox.syncBy = nil
                    inbox.syncingSince = start
                    inbox.turn = .nobodys
                    return ((), false)
                }
                let error = store.perform(sync)
                note(syncTime: monotonicNow() - start)
                takeTurn()
                try store.endSync(sync, error)
            } else {
                inbox.with { inbox in
                    inbox.syncBy = nil
                    return ((), false)
                }
            }
        } catch {
            fail(error)
            failure = error
        }
        return inbox.with { inbox in
            // The disk may have space again by then.
            if failure != nil { inbox.syncBy = monotonicNow() + LogWriter.everySecond }
            return (inbox.syncBy, false)
        }
    }

    /// Rotates the write-ahead file early, because right now little has to be synced first.
    private func beginNextFile() {
        // If the disk is full, appends will find out.
        do throws(StorageError) { try store.beginFile() } catch { fail(error) }
        wakeMaintenance()
    }

    /// Waits until no caller is writing.
    private func takeTurn() {
        _ = inbox.wait(until: nil) { inbox -> Void? in
            inbox.writerWaits = inbox.turn == .callers
            guard !inbox.writerWaits else { return nil }
            inbox.turn = .writers
            inbox.syncingSince = nil
            return ()
        }
    }

    private func timedSync() throws(StorageError) {
        let start = monotonicNow()
        try store.sync()
        note(syncTime: monotonicNow() - start)
    }

    private func note(syncTime took: Interval) {
        syncTimes.withLock { times in
            times.count += 1
            times.total = Interval(nanoseconds: times.total.nanoseconds &+ took.nanoseconds)
            times.longest = max(times.longest, took)
            times.histogram.add(took)
        }
    }

    func wakeMaintenance() {
        chores.with { chores in
            chores.mayFlush = true
            return ((), true)
        }
    }
}

/// The maintenance thread.
extension LogWriter {
    private enum Chore {
        case requests([@Sendable (any LogBackend) -> Void])
        case flush
        case stop
    }

    func runMaintenance() {
        var retryAt: Instant?
        while true {
            let now = monotonicNow()
            let mayTry = retryAt.map { $0 <= now } ?? true
            let chore = chores.wait(until: mayTry ? nil : retryAt) { chores -> Chore? in
                if !chores.requests.isEmpty {
                    defer { chores.requests = [] }
                    return .requests(chores.requests)
                }
                if chores.isStopping { return .stop }
                return chores.mayFlush && mayTry ? .flush : nil
            }
            switch chore {
            case .stop: return
            case .requests(let requests): for run in requests { run(store) }
            case .flush: retryAt = flush()
            case nil: retryAt = nil
            }
        }
    }

    /// Does one step. Returns when to try again after a failure.
    func flush() -> Instant? {
        guard store.needsFlush else {
            inbox.with { inbox in
                inbox.maintenanceFailure = nil
                return ((), false)
            }
            chores.with { chores in
                chores.mayFlush = false
                return ((), false)
            }
            // More work may have arrived since the check above.
            if store.needsFlush {
                chores.with { chores in
                    chores.mayFlush = true
                    return ((), false)
                }
            }
            return nil
        }
        do throws(StorageError) {
            let flushed = try store.flushStep()
            if !flushed.isEmpty { onFlush(flushed) }
            inbox.with { inbox in
                inbox.maintenanceFailure = nil
                return ((), true)
            }
            return nil
        } catch {
            if case .poisoned = error { fail(error) } else { onFlushError(error) }
            inbox.with { inbox in
                inbox.maintenanceFailure = error
                return ((), true)
            }
            // A damaged segment is skipped from now on. Other errors are retried after a delay.
            if case .corrupt = error { return nil }
            return monotonicNow() + .seconds(1)
        }
    }
}
