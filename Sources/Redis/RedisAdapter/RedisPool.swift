import DequeModule
import EventLoops
import Primitives
import RESP
import RedisBackplane

/// Connections for requests that do not use the backplane's own connections: health checks, statistics and reads of
/// streams.
///
/// Each request is a pipeline that has a connection to itself until it is answered. Connections are opened as needed,
/// up to a limit, and up to `poolSize` of them stay open. Beyond the limit, requests wait, and fail if no connection
/// becomes free in time. Confined to the shard's loop.
final class RedisPool {
    typealias Completion = (Result<[RESPValue], RedisError>) -> Void
    typealias Continuation = ([RESPValue]) -> [RESPCommand]

    private final class Request {
        let commands: [RESPCommand]
        /// Builds the second part of a transaction from the replies to `commands`. The request then completes with the
        /// replies to that part.
        let next: Continuation?
        let deadline: Instant
        let completion: Completion
        var retries: Int
        var notBefore = Instant.zero
        var values: [RESPValue] = []

        init(
            _ commands: [RESPCommand],
            next: Continuation?,
            deadline: Instant,
            retries: Int,
            completion: @escaping Completion
        ) {
            self.commands = commands
            self.next = next
            self.deadline = deadline
            self.retries = retries
            self.completion = completion
        }
    }

    private let settings: RedisAdapterSettings
    private let ceiling: Int
    private let dial: (@escaping (Result<RedisConnection, RedisError>) -> Void) -> Void
    private var idle: [RedisConnection] = []
    private var busy: [ObjectIdentifier: (connection: RedisConnection, request: Request)] = [:]
    private var connecting = 0
    /// The earliest time to open spare connections.
    private var nextSpare = Instant.zero
    private var waiting: Deque<Request> = []
    private var isStopped = false
    private(set) var requests: UInt64 = 0
    private(set) var retried: UInt64 = 0
    /// Returns the reason if no request should be tried at the moment, and nil otherwise.
    var refusal: () -> String? = { nil }

    /// `dial` opens a connection for the pool.
    init(
        settings: RedisAdapterSettings,
        dial: @escaping (@escaping (Result<RedisConnection, RedisError>) -> Void) -> Void
    ) {
        self.settings = settings
        self.dial = dial
        ceiling = max(1, settings.maxConnections - settings.dedicated)
    }

    /// The number of open connections.
    var count: Int { idle.count + busy.count }
    var waitingCount: Int { waiting.count }

    /// Sends commands. `completion` gets one value per command. Blocking commands are refused.
    func request(_ commands: [RESPCommand], completion: @escaping Completion) { ask(commands, nil, completion) }

    /// Sends commands in two steps on one connection. `next` makes the second step from the answers to the first.
    func transact(_ commands: [RESPCommand], next: @escaping Continuation, completion: @escaping Completion) {
        ask(commands, next, completion)
    }

    private func ask(_ commands: [RESPCommand], _ next: Continuation?, _ completion: @escaping Completion) {
        if let command = commands.first(where: \.isBlocking) { return completion(.failure(.blocking(command.name))) }
        if let reason = refusal() { return completion(.failure(.unavailable(reason))) }
        guard waiting.count < settings.poolQueue, !isStopped else { return completion(.failure(.exhausted)) }
        requests += 1
        waiting.append(
            Request(
                commands,
                next: next,
                deadline: MonotonicClock.now() + settings.socketTimeout,
                retries: settings.retryAttempts,
                completion: completion
            )
        )
        serve()
    }

    private func serve() {
        let now = MonotonicClock.now()
        while let first = waiting.first, first.notBefore <= now {
            if let connection = idle.popLast() {
                run(waiting.removeFirst(), on: connection)
            } else {
                let wanted = waiting.count - connecting
                if wanted > 0, count + connecting < ceiling { connect() }
                return
            }
        }
    }

