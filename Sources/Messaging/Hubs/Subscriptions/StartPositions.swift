import Primitives
import Rooms

/// Finds where a subscription to a stored room starts, and replies to the client. This takes up to three steps at the
/// room's owner: looking up a named consumer's cursor, reading the first messages, and storing a new consumer's cursor.
final class StartPositions {
    /// Where a subscription starts: after `offset`.
    private struct Start {
        /// The client's position is not part of the current epoch, so every retained message is new to it.
        static let newEpoch = Start(offset: 0, wasRecovering: true, isNewEpoch: true)

        static func latest(_ head: UInt64) -> Start {
            Start(offset: max(head, 1) - 1, wasRecovering: true, wantsLatest: true)
        }

        var offset: UInt64
        var wasRecovering: Bool
        /// The consumer's position is stored.
        var hasCursor = false
        var isNewEpoch = false
        /// The client needs only the last message, so missing earlier ones are not a gap.
        var wantsLatest = false
        /// A quorum has to confirm that the node which answers still owns the room.
        var needsQuorum = false
        /// Where a renewal was to continue, in an epoch that has ended since.
        var formerPosition: Position?
        var gap: Gap?
        /// The first messages after `offset`. More may be read later.
        var publications: [Publication] = []
        /// That of the reply with these messages, if they are folded.
        var foldedHead: RoomHead?

        /// The consumer's stored position stays before the gap until it acknowledges a later message, so that the gap
        /// can be announced again.
        var acknowledged: UInt64 {
            if let gap, gap.reason == .trimmed { gap.from - 1 } else { offset }
        }

        /// Whether the stored cursor is that of another attempt, and storing this start will not move it.
        func isSuperseded(by reply: FetchReply) -> Bool {
            guard let cursor = reply.cursor, !reply.isCursorOfFormerEpoch else { return false }
            return cursor > acknowledged || cursor < acknowledged && reply.keepsFirstCursor
        }

        /// Moves past the messages that retention has removed, and records the gap.
        mutating func skip(toFirstRetained first: UInt64, fromBeginning: Bool) {
            if isNewEpoch {
                // The gap covers what has expired in the new epoch. How much of the old one is missing is unknown.
                offset = first - 1
                gap = Gap(from: min(1, offset), to: offset, reason: .epoch)
            } else if first > offset + 1 {
                if !wantsLatest, wasRecovering || !fromBeginning {
                    gap = Gap(from: offset + 1, to: first - 1, reason: gap?.reason ?? .trimmed)
                }
                offset = first - 1
            }
        }
    }

    private enum Step {
        case lookUpCursor
        case readMessages(Start)
        /// Reads a new cursor back, to see whether it is stored.
        case verifyCursor(Start)
    }

    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private let catchUp: CatchUpReads
    private let acknowledgements: ConsumerAcknowledgements
    private let departures: Departures
    private var inFlight: [UInt64: (request: PendingSubscribe, serial: UInt32, step: Step)] = [:]
    /// Subscriptions whose cursors were not stored yet when they were read back. They are retried on the next tick.
    private var unstored: [(request: PendingSubscribe, serial: UInt32, start: Start)] = []
    /// A subscribe that times out in one of these partitions has not lacked a quorum.
    private var served: Set<PartitionID> = []

    init(
        context: HubContext,
        registry: SessionRegistry,
        router: RequestRouter,
        catchUp: CatchUpReads,
        acknowledgements: ConsumerAcknowledgements,
        departures: Departures
    ) {
        self.context = context
        self.registry = registry
        self.router = router
        self.catchUp = catchUp
        self.acknowledgements = acknowledgements
        self.departures = departures
    }

    // MARK: Steps

    func find(for request: PendingSubscribe, row: Int) {
        precondition(registry[request.room].isLive, "the room's live position must be known")
        if request.options.ackWindow == nil || registry[request.session.slot, row].consumer == nil {
            chooseStart(for: request, row: row, cursor: nil)
        } else {
            send(.lookUpCursor, for: request, row: row)
        }
    }

