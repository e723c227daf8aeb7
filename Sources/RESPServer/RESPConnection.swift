import DequeModule
import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// A command in progress, for the metrics and SLOWLOG.
struct CommandInHand {
    var row = 0
    var started = Instant.zero
    var arguments: [[UInt8]] = []
}

/// One client of the shim, from accept to close. Confined to its shard's loop.
///
/// Every command gets one reply, in order. Only one kind of work is in flight at a time. Units of writes to one key
/// partition may follow each other, and so may publishes, as long as there is room. Nothing may follow other work, such
/// as a read-only unit or a SUBSCRIBE that is not acknowledged yet. A command of another kind waits until everything
/// before it is answered, and the input behind it waits too.
final class RESPConnection: ByteStreamHandler {
    enum Phase {
        case open
        /// The last reply was written, and the peer gets time to read it.
        case finishing
        case closed
    }

    let shard: RESPEdge
    let stream: any ByteStreamOutput
    let listener: RESPListenerSettings
    /// Unique in the node (CLIENT ID).
    let id: UInt64
    let session: SessionID
    let address: String
    let created: Instant

    var phase = Phase.open
    var waiting = Waiting.nothing
    /// True if the connection is in the shard's queue for room. See `waitForRoom`.
    var isAwaitingRoom = false
    /// Numbers the requests to the broker. An answer to an older request is ignored.
    var sequence: UInt64 = 0

    // The client.
    var user: RedisUser
    var isAuthenticated: Bool
    var name: [UInt8] = []
    var libraryName: [UInt8] = []
    var libraryVersion: [UInt8] = []
    var database = 0
    var isNoEvict = false
    var isNoTouch = false
    var isMonitor = false
    /// True after READONLY, on the cluster face.
    var readsReplicas = false
    /// True if a client that looks like a replica wants a file, and no changes after it.
    var wantsFileOnly = false

    // Input.
    var parser = RESPRequestParser()
    private var isRunning = false
    private var isReadingPaused = false
    /// True if the command that is held back needs everything before it to be answered, and not only more room.
    var waitsForAll = false
    /// True if a drain has told the client to go. No more commands are taken, except those of an open transaction.
    private var isLeaving = false
    var lastInteraction: Instant
    /// The row of the last command in the table, and its subcommand, for CLIENT LIST.
    var lastCommand: Int?
    var lastSubcommand = ""

    /// The current command, if the shard itself answers it.
    var commandInHand = CommandInHand()
    /// The reply to the current command. It moves to `out` when it is complete.
    var reply = RESPWriter()
    /// The number of command handlers on the stack. If a handler gets its answer while it runs, `run` finishes the
    /// command.
    private var handlersRunning = 0

    // Keys. The current unit gathers commands; `unitRows` are their rows in the table.
    var unit: KeyUnitWriter?
    var unitRows: [UInt16] = []
    /// Also describes the units in flight.
    var unitPartition = 0
    var unitIsReadOnly = true
    /// A script of the unit has brought the limits of channels, which hold for the later ones too.
    var unitHasLimits = false
    /// 0 if the unit cannot block.
    var unitTicket: UInt64 = 0
    /// The memory of an earlier unit, for the next one.
    var unitMemory: [UInt8] = []
    var units = Flight<SentUnit, Result<KeyOutcome, RequestError>>()
    /// The number of units in flight that write.
    var writesUnderWay = 0

    /// Long commands of which parts are at a key partition.
    var parts: [Ticket] = []
    /// The size of the part in flight.
    var partUnderWay = 0
    /// Sends the next part. Set while there is no room for it.
    var nextPart: (() -> Void)?

    // Transactions.
    var transaction: Transaction?
    var watches: [WatchedKey] = []
    var mixedTransaction: MixedTransaction?

    // Subscriptions. Each name has the number of its subscription, which gives them an order.
    var channels: [[UInt8]: UInt64] = [:]
    var shardChannels: [[UInt8]: UInt64] = [:]
    var subscribedPatterns: [[UInt8]: UInt64] = [:]
    var subscriptionCount: UInt64 = 0
    var publishes = Flight<CommandInHand, Result<Int, RequestError>>()

