import DequeModule
import Hubs
import JSON
import Primitives
import Rooms

/// Carries out the rows of one read of an outbox's table, in order and many at a time. Each row is an API call of one
/// or more steps. A step is *decided* once it has succeeded, or has been refused for good.
///
/// Complications:
/// - A step that is refused for now holds back the later steps for its room, and a later batch tries them again.
/// - A step without a room, such as a disconnect, may depend on any earlier row. It waits for all of them, and if it is
///   held back, so are all later rows.
/// - A row that is invalid or has a step that is refused for good has failed. It is done only once it has been reported
///   in `failedRoom`. The report has the whole row. If the row could not be read whole, it has to stay in the table.
/// - A row that is skipped as a rewritten copy of an earlier one could in rare cases be a new row (see
///   `OutboxCreation.Match`). It has not failed, but each such copy is reported in `migratedRoom`, so that no new row
///   vanishes unseen.
final class OutboxBatch {
    /// What has been decided about a row. It outlives the batch, so that a retry sends only the row's open steps.
    final class Progress {
        fileprivate enum Step: Equatable {
            case open
            case decided
        }

        /// See `OutboxCreation.ticket`.
        let ticket: UInt64
        /// Empty until the row is decoded, and if it cannot be.
        fileprivate var steps: [Step] = []
        fileprivate var openSteps = 0
        /// The first reason why a step can never be carried out.
        fileprivate(set) var failure: String?
        /// By step: where its content was stored. The row's report quotes that content and names these places as its
        /// origin, so that an erasure finds the report too.
        fileprivate var sources: [Int: [MessageOrigin.Source]] = [:]
        /// A step without a room was refused. It may be an invalid command of a batch, which was meant for a room.
        fileprivate var hasInvalidStep = false
        /// The report of the row's `failure`.
        fileprivate var report = Step.open
        /// A room has refused the report. Unless the report carries an `OutboxCreation`, the partition would answer
        /// every retry with that refusal from its receipt, so such retries are sent without a receipt.
        fileprivate var isReportRefused = false
        /// This copy of the row was taken for an earlier one, but could be a new row, and has yet to be reported.
        fileprivate var isUnreportedCopy = false
        /// The report of the row's `failure` lacks a part of the row.
        fileprivate(set) var isReportCut = false
        /// The row may be deleted, unless `isReportCut`.
        fileprivate(set) var isDone = false
        private var isCounted = false
        /// The row was taken for one that had been published before, and the reader has yet to log that.
        var isRepeat = false
        /// The row's digest when its first step was sent. All its receipts use this one, even if a migration of the
        /// table changes the row's bytes.
        fileprivate var digest: [UInt8]?

        init(ticket: UInt64) { self.ticket = ticket }

        fileprivate var isUnreportedFailure: Bool { failure != nil && report == .open }

        /// Called when the row takes over the progress of an earlier one, but could be a new row.
        func noteRewrite() {
            // If no step has been sent, the row is published in full, whether it is the earlier one or not.
            guard digest != nil else { return }
            isUnreportedCopy = true
            isDone = false
        }

        /// Returns true once, although a row that stays in the table can be done in several batches.
        func count() -> Bool { isDone && !exchange(&isCounted, with: true) }
    }

    typealias Row = (row: OutboxRow, progress: Progress)
    /// What a partition recognizes a repeated step by.
    private typealias Identity = (receipt: OutboxReceipt, creation: OutboxCreation?)

    private static let window = InFlight.Amount(commands: 1024, bytes: 1 << 20)
    /// How much of the payload a report quotes if the row could not be read whole.
    private static let excerptBytes = 16 << 10
    private static let migrationReason =
        "taken for an earlier row with the same id and payload, as happens after a migration or an UPDATE. "
        + "Insert this row again only if it is a new one that has reused the id"

    let rows: [Row]
    /// Why steps were held back: the first error, if there was one. Nil if no step was held back.
    private(set) var delay: OutboxDelay?
    private(set) var heldRooms: Set<RoomName> = []

    private let partitions: OutboxPartitions
    private let api: any OutboxAPI
    private let settings: OutboxReader.Settings
    private var onEnd: ((OutboxBatch) -> Void)?
    /// The number of rows that have been decoded.
    private var decoded = 0
    /// The steps of the last decoded row that have not started. Their indices are those of `Progress.steps`.
    private var steps: ArraySlice<OutboxStep> = []
    /// Rows that have yet to be reported.
    private var unreported: Deque<Row> = []
    /// A step without a room was held back, and with it all later steps.
    private var isBlocked = false
    private var inFlight = InFlight.Amount()
    /// The step in flight runs alone.
    private var isExclusive = false
    /// A step may be answered before `perform` returns, which calls `advance` from within itself.
    private var isAdvancing = false

