import DequeModule
import Hubs
import PeerProtocol
import Primitives
import RESP
import Rooms

/// A room whose messages are stored.
final class StreamRoom {
    enum State {
        /// The state of the stream is unknown.
        case closed
        case opening
        /// `epoch` is the stream's epoch, as far as this node knows.
        case open
    }

    let name: RoomName
    let key: [UInt8]
    let reader: Int
    var state = State.closed
    /// Nil until the stream was read for the first time.
    var lineage: StreamLineage?
    /// The offset that the reader delivers next. Only valid while `isRead` is true.
    var next: UInt64 = 0
    /// The highest offset of this epoch that this node has seen. If the stream ends before it, messages were lost.
    var seen: UInt64 = 0
    /// Hubs with subscribers that know the room's position.
    var hubs: [Int] = []
    /// Hubs that wait for the room's position.
    var waiting: [Int] = []
    var appends: Deque<Append> = []
    /// The number of appends without an answer, and the appends that the stream has refused, in order.
    var inFlight = 0
    var returned: [Append] = []
    /// The idempotency key of the first append is being checked, and the others wait behind it.
    var isChecking = false
    /// The stream has to be searched again for the first append.
    var isSearchDue = false
    var retryAt = Instant.zero
    var lastUsed = Instant.zero
    var expiresAt = Instant.zero
    /// When to look for messages that are too old.
    var nextTrim = Instant.zero

    init(name: RoomName, key: [UInt8], reader: Int) {
        self.name = name
        self.key = key
        self.reader = reader
    }

    /// The stream's current epoch, or 0 if it is unknown.
    var epoch: UInt64 { lineage?.current.number ?? 0 }
    /// The reader reads this room.
    var isRead: Bool { state == .open && !hubs.isEmpty }
    /// The position of an entry, in the current epoch if the entry belongs to its numbering.
    func position(at id: StreamID) -> Position {
        if let lineage, let offset = lineage.offset(ofEntry: id) { return Position(epoch: epoch, offset: offset) }
        return Position(epoch: id.milliseconds, offset: id.sequence &+ 1)
    }

    var isIdle: Bool { hubs.isEmpty && waiting.isEmpty && appends.isEmpty && inFlight == 0 && state != .opening }
}

/// A dedicated connection that reads streams, with one XREAD at a time.
struct StreamReader {
    /// The connection's id at the server, for CLIENT UNBLOCK.
    var client: Int64 = 0
    var isReading = false
    /// The current XREAD does not include all rooms and has to be interrupted.
    var isStale = false
    var nextUnblock = Instant.zero
}

extension Backplane {
    // MARK: Rooms

    func streamRoom(_ name: RoomName) -> StreamRoom? {
        if let row = roomIndex[name] { return rooms[row] }
        guard roomIndex.count < settings.rooms else { return nil }
        let owned = name.compacted()
        let room = StreamRoom(
            name: owned,
            key: names.stream(of: owned),
            reader: Int(owned.slot) % readers.count
        )
        if let free = freeRooms.popLast() {
            rooms[free] = room
            roomIndex[owned] = free
        } else {
            roomIndex[owned] = rooms.count
            rooms.append(room)
        }
        room.lastUsed = now
        return room
    }

    func registerStream(_ hub: Int, _ name: RoomName) {
        // If there are too many rooms, there is no answer, and the hub's own timeout applies.
        guard let room = streamRoom(name), !room.hubs.contains(hub), !room.waiting.contains(hub) else { return }
        room.waiting.append(hub)
        // Without Redis, a new subscriber begins at the last position that this node has read. Reading continues from
        // there later.
        if room.isRead || (link.isFallback && room.epoch > 0 && room.next > 0) {
            answerWaiting(room, first: room.next)
        } else {
            open(room)
        }
    }

    func unregisterStream(_ hub: Int, _ name: RoomName) {
        guard let row = roomIndex[name], let room = rooms[row] else { return }
        room.hubs.removeAll { $0 == hub }
        room.waiting.removeAll { $0 == hub }
        room.lastUsed = now
    }

    private func answerWaiting(_ room: StreamRoom, first: UInt64) {
        let head = RoomHead(epoch: room.epoch, first: first, next: room.next)
        let former = room.lineage?.former ?? []
        for hub in room.waiting {
            outbox.append(.hub(hub, .registered(room.name, head: head, live: true, former: former)))
        }
        room.hubs += room.waiting
        room.waiting.removeAll()
        read(room.reader)
    }

