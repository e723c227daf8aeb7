import EventLoops
import Hubs
import NIOCore
import Primitives
import RESP
import RedisBackplane

/// The connections of one `Backplane` to its master. It finds the server to connect to; all other decisions are the
/// backplane's.
///
/// The backplane's own connections are opened and closed together. Those of the pool are opened when they are needed.
/// Confined to the shard's loop.
final class RedisLink {
    /// Takes the backplane's output.
    struct Listener {
        let hub: (Int, HubMessage) -> Void
        let note: (BackplaneEvent) -> Void
        let call: ([UInt8], _ isScoped: Bool) -> Void
    }

    private let settings: RedisAdapterSettings
    private let shard: Shard
    private let listener: Listener
    private let core: Backplane
    private let dialer: RedisDialer
    /// False if the router reports the outcome of the backplane's attempts to connect.
    private let connects: Bool
    private var pool: RedisPool!
    private var sentinel: SentinelClient?
    private let search: MasterSearch
    /// The address of the master, as far as it is known from a Sentinel or the server itself.
    private var server: RedisAdapterSettings.Address
    /// The last server that the backplane was connected to.
    private var lastServer: RedisAdapterSettings.Address?
    private var dedicated: [BackplaneConnection: RedisConnection] = [:]
    /// Counts the attempts to connect, so that events of earlier attempts can be ignored.
    private var generation: UInt64 = 0
    private var switches: UInt64 = 0
    private var isStopped = false

    init(_ target: BackplaneServer, settings: RedisAdapterSettings, flushers: RedisFlush, listener: Listener) {
        self.settings = settings
        self.connects = !target.isStandIn
        self.listener = listener
        shard = flushers.shard
        server = target.address
        core = target.core
        dialer = RedisDialer(settings: settings, flushers: flushers)
        search = MasterSearch(dialer)
        pool = RedisPool(settings: settings) { [unowned self] ready in dial(.pool, ready) }
        pool.refusal = { [unowned self] in
            !connects || (settings.isPubSubEnabled && core.link.breaker.state == .open) ? core.link.reason : nil
        }
        if !settings.sentinels.isEmpty {
            let client = SentinelClient(settings: settings, flushers: flushers, name: dialer.name(.sentinel))
            client.onSwitch = { [unowned self] address in switched(to: address) }
            client.onRefusal = { reason in listener.note(.refused(reason)) }
            sentinel = client
        }
    }

    // MARK: Step

    func advance(now: Instant, wall: Timestamp) { core.advance(now: now, wall: wall) }

    func tick(_ now: Instant) {
        if settings.isPubSubEnabled { core.tick() }
        pool.tick(now)
        sentinel?.tick(now)
        dialer.tick(now)
        // `check` may close a connection, which changes the collection.
        for connection in Array(dedicated.values) { connection.check(now) }
    }

    /// Performs the backplane's directives. Returns false if there were none.
    func step() -> Bool {
        core.settle()
        guard !core.output.isEmpty else { return false }
        var directives: [BackplaneDirective] = []
        swap(&directives, &core.output)
        for directive in directives { perform(directive) }
        return true
    }

    private func perform(_ directive: BackplaneDirective) {
        switch directive {
        case .connect: if connects, !isStopped { connect() }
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
        case .hub(let index, let message): listener.hub(index, message)
        case .probePeer(let peer): probe(peer)
        case .call(let question, let isScoped): listener.call(question, isScoped)
        case .event(let event): if !isStopped { listener.note(event) }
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

    private func dial(
        _ role: RedisConnection.Role,
        _ ready: @escaping (Result<RedisConnection, RedisError>) -> Void
    ) {
        // A message that is published at a replica only reaches subscribers of that replica, so the link needs a
        // master. Without Pub/Sub, any server will do.
        dialer.dial(role, at: server, verifiesRole: settings.isPubSubEnabled || sentinel != nil, ready)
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
        dialer.cancel(reason) { $0 != .pool }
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

    /// Closes all connections and fails all requests. There are no more events afterwards.
    func stop(_ reason: String) {
        isStopped = true
        generation += 1
        for connection in Array(dedicated.values) { connection.close(.closed(reason)) }
        dedicated.removeAll()
        sentinel?.stop()
        pool.stop(reason)
        dialer.stop(reason)
    }

    /// Stops, and lets the backplane conclude everything that was in flight.
    func retire() {
        let reason = "\(server) has no slots any more"
        disconnect(.closed(reason))
        stop(reason)
        while step() {}
    }

    // MARK: Requests

    /// Sends a request through the pool. Call it on the loop. The completion runs there, too.
    func request(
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
        shard.loop.scheduleTask(in: .nanoseconds(Int64(RedisLink.statusTimeout.nanoseconds))) {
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
    func health(_ completion: @escaping (String?) -> Void) {
        inquire(RESPCommand("PING")) { [weak self] result in
            guard let self else { return }
            switch result {
            case .failure(.timeout) where settings.isPubSubEnabled && core.link.isFallback:
                // The pool is still retrying, but the link already knows what is wrong.
                completion(RedisError.unavailable(core.link.reason).description)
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
    func info(_ completion: @escaping ([String: String]?) -> Void) {
        inquire(RESPCommand("INFO")) { result in
            guard let text = (try? result.get())?.first?.text else { return completion(nil) }
            completion(RedisInfo.fields(in: text))
        }
    }

    var status: RedisAdapterStatus {
        var status = RedisAdapterStatus()
        status.isUp = settings.isPubSubEnabled && core.link.phase == .up
        status.isFallback = !settings.isPubSubEnabled || core.link.isFallback
        status.breaker = core.link.breaker.state
        status.breakerOpenings = core.link.breaker.openings
        status.attempts = core.link.attempts
        status.reason = settings.isPubSubEnabled ? core.link.reason : "Pub/Sub is switched off"
        status.server = server.description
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
        status.counters = core.counters
        return status
    }
}
