import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// Carries out the calls of the server API that one HTTP connection makes, one request at a time.
struct ServerCalls {
    /// Why a call has failed.
    struct Failure: Error {
        var status: HTTPStatus
        var error: ClientError
    }

    typealias Outcome = Result<ServerResult, Failure>

    /// A reply from the broker, or the combined reply of all nodes.
    enum Answer {
        case published(Result<PublishOutcome, RequestError>)
        case history(Result<HistoryResult, RequestError>)
        case presence(Result<PresencePage, PresenceError>)
        case channels(Result<ChannelReply, RequestError>)
        case sessions(Result<SessionReport, ClientError>)
    }

    /// A call in progress. Each of its steps is one request to the broker.
    private final class Run {
        let call: ServerCall
        var steps: [ServerCall]
        let identity: Identity
        /// The request of the first step. The others have the following numbers.
        let first: RequestToken
        /// The sizes of the groups that have not started. The steps of one group run concurrently.
        var groups: ArraySlice<Int>
        /// One for each step that has started. Nil until the broker has answered.
        var outcomes: [Outcome?] = []
        var unanswered = 0
        /// The payloads of the unanswered steps.
        var unansweredBytes = 0
        /// The number of steps up to the end of the current group.
        var groupEnd = 0

        init(_ call: ServerCall, by identity: Identity, _ first: RequestToken) {
            self.call = call
            let steps = call.steps
            self.steps = steps
            self.identity = identity
            self.first = first
            switch call {
            case .batch(let calls, isParallel: false), .pipeline(let calls): groups = calls.map(\.steps.count)[...]
            default: groups = [steps.count]
            }
        }
    }

    private let edge: ClientEdge
    /// The remaining allowance of the namespaces' publish rates.
    private var allowance = PublishAllowance()
    /// Numbers are never reused, so a late reply to an earlier request can be recognized.
    private var nextNumber: UInt64 = 1
    private var run: Run?

    init(_ edge: ClientEdge) { self.edge = edge }

    /// Returns the outcome, or nil if it has to wait for the broker.
    mutating func begin(_ call: ServerCall, by identity: Identity, in session: SessionID) -> Outcome? {
        let run = Run(call, by: identity, RequestToken(session: session, command: nextNumber))
        nextNumber += UInt64(run.steps.count)
        self.run = run
        return advance(run)
    }

    /// Returns the outcome, or nil if more replies are outstanding.
    mutating func take(_ answer: Answer, to number: UInt64) -> Outcome? {
        guard let run, number >= run.first.command else { return nil }
        let row = Int(number - run.first.command)
        guard row < run.outcomes.count, case .none = run.outcomes[row] else { return nil }
        run.outcomes[row] = outcome(of: run.steps[row], answer)
        run.unanswered -= 1
        run.unansweredBytes -= run.steps[row].payloadBytes
        return advance(run)
    }

    private mutating func advance(_ run: Run) -> Outcome? {
        // Each room of a broadcast gets a copy of the payload, so a small request can expand to a hundred megabytes.
        let window = edge.broker.isBackedUp ? 16 << 10 : 1 << 20
        while run.unansweredBytes < window {
            let row = run.outcomes.count
            if row == run.groupEnd {
                guard run.unanswered == 0, let count = run.groups.popFirst() else { break }
                run.groupEnd += count
                continue
            }
            let token = RequestToken(session: run.first.session, command: run.first.command + UInt64(row))
            name(&run.steps[row])
            var failure: Failure?
            do { try ask(run.steps[row], by: run.identity, token) } catch { failure = error }
            run.outcomes.append(failure.map { .failure($0) })
            guard failure == nil else { continue }
            run.unanswered += 1
            run.unansweredBytes += run.steps[row].payloadBytes
        }
        guard run.unanswered == 0 else {
            edge.noteBrokerCall()
            return nil
        }
        self.run = nil
        var outcomes = run.outcomes.compactMap { $0 }[...]
        return ServerCalls.outcome(of: run.call, from: &outcomes)
    }