    // Client-side caching.
    var tracking: Tracking?
    var heldInvalidations = HeldInvalidations()

    // Output.
    var out: [UInt8] = []
    /// Messages that are held back until a reply is complete.
    private var held: [UInt8] = []
    private(set) var isHolding = false
    var replyMode = ReplyMode.on
    private(set) var isWritable = true
    private var softLimitSince: Instant?
    /// The size of unread messages that no command has asked for, besides those of subscribers.
    var pushedBytes = 0
    /// How many bytes the last sweeps found unread, and since when.
    private var unread = (bytes: 0, since: Instant.zero)
    /// True if the client reads too slowly. The connection is counted once, and closed after the current input.
    private var isTooSlow = false

    enum ReplyMode {
        case on
        case off
        /// The reply to the next command is not sent.
        case skipNext
        case skip
    }

    init(
        shard: RESPEdge,
        stream: any ByteStreamOutput,
        address: String,
        listener: RESPListenerSettings,
        id: UInt64,
        session: SessionID
    ) {
        self.shard = shard
        self.stream = stream
        self.address = address
        self.listener = listener
        self.id = id
        self.session = session
        user = shard.users.defaultUser
        isAuthenticated = user.isOpen
        created = shard.now
        lastInteraction = shard.now
    }

    var settings: RESPSettings { shard.settings }
    var table: ServerTable { shard.table }
    var version: UInt8 { reply.version }
    var isSubscriber: Bool { !channels.isEmpty || !subscribedPatterns.isEmpty || !shardChannels.isEmpty }

