import Locks
import LogFormat
import Primitives
import Synchronization

/// Drives a `LogStore` with two threads.
///
/// The *writer* implements group commit. It takes everything that was submitted during the last fsync as one batch (at
/// most 8192 items or 4 MiB), writes it as one record, syncs once, and calls the completions. The *maintenance thread*
/// does everything that may take long (flushes, snapshots, reads, backups), so that no fsync has to wait for it.
///
/// Completions run on these threads, with two exceptions that complete before the call returns: appends that need no
/// sync are written on the caller's thread if the writer is idle, and all calls fail after `stop`. The appends of one
/// caller complete in order. Completions must be short and must not call `stop`.
///
/// If the write-ahead log fails, `onFailure` is called once, and the process must exit.
package final class LogWriter: Sendable {
    package typealias Completion<T> = @Sendable (Result<T, StorageError>) -> Void

    static let batchItems = 8192
    static let batchBytes = LogLimits.batchBytes
    /// The writer records the durable position after being idle for this long.
    static let pause = Interval.milliseconds(100)
    /// A batch with this many submissions shows that more are on their way.
    static let commitSiblings = 4
    static let everySecond = Interval.seconds(1)
    /// Larger appends, in bytes of entries, are always written by the writer's thread.
    package static let maxInlineBytes = 64 << 10

    struct Submission: Sendable {
        var work: Work
        var policy: SyncPolicy
        var arrived: Instant
        var items: Int
        var bytes: Int
        var completion: Completion<Void>
        var failure: StorageError?

        func complete() { completion(failure.map { .failure($0) } ?? .success(())) }
    }

    enum Work: Sendable {
        case items(LogBatch)
        /// A change that the maintenance thread has prepared. It syncs by itself.
        case change(@Sendable (any LogBackend) -> Result<Void, StorageError>)
    }

    struct Inbox: Sendable {
        var submissions: [Submission] = []
        var isStopping = false
        /// Arrival time of the oldest submission that is being written.
        var oldestInFlight: Instant?
        /// The maintenance thread's last error, which prevents it from freeing write-ahead files.
        var maintenanceFailure: StorageError?
        /// The maintenance thread is waiting for the writer, so the writer must not wait for it.
        var maintenanceWaits = false
        /// Which thread is using the writer's side of the store.
        var turn = Turn.nobodys
        /// The writer is waiting until a caller has finished its write.
        var writerWaits = false
        /// The start of the sync in progress, if callers may write during it.
        var syncingSince: Instant?
        /// When to sync what was written without a sync.
        var syncBy: Instant?
        /// When to remove dropped entries from the write-ahead log.
        var cleanBy: Instant?

        /// Lets a caller write on its own thread. Returns false if it has to wait for others.
        mutating func takeCallersTurn(at now: Instant) -> Bool {
            // If a sync takes long, appends wait for it. Otherwise, hours of them could be lost with a disk that hangs,
            // and nobody would notice.
            let isSlow = syncingSince.map { now - $0 > LogWriter.everySecond } ?? false
            guard !isStopping, !isSlow, submissions.isEmpty, turn == .nobodys else { return false }
            turn = .callers
            oldestInFlight = now
            return true
        }

        /// Returns true if the writer has to be woken.
        mutating func endCallersTurn(isDirty: Bool) -> Bool {
            invariant(turn == .callers, "one thread writes at a time", "turn: \(turn)")
            turn = .nobodys
            oldestInFlight = nil
            let isFirst = isDirty && syncBy == nil
            if isFirst { syncBy = monotonicNow() + LogWriter.everySecond }
            return isFirst || writerWaits || !submissions.isEmpty
        }
    }

    enum Turn: Sendable {
        case nobodys
        case writers
        case callers
    }

    struct Chores: Sendable {
        var requests: [@Sendable (any LogBackend) -> Void] = []
        var mayFlush = true
        var isStopping = false
    }

    let store: any LogBackend
    let inbox = Monitor(Inbox())
    let chores = Monitor(Chores())
    private let threads = Lock<[WorkerThread]>([])
    private let onFailure: @Sendable (StorageError) -> Void
    let onFlush: @Sendable ([FlushedGroup]) -> Void
    let onFlushError: @Sendable (StorageError) -> Void
    let syncTimes = Lock(SyncTimes())
    private let hasFailed = Atomic<Bool>(false)

    /// Number and duration of syncs.
    package struct SyncTimes: Equatable, Sendable {
        package var count: UInt64 = 0
        package var total = Interval.zero
        package var longest = Interval.zero
        package var histogram = Histogram(microseconds: [
            250, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 5_000_000,
        ])
    }

    /// Takes over the store: nothing else may use it afterwards. The maintenance thread calls `onFlush` with the
    /// entries that are now in segments, and `onFlushError` whenever a flush fails and the log remains usable.
    package init<D: Disk>(
        store: LogStore<D>,
        onFlush: @escaping @Sendable ([FlushedGroup]) -> Void = { _ in },
        onFlushError: @escaping @Sendable (StorageError) -> Void = { _ in },
        onFailure: @escaping @Sendable (StorageError) -> Void
    ) {
        self.store = store
        self.onFlush = onFlush
        self.onFlushError = onFlushError
        self.onFailure = onFailure
        threads.withLock { threads in
            threads.append(WorkerThread(name: "log writer") { self.write() })
            threads.append(WorkerThread(name: "log maintenance") { self.runMaintenance() })
        }
        if store.holdsDropped { scheduleCleaning() }
    }

    // MARK: - Requests

    /// Appends items, and calls `completion` when they are as durable as `sync` demands. After a failure, none of them
    /// may be acknowledged. After `.full`, they may be submitted again.
    package func submit(_ batch: LogBatch, sync: SyncPolicy, completion: @escaping Completion<Void>) {
        let bytes = batch.dataBytes + 16 * batch.entries.count
        submit(.items(batch), sync, items: batch.parts.count, bytes: bytes, completion)
    }

    private func submit(
        _ work: Work,
        _ policy: SyncPolicy,
        items: Int,
        bytes: Int,
        _ completion: @escaping Completion<Void>
    ) {
        let submission = Submission(
            work: work,
            policy: policy,
            arrived: monotonicNow(),
            items: items,
            bytes: bytes,
            completion: completion
        )
        let mayWrite = policy != .always && bytes <= LogWriter.maxInlineBytes
        let outcome = inbox.with { inbox -> (Taken, Bool) in
            guard !inbox.isStopping else { return (.refused, false) }
            if mayWrite, inbox.takeCallersTurn(at: submission.arrived) { return (.callersTurn, false) }
            inbox.submissions.append(submission)
            return (.queued, inbox.submissions.count == 1)
        }
        switch outcome {
        case .queued: break
        case .refused: completion(.failure(.stopped))
        case .callersTurn: writeInline(submission)
        }
    }

    private enum Taken {
        case queued
        case callersTurn
        case refused
    }

    /// See `LogStore.read`.
    package func read(
        group: GroupID,
        from: LogIndex,
        upTo: LogIndex,
        maxBytes: Int,
        completion: @escaping Completion<[Entry]>
    ) {
        request(completion) { (store) throws(StorageError) in
            try store.read(group: group, from: from, upTo: upTo, maxBytes: maxBytes)
        }
    }

    /// See `LogStore.read`.
    package func read(
        group: GroupID,
        each indexes: [LogIndex],
        maxBytes: Int,
        completion: @escaping Completion<[Entry]>
    ) {
        request(completion) { (store) throws(StorageError) in
            try store.read(group: group, each: indexes, maxBytes: maxBytes)
        }
    }

    /// See `LogStore.saveSnapshot`. `encode` is called on a thread of its own, so that a large snapshot neither blocks
    /// an event loop nor takes its processor.
    package func saveSnapshot(
        group: GroupID,
        descriptor: SnapshotDescriptor,
        encode: @escaping @Sendable (_ take: ([UInt8]) -> Void) -> Void,
        completion: @escaping Completion<Void>
    ) {
        request(completion) { [self] (store) throws(StorageError) in
            let file = try store.beginSnapshot(group: group, descriptor: descriptor)
            // Keep flushing in the meantime. The log keeps growing, and appends would otherwise stall.
            let outcome = WorkerThread.runAtLowPriority({ file.write(encode) }) { _ = flush() }
            try store.endSnapshot(file, outcome)
        }
    }

    /// Starts the next write-ahead file. The entries of the current one then move to segments and are evicted from
    /// memory.
    package func sealFile(completion: @escaping Completion<Void>) {
        request(completion) { (_) throws(StorageError) in
            try self.onWriter { (store) throws(StorageError) in try store.beginFile() }
            self.wakeMaintenance()
        }
    }

    /// Does long work on a thread of its own, as `saveSnapshot` does, so that no event loop has to wait for it.
    ///
    /// - Parameter hasSmallStack: only for work without recursion.
    package func runAtLowPriority<Result>(
        hasSmallStack: Bool = false,
        _ work: @escaping @Sendable () -> Result,
        completion: @escaping @Sendable (Result) -> Void
    ) {
        WorkerThread.startAtLowPriority(hasSmallStack: hasSmallStack) { completion(work()) }
    }

    /// See `LogStore.newestSnapshot`.
    package func newestSnapshot(
        group: GroupID,
        completion: @escaping Completion<(descriptor: SnapshotDescriptor, state: [UInt8])?>
    ) {
        request(completion) { (store) throws(StorageError) in try store.newestSnapshot(group: group) }
    }

    /// See `LogStore.appendIncoming`.
    package func appendIncoming(group: GroupID, entries: [Entry], completion: @escaping Completion<Void>) {
        request(completion) { (store) throws(StorageError) in try store.appendIncoming(group: group, entries: entries) }
    }

    /// See `LogStore.dropIncoming`.
    package func dropIncoming(group: GroupID) {
        request({ _ in }) { (store) throws(StorageError) in try store.dropIncoming(group: group) }
    }

    /// See `LogStore.installSnapshot`. Submissions for the group must wait for the completion.
    package func installSnapshot(
        group: GroupID,
        descriptor: SnapshotDescriptor,
        state: [UInt8],
        entries: [Entry],
        previousTerm: Term = 0,
        completion: @escaping Completion<Void>
    ) {
        request(completion) { (store) throws(StorageError) in
            let prepared = try store.prepareInstall(group, descriptor, state, entries, previousTerm: previousTerm)
            do throws(StorageError) {
                try self.onWriter { (store) throws(StorageError) in try store.commitInstall(prepared) }
            } catch {
                store.abandon(prepared, error)
                throw error
            }
            try store.removeOtherIncarnations(group, than: prepared.log.incarnation)
        }
    }

    /// See `LogStore.discardGroup`. Submissions for the group must wait for the completion.
    package func discardGroup(group: GroupID, completion: @escaping Completion<Void>) {
        request(completion) { (store) throws(StorageError) in
            let incarnation = try self.onWriter { (store) throws(StorageError) in try store.commitDiscard(group) }
            try store.removeOtherIncarnations(group, than: incarnation)
            self.scheduleCleaning()
        }
    }

    /// See `LogStore.dropLog`. Completes with the first index that is left.
    package func dropLog(group: GroupID, below: LogIndex, completion: @escaping Completion<LogIndex>) {
        request(completion) { (store) throws(StorageError) in
            let isDue = try self.onWriter { (store) throws(StorageError) in try store.commitFloor(group, below) }
            if isDue { try store.removeDropped(group) }
            if store.holdsDropped { self.scheduleCleaning() }
            return store.retained(group: group).firstIndex
        }
    }

    /// See `LogStore.purge`.
    package func purge(group: GroupID, below: LogIndex, completion: @escaping Completion<Bool>) {
        request(completion) { (store) throws(StorageError) in
            let isDue = try self.onWriter { (store) throws(StorageError) in try store.beginPurge(group, below: below) }
            if isDue { try store.removeDropped(group) }
            self.wakeMaintenance()
            return try store.finishPurge(group, below: below)
        }
    }

    /// See `LogStore.writeMeta`.
    package func writeMeta(_ name: String, _ content: [UInt8], completion: @escaping Completion<Void>) {
        request(completion) { (store) throws(StorageError) in try store.writeMeta(name, content) }
    }

    // MARK: - Statistics

    /// How long the oldest submission has waited for the disk, or zero if there is none. Above an election timeout, a
    /// leader should hand over its leadership; above 10 s, the process should exit.
    package func oldestUnsyncedAge() -> Interval {
        let oldest = inbox.with { inbox in (inbox.oldestInFlight ?? inbox.submissions.first?.arrived, false) }
        return oldest.map { monotonicNow() - $0 } ?? .zero
    }

    /// Why the last flush failed, until one succeeds or nothing is left to flush.
    package var flushError: StorageError? { inbox.with { ($0.maintenanceFailure, false) } }

    package var statistics: LogStatistics { store.statistics }

    /// Number and duration of syncs since the start, or since the last call with `reset`.
    package func syncTimes(reset: Bool = false) -> SyncTimes {
        syncTimes.withLock { times in
            defer { if reset { times = SyncTimes() } }
            return times
        }
    }

    // MARK: - Lifecycle

    /// Completes all submissions, syncs, joins the threads and unlocks the data directory. Must not be called from a
    /// completion.
    package func stop() {
        let running = threads.withLock { threads -> [WorkerThread] in
            defer { threads = [] }
            return threads
        }
        guard !running.isEmpty else { return }
        // Stop the maintenance thread first, because its work may need the writer.
        chores.with { chores in
            chores.isStopping = true
            return ((), true)
        }
        running[1].join()
        inbox.with { inbox in
            inbox.isStopping = true
            return ((), true)
        }
        running[0].join()
    }

    func fail(_ error: StorageError) {
        guard case .poisoned = error else { return }
        let isFirst = hasFailed.exchange(true, ordering: .acquiringAndReleasing) == false
        if isFirst { onFailure(error) }
    }

    func request<T>(
        _ completion: @escaping Completion<T>,
        _ body: @escaping @Sendable (any LogBackend) throws(StorageError) -> T
    ) {
        let isTaken = chores.with { chores in
            guard !chores.isStopping else { return (false, false) }
            chores.requests.append { store in
                do throws(StorageError) {
                    completion(.success(try body(store)))
                } catch {
                    self.fail(error)
                    completion(.failure(error))
                }
            }
            return (true, true)
        }
        if !isTaken { completion(.failure(.stopped)) }
    }

    private func scheduleCleaning() {
        let due = monotonicNow() + store.settings.cleanAfter
        inbox.with { inbox in
            let isFirst = inbox.cleanBy == nil
            if isFirst { inbox.cleanBy = due }
            return ((), isFirst)
        }
    }

    private func setMaintenanceWaits(_ waits: Bool) {
        inbox.with { inbox in
            inbox.maintenanceWaits = waits
            return ((), true)
        }
    }

    /// Runs one step of maintenance work on the writer's thread, and waits for it.
    func onWriter<T: Sendable>(
        _ body: @escaping @Sendable (any LogBackend) throws(StorageError) -> T
    ) throws(StorageError) -> T {
        let answer = Monitor<Result<T, StorageError>?>(nil)
        setMaintenanceWaits(true)
        defer { setMaintenanceWaits(false) }
        submit(
            .change { store in
                let result: Result<T, StorageError>
                do throws(StorageError) { result = .success(try body(store)) } catch { result = .failure(error) }
                answer.with { answer in
                    answer = result
                    return ((), true)
                }
                return result.map { _ in }
            },
            .always,
            items: 0,
            bytes: 0
        ) { outcome in
            // If the submission never ran, its error is the answer.
            answer.with { answer in
                if answer == nil, case .failure(let error) = outcome { answer = .failure(error) }
                return ((), true)
            }
        }
        guard let result = answer.wait(until: nil, { $0 }) else { throw .stopped }
        return try result.get()
    }
}