    /// Returns the commands that create the stream if it does not exist, and read its epoch, its ends and its cursors.
    func openCommands(_ key: [UInt8], after epoch: UInt64) -> [RESPCommand] {
        let created = StreamID(max(wall, epoch &+ 1), 0)
        let name = RESPArgument(key)
        return [
            RESPCommand("XGROUP", "CREATE", name, "vencejo", RESPArgument(created.description), "MKSTREAM"),
            RESPCommand("XINFO", "GROUPS", name), RESPCommand("XINFO", "STREAM", name),
        ]
    }

    /// Limits the lifetime of a stream, even if it was only read and never written.
    func boundCommands(_ room: RoomName) -> [RESPCommand] {
        let retention = policy(room).retentionMilliseconds
        guard retention > 0 else { return [] }
        return [
            RESPCommand("PEXPIRE", RESPArgument(names.stream(of: room)), RESPArgument(retention), "NX")
        ]
    }

    func open(_ room: StreamRoom) {
        guard isUp, room.state != .opening, now >= room.retryAt else { return }
        room.state = .opening
        pool(.open(room.name), openCommands(room.key, after: room.epoch) + boundCommands(room.name))
    }

    func opened(_ name: RoomName, _ values: [RESPValue]?) {
        guard let row = roomIndex[name], let room = rooms[row], room.state == .opening else { return }
        guard let values, values.count >= 3, let stream = StreamHead(groups: values[1], stream: values[2]) else {
            return refuseOpening(room, values)
        }
        // The room stays in the state `opening` until the renewal is finished.
        guard !needsRenewal(stream, room) else { return renew(name, .open) }
        let head = stream.head
        let isSameEpoch = room.epoch == head.epoch
        room.state = .open
        room.lastUsed = now
        room.lineage = stream.lineage
        room.seen = head.next - 1
        if !room.hubs.isEmpty {
            if isSameEpoch {
                // Messages may have been trimmed while this node could not read. The subscribers are told about this
                // gap.
                let next = max(room.next, min(head.first, head.next))
                room.next = next
                for hub in room.hubs { outbox.append(.hub(hub, .resumed(name, epoch: room.epoch, next: next))) }
                read(room.reader)
            } else {
                // The history has changed, so an old position may belong to a message that the subscriber has not seen.
                reset(room)
            }
        }
        if !room.waiting.isEmpty {
            if room.hubs.isEmpty { room.next = head.next }
            answerWaiting(room, first: min(head.first, room.next))
        }
        pump(room)
    }

    /// Opening the stream has failed. It is tried again after 500 ms.
    func refuseOpening(_ room: StreamRoom, _ values: [RESPValue]?) {
        room.state = .closed
        room.retryAt = now + .milliseconds(500)
        guard let values else { return }
        // BUSYGROUP only means that the group exists already. The first other error is the cause of those that follow.
        let error = values.lazy.compactMap(\.errorText).first { !$0.hasPrefix("BUSYGROUP") }
        emit(.refused(error ?? "a stream without the group of its epoch"))
    }

    private func reset(_ room: StreamRoom) {
        counters.resets += 1
        emit(.roomReset(room.name.description))
        for hub in room.hubs { outbox.append(.hub(hub, .roomReset(room.name))) }
        room.hubs.removeAll()
    }

    // MARK: Read

    /// Makes a reader read all its rooms.
    func read(_ index: Int) {
        guard isUp else { return }
        if readers[index].isReading {
            guard !readers[index].isStale else { return }
            readers[index].isStale = true
            return unblock(index)
        }
        var keys: [RESPArgument] = []
        var ids: [RESPArgument] = []
        for case let room? in rooms where room.reader == index && room.isRead {
            keys.append(RESPArgument(room.key))
            ids.append(
                RESPArgument(StreamPosition.id(Position(epoch: room.epoch, offset: room.next - 1)).description)
            )
        }
        guard !keys.isEmpty else { return }
        readers[index].isReading = true
        readers[index].isStale = false
        let head: [RESPArgument] = [
            "XREAD", "COUNT", RESPArgument(settings.readCount), "BLOCK", RESPArgument(settings.readBlock.milliseconds),
            "STREAMS",
        ]
        outbox.append(.send(.reader(index), RESPCommand(head + keys + ids), extraTimeout: settings.readBlock))
    }

    /// Interrupts an XREAD. If the server has not received the XREAD yet, this has no effect, and `tickStreams` repeats
    /// it.
    private func unblock(_ index: Int) {
        readers[index].nextUnblock = now + .milliseconds(100)
        pool(.ignored, [RESPCommand("CLIENT", "UNBLOCK", RESPArgument(readers[index].client))])
    }

