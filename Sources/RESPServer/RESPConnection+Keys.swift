import Hubs
import Keys
import Primitives
import RESP

/// A question to one or several key partitions.
final class KeyQuery {
    let first: UInt64
    var replies: [[UInt8]]
    var missing: Int
    let isLenient: Bool
    let done: ([[UInt8]]) -> Void

    init(first: UInt64, count: Int, isLenient: Bool, _ done: @escaping ([[UInt8]]) -> Void) {
        self.first = first
        self.isLenient = isLenient
        replies = Array(repeating: [], count: count)
        missing = count
        self.done = done
    }

    /// Returns the index of the partition that the request was for.
    func index(of request: UInt64) -> Int? {
        request >= first && request - first < UInt64(replies.count) ? Int(request - first) : nil
    }
}

/// A unit in flight.
struct SentUnit {
    /// The rows of its commands in the `ServerTable`.
    var rows: [UInt16]
    /// For SLOWLOG.
    var bytes: [UInt8]
    var started: Instant
    /// True if none of its commands writes.
    var isReadOnly: Bool
}

extension RESPConnection {
    // MARK: Where keys are

    var keyPartitions: Int { shard.broker.keyPartitions }

    func partition(ofSlot slot: UInt32) -> Int { KeyShare.partition(ofSlot: slot, keyPartitions) }

    enum Place {
        case partition(Int, slot: UInt32?)
        /// The command concerns all keys.
        case everywhere
        case refused(String)
    }

    /// Returns the key partition of a command. `arguments` begins with the command's name.
    func place(_ row: Int, _ arguments: [[UInt8]]) -> Place {
        let keys = table.commands[row].keyPositions(arguments) ?? []
        guard let first = keys.first else {
            return table.rows[row].traits.contains(.everywhere) ? .everywhere : .partition(0, slot: nil)
        }
        let slot = HashSlot.slot(of: arguments[first.index])
        let home = partition(ofSlot: slot)
        for key in keys.dropFirst() {
            let other = HashSlot.slot(of: arguments[key.index])
            let isTogether = listener.face == .cluster ? other == slot : partition(ofSlot: other) == home
            if !isTogether { return .refused("CROSSSLOT Keys in request don't hash to the same slot") }
        }
        if let redirection = redirection(home, slot, reads: table.rows[row].flags.contains(.readonly)) {
            return .refused(redirection)
        }
        return .partition(home, slot: slot)
    }

    /// On the cluster face, returns the error that redirects the client, or nil if this node answers.
    func redirection(_ partition: Int, _ slot: UInt32, reads: Bool = false) -> String? {
        guard listener.face == .cluster, !listener.proxiesKeys, let topology = shard.node.topology,
            topology.partitions.indices.contains(partition)
        else { return nil }
        guard let owner = topology.partitions[partition].owner, let node = topology.node(owner) else {
            return "CLUSTERDOWN Hash slot not served"
        }
        if reads, readsReplicas, topology.partitions[partition].replicas.contains(topology.me) { return nil }
        return owner == topology.me ? nil : "MOVED \(slot) \(node.host):\(node.clusterPort)"
    }

    /// The key partitions that commands about all keys ask. On the cluster face, these are the partitions that this
    /// node owns, or, if clients see it as a replica, those that its master owns.
    var partitionsHere: [Int] {
        guard listener.face == .cluster, !listener.proxiesKeys, let topology = shard.node.topology else {
            return Array(0..<keyPartitions)
        }
        return topology.owned(by: topology.master(of: topology.me) ?? topology.me).filter { $0 < keyPartitions }
    }

    // MARK: Units