    /// Sends one step, for a caller that keeps track of the answers itself.
    mutating func start(_ step: ServerCall, by identity: Identity, _ token: RequestToken) throws(Failure) {
        var step = step
        name(&step)
        try ask(step, by: identity, token)
    }

    /// Assigns an id to a scheduled message that has none. Using the idempotency key makes a retry identical to the
    /// original request.
    private func name(_ step: inout ServerCall) {
        guard case .publish(var request) = step, request.schedule?.id.isEmpty == true else { return }
        let key = request.idempotencyKey
        request.schedule?.id = key.isEmpty ? edge.clientIDs.nextUUID()[...] : key
        step = .publish(request)
    }

    // MARK: Outcomes

    /// Combines the outcomes of a call's steps.
    private static func outcome(of call: ServerCall, from steps: inout ArraySlice<Outcome>) -> Outcome {
        switch call {
        case .broadcast(let requests):
            return .success(.broadcast(requests.map { _ in steps.removeFirst().mapError(\.error) }))
        case .batch(let calls, _):
            return .success(.batch(calls.map { outcome(of: $0, from: &steps).mapError(\.error) }))
        case .pipeline(let calls):
            return .success(.pipeline(calls.map { outcome(of: $0, from: &steps).mapError(\.error) }))
        case .changes:
            let history = steps.removeFirst()
            guard case .success(.history(let publications, let epoch, let offset)) = history else { return history }
            return .success(.changes(publications, epoch: epoch, offset: offset))
        case .report:
            let (sessions, history) = (steps.removeFirst(), steps.removeFirst())
            guard case .success(.sessions(_, let report)) = sessions else { return sessions }
            // A room that keeps no history, or that has no owner at the moment, does not know its last offset.
            guard case .success(.history(_, _, let offset)) = history else {
                return .success(.report(report, published: nil))
            }
            return .success(.report(report, published: offset))
        default: return steps.removeFirst()
        }
    }

    private func outcome(of step: ServerCall, _ answer: Answer) -> Outcome {
        if case .table(let call) = step, let result = TableResult(answer, to: call) {
            if case .rows(_, let epoch, _, _) = result, call.revision != .none, call.revision != .epoch(epoch) {
                return .failure(Failure(.unrecoverablePosition))
            }
            return .success(.table(call.method, result))
        }
        if case .webhookRetry = step, case .published(.success) = answer { return .success(.webhookRetry) }
        switch answer {
        case .published(.success(.scheduled(let due))):
            guard case .publish(let request) = step else { return .failure(Failure(.internalError)) }
            return .success(.schedule(id: Array(request.schedule?.id ?? []), due: due))
        case .published(.success(.erasureFinished)): return .success(.erased(isComplete: true))
        case .published(.success(.removed(let count))):
            if case .unschedule = step { return .success(.unschedule(wasWaiting: count > 0)) }
            if case .erase = step { return .success(.erased(isComplete: false)) }
            return .success(.historyRemove(removed: count))
        case .channels(.success(let reply)):
            guard case .scheduled(let page) = reply else { return .failure(Failure(.internalError)) }
            let cursor = page.next.map { ScheduleCursor(due: $0.due, serial: $0.serial) }
            return .success(.scheduled(page.messages.map { ListedMessage($0) }, total: page.total, cursor: cursor))
        case .sessions(let result):
            guard case .sessions(let call) = step else { return .failure(Failure(.internalError)) }
            return result.map { .sessions(call.method, $0) }.mapError { Failure($0) }
        case .published(.success(let outcome)):
            guard let (position, isDuplicate) = outcome.accepted else { return .failure(Failure(outcome.clientError)) }
            let (epoch, offset) = (position?.epoch, position?.offset ?? 0)
            if case .publish(let request) = step, let kind = request.target?.kind {
                return .success(.changed(kind, epoch: epoch, offset: offset, isDuplicate: isDuplicate))
            }
            return .success(.publish(epoch: epoch, offset: offset, isDuplicate: isDuplicate))
        case .history(.success(let page)):
            guard case .history(let request) = step else { return .failure(Failure(.internalError)) }
            let selected = request.select(from: page)
            let publications = selected.map { OutgoingPublication($0, epoch: page.epoch) }
            if let next = request.next(after: selected[...], of: page) {
                return .success(.partialHistory(publications, epoch: page.epoch, offset: page.offset, next: next))
            }
            return .success(.history(publications, epoch: page.epoch, offset: page.offset))
        case .presence(.success(let page)):
            if case .presenceStats = step { return .success(.presenceStats(clients: page.clients, users: page.users)) }
            return .success(.presence(page.members.map { ClientInfo($0) }, cursor: page.next))
        case .published(.failure(let error)), .history(.failure(let error)), .channels(.failure(let error)):
            return .failure(Failure(error.clientError))
        case .presence(.failure(let error)): return .failure(Failure(error.clientError))
        }
    }

