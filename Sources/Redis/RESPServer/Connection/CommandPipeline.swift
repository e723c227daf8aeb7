import Hubs
import Keys
import Primitives

/// A command in progress, for the metrics and SLOWLOG.
struct CurrentCommand {
    var row = 0
    var started = Instant.zero
    var arguments: [[UInt8]] = []
}

/// Tracks one connection's commands from input to reply: what is being batched, what is in flight, and what is being
/// waited for. The connection reports commands and results, and the pipeline returns what to do next.
///
/// Every command gets one reply, in order. Only one kind of work is in flight at a time. Write batches to one key
/// partition are pipelined, and so are publishes, as far as the budget allows. Nothing may follow other work, such as a
/// read-only batch or an unacknowledged SUBSCRIBE. A command of another kind is held back, with all later input, until
/// everything before it is answered.
struct CommandPipeline {
    /// The kind of work in flight. It has no associated values, because every command checks it several times.
    private enum Stage {
        case idle
        /// Batches that go through the key partition's log, or one that waits for capacity. Others may follow them.
        case logged
        case publishes
        /// A batch that nothing may follow: a read-only one that bypasses the log, or the rest of a batch.
        case read
        /// A batch was answered in part, and its rest waits until the client has read those replies.
        case cut
        /// A command that may block was sent to its owner.
        case blocking
        /// That command waits for a key.
        case blocked
        /// A command waits for what `awaited` says.
        case alone
        case closed
    }

    /// The command that may block or has blocked.
    private struct Blocker {
        let ticket: KeyTicket
        let batch: Batch
        /// The reply may arrive before the notification that the command has blocked.
        var isServed = false
        /// Nil if the outcome is unknown.
        var reply: [UInt8]?
    }

    private var stage = Stage.idle
    private(set) var awaited: Wait?
    /// The number of the last request to the broker.
    private var lastRequest: UInt64 = 0

    private var builder = BatchBuilder()
    private var batches = Flight<Batch, Result<KeyOutcome, RequestError>>()
    /// The number of batches in flight that write.
    private var writes = 0
    private var blocker: Blocker?
    private var rest: Batch?
    private var publishes = Flight<PendingPublish, Result<Int, RequestError>>()
    private var bursts = PublishBursts()

    /// Long commands that have parts staged at a key partition.
    private var parts: [KeyTicket] = []
    /// The cost of the part in flight.
    private var partCost = 0

    /// True if the connection is queued on its shard, waiting for capacity for a batch.
    private var isQueuedForCapacity = false
    /// True if a command is held back, so that the connection does not read.
    private(set) var isHoldingBack = false
    /// True if that command needs everything before it to be answered, and not only more capacity.
    private var needsAllAnswers = false

    // MARK: State

    /// Nothing is in flight or waited for.
    var isIdle: Bool { stage == .idle }
    /// True if there is a batch that was not sent yet.
    var isGathering: Bool { !builder.isEmpty }
    var isPublishing: Bool { stage == .publishes }
    /// A command waits for a key.
    var isBlocked: Bool { stage == .blocked }
    /// The batch of the command that waits for a key.
    var blockedBatch: Batch? { isBlocked ? blocker?.batch : nil }
    /// The batch of the command that may block or has blocked.
    var blockingBatch: Batch? { blocker?.batch }
    /// The rest of a batch is still to be sent.
    var hasRest: Bool { stage == .cut }
    /// A command waits for the end of CLIENT PAUSE.
    var isSuspended: Bool { if case .pause = awaited { true } else { false } }
    /// The number of commands in the transaction whose replies an EXEC waits for.
    var transactionSize: Int? {
        if stage == .alone, case .transaction(let queue) = awaited { queue.count } else { nil }
    }
    /// The command that may block or has blocked.
    var ticket: KeyTicket? { blocker?.ticket }

    /// True if a reply will come in a bounded time. A command that waits for a key or for replicas may take forever.
    var owesReply: Bool {
        switch stage {
        case .idle, .blocked, .closed: false
        case .alone: if case .replicas(_, nil) = awaited { false } else { true }
        case .logged, .publishes, .read, .cut, .blocking: true
        }
    }

    // MARK: Admitting commands