    private func chooseStart(for request: PendingSubscribe, row: Int, cursor: UInt64?, ofFormerEpoch: Bool = false) {
        let room = registry[request.room]
        let (epoch, head) = (room.epoch, room.next - 1)
        var start: Start
        if let cursor {
            // A cursor is stored with the messages, so all messages up to it have survived. Later ones may be lost.
            start = Start(offset: cursor, wasRecovering: true, hasCursor: !ofFormerEpoch)
            if ofFormerEpoch { start.gap = .unknown }
        } else if request.options.latestOnly {
            let known = request.options.recover.flatMap { $0.epoch == epoch ? $0.boundedOffset : nil } ?? 0
            start = known >= max(head, 1) ? Start(offset: known, wasRecovering: true) : .latest(head)
        } else if let wanted = request.options.recover {
            let hasMissedNothing = room.formerEpochs.contains { $0.epoch == wanted.epoch && wanted.offset <= $0.end }
            // A lost change would give its message an earlier version again, which a folded subscription has skipped.
            // So would a change that a standby has yet to copy.
            if request.options.isFolded, context.writeRefusal != nil, wanted.offset > 0 {
                start = .newEpoch
            } else if head == 0, context.writeRefusal != nil, router.mayBePlainChannel(room.name) {
                // A standby cannot tell whether its primary has passed on messages without storing them.
                start = .newEpoch
            } else if wanted.epoch == 0 || wanted.epoch == epoch || hasMissedNothing && !request.options.isFolded {
                start = Start(offset: wanted.boundedOffset, wasRecovering: true)
            } else {
                start = .newEpoch
            }
        } else if request.options.fromBeginning {
            start = Start(offset: 0, wasRecovering: false)
        } else if let change = request.options.renewed {
            let last = change.newAfter
            let end = last.epoch == epoch ? head : room.formerEpochs.first { $0.epoch == last.epoch }?.end
            // If the history has restarted again, the messages of its new epoch are newer than the client's last one.
            let offset = end.map { min($0, last.offset) } ?? room.formerEpochs.last?.end ?? 0
            start = Start(offset: min(offset, head), wasRecovering: false, formerPosition: end == nil ? last : nil)
            if !change.sharesHistory { start.gap = .unknown }
        } else {
            start = Start(offset: head, wasRecovering: false)
        }
        if request.options.renewed?.mayMiss == true { start.gap = Gap(from: 0, to: 0, reason: .unrecoverable) }
        // If the client is ahead of what this node has seen, the owner must check with a quorum first.
        start.needsQuorum = start.offset > head && start.wasRecovering && cursor == nil
        if start.offset == head, !start.isNewEpoch, !request.options.isFolded {
            finish(request, row: row, at: start)
        } else {
            send(.readMessages(start), for: request, row: row)
        }
    }

    private func messagesRead(_ reply: FetchReply, for request: PendingSubscribe, row: Int, from start: Start) {
        var start = start
        guard start.offset < reply.head.next else {
            // The position is ahead of the room. The reply may come from a deposed owner that does not know of its
            // successor, so read again with a quorum. If that was already done, the position is from another history.
            if start.needsQuorum { start = request.options.latestOnly ? .latest(reply.head.next - 1) : .newEpoch }
            start.needsQuorum = true
            return send(.readMessages(start), for: request, row: row)
        }
        if let last = start.formerPosition.take() {
            guard reply.lineage.isEmpty else {
                start.offset = min(last.offset, reply.lineage.end(of: last.epoch))
                return send(.readMessages(start), for: request, row: row)
            }
            start.gap = .unknown
        }
        start.skip(toFirstRetained: reply.head.first, fromBeginning: request.options.fromBeginning)
        start.publications = reply.publications
        if request.options.isFolded { start.foldedHead = reply.head }
        if request.options.latestOnly, let last = reply.publications.last {
            start.offset = last.offset - 1
            start.publications = [last]
            start.gap = nil
        }
        finish(request, row: row, at: start)
    }