    // MARK: Requests to the broker

    /// Sends a step to the broker.
    private mutating func ask(_ step: ServerCall, by identity: Identity, _ token: RequestToken) throws(Failure) {
        edge.diagnostics.publishes?.expect(token, from: identity, via: "api")
        if let key = identity.key, !step.isCovered(by: key) {
            let reason = "the call is outside the prefixes of the API key \(key.name)"
            edge.context.recordRefusal(.credentials, reason, client: identity.address)
            if case .publish(let request) = step {
                edge.diagnostics.traceRefusal(of: identity, in: RoomName(request.channel), "publish: \(reason)")
            }
            throw Failure(ClientError(code: 103, message: "permission denied: \(reason)"))
        }
        switch step {
        case .publish(let request): try publish(request, by: identity, token)
        case .history(let request):
            let pass = try admit(AccessRequest(identity, .read, in: RoomName(request.channel)))
            if let error = edge.requestHistory(request, pass, token) { throw Failure(error) }
        case .presence(let channel, let page):
            try ask(query: PresenceQuery(RoomName(channel), page), by: identity, token)
        case .presenceStats(let channel): try ask(query: PresenceQuery(room: RoomName(channel)), by: identity, token)
        case .historyRemove(let channel):
            let pass = try manage(RoomName(channel), by: identity)
            edge.rooms.perform(token, pass) { .clear($0) }
        case .erase(let channel, let offset, let epoch):
            let pass = try manage(RoomName(channel), by: identity, isErasure: true)
            edge.rooms.perform(token, pass) { .erase($0, .messages([offset]), epoch: epoch.expected) }
        case .scheduled(let channel, let cursor, let limit):
            let pass = try admit(AccessRequest(identity, .listScheduled, in: RoomName(channel)))
            let place = SchedulePosition(due: cursor.due, serial: cursor.serial)
            edge.rooms.scheduled(token, pass, after: place, limit: limit)
        case .unschedule(let channel, let id):
            let pass = try admit(AccessRequest(identity, .unschedule, in: RoomName(channel)))
            edge.rooms.perform(token, pass) { .cancel($0, id: Array(id)) }
        case .sessions(let call): if let failure = ask(everyNode: call, by: identity, token) { throw failure }
        case .table(let call): try ask(call, by: identity, token)
        case .webhookRetry(let name):
            let pass = try manage(RoomForwarder.deadLetterRoom(of: name), by: identity)
            guard edge.configuration.deadLetterRooms.contains(pass.room) else {
                throw Failure(ClientError(code: 102, message: "no [[webhook]] has this name"))
            }
            edge.rooms.publish(
                token,
                pass,
                body: RoomForwarder.retry,
                producer: nil,
                idempotencyKey: [],
                author: .unknown
            )
        case .invalid(let error): throw Failure(error)
        case .broadcast, .batch, .pipeline, .changes, .report: preconditionFailure("these consist of steps")
        }
    }

    private mutating func admit(_ request: AccessRequest) throws(Failure) -> RoomPass {
        let gate = edge.gate
        do { return try gate.admit(request, &allowance) } catch {
            throw Failure(status: error.status, error: error.error)
        }
    }