    /// False if no command at all may follow what is in flight.
    var takesCommands: Bool { takesKeys || stage == .publishes }
    private var takesKeys: Bool { stage == .idle || stage == .logged }

    // When an `admit` method returns false, the command must be held back until `resume` returns true.

    /// Returns true if a command that must run alone can start. Send the current batch first.
    mutating func admitAlone() -> Bool {
        needsAllAnswers = !isIdle
        assert(needsAllAnswers || !isGathering, "the command would overtake a batch")
        return isIdle
    }

    /// Returns true if a command on keys may follow what is in flight.
    mutating func admitKeys() -> Bool {
        if !takesKeys { needsAllAnswers = true }
        return takesKeys
    }

    /// Returns true if another batch may begin, after an attempt to send the full one.
    mutating func admitBatch() -> Bool {
        needsAllAnswers = !takesKeys
        return takesKeys && !isGathering
    }

    /// Returns true if a publish may follow those in flight.
    ///
    /// - Parameter holdsMessages: the publisher is also a subscriber, whose messages are held back until all its
    ///   publishes are answered. Capping the run of publishes ensures that they are eventually released.
    mutating func admitPublish(holdsMessages: Bool, _ budget: FlightBudget) -> Bool {
        needsAllAnswers = holdsMessages && publishes.taken >= budget.publishes
        return !needsAllAnswers && publishes.count < budget.publishes && hasCapacity(for: publishes, budget)
    }

    /// Records that a command is held back. Returns true if the connection has to stop reading.
    mutating func holdBack() -> Bool {
        defer { isHoldingBack = true }
        return !isHoldingBack
    }

    /// Returns true if the command that is held back has to be offered again. If it waits for capacity, usage must drop
    /// to half of the limits, so that reading does not stop and resume with every answer.
    mutating func resume(_ budget: FlightBudget) -> Bool {
        guard isHoldingBack else { return false }
        let isDue =
            switch stage {
            case .idle: true
            case .logged: !needsAllAnswers && !isGathering
            case .publishes:
                !needsAllAnswers && publishes.count <= budget.publishes / 2 && hasCapacity(for: publishes, budget)
            default: false
            }
        if isDue { isHoldingBack = false }
        return isDue
    }

    /// A connection with nothing in flight may always continue. A batch of writes may still have to wait for capacity.
    @inline(__always)
    private func hasCapacity<Request, Answer>(for flight: Flight<Request, Answer>, _ budget: FlightBudget) -> Bool {
        let bound = isHoldingBack ? budget.connectionBytes / 2 : budget.connectionBytes
        return flight.isEmpty || flight.bytes < bound && !budget.isSpent
    }

    // MARK: Building a batch

    /// The key partition of the gathered batch and of those in flight.
    var partition: Int { builder.partition }
    /// True if a script in the current batch already carries the channel limits.
    var batchHasLimits: Bool { builder.hasLimits }

    /// Inlined, because the optimizer copies the whole pipeline for a call.
    @inline(__always)
    func isBatchFull(for command: ParsedCommand, _ budget: FlightBudget) -> Bool {
        builder.isFull(for: command.ranges, budget)
    }

    /// True if the gathered batch may be slow, and sending it early costs the pipeline no round trip.
    @inline(__always)
    func shouldEndBatch(_ budget: FlightBudget) -> Bool {
        builder.mayBeSlow && isGathering && (!builder.isReadOnly || writes > 0) && batches.count < budget.batches / 2
    }

    /// `capacity` is the expected size in bytes.
    @inline(__always)
    mutating func beginBatch(partition: Int, _ head: KeyBatch.Head, capacity: Int) {
        // Commands on two partitions only take effect in order if the first is answered before the second is sent.
        assert(isIdle || stage == .logged && partition == self.partition && head.ticket == 0, "the batch was admitted")
        builder.begin(partition: partition, head, capacity: capacity)
    }

    @inline(__always)
    mutating func gather(
        _ command: ParsedCommand,
        database: Int,
        writes: Bool,
        mayBeSlow: Bool = false,
        rules: EncodedArguments? = nil
    ) {
        builder.add(command, database: database, writes: writes, mayBeSlow: mayBeSlow, rules: rules)
    }

