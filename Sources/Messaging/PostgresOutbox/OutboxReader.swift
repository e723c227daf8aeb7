import Hubs
import Primitives
import Rooms

/// Reads the table of a PostgreSQL outbox, has its rows carried out, and deletes them.
///
/// The reader repeats one cycle. An exchange with the database deletes the rows that are done (`PendingDeletions`) and
/// reads the first rows that remain. An `OutboxBatch` carries those out, and `ReadSchedule` times the next exchange.
///
/// Complications:
/// - Every node has a reader, but only the one on the owner of `failedRoom` is active. That merely avoids needless
///   work: the partitions fence all readers but one, and recognize the rows that they have seen (`OutboxStamp`).
/// - Rows that a room holds back stay at the start of the table, so the reader has to read past them (`LookAhead`).
/// - A migration of the table changes the bytes of a row that may be published already. Each step therefore carries an
///   `OutboxCreation`, by which its partition still recognizes the row.
///
/// Confined to its hub's thread.
package final class OutboxReader {
    package struct Settings: Sendable {
        package let name: String
        package let failedRoom: RoomName
        /// Gets the rows that are skipped as repeats after a migration, but could be new. See `OutboxBatch`.
        package let migratedRoom: RoomName
        package var pollInterval = Interval.milliseconds(300)
        package var batchSize = 1000
        package var payloadLimit = 1 << 20
        package var waitsForStandby = false

        package init(name: String, failedRoom: RoomName, migratedRoom: RoomName) {
            self.name = name
            self.failedRoom = failedRoom
            self.migratedRoom = migratedRoom
        }
    }

    package enum Event: Equatable, Sendable {
        case started
        case stopped
        /// Rows have to wait for this reason.
        case delayed(String)
        case rowFailed(id: Int64, reason: String)
        /// These rows were not published again, because the same rows had been published before.
        case rowsRepeated(ids: [Int64])
    }

    package struct Figures: Sendable {
        package var isReading = false
        package var rows: UInt64 = 0
        package var failedRows: UInt64 = 0
        package var errors: UInt64 = 0
        /// The age of the oldest waiting row. While the table cannot be read, any row since the last read may wait.
        package var lag = Interval.zero
        /// Something outside this cluster reads the same table. See `OtherReaderWatch`.
        package var hasOtherReader = false
    }

    /// What the reader has seen of the table since it last claimed a partition. Until that claim, another reader may
    /// have published and deleted rows.
    private enum SinceClaim {
        /// No read of the table's first rows has begun, so the IDs that were read may belong to other rows by now.
        case unread
        /// The table may still have published rows that only the partitions recognize, such as another reader's.
        case read
        /// The table has been empty, so this reader knows every row that is published.
        case seenEmpty
    }

    /// The state from one start of the reader to its stop.
    private final class Run {
        let source: any OutboxSource
        let partitions: OutboxPartitions
        var schedule: ReadSchedule
        var pageSize: OutboxPageSize
        var lag: OutboxLag
        var lookAhead = LookAhead()
        var rows = RowsInProgress()
        var deletions = PendingDeletions()
        var abandoned = AbandonedRows()
        var otherReaders = OtherReaderWatch()
        var sinceClaim = SinceClaim.read

        init(_ source: any OutboxSource, _ partitions: OutboxPartitions, _ settings: Settings, at now: Instant) {
            self.source = source
            self.partitions = partitions
            schedule = ReadSchedule(pollInterval: settings.pollInterval)
            pageSize = OutboxPageSize(maximum: settings.batchSize)
            lag = OutboxLag(at: now)
        }
    }

    private static let pageBytes = 4 << 20
    /// Reading stops when this many rows wait for the standby, or this many for their deletion, because each read has
    /// to name all rows that it skips.
    private static let skipLimit = 50_000

    package let settings: Settings
    private let hub: Hub
    private let api: any OutboxAPI
    private let connect: () -> any OutboxSource
    private let report: (Event) -> Void
    private var random: Xoshiro256
    private var counts = Figures()
    /// Nil while the reader is not active.
    private var run: Run?

    /// The caller settles the hub's broker after each call to the reader, and after each answer of the source.
    ///
    /// - Parameter seed: must differ between all readers that ever run.
    package init(
        _ settings: Settings,
        hub: Hub,
        api: any OutboxAPI,
        seed: UInt64,
        connect: @escaping () -> any OutboxSource,
        report: @escaping (Event) -> Void
    ) {
        self.settings = settings
        self.hub = hub
        self.api = api
        self.connect = connect
        self.report = report
        random = Xoshiro256(seed: seed)
    }

    package var figures: Figures {
        var figures = counts
        figures.isReading = run != nil
        figures.hasOtherReader = run?.otherReaders.hasOtherReader(at: api.now) ?? false
        figures.lag = run?.lag.value(at: api.now) ?? .zero
        return figures
    }

    // MARK: Inputs

    /// Call it at every tick of the shard. An active reader has a session, which keeps the shard from sleeping.
    ///
    /// - Parameter isOwner: this shard owns `failedRoom`, and may write to it.
    package func tick(isOwner: Bool) {
        guard isOwner, hub.acceptsOperations else { return stop() }
        guard let run = self.run ?? start() else { return }
        run.partitions.claim(at: api.now)
        if run.deletions.keptForStandby > 0 { followStandby(run) }
        readIfDue(run)
    }

    /// The table may have new rows.
    package func notify() {
        guard let run else { return }
        run.schedule.noteNotification(at: api.now)
        readIfDue(run)
    }

    /// Stops without waiting for anything. The next reader finds the rows that are not deleted yet.
    package func stop() {
        guard let ended = run.take() else { return }
        ended.partitions.abandon()
        ended.source.close()
        api.close()
        report(.stopped)
    }

    private func start() -> Run? {
        let opened = api.open { [weak self] command, answer in self?.run?.partitions.receive(answer, to: command) }
        guard let session = opened else { return nil }
        let partitions = OutboxPartitions(name: settings.name, hub: hub, session: session, seed: random.next())
        partitions.onClaim = { [weak self] in
            self?.run?.schedule.wake()
            self?.run?.sinceClaim = .unread
        }
        run = Run(connect(), partitions, settings, at: api.now)
        report(.started)
        return run
    }

    // MARK: Reading

    private func readIfDue(_ run: Run) {
        guard run.schedule.beginRead(at: api.now) else { return }
        let kept = run.deletions.keptForStandby
        guard kept < OutboxReader.skipLimit else {
            return backOff(run, because: .error("\(kept) rows wait for the standby (wait_for_standby)"))
        }
        if !run.lookAhead.isSkippingHeldRows, run.sinceClaim == .unread { run.sinceClaim = .read }
        run.partitions.beginBatch()
        let plan = run.deletions.plan(limit: settings.batchSize, at: api.now)
        var request = OutboxRequest(
            deleting: plan.deleting,
            skipping: plan.skipping + run.lookAhead.skipped,
            limit: plan.overdue + run.abandoned.count < OutboxReader.skipLimit ? run.pageSize.rows : 0,
            bytes: OutboxReader.pageBytes,
            payloadLimit: settings.payloadLimit
        )
        request.abandoned = run.abandoned.ids
        run.source.exchange(request) { [weak self, weak run, request] result in
            guard let self, let run, run === self.run else { return }
            switch result {
            case .success(let page): take(page, after: request, run)
            case .failure(let failure):
                run.pageSize.shrink(below: request.limit)
                run.otherReaders.noteFailure()
                backOff(run, because: OutboxDelay(reason: failure.reason))
            }
        }
    }

    private func take(_ page: OutboxPage, after request: OutboxRequest, _ run: Run) {
        run.deletions.note(page, afterDeleting: request.deleting, at: api.now)
        run.otherReaders.note(page, at: api.now)
        run.rows.note(page, afterDeleting: request.deleting)
        if let id = page.undeleted.min() {
            report(.delayed("row \(id) is published, but a lock, a rule or a trigger keeps it in the table"))
        }
        guard run.abandoned.confirm(with: page) else { return backOff(run, because: .routine) }
        guard request.limit > 0 else { return backOff(run, because: .error("too many rows cannot be deleted")) }
        if !page.rows.isEmpty { run.schedule.noteRows(at: api.now) }
        if !run.lookAhead.isSkippingHeldRows { run.lag.note(page.rows, at: api.now) }
        run.partitions.noteFloor(page.lowestID, at: api.now)
        if page.lowestID == nil, run.sinceClaim == .read { run.sinceClaim = .seenEmpty }
        if run.sinceClaim == .seenEmpty, page.rows.contains(where: run.rows.isAmbiguous) { run.sinceClaim = .read }
        let rows: [OutboxBatch.Row] = page.rows.map { row in
            var row = row
            row.creation?.isNew = run.sinceClaim == .seenEmpty
            return (row, run.rows.progress(of: row, random: &random))
        }
        let start = api.now
        let batch = OutboxBatch(
            rows,
            after: run.lookAhead.lastBatch,
            run.partitions,
            api,
            settings: settings,
            onEnd: { [weak self] batch in self?.finish(batch, startedAt: start, limit: request.limit) }
        )
        batch.advance()
    }

    private func finish(_ batch: OutboxBatch, startedAt start: Instant, limit: Int) {
        guard let run else { return }
        for (row, progress) in batch.rows where progress.isDone {
            run.schedule.noteFinishedRow()
            if progress.isReportCut {
                run.abandoned.add(row.key)
                run.rows.forget(row.key)
            } else {
                run.deletions.add(row.key, waitsForStandby: settings.waitsForStandby)
            }
            guard progress.count() else { continue }
            if let reason = progress.failure {
                counts.failedRows += 1
                report(
                    .rowFailed(id: row.key.id, reason: reason + (progress.isReportCut ? "; it stays in the table" : ""))
                )
            } else {
                counts.rows += 1
            }
        }
        let repeated = batch.rows.filter { $0.progress.isDone && exchange(&$0.progress.isRepeat, with: false) }
        if !repeated.isEmpty { report(.rowsRepeated(ids: repeated.map(\.row.key.id))) }
        // A page that only waits for a claim or a step limit is read again, and says nothing about the cluster's speed.
        if batch.delay != .routine || run.lookAhead.isSkippingHeldRows {
            run.pageSize.notePage(of: batch.rows.count, took: api.now - start)
        }
        if let delay = batch.delay {
            let maySkip = isFull(batch, limit: limit) && batch.holdsOnlyRooms && run.sinceClaim != .unread
            guard run.lookAhead.advance(past: batch, maySkip: maySkip, at: api.now) else {
                return backOff(run, because: delay)
            }
        } else {
            run.lookAhead.reset()
        }
        run.schedule.endRead(isIdle: batch.rows.isEmpty && !run.deletions.hasReadyRows, at: api.now)
        readIfDue(run)
    }

    /// Whether the read may have stopped at its limit of rows or of bytes, so that the table may have more rows.
    private func isFull(_ batch: OutboxBatch, limit: Int) -> Bool {
        // The next row may be as large as `payloadLimit`. The database also counts the spaces that it puts into jsonb,
        // which can add half.
        let bytes: Int = batch.rows.reduce(settings.payloadLimit) { $0 + $1.row.payload.count } * 3 / 2
        return batch.rows.count >= limit || !batch.rows.isEmpty && bytes > OutboxReader.pageBytes
    }

    /// Ends the current read. After a pause, the next one begins at the table's first rows.
    private func backOff(_ run: Run, because delay: OutboxDelay) {
        let now = api.now
        run.schedule.backOff(at: now)
        run.lookAhead.endPass(at: now)
        run.lag.noteDelay()
        guard case .error(let reason) = delay else { return }
        counts.errors += 1
        report(.delayed(reason))
    }

    /// Releases the rows that the standby has copied for deletion, and asks about those that are still kept.
    private func followStandby(_ run: Run) {
        if run.partitions.isCopied {
            if run.deletions.releaseAwaited() { run.schedule.wake() }
            guard run.deletions.keptForStandby > 0 else { return }
            run.partitions.awaitStandby()
        }
        run.partitions.probe(at: api.now)
    }
}
