import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// Commands on keys, from the input to their key partition and back.
extension RESPConnection {
    // MARK: Sending

    /// Adds a command to the current batch. Returns false if the command must wait for earlier ones.
    func addToBatch(_ command: ParsedCommand) -> Bool {
        guard pipeline.admitKeys() else { return false }
        let row = rows[command.row]
        var home = 0
        if listenerRole.routesByKey {
            switch listenerRole.route(of: command, readsReplicas: client.has(.readsReplicas)) {
            case .partition(let partition, _): home = partition
            case .everywhere:
                guard settle() else { return false }
                let arguments = command.arguments
                begin(command.row, arguments)
                context.runEverywhere(command.row, arguments)
                return true
            case .refused(let text): return refuse(command.row, text)
            }
        }
        // Commands that may block are never this long.
        if command.input.count > RESPConnection.longCommand, isLong(command.byteCount) {
            guard settle() else { return false }
            runLong(command.row, command.arguments, home)
            return true
        }
        let mayBlock = row.isBlocking && asksToBlock(command)
        if mayBlock || home != pipeline.partition, !settle() { return false }
        if mayBlock, leavesBeforeBlocking() { return false }
        if pipeline.isGathering, output.skipsReply || pipeline.isBatchFull(for: command, shard.budget) {
            sendBatch()
            guard pipeline.admitBatch() else { return false }
        }
        // All commands in a batch share one timestamp, so a TTL could run out while an earlier slow command is still
        // running.
        if pipeline.shouldEndBatch(shard.budget), row.setsDeadline(argumentCount: command.ranges.count) {
            sendBatch()
            guard pipeline.admitBatch() else { return false }
        }
        if !pipeline.isGathering {
            // Reserves memory for all of the remaining input, because most of it goes into this batch.
            let head = batchHead(ticket: mayBlock ? shard.broker.nextTicket() : 0)
            pipeline.beginBatch(partition: home, head, capacity: command.input.count)
        }
        pipeline.gather(
            command,
            database: client.database,
            writes: row.traits.contains(.logged) && !listenerRole.isReadOnly,
            mayBeSlow: row.mayBeSlow,
            rules: row.traits.contains(.script) ? scriptRules(needsLimits: !pipeline.batchHasLimits) : nil
        )
        if tracking.isOn {
            rememberReads(command.row, command.arguments)
            forgetChoice(command.row)
        }
        noteTaken(command)
        if mayBlock || output.skipsReply { sendBatch() }
        return true
    }

    /// A client that caches keys registers its reads before they are sent. An invalidation could use up a registration
    /// while its read waits to be sent again, so its batches are not resumable.
    @inline(__always)
    func batchHead(ticket: UInt64) -> KeyBatch.Head {
        let level = shard.broker.featureLevel
        return KeyBatch.Head(
            isRESP3: version >= 3,
            isResumable: ticket == 0 && !tracking.isOn && level >= FeatureLevel.boundedReplies,
            isBrief: level >= FeatureLevel.keyShortcuts,
            ticket: ticket
        )
    }

    /// XREAD and XREADGROUP only block with the option BLOCK.
    private func asksToBlock(_ command: ParsedCommand) -> Bool {
        guard rows[command.row].traits.contains(.stream) else { return true }
        for index in command.ranges.indices.dropFirst() {
            let word = command[index].assumingMemoryBound(to: UInt8.self)
            if Call.equals(word, "block") { return true }
            if Call.equals(word, "streams") { return false }
        }
        return false
    }

    /// Sends the current batch to its key partition, unless it must wait.
    func sendBatch() {
        guard pipeline.isGathering else { return }
        switch pipeline.depart(shard.budget, at: shard.now) {
        case .stay: break
        case .queueForCapacity: shard.awaitCapacity(self)
        case .send(let batch, let mayRunInline):
            if mayRunInline, runInline(batch) { return }
            send(batch, mayUseReplica: readsNearby)
        }
    }

    func onCapacityAvailable() {
        pipeline.onCapacityAvailable()
        if case .capacity(let sendPart) = pipeline.awaited { return sendPart() }
        sendBatch()
        // The user may have changed while the batch waited.
        endDeniedWait()
        proceed()
    }

