import Hubs
import Keys
import Primitives
import RESP

/// MULTI, WATCH and EXEC.
extension RESPConnection {
    func multi() {
        guard !transaction.isOpen else { return fail("ERR MULTI calls can not be nested") }
        transaction.open()
        reply.ok()
    }

    func discard() {
        guard transaction.isOpen else { return fail("ERR DISCARD without MULTI") }
        forgetTransaction()
        reply.ok()
    }

    func forgetTransaction() {
        transaction.end()
        dropParts()
    }

    func unwatch() {
        transaction.unwatch()
        reply.ok()
    }

    /// Queues a command of a transaction.
    func enqueue(_ command: ParsedCommand) {
        let isKeys = rows[command.row].traits.contains(.keys)
        let size = Transaction.size(bytes: command.byteCount, arguments: command.ranges.count)
        let isLong = isKeys && isLong(size, inTransaction: true)
        if let error = refusalInTransaction(command, size: isLong ? 0 : size) {
            _ = refuse(command.row, error)
            return
        }
        if isLong { return enqueueLong(command.row, command.arguments) }
        transaction.add(command, isKeys: isKeys, size: size)
        answer(RESPConnection.queued, commands: 1)
    }

    private static let queued: [UInt8] = Array("+QUEUED\r\n".utf8)

    static func notInTransaction(_ name: String) -> String { "ERR Command '\(name)' not allowed inside a transaction" }

    private func refusalInTransaction(_ command: ParsedCommand, size: Int) -> String? {
        let row = command.row
        if rows[row].flags.contains(.noMulti) {
            return RESPConnection.notInTransaction(registry.commands[row].name)
        }
        guard
            transaction.hasCapacity(
                for: size,
                commands: shard.settings.transactionCommands,
                bytes: shard.settings.transactionBytes
            )
        else {
            return "ERR transaction too large: the limits are \(settings.transactionCommands) commands and "
                + "\(settings.transactionBytes) bytes"
        }
        guard rows[row].traits.contains(.keys), listenerRole.routesByKey,
            case .refused(let text) = listenerRole.route(of: command, readsReplicas: client.has(.readsReplicas))
        else { return nil }
        return text
    }

    /// Sends a long command of a transaction to the key partition immediately, where it waits for EXEC.
    private func enqueueLong(_ row: Int, _ arguments: [[UInt8]]) {
        var home = 0
        let route = route(row, arguments)
        if case .partition(let partition, _) = route { home = partition }
        // Only the names of keys are needed from here on, for CLIENT TRACKING.
        let short = arguments.map { $0.count > 64 << 10 ? [] : $0 }
        currentCommand = CurrentCommand(row: row, started: shard.loop.now, arguments: short)
        transaction.beginLongCommand()
        let user = client.user
        sendParts(of: withScriptRules(row, arguments), to: home) { run in
            self.transaction.addLong(row, short, TransactionQueue.Substitute(arguments: run, staged: (user, route)))
            self.reply.simple("QUEUED")
            self.flushReply()
            self.proceed()
        }
    }

    private func route(_ row: Int, _ arguments: @autoclosure () -> [[UInt8]]) -> ListenerRole.Route {
        guard listenerRole.routesByKey else { return .partition(0, slot: nil) }
        return listenerRole.route(row, arguments(), readsReplicas: client.has(.readsReplicas))
    }

    // MARK: WATCH

    func watch(_ arguments: [[UInt8]]) {
        guard !transaction.isOpen else { return fail("ERR WATCH inside MULTI is not allowed") }
        var wanted: [WatchedKey] = []
        let database = client.database
        var seen: Set<[UInt8]> = []
        for key in arguments.dropFirst() {
            let slot = HashSlot.slot(of: key)
            let home = listenerRole.partition(ofSlot: slot)
            if listenerRole.kind == .cluster {
                if let first = wanted.first, first.slot != slot {
                    return fail(ListenerRole.crossSlot)
                }
                if case .refused(let text) = listenerRole.route(of: slot, mayReadReplica: false) { return fail(text) }
            }
            guard !transaction.isWatching(key, in: database), seen.insert(key).inserted else { continue }
            guard transaction.watches.count + wanted.count < settings.watchedKeys else {
                return fail("ERR too many watched keys: at most \(settings.watchedKeys)")
            }
            let watch = KeyBatch.Watch(database: database, key: key, version: 0)
            wanted.append(WatchedKey(partition: home, slot: slot, watch: watch))
        }
        askVersions(Dictionary(grouping: wanted, by: \.partition).sorted { $0.key > $1.key }.map(\.value))
    }