    /// Stores a new consumer's position before its subscribe is answered. Otherwise, a consumer that leaves immediately
    /// and comes back would start at the end again, and miss what was published in between.
    private func storeCursor(for request: PendingSubscribe, row: Int, at start: Start) {
        precondition(!start.hasCursor, "the cursor is already stored")
        acknowledgements.sendCursor(
            of: registry[request.session.slot, row],
            at: start.acknowledged,
            isUrgent: true,
            isStart: true
        )
        send(.verifyCursor(start), for: request, row: row)
    }

    /// Replies to the client and starts delivery, unless a cursor has to be stored first.
    private func finish(_ request: PendingSubscribe, row: Int, at start: Start) {
        let (slot, room) = (request.session.slot, registry[request.room])
        assert(start.acknowledged <= start.offset, "nothing after the start is acknowledged")
        var result = SubscribeResult(
            room: request.room,
            isStored: true,
            epoch: room.epoch,
            offset: start.offset,
            publications: start.publications,
            // Stock SDKs ignore a gap notice, but report a failed recovery.
            wasRecovering: start.wasRecovering || start.gap != nil,
            gap: start.gap
        )
        var next = (result.publications.last?.offset ?? start.offset) + 1
        let hasWindow = request.options.ackWindow != nil
        if hasWindow {
            guard let first = openWindow(for: request, row: row, at: start, &result) else { return }
            next = first
        }
        result.recovered = start.wantsLatest ? !result.publications.isEmpty : start.wasRecovering && start.gap == nil
        context.renewals.remove(request.session, in: room.name)
        let folding = start.foldedHead.map { Folding(next: next, head: $0) }
        registry.change(slot, row) { ($0.next, $0.folding) = (next, folding ?? $0.folding) }
        context.emit(.subscribed(request.token, room.name, .success(consume result)))
        if start.gap != nil { context.countGap() }
        let isFolding = registry.read(slot, row) { $0.folding } == .pending
        if next == room.next, !hasWindow, !isFolding, !registry.hasPendingBroadcast(in: request.room) {
            registry.makeLive(slot, row)
        } else {
            registry.makeBehind(slot, row)
            catchUp.advance(slot, row: row)
        }
    }

    /// Fits the first messages of a subscriber that acknowledges into its window, and returns the next offset to
    /// deliver. Nil if the subscriber is refused, or its cursor has to be stored first.
    private func openWindow(for request: PendingSubscribe, row: Int, at start: Start, _ result: inout SubscribeResult)
        -> UInt64?
    {
        let slot = request.session.slot
        let (consumer, window) = (registry[slot, row].consumer, Int(registry[slot, row].ackWindow ?? .max))
        if consumer != nil, let refusal = context.writeRefusal {
            departures.refuse(request, with: refusal)
            return nil
        }
        guard start.hasCursor || consumer == nil else {
            storeCursor(for: request, row: row, at: start)
            return nil
        }
        registry[slot, row].settled = start.offset
        registry[slot, row].acknowledged = start.acknowledged
        result.publications.removeLast(max(0, result.publications.count - window))
        result.failedAttempts = consumer?.details.failures.count(at: start.offset + 1) ?? 0
        guard result.failedAttempts >= request.options.maxAttempts else {
            return (result.publications.last?.offset ?? start.offset) + 1
        }
        consumer?.exhaustedOffset = start.offset + 1
        result.publications = []
        return start.offset + 2
    }

    // MARK: Reads

    private func send(_ step: Step, for request: PendingSubscribe, row: Int) {
        var read = RoomRequest.Fetch(
            token: context.nextNumber(),
            partition: registry[request.room].partition,
            room: registry[request.room].name,
            epoch: registry[request.room].epoch,
            deadline: request.options.deadline
        )
        switch step {
        case .lookUpCursor, .verifyCursor:
            read.linearizable = true
            read.consumer = request.options.consumer
            read.author = request.options.author
        case .readMessages(let start):
            read.linearizable = start.needsQuorum
            read.consumer = NamedConsumer(request.options)?.nameForReads ?? []
            read.from = start.offset + 1
            read.limit = UInt32(context.settings.historyLimit)
            if request.options.isFolded { read.foldForSubscription() }
        }
        inFlight[read.token] = (request, registry[request.session.slot, row].serial, step)
        router.fetch(read)
    }

