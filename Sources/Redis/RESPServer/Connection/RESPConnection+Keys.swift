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
        let row = registry.rows[command.row]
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
        if command.input.count > RESPConnection.longCommand, isLong(command.ranges.reduce(0) { $0 + $1.count }) {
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
            let ticket = mayBlock ? shard.broker.nextTicket() : 0
            pipeline.beginBatch(
                partition: home,
                ticket: ticket,
                isRESP3: version >= 3,
                isResumable: !mayBlock && resumesBatches,
                capacity: command.input.count
            )
        }
        let writes = row.traits.contains(.logged) && !listenerRole.isReadOnly
        if row.traits.contains(.script) {
            let rules = scriptRules(needsLimits: !pipeline.batchHasLimits)
            pipeline.gather(command, database: client.database, writes: writes, rules: rules)
        } else {
            pipeline.gather(command, database: client.database, writes: writes)
        }
        if row.mayBeSlow { pipeline.noteMayBeSlow() }
        if tracking.isOn {
            rememberReads(command.row, command.arguments)
            forgetChoice(command.row)
        }
        noteTaken(command)
        if mayBlock || output.skipsReply { sendBatch() }
        return true
    }

    /// XREAD and XREADGROUP only block with the option BLOCK.
    private func asksToBlock(_ command: ParsedCommand) -> Bool {
        guard registry.rows[command.row].traits.contains(.stream) else { return true }
        for index in command.ranges.indices.dropFirst() {
            let word = [UInt8](command[index].prefix(8))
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
    private func runInline(_ batch: Batch) -> Bool {
        let outcome =
            if !batch.isReadOnly {
                shard.broker.write(keyPartition: batch.partition, batch: batch.bytes)
            } else if readsNearby {
                shard.broker.readNearby(keyPartition: batch.partition, batch: batch.bytes)
            } else {
                shard.broker.read(keyPartition: batch.partition, batch: batch.bytes)
            }
        guard case .replied(let replies)? = outcome else {
            if outcome == nil || batch.isReadOnly { return false }
            // The log has an entry that this version cannot apply.
            closeOnUnknownOutcome()
            return true
        }
        if shard.broker.hasWork { shard.noteBrokerCall() }
        shard.readClock()
        shard.metrics.batches += 1
        if batch.isReadOnly { shard.metrics.batchesReadOnly += 1 }
        shard.unread.memory.noteArrival(of: .replied(replies))
        answer(batch, with: replies)
        releaseInvalidations()
        return true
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
        let answered = account(batch, replies)
        if batch.ticket != 0 { shard.endTicket(batch.ticket) }
        answer(replies, commands: answered)
        if answered < batch.rows.count { return resume(batch, after: answered) }
        pipeline.recycle(batch)
    }

    /// Answers every command of a batch that was not executed with the same error.
    func refuse(_ batch: Batch, _ text: String) {
        if batch.ticket != 0 { shard.endTicket(batch.ticket) }
        var writer = RESPWriter(version: version)
        for row in batch.rows {
            writer.error(text)
            shard.metrics.commands[Int(row)].rejected += 1
            shard.metrics.countError(writer.bytes)
            noteFailure(of: Int(row), writer.bytes)
        }
        answer(writer.bytes, commands: batch.rows.count)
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
    private func account(_ batch: Batch, _ replies: [UInt8]) -> Int {
        let total = (shard.now - batch.started).nanoseconds / 1000
        let each = batch.rows.count == 1 ? total : total / UInt64(batch.rows.count)
        let shortest = shard.settings.bigKeys.shortest
        var large: [BigKeys.Reply] = []
        let answered = replies.withUnsafeBytes { raw in
            var start = 0
            for (index, row) in batch.rows.enumerated() {
                guard start < raw.count else { return index }
                let end = index == batch.rows.count - 1 ? raw.count : ReplyScanner.end(raw, from: start) ?? raw.count
                let reply = UnsafeRawBufferPointer(rebasing: raw[start..<end])
                countKeyCommand(Int(row), microseconds: each, reply: reply)
                if reply.count >= shortest {
                    let elements = ReplyScanner.elementCount(reply, at: 0)
                    if shard.settings.bigKeys.areReached(bytes: reply.count, elements: elements) {
                        large.append((index, reply.count, elements))
                    }
                }
                start = end
            }
            return batch.rows.count
        }
        if !large.isEmpty { shard.noteBigKeys(in: batch, large, database: client.database, microseconds: each) }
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
            shard.broker.execute(token, keyPartition: partition, batch: batch, isReadOnly: isReadOnly)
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