    /// Asks one key partition after the other, the last first. Usually there is only one.
    private func askVersions(_ wanted: [[WatchedKey]]) {
        var others = wanted
        guard var here = others.popLast(), let home = here.first?.partition else {
            reply.ok()
            return completeCommand()
        }
        var batch = KeyBatch(kind: .versions)
        batch.keys = here.map { ($0.watch.database, $0.watch.key) }
        ask([home], batch.encoded(), isReadOnly: true) { replies in
            let isWhole = replies[0].withUnsafeBytes { raw in
                var reader = ByteReader(raw)
                for index in here.indices {
                    guard let version = try? reader.read(UInt64.self) else { return false }
                    here[index].watch.version = version
                }
                return true
            }
            guard isWhole else { return self.closeOnUnknownOutcome() }
            self.transaction.watch(here)
            self.askVersions(others)
        }
    }

    // MARK: EXEC

    /// EXEC ends a transaction even if it is itself refused, for example because it has arguments.
    func abortTransaction(_ refusal: String) {
        forgetTransaction()
        let reason = refusal.hasPrefix("ERR ") ? String(refusal.dropFirst(4)) : refusal
        reply.error("EXECABORT Transaction discarded because of: \(reason)")
    }

    func execute() {
        guard transaction.isOpen else { return fail("ERR EXEC without MULTI") }
        let (queue, watched, isRefused) = (transaction.queue, transaction.watches, transaction.isRefused)
        let refusal = isRefused ? nil : permissionError(queue)
        transaction.end()
        // No parts are left if the transaction was sent, because the key partition then owns them.
        defer { dropParts() }
        if isRefused { return fail("EXECABORT Transaction discarded because of previous errors.") }
        if let refusal { return fail("EXECABORT Transaction discarded because of: \(refusal)") }
        var home: (partition: Int, slot: UInt32?)?
        for (index, queued) in queue.commands.enumerated() where queued.isKeys && listenerRole.routesByKey {
            switch queue.substitute(at: index)?.staged?.route ?? route(queued.row, queue.arguments(at: index)) {
            case .partition(let partition, let slot):
                guard let slot else { continue }
                if let known = home, known.partition != partition || listenerRole.kind == .cluster && known.slot != slot
                {
                    return fail(ListenerRole.crossSlot)
                }
                home = (partition, slot)
            case .everywhere:
                if listenerRole.keyPartitions > 1 {
                    return fail(
                        "ERR \(registry.commands[queued.row].name) in a transaction needs a single key partition"
                    )
                }
            case .refused(let text): return fail("EXECABORT Transaction discarded because of: \(text)")
            }
        }
        let partition = home?.partition ?? watched.first?.partition ?? 0
        guard watched.allSatisfy({ $0.partition == partition }) else {
            return fail(ListenerRole.crossSlot)
        }
        runTransaction(queue, watched, partition)
    }

    /// The user's rules may have changed since the commands were queued.
    private func permissionError(_ queue: TransactionQueue) -> String? {
        // A long script was staged together with the rules at that time.
        if !queue.substitutes.isEmpty, queue.substitutes.values.contains(where: { $0.staged?.user !== client.user }) {
            return "ERR the user's permissions have changed since MULTI: try again"
        }
        guard !client.user.allowsEverything else { return nil }
        for (index, queued) in queue.commands.enumerated() {
            if let error = permissionError(registry.container(of: queued.row), queue.arguments(at: index)) {
                return error
            }
        }
        return nil
    }

    private func runTransaction(_ asQueued: TransactionQueue, _ watched: [WatchedKey], _ partition: Int) {
        var queue = asQueued
        var (writes, mayBeSlow) = (!queue.substitutes.isEmpty, !queue.substitutes.isEmpty)
        var count = 0
        for (index, queued) in queue.commands.enumerated() where queued.isKeys {
            count += 1
            writes = writes || rows[queued.row].traits.contains(.logged) && !listenerRole.isReadOnly
            mayBeSlow = mayBeSlow || rows[queued.row].mayBeSlow
            if isAudited(queued.row) { audit(queued.row, queue.arguments(at: index)) }
        }
        if writes, count < queue.count {
            for (index, queued) in asQueued.commands.enumerated() where !queued.isKeys {
                guard let run = forwardedByKeys(queued.row, queue.arguments(at: index)) else { continue }
                queue.substitute(run, at: index)
                count += 1
            }
        }
        if count == 0, watched.isEmpty { return beginMixedTransaction(queue, keyReplies: []) }
        var head = batchHead(ticket: 0)
        if mayBeSlow { head.isBrief = false }
        let rules = mayBeSlow ? scriptRules(needsLimits: true) : nil
        let databases = count == queue.count ? [] : databases(of: queue)
        let (rows, database) = (rows, client.database)
        _ = pipeline.takeParts()
        let batch = pipeline.transactionBatch(currentCommand, partition: partition, head, writes: writes, at: shard.now)
        {
            writer in
            writer.transaction(watches: watched.isEmpty ? [] : watched.map(\.watch), commands: count)
            for (index, queued) in queue.commands.enumerated() where queued.isKeys {
                let database = databases.isEmpty ? database : databases[index]
                if let substitute = queue.substitute(at: index) {
                    let encoded = EncodedArguments(substitute.arguments)
                    writer.member(database: database, leading: encoded, count: 0, .init(start: nil, count: 0))
                } else {
                    let leading = rows[queued.row].traits.contains(.script) ? rules : nil
                    queue.withBytes(at: index) {
                        writer.member(database: database, leading: leading, count: queued.argumentCount, $0)
                    }
                }
            }
        }
        send(batch)
        pipeline.awaitTransaction(queue)
        // It is safe to track the reads after sending, because no change can be reported within this turn.
        guard tracking.isOn else { return }
        for (index, queued) in queue.commands.enumerated() where queued.isKeys {
            rememberReads(queued.row, queue.arguments(at: index))
        }
    }