    private mutating func manage(_ room: RoomName, by identity: Identity, isErasure: Bool = false) throws(Failure)
        -> RoomPass
    {
        guard identity.isBackend else { throw refuseWithoutKey(identity) }
        var request = AccessRequest(identity, .manage, in: room)
        request.isErasure = isErasure
        return try admit(request)
    }

    /// Without an API key, any request from loopback is accepted, including those that a local load balancer forwards.
    private func refuseWithoutKey(_ identity: Identity) -> Failure {
        edge.context.recordRefusal(
            .credentials,
            "it has called a method that needs auth.api_key",
            client: identity.address
        )
        return Failure(ClientError(code: 103, message: "permission denied: this method needs auth.api_key"))
    }

    private func ask(everyNode call: SessionCall, by identity: Identity, _ token: RequestToken) -> Failure? {
        guard identity.isBackend else { return refuseWithoutKey(identity) }
        if case .report(let room) = call.action,
            !edge.namespaces[edge.namespaces.row(of: RoomName(room))].countsDeliveries
        {
            return Failure(ClientError(code: 108, message: "the room has no report: its namespace needs report = true"))
        }
        guard let finder = edge.finder else {
            return Failure(ClientError(code: 108, message: "this node cannot reach the clients of other nodes yet"))
        }
        finder.ask(call) { [edge] result in
            edge.readClocks()
            edge.sessions.apiCaller(of: token.session)?.take(.sessions(result), to: token.command)
            edge.finishInput()
        }
        return nil
    }

    private mutating func ask(_ call: TableCall, by identity: Identity, _ token: RequestToken) throws(Failure) {
        let room = RoomName(call.channel)
        guard edge.policy.isKeyed(room) else { throw Failure(.notKeyed) }
        let query: TableQuery
        switch call.action {
        case .change(let request, let mode): return try change(request, mode, by: identity, token)
        case .clear:
            guard !identity.isBackend || !edge.configuration.ownRooms.contains(room) else {
                edge.policy.deny(.publish, room, to: identity, because: .reservedRoom)
                throw Failure(ClientError(denying: .reservedRoom))
            }
            let pass = try manage(room, by: identity)
            return edge.rooms.perform(token, pass) { .clearTable($0) }
        case .read(let key, let limit): query = TableQuery(room: room, after: key, limit: limit)
        case .readKey(let key): query = TableQuery(room: room, only: key)
        case .count: query = TableQuery(room: room, limit: 0)
        }
        let pass = try admit(AccessRequest(identity, .read, in: room))
        edge.rooms.table(token, pass, query: query)
    }

    private mutating func change(
        _ request: PublishRequest,
        _ mode: TableCall.KeyMode,
        by identity: Identity,
        _ token: RequestToken
    ) throws(Failure) {
        let room = RoomName(request.channel)
        if let error = edge.policy.refusal(ofUnsupported: request.unsupported.map(\.description), in: room) {
            edge.diagnostics.refused(identity, in: room, "publish: \(error.message)")
            throw Failure(error)
        }
        let rules = edge.namespaces.table(edge.namespaces.row(of: room)) ?? TableRules()
        // Otherwise anyone could overwrite other clients' rows.
        guard identity.isBackend || rules.clientKey == .any else { throw refuseWithoutKey(identity) }
        let discardsDeadLetter =
            identity.isBackend && request.isRemoval && edge.configuration.deadLetterRooms.contains(room)
        let operation: AccessRequest.Operation =
            discardsDeadLetter ? .manage : .publish(count: 1, largest: request.data.count, isKeyed: true)
        let pass = try admit(AccessRequest(identity, operation, in: room))
        var command = request.change(request.key ?? [], mode, rules, from: nil)
        command.author = edge.policy.author(identity, of: request)
        edge.rooms.change(token, pass, command)
    }

    private mutating func ask(query: PresenceQuery, by identity: Identity, _ token: RequestToken) throws(Failure) {
        let pass = try admit(AccessRequest(identity, .presence, in: query.room))
        edge.rooms.presence(token, pass, query: query)
    }