    /// A cached read must not be older than the invalidations that were sent before it, and a watched one not older
    /// than its version. Clients of the replica port are promised current data.
    var readsNearby: Bool {
        shard.settings.readsNearby && !tracking.isOn && transaction.watches.isEmpty && !listenerRole.isReadOnly
    }

    /// Executes a batch synchronously if this shard owns the keys and no other node is involved.
    @inline(__always)
    private func runInline(_ batch: Batch) -> Bool {
        guard batch.isReadOnly ? readInline(batch) : writeInline(batch) else { return false }
        releaseInvalidations()
        return true
    }

    @inline(__always)
    private func readInline(_ batch: Batch) -> Bool {
        let (shard, isNearby) = (shard, readsNearby)
        var replies = exchange(&shard.replies, with: OutputBuffer())
        defer {
            replies.removeAll(keepingUpTo: ClientOutput.sharedMax)
            if replies.capacity > shard.replies.capacity { swap(&replies, &shard.replies) }
        }
        let isAnswered = batch.bytes.withUnsafeBytes {
            shard.broker.read(keyPartition: batch.partition, batch: $0, isNearby: isNearby, into: &replies)
        }
        guard isAnswered else { return false }
        noteInline(batch)
        guard replies.count <= ClientOutput.sharedMax, replies.withUnsafeBytes({ $0.last == UInt8(ascii: "\n") }) else {
            answerInline(batch, with: replies.take())
            return true
        }
        let answered = replies.withUnsafeBytes { account(batch, $0) }
        answer(taking: &replies, commands: answered)
        if answered < batch.rows.count { resume(batch, after: answered) }
        return true
    }

    private func writeInline(_ batch: Batch) -> Bool {
        guard let outcome = shard.broker.write(keyPartition: batch.partition, batch: batch.bytes) else { return false }
        guard case .replied(let replies) = outcome else {
            // The log has an entry that this version cannot apply.
            closeOnUnknownOutcome()
            return true
        }
        noteInline(batch)
        answerInline(batch, with: replies)
        return true
    }

    @inline(__always)
    private func noteInline(_ batch: Batch) {
        if shard.broker.hasWork { shard.noteBrokerCall() }
        shard.readClock()
        shard.metrics.batches += 1
        if batch.isReadOnly { shard.metrics.batchesReadOnly += 1 }
    }

    private func answerInline(_ batch: Batch, with replies: [UInt8]) {
        shard.unread.memory.noteArrival(of: .replied(replies))
        answer(batch, with: replies)
    }

    func send(_ batch: Batch, mayUseReplica: Bool = false) {
        let (request, bypassesLog) = pipeline.launch(batch, &shard.budget)
        if batch.ticket != 0 { shard.beginTicket(batch.ticket, of: self) }
        shard.metrics.batches += 1
        if bypassesLog { shard.metrics.batchesReadOnly += 1 }
        if bypassesLog, mayUseReplica {
            shard.broker.readNearby(token(request), keyPartition: batch.partition, batch: batch.bytes)
        } else {
            shard.broker.execute(
                token(request),
                keyPartition: batch.partition,
                batch: batch.bytes,
                isReadOnly: bypassesLog
            )
        }
        shard.noteBrokerCall()
    }

    // MARK: Answers

    func keysAnswered(_ request: UInt64, _ result: Result<KeyOutcome, RequestError>) {
        if let query = pipeline.query { return queryAnswered(query, request, result) }
        guard pipeline.answerBatch(request, result) else { return }
        while let outcome = pipeline.nextOutcome(&shard.budget) {
            let isAnswered = handle(outcome)
            releaseInvalidations()
            guard isAnswered else { return }
        }
        sendBatch()
        proceed()
    }

    /// Returns false if the connection is closed or waits for a key, or if a transaction's next step has taken over.
    @inline(__always)
    private func handle(_ outcome: CommandPipeline.BatchOutcome) -> Bool {
        switch outcome {
        case .reply(let batch, let replies):
            answer(batch, with: replies)
            return true
        case .refuse(let batch, let error):
            let lost = "TRYAGAIN the replies were too large to survive a failover, nothing was changed"
            refuse(batch, error.map { keyErrorText(of: $0) } ?? lost)
            return true
        case .transaction(let queue, let batch, let replies) where replies.isEmpty:
            // There was no room for its reply, so it was not executed.
            send(batch)
            pipeline.awaitTransaction(queue)
        case .transaction(let queue, let batch, let replies):
            transactionAnswered(queue, withoutNotes(replies), since: batch.started)
        case .block(let replies):
            emit(replies)
            if let served = pipeline.takeServed() { handle(served) } else { finishIfEnded() }
        case .close: closeOnUnknownOutcome()
        }
        return false
    }

