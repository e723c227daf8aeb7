import EventLoops
import Primitives
import Rooms
import Sessions

@testable import Hubs

/// A broker of one node in memory: rooms keep everything, every call is answered in the same tick, or not at all while
/// `isSilent`. Rooms that begin with "live:" are not stored. Confined to the shard's loop.
final class FakeBroker: EdgeBroker, @unchecked Sendable {
    struct Room {
        var name: RoomName
        var epoch: UInt64
        var log: [Publication] = []
        var live: [UInt32] = []
        /// Sessions that were paused, and the next offset that they need.
        var paused: [(SessionID, UInt64)] = []
        /// Retention has removed everything below this offset.
        var first: UInt64 = 1
    }

    var rooms: [Room] = []
    var isBackedUp = false
    var acceptsEdits = true
    var acceptsOrigins = false
    var featureLevel = FeatureLevel.initial
    let shedder = LoadShedder()
    var generations: [UInt32] = []
    var isOpen: [Bool] = []
    var directives: [EdgeDirective] = []
    /// Publishes are not answered.
    var isSilent = false
    var silenced: [RequestToken] = []
    /// Rooms without an owner: subscribes wait until `find`.
    var ownerless: Set<String> = []
    private var waiting: [(token: RequestToken, room: RoomName, options: SubscribeOptions)] = []
    var nextError: RequestError?
    var nextOutcome: PublishOutcome?
    var onSubscribe: () -> Void = {}
    /// False after a reload has made all rooms best-effort.
    var storesRooms = true
    var priorities: [String: RoomPriority] = [:]
    var maxSessions = 10_000
    var retention: (count: UInt64, milliseconds: UInt64) = (0, 0)
    var pauses = 0
    /// The offset at which each session's next subscription starts.
    var rewinds: [SessionID: UInt64] = [:]
    /// The names of the cursors that were asked for.
    var consumers: [[UInt8]] = []
    var wall: Timestamp { WallClock.now() }
    var publishTimestampShift: UInt64 = 0
    var members: [(room: RoomName, session: SessionID, member: PresenceMember, watches: Bool)] = []
    var queries: [PresenceQuery] = []
    var operations: [RoomOperation] = []
    /// What reads report about durable streams. Writes do not change it.
    var streams: [RoomName: StreamStatus] = [:]
    var nextPage: Result<PresencePage, PresenceError>?
    /// How far another consumer with the same cursor has come.
    var storedCursor: UInt64 = 0
    var storedFailures = 0
    private(set) var acknowledged: UInt64 = 0
    private(set) var subscriptions: [SubscribeOptions] = []
    private(set) var authors: [Author] = []
    private(set) var failures: [FailedAttempts] = []
    private var tables: [RoomName: KeyedTable] = [:]
    private(set) var terms: [TableTerms] = []
    /// The changes to messages, which are all accepted. Rooms that begin with "edit:" are editable.
    private(set) var edits: [PublishCommand] = []
    private(set) var foldedReads = 0
    /// If set, folded reads return these, and a subscription that asks for the latest publication gets it.
    var foldedPage: [Publication]?
    private(set) var visits: [VisitChange] = []
    private(set) var rosters: [UInt64: RoomName] = [:]

    var openSessions: Int { isOpen.count { $0 } }

    func isBackedUp(for priority: RoomPriority) -> Bool { isBackedUp }

    var knowsCluster = true
    var memory = MemoryPressure.normal
    var defersInputAfter = Instant.distantFuture
    var savesCursors = true

    func saveCursors(of session: SessionID) -> Bool { savesCursors }

    func openSession() -> SessionID? {
        guard openSessions < maxSessions else { return nil }
        if let slot = isOpen.firstIndex(of: false) {
            isOpen[slot] = true
            generations[slot] += 1
            return SessionID(slot: UInt32(slot), generation: generations[slot])
        }
        isOpen.append(true)
        generations.append(1)
        return SessionID(slot: UInt32(isOpen.count - 1), generation: 1)
    }

    /// Nil: jobs run at once.
    var heldJobs: [WorkBudget.Job]?

    func perform(_ share: WorkBudget.Share, _ job: @escaping WorkBudget.Job) {
        if heldJobs == nil { _ = job(.max) } else { heldJobs?.append(job) }
    }

    func closeSession(_ session: SessionID) {
        isOpen[Int(session.slot)] = false
        waiting.removeAll { $0.token.session == session }
        members.removeAll { $0.session == session }
        for index in rooms.indices {
            rooms[index].live.removeAll { $0 == session.slot }
            rooms[index].paused.removeAll { $0.0 == session }
        }
    }