    /// The database of each command, as the transaction's SELECTs change it.
    private func databases(of queue: TransactionQueue) -> [Int] {
        var current = client.database
        return queue.commands.enumerated().map { index, queued in
            if !queued.isKeys, registry.commands[queued.row].name == "select" {
                current = databaseNumber(queue.arguments(at: index)[1]) ?? current
            }
            return current
        }
    }

    func transactionAnswered(_ queue: TransactionQueue, _ bytes: [UInt8], since started: Instant) {
        guard bytes.withUnsafeBytes({ account(queue, $0, since: started) }) else {
            // A watched key has changed.
            reply.raw(bytes)
            return completeCommand()
        }
        guard queue.commands.allSatisfy(\.isKeys) else {
            let elements = ReplyScanner.elements(bytes) ?? []
            return beginMixedTransaction(queue, keyReplies: elements.map { Array(bytes[$0]) })
        }
        if reply.count == 0, bytes.count > 64 << 10 { reply.buffer = OutputBuffer(bytes) } else { reply.raw(bytes) }
        completeCommand()
    }

    /// Counts the key commands of a transaction, and shows them to monitors. Returns false if it was not executed.
    private func account(_ queue: TransactionQueue, _ replies: UnsafeRawBufferPointer, since started: Instant) -> Bool {
        guard var (start, left) = ReplyScanner.firstElement(replies) else { return false }
        let each = (shard.now - started).nanoseconds / 1000 / UInt64(max(1, left))
        for (index, queued) in queue.commands.enumerated() where queued.isKeys && left > 0 {
            left -= 1
            let end = left == 0 ? replies.count : ReplyScanner.end(replies, from: start) ?? replies.count
            if shard.isMonitored { feedMonitors(queued.row, queue.arguments(at: index)) }
            countKeyCommand(
                queued.row,
                microseconds: each,
                reply: UnsafeRawBufferPointer(rebasing: replies[start..<end])
            )
            noteSlow(each, RESPConnection.shortened(queue.arguments(at: index)))
            count(queued.row)
            start = end
        }
        return true
    }

    private func beginMixedTransaction(_ queue: TransactionQueue, keyReplies: [[UInt8]]) {
        reply.array(queue.count)
        holdMessages()
        mixedTransaction = MixedTransaction(queue, keyReplies: keyReplies, exec: currentCommand)
        continueTransaction()
    }

    /// Consecutive publishes are in flight together, as in a pipeline, so that they share their syncs.
    private func mayFollowPublishes(_ mixed: MixedTransaction) -> Bool {
        guard pipeline.isPublishing, let row = mixed.nextRow(toRunAt: reply.count, within: shard.unread.memory.limit)
        else { return false }
        return rows[row].traits.contains(.publish) && pipeline.admitPublish(holdsMessages: false, shard.budget)
    }

    /// Runs the transaction's commands until one must wait. Called again when that command has its reply.
    func continueTransaction() {
        guard let mixed = mixedTransaction else { return }
        mixed.advance {
            while pipeline.isIdle || mayFollowPublishes(mixed) {
                switch mixed.next(mark: reply.count) {
                case .reply(let bytes): reply.raw(bytes)
                case .run where mixed.ownBytes > shard.unread.memory.limit:
                    fail("ERR reply too long: the transaction has reached its limit. This command was not executed")
                case .run(let row, let arguments): run(row, arguments)
                case .finish(let exec):
                    mixedTransaction = nil
                    currentCommand = exec
                    return completeCommand()
                }
            }
        }
    }
}
