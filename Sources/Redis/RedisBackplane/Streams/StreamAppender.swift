import DequeModule
import Hubs
import Primitives
import RESP
import Rooms

/// Appends guaranteed publishes to their rooms' streams, and acknowledges them once enough replicas have them.
final class StreamAppender {
    private let context: BackplaneContext
    private let rooms: StreamRegistry
    private let retention: StreamRetention
    private let idempotency: IdempotencyChecker
    /// The number of appends, in all rooms, whose hub has not had a result yet.
    private var pendingCount = 0
    /// Appends that the master has stored, and that the next reply to a WAIT decides.
    private var awaitingReplicas: [Append] = []
    /// The streams that were appended to in this turn, for `SignalledTail`.
    private var unsignalled: Set<[UInt8]> = []
    private var needsWait = false
    private var isWaitInFlight = false

    init(_ context: BackplaneContext, rooms: StreamRegistry, retention: StreamRetention) {
        self.context = context
        self.rooms = rooms
        self.retention = retention
        idempotency = IdempotencyChecker(context)
    }

    var isIdle: Bool { pendingCount == 0 }

    // MARK: Sending

    func append(_ command: ArraySlice<UInt8>, hub: Int, token: RequestToken, deadline: Instant) {
        func fail(_ error: RequestError) { context.notify(hub, .published(token, .failure(error))) }
        let decoded = command.withUnsafeBytes { raw in
            try? PublishCommand(decoding: raw, of: command)
        }
        guard let decoded else { return fail(.busy) }
        // Redis mode does not store producers' sequence numbers, so it rejects them rather than silently ignoring them.
        guard decoded.producer == nil else { return fail(.producersUnsupported) }
        // Without Redis, stored rooms accept no messages, because only stored messages may be acknowledged.
        guard !context.link.isFallback else { return fail(.redisUnavailable) }
        guard pendingCount < context.settings.pendingPublishes, let room = rooms.findOrAdd(decoded.room) else {
            return fail(.busy)
        }
        pendingCount += 1
        room.lastUsed = context.now
        room.appends.enqueue(
            Append(
                hub: hub,
                token: token,
                room: room.name,
                key: decoded.idempotencyKey,
                user: decoded.author.user,
                body: decoded.body,
                deadline: deadline
            )
        )
        flush(room)
    }

    /// Sends the room's queued appends in order, up to the first one that needs an idempotency check.
    func flush(_ room: StreamRoom) {
        guard context.isUp, room.appends.canSend else { return }
        guard room.state == .open else { return rooms.open(room) }
        while let first = room.appends.first {
            if !first.key.isEmpty, first.reservedUntil <= context.now { return idempotency.check(first, in: room) }
            room.appends.markFirstSent()
            send(first, to: room)
        }
        retention.refreshExpiry(of: room)
    }

    private func send(_ append: Append, to room: StreamRoom) {
        let policy = context.policy(for: room.name)
        var arguments: [RESPArgument] = ["XADD", RESPArgument(room.key), "NOMKSTREAM"]
        if policy.retentionCount > 0 { arguments += ["MAXLEN", "=", RESPArgument(policy.retentionCount)] }
        arguments.append(RESPArgument("\(room.epoch)-*"))
        arguments += StreamEntry.fields(append.body, key: append.key, time: context.wall)
        if context.isCluster { unsignalled.insert(room.key) }
        if context.settings.waitReplicas > 0 {
            needsWait = true
            context.sendOnWriter(RESPCommand(arguments), for: .append(append))
        } else {
            context.sendOnPublisher(RESPCommand(arguments), for: .append(append))
        }
    }

    /// The first attempt may have timed out because no replica has the message, so a duplicate waits for replicas too.
    /// WAIT only covers the replication stream up to its own connection's last write, hence the barrier.
    private func confirm(duplicate: Append, at position: Position) {
        var append = duplicate
        append.position = position
        append.isDuplicate = true
        guard context.settings.waitReplicas > 0 else { return acknowledge(append) }
        needsWait = true
        var barrier = RESPCommand("SET", RESPArgument(context.names.barrier), "-", "PX", "60000")
        if context.isCluster {
            // Only the stream itself is sure to be on the same server, so add a consumer to it and remove it again.
            let key = RESPArgument(context.names.stream(of: append.room))
            let consumer = [key, RESPArgument(StreamPosition.epochGroup), RESPArgument(context.settings.seed)]
            context.sendOnWriter(RESPCommand(["XGROUP", "CREATECONSUMER"] + consumer), for: .ignored)
            barrier = RESPCommand(["XGROUP", "DELCONSUMER"] + consumer)
        }
        context.sendOnWriter(barrier, for: .barrier(append))
    }