    /// Adds a command to the current unit. Returns false if the command must wait for earlier ones.
    func addToUnit(_ row: Int, _ base: UnsafeRawBufferPointer, _ ranges: [Range<Int>]) -> Bool {
        switch waiting {
        case .nothing, .units: break
        default:
            waitsForAll = true
            return false
        }
        let flags = table.rows[row].flags
        var home = 0
        if keyPartitions > 1 || listener.face == .cluster {
            let arguments = arguments(base, ranges)
            switch place(row, arguments) {
            case .partition(let partition, _): home = partition
            case .everywhere:
                guard settle() else { return false }
                runEverywhere(row, arguments)
                return true
            case .refused(let text):
                guard settle() else { return false }
                answerRefused(row, text)
                return true
            }
        }
        // No command that may block is that long.
        if base.count > RESPConnection.longCommand, isLong(ranges.reduce(0) { $0 + $1.count }) {
            guard settle() else { return false }
            runLong(row, arguments(base, ranges), home)
            return true
        }
        let mayBlock = flags.contains(.blocking) && asksToBlock(row, base, ranges)
        // Commands on different partitions only take effect in order if the first is answered before the second is
        // sent.
        if mayBlock || home != unitPartition, !settle() { return false }
        if unit != nil {
            // `unit` is not bound to a name, because a second reference would copy the bytes at the next command.
            let bytes = ranges.reduce(unit!.byteCount) { $0 + $1.count }
            let isFull =
                unit!.count >= shard.settings.unitCommands || bytes >= shard.settings.unitBytes
                || replyMode == .skip
            if isFull {
                sendUnit()
                if case .unit = waiting { waitsForAll = true } else { waitsForAll = false }
                if unit != nil || waitsForAll { return false }
            }
        }
        if unit == nil {
            // Reserves memory for all of the remaining input, because most of it goes into this unit.
            beginUnit(home, ticket: mayBlock ? shard.broker.nextTicket() : 0, room: base.count)
        }
        let rules = withScriptRules(row, [], needsLimits: !unitHasLimits)
        if !rules.isEmpty, shard.broker.featureLevel >= 3 { unitHasLimits = true }
        unit!.command(database: database, arguments: rules.count + ranges.count)
        for argument in rules { argument.withUnsafeBytes { unit!.argument($0) } }
        for range in ranges { unit!.argument(UnsafeRawBufferPointer(rebasing: base[range])) }
        unitRows.append(UInt16(row))
        if table.rows[row].traits.contains(.logged), !isReadOnlyHere { unitIsReadOnly = false }
        if tracking != nil {
            rememberReads(row, arguments(base, ranges))
            forgetChoice(row)
        }
        lastCommand = row
        lastSubcommand = ""
        count(row)
        if shard.isMonitored { feedMonitors(row, arguments(base, ranges)) }
        if mayBlock || replyMode == .skip { sendUnit() }
        return true
    }

    private func beginUnit(_ partition: Int, ticket: UInt64, room: Int) {
        unit = KeyUnitWriter(isRESP3: version >= 3, ticket: ticket, memory: &unitMemory, room: room)
        unitRows.removeAll(keepingCapacity: true)
        unitPartition = partition
        unitTicket = ticket
        unitIsReadOnly = ticket == 0
        unitHasLimits = false
    }

    /// XREAD and XREADGROUP only block with the option BLOCK.
    private func asksToBlock(_ row: Int, _ base: UnsafeRawBufferPointer, _ ranges: [Range<Int>]) -> Bool {
        guard table.rows[row].traits.contains(.stream) else { return true }
        for range in ranges.dropFirst() {
            let word = [UInt8](base[range].prefix(8))
            if Call.equals(word, "block") { return true }
            if Call.equals(word, "streams") { return false }
        }
        return false
    }

    private func answerRefused(_ row: Int, _ text: String) {
        shard.metrics.commands[row].rejected += 1
        shard.metrics.commandsTotal += 1
        reply.error(text)
        countError(reply.bytes)
        flushReply()
    }

    /// Sends the current unit to its key partition, unless it must wait for earlier ones.
    func sendUnit() {
        guard unit != nil, maySendUnit else { return }
        guard units.isEmpty && unitIsReadOnly || shard.mayBegin(gatheredBytes) else { return waitForRoom() }
        guard let gathered = unit.take() else { return }
        if units.isEmpty, unitTicket == 0, answerAtOnce(gathered.bytes) { return }
        send(gathered.bytes, to: unitPartition, isReadOnly: unitIsReadOnly, ticket: unitTicket)
    }