    func index(of name: RoomName) -> Int {
        if let index = rooms.firstIndex(where: { $0.name == name }) { return index }
        rooms.append(Room(name: name.compacted(), epoch: 0xabc0 + UInt64(rooms.count)))
        return rooms.count - 1
    }

    func publish(
        _ token: RequestToken,
        room: RoomName,
        body: ArraySlice<UInt8>,
        producer: ProducerStamp?,
        idempotencyKey: ArraySlice<UInt8>,
        author: Author
    ) {
        authors.append(author)
        if isSilent { return silenced.append(token) }
        if let error = nextError {
            nextError = nil
            return directives.append(.published(token, .failure(error)))
        }
        if let outcome = nextOutcome {
            nextOutcome = nil
            return directives.append(.published(token, .success(outcome)))
        }
        let position = append(room, Array(body)[...])
        directives.append(.published(token, .success(.appended(position))))
    }

    @discardableResult
    func append(_ name: RoomName, _ body: ArraySlice<UInt8>) -> Position {
        let index = index(of: name)
        let isStored = policy(for: name).deliveryClass.isLogged
        let publication = Publication(
            offset: isStored ? UInt64(rooms[index].log.count + 1) : 0,
            timestamp: wall - publishTimestampShift,
            body: body
        )
        if isStored { rooms[index].log.append(publication) }
        directives.append(.broadcast(HubRoomID(index), publication))
        return Position(epoch: isStored ? rooms[index].epoch : 0, offset: publication.offset)
    }

    func subscribe(_ token: RequestToken, room: RoomName, options: SubscribeOptions) {
        onSubscribe()
        if let error = nextError {
            nextError = nil
            return directives.append(.subscribed(token, room, .failure(error)))
        }
        subscriptions.append(options)
        if !options.consumer.isEmpty { consumers.append(options.consumer) }
        if ownerless.contains(room.description) { return waiting.append((token, room.compacted(), options)) }
        let index = index(of: room)
        let isStored = policy(for: room).deliveryClass.isLogged
        var options = options
        if let next = rewinds.removeValue(forKey: token.session) {
            options.recover = Position(epoch: rooms[index].epoch, offset: next - 1)
        }
        if options.takesOver {
            let next = rooms[index].paused.first { $0.0 == token.session }?.1 ?? UInt64(rooms[index].log.count + 1)
            if isStored, options.recover == nil, !options.fromBeginning {
                options.recover = Position(epoch: rooms[index].epoch, offset: next - 1)
            }
            rooms[index].live.removeAll { $0 == token.session.slot }
            rooms[index].paused.removeAll { $0.0 == token.session }
        } else if rooms[index].live.contains(token.session.slot) {
            return directives.append(.subscribed(token, room, .failure(.alreadySubscribed)))
        }
        var offset = UInt64(rooms[index].log.count)
        var recovered = false
        var gap: Gap?
        if let position = options.recover, isStored {
            if position.epoch != rooms[index].epoch {
                gap = Gap(from: position.offset + 1, to: offset, reason: .epoch)
            } else if position.offset + 1 < rooms[index].first {
                gap = Gap(from: position.offset + 1, to: rooms[index].first - 1, reason: .trimmed)
                offset = rooms[index].first - 1
            } else {
                recovered = true
                offset = position.offset
            }
        } else if options.fromBeginning {
            offset = rooms[index].first - 1
        } else if options.latestOnly, foldedPage != nil, offset > 0 {
            offset -= 1
        }
        let publications = rooms[index].log.filter { $0.offset > offset }
        rooms[index].live.append(token.session.slot)
        var result = SubscribeResult(
            room: HubRoomID(index),
            isStored: isStored,
            epoch: isStored ? rooms[index].epoch : 0,
            offset: offset,
            publications: publications,
            wasRecovering: options.recover != nil,
            recovered: recovered,
            gap: gap
        )
        result.failedAttempts = storedFailures
        directives.append(.subscribed(token, room, .success(result)))
    }

    /// The room has an owner again.
    func find(_ room: String) {
        ownerless.remove(room)
        let found = waiting.filter { $0.room.description == room }
        waiting.removeAll { $0.room.description == room }
        for waiter in found { subscribe(waiter.token, room: waiter.room, options: waiter.options) }
    }

    private(set) var unsubscribed: [RoomName] = []

