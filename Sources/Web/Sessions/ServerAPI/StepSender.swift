import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// Takes the steps of one caller's calls through the gate, and sends them to the broker.
struct StepSender {
    typealias Failure = ServerCalls.Failure

    let edge: ClientEdge
    /// The remaining allowance of the namespaces' publish rates.
    private var allowance = PublishAllowance()

    init(_ edge: ClientEdge) { self.edge = edge }

    /// Sends a step, and returns it as it was sent.
    @discardableResult
    mutating func start(_ step: ServerCall, by identity: Identity, _ token: RequestToken) throws(Failure) -> ServerCall
    {
        let step = named(step) ?? step
        try send(step, by: identity, token)
        return step
    }

    /// Assigns an id to a scheduled message that has none. Using the idempotency key makes a retry identical to the
    /// original request. Returns nil for any other step.
    private func named(_ step: ServerCall) -> ServerCall? {
        guard case .publish(var request) = step, request.schedule?.id.isEmpty == true else { return nil }
        let key = request.idempotencyKey
        request.schedule?.id = key.isEmpty ? edge.clientIDs.nextUUID()[...] : key
        return .publish(request)
    }

    /// Like `start`, for a step that needs no id.
    mutating func send(_ step: ServerCall, by identity: Identity, _ token: RequestToken) throws(Failure) {
        edge.diagnostics.publishes?.expect(token, from: identity, via: "api")
        if let key = identity.key, !step.isCovered(by: key) {
            throw refuse(step, outside: key, identity)
        }
        try ask(step, by: identity, token)
    }

    @inline(never) private func refuse(_ step: ServerCall, outside key: BackendKey, _ identity: Identity) -> Failure {
        let reason = "the call is outside the prefixes of the API key \(key.name)"
        edge.context.recordRefusal(.credentials, reason, client: identity.address)
        if case .publish(let request) = step {
            edge.diagnostics.traceRefusal(of: identity, in: RoomName(request.channel), "publish: \(reason)")
        }
        return Failure(ClientError(code: 103, message: "permission denied: \(reason)"))
    }

    private mutating func ask(_ step: ServerCall, by identity: Identity, _ token: RequestToken) throws(Failure) {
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
        case .unread(let request): try count(request, by: identity, token)
        case .markRead(let request):
            let user = try reader(request.user, named: identity)
            let pass = try admit(AccessRequest(identity, .read, in: RoomName(request.channel)))
            do { try edge.unread.mark(request, pass, for: user, token) } catch { throw Failure(error) }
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

    /// Without authentication, anybody may claim any name anyway.
    private func checkMayNameUsers(_ identity: Identity) throws(Failure) {
        guard identity.isBackend || !edge.knowsUsers else { throw refuseWithoutKey(identity) }
    }

    private func reader(_ user: ArraySlice<UInt8>, named identity: Identity) throws(Failure) -> UserKey {
        try checkMayNameUsers(identity)
        return UserKey(user: Array(user))
    }

    private mutating func count(_ request: UnreadRequest, by identity: Identity, _ token: RequestToken) throws(Failure)
    {
        if let error = edge.unread.refusal { throw Failure(error) }
        let (user, edge) = (try reader(request.user, named: identity), edge)
        let done: UnreadCalls.Done = {
            edge.sessions.apiCaller(of: token.session)?.take(.unread($0), to: token.command)
        }
        guard let prefix = request.prefix.map({ RoomName(prefix: $0) }) else {
            return edge.unread.count(request, of: user, token, reader: edge.gate.reader(identity)) {
                (room) throws(RoomRefusal) in
                try edge.gate.admit(AccessRequest(identity, .read, in: room))
            } then: {
                done($0)
            }
        }
        let pass = try admit(AccessRequest(identity, .prefix(nil), in: prefix))
        edge.unread.count(request, under: pass, of: user, mayBeFiltered: false, token) {
            edge.gate.reader(identity)
        } pass: {
            edge.gate.pass(for: $0, under: prefix, identity, grant: nil)
        } then: {
            done($0)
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
        guard request.unsupported.isEmpty else {
            let error = PublishRequest.refusal(of: request.unsupported.map(\.description))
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

    @inline(never)
    private mutating func publish(_ request: PublishRequest, by identity: Identity, _ token: RequestToken)
        throws(Failure)
    {
        let room = RoomName(request.channel)
        let hasOptions = request.mayHaveOptions
        if hasOptions { try checkOptions(of: request, by: identity) }
        let operation = AccessRequest.Operation.publish(count: 1, largest: request.data.count, isKeyed: false)
        var access = AccessRequest(identity, operation, in: room)
        if hasOptions { access.change = request.target?.kind }
        let pass = try admit(access)
        if hasOptions, sendSpecial(request, by: identity, pass, token) { return }
        edge.rooms.publish(
            token,
            pass,
            body: request.encodedBody(in: &edge.bodies),
            producer: request.producerStamp,
            idempotencyKey: request.idempotencyKey,
            author: edge.policy.author(identity, of: request)
        )
    }

    @inline(never)
    private func checkOptions(of request: PublishRequest, by identity: Identity) throws(Failure) {
        guard request.unsupported.isEmpty else {
            throw Failure(PublishRequest.refusal(of: request.unsupported.map(\.description)))
        }
        guard request.hasExtras else { return }
        if let error = edge.policy.refusal(ofExtrasIn: request) { throw Failure(error) }
        guard !request.extras.user.isEmpty else { return }
        try checkMayNameUsers(identity)
        guard edge.namesSenders else {
            throw Failure(
                ClientError(code: 108, message: "not available in Redis mode, whose messages have no sender: user")
            )
        }
    }

    /// Sends a change, a scheduled message or one with extras. Returns false if the request is none of these.
    @inline(never)
    private func sendSpecial(
        _ request: PublishRequest,
        by identity: Identity,
        _ pass: RoomPass,
        _ token: RequestToken
    ) -> Bool {
        if let target = request.target {
            let command = request.command(changing: target, from: nil, by: edge.policy.knownAuthor(identity))
            edge.rooms.change(token, pass, command)
            return true
        }
        guard let schedule = request.schedule else {
            guard request.hasExtras else { return false }
            let command = request.command(from: request.namedSender, by: edge.policy.author(identity, of: request))
            edge.rooms.publish(token, pass, command, skipsHistory: request.extras.skipsHistory)
            return true
        }
        var message = ScheduledMessage(
            id: Array(schedule.id),
            due: schedule.time,
            idempotencyKey: Array(request.idempotencyKey),
            body: Array(request.encodedBody(from: request.namedSender))
        )
        message.author = edge.policy.author(identity, of: request)
        edge.rooms.perform(token, pass) { .schedule($0, message, delay: schedule.delay) }
        return true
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
            case .disconnect, .refresh, .list, .channels, .info, .revoke: return false
            }
        case .markRead(let request): return key.covers(RoomName(request.channel))
        // The gate judges each room of these.
        case .unread, .invalid: return true
        case .webhookRetry, .broadcast, .batch, .pipeline, .changes, .report: return false
        }
    }
}