    /// Returns the batch for the key commands of the current EXEC. See `BatchBuilder.single`.
    mutating func transactionBatch(
        _ exec: CurrentCommand,
        partition: Int,
        _ head: KeyBatch.Head,
        writes: Bool,
        at now: Instant,
        _ write: (inout KeyBatchWriter) -> Void
    ) -> Batch {
        builder.single(exec.row, partition: partition, head, writes: writes, at: now, write)
    }

    // MARK: Sending a batch

    /// What to do with the gathered batch.
    enum Departure {
        /// Keep it. The next answer or the shard's queue triggers another attempt.
        case stay
        /// Keep it, and join the shard's queue for capacity.
        case queueForCapacity
        /// Call `launch` and send it. With `mayRunInline`, the shard may execute it directly instead.
        case send(Batch, mayRunInline: Bool)
    }

    @inline(__always)
    mutating func depart(_ budget: FlightBudget, at now: Instant) -> Departure {
        guard isGathering, stage != .cut, stage != .read, mayFollowBatchesInFlight(budget) else { return .stay }
        // Backpressure: if the shard's connections have too much in flight, the batch and all later input wait.
        // Otherwise the stream to the owner could fill up and refuse a command in the middle of a pipeline.
        guard batches.isEmpty && builder.isReadOnly || budget.allows(builder.cost) else {
            guard batches.isEmpty else { return .stay }
            stage = .logged
            defer { isQueuedForCapacity = true }
            return isQueuedForCapacity ? .stay : .queueForCapacity
        }
        let batch = builder.take(at: now)
        return .send(batch, mayRunInline: batches.isEmpty && batch.ticket == 0)
    }

    /// A read-only batch usually bypasses the log. It must then be alone in flight, because a later write could
    /// overtake it. After an unanswered write, it goes through the log so that it sees that write. If only logged reads
    /// are in flight, it waits for them. Otherwise a client that writes once and then only reads would keep using the
    /// log forever.
    private func mayFollowBatchesInFlight(_ budget: FlightBudget) -> Bool {
        if batches.isEmpty { return true }
        if builder.isReadOnly, writes == 0 { return false }
        return batches.count < budget.batches && hasCapacity(for: batches, budget)
    }

    /// Puts a batch in flight. Returns the number of its request, and whether it bypasses the log.
    mutating func launch(_ batch: Batch, _ budget: inout FlightBudget) -> (request: UInt64, bypassesLog: Bool) {
        assert(takesKeys, "the batch was admitted")
        let bypassesLog = batch.isReadOnly && batches.isEmpty
        let cost = batch.bytes.count + Batch.overhead
        lastRequest += 1
        batches.add(batch, number: lastRequest, bytes: cost)
        budget.spend(cost)
        if !batch.isReadOnly { writes += 1 }
        if batch.ticket == 0 {
            stage = bypassesLog ? .read : .logged
        } else {
            stage = .blocking
            blocker = Blocker(
                ticket: KeyTicket(number: batch.ticket, partition: batch.partition),
                batch: batch
            )
        }
        return (lastRequest, bypassesLog)
    }

    /// Keeps the commands of a batch that were not executed, because the replies before them were long. Returns false
    /// if later batches have overtaken them.
    mutating func keep(rest: Batch) -> Bool {
        guard takesKeys, batches.isEmpty else { return false }
        (self.rest, stage) = (rest, .cut)
        return true
    }

    /// Returns the commands to send again. Call `keepAlone` once they are launched.
    mutating func takeRest() -> Batch? {
        guard stage == .cut else { return nil }
        stage = .idle
        return rest.take()
    }

    /// Lets nothing follow the batch just launched, whose replies are likely to be long again.
    mutating func keepAlone() {
        assert(batches.count == 1 && blocker == nil, "the rest of a batch is alone in flight")
        stage = .read
    }

    /// Records that the batch just launched holds the key commands of this transaction.
    mutating func awaitTransaction(_ queue: TransactionQueue) {
        assert(batches.count == 1 && blocker == nil, "a transaction is alone in flight")
        stage = .alone
        awaited = .transaction(queue)
    }

    /// The number of bytes that the connection is waiting for in the shard's queue.
    var neededCapacity: Int {
        if case .capacity = awaited { return CommandPipeline.partBytes + Batch.overhead }
        return builder.cost
    }

