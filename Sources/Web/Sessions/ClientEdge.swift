import Access
import ClientProtocol
import FanOut
import HTTP
import Hubs
import Primitives
import Rooms
import WebSocket

/// The client edge of one shard: its connections, and the delivery of the broker's directives to them.
///
/// The caller calls `handle` with the directives after it has settled the broker, `tick` about every 10 ms, and
/// `endTurn` at the end of each turn with output. Frames are gathered during a turn. At its end, each connection with
/// output is written and flushed once. A large fan-out takes several turns (see `FlushPacer`).
///
/// The edge only routes events. The state and the rules of each subject are in the parts that it creates.
///
/// Confined to one thread.
package final class ClientEdge {
    package private(set) var configuration: GatewayConfiguration
    let broker: any SessionBroker
    let rooms: GatedRooms
    // Derived once, because a computed property of `configuration` may copy all of it.
    private(set) var knowsUsers: Bool
    let verifiesTokens: Bool
    let queueBytes: Int
    let version: [UInt8]
    let nodeName: [UInt8]
    private(set) var protocolLimits: ClientProtocolLimits
    private(set) var namespaces: NamespaceIndex
    /// The heartbeat of connections without a room that requires a tighter one.
    let heartbeat: Heartbeat
    /// Shared by all connections. Nil until a namespace uses compression.
    private(set) var inflater: MessageInflater?

    let context: EdgeContext
    private(set) var router: HTTPRouter
    package let readinessCheck = ReadinessCheck()
    let webSockets = WebSocketTransport()
    let largeInputs: LargeInputs
    let admission: AdmissionControl
    private let connections = ConnectionRegistry()
    let timers: ConnectionTimers
    let sessions: SessionRegistry
    let deferred = DeferredActions()
    let clientIDs: ClientIDs
    let authenticator: ClientAuthenticator
    let policy: AccessPolicy
    package let backends: HookBackends
    let gate: RoomGate
    let dispatcher: PublicationDispatcher
    let presence: PresenceAnnouncer
    let rosterMaps: RosterMaps
    let prefixes: PrefixSubscriptions
    let unread: UnreadCalls
    let pusherPresence: PusherPresence
    let pusherCounts: PusherCounts
    var clientEventCopies = ClientEventCopies()
    let streams: StreamFeeds
    package let watches: RoomWatches
    let throttle: ClientThrottle
    private let drain: ClientDrain
    private var drainNotices = DrainNotices()
    private var lastRequest: UInt32 = 0
    var pages = EncodedPages()
    /// For the bodies of messages on their way to the broker.
    var bodies = SlicePool()
    var date = HTTPDate()
    var spareHeads = SpareHeads()
    var lastRequestAt: Instant?
    private var hasDeferredInput = false

    /// The keys of the server API. Without any, it only serves loopback.
    package var apiKeys: [BackendKey]
    /// Identifies clients that have no token, if set.
    package var authorizer: (any ClientAuthorizer)?
    /// Forwards calls about connections to all nodes. While it is nil, such calls are refused.
    package var finder: (any SessionFinder)?
    /// While it is nil, `/emulation` only reaches the sessions of this shard.
    package var emulationForwarder: (any EmulationForwarder)?
    /// Publications can include their sender. False in Redis mode.
    package var namesSenders = false

    package init(configuration: GatewayConfiguration, loop: any EdgeLoop, broker: any EdgeBroker) {
        precondition(configuration.pingInterval > .zero && configuration.pingTimeout > .zero)
        self.configuration = configuration
        self.broker = broker
        knowsUsers = configuration.knowsUsers
        verifiesTokens = configuration.tokens != nil
        queueBytes = configuration.queueBytes
        version = Array(configuration.version.utf8)
        nodeName = Array(configuration.nodeName.utf8)
        apiKeys = configuration.apiKey.isEmpty ? [] : [BackendKey(secret: configuration.apiKey)]
        heartbeat = Heartbeat(pingInterval: configuration.pingInterval, pingTimeout: configuration.pingTimeout)
        context = EdgeContext(configuration: configuration, loop: loop, broker: broker)
        namespaces = context.namespaces
        protocolLimits = context.limits.protocols
        rooms = context.rooms
        inflater = namespaces.deflates ? MessageInflater() : nil
        router = HTTPRouter(configuration)
        largeInputs = LargeInputs(context: context)
        admission = AdmissionControl(context: context)
        timers = ConnectionTimers(context: context, connections: connections)
        sessions = SessionRegistry(context: context)
        clientIDs = ClientIDs(context: context)
        authenticator = ClientAuthenticator(context: context, sessions: sessions)
        policy = AccessPolicy(context: context)
        backends = HookBackends(context: context)
        gate = RoomGate(
            context: context,
            authenticator: authenticator,
            policy: policy,
            backends: backends,
            clientIDs: clientIDs
        )
        dispatcher = PublicationDispatcher(context: context, sessions: sessions)
        presence = PresenceAnnouncer(context: context, sessions: sessions, deferred: deferred)
        rosterMaps = RosterMaps(context: context, sessions: sessions, presence: presence)
        pusherPresence = PusherPresence(context: context, sessions: sessions, announcer: presence)
        pusherCounts = PusherCounts(context: context, announcer: presence)
        prefixes = PrefixSubscriptions(context: context, sessions: sessions, gate: gate, policy: policy)
        unread = UnreadCalls(context: context)
        streams = StreamFeeds(context: context)
        watches = RoomWatches(context: context, gate: gate)
        throttle = ClientThrottle(context: context, sessions: sessions)
        drain = ClientDrain(context: context, connections: connections)
        // A weak reference to the edge would send each of its retains through a side table.
        backends.afterAnswer = { [deferred, dispatcher, context] in
            deferred.runResumes()
            deferred.runCloses()
            if dispatcher.needsFlush { context.loop.needsFlush() }
        }
    }

    // MARK: Context

    /// Accessed in place. A getter and a setter would copy all counters for each increment.
    package internal(set) var metrics: GatewayMetrics {
        @inline(__always) _read { yield context.metrics }
        @inline(__always) _modify { yield &context.metrics }
    }

    package func noteMissingProxyHeader() { metrics.proxyMismatches += 1 }
    package var diagnostics: EdgeDiagnostics { context.diagnostics }
    var now: Instant { context.now }
    var wall: Timestamp { context.wall }

    func readClocks() { context.readClocks() }
    func noteBrokerCall() { context.noteBrokerCall() }

    // MARK: Reloads

    /// Applies the application's settings and the limits of `new`, also to open connections. Its other settings must be
    /// the same as before, except for its node and shard, which are ignored. Set the backends of its hooks first.
    package func adopt(_ new: GatewayConfiguration) {
        readClocks()
        var review = SettingsReview(of: new, for: self)
        context.adopt(new, review.namespaces, review.pusherApps)
        configuration = context.configuration
        protocolLimits = context.limits.protocols
        knowsUsers = new.knowsUsers
        namespaces = review.namespaces
        if inflater == nil, namespaces.deflates { inflater = MessageInflater() }
        router = HTTPRouter(new)
        dispatcher.adoptNamespaces()
        review.apply()
        deferred.runResumes()
        finishInput()
    }

    /// The number of clients that `new` would disconnect for good, or take a room from.
    package func countClientsLosingAccess(under new: GatewayConfiguration) -> Int {
        var review = SettingsReview(of: new, for: self)
        return review.countClientsLosingAccess()
    }

    // MARK: Connections

    /// Accepts a new connection. Returns nil to close it without an answer. With `isShort`, few file descriptors are
    /// left, and clients are refused. With `isLast`, there are not even enough to refuse them.
    package func accept(_ stream: any ByteStreamOutput, isShort: Bool, isLast: Bool) -> ClientConnection? {
        readClocks()
        guard let decision = admission.admit(stream, isShort: isShort, isLast: isLast) else { return nil }
        let connection = connections.insert {
            ClientConnection(edge: self, stream: stream, entry: $0, admission: decision)
        }
        metrics.activeConnections += 1
        metrics.connectionsTotal += 1
        connection.start()
        return connection
    }

    /// The connection is closed. `code` is nil if it never had a session.
    func remove(_ connection: ClientConnection, code: UInt16?) {
        guard connections.remove(connection) else { return }
        metrics.activeConnections -= 1
        admission.release(connection.admission)
        if let code { metrics.closedByCode[code, default: 0] += 1 }
        finishInput()
    }

    /// The maximum number of unprocessed input bytes that a connection may buffer.
    package var maxTail: Int {
        max(configuration.httpBody, 2 * context.limits.frameBytes) + 65536
    }

    /// The next client will be refused.
    package var isFull: Bool { admission.isFull }

    package var redirectTargets: RedirectTargets {
        get { admission.redirectTargets }
        set { admission.redirectTargets = newValue }
    }

    // MARK: Sessions

    func add(_ session: ClientSession) {
        sessions.add(session)
        dispatcher.delivery.open(session.id.slot, form: session.form.number)
    }

    func remove(_ session: ClientSession) {
        sessions.remove(session)
        dispatcher.delivery.close(session.id.slot)
        dispatcher.audiences.remove(session.id)
        drainNotices.forget(session.id)
        throttle.forget(session.id)
        broker.closeSession(session.id)
        noteBrokerCall()
    }

    /// Returns a 32-bit number for a request that a session makes on its own initiative.
    func nextRequestNumber() -> UInt64 {
        lastRequest &+= 1
        return UInt64(lastRequest)
    }

    /// Requests a page of history from the broker, or returns why it cannot.
    func requestHistory(_ request: HistoryRequest, _ pass: RoomPass, _ token: RequestToken) -> ClientError? {
        precondition(request.serverFilter == pass.filter, "the request selects what its reader may see")
        var since: Position?
        if let wanted = request.since {
            switch wanted.epoch {
            case .none: since = Position(epoch: 0, offset: wanted.offset)
            case .epoch(let epoch): since = Position(epoch: epoch, offset: wanted.offset)
            case .foreign: return .unrecoverablePosition
            }
        }
        if case .failure(let error)? = request.filter { return error }
        var limit = min(request.limit ?? .max, configuration.historyPage)
        // Messages that are left out must not make the reply look like the end of the history.
        let mayLeaveOut = request.isFiltered || pass.room == context.lifecycleRoom
        if mayLeaveOut, limit > 0 { limit = configuration.historyPage }
        if request.isFolded || pass.filter != nil && hasChanges(in: pass.room) {
            rooms.foldedHistory(token, pass, since: since, limit: limit, reverse: request.reverse)
        } else {
            rooms.history(token, pass, since: since, limit: limit, reverse: request.reverse)
        }
        return nil
    }

    /// Ends the sessions and requests of newly revoked users. See `ClientAuthenticator.use` for the result.
    package func use(_ revocations: Revocations) -> [[UInt8]: Timestamp] {
        readClocks()
        defer { finishInput() }
        return authenticator.use(revocations, requests: connections.identifiedRequests)
    }

    // MARK: Server API calls about connections

    private var calls: SessionCallHandler {
        SessionCallHandler(
            context: context,
            connections: connections,
            sessions: sessions,
            streams: streams,
            dispatcher: dispatcher
        )
    }

    package func execute(_ call: SessionCall) -> EdgeAnswer {
        readClocks()
        defer { finishInput() }
        return calls.execute(call)
    }

    package func stillJoining(_ ids: [SessionID], _ room: RoomName) -> [SessionID] { calls.stillJoining(ids, room) }

    package var connectionsByRoom: [RoomName: Int] { calls.connectionsByRoom }

    // MARK: Ticks and turns

    package func tick(now: Instant, wall: Timestamp) {
        context.setClocks(now: now, wall: wall)
        if !hasDeferredInput {
            timers.fireDue()
        } else if now <= broker.defersInputAfter {
            // Timers wait for another tick, because the input may have the pongs and requests that they are about.
            hasDeferredInput = false
            for connection in connections.slots { connection?.endDeferral() }
        }
        throttle.tick(deferred)
        deferred.tick()
        dispatcher.announceShedMessages()
        deferred.runResumes()
        if !drainNotices.isEmpty, !broker.isBackedUp {
            for session in drainNotices.takeNext().compactMap({ sessions[$0] }) { session.announceCapacity() }
        }
        presence.flushUnsent()
        rosterMaps.tick()
        prefixes.tick()
        pusherCounts.tick()
        streams.tick()
        if !watches.isEmpty { watches.tick() }
        drain.closeFinished()
        finishInput()
    }

    /// Returns true if input must wait. `ClientConnection.endDeferral` is then called when it may be read.
    func defersInput() -> Bool {
        guard now > broker.defersInputAfter else { return false }
        hasDeferredInput = true
        return true
    }

    /// Called after any input. Schedules its output for the end of the turn.
    func finishInput() {
        deferred.runCloses()
        if dispatcher.needsFlush { context.loop.needsFlush() }
    }

    package func endTurn() {
        dispatcher.endTurn()
        finishInput()
    }

    // MARK: Directives

    /// Carries out the broker's directives for this shard's connections.
    package func handle(_ directives: [EdgeDirective]) {
        readClocks()
        if let tracer = diagnostics.publishes { for directive in directives { tracer.observe(directive) } }
        if let tracer = diagnostics.spans { for directive in directives { tracer.observe(directive) } }
        directives.lendEach { directive in
            switch directive {
            // With many Redis clients, most directives are for the RESP server.
            case .keys, .received: return
            default: handle(directive)
            }
            if !streams.isEmpty { streams.handle(directive) }
            if !watches.isEmpty { watches.handle(directive) }
        }
        deferred.runResumes()
        finishInput()
    }

    private func handle(_ directive: EdgeDirective) {
        switch directive {
        case .broadcast(let room, let publication): dispatcher.broadcast(publication, in: room)
        case .publications(let id, let room, let publications):
            guard let session = sessions[id] else { return }
            metrics.replayed &+= UInt64(publications.count)
            dispatcher.deliver(batch: publications, room: room, to: session)
        case .published(let token, let result):
            if let copy = clientEventCopies.take(token) { copy.write(after: result) }
            if case .failure(let error) = result { diagnostics.publishFailed(error, of: sessions[token.session]) }
            if let session = sessions[token.session] {
                if case .failure(.busy) = result { drainNotices.noteRefusal(of: session.id) }
                session.published(token.command, result)
                session.answered()
            } else {
                sessions.apiCaller(of: token.session)?.take(.published(result), to: token.command)
            }
        case .subscribed(let token, let room, let result):
            guard let session = sessions[token.session], session.settle(token.command, room) else { return }
            session.dialect?.joined(token.command, room, result)
        case .history(let token, _, let result):
            if let session = sessions[token.session] {
                session.historyAnswered(token.command, result)
                session.answered()
            } else {
                sessions.apiCaller(of: token.session)?.take(.history(result), to: token.command)
            }
        case .gap(let id, let room, let gap): sessions[id]?.announce(gap, dispatcher.record(of: room), room)
        case .dropped(let id, let room, let count): sessions[id]?.announceDrops(count, in: room)
        case .resubscribe(let id, let room): sessions[id]?.resubscribe(room)
        case .stranded(let id, let acceptsLoss):
            if let session = sessions[id] { drain.move(stranded: session, acceptsLoss: acceptsLoss) }
        case .presenceChanged(let room, let events, let watchers): presence.announce(events, in: room, to: watchers)
        case .presenceAnswered(let token, let result):
            if let session = sessions[token.session] {
                session.presenceAnswered(token.command, result)
                session.answered()
            } else {
                sessions.apiCaller(of: token.session)?.take(.presence(result), to: token.command)
            }
        case .roster(let serial, let events):
            rosterMaps.apply(events, toRoster: serial)
            pusherPresence.apply(events, toRoster: serial)
            pusherCounts.apply(events, toRoster: serial)
        case .prefix(let event): prefixes.handle(event)
        case .channels(let token, let result):
            if unread.finish(token, with: result) { return }
            if let session = sessions[token.session] {
                session.tableWasRead(token.command, result)
                session.answered()
            } else {
                sessions.apiCaller(of: token.session)?.take(.channels(result), to: token.command)
            }
        // For the RESP server.
        case .keys, .served, .keysChanged, .received, .patternSubscribed, .patternMessage: break
        }
    }

    // MARK: Drain

    package var isDraining: Bool { admission.isDraining }
    /// The number of connections that a drain has to wait for.
    package var clientsLeft: Int { admission.admittedOnShard - admission.passing }
    package var hasConnections: Bool { context.metrics.activeConnections > 0 }

    /// When the shard last had a client or a request, other than a health check.
    package var lastUse: Instant? { context.metrics.activeSessions == 0 ? lastRequestAt : now }

    /// Closes HTTP connections after their next responses, so that none is in use when the drain closes it.
    package func expectDrain() { admission.phase = .unready }

    /// For a node that has closed its listener. Returns how many requests may still have to be answered.
    package func finishRequests() -> Int {
        readClocks()
        defer { finishInput() }
        return drain.finishRequests()
    }

    /// Stops admitting clients. Connected ones stay until `move` and `cut`.
    package func retire() {
        admission.phase = .draining
        drain.restart()
    }

    /// Admits clients again.
    package func serve() { admission.phase = .serving }

    /// Asks up to `count` more clients to leave, and returns how many it asked. Each session is closed once everything
    /// it waits for has been sent.
    package func move(_ count: Int) -> Int {
        readClocks()
        defer { finishInput() }
        return drain.move(count)
    }

    /// Closes all remaining connections immediately. Returns how many clients this interrupted.
    package func cut() -> Int {
        readClocks()
        let count = drain.cut()
        metrics.cut += UInt64(count)
        finishInput()
        return count
    }

    /// Refuses new connections and closes the existing ones. Sessions are closed with 3001 or 1012.
    package func stop() {
        admission.stop()
        readClocks()
        for case let connection? in connections.slots { connection.stop() }
        finishInput()
    }
}