    private func answer(_ batch: Batch, with annotated: [UInt8]) {
        let replies = withoutNotes(annotated)
        let answered = replies.withUnsafeBytes { account(batch, $0) }
        if batch.ticket != 0 { shard.endTicket(batch.ticket) }
        answer(replies, commands: answered)
        if answered < batch.rows.count { resume(batch, after: answered) }
    }

    /// Answers every command of a batch that was not executed with the same error.
    func refuse(_ batch: Batch, _ text: String) {
        if batch.ticket != 0 { shard.endTicket(batch.ticket) }
        var writer = RESPWriter(version: version)
        writer.error(text)
        let error = writer.bytes
        for row in batch.rows {
            shard.metrics.commands[row].rejected += 1
            shard.metrics.countError(error)
            noteFailure(of: row, error)
        }
        answer(Array(repeatElement(error, count: batch.rows.count).joined()), commands: batch.rows.count)
        // A transaction that publishes holds back its client's messages.
        releaseMessages()
    }

    /// Redis's error code for a disk that accepts no more data.
    static let diskFull = "MISCONF the disks of all replicas are full, nothing was done"

    static func noMemory(for growth: Growth) -> String { "OOM command not allowed: " + growth.refusalText }

    /// Returns the error for a command that was certainly not executed.
    private func keyErrorText(of error: RequestError) -> String {
        if error == .tooLong {
            return "ERR too long: a command or transaction is limited to \(KeyBatch.byteLimit) bytes; nothing was done"
        }
        if error == .diskFull { return RESPConnection.diskFull }
        if case .standby(let primary) = error { return "READONLY " + RequestError.standbyText(primary: primary) }
        if case .noMemory(let growth) = error { return RESPConnection.noMemory(for: growth) }
        // Clients retry after these errors.
        let why =
            switch error {
            case .busy: "too much is in flight"
            case .timeout:
                "timeout: the owner of these keys is held up, probably by slow commands (see SLOWLOG) or long replies"
            default: "no quorum for these keys"
            }
        return listenerRole.kind == .cluster
            ? "CLUSTERDOWN The cluster is down: \(why), nothing was done" : "LOADING \(why), nothing was done"
    }

    /// Counts a batch's commands, and notes big keys and slow commands. Returns how many of them have replies.
    private func account(_ batch: Batch, _ replies: UnsafeRawBufferPointer) -> Int {
        let (shard, count) = (shard, batch.rows.count)
        let total = (shard.now - batch.started).nanoseconds / 1000
        let each = count == 1 ? total : total / UInt64(count)
        var large: [BigKeys.Reply]?
        var (answered, start) = (0, 0)
        while answered < count, start < replies.count {
            let end = answered == count - 1 ? replies.count : ReplyScanner.end(replies, from: start) ?? replies.count
            let reply = UnsafeRawBufferPointer(rebasing: replies[start..<end])
            countKeyCommand(batch.rows[answered], microseconds: each, reply: reply)
            if reply.count >= shard.settings.bigKeys.shortest {
                let elements = ReplyScanner.elementCount(reply, at: 0)
                if shard.settings.bigKeys.areReached(bytes: reply.count, elements: elements) {
                    large = (large.take() ?? []) + [(answered, reply.count, elements)]
                }
            }
            (answered, start) = (answered + 1, end)
        }
        if let large { shard.noteBigKeys(in: batch, large, database: client.database, microseconds: each) }
        let threshold = shard.settings.slowerThan
        guard threshold >= 0, each >= UInt64(threshold), batch.ticket == 0 else { return answered }
        for call in batch.calls.prefix(answered) { noteSlow(each, RESPConnection.shortened(call)) }
        return answered
    }

    // MARK: Waiting for a key

    func served(_ ticket: UInt64, _ reply: [UInt8]?) {
        pipeline.serve(ticket: ticket, reply)
        if let served = pipeline.takeServed() { handle(served) }
    }

