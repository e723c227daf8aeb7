import BackupEngine
import BackupLogs
import ClusterConfiguration
import CommandKit
import Erasure
import EventLoops
import LogStorage
import Primitives
import Rooms

/// Restores one room of the running cluster, by adding what the backup has and the room lacks.
struct RoomRestore: Sendable {
    struct Outcome: Sendable {
        var rooms = 0
        var keyedRooms = 0
        /// A keyed room that only nodes or connections write to.
        var leftOut: RoomName?
        var messages = RestoreCounts()
        /// Messages whose own TTL has expired.
        var expired = 0
        var erased = 0
        /// Scheduled messages that may have been published and then erased.
        var withheld = 0
        var scheduled = RestoreCounts()
        var tableKeys = RestoreCounts()

        mutating func add(_ other: Outcome) {
            rooms += other.rooms
            keyedRooms += other.keyedRooms
            leftOut = leftOut ?? other.leftOut
            expired += other.expired
            erased += other.erased
            withheld += other.withheld
            messages.add(other.messages)
            scheduled.add(other.scheduled)
            tableKeys.add(other.tableKeys)
        }
    }

    /// The parameters that all rooms share.
    struct Job: Sendable {
        var configuration: ClusterConfiguration
        var target: any RoomTarget
        /// The id of the backup.
        var backup: UInt64
        /// Whether existing rows of keyed rooms are overwritten.
        var replaces: Bool
        /// Asks the running cluster what it has erased in a partition.
        var erasures: @Sendable (PartitionID) async throws -> ErasureLedger? = { _ in nil }
    }

    private static let concurrency = 16
    private static let batchBytes = 256 << 10

    private let job: Job
    private let room: RoomName
    private let state: PartitionState
    private let table: KeyedTable
    private let erased: ErasedMessages
    /// The erasures of all partitions, if the room gets dead letters.
    private let letters: ErasureFilter?
    /// The same for copies that have an origin, in any room.
    private let origins: ErasedOrigins
    private let logs: RestoredLogs<PosixDisk>
    private let began = WallClock.now()
    private var outcome = Outcome()
    /// Replaces the saved history if that may have changes.
    private var folded: [Publication]?

    /// Restores the rooms whose names match `pattern`.
    static func run(_ job: Job, _ pattern: Glob, from restore: NodeRestore) async throws -> Outcome {
        var outcome = Outcome()
        let letterRooms = DeadLetterRooms(job.configuration)
        var everywhere: (letters: ErasureFilter, origins: ErasedOrigins)?
        try await restore.forEachPartitionOfRooms { state, logs in
            var state = state
            let names = Set(state.roomNames + state.scheduledRooms).filter {
                pattern.matches(ChannelNames.unmarked($0))
            }
            guard !names.isEmpty else { return }
            let ledger = try await job.erasures(state.partition)
            if ledger?.lacksRecords(after: state) == true {
                Output.error(
                    "vencejo: warning: \(state.partition) has had more erasures since the backup than it remembers: "
                        + "erase again what its rooms get back"
                )
            }
            let filter = ErasureFilter(ledger?.records(after: state) ?? [])
            let hasCopies =
                !names.isDisjoint(with: state.roomsWithCopies) || names.contains { letterRooms.contains($0) }
            if everywhere == nil, hasCopies {
                let records = try await allErasures(job, since: state.now)
                everywhere = (ErasureFilter(records), ErasedOrigins(records))
            }
            let origins = everywhere?.origins ?? ErasedOrigins([])
            try await withThrowingTaskGroup(of: Outcome.self) { group in
                for (number, room) in names.enumerated() {
                    if number >= concurrency, let done = try await group.next() { outcome.add(done) }
                    let letters = letterRooms.contains(room) ? everywhere?.letters : nil
                    let one = RoomRestore(job, room, &state, filter, letters, origins, logs)
                    group.addTask {
                        var one = one
                        return try await one.run()
                    }
                }
                for try await done in group { outcome.add(done) }
            }
        }
        return outcome
    }

    /// A dead letter may be a copy of a message in any partition.
    private static func allErasures(_ job: Job, since time: Timestamp) async throws -> [ErasureRecord] {
        var records: [ErasureRecord] = []
        for number in 0..<job.configuration.cluster.partitions {
            let partition = PartitionID(UInt32(number))
            guard let ledger = try await job.erasures(partition) else { continue }
            records += ledger.remembered
            guard ledger.forgottenBefore > time else { continue }
            Output.error(
                "vencejo: warning: \(partition) has had more erasures since the backup than it remembers: "
                    + "their dead letters may come back"
            )
        }
        return records
    }