    // MARK: Input

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        shard.readClock()
        guard phase == .open else { return bytes.count }
        lastInteraction = shard.now
        shard.metrics.largestInput = max(shard.metrics.largestInput, bytes.count)
        var consumed = 0
        var isHeldBack = false
        isRunning = true
        taking: while phase == .open, consumed < bytes.count {
            switch takeCommand(UnsafeRawBufferPointer(rebasing: bytes[consumed...])) {
            case .taken(let used): consumed += used
            case .incomplete: break taking
            case .heldBack:
                isHeldBack = true
                break taking
            }
        }
        sendUnit()
        isRunning = false
        if phase != .open { consumed = bytes.count }
        shard.metrics.bytesIn &+= UInt64(consumed)
        // The rest of an incomplete command is read, whatever is in flight.
        if phase == .open, isHeldBack { pauseReading() }
        shard.finishInput()
        return consumed
    }

    /// What happened to the next command in the input.
    private enum Offer {
        /// The command was taken. It had this many bytes.
        case taken(Int)
        case incomplete
        /// The command is offered again when earlier ones are answered, or when there is room for it.
        case heldBack
    }

    private var mayTakeCommand: Bool {
        if mixedTransaction != nil || isLeaving && transaction == nil || isBackedUp { return false }
        return switch waiting {
        case .nothing, .units, .publishes: true
        default: false
        }
    }

    /// True if there are commands that wait until the client has read.
    var holdsCommandsBack: Bool { isReadingPaused && !isLeaving }

    private func pauseReading() {
        guard !isReadingPaused else { return }
        isReadingPaused = true
        stream.pauseReading()
    }

    /// Parses one command and runs, queues or sends it.
    private func takeCommand(_ bytes: UnsafeRawBufferPointer) -> Offer {
        guard mayTakeCommand else { return .heldBack }
        do throws(RESPProtocolError) {
            let limits = isAuthenticated ? shard.settings.request : RESPLimits.unauthenticated
            guard
                case .command(let consumed) = try parser.parse(bytes, limits: limits, isAuthenticated: isAuthenticated)
            else { return .incomplete }
            if parser.arguments.isEmpty { return .taken(consumed) }
            let isTaken =
                parser.isInline
                ? parser.inline.withUnsafeBytes { dispatch($0) } : dispatch(bytes)
            return isTaken ? .taken(consumed) : .heldBack
        } catch {
            // Earlier commands are answered first.
            guard settle() else { return .heldBack }
            protocolFailed(error)
            return .taken(bytes.count)
        }
    }

    /// Returns true if everything before the command in the parser is answered. The current unit is sent first, and may
    /// be answered at once.
    func settle() -> Bool {
        if !isIdle || unit != nil { sendUnit() }
        waitsForAll = !isIdle
        return !waitsForAll
    }

    private func protocolFailed(_ error: RESPProtocolError) {
        noteBreach(error.text)
        if let text = error.text {
            var writer = RESPWriter()
            writer.error(text)
            emit(writer.bytes)
        }
        finish()
    }

    // MARK: Dispatch

    /// Returns false if the command in `parser.arguments` was not taken. It is then offered again.
    private func dispatch(_ base: UnsafeRawBufferPointer) -> Bool {
        let ranges = parser.arguments
        let name = UnsafeRawBufferPointer(rebasing: base[ranges[0]])
        guard let called = table.find(name), isVisible(called) else {
            return refuse(nil, unknownCommand(base, ranges))
        }
        guard table.rows[called].accepts(argumentCount: ranges.count) else {
            return refuse(called, "ERR wrong number of arguments for '\(table.commands[called].name)' command")
        }
        var row = called
        if table.rows[called].traits.contains(.container) {
            if let error = subcommandError(called, base, ranges) { return refuse(called, error) }
            row = table.effective(called, ranges.count > 1 ? [UInt8](base[ranges[1]].prefix(64)) : nil)
        }
        let traits = table.rows[row].traits
        if traits.contains(.leveled) || listener.face == .replica, let error = refusalHere(row, base, ranges) {
            return refuse(called, error)
        }
        if !isAuthenticated, !table.rows[called].flags.contains(.noAuth) {
            guard settle() else { return false }
            note(.credentials, "it has sent \(table.commands[called].name.uppercased()) before AUTH")
            return refuse(called, "NOAUTH Authentication required.")
        }
        if !user.allowsEverything, !mayCall(called, arguments(base, ranges)) {
            // The commands before it get their replies first. It may be offered again, and is noted once.
            guard settle() else { return false }
            if let error = refusalOfUser(called, arguments(base, ranges)) { return refuse(called, error) }
        }
        if isSubscriber, version < 3, !traits.contains(.subscriber) {
            // A RESP2 client could not tell a reply from a message.
            let shown = table.commands[called].name
            return refuse(
                called,
                "ERR Can't execute '\(shown)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "
                    + "are allowed in this context"
            )
        }
        if traits.contains(.flush) {
            let who = String(decoding: user.name, as: UTF8.self)
            shard.node.actions.flushed?(table.commands[row].name.uppercased(), who, address)
        }
        if transaction != nil, !traits.contains(.immediate) { return settle() && enqueue(row, base, ranges) }
        if shard.pause != nil, isPaused(row) { return waitForPause() }
        if traits.contains(.keys) { return addToUnit(row, base, ranges) }
        if traits.contains(.publish) { return takePublish(row, base, ranges) }
        guard settle() else { return false }
        run(row, arguments(base, ranges))
        return true
    }

    func arguments(_ base: UnsafeRawBufferPointer, _ ranges: [Range<Int>]) -> [[UInt8]] {
        ranges.map { [UInt8](base[$0]) }
    }

    /// Returns true if the command exists on this face.
    func isVisible(_ row: Int) -> Bool {
        table.rows[row].traits.contains(listener.face == .sentinel ? .onSentinel : .offSentinel)
    }

    /// If the command is one of Redis's that this server does not have, the error gives the reason.
    private func unknownCommand(_ base: UnsafeRawBufferPointer, _ ranges: [Range<Int>]) -> String {
        let name = String(decoding: base[ranges[0]].prefix(128), as: UTF8.self)
        if let refusal = ServerCommands.refused[name.lowercased()] {
            if transaction != nil, !refusal.mayQueue {
                return "ERR Command not allowed inside a transaction"
            }
            return "ERR unknown command '\(name)': not supported by Vencejo: \(refusal.reason)"
        }
        var shown = ""
        for range in ranges.dropFirst() where shown.utf8.count < 128 {
            shown += "'\(String(decoding: base[range].prefix(128 - shown.utf8.count), as: UTF8.self))' "
        }
        return "ERR unknown command '\(name)', with args beginning with: \(shown)"
    }

    private func subcommandError(_ row: Int, _ base: UnsafeRawBufferPointer, _ ranges: [Range<Int>]) -> String? {
        guard ranges.count > 1 else { return nil }
        let container = table.commands[row].name
        let name = [UInt8](base[ranges[1]].prefix(128))
        guard let found = table.commands[row].subcommand(name) else {
            let word = String(decoding: name, as: UTF8.self)
            return "ERR unknown subcommand '\(word)'. Try \(container.uppercased()) HELP."
        }
        guard found.accepts(argumentCount: ranges.count) else {
            return "ERR wrong number of arguments for '\(found.name)' command"
        }
        return nil
    }

    private func isPaused(_ row: Int) -> Bool {
        if let transaction, table.commands[row].name == "exec" {
            return transaction.queue.contains { shard.isPaused(table.rows[$0.row].traits) }
        }
        return shard.isPaused(table.rows[row].traits)
    }

    private func waitForPause() -> Bool {
        guard settle() else { return false }
        waiting = .pause
        shard.waitForPause(self)
        return false
    }

    func pauseEnded() {
        waiting = .nothing
        proceed()
    }

    /// Answers a command with an error instead of running it. Returns false if earlier commands must be answered first.
    private func refuse(_ row: Int?, _ text: String) -> Bool {
        guard settle() else { return false }
        if let row { shard.metrics.commands[row].rejected += 1 }
        transaction?.isRefused = true
        shard.metrics.commandsTotal += 1
        if let row, table.commands[row].name == "exec" { abortTransaction(text) } else { reply.error(text) }
        countError(reply.bytes)
        flushReply()
        return true
    }

    // MARK: The shard's own commands

    func run(_ row: Int, _ arguments: [[UInt8]]) {
        begin(row, arguments)
        guard let handler = table.handlers[row] else { return }
        handlersRunning += 1
        handler(self, arguments)
        handlersRunning -= 1
        if isIdle, phase == .open { finishCommand() }
    }

    func begin(_ row: Int, _ arguments: [[UInt8]]) {
        commandInHand = CommandInHand(row: row, started: shard.loop.now, arguments: arguments)
        lastCommand = row
        lastSubcommand = ""
        if table.rows[row].traits.contains(.container), arguments.count > 1 {
            lastSubcommand = String(decoding: arguments[1], as: UTF8.self).lowercased()
        }
        count(row)
        // EXEC is shown after the commands that it ran.
        if shard.isMonitored, table.commands[row].name != "exec" { feedMonitors(row, arguments) }
    }

    func count(_ row: Int) {
        shard.metrics.commandsTotal &+= 1
        shard.metrics.commandsByUse[table.rows[row].use.rawValue] &+= 1
    }

    /// Called when the current command had to wait and has its reply.
    func completeCommand() {
        waiting = .nothing
        if handlersRunning == 0, phase == .open { finishCommand() }
    }

    private func finishCommand() {
        let mark = mixedTransaction?.mark ?? 0
        let isFailed = reply.count > mark && reply.bytes[mark] == UInt8(ascii: "-")
        let microseconds = (shard.loop.now - commandInHand.started).nanoseconds / 1000
        shard.metrics.commands[commandInHand.row].called(microseconds: microseconds, failed: isFailed)
        if isFailed { countError(reply.bytes[mark...]) }
        noteSlow(microseconds, RESPConnection.shortened(commandInHand.arguments))
        if shard.isMonitored, table.commands[commandInHand.row].name == "exec" {
            feedMonitors(commandInHand.row, commandInHand.arguments)
        }
        commandInHand.arguments = []
        forgetChoice(commandInHand.row)
        if mixedTransaction != nil { return continueTransaction() }
        flushReply()
        setHolding(false)
        proceed()
    }

    /// Answers the current command with an error.
    func fail(_ text: String) { reply.error(text) }

    /// Sends the complete reply, unless the client wants none.
    func flushReply() {
        if mayReply { emit(reply.bytes) }
        reply.bytes.removeAll(keepingCapacity: reply.bytes.count <= 4096)
        passReply()
    }

    var mayReply: Bool { replyMode == .on || replyMode == .skipNext }

    /// Updates the reply mode after a command was answered.
    func passReply() {
        switch replyMode {
        case .skipNext: replyMode = .skip
        case .skip: replyMode = .on
        default: break
        }
    }

    func countError(_ bytes: some Collection<UInt8>) {
        let code = String(decoding: bytes.dropFirst().prefix { $0 != 32 && $0 != 13 }.prefix(32), as: UTF8.self)
        if shard.metrics.errors[code] != nil || shard.metrics.errors.count < 128 {
            shard.metrics.errors[code, default: 0] += 1
        }
    }

    /// Called after an answer. Offers the rest of the input again if it was held back for that answer.
    func proceed() {
        guard phase == .open, !isRunning, mayTakeCommand else { return }
        if isReadingPaused {
            guard isIdle || !waitsForAll && hasRoom else { return }
            isReadingPaused = false
            stream.resumeReading()
        } else if isIdle {
            finishIfEnded()
        }
    }

    /// Returns true if there is room for a held-back command of the kind that is in flight. Half of the limits must be
    /// free, so that reading does not stop and resume with every answer.
    private var hasRoom: Bool {
        if case .units = waiting { return unit == nil }
        return publishes.count <= settings.publishesUnderWay / 2 && hasRoom(for: publishes)
    }

    /// A connection with nothing in flight may always continue. A unit of writes may still have to `waitForRoom`.
    func hasRoom<Request, Answer>(for flight: Flight<Request, Answer>) -> Bool {
        let bound = shard.settings.bytesUnderWay
        return flight.isEmpty
            || flight.bytes < (isReadingPaused ? bound / 2 : bound) && shard.bytesUnderWay < shard.mostBytesUnderWay
    }

    func finishIfEnded() {
        if stream.hasEnded, !owesAnswer { finish() }
    }

    // MARK: Output

    /// Queues bytes for the end of the turn, behind everything that is already queued.
    func emit(_ bytes: [UInt8]) {
        guard phase == .open, !bytes.isEmpty else { return }
        spill()
        out.append(contentsOf: bytes)
        shard.mark(session.slot)
    }

    /// Messages that are already listed for this connection in this turn must precede the next output.
    private func spill() {
        let node = shard.take(session.slot)
        if node != FrameTree.root { shard.tree.append(node, to: &out) }
    }

    /// Begins or ends holding back messages while a reply is incomplete.
    func setHolding(_ isHolding: Bool) {
        guard isHolding != self.isHolding else { return }
        self.isHolding = isHolding
        shard.setLane(session.slot, RESPEdge.Lane.held, isHolding)
        if !isHolding, !held.isEmpty {
            emit(held)
            held = []
        }
    }

    func hold(_ message: [UInt8]) {
        held.append(contentsOf: message)
        let limit = settings.pubsubOutput.hard
        if limit > 0, UInt64(held.count) > limit { closeSlow() }
    }

    /// Writes everything that was queued in this turn, with one system call.
    func flush() {
        guard phase == .open else { return }
        let node = shard.take(session.slot)
        let size = out.count + shard.tree.bytes(of: node)
        guard size > 0 else { return }
        shard.metrics.largestOutput = max(shard.metrics.largestOutput, size)
        if !isWritable || UInt64(size) > 1 << 20, isOverLimit(adding: size) { return closeSlow() }
        shard.metrics.bytesOut &+= UInt64(size)
        shard.metrics.flushes += 1
        if node == FrameTree.root {
            stream.send(out)
        } else {
            if !out.isEmpty { stream.write(out) }
            stream.write(shard.tree.shared(node))
            stream.flush()
        }
        out.removeAll(keepingCapacity: out.capacity <= 4096)
        finishIfEnded()
        if isWritable { pushedBytes = 0 }
        if isReadingPaused { proceed() }
    }

    func writabilityChanged(_ isWritable: Bool) {
        self.isWritable = isWritable
        guard isWritable else { return }
        softLimitSince = nil
        pushedBytes = 0
        exportLater()
        if isReadingPaused { proceed() }
    }

    private var outputLimit: RESPSettings.OutputLimit {
        isSubscriber ? shard.settings.pubsubOutput : shard.settings.normalOutput
    }

    /// Replies may be of any length, as in Redis. But a client that leaves this much unread has to read before its next
    /// command runs.
    private var isBackedUp: Bool {
        let limit = shard.settings.normalOutput.hard
        return limit > 0 && UInt64(out.count + (isWritable ? 0 : stream.queuedBytes)) > limit
    }

    /// Replies only count once the client has stopped reading, because it gets no more of them. Other messages keep
    /// coming, so they always count.
    private func isOverLimit(adding size: Int) -> Bool {
        let limit = outputLimit
        let queued = UInt64(stream.queuedBytes + size + held.count)
        let isStuck = shard.now - unread.since >= .seconds(60) && unread.bytes > 0
        let counted = isSubscriber || isMonitor || isStuck ? queued : UInt64(pushedBytes)
        if limit.hard > 0, counted > limit.hard { return true }
        guard limit.soft > 0, queued > limit.soft else {
            softLimitSince = nil
            return false
        }
        let since = softLimitSince ?? shard.now
        softLimitSince = since
        return shard.now - since >= .seconds(limit.seconds)
    }

    private func closeSlow() {
        guard !isTooSlow else { return }
        isTooSlow = true
        noteSlowReading()
        shard.closeLater(self)
    }

    /// Called about once a second.
    func sweep() {
        guard phase == .open else { return }
        let queued = isWritable ? 0 : stream.queuedBytes
        if queued != unread.bytes { unread = (queued, shard.now) }
        if !isWritable, isOverLimit(adding: 0) { return closeSlow() }
        finishIfEnded()
        let timeout = settings.idleTimeout
        if timeout > 0, !isSubscriber, isIdle, shard.now - lastInteraction > .seconds(timeout) { close() }
    }

    // MARK: Drain

    func beginLeaving() {
        isLeaving = true
        // A blocked client could wait for ever. Its wait ends with the error that Redis sends when an instance changes
        // its role. The owner decides whether a push or this error came first, so nothing that was popped is lost.
        guard let ticket else { return }
        shard.broker.unblock(
            // The answer belongs to no request.
            RequestToken(session: session, command: 0),
            ticket: ticket.number,
            keyPartition: ticket.partition,
            error: Array("UNBLOCKED force unblock from blocking operation, this node is draining".utf8)
        )
        shard.calledBroker()
    }

    /// Closes the connection if all its commands are answered and the kernel has the replies. Returns true if it is
    /// closed.
    func leaveWhenIdle() -> Bool {
        guard phase == .open else { return true }
        guard isIdle || isSuspended, unit == nil, transaction == nil, mixedTransaction == nil, out.isEmpty,
            stream.queuedBytes == 0
        else { return false }
        shard.metrics.moved += 1
        finish()
        return true
    }

    // MARK: End

    /// Closes the connection after all output has been sent.
    func finish() {
        guard phase == .open else { return }
        flush()
        guard phase == .open else { return }
        phase = .finishing
        leave()
        stream.finish(linger: .seconds(1))
    }

    /// Closes the connection at once.
    func close() {
        guard phase != .closed else { return }
        let wasOpen = phase == .open
        phase = .closed
        if wasOpen { leave() }
        stream.close()
    }

    /// Closes the connection because the outcome of a write is unknown. No answer is better than a wrong one.
    func closeUnknown() {
        shard.metrics.unknownOutcomes += 1
        close()
    }

    func closed(_ reason: StreamCloseReason) {
        if reason == .tailOverflow { noteOverflow() }
        guard phase == .open else {
            phase = .closed
            return
        }
        shard.readClocks()
        phase = .closed
        leave()
        shard.finishInput()
    }

    /// Removes the connection from the broker and from the shard's tables.
    private func leave() {
        abandonTicket()
        // Answers to pending requests are ignored from here on.
        shard.bytesUnderWay -= units.bytes + publishes.bytes + partUnderWay
        partUnderWay = 0
        nextPart = nil
        dropParts()
        units = Flight()
        publishes = Flight()
        if isSuspended { shard.leavePause(self) }
        if isReadingPaused {
            isReadingPaused = false
            stream.resumeReading()
        }
        forgetSubscriptions()
        endTracking()
        unit = nil
        transaction = nil
        watches = []
        mixedTransaction = nil
        held = []
        out = []
        waiting = .nothing
        shard.remove(self)
    }
}