    func unsubscribe(_ session: SessionID, room: RoomName) -> Bool {
        unsubscribed.append(room)
        waiting.removeAll { $0.token.session == session && $0.room == room }
        if let row = members.firstIndex(where: { $0.session == session && $0.room == room }) {
            let member = members.remove(at: row).member
            announce([.left(member)], in: room.description)
        }
        let index = index(of: room)
        let before = rooms[index].live.count
        rooms[index].live.removeAll { $0 == session.slot }
        return rooms[index].live.count < before
    }

    func unacknowledged(_ token: RequestToken, room: RoomName, since: Position, limit: Int) {
        history(token, room: room, since: since, limit: limit, reverse: false)
        guard case .history(_, _, .success(var page))? = directives.last else { return }
        page.cursor = storedCursor
        directives[directives.count - 1] = .history(token, room, .success(page))
    }

    func history(_ token: RequestToken, room: RoomName, since: Position?, limit: Int, reverse: Bool) {
        guard policy(for: room).deliveryClass.isLogged else {
            return directives.append(.history(token, room, .failure(.notStored)))
        }
        let index = index(of: room)
        var found = rooms[index].log.filter { $0.offset > (since?.offset ?? 0) }
        if reverse { found = Array(rooms[index].log.filter { $0.offset < (since?.offset ?? .max) }.reversed()) }
        var page = HistoryResult(
            epoch: rooms[index].epoch,
            offset: UInt64(rooms[index].log.count),
            publications: Array(found.prefix(limit))
        )
        page.stream = streams[room]
        directives.append(.history(token, room, .success(page)))
    }

    /// Nothing is folded, except by `foldedPage`.
    func foldedHistory(_ token: RequestToken, room: RoomName, since: Position?, limit: Int, reverse: Bool) {
        foldedReads += 1
        if let foldedPage {
            let known = rooms[index(of: room)]
            let page = HistoryResult(epoch: known.epoch, offset: UInt64(known.log.count), publications: foldedPage)
            return directives.append(.history(token, room, .success(page)))
        }
        history(token, room: room, since: since, limit: limit, reverse: reverse)
    }

    func acknowledge(_ session: SessionID, room: RoomName, position: Position) throws(RequestError) -> UInt64 {
        let index = index(of: room)
        guard rooms[index].live.contains(session.slot) else { throw .notSubscribed }
        guard position.epoch == rooms[index].epoch else { throw .badPosition }
        defer { acknowledged = max(acknowledged, position.offset) }
        return position.offset - min(position.offset, acknowledged)
    }

    func storeCursor(_ session: SessionID, _ room: HubRoomID, failures: FailedAttempts) -> Bool {
        if failures != .zero { self.failures.append(failures) }
        return false
    }

    func enter(_ session: SessionID, room: RoomName, as member: PresenceMember, watches: Bool) {
        members.append((room, session, member, watches))
        announce([.joined(member)], in: room.description)
    }

    func announce(_ events: [PresenceEvent], in room: String) {
        let watchers = members.filter { $0.room == RoomName(room) && $0.watches }.map(\.session)
        directives.append(.presenceChanged(RoomName(room), events, for: watchers))
        for (serial, name) in rosters where name == RoomName(room) { directives.append(.roster(serial, events)) }
    }

    func describe(_ session: SessionID, room: RoomName, by data: ArraySlice<UInt8>) -> Bool {
        guard let row = members.firstIndex(where: { $0.session == session && $0.room == room }) else { return false }
        members[row].member = members[row].member.with(data: data)
        announce([.updated(members[row].member)], in: room.description)
        return true
    }

    func followRoster(of room: RoomName) -> UInt64 {
        let serial = (rosters.keys.max() ?? 0) + 1
        rosters[serial] = room.compacted()
        directives.append(.roster(serial, members.filter { $0.room == room }.map { .joined($0.member) }))
        return serial
    }

    func unfollowRoster(_ serial: UInt64) { rosters[serial] = nil }
    func report(_ visit: VisitChange, in room: RoomName) { visits.append(visit) }

    /// The conditions are recorded, and always count as met.
    func change(_ token: RequestToken, _ command: PublishCommand) {
        if let error = nextError.take() { return directives.append(.published(token, .failure(error))) }
        if command.changeTerms != nil {
            edits.append(command)
            let position = append(command.room, command.body)
            return directives.append(.published(token, .success(.appended(position))))
        }
        authors.append(command.author)
        terms.append(command.terms ?? TableTerms())
        let position = append(command.room, command.body)
        let publication = Publication(offset: position.offset, timestamp: 0, body: command.body)
        tables[command.room, default: KeyedTable()].apply(publication)
        directives.append(.published(token, .success(.appended(position))))
    }