    /// - Parameters:
    ///   - earlier: the previous batch of a `LookAhead` pass. The rooms that it has held back stay held.
    ///   - onEnd: called once, when nothing more can be done.
    init(
        _ rows: [Row],
        after earlier: OutboxBatch?,
        _ partitions: OutboxPartitions,
        _ api: any OutboxAPI,
        settings: OutboxReader.Settings,
        onEnd: @escaping (OutboxBatch) -> Void
    ) {
        self.rows = rows
        self.partitions = partitions
        self.api = api
        self.settings = settings
        self.onEnd = onEnd
        delay = earlier?.delay
        heldRooms = earlier?.heldRooms ?? []
    }

    /// Whether every step that is not decided belongs to one of `heldRooms`.
    var holdsOnlyRooms: Bool { !isBlocked && steps.isEmpty }

    func advance() {
        guard !isAdvancing else { return }
        isAdvancing = true
        while inFlight.commands == 0 || hasSpace {
            guard startNext() else { break }
        }
        isAdvancing = false
        if inFlight.commands == 0 { onEnd.take()?(self) }
    }

    private var hasSpace: Bool {
        !isExclusive && inFlight.commands < OutboxBatch.window.commands && inFlight.bytes < OutboxBatch.window.bytes
            && !partitions.hub.isBackedUp
    }

    /// Returns false if nothing can start now.
    private func startNext() -> Bool {
        if let row = unreported.popFirst() {
            report(row)
            return true
        }
        guard let step = steps.first else { return decodeNext() }
        let row = rows[decoded - 1]
        let index = steps.startIndex
        if row.progress.steps[index] == .open {
            if step.runsAlone, inFlight.commands > 0 { return false }
            // A step without a room may depend on any earlier row, as a disconnect does on a last message.
            if step.room == nil, delay != nil { return false }
            steps.removeFirst()
            perform(step, as: identity(ofStep: index + 1, of: row), of: row) { [self] answer in
                if case .failure(let refusal) = answer, case .migratedRow? = refusal.outcome {
                    row.progress.isUnreportedCopy = true
                    row.progress.isRepeat = true
                } else if case .failure(let refusal) = answer, row.progress.failure == nil {
                    row.progress.failure = (step.room.map { "\($0): " } ?? "") + refusal.reason
                }
                if case .failure = answer, step.room == nil { row.progress.hasInvalidStep = true }
                // A duplicate of a row that is known to be new comes from the application's own idempotency key.
                if case .success(.duplicate?) = answer, row.row.creation?.isNew != true { row.progress.isRepeat = true }
                row.progress.sources[index] = step.sources(after: answer)
                row.progress.steps[index] = .decided
                row.progress.openSteps -= 1
                conclude(row)
            }
        } else {
            steps.removeFirst()
        }
        return true
    }

    private func decodeNext() -> Bool {
        guard decoded < rows.count, !isBlocked else { return false }
        let row = rows[decoded]
        decoded += 1
        steps = []
        if row.progress.isDone { return true }
        // A row that could not be decoded may have been reported, so it stays failed through a migration.
        if row.progress.failure == nil || !row.progress.steps.isEmpty { decode(row) }
        conclude(row)
        return true
    }

    private func decode(_ row: Row) {
        let result = api.steps(of: row.row)
        steps = (try? result.get())?[...] ?? []
        if case .failure(let refusal) = result {
            // A migration or a reload can make a row invalid after all its steps have been sent.
            guard row.progress.openSteps > 0 || row.progress.steps.isEmpty else { return }
            row.progress.failure = refusal.reason
        }
        guard row.progress.steps.count != steps.count else { return }
        row.progress.steps = Array(repeating: .open, count: steps.count)
        row.progress.openSteps = steps.count
    }

    private func conclude(_ row: Row) {
        guard row.progress.openSteps == 0 else { return }
        row.progress.isDone = !row.progress.isUnreportedFailure && !row.progress.isUnreportedCopy
        if !row.progress.isDone { unreported.append(row) }
    }

    private func identity(ofStep number: Int, of row: Row) -> Identity {
        var creation = row.row.creation
        creation?.step = UInt64(number)
        creation?.ticket = row.progress.ticket
        let digest = row.progress.digest ?? row.row.key.digest
        return (OutboxReceipt(id: row.row.key.id, digest: digest, step: number), creation)
    }

    /// Each copy of a row is reported once, so the receipt depends on the copy's version. If that version covers the
    /// whole table, it cannot tell copies apart, and each reader makes its own report.
    private func identity(ofCopy row: Row) -> Identity {
        let ticket: UInt64 = row.row.creation?.isVersionOfRow == false ? row.progress.ticket : 0
        let number = Int(truncatingIfNeeded: SplitMix64.mix(~(row.row.creation?.version ?? 0) ^ ticket))
        return (OutboxReceipt(id: row.row.key.id, digest: row.row.key.digest, step: number), nil)
    }

