import Hubs
import Keys
import Primitives

/// A command in progress, for the metrics and SLOWLOG.
struct CommandInHand {
    var row = 0
    var started = Instant.zero
    var arguments: [[UInt8]] = []
}

/// The commands of one connection between its input and their replies: what is gathered, what is in flight, and what
/// is waited for. It is told of commands and answers, and returns what the connection has to do.
///
/// Every command gets one reply, in order. Only one kind of work is in flight at a time. Units of writes to one key
/// partition may follow each other, and so may publishes, as long as there is room. Nothing may follow other work, such
/// as a read-only unit or a SUBSCRIBE that is not acknowledged yet. A command of another kind is held back until
/// everything before it is answered, and the input behind it waits too.
struct CommandPipeline {
    /// The kind of work in flight. It has no payloads, because every command looks at it several times.
    private enum Stage {
        case idle
        /// Units that go through the key partition's log, or one that waits for room. Others may follow them.
        case logged
        case publishes
        /// A read-only unit beside the log.
        case read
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
        let row: Int
        /// The reply may arrive before the news that the command has blocked.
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
    /// The number of units in flight that write.
    private var writes = 0
    private var blocker: Blocker?
    private var publishes = Flight<CommandInHand, Result<Int, RequestError>>()

    /// Long commands of which parts are at a key partition.
    private var parts: [KeyTicket] = []
    /// The cost of the part in flight.
    private var partCost = 0

    /// True if the connection is in its shard's queue for room because of a unit.
    private var isQueuedForRoom = false
    /// True if a command is held back, so that the connection does not read.
    private(set) var isHoldingBack = false
    /// True if that command needs everything before it to be answered, and not only more room.
    private var needsAllAnswers = false

    // MARK: What goes on

    /// Nothing is in flight or waited for.
    var isIdle: Bool { stage == .idle }
    /// True if there is a unit that was not sent yet.
    var isGathering: Bool { !builder.isEmpty }
    var isPublishing: Bool { stage == .publishes }
    /// A command waits for a key.
    var isBlocked: Bool { stage == .blocked }
    /// A command waits for the end of CLIENT PAUSE.
    var isSuspended: Bool { if case .pause = awaited { true } else { false } }
    /// The command that may block or has blocked.
    var ticket: KeyTicket? { blocker?.ticket }

    /// True if a reply will come in a bounded time. A command that waits for a key or for replicas may take for ever.
    var owesReply: Bool {
        switch stage {
        case .idle, .blocked, .closed: false
        case .alone: if case .replicas(_, nil) = awaited { false } else { true }
        case .logged, .publishes, .read, .blocking: true
        }
    }

    // MARK: Taking commands

    /// False if no command at all may follow what is in flight.
    var takesCommands: Bool { takesKeys || stage == .publishes }
    private var takesKeys: Bool { stage == .idle || stage == .logged }

    // If one of the following functions returns false, the command has to be held back. `resume` knows for how long.

    /// Returns true if a command may run that nothing may precede in flight. The gathered unit must be sent first.
    mutating func admitAlone() -> Bool {
        needsAllAnswers = !isIdle
        assert(needsAllAnswers || !isGathering, "the command would overtake a unit")
        return isIdle
    }

    /// Returns true if a command on keys may follow what is in flight.
    mutating func admitKeys() -> Bool {
        if !takesKeys { needsAllAnswers = true }
        return takesKeys
    }

    /// Returns true if another unit may begin, after an attempt to send the full one.
    mutating func admitBatch() -> Bool {
        needsAllAnswers = !takesKeys
        return takesKeys && !isGathering
    }

    /// Returns true if a publish may follow those in flight.
    ///
    /// - Parameter holdsMessages: the publisher is also a subscriber, whose messages are held back until all its
    ///   publishes are answered. The limit makes sure that this happens.
    mutating func admitPublish(holdsMessages: Bool, _ budget: FlightBudget) -> Bool {
        needsAllAnswers = holdsMessages && publishes.taken >= budget.publishes
        return !needsAllAnswers && publishes.count < budget.publishes && hasRoom(for: publishes, budget)
    }

    /// Notes that a command is held back. Returns true if the connection has to stop reading.
    mutating func holdBack() -> Bool {
        defer { isHoldingBack = true }
        return !isHoldingBack
    }

    /// Returns true if the command that is held back has to be offered again. If it waits for room, half of the limits
    /// must be free, so that reading does not stop and resume with every answer.
    mutating func resume(_ budget: FlightBudget) -> Bool {
        guard isHoldingBack else { return false }
        let isDue =
            switch stage {
            case .idle: true
            case .logged: !needsAllAnswers && !isGathering
            case .publishes:
                !needsAllAnswers && publishes.count <= budget.publishes / 2 && hasRoom(for: publishes, budget)
            default: false
            }
        if isDue { isHoldingBack = false }
        return isDue
    }