    private init(
        _ job: Job,
        _ room: RoomName,
        _ state: inout PartitionState,
        _ filter: ErasureFilter,
        _ letters: ErasureFilter?,
        _ origins: ErasedOrigins,
        _ logs: RestoredLogs<PosixDisk>
    ) {
        let gone = filter.messages(of: room, in: state)
        var rows = state.table(of: room)
        rows.erase(gone)
        table = rows
        erased = gone
        self.letters = letters
        self.origins = origins
        self.job = job
        self.room = room
        self.state = state
        self.logs = logs
    }

    private mutating func run() async throws -> Outcome {
        let isKeyed = job.configuration.isKeyed("\(room)")
        guard !isKeyed || job.configuration.restoresTable(of: "\(room)") else { return Outcome(leftOut: room) }
        // Read the schedule before the history. In the other order, a message released in between would appear in
        // neither.
        let scheduled = try await missingScheduled()
        for kind in StateKind.allCases {
            switch kind {
            case .rooms: if isKeyed { outcome.keyedRooms += 1 } else { outcome.rooms += 1 }
            // The history of a keyed room only has the latest changes, which would undo newer ones.
            case .messages where isKeyed: if table.count == 0 { try refuseMessagesWithoutKeys() }
            case .messages: try await restoreMessages(overdue: scheduled.filter { $0.due <= began })
            case .scheduled: try await restoreScheduled(scheduled.filter { $0.due > began })
            case .tableKeys: try await restoreTable(isKeyed: isKeyed)
            // They refer to offsets, and restored messages get new ones.
            case .cursors, .deduplication: break
            case .keys, .functions, .users, .revocations: break
            }
        }
        return outcome
    }

    private func isErasedLetter(_ publication: Publication) -> Bool {
        origins.covers(publication) || letters?.covers(letter: publication) == true
    }

    // MARK: Messages

    /// - Parameter overdue: scheduled messages whose time has come since the backup. The room may have published them.
    private mutating func restoreMessages(overdue: [ScheduledMessage]) async throws {
        folded = try foldedMessages()
        let stream = StreamRestore(room, in: state, to: job.target)
        let hasExpired = stream?.hasExpired(at: began) == true
        var missing = MissingMessages()
        var offset = UInt64(1)
        var count = 0
        // An erasure names an offset, which a scheduled message did not have yet.
        let firstOverdue = state.head(of: room).next
        var possiblyErased: Set<UInt64> = []
        while let page = try savedPage(from: &offset, overdue) {
            for publication in page {
                if erased.covers(publication) || isErasedLetter(publication) {
                    outcome.erased += 1
                } else if hasExpired || publication.isStale(at: began) {
                    outcome.expired += 1
                } else {
                    missing.noteSaved(publication)
                    if publication.offset >= firstOverdue, publication.timestamp < erased.unknownBefore {
                        possiblyErased.insert(publication.offset)
                    }
                    count += 1
                }
            }
        }
        guard count > 0 || stream != nil && !hasExpired else { return }
        do {
            let isOpen = try await stream?.open() == true
            let head = try await readHistory(into: &missing)
            let selected = missing.select(retentionCount: head.retentionCount, retentionBytes: head.retentionBytes)
            outcome.messages.kept = selected.present
            let end = stream?.saved.end ?? .max
            let wanted = selected.offsets.subtracting(possiblyErased)
            outcome.withheld = selected.offsets.count - wanted.count
            let inStream = wanted.filter { $0 <= end }
            try await publish(inStream, overdue, after: head.top)
            // A stream with other messages was created again since the backup, and is still in use.
            let retained = head.publications.first.map { head.top + 1 - $0.offset } ?? 0
            if isOpen, end < .max, retained == selected.present, selected.excess == 0 { try await stream?.close() }
            try await publish(wanted.subtracting(inStream), overdue, after: head.top + UInt64(inStream.count))
            guard selected.excess == 0 else {
                throw RoomRefusal(
                    description: "they would push newer messages out: raise the count or bytes of its retention"
                )
            }
        } catch let refusal as RoomRefusal {
            outcome.messages.noteFailure("\(room): \(refusal)", count: max(1, count - outcome.messages.done))
        }
    }

