import DequeModule
import Hubs
import PeerProtocol
import Primitives
import RESP
import Rooms

/// A guaranteed publish that is being appended to a room's stream.
struct Append {
    var hub: Int
    var token: RequestToken
    var room: RoomName
    var key: ArraySlice<UInt8>
    var user: UserKey
    var body: ArraySlice<UInt8>
    var deadline: Instant
    /// Its idempotency key is new, and until then no other node will append a message with it.
    var reservedUntil = Instant.zero
    /// The position in the stream, once it is known.
    var position: Position?

    func isSame(as other: Append) -> Bool { hub == other.hub && token == other.token }
}

/// Guaranteed publishes, which become entries of streams.
extension Backplane {
    func append(_ hub: Int, _ token: RequestToken, _ command: ArraySlice<UInt8>, _ deadline: Instant) {
        func refuse(_ error: RequestError) { outbox.append(.hub(hub, .published(token, .failure(error)))) }
        let decoded = command.withUnsafeBytes { raw in
            try? PublishCommand(decoding: raw, of: command)
        }
        guard let decoded else { return refuse(.busy) }
        // Redis mode does not store the sequence numbers of producers, so stamps are refused instead of ignored.
        guard decoded.producer == nil else { return refuse(.refused(.limitReached)) }
        // Without Redis, stored rooms accept no messages, because nothing may be acknowledged that is not stored.
        guard !link.isFallback else { return refuse(.noQuorum) }
        guard pendingAppends < settings.pendingPublishes, let room = streamRoom(decoded.room) else {
            return refuse(.busy)
        }
        pendingAppends += 1
        room.lastUsed = now
        room.appends.append(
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
        pump(room)
    }

    func finish(_ append: Append, _ result: Result<PublishOutcome, RequestError>) {
        pendingAppends -= 1
        outbox.append(.hub(append.hub, .published(append.token, result)))
    }

    /// Sends the room's appends in order, as far as possible.
    func pump(_ room: StreamRoom) {
        guard isUp, room.returned.isEmpty, !room.isChecking, !room.appends.isEmpty else { return }
        guard room.state == .open else { return open(room) }
        while let first = room.appends.first {
            if !first.key.isEmpty, first.reservedUntil <= now { return check(first, room) }
            room.appends.removeFirst()
            room.inFlight += 1
            send(first, room)
        }
        refreshExpiry(room)
    }

    private func send(_ append: Append, _ room: StreamRoom) {
        let policy = policy(room.name)
        var arguments: [RESPArgument] = ["XADD", RESPArgument(room.key), "NOMKSTREAM"]
        if policy.retentionCount > 0 { arguments += ["MAXLEN", "=", RESPArgument(policy.retentionCount)] }
        arguments.append(RESPArgument("\(room.epoch)-*"))
        arguments += StreamEntry.fields(append.body, key: append.key, time: wall)
        if settings.waitReplicas > 0 {
            writerReplies.append(.append(append))
            hasUnwaitedAppends = true
            outbox.append(.send(.writer, RESPCommand(arguments), extraTimeout: .zero))
        } else {
            publish(.append(append), RESPCommand(arguments))
        }
    }

    /// Sets an expiry, so that Redis deletes the stream if nothing is written for as long as its messages are kept.
    func refreshExpiry(_ room: StreamRoom) {
        let retention = policy(room.name).retentionMilliseconds
        guard retention > 0, now >= room.expiresAt else { return }
        room.expiresAt = now + .milliseconds(max(1000, retention / 8))
        publish(.ignored, RESPCommand("PEXPIRE", RESPArgument(room.key), RESPArgument(retention)))
    }

    // MARK: Retention

    /// Redis trims a stream by its length only, so messages that are too old are looked for now and then. However many
    /// rooms there are, this is one small request at a time.
    func trimExpired() {
        guard isUp, !isTrimming else { return }
        var due: [StreamRoom] = []
        for case let room? in rooms where room.state == .open && now >= room.nextTrim {
            let retention = policy(room.name).retentionMilliseconds
            // With 100 rooms per look and ten looks a second, the first rooms must not be due again before the last.
            let pause = max(min(max(1000, retention / 16), 60_000), UInt64(rooms.count))
            room.nextTrim = now + .milliseconds(pause)
            if retention > 0 { due.append(room) }
            if due.count == 100 { break }
        }
        guard !due.isEmpty else { return }
        isTrimming = true
        pool(
            .oldest(due.map(\.name)),
            due.map { RESPCommand("XRANGE", RESPArgument($0.key), "-", "+", "COUNT", "1") }
        )
    }

    func foundOldest(_ names: [RoomName], _ values: [RESPValue]?) {
        let late = zip(names, values ?? []).filter { !expired($0, $1).isEmpty }.map(\.0)
        trim(late[...])
    }

    func foundExpired(_ names: ArraySlice<RoomName>, _ values: [RESPValue]?) {
        guard let name = names.first, let value = values?.last else { return isTrimming = false }
        let expired = expired(name, value)
        var commands: [RESPCommand] = []
        if let last = expired.last {
            let first = StreamID(last.id.milliseconds, last.id.sequence &+ 1)
            let key = RESPArgument(self.names.stream(of: name))
            commands = [RESPCommand("XTRIM", key, "MINID", "=", RESPArgument(first.description))]
        }
        trim(expired.count == Backplane.trimmedAtOnce ? names : names.dropFirst(), after: commands)
    }

    private static let trimmedAtOnce = 100

    /// Looks for the messages that have expired in the first of these rooms.
    private func trim(_ names: ArraySlice<RoomName>, after commands: [RESPCommand] = []) {
        if let name = names.first {
            let key = RESPArgument(self.names.stream(of: name))
            let look = RESPCommand("XRANGE", key, "-", "+", "COUNT", RESPArgument(Backplane.trimmedAtOnce))
            pool(.expired(names), commands + [look])
        } else {
            isTrimming = false
            if !commands.isEmpty { pool(.ignored, commands) }
        }
    }

    private func expired(_ name: RoomName, _ entries: RESPValue) -> [StreamEntry] {
        let limit = wall - min(wall, policy(name).retentionMilliseconds)
        let found = entries.elements?.compactMap(StreamEntry.init) ?? []
        return Array(found.prefix { $0.publication.timestamp <= limit })
    }

    // MARK: Answers

    /// Handles the answer to an XADD.
    func appended(_ append: Append, _ value: RESPValue) {
        guard let row = roomIndex[append.room], let room = rooms[row] else { return }
        room.inFlight -= 1
        if let id = StreamID(value) {
            var append = append
            append.position = room.position(at: id)
            if id.milliseconds == room.epoch { room.seen = max(room.seen, id.sequence &+ 1) }
            if settings.waitReplicas > 0 { awaitsReplicas.append(append) } else { acknowledge(append) }
        } else if value == .null || value.errorText?.hasPrefix("ERR The ID specified") == true {
            // The stream is gone, or has a newer epoch than this node knows.
            room.returned.append(append)
        } else if value.isBusy {
            room.returned.append(append)
            room.retryAt = now + Backplane.busyPause
        } else {
            refuse(append, value.errorText ?? "an unknown answer to XADD")
        }
        guard room.inFlight == 0 else { return }
        guard !room.returned.isEmpty else { return searchIfDue(room) }
        // The check concerns an append that is no longer the first.
        room.endCheck()
        room.appends = Deque(room.returned) + room.appends
        room.returned.removeAll()
        room.state = .closed
        pump(room)
    }

    /// Redis takes no messages, for example because it has no memory left.
    func refuse(_ append: Append, _ reason: String) {
        lastRefusal = (reason, now)
        emit(.refused(reason))
        finish(append, .failure(.refusedByRedis(reason)))
    }

    /// A script blocks the server and nothing was done. Tries again a little later.
    func postpone(_ room: StreamRoom) {
        room.state = .closed
        room.retryAt = now + Backplane.busyPause
    }

    private func acknowledge(_ append: Append) {
        guard let position = append.position else { return }
        counters.appended += 1
        lastRefusal = nil
        if !append.key.isEmpty {
            publish(
                .ignored,
                RESPCommand(
                    "SET",
                    RESPArgument(names.message(append.key, in: append.room)),
                    KeyRecord(StreamPosition.id(position), of: append.user).argument,
                    "XX",
                    "KEEPTTL"
                )
            )
        }
        finish(append, .success(.appended(position)))
    }

    // MARK: WAIT

    /// Sends one WAIT for all appends since the last one. Call it at the end of each turn.
    ///
    /// A WAIT holds up all that follows it. Only one is under way, so that an append reaches the stream within one
    /// `waitTimeout`, also when no replica answers.
    package func settle() {
        guard hasUnwaitedAppends, !isWaitingForReplicas else { return }
        hasUnwaitedAppends = false
        isWaitingForReplicas = true
        writerReplies.append(.wait)
        outbox.append(
            .send(
                .writer,
                RESPCommand(
                    "WAIT",
                    RESPArgument(settings.waitReplicas),
                    RESPArgument(settings.waitTimeout.milliseconds)
                ),
                extraTimeout: settings.waitTimeout
            )
        )
    }

    /// Handles the answer to a WAIT. All appends before it are already answered, because the connection answers in
    /// order.
    func waited(_ value: RESPValue) {
        isWaitingForReplicas = false
        let isReplicated = (value.number ?? 0) >= Int64(settings.waitReplicas)
        let batch = awaitsReplicas
        awaitsReplicas.removeAll()
        for append in batch {
            // Without enough replicas, the message is still in the master's stream, so the outcome is unknown.
            if isReplicated { acknowledge(append) } else { finish(append, .failure(.timeout)) }
        }
    }
}