    /// A read-only unit usually bypasses the log. Then it must be alone in flight, because a later write could overtake
    /// it. Behind an unanswered write, it goes through the log, where it sees that write. Behind reads in the log, it
    /// waits until they are answered. Otherwise a client that writes once and then only reads would never leave the
    /// log.
    private var maySendUnit: Bool {
        if units.isEmpty { return true }
        if unitIsReadOnly, writesUnderWay == 0 { return false }
        return units.count < shard.settings.unitsUnderWay && hasRoom(for: units)
    }

    /// If all connections of the node together have too much in flight, the unit waits, and with it everything behind
    /// it. Otherwise the stream to the owner could be full, and a command in the middle of a pipeline would get an
    /// error.
    private func waitForRoom() {
        // If other units are in flight, their answers lead here again.
        guard units.isEmpty, !isAwaitingRoom else { return }
        isAwaitingRoom = true
        waiting = .units
        shard.awaitRoom(self)
    }

    /// The size of the current unit, including a fixed overhead.
    var gatheredBytes: Int {
        if nextPart != nil { return RESPConnection.partBytes + RESPConnection.unitOverhead }
        return unit.map { $0.byteCount + RESPConnection.unitOverhead } ?? 0
    }

    static let unitOverhead = 1024

    func roomCame() {
        isAwaitingRoom = false
        guard phase == .open else { return }
        if let next = nextPart {
            nextPart = nil
            return next()
        }
        if case .units = waiting, units.isEmpty { waiting = .nothing }
        sendUnit()
        proceed()
    }

    /// Answers a unit at once if this shard owns the keys and nothing has to be asked of other nodes.
    private func answerAtOnce(_ bytes: [UInt8]) -> Bool {
        let outcome =
            unitIsReadOnly
            ? shard.broker.read(keyPartition: unitPartition, unit: bytes)
            : shard.broker.write(keyPartition: unitPartition, unit: bytes)
        guard case .replied(let told)? = outcome else {
            if outcome == nil || unitIsReadOnly { return false }
            // The log has an entry that this program cannot apply.
            closeUnknown()
            return true
        }
        if !unitIsReadOnly, shard.broker.hasWork { shard.calledBroker() }
        let replies = withoutNotes(told)
        let started = shard.now
        shard.readClock()
        shard.metrics.units += 1
        if unitIsReadOnly { shard.metrics.unitsReadOnly += 1 }
        account(unitRows, bytes, since: started, replies)
        answer(replies, commands: unitRows.count)
        releaseInvalidations()
        keepMemory(bytes)
        return true
    }

    func send(_ bytes: [UInt8], to partition: Int, isReadOnly: Bool, ticket: UInt64) {
        let isBeside = isReadOnly && units.isEmpty
        sequence += 1
        unitPartition = partition
        let cost = bytes.count + RESPConnection.unitOverhead
        units.add(
            SentUnit(rows: unitRows, bytes: bytes, started: shard.now, isReadOnly: isReadOnly),
            number: sequence,
            bytes: cost
        )
        unitRows = []
        shard.bytesUnderWay += cost
        if !isReadOnly { writesUnderWay += 1 }
        if ticket == 0 {
            waiting = isBeside ? .unit : .units
        } else {
            waiting = .blocking(Ticket(number: ticket, partition: partition), early: nil)
            shard.tickets[ticket] = self
            shard.metrics.blocked += 1
        }
        shard.metrics.units += 1
        if isBeside { shard.metrics.unitsReadOnly += 1 }
        let token = RequestToken(session: session, command: sequence)
        shard.broker.execute(token, keyPartition: partition, unit: bytes, isReadOnly: isBeside)
        shard.calledBroker()
    }

    func keysAnswered(_ number: UInt64, _ result: Result<KeyOutcome, RequestError>) {
        switch waiting {
        case .query(let query), .replicas(_, let query?):
            if let index = query.index(of: number) { queryAnswered(query, index, result) }
            return
        default: break
        }
        guard units.answer(number, result) else { return }
        while let (sent, result, bytes) = units.next() {
            shard.bytesUnderWay -= bytes
            if !sent.isReadOnly { writesUnderWay -= 1 }
            let isFinished = finish(sent, result)
            releaseInvalidations()
            guard isFinished else { return }
        }
        if units.isEmpty { waiting = .nothing }
        sendUnit()
        proceed()
    }