    /// Called when the connection leaves the shard's queue for capacity.
    mutating func onCapacityAvailable() {
        isQueuedForCapacity = false
        if stage == .logged, batches.isEmpty { stage = .idle }
    }

    // MARK: Batch results

    /// What to do for the oldest batch in flight.
    enum BatchOutcome {
        /// Write its replies.
        case reply(Batch, [UInt8])
        /// Answer each of its commands with an error. Without a reason, the replies to reads were lost in a failover.
        case refuse(Batch, RequestError?)
        /// Continue the transaction with these replies to its key commands.
        case transaction(TransactionQueue, Batch, [UInt8])
        /// Write these replies. The command waits for a key, unless `takeServed` has its reply already.
        case block([UInt8])
        /// Close the connection, because a write's outcome is unknown. No reply is safer than a wrong one.
        case close
    }

    /// The query to key partitions that a command is waiting for.
    var query: KeyQuery? {
        guard stage == .alone else { return nil }
        return switch awaited {
        case .query(let query), .replicas(_, let query?): query
        default: nil
        }
    }

    /// Stores the answer to a batch. Returns false if there is no such batch in flight.
    mutating func answerBatch(_ request: UInt64, _ result: Result<KeyOutcome, RequestError>) -> Bool {
        batches.answer(request, result)
    }

    /// Removes the oldest batch in flight if it has been answered.
    @inline(__always)
    mutating func nextOutcome(_ budget: inout FlightBudget) -> BatchOutcome? {
        guard let (batch, result, cost) = batches.next() else { return nil }
        budget.refund(cost)
        if !batch.isReadOnly { writes -= 1 }
        switch result {
        case .success(.replied(let replies)):
            if stage == .alone, case .transaction(let queue) = awaited {
                land()
                return .transaction(queue, batch, replies)
            }
            land()
            return .reply(batch, replies)
        case .success(.waits(let replies)):
            assert(stage == .blocking, "only a batch with a ticket blocks")
            guard stage == .blocking else { return .close }
            stage = .blocked
            return .block(replies)
        case .success(.unknown):
            // Reads that went through the log because they followed a write have changed nothing, so they can be
            // refused.
            guard batch.isReadOnly, stage != .alone else { return .close }
            land()
            return .refuse(batch, nil)
        case .failure(let error):
            // A read that was not answered has changed nothing.
            guard error.isDefinite || batch.isReadOnly else { return .close }
            land()
            return .refuse(batch, error)
        }
    }

    /// Called when a batch has its outcome.
    private mutating func land() {
        guard batches.isEmpty else { return }
        if stage == .alone { awaited = nil }
        if stage == .blocking { blocker = nil }
        stage = .idle
    }

    /// What to do for a command that has waited for a key.
    enum Served: Equatable {
        case reply([UInt8], row: Int, ticket: UInt64)
        /// Close the connection, because the outcome is unknown.
        case close
    }

    /// Stores the reply to the command with this ticket. It is nil if the outcome is unknown.
    mutating func serve(ticket: UInt64, _ reply: [UInt8]?) {
        guard blocker?.ticket.number == ticket else { return }
        blocker?.isServed = true
        blocker?.reply = reply
    }

    /// Ends the wait for a key if the reply has arrived.
    mutating func takeServed() -> Served? {
        guard stage == .blocked, let blocker, blocker.isServed else { return nil }
        guard let reply = blocker.reply else { return .close }
        self.blocker = nil
        stage = .idle
        return .reply(reply, row: blocker.batch.rows[0], ticket: blocker.ticket.number)
    }

    // MARK: Batches and client-side caching

    /// The request number that the newest batch has or will get. Nil if all batches are answered.
    var newestBatch: UInt64? { isGathering ? lastRequest + 1 : batches.isEmpty ? nil : lastRequest }
    /// All batches up to this request are answered.
    var answeredBatches: UInt64 { newestBatch == nil ? .max : lastRequest - UInt64(batches.count) }

    func batch(inFlight request: UInt64) -> Batch? { batches.request(request) }

    // MARK: Publishes

    /// Added to the size of each payload, so that the number of small publishes is bounded as well.
    static let publishOverhead = 512