    /// Nil unless the room is editable in the backup, or has changes from when it was.
    private func foldedMessages() throws -> [Publication]? {
        var hasChanges = state.isEditable(room)
        var offset = UInt64(1)
        while !hasChanges, state.mayHaveChanges, let page = try savedPage(from: &offset, []) {
            hasChanges = page.contains { MessageBody.isChange($0.body) }
        }
        guard hasChanges else { return nil }
        var kept: [Publication] = []
        while case let from = (kept.last?.offset ?? 0) + 1,
            case let page = try logs.foldedMessages(of: room, in: state, from: from, at: state.now), !page.isEmpty
        {
            kept += page
        }
        var history = FoldedHistory(folded: kept)
        offset = 1
        while let page = try savedPage(from: &offset, []) {
            for publication in page { history.add(publication) }
        }
        return history.messages
    }

    /// Reports the messages of a room whose namespace has become keyed since the backup.
    private mutating func refuseMessagesWithoutKeys() throws {
        var offset: UInt64 = 1
        while let page = try savedPage(from: &offset, []) {
            for publication in page where MessageBody.key(of: publication.body) == nil {
                outcome.messages.noteFailure("\(room): they have no keys: its namespace needs keyed = false")
            }
        }
    }

    /// Returns the next messages of the backup, and after them the overdue ones. Nil at the end.
    private func savedPage(from offset: inout UInt64, _ overdue: [ScheduledMessage]) throws -> [Publication]? {
        // Skip messages that had expired and were only kept for a webhook.
        let head = state.head(of: room, at: state.now)
        var page: [Publication]
        if let folded {
            let start = offset
            page = Array(folded.drop(while: { $0.offset < start }).prefix(4096))
        } else {
            page = try logs.messages(of: room, in: state, from: max(offset, head.first))
        }
        if page.isEmpty, offset <= head.next {
            page = zip(head.next..., overdue).map { Publication(offset: $0, timestamp: $1.due, body: $1.body[...]) }
        }
        guard let last = page.last else { return nil }
        offset = last.offset + 1
        return page
    }

    /// Reads the live room up to its current end, and returns the first page.
    private func readHistory(into missing: inout MissingMessages) async throws -> RestoreAnswer {
        let first = try await job.target.call(.history(room, after: 0, limit: .max))
        var page = first.publications
        while let last = page.last {
            for publication in page { missing.notePresent(publication) }
            guard last.offset < first.top else { break }
            page = try await job.target.call(.history(room, after: last.offset, limit: .max)).publications
        }
        var after: UInt64? = folded == nil ? nil : 0
        while let offset = after {
            page = try await job.target.call(.folded(room, after: offset)).publications
            for publication in page { missing.notePresent(publication) }
            after = page.last?.offset
        }
        return first
    }

    /// Publishes as an idempotent producer, so that retries neither duplicate nor reorder messages. The producer's
    /// generation is the room's next offset, so a later run fences an earlier one.
    private mutating func publish(_ offsets: Set<UInt64>, _ overdue: [ScheduledMessage], after top: UInt64)
        async throws
    {
        var stamp = ProducerStamp(
            id: Array("restore-\(String(job.backup, radix: 16))".utf8)[...],
            epoch: top + 1,
            sequence: 0
        )
        var offset: UInt64 = 1
        while stamp.sequence < offsets.count, let page = try savedPage(from: &offset, overdue) {
            var commands: [PublishCommand] = []
            for publication in page where offsets.contains(publication.offset) {
                var message = try MessageBody(decoding: publication.body)
                let age = max(began, publication.timestamp) - publication.timestamp
                if message.timeToLive > 0 { message.timeToLive -= min(age, message.timeToLive - 1) }
                let command = PublishCommand(room: room, producer: stamp, body: message.encoded()[...])
                // Appends can make a message larger than one publish may be.
                guard command.encoded().count <= RoomEntryWriter.commandBytesMax else {
                    outcome.messages.noteFailure("\(room): a message is too large: restore into a separate cluster")
                    continue
                }
                commands.append(command)
                stamp.sequence += 1
            }
            try await write(commands, size: \.body.count, as: RestoreCall.publish, counting: \.messages)
        }
    }

    // MARK: Scheduled messages

    private mutating func missingScheduled() async throws -> [ScheduledMessage] {
        var saved: [ScheduledMessage] = []
        var next: SchedulePosition? = SchedulePosition()
        while let position = next {
            let page = state.scheduled(in: room, after: position, limit: SchedulePage.limitMax)
            for message in page.messages where !erased.covers(message, at: state.now) { saved.append(message) }
            next = page.next
        }
        var present: Set<[UInt8]> = []
        next = saved.isEmpty ? nil : SchedulePosition()
        while let position = next {
            let page = try await job.target.call(.scheduled(room, after: position))
            present.formUnion(page.scheduledIDs)
            next = page.next
        }
        outcome.scheduled.kept = saved.count { present.contains($0.id) }
        return saved.filter { !present.contains($0.id) }
    }