    /// Writes the replies of the oldest unit in flight. Returns false if the connection is closed or waits for a key,
    /// or if a transaction's next step has taken over.
    private func finish(_ sent: SentUnit, _ result: Result<KeyOutcome, RequestError>) -> Bool {
        switch result {
        case .success(.unknown):
            // These are reads that went through the log because they were behind a write.
            if sent.isReadOnly, !isTransaction {
                unitRefused(sent, "TRYAGAIN the replies were too long to be kept for a new owner, nothing was changed")
                return true
            }
            closeUnknown()
            return false
        case .success(var outcome):
            if case .replied(let replies) = outcome { outcome = .replied(withoutNotes(replies)) }
            if case .transaction(let done) = waiting {
                waiting = .nothing
                done(outcome)
                return false
            }
            return unitAnswered(sent, outcome)
        case .failure(let error):
            // A read that was not answered has changed nothing.
            guard error.isDefinite || sent.isReadOnly else {
                closeUnknown()
                return false
            }
            unitRefused(sent, text(of: error))
            return true
        }
    }

    private var isTransaction: Bool { if case .transaction = waiting { true } else { false } }

    private func unitAnswered(_ sent: SentUnit, _ outcome: KeyOutcome) -> Bool {
        switch outcome {
        case .replied(let bytes):
            account(sent.rows, sent.bytes, since: sent.started, bytes)
            endTicket()
            answer(bytes, commands: sent.rows.count)
            if unit == nil {
                unitRows = sent.rows
                keepMemory(sent.bytes)
            }
            return true
        case .waits(let bytes):
            // A blocking command is alone in its unit.
            if !bytes.isEmpty { emit(bytes) }
            guard case .blocking(let ticket, let early) = waiting else {
                assertionFailure("a unit without a ticket has blocked")
                closeUnknown()
                return false
            }
            waiting = .blocked(ticket, row: sent.rows.first)
            if let early { served(ticket.number, early) } else { finishIfEnded() }
        case .unknown: closeUnknown()
        }
        return false
    }

    /// Writes a unit's replies, unless the client wants none.
    private func answer(_ bytes: [UInt8], commands: Int) {
        if mayReply { emit(bytes) }
        for _ in 0..<min(commands, 2) { passReply() }
    }

    /// A connection does not keep the memory of a large unit, because it may be idle from now on.
    private func keepMemory(_ bytes: [UInt8]) { unitMemory = bytes.capacity > 4096 ? [] : bytes }

    /// Answers every command of a unit that was not executed with the same error.
    private func unitRefused(_ sent: SentUnit, _ text: String) {
        endTicket()
        var writer = RESPWriter(version: version)
        for row in sent.rows {
            writer.error(text)
            shard.metrics.commands[Int(row)].rejected += 1
        }
        if sent.rows.isEmpty { writer.error(text) }
        countError(writer.bytes)
        answer(writer.bytes, commands: sent.rows.count)
        mixedTransaction = nil
        setHolding(false)
    }

    /// Redis's error code for a disk that accepts no more data.
    static let noRoom = "MISCONF the disks of all nodes that keep this are full, nothing was done"

    /// Returns the error for a command that was certainly not executed.
    private func text(of error: RequestError) -> String {
        if error == .tooLong {
            return "ERR too long: a command or transaction may have \(KeyUnit.byteLimit) bytes; nothing was done"
        }
        if error == .noRoom { return RESPConnection.noRoom }
        if error == .noMemory { return "OOM command not allowed: the memory of a node that keeps these keys is full" }
        // Clients try again after these errors.
        let why = error == .busy ? "too much is in flight" : "no quorum for these keys"
        return listener.face == .cluster
            ? "CLUSTERDOWN The cluster is down: \(why), nothing was done" : "LOADING \(why), nothing was done"
    }

