import FanOut
import Hubs
import Keys
import Primitives
import RESP

/// One Redis client, from accept to close. Confined to its shard's loop.
///
/// Its parts keep the state and make the decisions, and know neither each other nor the broker. The connection parses
/// commands, feeds them to its parts, and carries out what they return.
final class RESPConnection: ByteStreamHandler {
    private enum Phase {
        case open
        /// The last reply was written, and the peer gets time to read it.
        case finishing
        case closed
    }

    let shard: RESPEdge
    let stream: any ByteStreamOutput
    let session: SessionID
    let listenerRole: ListenerRole
    /// Those of the `CommandRegistry`.
    let rows: UnsafeBufferPointer<CommandRegistry.Row>

    var client: RESPClientState
    var pipeline = CommandPipeline()
    var transaction = Transaction()
    /// Set while the shard runs the commands of an EXEC.
    var mixedTransaction: MixedTransaction?
    var subscriptions = Subscriptions()
    var tracking = Tracking()
    var output = ClientOutput()

    /// The current command, if the shard itself answers it.
    var currentCommand = CurrentCommand()
    /// The reply to the current command, in the client's version of the protocol. It moves to `output` when it is
    /// complete.
    var reply = RESPWriter()

    private var phase = Phase.open
    private var parser = RESPRequestParser()
    private var isTakingInput = false
    /// The number of command handlers on the stack. If a handler gets its answer while it runs, `run` finishes the
    /// command.
    private var handlersRunning = 0
    /// Nil unless this client is to leave.
    private var departure: Departure?
    /// True once it has had its time for that. No more commands are accepted, except those of an open transaction.
    private var isOverdue = false

    init(
        shard: RESPEdge,
        stream: any ByteStreamOutput,
        session: SessionID,
        listenerRole: ListenerRole,
        client: RESPClientState
    ) {
        self.shard = shard
        self.stream = stream
        self.session = session
        self.listenerRole = listenerRole
        rows = shard.registry.rows
        self.client = client
    }

    var isOpen: Bool { phase == .open }
    var isLeaving: Bool { departure != nil }
    var id: UInt64 { client.id }
    var settings: RESPSettings { shard.settings }
    var registry: CommandRegistry { shard.registry }
    var version: UInt8 { reply.version }
    var isSubscriber: Bool { !subscriptions.isEmpty }
    var context: CommandContext { CommandContext(self) }

    func token(_ request: UInt64) -> RequestToken { RequestToken(session: session, command: request) }