    /// Handles the result of an XREAD: a map of keys to entries in RESP3, an array of pairs in RESP2, or null if there
    /// were no entries.
    func onEntries(_ index: Int, _ value: RESPValue) {
        readers[index].isReading = false
        switch value {
        case .map(let parts):
            var row = 0
            while row + 1 < parts.count {
                deliver(parts[row], parts[row + 1])
                row += 2
            }
        case .array(let pairs):
            for pair in pairs {
                guard let parts = pair.elements, parts.count == 2 else { continue }
                deliver(parts[0], parts[1])
            }
        case .error(let text):
            // One of the keys may have another type, for example. The rooms are opened again one by one.
            emit(.refused(text))
            for case let room? in rooms where room.reader == index && room.isRead {
                room.state = .closed
                room.retryAt = now + .milliseconds(500)
            }
        default: break
        }
        read(index)
    }

    private func deliver(_ key: RESPValue, _ entries: RESPValue) {
        guard let name = key.bytes.flatMap({ names.room(ofStream: $0) }), let row = roomIndex[name],
            let room = rooms[row], room.isRead
        else { return }
        var publications: [Publication] = []
        for entry in (entries.elements ?? []).lazy.compactMap(StreamEntry.init) {
            guard entry.id.milliseconds == room.epoch else {
                // The stream has begun a new epoch while it was being read.
                room.state = .closed
                open(room)
                break
            }
            if entry.publication.offset >= room.next { publications.append(entry.publication) }
        }
        guard let last = publications.last else { return }
        room.next = last.offset + 1
        room.seen = max(room.seen, last.offset)
        counters.read += UInt64(publications.count)
        counters.broadcasts += UInt64(publications.count)
        for hub in room.hubs {
            outbox.append(.hub(hub, .publications(room.name, epoch: room.epoch, publications)))
        }
    }

    // MARK: Fetch

    /// Handles a hub's read of a history, of missed messages or of a consumer's cursor.
    func fetch(_ hub: Int, _ fetch: RoomRequest.Fetch) {
        guard isUp else {
            return outbox.append(.hub(hub, .fetched(token: fetch.token, fetch.room, .failure(.noQuorum))))
        }
        // If this node does not read the room, the first answer gives the epochs.
        let known = roomIndex[fetch.room].flatMap { rooms[$0] }.flatMap { $0.state == .open ? $0.lineage : nil }
        ask(hub, fetch, known, tries: 1)
    }

    /// Asks for the stream's state, and for the messages if the ids of their entries are known.
    func ask(_ hub: Int, _ fetch: RoomRequest.Fetch, _ lineage: StreamLineage?, tries: Int) {
        let key = names.stream(of: fetch.room)
        var commands = openCommands(key, after: 0)
        if fetch.limit > 0, fetch.from > 0, let lineage {
            commands.append(
                RESPCommand(
                    "XRANGE",
                    RESPArgument(key),
                    RESPArgument(lineage.id(of: fetch.from).description),
                    RESPArgument(StreamID(lineage.current.number, .max).description),
                    "COUNT",
                    RESPArgument(min(Int(fetch.limit), settings.historyLimit))
                )
            )
        }
        pool(.fetch(hub: hub, fetch, lineage, tries: tries), commands + (tries == 1 ? boundCommands(fetch.room) : []))
    }

    func fetched(
        _ hub: Int,
        _ fetch: RoomRequest.Fetch,
        _ lineage: StreamLineage?,
        tries: Int,
        _ values: [RESPValue]?
    ) {
        let room = roomIndex[fetch.room].flatMap { rooms[$0] }
        guard let values, values.count >= 3, let stream = StreamHead(groups: values[1], stream: values[2]) else {
            return refuse(hub, fetch)
        }
        if needsRenewal(stream, nil) {
            return tries < 4 ? renew(fetch.room, .fetch(hub: hub, fetch, tries: tries + 1)) : refuse(hub, fetch)
        }
        if let room, room.state == .open, !room.hubs.isEmpty, room.epoch != stream.head.epoch {
            room.state = .closed
            open(room)
        }
        let isWanted =
            fetch.limit > 0 && (1..<stream.head.next).contains(fetch.from)
            && (fetch.epoch == 0 || fetch.epoch == stream.head.epoch)
        if isWanted, lineage != stream.lineage {
            return tries < 4 ? ask(hub, fetch, stream.lineage, tries: tries + 1) : refuse(hub, fetch)
        }
        var reply = FetchReply(
            partition: fetch.partition,
            token: fetch.token,
            room: fetch.room,
            status: .ok,
            head: stream.head
        )
        // Version 0.2.0 has stored consumers without their users.
        let cursor = stream.cursor(of: fetch.consumer) ?? stream.cursor(of: ConsumerName.withoutUser(fetch.consumer))
        if !fetch.consumer.isEmpty, let cursor {
            reply.cursor = cursor.offset
            reply.isCursorOfFormerEpoch = cursor.isOfFormerEpoch
            reply.failures = stream.failures(of: fetch.consumer)
        }
        if isWanted, values.count > 3 {
            reply.lineage = stream.lineage.origins
            reply.publications = (values[3].elements ?? []).compactMap { StreamEntry($0)?.publication }
        }
        outbox.append(.hub(hub, .fetched(token: fetch.token, fetch.room, .success(reply))))
    }