    /// Counts a unit's commands, and adds slow ones to SLOWLOG.
    private func account(_ rows: [UInt16], _ unit: [UInt8], since started: Instant, _ replies: [UInt8]) {
        let total = (shard.now - started).nanoseconds / 1000
        let each = total / UInt64(max(1, rows.count))
        if rows.count == 1 {
            let isFailed = replies.first == UInt8(ascii: "-")
            shard.metrics.commands[Int(rows[0])].called(microseconds: each, failed: isFailed)
            if isFailed { countError(replies) }
        } else {
            replies.withUnsafeBytes { raw in
                var position = 0
                for row in rows {
                    let isFailed = position < raw.count && raw[position] == UInt8(ascii: "-")
                    shard.metrics.commands[Int(row)].called(microseconds: each, failed: isFailed)
                    if isFailed { countError(UnsafeRawBufferPointer(rebasing: raw[position...])) }
                    guard position < raw.count else { continue }
                    position = ReplyScanner.end(raw, from: position) ?? raw.count
                }
            }
        }
        let threshold = shard.settings.slowerThan
        guard threshold >= 0, each >= UInt64(threshold), ticket == nil else { return }
        guard let sent = try? unit.withUnsafeBytes({ raw throws(DecodeError) in try KeyUnit(decoding: raw) }) else {
            return
        }
        for item in sent.items {
            switch item {
            case .command(_, let arguments): noteSlow(each, RESPConnection.shortened(ScriptCaller.plain(arguments)))
            case .transaction(_, let commands):
                for command in commands {
                    noteSlow(each, RESPConnection.shortened(ScriptCaller.plain(command.arguments)))
                }
            }
        }
    }

    // MARK: Waiting for a key

    func served(_ number: UInt64, _ bytes: [UInt8]?) {
        guard let ticket, ticket.number == number else { return }
        guard case .blocked(_, let row) = waiting else {
            waiting = .blocking(ticket, early: .some(bytes))
            return
        }
        guard let bytes else { return closeUnknown() }
        endTicket()
        if let row {
            shard.metrics.commands[Int(row)].called(microseconds: 0, failed: bytes.first == UInt8(ascii: "-"))
        }
        if bytes.first == UInt8(ascii: "-") { countError(bytes) }
        answer(bytes, commands: 1)
        forgetAwaitedReads()
        proceed()
    }

    private func endTicket() {
        guard let ticket else { return }
        shard.tickets[ticket.number] = nil
        shard.metrics.blocked -= 1
        waiting = .nothing
    }

    /// Cancels the wait of a connection that closes, so that nothing is popped for it.
    func abandonTicket() {
        guard let ticket else { return }
        shard.broker.cancel(ticket: ticket.number, keyPartition: ticket.partition)
        shard.calledBroker()
        endTicket()
    }

    // MARK: Questions to key partitions

    /// Asks key partitions, and passes their replies to `done`. The current command waits until then. An error ends the
    /// command. With `isLenient`, a partition that fails has an empty reply instead.
    func ask(
        _ partitions: [Int],
        _ unit: [UInt8],
        isReadOnly: Bool,
        isLenient: Bool = false,
        _ done: @escaping ([[UInt8]]) -> Void
    ) {
        let query = makeQuery(partitions.count, isLenient: isLenient, done)
        waiting = .query(query)
        send(query, to: partitions, unit, isReadOnly: isReadOnly)
    }

    /// Makes a query about `count` key partitions. It must be in `waiting` before it is sent.
    func makeQuery(_ count: Int, isLenient: Bool, _ done: @escaping ([[UInt8]]) -> Void) -> KeyQuery {
        defer { sequence += UInt64(count) }
        return KeyQuery(first: sequence + 1, count: count, isLenient: isLenient, done)
    }

    func send(_ query: KeyQuery, to partitions: [Int], _ unit: [UInt8], isReadOnly: Bool) {
        for (index, partition) in partitions.enumerated() {
            let token = RequestToken(session: session, command: query.first + UInt64(index))
            shard.broker.execute(token, keyPartition: partition, unit: unit, isReadOnly: isReadOnly)
        }
        shard.calledBroker()
        if partitions.isEmpty { query.done([]) }
    }

