import DequeModule
import FanOut
import Hubs
import Keys
import Primitives
import Rooms
import Tracing

/// One shard of the RESP server: its connections, and the routing of the broker's directives to them. Confined to the
/// shard's loop.
///
/// The edge calls `RESPLoop.needsSettling` after it has called the broker. The driver then settles the broker in the
/// same turn, and passes its directives to `handle`. Output is gathered during a turn. At the end of the turn, it is
/// written and flushed once for each connection.
package final class RESPEdge: @unchecked Sendable {
    package let node: RESPNode
    let loop: any RESPLoop
    let broker: any RESPBroker
    let registry = CommandRegistry.all

    package internal(set) var metrics = RESPMetrics()
    package var incidents = ClientIncidents()
    package var tracer: ChannelTracer?
    /// True while new clients are refused because the node is draining.
    package private(set) var isDraining = false
    /// True if no connections are accepted because the node is stopping.
    package private(set) var isStopping = false
    /// `workDone` when it was last seen to have changed.
    private var lastWork: (count: UInt64, time: Instant)?
    package internal(set) var settings: RESPSettings
    private(set) var users: UserRegistry
    /// The blocked commands of the clients that the last change of users has closed.
    private(set) var ticketsOfRemovedUsers: [KeyTicket] = []
    /// The arguments that pass the channels' message size limits to a script. Empty if there are no limits.
    private(set) var scriptLimits: (arguments: [[UInt8]], encoded: EncodedArguments)
    /// For each row of the registry, the last call that was only the name.
    private var bareCalls: [[[UInt8]]]
    /// The memory in which reads that are answered at once get their replies.
    var replies = OutputBuffer()

    private(set) var now: Instant
    private(set) var wall: Timestamp

    // Connections by the slot of their session, and by their id.
    private var sessions: ContiguousArray<RESPConnection?> = []
    private(set) var clients: [UInt64: RESPConnection] = [:]
    /// See `hasMemoryForClient`.
    private var clientCeiling = 16
    /// Connections that wait for a key, by ticket.
    private var tickets: [UInt64: RESPConnection] = [:]
    /// Connections that wait for replicas (WAIT).
    var waitingForReplicas: [RESPConnection] = []
    private var hasDeferredInput = false
    /// Connections that wait for the end of CLIENT PAUSE.
    private var paused: [RESPConnection] = []
    private(set) var pause: RESPNode.Pause?
    /// Connections to close after the current input, because one of their methods may be on the stack.
    private var closing: [RESPConnection] = []
    /// The connections that a drain has not selected yet, newest first, and the selected ones that are still busy.
    private var staying: [RESPConnection] = []
    private var leaving: [RESPConnection] = []
    private var nextSweep = Instant.zero
    var monitors: [RESPConnection] = []
    /// True if any connection of the node is a monitor.
    var isMonitored = false
    /// True if the use of some keys is audited.
    let auditsKeys: Bool

    /// What clients with CLIENT TRACKING have read.
    var tracking = TrackingTable()
    var trackedKeys: ShardCount
    /// The number of shards of the node, which share its limits.
    private(set) var shardCount = 1

    var unread: UnreadReplies
    var budget: FlightBudget
    /// The size of the batches and publishes in flight of all connections of this shard.
    package var bytesInFlight: Int { budget.bytes }

    /// Connections whose batch waits for capacity and that have nothing else in flight, oldest first.
    private var awaitingCapacity: Deque<RESPConnection> = []
    /// Connections with a long-running operation. One of them advances at each tick.
    private var awaitingTick: Deque<RESPConnection> = []
    /// The ids of connections whose replies may be waiting for the rest of a burst of publishes.
    private var bursting: Set<UInt64> = []

    // Output.
    /// Each session's form is its RESP version.
    var delivery = Delivery<PushFrame>()
    var channels: ContiguousArray<Channel?> = []
    var patterns = PatternIndex()

    /// A room that connections here are subscribed to.
    struct Channel {
        var room: RoomName
        var name: [UInt8]
        var kind: RESPNode.ChannelKind
    }

    /// May be called on any thread. Everything else happens on `loop`, beginning with `start`.
    package init(node: RESPNode, loop: any RESPLoop, broker: any RESPBroker) {
        self.node = node
        self.loop = loop
        self.broker = broker
        trackedKeys = ShardCount(partOf: node.actions.trackedKeys)
        auditsKeys = node.actions.commandAudit?.watchesKeys ?? false
        settings = node.settings
        budget = FlightBudget(settings, shards: 1)
        unread = UnreadReplies(broker.replyMemory)
        users = node.users
        scriptLimits = RESPEdge.scriptLimits(of: settings)
        bareCalls = Array(repeating: [], count: registry.commands.count)
        now = loop.now
        wall = loop.wall
        metrics.commands = Array(repeating: RESPMetrics.CommandCount(), count: registry.commands.count)
        node.join(self)
        // Read again after joining, so that no change is missed. The node pushes later changes to the shard.
        users = node.users
    }

    func adoptMessageLimits() {
        settings.messageLimits = node.settings.messageLimits
        scriptLimits = RESPEdge.scriptLimits(of: settings)
    }

    private static func scriptLimits(of settings: RESPSettings) -> ([[UInt8]], EncodedArguments) {
        let arguments = settings.messageLimits.ofChannels(settings.channelNames)?.arguments ?? []
        return (arguments, EncodedArguments(arguments))
    }

    /// Returns the arguments of a command that is only a name, such as MULTI, without allocating them each time.
    func bareArguments(of command: ParsedCommand) -> [[UInt8]] {
        let (name, known) = (command[0], bareCalls[command.row])
        // The row is the same, so the names can differ only in their case.
        if let last = known.first, last.withUnsafeBytes({ name.count <= 8 && $0.firstWord == name.firstWord }) {
            return known
        }
        bareCalls[command.row] = command.arguments
        return bareCalls[command.row]
    }

    /// Called when all edges of the node exist.
    package func start() {
        shardCount = max(1, node.shards.count)
        assert(clients.isEmpty, "connections come after the start")
        budget = FlightBudget(settings, shards: shardCount)
    }

    // MARK: Connections

    /// A few more clients may connect to a node that has no memory for them, because somebody has to delete keys.
    private func hasMemoryForClient() -> Bool {
        if !Growth.connection.isRefused(at: broker.memory) { clientCeiling = clients.count + 16 }
        return clients.count < clientCeiling
    }

    /// Accepts a new connection. Returns nil if it is to be closed.
    ///
    /// - Parameters:
    ///   - address: the client's address, for `CLIENT LIST`.
    ///   - isShort: few descriptors are left, so the connection is refused.
    package func accept(
        _ stream: any ByteStreamOutput,
        _ listener: RESPListenerSettings,
        address: String,
        isShort: Bool
    ) -> (any ByteStreamHandler)? {
        readClocks()
        metrics.connectionsTotal += 1
        guard !isStopping else { return nil }
        if isDraining || !broker.knowsCluster {
            metrics.rejectedConnections += 1
            // A cluster client takes a closed connection as the sign to ask for the topology and try another node.
            // That of redis-py would pass LOADING on to the application.
            guard listener.kind != .cluster else { return nil }
            // Other clients retry after LOADING, but not after other errors.
            let state = isDraining ? "draining" : "waiting for the state of its cluster"
            stream.write(Array("-LOADING this node is \(state), connect to another one\r\n".utf8))
            stream.flush()
            return nil
        }
        guard hasMemoryForClient() else {
            metrics.rejectedConnections += 1
            note(.limit) { "\(address): \(Growth.connection.refusalText)" }
            stream.write(Array("-\(RESPConnection.noMemory(for: .connection))\r\n".utf8))
            stream.flush()
            return nil
        }
        let id = isShort ? nil : node.admitClient()
        guard let id, let session = broker.openSession() else {
            if id != nil { node.clientLeft() }
            metrics.rejectedConnections += 1
            note(.limit) {
                let isFull = "resp.max_clients = \(settings.maxClients) clients are connected"
                return "\(address): \(isShort ? "the node is short of file descriptors (ulimit -n)" : isFull)"
            }
            stream.write(Array("-ERR max number of clients reached\r\n".utf8))
            stream.flush()
            return nil
        }
        noteBrokerCall()
        let connection = RESPConnection(
            shard: self,
            stream: stream,
            session: session,
            listenerRole: ListenerRole(listener, of: self),
            client: RESPClientState(id: id, address: address, defaultUser: users.defaultUser, now: now)
        )
        while sessions.count <= Int(session.slot) { sessions.append(nil) }
        sessions[Int(session.slot)] = connection
        delivery.open(session.slot, form: connection.pushStyle.rawValue)
        clients[id] = connection
        metrics.connections += 1
        return connection
    }

    /// Removes a connection that has ended, whichever side ended it.
    func remove(_ connection: RESPConnection) {
        guard clients.removeValue(forKey: connection.id) != nil else { return }
        sessions[Int(connection.session.slot)] = nil
        delivery.close(connection.session.slot)
        broker.closeSession(connection.session)
        noteBrokerCall()
        if !unread.isEmpty { unread.note(connection.id, queued: 0, at: now) }
        node.clientLeft()
        metrics.connections -= 1
        waitingForReplicas.removeAll { $0 === connection }
        paused.removeAll { $0 === connection }
        if connection.client.has(.monitor) { leaveMonitors(connection) }
    }

    /// Returns the connection of a session. Nil if the session has ended or does not belong to the RESP server.
    func connection(of session: SessionID) -> RESPConnection? {
        guard Int(session.slot) < sessions.count, let found = sessions[Int(session.slot)], found.session == session
        else { return nil }
        return found
    }

    func session(at slot: UInt32) -> RESPConnection? { sessions[Int(slot)] }

    /// Ordered by id.
    var orderedClients: [RESPConnection] { clients.values.sorted { $0.id < $1.id } }

    // MARK: Time

    func readClocks() {
        readClock()
        wall = loop.wall
    }

    /// Reads only the monotonic clock. `tick` updates the wall clock often enough.
    func readClock() { now = loop.now }

    /// Does all periodic work of the shard.
    package func tick(now: Instant, wall: Timestamp) {
        self.now = now
        self.wall = wall
        if let pause, pause.until <= now { pauseChanged(nil) }
        if hasDeferredInput, now <= broker.defersInputAfter {
            hasDeferredInput = false
            for connection in orderedClients { connection.proceed() }
        }
        for connection in waitingForReplicas { connection.checkReplicas() }
        if case .tick(let step) = awaitingTick.popFirst()?.pipeline.awaited { step() }
        if !bursting.isEmpty { releaseOverdueReplies() }
        unread.tick(at: now)
        if !unread.isEmpty { for id in unread.clients { clients[id]?.checkUnreadReplies() } }
        if !leaving.isEmpty { closeDrainedConnections() }
        if trackedKeys.ofShard > 0 { trimTracking() }
        if now >= nextSweep {
            nextSweep = now + .seconds(1)
            metrics.endSecond()
            if workDone != lastWork?.count ?? 0 { lastWork = (workDone, now) }
            for connection in sessions { connection?.sweep() }
        }
        finishInput()
    }

    // MARK: Users

    func usersChanged(_ changes: [UserRegistry.Change], revision: UInt64) {
        readClocks()
        users.apply(changes, revision: revision)
        // Usually only a few clients are affected.
        let others = clients.values.filter { users[$0.client.user.name] !== $0.client.user }
        ticketsOfRemovedUsers = others.filter { users[$0.client.user.name] == nil }.compactMap(\.pipeline.ticket)
        for connection in others.sorted(by: { $0.id < $1.id }) { connection.follow(users) }
        finishInput()
    }

    func adopt(initialUser: RedisUser) {
        guard users.initial !== initialUser else { return }
        users.initial = initialUser
        usersChanged([], revision: users.revision)
        for connection in clients.values.filter(\.monitorsWithoutPermission) { connection.close() }
        finishInput()
    }

    // MARK: Commands that may block

    func beginTicket(_ ticket: UInt64, of connection: RESPConnection) {
        tickets[ticket] = connection
        metrics.blocked += 1
    }

    func endTicket(_ ticket: UInt64) {
        tickets[ticket] = nil
        metrics.blocked -= 1
    }

    /// Returns true if input must wait (see `Hub.defersInputAfter`). The connections are then told when to proceed.
    func defersInput() -> Bool {
        guard now > broker.defersInputAfter else { return false }
        hasDeferredInput = true
        return true
    }

    // MARK: CLIENT PAUSE

    func isPaused(_ traits: CommandRegistry.Traits) -> Bool {
        guard let pause, pause.until > now, !traits.contains(.neverPaused) else { return false }
        return pause.isAll || traits.contains(.pausedAsWrite)
    }

    func waitForPause(_ connection: RESPConnection) {
        paused.append(connection)
        metrics.blocked += 1
    }

    func pauseChanged(_ new: RESPNode.Pause?) {
        readClocks()
        pause = new
        var waiting: [RESPConnection] = []
        swap(&waiting, &paused)
        metrics.blocked -= waiting.count
        for connection in waiting { connection.pauseEnded() }
        finishInput()
    }

    func leavePause(_ connection: RESPConnection) {
        let count = paused.count
        paused.removeAll { $0 === connection }
        metrics.blocked -= count - paused.count
    }

    // MARK: After input

    /// Called after every call of the broker, which must be settled in this turn.
    func noteBrokerCall() { loop.needsSettling() }

    /// Called after input of any kind. Its output is sent at the end of the turn.
    func finishInput() {
        while let connection = closing.popLast() { connection.close() }
        while let connection = awaitingCapacity.first, budget.allows(connection.pipeline.neededCapacity) {
            awaitingCapacity.removeFirst()
            connection.onCapacityAvailable()
        }
        if delivery.hasOutput { loop.needsFlush() }
    }

    func awaitCapacity(_ connection: RESPConnection) { awaitingCapacity.append(connection) }

    func watchBursts(of connection: RESPConnection) { bursting.insert(connection.id) }

    private func releaseOverdueReplies() {
        for id in bursting.sorted() {
            // Replies may resume the input, which can begin another burst.
            bursting.remove(id)
            if clients[id]?.releaseOverdueReplies() == true { bursting.insert(id) }
        }
    }

    func awaitTick(_ connection: RESPConnection) { awaitingTick.append(connection) }

    func closeLater(_ connection: RESPConnection) { closing.append(connection) }

    // MARK: Output

    /// Called at the end of a turn if `RESPLoop.needsFlush` was called.
    package func flush() {
        while let slot = delivery.nextToFlush() { sessions[Int(slot)]?.flush() }
        delivery.endTurn()
        unread.memory.releaseArrivals()
        finishInput()
    }

    // MARK: Directives

    /// Carries out the broker's directives for the RESP server's connections.
    package func handle(_ directives: [EdgeDirective]) {
        readClocks()
        directives.lendEach { handle($0) }
        finishInput()
    }

    private func handle(_ directive: EdgeDirective) {
        switch directive {
        case .keys(let token, let result): connection(of: token.session)?.keysAnswered(token.command, result)
        case .served(let ticket, let reply): tickets[ticket]?.served(ticket, reply)
        case .keysChanged(let changes, let author): keysChanged(changes, by: author)
        case .received(let token, let result): connection(of: token.session)?.published(token.command, result)
        case .subscribed(let token, let room, let result):
            let connection = connection(of: token.session)
            if case .success(let subscription) = result { note(subscription.room, room, isJoined: connection != nil) }
            guard let connection else { return }
            connection.subscribed(token.command, room, result)
            // Only a renewed subscription has publications: those since the previous one ended.
            guard case .success(let subscription) = result else { return }
            for publication in subscription.publications { deliver(publication, subscription.room, to: connection) }
        case .patternSubscribed(let token, let pattern):
            connection(of: token.session)?.patternSubscribed(token.command, pattern)
        case .channels(let token, let result): connection(of: token.session)?.channelsAnswered(token.command, result)
        case .broadcast(let room, let publication): broadcast(room, publication)
        case .publications(let session, let room, let publications):
            guard let connection = connection(of: session) else { return }
            for publication in publications { deliver(publication, room, to: connection) }
        case .patternMessage(let room, let publication): deliverPattern(room, publication)
        case .resubscribe(let session, let room): connection(of: session)?.resubscribe(room)
        case .stranded(let session, let acceptsLoss):
            if acceptsLoss, let connection = connection(of: session), !connection.isLeaving { askToLeave(connection) }
        // Redis has no notices of missed messages. The other cases are for the WebSocket edge.
        case .gap, .dropped, .published, .history, .presenceChanged, .presenceAnswered, .roster, .prefix: break
        }
    }

    // MARK: Topology

    func masterChanged(from old: RESPTopology.Node, to new: RESPTopology.Node) {
        readClocks()
        let text = "\(settings.masterName) \(old.host) \(old.port) \(new.host) \(new.port)"
        for connection in orderedClients where connection.listenerRole.kind == .sentinel {
            connection.deliverLocally(channel: Array("+switch-master".utf8), payload: Array(text.utf8))
        }
        finishInput()
    }

    // MARK: Drain

    /// When the shard last served an application. Health checks and monitoring use neither keys nor channels.
    package var lastUse: Instant? {
        workDone != lastWork?.count ?? 0 || clients.values.contains(where: \.isWaitingForWork) ? now : lastWork?.time
    }

    private var workDone: UInt64 {
        metrics.commandsByUse[RESPMetrics.Use.cache.rawValue] &+ metrics.commandsByUse[RESPMetrics.Use.pubsub.rawValue]
    }

    /// Admits no more clients. Those that are connected stay until `move` or `cut`.
    package func retire() {
        isDraining = true
        staying = orderedClients.reversed()
    }

    /// Admits clients again.
    package func serve() {
        isDraining = false
        staying = []
    }

    /// Selects up to `count` more connections to close, and returns how many. Each closes once it has its replies, and
    /// a moment has come at which its client survives that (`Departure`).
    package func move(_ count: Int, within timeout: Interval) -> Int {
        readClocks()
        var selected = 0
        while selected < count, let connection = staying.popLast() {
            guard connection.isOpen else { continue }
            askToLeave(connection, within: timeout)
            selected += 1
        }
        closeDrainedConnections()
        finishInput()
        return selected
    }

    private func askToLeave(_ connection: RESPConnection, within timeout: Interval = Departure.timeoutMax) {
        connection.beginLeaving(within: timeout)
        leaving.append(connection)
    }

    private func closeDrainedConnections() {
        var waiting: [RESPConnection] = []
        swap(&waiting, &leaving)
        waiting.removeAll { $0.leaveWhenIdle() }
        leaving = waiting + leaving
    }

    /// Closes all remaining connections, whatever they wait for, and returns how many there were.
    package func cut() -> Int {
        readClocks()
        let left = orderedClients
        for connection in left { connection.close() }
        staying = []
        leaving = []
        metrics.cut += UInt64(left.count)
        finishInput()
        return left.count
    }

    // MARK: Stop

    /// Refuses new connections and closes the existing ones.
    package func stop() {
        isStopping = true
        readClocks()
        for connection in orderedClients { connection.close() }
        finishInput()
    }
}