    private func connect() {
        connecting += 1
        dial { [weak self] result in
            guard let self else { return }
            connecting -= 1
            switch result {
            case .success(let connection):
                guard !isStopped else { return connection.close(.closed("this node is stopping")) }
                connection.onClosed = { [weak self, unowned connection] reason in self?.lost(connection, reason) }
                idle.append(connection)
                serve()
                trim()
            case .failure(let error):
                // The oldest waiting request gets the error.
                nextSpare = MonotonicClock.now() + .seconds(1)
                guard let request = waiting.popFirst() else { return }
                retry(request, error)
            }
        }
    }

    private func run(_ request: Request, on connection: RedisConnection) {
        busy[ObjectIdentifier(connection)] = (connection, request)
        send(request.commands, of: request, on: connection) { [weak self, unowned connection] in
            guard let self else { return }
            guard let next = request.next else { return finished(connection, request) }
            send(next(request.values), of: request, on: connection) { [weak self, unowned connection] in
                self?.finished(connection, request)
            }
        }
    }

    private func send(
        _ commands: [RESPCommand],
        of request: Request,
        on connection: RedisConnection,
        _ answered: @escaping () -> Void
    ) {
        request.values.removeAll()
        for command in commands {
            connection.send(command) { value in
                request.values.append(value)
                if request.values.count == commands.count { answered() }
            }
        }
    }

    private func finished(_ connection: RedisConnection, _ request: Request) {
        busy[ObjectIdentifier(connection)] = nil
        idle.append(connection)
        serve()
        trim()
        request.completion(.success(request.values))
    }

    /// Closes idle connections until at most `poolSize` are open.
    private func trim() {
        while waiting.isEmpty, !idle.isEmpty, count > settings.poolSize {
            let surplus = idle.removeFirst()
            surplus.onClosed = nil
            surplus.close(.closed("surplus"))
        }
    }

    private func lost(_ connection: RedisConnection, _ reason: RedisError) {
        idle.removeAll { $0 === connection }
        guard let request = busy.removeValue(forKey: ObjectIdentifier(connection))?.request else { return }
        retry(request, reason)
    }

    /// Retries a request after an error that may not recur on another connection. Timeouts are only retried if the
    /// settings allow it.
    private func retry(_ request: Request, _ error: RedisError) {
        let isAllowed = error == .timeout ? settings.retryOnTimeout : true
        if case .refused = error { return request.completion(.failure(error)) }
        guard isAllowed, request.retries > 0, !isStopped, refusal() == nil else {
            return request.completion(.failure(error))
        }
        let backoff = Backoff(first: .milliseconds(20), longest: .milliseconds(1280))
        request.notBefore = MonotonicClock.now() + backoff.pause(doubled: settings.retryAttempts - request.retries)
        request.retries -= 1
        retried += 1
        let again = Request(
            request.commands,
            next: request.next,
            deadline: max(request.deadline, request.notBefore + settings.socketTimeout),
            retries: request.retries,
            completion: request.completion
        )
        again.notBefore = request.notBefore
        waiting.append(again)
    }

    /// Checks the timeouts of requests and connections.
    func tick(_ now: Instant) {
        for connection in idle { connection.check(now) }
        // The order does not matter, because the requests are independent.
        for entry in Array(busy.values) { entry.connection.check(now) }
        while let first = waiting.first, first.deadline <= now {
            waiting.removeFirst()
            first.completion(.failure(.exhausted))
        }
        if now >= nextSpare, refusal() == nil, !isStopped {
            while count + connecting < min(settings.poolMinimum, ceiling) { connect() }
        }
        serve()
    }

    /// The server has changed, so all connections to the former one are closed.
    func reset(_ reason: String) {
        for connection in idle + busy.values.map(\.connection) { connection.close(.closed(reason)) }
    }

    /// Fails all requests before it returns.
    func stop(_ reason: String) {
        isStopped = true
        reset(reason)
        let requests = busy.values.map(\.request) + waiting
        idle = []
        busy = [:]
        waiting = []
        for request in requests { request.completion(.failure(.closed(reason))) }
    }
}