    func table(_ token: RequestToken, query: TableQuery) {
        let room = rooms[index(of: query.room)]
        let position = Position(epoch: room.epoch, offset: UInt64(room.log.count))
        let page = TablePage(query, of: tables[query.room] ?? KeyedTable(), position, at: 0)
        directives.append(.channels(token, .success(.table(page))))
    }

    func publish(_ token: RequestToken, _ command: consuming PublishCommand, skipsHistory: Bool) {
        publish(token, room: command.room, body: command.body, producer: nil, idempotencyKey: [], author: .unknown)
    }

    // The edge refuses these at this broker's feature level. `SidebarTests` has them with real nodes.
    func unread(_ token: RequestToken, query: UnreadQuery) { preconditionFailure("it needs level 7") }
    func subscribePrefix(_ prefix: RoomName) -> Bool { preconditionFailure("it needs level 7") }
    func unsubscribePrefix(_ prefix: RoomName) { preconditionFailure("it needs level 7") }

    func perform(_ token: RequestToken, _ operation: RoomOperation) {
        operations.append(operation)
        // Like Redis mode, it keeps no state of streams, whose appends then arrive as publishes.
        if case .stream = operation { return directives.append(.published(token, .failure(.operationsUnsupported))) }
        var outcome = PublishOutcome.removed(1)
        if case .schedule(_, let message, let delay) = operation { outcome = .scheduled(message.due + delay) }
        directives.append(.published(token, .success(outcome)))
    }

    func scheduled(_ token: RequestToken, room: RoomName, after place: SchedulePosition, limit: Int) {
        let messages = operations.compactMap { if case .schedule(room, let message, _) = $0 { message } else { nil } }
        let next = SchedulePosition(due: place.due + 1, serial: UInt64(limit))
        let page = SchedulePage(total: UInt64(messages.count), messages: messages, next: next)
        directives.append(.channels(token, .success(.scheduled(page))))
    }

    func presence(_ token: RequestToken, query: PresenceQuery) {
        queries.append(query)
        let all = members.filter { $0.room == query.room }.map(\.member)
        let users = UInt64(Set(all.map(\.user)).count)
        let page = PresencePage(clients: UInt64(all.count), users: users, members: Array(all.prefix(query.limit)))
        directives.append(.presenceAnswered(token, nextPage ?? .success(page)))
        nextPage = nil
    }

    func sessionWritable(_ session: SessionID) {
        for index in rooms.indices {
            guard let row = rooms[index].paused.firstIndex(where: { $0.0 == session }) else { continue }
            let next = rooms[index].paused.remove(at: row).1
            let missed = rooms[index].log.filter { $0.offset >= next }
            rooms[index].live.append(session.slot)
            if !missed.isEmpty { directives.append(.publications(session, HubRoomID(index), missed)) }
        }
    }

    func pause(_ session: SessionID, _ room: HubRoomID, nextOffset: UInt64) {
        pauses += 1
        rooms[Int(room)].live.removeAll { $0 == session.slot }
        rooms[Int(room)].paused.removeAll { $0.0 == session }
        rooms[Int(room)].paused.append((session, nextOffset))
    }

    func rewindRenewal(_ session: SessionID, _ room: RoomName, nextOffset: UInt64) { rewinds[session] = nextOffset }

    var mayBeOutOfDate = false
    var renewing: [RoomName] = []
    func roomsWithoutPosition(of session: SessionID) -> [RoomName] { renewing }

    func liveSubscribers(of room: HubRoomID) -> [UInt32] { rooms[Int(room)].live }
    func roomName(of room: HubRoomID) -> RoomName { rooms[Int(room)].name }
    func policy(of room: HubRoomID) -> NamespacePolicy { policy(for: rooms[Int(room)].name) }

    func policy(for room: RoomName) -> NamespacePolicy {
        var policy = NamespacePolicy(
            deliveryClass: room.description.hasPrefix("live:") || !storesRooms ? .bestEffort : .guaranteed,
            priority: priorities[room.description] ?? .normal,
            edits: room.description.hasPrefix("edit:") ? EditRules() : nil
        )
        policy.retentionCount = retention.count
        policy.retentionMilliseconds = retention.milliseconds
        return policy
    }
}