    /// Sends one signal per stream, on the connection of the appends so that it follows them.
    func signalReaders() {
        guard !unsignalled.isEmpty else { return }
        for key in unsignalled.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            let signal = RESPCommand("SPUBLISH", RESPArgument(key), "")
            if context.settings.waitReplicas > 0 {
                context.sendOnWriter(signal, for: .ignored)
            } else {
                context.sendOnPublisher(signal, for: .ignored)
            }
        }
        unsignalled.removeAll(keepingCapacity: true)
    }

    /// Sends one WAIT for all appends since the last one.
    ///
    /// A WAIT blocks the commands after it. Only one is in flight, so that an append reaches the stream within one
    /// `waitTimeout` even if no replica responds.
    func waitForReplicas() {
        guard needsWait, !isWaitInFlight else { return }
        needsWait = false
        isWaitInFlight = true
        let replicas = context.settings.waitReplicas
        let timeout = context.settings.waitTimeout
        let command = RESPCommand("WAIT", RESPArgument(replicas), RESPArgument(timeout.milliseconds))
        context.sendOnWriter(command, for: .wait, extraTimeout: timeout)
    }

    // MARK: Replies

    /// Handles the reply to an XADD.
    func onAppendReply(_ value: RESPValue, for append: Append) {
        guard let room = rooms[append.room] else { return }
        room.appends.markReplied()
        if let id = StreamID(value) {
            var append = append
            append.position = room.position(at: id)
            if id.milliseconds == room.epoch { room.observe(offset: id.sequence &+ 1) }
            if !append.key.isEmpty { idempotency.record(id, of: append) }
            if context.settings.waitReplicas > 0 { awaitingReplicas.append(append) } else { acknowledge(append) }
        } else if value == .null || value.errorText?.hasPrefix("ERR The ID specified") == true {
            // The stream is gone, or has a newer epoch than this node knows.
            room.appends.retryLater(append)
        } else if value.isTransient || context.followRedirect(in: [value], for: room.name) {
            room.appends.retryLater(append)
            room.delayReopening(until: context.now + BackplaneContext.busyPause)
        } else {
            refuse(append, reason: value.errorText ?? "unexpected reply to XADD")
        }
        guard room.appends.inFlight == 0 else { return }
        guard room.appends.hasRejected else { return idempotency.searchIfDue(in: room) }
        room.appends.requeueRejected()
        room.close()
        flush(room)
    }

    func onBarrierReply(_ value: RESPValue, for append: Append) {
        if value.errorText == nil { awaitingReplicas.append(append) } else { finish(append, .failure(.timeout)) }
    }

    /// Fails the appends that wait for a stream which Redis refuses to open.
    func onOpeningRefused(_ room: StreamRoom, reason: String) {
        for append in room.appends.takeQueued() { refuse(append, reason: reason) }
    }

    /// Handles the reply to a WAIT. Replies arrive in order, so `awaitingReplicas` holds exactly the appends it covers.
    func onWaitReply(_ value: RESPValue) {
        isWaitInFlight = false
        let isReplicated = (value.number ?? 0) >= Int64(context.settings.waitReplicas)
        if isReplicated {
            if !awaitingReplicas.isEmpty { context.health.onStored() }
        } else {
            let cause = value.errorText ?? "\(value.number ?? 0) replicas confirmed a message in time"
            let reason = "redis.wait_replicas is \(context.settings.waitReplicas), but WAIT failed: \(cause)"
            context.health.onFailure(reason, at: context.now)
            context.emit(.refused(reason))
        }
        for append in awaitingReplicas {
            // Without enough replicas, the message is still in the master's stream, so the outcome is unknown.
            if isReplicated { acknowledge(append) } else { finish(append, .failure(.timeout)) }
        }
        awaitingReplicas.removeAll()
    }

    func onCheckReply(_ value: RESPValue?, for append: Append) {
        guard let room = rooms[append.room] else { return }
        apply(idempotency.onCheckReply(value, for: append, in: room), to: room)
    }

    func onSearchReply(_ values: [RESPValue]?, for append: Append) {
        guard let room = rooms[append.room] else { return }
        apply(idempotency.onSearchReply(values, for: append, in: room), to: room)
    }

    private func apply(_ verdict: IdempotencyChecker.Verdict, to room: StreamRoom) {
        switch verdict {
        case .wait: return
        case .proceed: break
        case .duplicate(let append, let position): confirm(duplicate: append, at: position)
        case .refused(let append, let reason): refuse(append, reason: reason)
        case .timedOut(let append): finish(append, .failure(.timeout))
        }
        flush(room)
    }

    // MARK: Time and the link

    /// Repeats the room's duplicate search if one is due, and fails appends that could not be sent in time.
    func sweep(_ room: StreamRoom) {
        idempotency.searchIfDue(in: room)
        while let append = room.appends.popExpired(at: context.now) { finish(append, .failure(.redisUnavailable)) }
    }

    /// The outcome of sent appends is unknown. The others have had no effect, and wait for the next link unless the
    /// node has fallen back to local delivery.
    func onLinkLost(inFlight: [Append]) {
        unsignalled.removeAll()
        needsWait = false
        isWaitInFlight = false
        for append in awaitingReplicas + inFlight { finish(append, .failure(.timeout)) }
        awaitingReplicas.removeAll()
        for case let room? in rooms.slots {
            room.appends.onLinkLost()
            guard context.link.isFallback else { continue }
            for append in room.appends.takeQueued() { finish(append, .failure(.redisUnavailable)) }
        }
    }

    func onReleased(_ room: StreamRoom) { pendingCount -= room.appends.count }
    func onAdopted(_ room: StreamRoom) { pendingCount += room.appends.count }

    // MARK: Results

    private func acknowledge(_ append: Append) {
        guard let position = append.position else { return }
        guard !append.isDuplicate else { return finish(append, .success(.duplicate(position))) }
        context.counters.appended += 1
        context.health.onStored()
        finish(append, .success(.appended(position)))
    }

    /// Fails an append that Redis has refused, for example because it is out of memory.
    private func refuse(_ append: Append, reason: String) {
        let reason = context.health.setupProblem ?? reason
        context.health.onFailure(reason, at: context.now)
        context.emit(.refused(reason))
        finish(append, .failure(.refusedByRedis(reason)))
    }

    private func finish(_ append: Append, _ result: Result<PublishOutcome, RequestError>) {
        assert(pendingCount > 0)
        pendingCount -= 1
        context.notify(append.hub, .published(append.token, result))
    }
}