    // MARK: Input

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        shard.readClock()
        guard isOpen else { return bytes.count }
        client.recordActivity(at: shard.now)
        shard.metrics.largestInput = max(shard.metrics.largestInput, bytes.count)
        var consumed = 0
        var isHeldBack = shard.defersInput()
        isTakingInput = true
        taking: while !isHeldBack, isOpen, consumed < bytes.count {
            switch takeCommand(UnsafeRawBufferPointer(rebasing: bytes[consumed...])) {
            case .taken(let used): consumed += used
            case .incomplete: break taking
            case .heldBack: isHeldBack = true
            }
        }
        sendBatch()
        if pipeline.isPublishing, pipeline.updateBursts(at: shard.now) { shard.watchBursts(of: self) }
        isTakingInput = false
        if !isOpen { consumed = bytes.count }
        shard.metrics.bytesIn &+= UInt64(consumed)
        // The rest of an incomplete command is read, whatever is in flight.
        if isOpen, isHeldBack, pipeline.holdBack() { stream.pauseReading() }
        if pipeline.hasRest { sendRestSoon() } else if output.isLong, !pipeline.isHoldingBack { flush() }
        shard.finishInput()
        return consumed
    }

    /// What happened to the next command in the input.
    private enum Offer {
        /// The command was taken. It had this many bytes.
        case taken(Int)
        case incomplete
        /// The command is offered again when earlier ones are answered, or when there is capacity for it.
        case heldBack
    }

    private var mayTakeCommand: Bool {
        pipeline.takesCommands && mixedTransaction == nil && (!isOverdue || transaction.isOpen) && !isBackedUp
    }

    /// Parses one command and runs, queues or sends it.
    private func takeCommand(_ bytes: UnsafeRawBufferPointer) -> Offer {
        guard mayTakeCommand else { return .heldBack }
        do throws(RESPProtocolError) {
            let isAuthenticated = client.isAuthenticated
            let limits = isAuthenticated ? shard.settings.request : RESPLimits.unauthenticated
            guard
                case .command(let consumed) = try parser.parse(bytes, limits: limits, isAuthenticated: isAuthenticated)
            else { return .incomplete }
            if parser.arguments.isEmpty { return .taken(consumed) }
            let isTaken = parser.arguments.withUnsafeBufferPointer { ranges in
                parser.isInline ? parser.inline.withUnsafeBytes { dispatch($0, ranges) } : dispatch(bytes, ranges)
            }
            return isTaken ? .taken(consumed) : .heldBack
        } catch {
            // Earlier commands are answered first.
            guard settle() else { return .heldBack }
            protocolFailed(error)
            return .taken(bytes.count)
        }
    }

    /// Returns true if everything before the command in the parser is answered. The current batch is sent first, and
    /// may be answered immediately.
    func settle() -> Bool {
        sendBatch()
        return pipeline.admitAlone()
    }

    /// Called after an answer. Offers the rest of the input again if it was held back for that answer.
    func proceed() {
        if pipeline.hasRest { return sendRestSoon() }
        guard !isTakingInput, mayTakeCommand else { return }
        if pipeline.isHoldingBack {
            if pipeline.resume(shard.budget) { stream.resumeReading() }
        } else if pipeline.isIdle {
            finishIfEnded()
        }
    }

    private func protocolFailed(_ error: RESPProtocolError) {
        noteProtocolError(error.text)
        if let text = error.text {
            var writer = RESPWriter()
            writer.error(text)
            emit(writer.bytes)
        }
        finish()
    }

    // MARK: Dispatch

    private typealias Ranges = UnsafeBufferPointer<Range<Int>>

    /// Returns false if the command with these arguments was not taken. It is then offered again.
    private func dispatch(_ input: UnsafeRawBufferPointer, _ ranges: Ranges) -> Bool {
        guard let called = registry.find(UnsafeRawBufferPointer(rebasing: input[ranges[0]])),
            listenerRole.shows(rows[called].traits)
        else {
            return refuse(nil, unknownCommand(input, ranges))
        }
        guard rows[called].accepts(argumentCount: ranges.count) else {
            return refuse(called, "ERR wrong number of arguments for '\(registry.commands[called].name)' command")
        }
        var row = called
        if rows[called].traits.contains(.container) {
            if let error = subcommandError(called, input, ranges) { return refuse(called, error) }
            row = registry.effective(called, ranges.count > 1 ? [UInt8](input[ranges[1]].prefix(64)) : nil)
        }
        let command = ParsedCommand(row: row, input: input, ranges: ranges)
        let traits = rows[row].traits
        if traits.contains(.leveled) || listenerRole.isReadOnly, let error = listenerRole.refusal(of: command) {
            return refuse(called, error)
        }
        if !client.isAuthenticated, !rows[called].flags.contains(.noAuth) {
            guard settle() else { return false }
            note(.credentials, "sent \(registry.commands[called].name.uppercased()) before AUTH")
            return refuse(called, "NOAUTH Authentication required.")
        }
        if !client.user.allowsEverything, !mayCall(called, command.arguments) {
            // Earlier commands get their replies first. The command may be offered repeatedly until then, so the
            // refusal is only recorded afterwards.
            guard settle() else { return false }
            if let error = permissionError(called, command.arguments) { return refuse(called, error) }
        }
        if isSubscriber, version < 3, !traits.contains(.subscriber) {
            // A RESP2 client could not tell a reply from a message.
            let shown = registry.commands[called].name
            return refuse(
                called,
                "ERR Can't execute '\(shown)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "
                    + "are allowed in this context"
            )
        }
        if transaction.isOpen, !traits.contains(.immediate) {
            guard settle() else { return false }
            enqueue(command)
            return true
        }
        if shard.pause != nil, isPaused(row) { return waitForPause() }
        if traits.contains(.keys) { return addToBatch(command) }
        if traits.contains(.publish) { return takePublish(command) }
        guard settle() else { return false }
        run(row, ranges.count == 1 ? shard.bareArguments(of: command) : command.arguments)
        return true
    }

    /// For a Redis command that is deliberately unsupported, the error gives the reason.
    private func unknownCommand(_ input: UnsafeRawBufferPointer, _ ranges: Ranges) -> String {
        let name = String(decoding: input[ranges[0]].prefix(128), as: UTF8.self)
        if let refusal = ServerCommands.refused[name.lowercased()] {
            if transaction.isOpen, !refusal.mayQueue {
                return RESPConnection.notInTransaction(name.lowercased())
            }
            return "ERR unknown command '\(name)': not supported by Vencejo: \(refusal.reason)"
        }
        var shown = ""
        for range in ranges.dropFirst() where shown.utf8.count < 128 {
            shown += "'\(String(decoding: input[range].prefix(128 - shown.utf8.count), as: UTF8.self))' "
        }
        return "ERR unknown command '\(name)', with args beginning with: \(shown)"
    }

    private func subcommandError(_ row: Int, _ input: UnsafeRawBufferPointer, _ ranges: Ranges) -> String? {
        guard ranges.count > 1 else { return nil }
        let container = registry.commands[row].name
        let name = [UInt8](input[ranges[1]].prefix(128))
        guard let found = registry.commands[row].subcommand(name) else {
            let word = String(decoding: name, as: UTF8.self)
            return "ERR unknown subcommand '\(word)'. Try \(container.uppercased()) HELP."
        }
        guard found.accepts(argumentCount: ranges.count) else {
            return "ERR wrong number of arguments for '\(found.name)' command"
        }
        return nil
    }

    private func isPaused(_ row: Int) -> Bool {
        if transaction.isOpen, registry.commands[row].name == "exec" {
            return transaction.queue.commands.contains { shard.isPaused(rows[$0.row].traits) }
        }
        return shard.isPaused(rows[row].traits)
    }

    private func waitForPause() -> Bool {
        guard settle() else { return false }
        pipeline.wait(for: .pause)
        shard.waitForPause(self)
        return false
    }

    func pauseEnded() {
        pipeline.endWait()
        proceed()
    }

    /// Answers a command with an error instead of running it. Returns false if earlier commands must be answered first.
    func refuse(_ row: Int?, _ text: String) -> Bool {
        guard settle() else { return false }
        if let row { shard.metrics.commands[row].rejected += 1 }
        transaction.refuse()
        shard.metrics.commandsTotal += 1
        if let row, registry.commands[row].name == "exec" { abortTransaction(text) } else { reply.error(text) }
        shard.metrics.countError(reply.bytes)
        noteFailure(of: row, reply.bytes)
        flushReply()
        return true
    }

    /// Counts a command that was taken from the input without a copy of its arguments, and shows it to monitors.
    @inline(__always)
    func noteTaken(_ command: ParsedCommand) {
        client.recordCommand(command.row)
        count(command.row)
        if isAudited(command.row) { audit(command.row, command.arguments) }
        if shard.isMonitored { feedMonitors(command.row, command.arguments) }
    }

    @inline(__always)
    func count(_ row: Int) {
        shard.metrics.commandsTotal &+= 1
        shard.metrics.commandsByUse[rows[row].use.rawValue] &+= 1
    }

    /// Counts a command that has run, and whose reply begins at `mark`.
    func count(_ row: Int, microseconds: UInt64, replyAt mark: Int) {
        reply.buffer.withUnsafeBytes {
            _ = shard.metrics.count(row, microseconds: microseconds, reply: $0.dropFirst(mark))
        }
    }

    // MARK: Commands that run alone

    func run(_ row: Int, _ arguments: [[UInt8]]) {
        begin(row, arguments)
        guard let handler = registry.handlers[row] else { return }
        handlersRunning += 1
        handler(self, arguments)
        handlersRunning -= 1
        if pipeline.isIdle { finishCommand() }
    }

    func begin(_ row: Int, _ arguments: [[UInt8]]) {
        currentCommand = CurrentCommand(row: row, started: shard.loop.now, arguments: arguments)
        if rows[row].traits.contains(.container), arguments.count > 1 {
            client.recordCommand(row, subcommand: arguments[1])
        } else {
            client.recordCommand(row)
        }
        count(row)
        if isAudited(row) { audit(row, arguments) }
        // EXEC is shown after the commands that it ran.
        if shard.isMonitored, registry.commands[row].name != "exec" { feedMonitors(row, arguments) }
    }

    /// Called when the current command had to wait and has its reply.
    func completeCommand() {
        pipeline.endWait()
        if handlersRunning == 0, isOpen { finishCommand() }
    }

    private func finishCommand() {
        let mark = mixedTransaction?.mark ?? 0
        let microseconds = (shard.loop.now - currentCommand.started).nanoseconds / 1000
        count(currentCommand.row, microseconds: microseconds, replyAt: mark)
        noteSlow(microseconds, RESPConnection.shortened(currentCommand.arguments))
        if shard.isMonitored, registry.commands[currentCommand.row].name == "exec" {
            feedMonitors(currentCommand.row, currentCommand.arguments)
        }
        currentCommand.arguments = []
        forgetChoice(currentCommand.row)
        if mixedTransaction != nil { return continueTransaction() }
        flushReply()
        releaseMessages()
        proceed()
    }

    /// Answers the current command with an error.
    func fail(_ text: String) { reply.error(text) }

    // MARK: Time

    /// Called about once a second.
    func sweep() {
        guard isOpen, !sweepOutput() else { return }
        finishIfEnded()
        let timeout = settings.idleTimeout
        if timeout > 0, !isSubscriber, pipeline.isIdle, shard.now - client.lastActivity > .seconds(timeout) { close() }
    }

    // MARK: Drain

    /// Ends a wait for a key, and is never sent: Celery and RQ exit after an error, but reconnect after a disconnect.
    private static let drainError = "UNBLOCKED this node is draining"

    /// Closes the connection instead of passing the reply on, if the drain has ended the wait.
    func leaves(insteadOf reply: [UInt8]) -> Bool {
        guard isLeaving, reply.elementsEqual("-\(RESPConnection.drainError)\r\n".utf8) else { return false }
        shard.metrics.moved += 1
        finish()
        return true
    }

    var isWaitingForWork: Bool { isSubscriber || pipeline.ticket != nil }

    func beginLeaving(within timeout: Interval) { departure = departure ?? Departure(at: shard.now, within: timeout) }

    /// A worker with a full queue never blocks or pauses, but expects each of its blocking commands to be cut off.
    func leavesBeforeBlocking() -> Bool {
        departure?.end(at: shard.now)
        isOverdue = isLeaving
        return isOverdue
    }

    /// A blocked client could wait forever, so its wait is ended. The owner decides whether a push or this came first,
    /// so nothing that was popped is lost.
    private func endWait() {
        guard let ticket = pipeline.ticket, departure?.shouldUnblock(ticket.number) == true else { return }
        unblock(ticket, error: RESPConnection.drainError)
    }

    /// Closes the connection if all its commands are answered, the kernel has the replies, and its `Departure` allows
    /// it. Returns true if it is closed.
    func leaveWhenIdle() -> Bool {
        guard isOpen else { return true }
        endWait()
        let now = shard.now
        isOverdue = departure?.isOverdue(at: now) == true
        let isIdle =
            (pipeline.isIdle || pipeline.isSuspended) && !pipeline.isGathering && !transaction.isOpen
            && mixedTransaction == nil && !hasUnsentOutput
        departure?.noteBusy(at: isIdle ? client.lastActivity : now)
        guard isIdle, isOverdue || isSubscriber || departure?.isSilent(at: now) == true else { return false }
        shard.metrics.moved += 1
        finish()
        return true
    }

    // MARK: End

    /// True if a client that has closed its sending side still waits for replies. As in Redis, it gets the replies to
    /// all its commands. The exception is a command that waits for a key or for replicas, because that may take
    /// forever.
    var owesAnswer: Bool { isOpen && (pipeline.owesReply || hasUnsentOutput || pipeline.isHoldingBack && !isOverdue) }

    func finishIfEnded() {
        if stream.hasEnded, !owesAnswer { finish() }
    }

    /// Closes the connection after all output has been sent.
    func finish() {
        guard isOpen else { return }
        flush()
        guard isOpen else { return }
        phase = .finishing
        leave()
        stream.finish(linger: .seconds(1))
    }

    /// Closes the connection immediately.
    func close() {
        guard phase != .closed else { return }
        let wasOpen = isOpen
        phase = .closed
        if wasOpen { leave() }
        stream.close()
    }

    /// Closes the connection because a write's outcome is unknown. Sending no reply is safer than sending a wrong one.
    func closeOnUnknownOutcome() {
        shard.metrics.unknownOutcomes += 1
        close()
    }

    func closed(_ reason: StreamCloseReason) {
        if reason == .tailOverflow { noteOverflow() }
        guard isOpen else {
            phase = .closed
            return
        }
        shard.readClocks()
        phase = .closed
        leave()
        shard.finishInput()
    }

    /// Removes the connection from the broker and the shard.
    private func leave() {
        // Nothing may be popped for a client that is gone.
        if let ticket = pipeline.ticket {
            shard.broker.cancel(ticket: ticket.number, keyPartition: ticket.partition)
            shard.noteBrokerCall()
            shard.endTicket(ticket.number)
        }
        dropParts()
        if pipeline.isSuspended { shard.leavePause(self) }
        forgetSubscriptions()
        endTracking()
        let wasHoldingBack = pipeline.isHoldingBack
        pipeline.close(&shard.budget)
        if wasHoldingBack { stream.resumeReading() }
        transaction = Transaction()
        mixedTransaction = nil
        output.discard()
        shard.remove(self)
    }
}