    func refuse(_ hub: Int, _ fetch: RoomRequest.Fetch) {
        outbox.append(.hub(hub, .fetched(token: fetch.token, fetch.room, .failure(.busy))))
    }

    // MARK: Consumers

    /// Stores the cursor of a named consumer, as the last-delivered id of its own consumer group. Cursors are gathered
    /// and written once a second.
    func acknowledge(_ update: CursorUpdate, isUrgent: Bool) {
        cursors.note(update)
        if isUrgent {
            nextCursorFlush = now
            flushCursors()
        }
    }

    /// Stores the positions of consumers without delay. Returns whether Redis has answered everything that concerns
    /// stored rooms.
    package func settleStreams() -> Bool {
        nextCursorFlush = now
        flushCursors()
        return pendingAppends == 0 && cursors.isEmpty && poolRequests.isEmpty
    }

    private func flushCursors() {
        guard isUp, now >= nextCursorFlush, !cursors.isEmpty else { return }
        nextCursorFlush = now + .seconds(1)
        var commands: [RESPCommand] = []
        for update in cursors.take() {
            let key = RESPArgument(names.stream(of: update.room))
            func set(_ group: [UInt8], to id: StreamID) {
                // The first command fails if the group exists already.
                for verb: RESPArgument in ["CREATE", "SETID"] {
                    commands.append(RESPCommand("XGROUP", verb, key, RESPArgument(group), RESPArgument(id.description)))
                }
            }
            set(RedisNames.group(update.consumer), to: StreamPosition.id(update.position))
            guard update.details.failures != .zero else { continue }
            let attempts = StreamPosition.id(update.details.failures, in: update.position.epoch)
            set(RedisNames.attemptsGroup(update.consumer), to: attempts)
        }
        pool(.ignored, commands)
    }

    // MARK: Time and the link

    func tickStreams() {
        flushCursors()
        for index in readers.indices
        where readers[index].isReading && readers[index].isStale && now >= readers[index].nextUnblock {
            unblock(index)
        }
        guard now >= nextSweep else { return }
        nextSweep = now + .milliseconds(100)
        trimExpired()
        for row in rooms.indices {
            guard let room = rooms[row] else { continue }
            if isUp, room.state == .closed, !room.hubs.isEmpty || !room.waiting.isEmpty || !room.appends.isEmpty {
                open(room)
            }
            if isUp, room.isRead { refreshExpiry(room) }
            searchIfDue(room)
            while let first = room.appends.first, first.deadline <= now, !room.isChecking {
                finish(room.appends.removeFirst(), .failure(.noQuorum))
            }
            // Idle rooms are remembered for a while, so that publishers without a subscription need not read the state
            // each time.
            if room.isIdle, now - room.lastUsed > .seconds(60) {
                roomIndex[room.name] = nil
                rooms[row] = nil
                freeRooms.append(row)
            }
        }
    }

    func restoreStreams() {
        for case let room? in rooms {
            room.state = .closed
            room.retryAt = .zero
            room.expiresAt = .zero
            if !room.isIdle { open(room) }
        }
    }

    /// The link is lost. Publishes without an answer have an unknown outcome. Those that were not sent have had no
    /// effect.
    func loseStreams() {
        hasUnwaitedAppends = false
        isWaitingForReplicas = false
        var unknown = awaitsReplicas
        awaitsReplicas.removeAll()
        for case .append(let append) in publisherReplies { unknown.append(append) }
        for case .append(let append) in writerReplies { unknown.append(append) }
        for append in unknown { finish(append, .failure(.timeout)) }
        for index in readers.indices { readers[index] = StreamReader() }
        for case let room? in rooms {
            room.state = .closed
            room.inFlight = 0
            room.endCheck()
            room.appends = Deque(room.returned) + room.appends
            room.returned.removeAll()
            // The next master may not know the keys that were reserved.
            for index in room.appends.indices { room.appends[index].reservedUntil = .zero }
            guard link.isFallback else { continue }
            for append in room.appends { finish(append, .failure(.noQuorum)) }
            room.appends.removeAll()
        }
    }
}
