import Access
import ClientProtocol
import FanOut
import Hubs
import Primitives
import Rooms
import WebSocket

/// The client edge of one shard: its connections, and the delivery of the broker's directives to them.
///
/// The caller calls `handle` with the directives after it has settled the broker, `tick` about every 10 ms, and
/// `endTurn` at the end of each turn with output. Frames are gathered during a turn. At its end, each connection with
/// output is written and flushed once.
///
/// Confined to one thread.
package final class ClientEdge {
    package let configuration: GatewayConfiguration
    unowned let loop: any EdgeLoop
    let broker: any EdgeBroker
    let protocolLimits: ClientProtocolLimits
    let namespaces: NamespaceIndex
    /// The heartbeat of connections without a room that requires a tighter one.
    let heartbeat: Heartbeat

    package internal(set) var metrics = GatewayMetrics()
    /// The node is being drained, so new clients are refused or sent to other nodes.
    package private(set) var isDraining = false
    /// The node is stopping, so there are no new connections.
    package private(set) var isStopping = false
    /// The other nodes with room, as far as this node knows.
    package var redirectTargets = RedirectTargets()
    /// Asked about clients without a token. Nil: nobody is.
    package var authority: (any ClientAuthorizer)?
    /// The backends that answer `rpc` commands, by their routing keys. That of the empty key answers all others.
    package var procedures: [ArraySlice<UInt8>: any RemoteProcedures] = [:]
    /// Nil in Redis mode, whose nodes do not know each other.
    package var finder: (any SessionFinder)?
    private(set) var revocations = Revocations()
    /// All nodes can read publications that say who has sent them.
    package var namesSenders = false
    /// They can also read what a publication says of its sender in the room.
    package var describesSenders = false
    /// When the allowance for new WebSockets is full again, if the shard is on its own.
    private var upgradesFullAt: UInt64 = 0

    private(set) var now: Instant
    private(set) var wall: Timestamp
    var date = HTTPDate()

    /// Indexed by `ClientConnection.entry`.
    private var connections: ContiguousArray<ClientConnection?> = []
    private var generations: ContiguousArray<UInt32> = []
    private var freeIndices: [UInt32] = []
    /// Indexed by the slot of the session at the broker.
    private var sessions: ContiguousArray<ClientSession?> = []
    /// HTTP connections that call the server API, by the slot of their session at the broker.
    private var publishers: [UInt32: HTTPExchange] = [:]
    /// The number of connections that were only accepted to refuse their requests.
    private var refused: ShardCount
    /// The number of all other connections.
    private var admitted: ShardCount
    /// Sessions that a drain has asked to leave, and that still wait for replies or output.
    private var leaving: [ClientSession] = []
    /// The next connection that a drain will ask to leave.
    private var nextToLeave = 0
    private var wheel: TimerWheel
    private var lastTick: Instant
    /// After the event loop was paused (for example by the migration of a virtual machine), no client counts as late
    /// until this time, because its data is still waiting to be read.
    private var catchUpEnd = Instant.zero
    private var due: [TimerWheel.Entry] = []

    // Outbound.
    var delivery: Delivery<OutboundFrame>
    var rooms = EdgeRooms()
    /// Shared by all connections, since no message refers to an earlier one. Nil if no namespace uses compression.
    let deflater: MessageDeflater?
    let inflater: MessageInflater?
    private var messageIDs: MessageIDs
    /// The last message that was sent to a single connection. Other connections may get the same one, for example with
    /// acknowledgements.
    private var lastDelivered: EncodedPublication?
    var presencePushes = PresencePushes()
    var rosterMaps = RosterMaps()
    var pages = EncodedPages()
    var reports = RoomReports()

    private var resumable: [ClientSession] = []
    private var drainNotices = DrainNotices()
    private var closing: [(session: ClientSession, disconnect: Disconnect)] = []
    private lazy var chance = Xoshiro256(seed: loop.randomNumber())
    private var lastRequest: UInt32 = 0
    private lazy var clientSeed = (high: loop.randomNumber(), low: loop.randomNumber())

    package init(configuration: GatewayConfiguration, loop: any EdgeLoop, broker: any EdgeBroker) {
        precondition(configuration.pingInterval > .zero && configuration.pingTimeout > .zero)
        self.configuration = configuration
        self.loop = loop
        self.broker = broker
        refused = ShardCount(partOf: configuration.nodeRefusedConnections)
        admitted = ShardCount(partOf: configuration.nodeConnections)
        var limits = ClientProtocolLimits()
        limits.channel = configuration.roomNameBytes
        protocolLimits = limits
        namespaces = NamespaceIndex(
            configuration.namespaces,
            knowsUsers: configuration.knowsUsers,
            deniesByDefault: configuration.deniesByDefault
        )
        heartbeat = Heartbeat(pingInterval: configuration.pingInterval, pingTimeout: configuration.pingTimeout)
        now = loop.now
        wall = loop.wall
        wheel = TimerWheel(now: loop.now)
        lastTick = loop.now
        delivery = Delivery(maxBytes: configuration.queueBytes, maxFrames: configuration.writeMessages)
        deflater = namespaces.deflates ? MessageDeflater() : nil
        inflater = namespaces.deflates ? MessageInflater() : nil
        messageIDs = MessageIDs(node: configuration.node, shard: configuration.shard, start: loop.wall)
    }

    // MARK: Connections

    /// Accepts a new connection. Returns nil to close it without an answer. With `isShort`, few file descriptors are
    /// left, and clients are refused. With `isLast`, there are not even enough to refuse them.
    package func accept(_ stream: any ByteStreamOutput, isShort: Bool, isLast: Bool) -> ClientConnection? {
        readClocks()
        guard !isStopping else { return nil }
        let admission = admit(isShort: isShort)
        // Refused clients get an answer with the reason, up to a limit of such connections.
        if admission == .refused, isLast || !refused.increment(upTo: 256) {
            metrics.refusedByStatus[HTTPStatus.serviceUnavailable.rawValue, default: 0] += 1
            if !isDraining { note(.limit, "the node has no room for connections", client: stream.peerAddress) }
            return nil
        }
        let index: UInt32
        if let free = freeIndices.popLast() {
            index = free
        } else {
            index = UInt32(connections.count)
            connections.append(nil)
            generations.append(0)
        }
        generations[Int(index)] &+= 1
        let connection = ClientConnection(
            edge: self,
            stream: stream,
            entry: TimerWheel.Entry(index: index, generation: generations[Int(index)]),
            admission: admission
        )
        connections[Int(index)] = connection
        metrics.activeConnections += 1
        metrics.connectionsTotal += 1
        connection.start()
        return connection
    }

    /// Counts a new connection as admitted, unless it is refused.
    private func admit(isShort: Bool) -> ClientConnection.Admission {
        guard !isDraining, !isShort, admitted.increment(upTo: configuration.maxConnections) else { return .refused }
        let isCrowded = configuration.redirectAbove > 0 && admitted.ofNode > configuration.redirectAbove
        return isCrowded && !redirectTargets.isEmpty ? .redirected : .open
    }

    /// The most input in bytes that a connection may keep.
    package var maxTail: Int {
        max(configuration.httpHead, configuration.httpBody, configuration.maxSize) + 65536
    }

    /// Returns another node for a client that this one refuses.
    func redirectTarget() -> RedirectTargets.Target? { redirectTargets.choose(chance.next(), chance.next()) }

    /// Returns false if there were too many new WebSockets in the last second.
    func takeUpgrade() -> Bool {
        guard let rate = configuration.upgradeRate else { return true }
        return configuration.nodeUpgrades?.take(rate, at: now) ?? rate.take(&upgradesFullAt, now: now)
    }

    /// Returns the seconds after which a refused client may try again.
    func retryAfter() -> UInt64 {
        let least = UInt64(max(1, configuration.retryAfter))
        return least + chance.below(least + 1)
    }

    func begin(_ session: ClientSession) {
        while sessions.count <= Int(session.id.slot) { sessions.append(nil) }
        sessions[Int(session.id.slot)] = session
        delivery.open(session.id.slot, form: session.form.rawValue)
        metrics.activeSessions += 1
        metrics.sessionsTotal += 1
    }

    func end(_ session: ClientSession) {
        metrics.activeSessions -= 1
        sessions[Int(session.id.slot)] = nil
        delivery.close(session.id.slot)
        drainNotices.forget(session.id)
        broker.closeSession(session.id)
        calledBroker()
    }

    /// Opens a session for an HTTP connection that calls the server API.
    func beginPublishing(_ exchange: HTTPExchange) -> SessionID? {
        guard let session = broker.openSession() else { return nil }
        publishers[session.slot] = exchange
        return session
    }

    /// The HTTP connection has become a WebSocket, or ends if `isOver` is true.
    func endPublishing(_ session: SessionID, isOver: Bool) {
        publishers[session.slot] = nil
        guard isOver else { return }
        broker.closeSession(session)
        calledBroker()
    }

    /// The connection is closed. `code` is nil if it was never a WebSocket.
    func remove(_ connection: ClientConnection, code: UInt16?) {
        let index = Int(connection.entry.index)
        guard connections[index] === connection else { return }
        connections[index] = nil
        freeIndices.append(connection.entry.index)
        metrics.activeConnections -= 1
        if connection.admission == .refused { refused.decrement() } else { admitted.decrement() }
        if let code { metrics.closedByCode[code, default: 0] += 1 }
        finishInput()
    }

    /// Returns a number of 32 bits for a request that a session makes by itself.
    func nextRequestNumber() -> UInt64 {
        lastRequest &+= 1
        return UInt64(lastRequest)
    }

    /// Returns the session if it is still open.
    func session(_ id: SessionID) -> ClientSession? {
        guard Int(id.slot) < sessions.count, let found = sessions[Int(id.slot)], found.id == id else { return nil }
        return found
    }

    func sessions(where isChosen: (ClientSession) -> Bool) -> [ClientSession] {
        sessions.compactMap { $0.flatMap { isChosen($0) ? $0 : nil } }
    }

    func publisher(_ id: SessionID) -> HTTPExchange? {
        publishers[id.slot].flatMap { $0.session == id ? $0 : nil }
    }

    /// Ends all sessions of newly revoked users, whatever dates their tokens have, and refuses revoked tokens from here
    /// on.
    ///
    /// - Returns: by user, the latest date of these sessions' tokens that is still in the future. Their issuer's clock
    ///   is ahead, so the revocation has to be extended to cover them.
    package func use(_ revocations: Revocations) -> [[UInt8]: Timestamp] {
        let former = self.revocations
        self.revocations = revocations
        readClocks()
        var postdated: [[UInt8]: Timestamp] = [:]
        for case let session? in sessions where session.identity.isAuthenticated {
            let user = session.identity.user
            guard revocations.hasRevoked(user, since: former) else { continue }
            // A node that was cut off learns of a revocation late, when the user may have logged in again.
            let connected = wall - min(wall, (now - session.connection.acceptedAt).milliseconds + 1000)
            let issued = session.identity.issued ?? 0
            guard issued > wall || revocations.cover(user, since: min(connected, issued)) else { continue }
            if issued > postdated[user] ?? wall { postdated[user] = issued }
            session.close(.forceDisconnect)
        }
        finishInput()
        return postdated
    }

    // MARK: Time

    func readClocks() {
        now = loop.now
        wall = loop.wall
    }

    package func tick(now: Instant, wall: Timestamp) {
        self.now = now
        self.wall = wall
        if lastTick + .seconds(1) < now { catchUpEnd = now + .seconds(1) }
        lastTick = now
        let isCatchingUp = now < catchUpEnd
        wheel.advance(to: now, due: &due)
        // Thousands of tokens or pongs may be overdue at once. The rest of them waits for the next tick.
        let fewestSessions = metrics.activeSessions - ClientEdge.timeoutsPerTick
        var checked = 0
        for entry in due {
            guard metrics.activeSessions > fewestSessions else { break }
            checked += 1
            guard generations[Int(entry.index)] == entry.generation, let connection = connections[Int(entry.index)],
                connection.armed <= now
            else { continue }
            connection.armed = .distantFuture
            let next = isCatchingUp ? catchUpEnd : connection.onTimer()
            if next < .distantFuture { arm(connection, at: next) }
        }
        due.removeFirst(checked)
        resumeWaiting()
        if !drainNotices.isEmpty, !broker.isBackedUp {
            for session in drainNotices.takeNext().compactMap(session) { session.send(session.appendDrain) }
        }
        if !presencePushes.isEmpty { catchUpOnPresence() }
        if rosterMaps.count > 0 { tickRosterMaps() }
        if !leaving.isEmpty { letGo() }
        finishInput()
    }

    /// Makes the wheel check the connection at the deadline, or earlier.
    func arm(_ connection: ClientConnection, at deadline: Instant) {
        guard deadline < .distantFuture else { return }
        // The wheel does not reach further. The connection then says how long it still has.
        let check = min(deadline, now + ClientEdge.longestWait)
        guard check < connection.armed else { return }
        connection.armed = check
        wheel.arm(connection.entry, at: check)
    }

    private static let longestWait = Interval.seconds(50)
    private static let timeoutsPerTick = 256

    /// Returns a random time in the second half of the first interval, so that clients that connected together are not
    /// all pinged at once.
    func firstPing(_ heartbeat: Heartbeat) -> Instant {
        let half = heartbeat.pingInterval.nanoseconds / 2
        return now + Interval(nanoseconds: half + chance.below(max(1, half)))
    }

    // MARK: End of input

    /// The broker was called, so it has to be settled in this turn.
    func calledBroker() { loop.needsSettling() }

    /// Called after any input. Schedules its output for the end of the turn.
    func finishInput() {
        while let (session, disconnect) = closing.popLast() { session.close(disconnect, waitsForPeer: false) }
        if delivery.hasOutput { loop.needsFlush() }
    }

    func closeLater(_ session: ClientSession, _ disconnect: Disconnect) { closing.append((session, disconnect)) }

    /// Resumes the session's paused input after the current directive.
    func resume(_ session: ClientSession) { resumable.append(session) }

    package func endTurn() {
        // A flush can cause more output: the paused rooms of a slow client catch up, or a broken client leaves its
        // rooms.
        while let slot = delivery.nextToFlush() {
            let list = delivery.take(slot)
            sessions[Int(slot)]?.flush(list)
        }
        delivery.endTurn()
        lastDelivered = nil
        if let deflater {
            metrics.plainBytes = deflater.plainBytes
            metrics.deflatedBytes = deflater.deflatedBytes
        }
        finishInput()
    }

    // MARK: Directives

    /// Carries out the broker's directives for this shard's connections.
    package func handle(_ directives: [EdgeDirective]) {
        readClocks()
        // With many Redis clients, most directives are for the shim. Checking this without copying the directive costs
        // nothing.
        for index in directives.indices {
            if case .keys = directives[index] { continue }
            handle(directives[index])
        }
        resumeWaiting()
        finishInput()
    }

    private func resumeWaiting() {
        guard !resumable.isEmpty else { return }
        var waiting: [ClientSession] = []
        swap(&waiting, &resumable)
        for session in waiting { session.resume() }
    }

    private func handle(_ directive: EdgeDirective) {
        switch directive {
        case .broadcast(let room, let publication): broadcast(room, publication)
        case .publications(let id, let room, let publications):
            guard let session = session(id) else { return }
            for publication in coalesces(room, for: session) ? publications.coalesced : publications {
                deliver(publication, room: room, to: session)
            }
        case .published(let token, let result):
            if let session = session(token.session) {
                if case .failure(.busy) = result { drainNotices.noteRefusal(of: session.id) }
                session.published(token.command, result)
                session.answered()
            } else {
                publisher(token.session)?.take(.published(result), to: token.command)
            }
        case .subscribed(let token, let room, let result):
            guard let session = session(token.session), session.settle(token.command, room) else { return }
            session.joined(token.command, room, result)
        case .history(let token, _, let result):
            if let session = session(token.session) {
                session.historyAnswered(token.command, result)
                session.answered()
            } else {
                publisher(token.session)?.take(.history(result), to: token.command)
            }
        case .gap(let id, let room, let gap): session(id)?.announce(gap, record(of: room), room)
        case .resubscribe(let id, let room): session(id)?.resubscribe(room)
        case .presenceChanged(let room, let events, let watchers): announce(events, in: room, to: watchers)
        case .presenceAnswered(let token, let result):
            if let session = session(token.session) as? CentrifugoSession {
                session.presenceAnswered(token.command, result)
                session.answered()
            } else {
                publisher(token.session)?.take(.presence(result), to: token.command)
            }
        case .roster(let serial, let events): rosterChanged(serial, events)
        case .channels(let token, let result):
            if let session = session(token.session) as? CentrifugoSession {
                session.tableWasRead(token.command, result)
                session.answered()
            } else {
                publisher(token.session)?.take(.channels(result), to: token.command)
            }
        // For the shim.
        case .keys, .served, .keysChanged, .received, .patternSubscribed, .patternMessage: break
        }
    }

    // MARK: Messages

    /// A consumer that acknowledges gets every change.
    private func coalesces(_ room: HubRoomID, for session: ClientSession) -> Bool {
        guard namespaces.coalesceAny, let membership = session.memberships.first(where: { $0.room == room }) else {
            return false
        }
        return membership.ackWindow == nil && namespaces.table(membership.namespace)?.coalesces == true
    }

    /// Notes a room that a session has joined, under the broker's number for it.
    func note(_ room: HubRoomID, _ name: RoomName, epoch: UInt64, isStored: Bool) {
        let policy = broker.policy(of: room)
        if let known = rooms[room], known.epoch == epoch, RoomName(known.name) == name { return }
        let rules = namespaces[namespaces.row(of: name)]
        rooms.set(
            room,
            RoomRecord(
                name: name.compacted().bytes,
                epoch: epoch,
                isStored: isStored,
                deliveryClass: policy.deliveryClass,
                priority: policy.priority,
                isDeflated: rules.isDeflated,
                countsDeliveries: rules.countsDeliveries
            )
        )
    }

    private func record(of room: HubRoomID) -> RoomRecord {
        if let known = rooms[room] { return known }
        let policy = broker.policy(of: room)
        note(room, broker.roomName(of: room), epoch: 0, isStored: policy.deliveryClass.isLogged)
        return rooms[room]!
    }

    private func broadcast(_ room: HubRoomID, _ publication: Publication) {
        let record = record(of: room)
        let subscribers = broker.liveSubscribers(of: room)
        if publication.isStale(at: wall) {
            metrics.drop(record.deliveryClass, .stale, UInt64(subscribers.count))
            return
        }
        var encoded = encode(publication, room, record)
        var served = delivery.spread(to: subscribers) { encoded.frame(as: PublicationForm(rawValue: $0)) }
        if !delivery.congested.isEmpty {
            // Iterates over a copy, because full queues pause their rooms, which changes the broker's lists.
            for slot in Array(delivery.congested) {
                guard let session = sessions[Int(slot)] else { continue }
                served += 1
                session.enqueueBehind(encoded.frame(as: session.form))
            }
        }
        if encoded.isSkipped { return metrics.drop(record.deliveryClass, .size, UInt64(served)) }
        if record.countsDeliveries { count(in: room) { $0.delivered += UInt64(served) } }
        let latency = wall > publication.timestamp ? wall - publication.timestamp : 0
        metrics.latency.add(.milliseconds(latency), count: served)
    }

    private func encode(_ publication: Publication, _ room: HubRoomID, _ record: RoomRecord, maySkip: Bool = true)
        -> EncodedPublication
    {
        EncodedPublication(
            publication,
            room: room,
            record: record,
            ids: &messageIDs,
            deflater: deflater,
            writeLimit: maySkip ? max(configuration.writeLimit, configuration.maxSize) : .max
        )
    }

    /// Delivers one message to one session.
    func deliver(_ publication: Publication, room: HubRoomID, to session: ClientSession) {
        let record = record(of: room)
        let isStale = publication.isStale(at: wall)
        let attempt = session.wasHanded(publication.offset, in: room, isStale: isStale)
        if isStale { return metrics.drop(record.deliveryClass, .stale) }
        if session.isPaused(room) { return }
        if record.countsDeliveries { count(in: room) { $0.delivered += 1 } }
        guard attempt == 0 else {
            var again = encode(publication, room, record)
            again.attempt = attempt
            return session.enqueue(again.frame(as: session.form))
        }
        if lastDelivered?.isSame(publication, room: room, epoch: record.epoch) != true {
            lastDelivered = encode(publication, room, record)
        }
        guard lastDelivered?.isSkipped == true else {
            if let frame = lastDelivered?.frame(as: session.form) { session.enqueue(frame) }
            return
        }
        // A consumer that acknowledges must lose nothing, and its window bounds what waits for it.
        let isConsumer = session.memberships.contains { $0.room == room && $0.ackWindow != nil }
        var encoded = encode(publication, room, record, maySkip: !isConsumer)
        if encoded.isSkipped { metrics.drop(record.deliveryClass, .size) }
        session.enqueue(encoded.frame(as: session.form))
    }

    /// Returns a publication for a reply, or nil if it has expired.
    func outgoing(_ publication: Publication, room: HubRoomID) -> OutgoingPublication? {
        let record = record(of: room)
        if publication.isStale(at: wall) {
            metrics.drop(record.deliveryClass, .stale)
            return nil
        }
        if record.countsDeliveries { count(in: room) { $0.delivered += 1 } }
        var id: [UInt8] = []
        let origin = publication.origin(in: record.epoch)
        messageIDs.append(epoch: origin, offset: publication.offset, isStored: record.isStored, to: &id)
        return EncodedPublication.outgoing(publication, isStored: record.isStored, id: id)
    }

    /// Asks the broker for a page of a history that the client may read. Returns an error if it has not asked.
    func read(_ request: HistoryRequest, by identity: Identity, _ token: RequestToken) -> ClientError? {
        let room = RoomName(request.channel)
        audit(.read, room, by: identity)
        var since: Position?
        if let wanted = request.since {
            switch wanted.epoch {
            case .none: since = Position(epoch: 0, offset: wanted.offset)
            case .epoch(let epoch): since = Position(epoch: epoch, offset: wanted.offset)
            case .foreign: return .unrecoverablePosition
            }
        }
        let limit = min(request.limit ?? .max, configuration.historyPage)
        broker.history(token, room: room, since: since, limit: limit, reverse: request.reverse)
        return nil
    }

    /// Returns a publication for a history. Histories include expired messages.
    func outgoing(_ publication: Publication, epoch: UInt64) -> OutgoingPublication {
        var id: [UInt8] = []
        messageIDs.append(epoch: publication.origin(in: epoch), offset: publication.offset, isStored: true, to: &id)
        return EncodedPublication.outgoing(publication, isStored: true, id: id)
    }

    // MARK: Clients

    /// Returns the rooms that every connection of this client is subscribed to, without those that it may not read.
    func serverRooms(of identity: Identity) -> [RoomName] {
        var names: [RoomName] = []
        if !configuration.broadcastRoom.isEmpty { names.append(RoomName(configuration.broadcastRoom)) }
        if let personal = identity.personalRoom { names.append(personal) }
        names += identity.rooms.filter { !names.contains($0) }
        names.removeAll {
            Access.decide(identity, .read, $0, under: namespaces[namespaces.row(of: $0)].access) != nil
        }
        return names
    }

    /// Returns 128 random bits in the form of a UUID (RFC 9562, version 4).
    func makeClientID() -> [UInt8] { ClientEdge.uuid(loop.randomNumber(), loop.randomNumber()) }

    /// Returns an id that is the same each time, for a connection that does not keep one.
    func clientID(of session: SessionID) -> [UInt8] {
        let number = UInt64(session.slot) << 32 | UInt64(session.generation)
        return ClientEdge.uuid(SplitMix64.mix(clientSeed.high ^ number), SplitMix64.mix(clientSeed.low ^ number))
    }

    static func uuid(_ high: UInt64, _ low: UInt64) -> [UInt8] {
        let digits: StaticString = "0123456789abcdef"
        var words = (high & ~0xF000 | 0x4000, low & ~(3 << 62) | 1 << 63)
        return [UInt8](unsafeUninitializedCapacity: 36) { text, count in
            for place in 0..<36 {
                if place == 8 || place == 13 || place == 18 || place == 23 {
                    text[place] = UInt8(ascii: "-")
                } else {
                    text[place] = digits.utf8Start[Int(words.0 >> 60)]
                    words = (words.0 << 4 | words.1 >> 60, words.1 << 4)
                }
            }
            count = 36
        }
    }

    func sha1(_ bytes: [UInt8]) -> [UInt8] { loop.sha1(bytes) }

    // MARK: Drain

    /// The number of connections that a drain has to wait for.
    package var clientsLeft: Int { admitted.ofShard }
    /// The next client will be refused.
    package var isFull: Bool { admitted.ofNode >= configuration.maxConnections }

    /// Stops admitting clients. The present ones stay until `move` and `cut`.
    package func retire() {
        isDraining = true
        nextToLeave = 0
    }

    /// Admits clients again.
    package func serve() { isDraining = false }

    /// Asks up to `count` more clients to leave, and returns how many it asked. Each session is closed once everything
    /// it waits for has been sent.
    package func move(_ count: Int) -> Int {
        readClocks()
        var told = 0
        while told < count, nextToLeave < connections.count {
            if let connection = connections[nextToLeave], connection.admission != .refused,
                let session = connection.beginLeaving()
            {
                told += 1
                leaving.append(session)
            }
            nextToLeave += 1
        }
        letGo()
        finishInput()
        return told
    }

    private func letGo() {
        var waiting: [ClientSession] = []
        swap(&waiting, &leaving)
        waiting.removeAll { $0.leaveWhenDone() }
        leaving = waiting + leaving
    }

    /// Closes all remaining connections at once. Returns how many clients this interrupted.
    package func cut() -> Int {
        readClocks()
        var count = 0
        for case let connection? in connections where connection.cutOff() { count += 1 }
        leaving = []
        metrics.cut += UInt64(count)
        finishInput()
        return count
    }

    /// Refuses new connections and closes the existing ones. Sessions are closed with 3001 or 1012.
    package func stop() {
        isStopping = true
        readClocks()
        for case let connection? in connections { connection.stop() }
        finishInput()
    }
}
