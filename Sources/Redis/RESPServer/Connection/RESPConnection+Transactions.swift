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
        transaction.take()
        dropParts()
    }

    func unwatch() {
        transaction.unwatch()
        reply.ok()
    }

    /// Queues a command of a transaction.
    func enqueue(_ row: Int, _ arguments: [[UInt8]]) {
        let isKeys = registry.rows[row].traits.contains(.keys)
        let size = Transaction.size(of: arguments)
        let isLong = isKeys && isLong(size, inTransaction: true)
        if let error = refusalInTransaction(row, arguments, size: isLong ? 0 : size) {
            _ = refuse(row, error)
            return
        }
        if isLong { return enqueueLong(row, arguments) }
        transaction.add(Transaction.Queued(row: row, arguments: arguments, isKeys: isKeys))
        reply.simple("QUEUED")
        flushReply()
    }

    static func notInTransaction(_ name: String) -> String { "ERR Command '\(name)' not allowed inside a transaction" }

    private func refusalInTransaction(_ row: Int, _ arguments: [[UInt8]], size: Int) -> String? {
        if registry.rows[row].flags.contains(.noMulti) {
            return RESPConnection.notInTransaction(registry.commands[row].name)
        }
        guard transaction.hasCapacity(for: size, settings) else {
            return "ERR transaction too large: the limits are \(settings.transactionCommands) commands and "
                + "\(settings.transactionBytes) bytes"
        }
        guard registry.rows[row].traits.contains(.keys), case .refused(let text) = route(row, arguments) else {
            return nil
        }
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
            self.transaction.add(
                Transaction.Queued(row: row, arguments: short, isKeys: true, run: run, user: user, route: route)
            )
            self.reply.simple("QUEUED")
            self.flushReply()
            self.proceed()
        }
    }

    private func route(_ row: Int, _ arguments: [[UInt8]]) -> ListenerRole.Route {
        guard listenerRole.routesByKey else { return .partition(0, slot: nil) }
        return listenerRole.route(row, arguments, readsReplicas: client.has(.readsReplicas))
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
        let refusal = permissionError(transaction)
        let transaction = transaction.take()
        // No parts are left if the transaction was sent, because the key partition then owns them.
        defer { dropParts() }
        let watched = transaction.watches
        if transaction.isRefused {
            return fail("EXECABORT Transaction discarded because of previous errors.")
        }
        if let refusal { return fail("EXECABORT Transaction discarded because of: \(refusal)") }
        var home: (partition: Int, slot: UInt32?)?
        for queued in transaction.queue where queued.isKeys {
            switch queued.route ?? route(queued.row, queued.arguments) {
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
        runTransaction(transaction.queue, watched, partition)
    }

    /// The user's rules may have changed since the commands were queued.
    private func permissionError(_ transaction: Transaction) -> String? {
        // A long script was staged together with the rules at that time.
        if transaction.queue.contains(where: { $0.run != nil && $0.user !== client.user }) {
            return "ERR the user's permissions have changed since MULTI: try again"
        }
        guard !client.user.allowsEverything, !transaction.isRefused else { return nil }
        return transaction.queue.lazy.compactMap { queued in
            self.permissionError(self.registry.container(of: queued.row), queued.arguments)
        }.first
    }

    private func runTransaction(_ asQueued: [Transaction.Queued], _ watched: [WatchedKey], _ partition: Int) {
        var commands: [(database: Int, arguments: [[UInt8]])] = []
        var current = client.database
        let isReadOnly = !asQueued.contains { queued in
            let isLogged = registry.rows[queued.row].traits.contains(.logged) && !listenerRole.isReadOnly
            return queued.isKeys && (isLogged || queued.run != nil)
        }
        for queued in asQueued where queued.isKeys && isAudited(queued.row) { audit(queued.row, queued.arguments) }
        let queue = isReadOnly ? asQueued : asQueued.map(forwardedByKeys)
        for queued in queue {
            if queued.isKeys {
                commands.append((current, queued.run ?? withScriptRules(queued.row, queued.arguments)))
            } else if registry.commands[queued.row].name == "select",
                let number = databaseNumber(queued.arguments[1])
            {
                current = number
            }
        }
        if commands.isEmpty, watched.isEmpty { return beginMixedTransaction(queue, keyReplies: []) }
        var sent = KeyBatch(kind: .commands)
        sent.isRESP3 = version >= 3
        sent.isResumable = resumesBatches
        sent.items = [.transaction(watches: watched.map(\.watch), commands: commands)]
        _ = pipeline.takeParts()
        let rows = [UInt16(currentCommand.row)]
        send(
            Batch(
                rows: rows,
                bytes: sent.encoded(),
                partition: partition,
                ticket: 0,
                isReadOnly: isReadOnly,
                started: shard.now
            )
        )
        pipeline.awaitTransaction(queue)
        // It is safe to track the reads after sending, because no change can be reported within this turn.
        if tracking.isOn { for queued in queue where queued.isKeys { rememberReads(queued.row, queued.arguments) } }
    }

    func transactionAnswered(_ queue: [Transaction.Queued], _ bytes: [UInt8], since started: Instant) {
        guard let elements = ReplyScanner.elements(bytes) else {
            // A watched key has changed.
            reply.raw(bytes)
            return completeCommand()
        }

        let each = (shard.now - started).nanoseconds / 1000 / UInt64(max(1, elements.count))
        var next = 0
        for queued in queue where queued.isKeys && next < elements.count {
            if shard.isMonitored { feedMonitors(queued.row, queued.arguments) }
            countKeyCommand(queued.row, microseconds: each, reply: bytes[elements[next]])
            noteSlow(each, RESPConnection.shortened(queued.arguments))
            count(queued.row)
            next += 1
        }
        if queue.allSatisfy(\.isKeys) {
            if reply.count == 0, bytes.count > 64 << 10 { reply.bytes = bytes } else { reply.raw(bytes) }
            completeCommand()
        } else {
            beginMixedTransaction(queue, keyReplies: elements.map { Array(bytes[$0]) })
        }
    }

    private func beginMixedTransaction(_ queue: [Transaction.Queued], keyReplies: [[UInt8]]) {
        reply.array(queue.count)
        holdMessages()
        mixedTransaction = MixedTransaction(queue, keyReplies: keyReplies, exec: currentCommand)
        continueTransaction()
    }

    /// Consecutive publishes are in flight together, as in a pipeline, so that they share their syncs.
    private func mayFollowPublishes(_ mixed: MixedTransaction) -> Bool {
        guard pipeline.isPublishing, let row = mixed.nextRow(toRunAt: reply.count, within: shard.unread.memory.limit)
        else { return false }
        return registry.rows[row].traits.contains(.publish) && pipeline.admitPublish(holdsMessages: false, shard.budget)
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
                case .run(let command): run(command.row, command.arguments)
                case .finish(let exec):
                    mixedTransaction = nil
                    currentCommand = exec
                    return completeCommand()
                }
            }
        }
    }
}
