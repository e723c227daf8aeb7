import EventLoops
import Hubs
import NIOCore
import Primitives
import RESP
import RedisBackplane

/// The shell of Redis mode. It gives the backplane its connections and clocks, and finds the server to connect to. All
/// other decisions are the backplane's.
///
/// The backplane's own connections are opened and closed together. Those of the pool are opened when they are needed.
/// Confined to the shard's loop, except for `init`.
package final class RedisAdapter: @unchecked Sendable {
    private let settings: RedisAdapterSettings
    private let shard: Shard
    private let hub: (Int, HubMessage) -> Void
    private let note: (BackplaneEvent) -> Void
    /// Handles other nodes' requests about client connections.
    package var onCall: (([UInt8], _ isScoped: Bool) -> Void)?

    private var core: Backplane
    private var flushers: RedisFlush!
    private var pool: RedisPool!
    private var sentinel: SentinelClient?
    private var search: MasterSearch!
    /// The address of the master, as far as it is known from a Sentinel or the server itself.
    private var server: RedisAdapterSettings.Address
    /// The last server that the backplane was connected to.
    private var lastServer: RedisAdapterSettings.Address?
    private var dedicated: [BackplaneConnection: RedisConnection] = [:]
    /// Counts the attempts to connect, so that events of earlier attempts can be ignored.
    private var generation: UInt64 = 0
    private var opening: [RedisConnection] = []
    private var switches: UInt64 = 0
    private var isStopped = false

    /// - Parameters:
    ///   - hub: passes a message to a shard's hub.
    ///   - note: reports an event.
    package init(
        shard: Shard,
        settings: RedisAdapterSettings,
        hub: @escaping (Int, HubMessage) -> Void,
        note: @escaping (BackplaneEvent) -> Void
    ) {
        self.shard = shard
        self.settings = settings
        self.hub = hub
        self.note = note
        server = settings.server
        core = Backplane(settings: settings.backplane, now: MonotonicClock.now(), wall: WallClock.now())
    }

    /// Starts the adapter. Call it once, on the loop. The shard must be ticking.
    package func start() {
        flushers = RedisFlush(shard: shard)
        pool = RedisPool(settings: settings) { [unowned self] ready in dial(.pool, ready) }
        search = MasterSearch { [unowned self] address, verifiesRole, ready in
            dial(.pool, at: address, verifiesRole: verifiesRole, isBrief: !verifiesRole, ready)
        }
        pool.refusal = { [unowned self] in
            settings.isPubSubEnabled && core.link.breaker.state == .open ? core.link.reason : nil
        }
        if !settings.sentinels.isEmpty {
            let client = SentinelClient(settings: settings, flushers: flushers, name: name(.sentinel))
            client.onSwitch = { [unowned self] address in switched(to: address) }
            client.onRefusal = { [unowned self] reason in note(.refused(reason)) }
            sentinel = client
        }
        shard.atEndOfTurn(.step) { [unowned self] in step() }
        shard.atEveryTick { [unowned self] now, wall in
            guard !isStopped else { return }
            core.advance(now: now, wall: wall)
            if settings.isPubSubEnabled { core.tick() }
            pool.tick(now)
            sentinel?.tick(now)
            search.tick(now)
            // `check` may close a connection, which changes these collections.
            for connection in opening { connection.check(now) }
            for connection in Array(dedicated.values) { connection.check(now) }
            shard.setNeeds(.step)
        }
        shard.setNeeds(.step)
    }

    /// Handles requests of hubs. Call it on the loop. The resulting commands are sent in the same turn.
    package func receive(_ requests: [RoomRequest]) {
        for request in requests { core.receive(request) }
        step()
    }

    /// See `Backplane.settleStreams`. Call it on the loop.
    package func settleStreams() -> Bool {
        shard.setNeeds(.step)
        return core.settleStreams()
    }

    // MARK: Step

    private func step() {
        core.advance(now: MonotonicClock.now(), wall: WallClock.now())
        core.settle()
        var rounds = 0
        while !core.outbox.isEmpty, rounds < 64 {
            var directives: [BackplaneDirective] = []
            swap(&directives, &core.outbox)
            for directive in directives { perform(directive) }
            core.settle()
            rounds += 1
        }
        if !core.outbox.isEmpty { shard.setNeeds(.step) }
    }

    private func perform(_ directive: BackplaneDirective) {
        switch directive {
        case .connect: connect()
        case .disconnect(let reason): disconnect(.closed(reason))
        case .send(let key, let command, let extraTimeout):
            guard let connection = dedicated[key] else { return }
            if key == .subscriber { return connection.subscribe(command) }
            connection.send(command, extraTimeout: extraTimeout) { [unowned self] value in core.onReply(key, value) }
        case .pool(let id, let commands):
            pool.request(commands) { [weak self] result in
                guard let self else { return }
                core.onPoolReply(id, try? result.get())
                shard.setNeeds(.step)
            }
        case .transact(let id, let commands):
            pool.transact(commands) { [unowned self] values in
                core.onTransaction(id, values)
            } completion: { [weak self] result in
                guard let self else { return }
                core.onPoolReply(id, try? result.get())
                shard.setNeeds(.step)
            }
        case .hub(let index, let message): hub(index, message)
        case .probePeer(let peer): probe(peer)
        case .call(let question, let isScoped): onCall?(question, isScoped)
        case .event(let event): note(event)
        }
    }

    private func probe(_ peer: String) {
        guard let address = settings.peers[peer] else { return }
        Dialer.connect(from: shard, host: address.host, port: address.port, timeout: .seconds(2)) { [weak self] _ in
            self?.core.onPeerProbed(peer, answers: true)
            self?.shard.setNeeds(.step)
            return nil
        } failed: { [weak self] _ in
            self?.core.onPeerProbed(peer, answers: false)
        }
    }

    // MARK: Link

    private func name(_ role: RedisConnection.Role) -> String {
        // CLIENT SETNAME allows neither spaces nor line breaks. Node names contain none.
        "vencejo:\(settings.backplane.node):\(role.rawValue)"
    }

    private func dial(
        _ role: RedisConnection.Role,
        _ ready: @escaping (Result<RedisConnection, RedisError>) -> Void
    ) {
        // A message that is published at a replica only reaches subscribers of that replica, so the link needs a
        // master. Without Pub/Sub, any server will do.
        dial(role, at: server, verifiesRole: settings.isPubSubEnabled || sentinel != nil, isBrief: false, ready)
    }

    /// - Parameter isBrief: uses short timeouts, to give up quickly on an unresponsive server.
    private func dial(
        _ role: RedisConnection.Role,
        at address: RedisAdapterSettings.Address,
        verifiesRole: Bool,
        isBrief: Bool,
        _ ready: @escaping (Result<RedisConnection, RedisError>) -> Void
    ) {
        let brief = Interval.milliseconds(250)
        var connection: RedisConnection?
        connection = RedisConnection.open(
            address,
            role: role,
            name: name(role),
            credentials: RedisConnection.Credentials(
                user: settings.user,
                password: settings.password,
                database: settings.database
            ),
            verifiesRole: verifiesRole,
            tls: settings.tls,
            connectTimeout: isBrief ? min(brief, settings.connectTimeout) : settings.connectTimeout,
            timeout: isBrief ? min(brief, settings.socketTimeout) : settings.socketTimeout,
            flushers: flushers
        ) { [weak self] result in
            self?.opening.removeAll { $0 === connection }
            connection = nil
            ready(result)
        }
        if let connection { opening.append(connection) }
    }

    private func connect() {
        generation += 1
        let own = generation
        let found: (Result<RedisAdapterSettings.Address, RedisError>) -> Void = { [weak self] result in
            guard let self, own == generation else { return }
            switch result {
            case .success(let address):
                if address != server { pool.reset("the master has changed") }
                server = address
                queryPreviousMaster { [weak self] witness in
                    guard let self, own == generation else { return }
                    connect(own, witness)
                }
            case .failure(let error): disconnect(error)
            }
        }
        if let sentinel {
            sentinel.resolve(found)
        } else if settings.replicas.isEmpty {
            found(.success(server))
        } else {
            // The last known master is asked first.
            let others = ([settings.server] + settings.replicas).filter { $0 != server }
            search.find(among: ([server] + others)[...], found)
        }
    }

    /// Asks the former master about its history, if the server has changed.
    private func queryPreviousMaster(_ done: @escaping (ServerHistory?) -> Void) {
        guard let last = lastServer, last != server else { return done(nil) }
        search.ask(last, done)
    }

    private func connect(_ own: UInt64, _ witness: ServerHistory?) {
        var wanted: [(BackplaneConnection, RedisConnection.Role)] = [
            (.publisher, .publisher), (.subscriber, .subscriber),
        ]
        if settings.backplane.waitReplicas > 0 { wanted.append((.writer, .writer)) }
        for index in 0..<settings.backplane.readers { wanted.append((.reader(index), .reader)) }
        for (key, role) in wanted {
            dial(role) { [weak self] result in
                guard let self else { return }
                guard own == generation else {
                    if case .success(let connection) = result { connection.close(.closed("too late")) }
                    return
                }
                switch result {
                case .failure(let error): disconnect(error)
                case .success(let connection):
                    dedicated[key] = connection
                    connection.onClosed = { [weak self] reason in
                        guard let self, own == generation else { return }
                        disconnect(reason)
                    }
                    if key == .subscriber {
                        connection.onPush = { [weak self] value in self?.core.onSubscriber(value) }
                    }
                    guard dedicated.count == wanted.count else { return }
                    lastServer = server
                    core.onConnected(server: "\(server.host):\(server.port)", witness: witness)
                    shard.setNeeds(.step)
                }
            }
        }
    }

    /// Closes all connections of the backplane.
    private func disconnect(_ reason: RedisError) {
        generation += 1
        let ended = dedicated
        dedicated.removeAll()
        for connection in ended.values {
            connection.onClosed = nil
            connection.close(reason, discardsOutput: true)
        }
        for connection in opening where connection.role != .pool { connection.close(reason) }
        // The same host name may now resolve to another server.
        if !ended.isEmpty { pool.reset(reason.description) }
        core.advance(now: MonotonicClock.now(), wall: WallClock.now())
        core.onLinkLost(reason.description)
        shard.setNeeds(.step)
    }

    private func switched(to address: RedisAdapterSettings.Address) {
        guard address != server else { return }
        switches += 1
        pool.reset("the master has changed")
        disconnect(.closed("failover to \(address.host):\(address.port)"))
        core.onSuccessor()
    }

    /// Stops the adapter. Call it on the loop. There are no more events afterwards.
    package func stop() {
        guard !isStopped else { return }
        isStopped = true
        generation += 1
        for connection in Array(dedicated.values) + opening { connection.close(.closed("this node is stopping")) }
        dedicated.removeAll()
        sentinel?.stop()
        search.stop()
        pool.stop()
    }

    // MARK: Requests

    /// Sends a request through the pool. Call it on the loop. The completion runs there, too.
    package func request(
        _ commands: [RESPCommand],
        _ completion: @escaping (Result<[RESPValue], RedisError>) -> Void
    ) {
        pool.request(commands, completion: completion)
        shard.setNeeds(.step)
    }

    /// The timeout for health checks and statistics.
    private static let statusTimeout = Interval.milliseconds(500)

    /// Sends a command with a shorter timeout than clients' requests have.
    private func inquire(_ command: RESPCommand, _ completion: @escaping (Result<[RESPValue], RedisError>) -> Void) {
        let inquiry = Inquiry(completion)
        request([command]) { inquiry.answer($0) }
        shard.loop.scheduleTask(in: .nanoseconds(Int64(RedisAdapter.statusTimeout.nanoseconds))) {
            inquiry.answer(.failure(.timeout))
        }
    }

    /// Completes with the reply or the timeout, whichever comes first. Confined to the shard's loop.
    private final class Inquiry: @unchecked Sendable {
        private var completion: ((Result<[RESPValue], RedisError>) -> Void)?

        init(_ completion: @escaping (Result<[RESPValue], RedisError>) -> Void) { self.completion = completion }

        func answer(_ result: Result<[RESPValue], RedisError>) {
            let completion = completion
            self.completion = nil
            completion?(result)
        }
    }

    /// Checks Redis with a PING through the pool, the state of the Pub/Sub link if it is enabled, and whether Redis
    /// accepts messages. The result is a description of the problem, or nil if there is none.
    package func health(_ completion: @escaping (String?) -> Void) {
        inquire(RESPCommand("PING")) { [weak self] result in
            guard let self else { return }
            switch result {
            case .failure(let error): completion(error.description)
            case .success(let values):
                if let error = values.first?.errorText { return completion(error) }
                let isConnected = !settings.isPubSubEnabled || core.link.phase == .up
                guard isConnected else { return completion("Pub/Sub is not connected: \(core.link.reason)") }
                completion(core.refusal.map { "guaranteed messages are refused: \($0)" })
            }
        }
    }

    /// Returns the fields of INFO, for `get_redis_stats`.
    package func info(_ completion: @escaping ([String: String]?) -> Void) {
        inquire(RESPCommand("INFO")) { result in
            guard let text = (try? result.get())?.first?.text else { return completion(nil) }
            var fields: [String: String] = [:]
            for line in text.split(whereSeparator: \.isNewline) where !line.hasPrefix("#") {
                guard let colon = line.firstIndex(of: ":") else { continue }
                fields[String(line[..<colon])] = String(line[line.index(after: colon)...])
            }
            completion(fields)
        }
    }

    package var status: RedisAdapterStatus {
        var status = RedisAdapterStatus()
        status.isUp = settings.isPubSubEnabled && core.link.phase == .up
        status.isFallback = !settings.isPubSubEnabled || core.link.isFallback
        status.breaker = core.link.breaker.state
        status.breakerOpenings = core.link.breaker.openings
        status.attempts = core.link.attempts
        status.reason = settings.isPubSubEnabled ? core.link.reason : "Pub/Sub is switched off"
        status.server = "\(server.host):\(server.port)"
        status.connections["pool"] = pool.count
        for connection in dedicated.values { status.connections[connection.role.rawValue, default: 0] += 1 }
        if let sentinel { status.connections["sentinel"] = sentinel.count }
        status.poolRequests = pool.requests
        status.poolWaiting = pool.waitingCount
        status.poolRetries = pool.retried
        status.probeLatency = core.probeLatency
        status.switches = switches
        status.foreignPeers = core.foreignPeers
        status.otherDeployments = core.otherDeployments
        status.isCallChannelDenied = core.isCallChannelDenied
        status.counters = core.counters
        return status
    }
}