    private mutating func restoreScheduled(_ messages: [ScheduledMessage]) async throws {
        let total = outcome.scheduled.done + messages.count
        // A room deduplicates an identical recent request, even if its message was cancelled since. Each run therefore
        // uses a different minimum delay, short enough to end before the message is due.
        let salt = UInt64.random(in: 0 ... .max)
        do {
            try await write(
                messages,
                size: \.body.count,
                as: { [room] batch in
                    let now = WallClock.now()
                    return .operation(
                        batch.map { .schedule(room, $0, delay: 1 + salt % (1 + (max($0.due, now) - now) / 16)) }
                    )
                },
                counting: \.scheduled
            )
        } catch let refusal as RoomRefusal {
            outcome.scheduled.noteFailure("\(room): \(refusal)", count: total - outcome.scheduled.done)
        }
    }

    // MARK: Tables

    private mutating func restoreTable(isKeyed: Bool) async throws {
        guard table.count > 0 else { return }
        guard isKeyed else {
            return outcome.tableKeys.noteFailure("\(room): its namespace needs keyed = true", count: table.count)
        }
        let keysMax = job.configuration.namespace(for: "\(room)".utf8).maxKeys
        var next: [UInt8]? = []
        do {
            while let after = next {
                let now = WallClock.now()
                let page = table.page(
                    after: after[...],
                    limit: RestoreCall.commandLimit,
                    bytes: RoomRestore.batchBytes,
                    at: now
                )
                let rows: [Publication] = page.publications.filter { !isErasedLetter($0) }
                let commands = rows.map { row in
                    let key = MessageBody.key(of: row.body) ?? []
                    let rest = table.deadline(of: key).map { max($0, now + 1) - now } ?? 0
                    let terms = TableTerms(
                        job.replaces ? [] : [.absent(Array(key))],
                        timeToLive: rest,
                        keysMax: keysMax
                    )
                    return PublishCommand(room: room, body: row.body, terms: terms)
                }
                try await write(commands, size: \.body.count, as: RestoreCall.publish, counting: \.tableKeys)
                next = page.next
            }
        } catch let refusal as RoomRefusal {
            outcome.tableKeys.noteFailure("\(room): \(refusal)", count: table.count - outcome.tableKeys.done)
        }
    }

    // MARK: Writing

    /// Sends items in batches. Throws `RoomRefusal` after a batch in which the room rejected an item.
    private mutating func write<Item>(
        _ items: [Item],
        size: (Item) -> Int,
        as call: ([Item]) -> RestoreCall,
        counting counts: WritableKeyPath<Outcome, RestoreCounts>
    ) async throws {
        var rest = items[...]
        while !rest.isEmpty {
            var bytes = 0
            let batch = rest.prefix(RestoreCall.commandLimit).prefix { item in
                defer { bytes += size(item) }
                return bytes == 0 || bytes + size(item) <= RoomRestore.batchBytes
            }
            rest = rest.dropFirst(batch.count)
            var reasons: [String] = []
            for result in try await job.target.call(call(Array(batch))).outcomes {
                switch result {
                // The room has published the scheduled message, and knows its idempotency key.
                case .duplicate where counts == \.scheduled, .unmet: outcome[keyPath: counts].kept += 1
                case .appended, .duplicate, .duplicateUnknownOffset, .scheduled: outcome[keyPath: counts].copied += 1
                case .fenced: reasons.append("another restore is writing to it")
                case .limitReached: reasons.append("its partition has too many rooms, or the room too many producers")
                case .scheduleFull: reasons.append("its partition has too many scheduled messages")
                case .idempotencyFull: reasons.append("its partition has reached limits.idempotency_memory")
                case .changeRefused: reasons.append("it is editable, and a message looks like a change")
                case .tableFull: reasons.append("its table is full: see max_keys")
                default: reasons.append("it has changed meanwhile: run the command again")
                }
            }
            if let reason = reasons.first { throw RoomRefusal(description: reason) }
        }
    }
}

extension ClusterConfiguration {
    /// Only the nodes write to their own rooms, and the connections that keys belonged to are gone.
    func restoresTable(of room: String) -> Bool {
        isKeyed(room) && !roomsOfNodes.contains(room) && namespace(for: room.utf8).clientKey != .clientID
    }
}
