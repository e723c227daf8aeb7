import Hubs
import Primitives
import Rooms

/// Reads the table of a PostgreSQL outbox, has its rows carried out, and deletes them.
///
/// Every node has a reader, but only the one on the owner of `failedRoom` is active. That merely avoids needless work:
/// the partitions fence all readers but one, and recognize the rows that they have seen (`OutboxStamp`).
///
/// Confined to its hub's thread.
package final class OutboxReader {
    package struct Settings: Sendable {
        package let name: String
        package let failedRoom: RoomName
        package var pollInterval = Interval.milliseconds(300)
        package var batchSize = 1000
        package var payloadLimit = 1 << 20
        package var waitsForStandby = false

        package init(name: String, failedRoom: RoomName) {
            self.name = name
            self.failedRoom = failedRoom
        }
    }

    package enum Event: Equatable, Sendable {
        case started
        case stopped
        /// Rows have to wait for this reason.
        case delayed(String)
        case rowFailed(id: Int64, reason: String)
    }

    package struct Figures: Sendable {
        package var isReading = false
        package var rows: UInt64 = 0
        package var failedRows: UInt64 = 0
        package var errors: UInt64 = 0
        /// The age of the oldest waiting row. While the table cannot be read, any row since the last read may wait.
        package var lag = Interval.zero
        /// See `OtherReaderWatch`.
        package var hasOtherReader = false
    }

    /// A series of reads beyond rows that are held back, so that these do not fill every page.
    private struct LookAhead {
        var last: OutboxBatch
        var skipped: [Int64] = []
        var rowsRead = 0
    }

    /// The state of one period of activity.
    private final class Tenure {
        let source: any OutboxSource
        let partitions: OutboxPartitions
        var pageSize: OutboxPageSize
        var pace: PollPace
        var otherReaders = OtherReaderWatch()
        /// An exchange or a batch is under way.
        var isBusy = false
        var isNotified = false
        var nextRead = Instant.zero
        /// The earliest time at which a notification leads to a read.
        var earliestRead = Instant.zero
        var setbacks = 0
        var lookAhead: LookAhead?
        /// Nil while no row is held back.
        var nextLookAhead: Instant?
        /// A claim has come since the table's first rows were read, so their IDs may belong to other rows by now.
        var hasNewClaim = false
        /// The table has been empty since the last claim, so this reader knows every row that is published.
        var hasSeenEmptyTable = false
        var rows = RowsInProgress()
        /// False while the steps are sent without their `OutboxCreation`s, below feature level 6.
        var sendsCreations = false
        /// Done, but the standby may lack them. It is being asked about the first `awaited`.
        var kept: [OutboxRowKey] = []
        var awaited = 0
        var deleting: [OutboxRowKey] = []
        /// Done, but a deletion has left them in the table. They join `deleting` again at `nextDeletion`.
        var undeleted: [OutboxRowKey] = []
        var nextDeletion = Instant.zero
        var lastRead: Instant
        /// The age of the oldest waiting row at `lastRead`. Nil if no row can be waiting.
        var age: Interval?
        var firstRow: OutboxRowKey?

        init(_ source: any OutboxSource, _ partitions: OutboxPartitions, _ settings: Settings, at now: Instant) {
            self.source = source
            self.partitions = partitions
            pageSize = OutboxPageSize(maximum: settings.batchSize)
            pace = PollPace(pollInterval: settings.pollInterval)
            lastRead = now
        }
    }

    private static let pageBytes = 4 << 20
    /// Each read names the rows that are kept for the standby, cannot be deleted, or were skipped by a look-ahead.
    private static let keptLimit = 50_000
    private static let lookAheadLimit = 50_000
    private static let lookAheadPause = Interval.seconds(1)
    private static let deletionPause = Interval.seconds(1)
    private static let pauses = Backoff(first: .milliseconds(10), longest: .seconds(1))
    /// A row that is held back must not delay new ones for other rooms by the full pause.
    private static let notifiedPause = Interval.milliseconds(50)

    package let settings: Settings
    private let hub: Hub
    private let api: any OutboxAPI
    private let connect: () -> any OutboxSource
    private let report: (Event) -> Void
    private var random: Xoshiro256
    private var counts = Figures()
    private var tenure: Tenure?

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
        figures.isReading = tenure != nil
        figures.hasOtherReader = tenure?.otherReaders.hasOtherReader(at: api.now) ?? false
        if let tenure, let age = tenure.age { figures.lag = age + (api.now - tenure.lastRead) }
        return figures
    }

    // MARK: Inputs

    /// Call it at every tick of the shard. An active reader has a session, which keeps the shard from sleeping.
    ///
    /// - Parameter isOwner: this shard owns `failedRoom`, and may write to it.
    package func tick(isOwner: Bool) {
        guard isOwner, hub.acceptsOutboxes else { return stop() }
        guard let tenure = self.tenure ?? start() else { return }
        tenure.partitions.claim(at: api.now)
        if !tenure.kept.isEmpty { followStandby(tenure) }
        readIfDue(tenure)
    }

    /// The table may have new rows.
    package func notify() {
        guard let tenure else { return }
        tenure.isNotified = true
        tenure.pace.noteNotification(at: api.now)
        readIfDue(tenure)
    }

    /// The next reader finds the rows that are not deleted yet.
    package func stop() {
        guard let ended = tenure.take() else { return }
        ended.partitions.abandon()
        ended.source.close()
        api.close()
        report(.stopped)
    }

    private func start() -> Tenure? {
        let opened = api.open { [weak self] command, answer in self?.tenure?.partitions.receive(answer, to: command) }
        guard let session = opened else { return nil }
        let partitions = OutboxPartitions(name: settings.name, hub: hub, session: session, seed: random.next())
        partitions.onClaim = { [weak self] in
            self?.tenure?.isNotified = true
            self?.tenure?.hasNewClaim = true
            self?.tenure?.hasSeenEmptyTable = false
        }
        tenure = Tenure(connect(), partitions, settings, at: api.now)
        report(.started)
        return tenure
    }

    // MARK: Reading

    private func readIfDue(_ tenure: Tenure) {
        guard !tenure.isBusy, api.now >= (tenure.isNotified ? tenure.earliestRead : tenure.nextRead) else { return }
        tenure.isNotified = false
        if hub.supportsOutboxCreations, !tenure.sendsCreations { beginCreations(tenure) }
        guard tenure.kept.count < OutboxReader.keptLimit else {
            return pause(tenure, because: "\(tenure.kept.count) rows wait for the standby (wait_for_standby)")
        }
        tenure.isBusy = true
        if tenure.lookAhead == nil { tenure.hasNewClaim = false }
        tenure.partitions.beginBatch()
        if api.now >= tenure.nextDeletion { tenure.deleting += exchange(&tenure.undeleted, with: []) }
        // The standby may release more rows at once than a statement can delete in time.
        let waiting: [OutboxRowKey] = tenure.undeleted + tenure.deleting.dropFirst(settings.batchSize)
        let remaining: [OutboxRowKey] = tenure.kept + waiting
        let request = OutboxRequest(
            deleting: Array(tenure.deleting.prefix(settings.batchSize)),
            skipping: remaining.map(\.id) + (tenure.lookAhead?.skipped ?? []),
            limit: waiting.count < OutboxReader.keptLimit ? tenure.pageSize.rows : 0,
            bytes: OutboxReader.pageBytes,
            payloadLimit: settings.payloadLimit
        )
        tenure.source.exchange(request) { [weak self, weak tenure] result in
            guard let self, let tenure, tenure === self.tenure else { return }
            switch result {
            case .success(let page): take(page, after: request, tenure)
            case .failure(let failure):
                tenure.pageSize.shrink(below: request.limit)
                tenure.otherReaders.noteFailure()
                pause(tenure, because: failure.reason)
            }
        }
    }

    /// Presents the rows that are still in the table once more, so that the partitions learn their creations.
    private func beginCreations(_ tenure: Tenure) {
        tenure.sendsCreations = true
        tenure.rows.repeatReceipts()
        (tenure.kept, tenure.deleting, tenure.undeleted) = ([], [], [])
        (tenure.awaited, tenure.lookAhead) = (0, nil)
    }

    private func take(_ page: OutboxPage, after request: OutboxRequest, _ tenure: Tenure) {
        tenure.deleting.removeFirst(request.deleting.count)
        tenure.otherReaders.note(page, at: api.now)
        tenure.rows.note(page, afterDeleting: request.deleting)
        if let id = page.undeleted.min() {
            tenure.undeleted += request.deleting.filter { page.undeleted.contains($0.id) }
            tenure.nextDeletion = api.now + OutboxReader.deletionPause
            report(.delayed("row \(id) is published, but a lock, a rule or a trigger keeps it in the table"))
        }
        guard request.limit > 0 else { return pause(tenure, because: "too many rows cannot be deleted") }
        if !page.rows.isEmpty { tenure.pace.noteRows(at: api.now) }
        if tenure.lookAhead == nil { noteAge(of: page, tenure) }
        tenure.partitions.noteFloor(page.lowestID, at: api.now)
        if page.lowestID == nil, !tenure.hasNewClaim { tenure.hasSeenEmptyTable = true }
        let rows: [OutboxBatch.Row] = page.rows.map { row in
            var row = row
            row.creation?.isNew = tenure.hasSeenEmptyTable
            return (row, tenure.rows.progress(of: row))
        }
        let (earlier, room, start) = (tenure.lookAhead?.last, settings.failedRoom, api.now)
        let batch = OutboxBatch(rows, after: earlier, tenure.partitions, api, failedRoom: room) { [weak self] batch in
            self?.finish(batch, startedAt: start, limit: request.limit)
        }
        batch.advance()
    }

    private func noteAge(of page: OutboxPage, _ tenure: Tenure) {
        // A `created_at` in the future must not hide a row that stays. The limit keeps an absurd one from overflowing.
        let seen: Interval = tenure.firstRow == page.rows.first?.key ? figures.lag : .zero
        tenure.age = page.rows.map(\.ageMilliseconds).max().map { max(seen, Interval.milliseconds(min($0, 1 << 40))) }
        (tenure.firstRow, tenure.lastRead) = (page.rows.first?.key, api.now)
    }

    private func finish(_ batch: OutboxBatch, startedAt start: Instant, limit: Int) {
        guard let tenure else { return }
        for (row, progress) in batch.rows where progress.isDone {
            tenure.setbacks = 0
            if settings.waitsForStandby { tenure.kept.append(row.key) } else { tenure.deleting.append(row.key) }
            guard progress.count() else { continue }
            if let reason = progress.failure {
                counts.failedRows += 1
                report(.rowFailed(id: row.key.id, reason: reason))
            } else {
                counts.rows += 1
            }
        }
        // A page that only waits for a claim or a step limit is read again, and says nothing about the cluster's speed.
        if batch.problem != "" || tenure.lookAhead != nil {
            tenure.pageSize.notePage(of: batch.rows.count, took: api.now - start)
        }
        if let problem = batch.problem {
            guard looksAhead(of: batch, limit: limit, tenure) else { return pause(tenure, because: problem) }
        } else {
            tenure.nextLookAhead = nil
        }
        tenure.isBusy = false
        tenure.setbacks = 0
        tenure.earliestRead = .zero
        tenure.nextRead =
            batch.rows.isEmpty && tenure.deleting.isEmpty ? api.now + tenure.pace.pause(at: api.now) : .zero
        readIfDue(tenure)
    }

    /// Decides whether the next read skips the rows that a batch has held back.
    private func looksAhead(of batch: OutboxBatch, limit: Int, _ tenure: Tenure) -> Bool {
        let due = tenure.nextLookAhead ?? api.now + OutboxReader.lookAheadPause
        tenure.nextLookAhead = due
        // The database counts the spaces that it puts into jsonb, which can add half.
        let bytes: Int = batch.rows.reduce(settings.payloadLimit) { $0 + $1.row.payload.count } * 3 / 2
        let isFull = batch.rows.count >= limit || !batch.rows.isEmpty && bytes > OutboxReader.pageBytes
        guard isFull, api.now >= due, batch.holdsOnlyRooms, !tenure.hasNewClaim else { return false }
        var ahead = tenure.lookAhead ?? LookAhead(last: batch)
        ahead.last = batch
        ahead.skipped += batch.rows.filter { !$0.progress.isDone }.map { $0.row.key.id }
        ahead.rowsRead += batch.rows.count
        tenure.lookAhead = ahead
        return ahead.rowsRead < OutboxReader.lookAheadLimit
    }

    private func pause(_ tenure: Tenure, because reason: String) {
        let (now, delay) = (api.now, OutboxReader.pauses.pause(doubled: tenure.setbacks))
        tenure.isBusy = false
        if tenure.lookAhead.take() != nil { tenure.nextLookAhead = now + OutboxReader.lookAheadPause }
        tenure.setbacks = min(tenure.setbacks + 1, 16)
        tenure.nextRead = now + delay
        tenure.earliestRead = now + min(delay, OutboxReader.notifiedPause)
        if tenure.age == nil { tenure.age = Interval.zero }
        guard !reason.isEmpty else { return }
        counts.errors += 1
        report(.delayed(reason))
    }

    private func followStandby(_ tenure: Tenure) {
        if tenure.partitions.isCopied {
            if tenure.awaited > 0 { tenure.isNotified = true }
            tenure.deleting += tenure.kept.prefix(tenure.awaited)
            tenure.kept.removeFirst(tenure.awaited)
            tenure.awaited = tenure.kept.count
            guard tenure.awaited > 0 else { return }
            tenure.partitions.awaitStandby()
        }
        tenure.partitions.probe(at: api.now)
    }
}