    private mutating func publish(_ request: PublishRequest, by identity: Identity, _ token: RequestToken)
        throws(Failure)
    {
        let room = RoomName(request.channel)
        if let error = edge.policy.refusal(ofUnsupported: request.unsupported.map(\.description), in: room) {
            throw Failure(error)
        }
        let operation = AccessRequest.Operation.publish(count: 1, largest: request.data.count, isKeyed: false)
        var access = AccessRequest(identity, operation, in: room)
        access.change = request.target?.kind
        let pass = try admit(access)
        if let target = request.target {
            let command = request.command(changing: target, from: nil, by: edge.policy.knownAuthor(identity))
            return edge.rooms.change(token, pass, command)
        }
        if let schedule = request.schedule {
            var message = ScheduledMessage(
                id: Array(schedule.id),
                due: schedule.time,
                idempotencyKey: Array(request.idempotencyKey),
                body: Array(request.encodedBody())
            )
            message.author = edge.policy.author(identity, of: request)
            return edge.rooms.perform(token, pass) { .schedule($0, message, delay: schedule.delay) }
        }
        edge.rooms.publish(
            token,
            pass,
            body: request.encodedBody(),
            producer: request.producerStamp,
            idempotencyKey: request.idempotencyKey,
            author: edge.policy.author(identity, of: request)
        )
    }
}

extension ServerCall {
    fileprivate func isCovered(by key: BackendKey) -> Bool {
        if key.covers(nil) { return true }
        switch self {
        case .publish(let request): return key.covers(RoomName(request.channel))
        case .history(let request): return key.covers(RoomName(request.channel))
        case .table(let call): return key.covers(RoomName(call.channel))
        case .presence(let room, _), .presenceStats(let room), .historyRemove(let room), .scheduled(let room, _, _),
            .unschedule(let room, _), .erase(let room, _, _):
            return key.covers(RoomName(room))
        case .sessions(let call):
            switch call.action {
            case .subscribe(let subscription): return key.covers(RoomName(subscription.request.channel))
            case .unsubscribe(let room), .report(let room): return key.covers(RoomName(room))
            case .disconnect, .refresh, .list, .channels, .info: return false
            }
        case .invalid: return true
        case .webhookRetry, .broadcast, .batch, .pipeline, .changes, .report: return false
        }
    }

    /// The approximate memory that a step holds while it is in flight.
    fileprivate var payloadBytes: Int {
        guard case .publish(let request) = self else { return 512 }
        return 512 + request.data.count + request.tags.count
    }
}

extension ServerCalls.Failure {
    /// Derives the HTTP status from the error code.
    init(_ error: ClientError) {
        self.error = error
        status =
            switch error.code {
            case ClientError.internalError.code: .serviceUnavailable
            case ClientError.tooManyRequests.code: .tooManyRequests
            case ClientError.permissionDenied.code: .forbidden
            default: .badRequest
            }
    }
}

extension TableResult {
    /// Nil if the call has failed.
    fileprivate init?(_ answer: ServerCalls.Answer, to call: TableCall) {
        switch (answer, call.action) {
        case (.published(.success(let outcome)), .change(let request, let mode)):
            guard let result = TableResult(outcome, unmet: UnmetCondition(of: request, mode)) else { return nil }
            self = result
        case (.published(.success(.removed(let count))), _): self = .count(count)
        case (.channels(.success(.table(let page))), .count): self = .count(page.count)
        case (.channels(.success(.table(let page))), _):
            let rows = page.publications.map { OutgoingPublication($0, isStored: true) }
            self = .rows(rows, epoch: page.position.epoch, offset: page.position.offset, next: page.next)
        default: return nil
        }
    }
}

extension ListedMessage {
    fileprivate init(_ message: ScheduledMessage) {
        let publication = Publication(offset: 0, timestamp: 0, body: message.body[...])
        self.init(id: message.id, due: message.due, OutgoingPublication(publication, isStored: false))
    }
}