    /// The number that the next request gets.
    var nextRequest: UInt64 { lastRequest + 1 }

    /// Puts the publish with the request `nextRequest` in flight, because it or an earlier one has no answer yet.
    @inline(__always)
    mutating func launchPublish(
        _ publish: consuming PendingPublish,
        bytes: Int,
        answer: Result<Int, RequestError>?,
        inBurst: Bool = true,
        _ budget: inout FlightBudget
    ) {
        guard stage != .closed else { return }
        assert(isIdle || isPublishing, "the publish was admitted")
        let cost = bytes + CommandPipeline.publishOverhead
        lastRequest += 1
        // Several bursts fit into the window, so that a client that fills it keeps all stages busy.
        if case nil = answer, inBurst { bursts.add(lastRequest, longest: budget.publishes / 4, at: publish.started) }
        publishes.add(consume publish, number: lastRequest, bytes: cost, answer: answer)
        budget.spend(cost)
        stage = .publishes
    }

    /// Called at the end of an input, and at each tick for as long as it returns true. See `PublishBursts`.
    mutating func updateBursts(at now: Instant) -> Bool {
        bursts.close(at: now)
        bursts.expire(at: now)
        return !bursts.isEmpty
    }

    /// Stores the answer to a publish. Returns true if `nextPublish` now has one.
    @inline(__always)
    mutating func answerPublish(_ request: UInt64, _ result: Result<Int, RequestError>) -> Bool {
        let isFailure = if case .failure = result { true } else { false }
        bursts.noteAnswer(to: request, isFailure: isFailure)
        return publishes.answer(request, result) && !bursts.holds(publishes.first) && publishes.isFirstAnswered
    }

    /// Removes the oldest publish in flight if it has been answered, and does not wait for the rest of its burst.
    @inline(__always)
    mutating func nextPublish(_ budget: inout FlightBudget) -> (PendingPublish, Result<Int, RequestError>)? {
        guard !bursts.holds(publishes.first), let (publish, answer, cost) = publishes.next() else { return nil }
        budget.refund(cost)
        if publishes.isEmpty { stage = .idle }
        return (publish, answer)
    }

    // MARK: Commands that run alone

    /// Returns the first of `count` consecutive numbers for requests.
    mutating func reserveRequests(_ count: Int) -> UInt64 {
        defer { lastRequest += UInt64(count) }
        return lastRequest + 1
    }

    /// Sets or replaces what the current command waits for. A closed connection ignores it: nothing would end the wait,
    /// and its closure would keep the connection alive.
    mutating func wait(for wait: Wait) {
        guard stage != .closed else { return }
        assert((isIdle || stage == .alone) && batches.isEmpty && !isGathering, "the command runs alone")
        stage = .alone
        awaited = wait
    }

    mutating func endWait() {
        assert(isIdle || stage == .alone || stage == .closed, "the command runs alone")
        guard stage == .alone else { return }
        stage = .idle
        awaited = nil
    }

    // MARK: Parts of long commands

    /// Larger parts would delay other clients' commands.
    static let partBytes = 1 << 20

    /// Records that parts will be staged at a key partition under this ticket, until they run or are dropped.
    mutating func beginParts(_ ticket: KeyTicket) { parts.append(ticket) }

    /// Returns the tickets of all parts, and forgets them.
    mutating func takeParts() -> [KeyTicket] {
        defer { parts = [] }
        return parts
    }

    /// Puts a part in flight. Returns false if there is no capacity for it.
    mutating func launchPart(bytes: Int, _ budget: inout FlightBudget) -> Bool {
        assert(partCost == 0, "parts go one at a time")
        guard budget.allows(bytes + Batch.overhead) else { return false }
        partCost = bytes + Batch.overhead
        budget.spend(partCost)
        return true
    }

    mutating func landPart(_ budget: inout FlightBudget) {
        budget.refund(partCost)
        partCost = 0
    }

    // MARK: End

    /// Refunds the budget for everything in flight, and clears all state. Later answers are ignored.
    mutating func close(_ budget: inout FlightBudget) {
        budget.refund(batches.bytes + publishes.bytes + partCost)
        self = CommandPipeline()
        stage = .closed
    }
}