    /// Calls `decided` with a success or with a lasting refusal, unless the step has to be tried again.
    private func perform(
        _ step: OutboxStep,
        as identity: Identity?,
        of row: Row,
        decided: @escaping (OutboxAnswer) -> Void
    ) {
        let room = step.room
        let bytes = row.row.payload.count
        if let room, heldRooms.contains(room) { return }
        inFlight = InFlight.Amount(commands: inFlight.commands + 1, bytes: inFlight.bytes + bytes)
        isExclusive = step.runsAlone
        row.progress.digest = row.progress.digest ?? row.row.key.digest
        partitions.perform(step, as: identity?.receipt, identity?.creation) { [self] answer in
            inFlight = InFlight.Amount(commands: inFlight.commands - 1, bytes: inFlight.bytes - bytes)
            isExclusive = false
            if case .failure(let refusal) = answer, refusal.isTemporary {
                hold(room, because: refusal.delay)
            } else {
                decided(answer)
            }
            advance()
        }
    }

    private func hold(_ room: RoomName?, because cause: OutboxDelay) {
        if delay == nil || delay == .routine { delay = cause }
        if let room {
            heldRooms.insert(room)
        } else {
            isBlocked = true
            steps = []
        }
    }

    /// Publishes the row and its reason to the room of failed or of migrated rows. A failure is the row's step 0.
    private func report(_ row: Row) {
        let failure: String? = row.progress.isUnreportedFailure ? row.progress.failure : nil
        // An edit that is cut off may not show which message it changes. Erasure could not find its text, so omit it.
        let end = row.row.isTruncated ? NamedRooms(in: row.row).startOfCutChange : nil
        let isWhole = row.row.isWhole
        let excerpt = row.row.payload.prefix(isWhole ? .max : min(end ?? .max, OutboxBatch.excerptBytes))
        var json = Array(#"{"id":\#(row.row.key.id),"method":"#.utf8)
        JSONWriter.append(text: String(decoding: row.row.method.utf8.prefix(255), as: UTF8.self), to: &json)
        json += #","reason":"#.utf8
        JSONWriter.append(text: failure ?? OutboxBatch.migrationReason, to: &json)
        json += #","payload":"#.utf8
        JSONWriter.append(text: String(decoding: excerpt, as: UTF8.self), to: &json)
        json += #","truncated":\#(!isWhole)}"#.utf8
        let hub = partitions.hub
        // The configuration guarantees only that `failedRoom` stores what it gets.
        let isQuiet = failure == nil && !row.progress.isReportRefused && hub.stores(settings.migratedRoom)
        let room = isQuiet ? settings.migratedRoom : settings.failedRoom
        var message = MessageBody(payload: json[...])
        if hub.acceptsOperations { message.origin = OutboxBatch.origin(ofReporting: row) }
        let body = message.encoded()
        let step = OutboxStep(room: room) { token in
            hub.publish(token, room: room, body: body[...])
            return nil
        }
        let identity = failure == nil ? identity(ofCopy: row) : identity(ofStep: 0, of: row)
        // With a receipt, a cut report could pass for the whole one of a later reader, which would then delete the row.
        let isCut = failure != nil && !isWhole
        let hasReceipt =
            !isCut && (!row.progress.isReportRefused || identity.creation != nil)
        perform(step, as: hasReceipt ? identity : nil, of: row) { [self] answer in
            switch answer {
            case .success(.duplicate?) where failure != nil: break
            case .success: row.progress.isUnreportedCopy = false
            case .failure(let refusal):
                guard case .migratedRow? = refusal.outcome else {
                    row.progress.isReportRefused = true
                    let reason = "\(room) refuses failed row \(row.row.key.id): \(refusal.reason)"
                    return hold(room, because: .error(reason))
                }
                // The failure of an earlier copy has been reported.
                row.progress.isUnreportedCopy = true
            }
            if failure != nil {
                row.progress.report = .decided
                row.progress.isReportCut = isCut
            }
            conclude(row)
        }
    }

    /// The places that a row's report copies content from. Nil if its content is meant for no room.
    private static func origin(ofReporting row: Row) -> MessageOrigin? {
        var sources = row.progress.sources.sorted { $0.key < $1.key }.flatMap(\.value)
        // A row that is not a valid call has no steps.
        if row.progress.steps.isEmpty || row.progress.hasInvalidStep, !row.row.payload.isEmpty {
            let named = NamedRooms(in: row.row)
            sources += named.sources
            if !named.isComplete { sources.append(.anyRoom) }
        }
        return sources.isEmpty ? nil : MessageOrigin(sources: sources)
    }
}

extension OutboxStep {
    /// Where the step's content was stored, and the message that the step changes. Empty unless it writes to a room.
    fileprivate func sources(after answer: OutboxAnswer) -> [MessageOrigin.Source] {
        guard let room, room.count > 0 else { return [] }
        let outcome: PublishOutcome? =
            switch answer {
            case .success(let outcome): outcome
            case .failure(let refusal): refusal.outcome
            }
        let position = outcome?.sourcePosition ?? MessageOrigin.Source.notStored
        let changed = changedMessage > 0 ? [Position(epoch: position.epoch, offset: changedMessage)] : []
        return ([position] + changed).map { MessageOrigin.Source(room: room, position: $0) }
    }
}