    /// A connection with nothing in flight may always continue. A unit of writes may still have to wait for room.
    @inline(__always)
    private func hasRoom<Request, Answer>(for flight: Flight<Request, Answer>, _ budget: FlightBudget) -> Bool {
        let bound = isHoldingBack ? budget.connectionBytes / 2 : budget.connectionBytes
        return flight.isEmpty || flight.bytes < bound && !budget.isSpent
    }

    // MARK: Gathering a unit

    /// The key partition of the gathered unit and of those in flight.
    var partition: Int { builder.partition }
    /// True if a script of the gathered unit has brought the limits of channels.
    var batchHasLimits: Bool { builder.hasLimits }

    /// Inlined, because the optimizer copies the whole pipeline for a call.
    @inline(__always)
    func isBatchFull(for command: ParsedCommand, _ budget: FlightBudget) -> Bool {
        builder.isFull(for: command.ranges, budget)
    }

    /// The work of the command that was just gathered can grow with the data.
    mutating func noteMayBeSlow() { builder.mayBeSlow = true }

    /// True if the gathered unit may be slow, and sending it early costs the pipeline no round trip.
    @inline(__always)
    func shouldEndBatch(_ budget: FlightBudget) -> Bool {
        builder.mayBeSlow && isGathering && (!builder.isReadOnly || writes > 0) && batches.count < budget.batches / 2
    }

    /// `ticket` is 0 unless the unit is for a command that may block. `room` is the expected size in bytes.
    mutating func beginBatch(partition: Int, ticket: UInt64, isRESP3: Bool, room: Int) {
        // Commands on two partitions only take effect in order if the first is answered before the second is sent.
        assert(isIdle || stage == .logged && partition == self.partition && ticket == 0, "the unit was admitted")
        builder.begin(partition: partition, ticket: ticket, isRESP3: isRESP3, room: room)
    }

    @inline(__always)
    mutating func gather(_ command: ParsedCommand, database: Int, writes: Bool, rules: ScriptRules? = nil) {
        builder.add(command, database: database, writes: writes, rules: rules)
    }

    /// Called with a unit that was answered.
    mutating func recycle(_ batch: Batch) { builder.recycle(batch) }

    // MARK: Sending a unit

    /// What to do with the gathered unit.
    enum Departure {
        /// It stays. An answer or the shard's queue leads here again.
        case stay
        /// It stays, and the connection has to join the shard's queue for room.
        case queueForRoom
        /// Call `launch` and send it. With `mayBeAnsweredAtOnce`, the shard may execute it itself instead.
        case send(Batch, mayBeAnsweredAtOnce: Bool)
    }

    @inline(__always)
    mutating func depart(_ budget: FlightBudget, at now: Instant) -> Departure {
        guard isGathering, mayFollowBatchesInFlight(budget) else { return .stay }
        // If all connections together have too much in flight, the unit waits, and with it everything behind it.
        // Otherwise the stream to the owner could be full, and refuse a command in the middle of a pipeline.
        guard batches.isEmpty && builder.isReadOnly || budget.allows(builder.cost) else {
            guard batches.isEmpty else { return .stay }
            stage = .logged
            defer { isQueuedForRoom = true }
            return isQueuedForRoom ? .stay : .queueForRoom
        }
        let batch = builder.take(at: now)
        return .send(batch, mayBeAnsweredAtOnce: batches.isEmpty && batch.ticket == 0)
    }

    /// A read-only unit usually bypasses the log. Then it must be alone in flight, because a later write could overtake
    /// it. Behind an unanswered write, it goes through the log, where it sees that write. Behind reads in the log, it
    /// waits until they are answered. Otherwise a client that writes once and then only reads would never leave the
    /// log.
    private func mayFollowBatchesInFlight(_ budget: FlightBudget) -> Bool {
        if batches.isEmpty { return true }
        if builder.isReadOnly, writes == 0 { return false }
        return batches.count < budget.batches && hasRoom(for: batches, budget)
    }