    private func handle(_ served: CommandPipeline.Served) {
        guard case .reply(let reply, let row, let ticket) = served else { return closeOnUnknownOutcome() }
        shard.endTicket(ticket)
        if leaves(insteadOf: reply) { return }
        shard.metrics.count(row, microseconds: 0, reply: reply)
        answer(reply, commands: 1)
        forgetAwaitedReads()
        proceed()
    }

    // MARK: Queries

    /// Queries key partitions and passes their replies to `done`, suspending the current command until then. An error
    /// fails the command. With `isLenient`, a failed partition yields an empty reply instead.
    func ask(
        _ partitions: [Int],
        _ batch: [UInt8],
        isReadOnly: Bool,
        isLenient: Bool = false,
        _ done: @escaping ([[UInt8]]) -> Void
    ) {
        let query = makeQuery(partitions.count, isLenient: isLenient, done)
        pipeline.wait(for: .query(query))
        send(query, to: partitions, batch, isReadOnly: isReadOnly)
    }

    /// Makes a query about `count` key partitions. The pipeline must wait for it before it is sent.
    func makeQuery(_ count: Int, isLenient: Bool, _ done: @escaping ([[UInt8]]) -> Void) -> KeyQuery {
        KeyQuery(first: pipeline.reserveRequests(count), count: count, isLenient: isLenient, done)
    }

    func send(_ query: KeyQuery, to partitions: [Int], _ batch: [UInt8], isReadOnly: Bool) {
        for (index, partition) in partitions.enumerated() {
            let token = token(query.first + UInt64(index))
            shard.broker.execute(token, keyPartition: partition, batch: batch[...], isReadOnly: isReadOnly)
        }
        shard.noteBrokerCall()
        if partitions.isEmpty { query.finish() }
    }

    private func queryAnswered(_ query: KeyQuery, _ request: UInt64, _ result: Result<KeyOutcome, RequestError>) {
        switch query.answer(request, result) {
        case .incomplete: break
        case .complete:
            pipeline.endWait()
            query.finish()
        case .refused(let error):
            fail(keyErrorText(of: error))
            completeCommand()
        case .unknown: closeOnUnknownOutcome()
        }
    }

    /// Runs `query` on every shard of the node, and passes the answers to `done`. The current command waits until then.
    func askShards<Answer: Sendable>(
        _ query: @escaping @Sendable (RESPEdge) -> Answer,
        then done: @escaping ([Answer]) -> Void
    ) {
        pipeline.wait(for: .shards)
        shard.node.gather(from: shard, query, done)
    }

    /// Answers the current command with OK when its change has reached all shards of the node.
    func acknowledgeOncePropagated(then finish: @escaping () -> Void = {}) {
        pipeline.wait(for: .shards)
        shard.node.gatherAfterChanges(from: shard, { _ in }) { _ in
            finish()
            self.reply.ok()
            self.completeCommand()
        }
    }

    /// Ends this connection's own wait with an error, unless the owner has served it already.
    func unblock(_ ticket: KeyTicket, error: String) {
        // Request 0 does not exist, so the answer is ignored.
        shard.broker.unblock(token(0), ticket: ticket.number, keyPartition: ticket.partition, error: Array(error.utf8))
        shard.noteBrokerCall()
    }

    /// Waits until the key partitions have cancelled the waits of blocked clients that the current command has
    /// disconnected. Otherwise an element pushed afterwards, on any node, could be popped for one of them and be lost.
    ///
    /// - Parameter error: the clients are still connected, and get this reply unless their waits have ended already.
    func awaitEnd(of tickets: [KeyTicket], error: String? = nil, then done: @escaping () -> Void) {
        guard !tickets.isEmpty, isOpen else { return done() }
        let numbers: [UInt64] = tickets.prefix(KeyBatch.itemsMax).map(\.number)
        var batch = KeyBatch(kind: error == nil ? .cancel : .unblock, tickets: numbers)
        if let error { batch.error = Array(error.utf8) }
        ask(Set(tickets.map(\.partition)).sorted(), batch.encoded(), isReadOnly: false, isLenient: true) { _ in done() }
    }

    /// Encodes a batch of one command.
    func batch(_ arguments: [[UInt8]]) -> [UInt8] {
        var batch = KeyBatch(kind: .commands)
        batch.isRESP3 = version >= 3
        batch.items = [.command(database: client.database, arguments: arguments)]
        return batch.encoded()
    }
}