    private func queryAnswered(_ asked: KeyQuery, _ index: Int, _ result: Result<KeyOutcome, RequestError>) {
        switch result {
        case .success(.replied(let bytes)), .success(.waits(let bytes)): asked.replies[index] = bytes
        case _ where asked.isLenient: break
        case .failure(let error) where error.isDefinite && asked.replies.count == 1:
            fail(text(of: error))
            return completeCommand()
        default: return closeUnknown()
        }
        asked.missing -= 1
        guard asked.missing == 0 else { return }
        waiting = .nothing
        asked.done(asked.replies)
    }

    /// Encodes a unit of one command.
    func unit(_ arguments: [[UInt8]]) -> [UInt8] {
        var unit = KeyUnit(kind: .commands)
        unit.isRESP3 = version >= 3
        unit.items = [.command(database: database, arguments: arguments)]
        return unit.encoded()
    }

    // MARK: Commands about all keys

    private func runEverywhere(_ row: Int, _ arguments: [[UInt8]]) {
        begin(row, arguments)
        let name = table.commands[row].name
        let isReadOnly = !table.rows[row].traits.contains(.logged)
        if table.rows[row].flags.contains(.write), masterHere != nil, !listener.proxiesKeys {
            fail(RESPConnection.readOnly)
            return completeCommand()
        }
        let here = partitionsHere
        if name == "scan" { return scan(arguments, here) }
        ask(here, unit(arguments), isReadOnly: isReadOnly) { replies in
            self.combine(name, replies)
            self.completeCommand()
        }
    }

    private func combine(_ name: String, _ replies: [[UInt8]]) {
        if let error = replies.first(where: { $0.first == UInt8(ascii: "-") }) { return reply.raw(error) }
        switch name {
        case "script|exists":
            // A client may send EVALSHA to any partition next.
            let rows = replies.map { ($0, ReplyScanner.elements($0) ?? []) }
            let count = rows.map(\.1.count).min() ?? 0
            reply.array(count)
            for index in 0..<count {
                reply.integer(rows.allSatisfy { ReplyScanner.integer(Array($0.0[$0.1[index]])) == 1 } ? 1 : 0)
            }
        case "dbsize": reply.integer(replies.reduce(Int64(0)) { $0 &+ (ReplyScanner.integer($1) ?? 0) })
        case "keys":
            let rows = replies.map { ($0, ReplyScanner.elements($0) ?? []) }
            reply.array(rows.reduce(0) { $0 + $1.1.count })
            for (bytes, ranges) in rows { for range in ranges { reply.raw(bytes[range]) } }
        case "randomkey":
            var generator = SystemRandomNumberGenerator()
            let found = replies.filter { $0.first == UInt8(ascii: "$") && $0.dropFirst().first != UInt8(ascii: "-") }
            if let chosen = found.randomElement(using: &generator) { reply.raw(chosen) } else { reply.null() }
        default: if let first = replies.first { reply.raw(first) } else { reply.ok() }
        }
    }

    /// Scans one partition after the other. A partition's cursor is a point in the space of hashes whose low 16 bits
    /// are zero. The number of the partition goes there.
    private func scan(_ arguments: [[UInt8]], _ here: [Int]) {
        guard let cursor = Decimal.unsigned(arguments[1]) else {
            fail("ERR invalid cursor")
            return completeCommand()
        }
        let mask: UInt64 = 0xFFFF
        guard let partition = here.first(where: { UInt64($0) >= cursor & mask }) else {
            reply.array(2)
            reply.bulk("0")
            reply.array(0)
            return completeCommand()
        }
        let inner = UInt64(partition) == cursor & mask ? cursor & ~mask : 0
        var asked = arguments
        asked[1] = Array(String(inner).utf8)
        ask([partition], unit(asked), isReadOnly: true) { replies in
            let bytes = replies[0]
            if let parts = ReplyScanner.elements(bytes), parts.count == 2,
                let text = ReplyScanner.bulk(bytes[parts[0]]), let next = UInt64(String(decoding: text, as: UTF8.self))
            {
                let following = here.first { $0 > partition }.map { UInt64($0) } ?? 0
                self.reply.array(2)
                self.reply.bulk(String(next == 0 ? following : next & ~mask | UInt64(partition)))
                self.reply.raw(bytes[parts[1]])
            } else {
                self.reply.raw(bytes)
            }
            self.completeCommand()
        }
    }
}