    /// Puts a unit in flight. Returns the number of its request, and whether it bypasses the log.
    mutating func launch(_ batch: Batch, _ budget: inout FlightBudget) -> (request: UInt64, bypassesLog: Bool) {
        assert(takesKeys, "the unit was admitted")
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
                row: Int(batch.rows[0])
            )
        }
        return (lastRequest, bypassesLog)
    }

    /// Notes that the unit which was just launched has the keys of a transaction with these commands.
    mutating func awaitTransaction(_ queue: [Transaction.Queued]) {
        assert(batches.count == 1 && blocker == nil, "a transaction is alone in flight")
        stage = .alone
        awaited = .transaction(queue)
    }

    /// What the connection needs of the budget while it is in the shard's queue for room.
    var neededRoom: Int {
        if case .room = awaited { return CommandPipeline.partBytes + Batch.overhead }
        return builder.cost
    }

    /// Called when the connection leaves the shard's queue for room.
    mutating func roomCame() {
        isQueuedForRoom = false
        if stage == .logged, batches.isEmpty { stage = .idle }
    }

    // MARK: Answers to units

    /// What to do for the oldest unit in flight.
    enum BatchOutcome {
        /// Write its replies.
        case reply(Batch, [UInt8])
        /// Answer each of its commands with an error. Without a reason, the replies to reads were lost in a failover.
        case refuse(Batch, RequestError?)
        /// Go on with the transaction whose keys these replies are for.
        case transaction([Transaction.Queued], Batch, [UInt8])
        /// Write these replies. The command waits for a key, unless `takeServed` has its reply already.
        case block([UInt8])
        /// Close the connection, because a write may or may not have been made. No answer is better than a wrong one.
        case close
    }

    /// The question to key partitions that a command waits for.
    var query: KeyQuery? {
        guard stage == .alone else { return nil }
        return switch awaited {
        case .query(let query), .replicas(_, let query?): query
        default: nil
        }
    }

    /// Stores the answer to a unit. Returns false if there is no such unit in flight.
    mutating func answerBatch(_ request: UInt64, _ result: Result<KeyOutcome, RequestError>) -> Bool {
        batches.answer(request, result)
    }

    /// Takes the oldest unit out of flight if it has been answered.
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
            assert(stage == .blocking, "only a unit with a ticket blocks")
            guard stage == .blocking else { return .close }
            stage = .blocked
            return .block(replies)
        case .success(.unknown):
            // These are reads that went through the log because they were behind a write.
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

    /// Called when a unit has its outcome.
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

    /// Ends the wait for a key if the reply is there.
    mutating func takeServed() -> Served? {
        guard stage == .blocked, let blocker, blocker.isServed else { return nil }
        guard let reply = blocker.reply else { return .close }
        self.blocker = nil
        stage = .idle
        return .reply(reply, row: blocker.row, ticket: blocker.ticket.number)
    }

    // MARK: Units and client-side caching

    /// The request that the newest unit has or will have. Nil if all units are answered.
    var newestBatch: UInt64? { isGathering ? lastRequest + 1 : batches.isEmpty ? nil : lastRequest }
    /// All units up to this request are answered.
    var answeredBatches: UInt64 { newestBatch == nil ? .max : lastRequest - UInt64(batches.count) }

    func batch(inFlight request: UInt64) -> Batch? { batches.request(request) }

    // MARK: Publishes

    /// Added to the size of each payload, so that the number of small publishes is bounded as well.
    static let publishOverhead = 512

    /// The number that the next request gets.
    var nextRequest: UInt64 { lastRequest + 1 }

    /// Puts the publish with the request `nextRequest` in flight, because it or an earlier one has no answer yet.
    mutating func launchPublish(
        _ command: CommandInHand,
        bytes: Int,
        answer: Result<Int, RequestError>?,
        _ budget: inout FlightBudget
    ) {
        guard stage != .closed else { return }
        assert(isIdle || isPublishing, "the publish was admitted")
        let cost = bytes + CommandPipeline.publishOverhead
        lastRequest += 1
        publishes.add(command, number: lastRequest, bytes: cost, answer: answer)
        budget.spend(cost)
        stage = .publishes
    }

    /// Stores the answer to a publish. Returns false if there is no such publish in flight.
    mutating func answerPublish(_ request: UInt64, _ result: Result<Int, RequestError>) -> Bool {
        publishes.answer(request, result)
    }

    /// Takes the oldest publish out of flight if it has been answered.
    mutating func nextPublish(_ budget: inout FlightBudget) -> (CommandInHand, Result<Int, RequestError>)? {
        guard let (command, answer, cost) = publishes.next() else { return nil }
        budget.refund(cost)
        if publishes.isEmpty { stage = .idle }
        return (command, answer)
    }

    // MARK: Commands that run alone

    /// Returns the first of `count` consecutive numbers for requests.
    mutating func reserveRequests(_ count: Int) -> UInt64 {
        defer { lastRequest += UInt64(count) }
        return lastRequest + 1
    }

    /// The current command waits, or waits for something else. A closed connection keeps no wait: nothing would end it,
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

    /// Larger parts would hold up the commands of others.
    static let partBytes = 1 << 20

    /// Notes that parts will lie at a key partition under this ticket, until they run or are dropped.
    mutating func beginParts(_ ticket: KeyTicket) { parts.append(ticket) }

    /// Returns the tickets of all parts, and forgets them.
    mutating func takeParts() -> [KeyTicket] {
        defer { parts = [] }
        return parts
    }

    /// Puts a part in flight. Returns false if there is no room for it.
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

    /// Gives back what is in flight, and forgets everything. Later answers are ignored.
    mutating func close(_ budget: inout FlightBudget) {
        budget.refund(batches.bytes + publishes.bytes + partCost)
        self = CommandPipeline()
        stage = .closed
    }
}