    /// Returns false if the reply is not for one of these reads.
    func receive(_ result: Result<FetchReply, RequestError>, number: UInt64) -> Bool {
        guard let (request, serial, step) = inFlight.removeValue(forKey: number) else { return false }
        guard let row = registry.row(of: request.session, in: request.room, serial: serial) else { return true }
        switch (step, result) {
        case (_, .failure(let error)): retryOrFail(request, with: error)
        // The room is about to be reset. The subscription starts in its new epoch.
        case (_, .success(let reply)) where reply.head.epoch != registry[request.room].epoch: registry.wait(request)
        case (.lookUpCursor, .success(let reply)):
            registry[request.session.slot, row].consumer?.details.failures = reply.failures
            chooseStart(for: request, row: row, cursor: reply.cursor, ofFormerEpoch: reply.isCursorOfFormerEpoch)
        case (.readMessages(let start), .success(let reply)): messagesRead(reply, for: request, row: row, from: start)
        // Another attempt has stored its cursor first.
        case (.verifyCursor(let start), .success(let reply)) where start.isSuperseded(by: reply):
            chooseStart(for: request, row: row, cursor: reply.cursor)
        case (.verifyCursor(var start), .success(let reply)):
            // The cursor may still be on its way through the log, even behind that of an abandoned attempt.
            start.hasCursor = reply.cursor.map { $0 >= start.acknowledged || reply.isCursorOfFormerEpoch } ?? false
            if start.hasCursor {
                finish(request, row: row, at: start)
            } else {
                unstored.append((request, serial, start))
            }
        }
        return true
    }

    // MARK: Retries

    /// See `HubMessage.standing`.
    func note(_ partition: PartitionID, isServed: Bool) {
        if isServed { served.insert(partition) } else { served.remove(partition) }
    }

    func retryUnstoredCursors() {
        guard !unstored.isEmpty else { return }
        let waiting = unstored
        unstored = []
        for (request, serial, start) in waiting {
            guard let row = registry.row(of: request.session, in: request.room, serial: serial) else { continue }
            if context.now < request.options.deadline {
                storeCursor(for: request, row: row, at: start)
            } else {
                retryOrFail(request, with: .timeout)
            }
        }
    }

    /// The room's owner has not answered. A subscription without a timeout is retried on the next tick; others fail.
    func retryOrFail(_ request: PendingSubscribe, with error: RequestError) {
        guard request.options.timeout != .endless else { return registry.wait(request) }
        guard error == .timeout else { return departures.refuse(request, with: error) }
        // Whatever the owner has done, the client is not in the room. So a timeout becomes a definite error.
        departures.refuse(request, with: served.contains(registry[request.room].partition) ? .busy : .noQuorum)
    }

    /// Abandons all steps in a room whose history has restarted. Their subscriptions wait for its new live position.
    func restart(in room: HubRoomID) {
        func wait(_ request: PendingSubscribe, serial: UInt32) {
            // The client may have left the room in the meantime.
            if registry.row(of: request.session, in: room, serial: serial) != nil { registry.wait(request) }
        }
        for (request, serial, _) in unstored where request.room == room { wait(request, serial: serial) }
        unstored.removeAll { $0.request.room == room }
        for number in inFlight.keys.sorted() {
            guard let (request, serial, _) = inFlight[number], request.room == room else { continue }
            wait(request, serial: serial)
            inFlight[number] = nil
        }
    }
}

extension Gap {
    /// Messages of a former epoch may be missing.
    fileprivate static let unknown = Gap(from: 0, to: 0, reason: .epoch)
}
