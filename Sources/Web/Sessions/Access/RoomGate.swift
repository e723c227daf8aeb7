import Access
import ClientProtocol
import HTTP
import Hubs
import JSON
import Primitives
import Rooms
import Tracing

/// Proof that the `RoomGate` has admitted a request. `GatedRooms` takes nothing else, and only this file can make one.
struct RoomPass {
    /// The uses of rooms that no client has requested, and to which no rule applies. Redis clients are exempt too: they
    /// have an edge of their own, where ACLs take the place of tokens, hooks and quotas.
    enum Exemption {
        /// A webhook of the configuration reads its rooms, or an event is queued for it.
        case webhook
        /// A message that has used up its attempts is moved to the dead-letter room of the configuration.
        case deadLetter
        /// The row of a client that has left is removed.
        case departure
        /// The node completes a request that has passed the gate, such as with the member list of a subscription.
        case followUp
    }

    let room: RoomName
    let mayRead: Bool
    let mayWrite: Bool

    /// What the server hides from the reader. Only sessions get a pass that has one.
    private(set) var filter: TagFilter?

    fileprivate init(_ room: RoomName, isWrite: Bool, filter: TagFilter? = nil) {
        (self.room, mayRead, mayWrite, self.filter) = (room, !isWrite, isWrite, filter)
    }

    init(exempt exemption: Exemption, _ room: RoomName) { (self.room, mayRead, mayWrite) = (room, true, true) }

    func narrowed(by other: TagFilter?) -> RoomPass {
        var pass = self
        pass.filter = TagFilter.both(filter, other)
        return pass
    }
}

/// Decides on every subscribe, read and publish of every web protocol. `decide` has the rules, in their order.
///
/// `admit` never waits, and its pass is meant for immediate use. A request that may need a hook is first screened, then
/// shown to the backend, and then admitted, so every rule is applied again after the wait.
final class RoomGate {
    /// How far a publish has come.
    struct Progress {
        /// It has taken its tokens from the rate limits.
        fileprivate var isPaid = false
        /// The number of its messages that the publish hook has accepted.
        fileprivate var approvals = 0
    }

    private let context: EdgeContext
    private let authenticator: ClientAuthenticator
    private let policy: AccessPolicy
    private let rates: PublishRates
    private let backends: HookBackends
    private let clientIDs: ClientIDs

    init(
        context: EdgeContext,
        authenticator: ClientAuthenticator,
        policy: AccessPolicy,
        backends: HookBackends,
        clientIDs: ClientIDs
    ) {
        self.context = context
        self.authenticator = authenticator
        self.policy = policy
        rates = PublishRates(context: context, policy: policy)
        self.backends = backends
        self.clientIDs = clientIDs
    }

    // MARK: Decisions

    /// Admits a request for good. What still needs the consent of a hook is refused.
    func admit(_ request: AccessRequest, _ allowance: inout PublishAllowance) throws(RoomRefusal) -> RoomPass {
        _ = try decide(request, isFinal: true, &allowance)
        let action = request.operation.action
        guard action == .read else { return RoomPass(request.room, isWrite: action == .publish) }
        guard request.identity.hasFilters || request.grant != nil else { return RoomPass(request.room, isWrite: false) }
        let filter = TagFilter.both(request.identity.filter(in: request.room), request.grant?.filter)
        guard filter == nil || request.isFromSession else {
            let error = ClientError.unfilterable("in a durable stream, and the server has set one: use /sse")
            context.diagnostics.refused(request.identity, in: request.room, error.message)
            throw RoomRefusal(error, .forbidden)
        }
        return RoomPass(request.room, isWrite: false, filter: filter)
    }

    /// Returns the identity for `RoomPasses`, unless its credentials are no longer good.
    func reader(_ identity: Identity) -> Identity? {
        authenticator.isRevoked(identity) || identity.end.map { $0 <= context.wall } == true ? nil : identity
    }

    /// Admits a reader to one room of a prefix for which she has been admitted, as if she had subscribed to that room.
    /// A refusal is not recorded, because she has not asked for the room.
    ///
    /// - Parameter grant: the hook's consent to the prefix. It covers the rooms that the same hook guards.
    func pass(for room: RoomName, under prefix: RoomName, _ identity: Identity, grant: RoomGrant.Terms?) -> RoomPass? {
        let namespaces = context.namespaces
        let rules = namespaces[namespaces.row(of: room)]
        var ofPrefix: NamespaceRules { namespaces[namespaces.row(of: prefix)] }
        // The audit log has a line for the prefix only if that is in the audited namespace.
        guard identity.isBackend || rules.allowsPrefixes, !rules.isAudited || rules === ofPrefix else { return nil }
        if let reason = namespaces.decide(.read, in: room, under: rules, by: identity) {
            guard reason == .hook, grant != nil, rules.settings.hooks.subscribe == ofPrefix.settings.hooks.subscribe
            else { return nil }
        }
        return RoomPass(room, isWrite: false, filter: TagFilter.both(identity.filter(in: room), grant?.filter))
    }

    /// The same for a request that has no rate limit, or that was screened.
    func admit(_ request: AccessRequest) throws(RoomRefusal) -> RoomPass {
        var unused = PublishAllowance()
        return try admit(request, &unused)
    }

    /// Refuses what no backend need be asked about. Returns the hook that has to agree before `admit`, if any.
    func screen(_ request: inout AccessRequest, _ allowance: inout PublishAllowance) throws(RoomRefusal)
        -> HookEndpoint?
    {
        let needsHook = try decide(request, isFinal: false, &allowance)
        request.progress.isPaid = true
        guard needsHook, let hooks = context.namespaces.hooks(of: request.room) else { return nil }
        return request.operation.action == .publish ? hooks.publish : hooks.subscribe
    }

    /// The same for a request that has no rate limit.
    @discardableResult
    func screen(_ request: AccessRequest) throws(RoomRefusal) -> HookEndpoint? {
        var (request, unused) = (request, PublishAllowance())
        return try screen(&request, &unused)
    }

    /// Returns whether a hook has yet to agree. Each refusal is counted and recorded where it is made.
    private func decide(_ request: AccessRequest, isFinal: Bool, _ allowance: inout PublishAllowance)
        throws(RoomRefusal) -> Bool
    {
        let namespaces = context.namespaces
        let row = namespaces.row(of: request.room)
        let rules = namespaces[row]
        try checkCredentials(of: request)
        let needsHook = try checkPermission(of: request, namespaces, rules, mayAskHook: !isFinal)
        try checkRoom(of: request, namespaces, rules)
        if !request.progress.isPaid { try chargeRates(for: request, row, rules, &allowance) }
        guard isFinal else { return needsHook }
        try chargeSubscription(for: request, row)
        if rules.isAudited, !request.isAuditedLater { audit(request) }
        return false
    }

    // MARK: The rules

    private func checkCredentials(of request: AccessRequest) throws(RoomRefusal) {
        if authenticator.isRevoked(request.identity) {
            record(.revoked, of: request)
            let error = ClientError(code: ClientError.unauthorized.code, message: TokenRefusal.revoked.text)
            throw RoomRefusal(error, .unauthorized, closing: .forceDisconnect)
        }
        if !request.isFromSession, let end = request.identity.end, end <= context.wall {
            record(.expired, of: request)
            throw RoomRefusal(.tokenExpired, .unauthorized)
        }
    }

    /// Returns whether the permission depends on a hook.
    private func checkPermission(
        of request: AccessRequest,
        _ namespaces: NamespaceIndex,
        _ rules: NamespaceRules,
        mayAskHook: Bool
    ) throws(RoomRefusal) -> Bool {
        func refusal(of action: Action) -> PolicyRefusal? {
            namespaces.decide(action, in: request.room, under: rules, by: request.identity)
        }
        var reason: PolicyRefusal?
        switch request.operation {
        case .subscribe, .read, .presence, .prefix:
            guard request.grant?.source != .token else { return false }
            reason = refusal(of: request.operation.action)
            if reason == .hook, request.grant != nil { return false }
            // A token may open some of the rooms.
            if case .prefix = request.operation, reason != .hook, request.identity.hasGrants { return false }
        case .publish(let count, _, _):
            // Without a session, no user could own the message.
            if request.change != nil, !request.isFromSession, !request.identity.isBackend {
                throw record(.backendOnly, of: request)
            }
            reason = Access.decide(
                request.identity,
                .publish,
                request.room,
                under: rules.access,
                isGranted: request.mayPublish
            )
            // The publish hook can only judge messages, so its rooms leave other writes to backends.
            if reason == .hook, count == 0 { throw record(.hook, of: request) }
            if reason == .hook, request.progress.approvals == count { return false }
        // The broker only takes it from a member of the room.
        case .describeMember: break
        // A client that may only read must not see messages before they are due.
        case .listScheduled: reason = refusal(of: .publish) ?? refusal(of: .read)
        case .unschedule: reason = refusal(of: .publish)
        case .manage: reason = request.identity.isBackend ? refusal(of: .publish) : .backendOnly
        }
        guard let reason else { return false }
        guard reason == .hook, mayAskHook else { throw record(reason, of: request) }
        return true
    }

    /// Checks that the room can serve the request.
    private func checkRoom(of request: AccessRequest, _ namespaces: NamespaceIndex, _ rules: NamespaceRules)
        throws(RoomRefusal)
    {
        switch request.operation {
        case .publish(_, let largest, let isKeyed):
            guard !namespaces.isReserved(request.room) else { throw record(.reservedRoom, of: request) }
            guard isKeyed == rules.isKeyed else {
                let error = isKeyed ? ClientError.notKeyed : RequestError.keyed.clientError
                context.diagnostics.refused(request.identity, in: request.room, "publish: \(error.message)")
                throw RoomRefusal(error, .badRequest)
            }
            try checkSize(largest, of: request, rules)
        case .presence:
            guard !rules.presence.answers,
                !context.pusherApps.hasChannel(request.room, where: { $0.hasPresence(in: request.room) })
            else { return }
            let reason = "the room has no presence: its namespace needs presence = true, which Redis mode does not have"
            throw RoomRefusal(ClientError(code: 108, message: reason), .badRequest)
        case .prefix:
            if let error = context.refusal(ofManyRooms: "prefixes") { throw RoomRefusal(error, .badRequest) }
            guard !rules.allowsPrefixes, !request.identity.isBackend else { return }
            let reason = "a prefix needs a namespace that sets prefix_subscriptions = true, and has to lie within it"
            throw RoomRefusal(ClientError(code: 108, message: reason), .badRequest)
        case .subscribe, .read, .describeMember, .listScheduled, .unschedule, .manage: break
        }
    }

    private func checkSize(_ bytes: Int, of request: AccessRequest, _ rules: NamespaceRules) throws(RoomRefusal) {
        let limit = rules.maxMessageSize
        guard bytes > limit else { return }
        policy.deny(.publish, request.room, to: request.identity, because: .messageSize)
        let reason = "message too large: \(bytes) bytes, the limit of this room is \(limit)"
        throw RoomRefusal(ClientError(code: 107, message: reason), .contentTooLarge)
    }

    private func chargeRates(
        for request: AccessRequest,
        _ namespace: Int32,
        _ rules: NamespaceRules,
        _ allowance: inout PublishAllowance
    ) throws(RoomRefusal) {
        switch request.operation {
        case .publish(let count, let largest, _):
            try rates.charge(max(1, count), for: request, namespace, rules, &allowance)
            try rates.shedLoad(max(1, count), ofBytes: largest, for: request, &allowance)
        case .describeMember: try rates.charge(1, for: request, namespace, rules, &allowance)
        case .subscribe, .read, .prefix, .presence, .listScheduled, .unschedule, .manage: break
        }
    }

    func checkRoomLimit(for request: AccessRequest) throws(RoomRefusal) {
        guard let held = request.heldRooms, !allows(rooms: held + 1) else { return }
        policy.deny(.read, request.room, to: request.identity, because: .roomLimit)
        throw RoomRefusal(limit: .tooManySubscriptions)
    }

    private func chargeSubscription(for request: AccessRequest, _ namespace: Int32) throws(RoomRefusal) {
        try checkRoomLimit(for: request)
        switch request.operation {
        case .subscribe(let connection), .prefix(let connection?):
            guard !connection.acquirePermit(inNamespace: namespace) else { return }
            policy.deny(.read, request.room, to: request.identity, because: .namespaceQuota)
            throw RoomRefusal(limit: .namespaceFull)
        default: break
        }
    }

    /// Refuses a client's message that looks like a change, in any room: `/ws` does not say where a payload is from.
    @inline(__always)
    func refuseImitation(of message: borrowing PublishRequest, by identity: Identity) throws(RoomRefusal) {
        guard context.namespaces.haveEdits, !identity.isBackend else { return }
        let (tags, payload) = (message.tags, message.data)
        guard MessageBody.imitatesChange(tags: tags, payload: payload) || OutgoingChange.hasDetails(in: tags) else {
            return
        }
        let error = ChangeRefusal.imitation.clientError()
        context.diagnostics.refused(identity, in: RoomName(message.channel), "publish: \(error.message)")
        throw RoomRefusal(error, .badRequest)
    }

    func allows(rooms count: Int) -> Bool { count <= context.configuration.roomsPerConnection }

    /// Refuses messages that are admitted one by one, if they are more than a rate limit lets through at once.
    func checkBurst(of count: Int, in room: RoomName, by identity: Identity) throws(RoomRefusal) {
        try rates.checkBurst(of: count, in: room, context.namespaces.row(of: room), by: identity)
    }

    /// Records an admitted request, with a line for each message.
    func audit(_ request: AccessRequest) {
        var lines = 1
        if case .publish(let count, _, _) = request.operation { lines = max(1, count) }
        if case .describeMember = request.operation { lines = 0 }
        for _ in 0..<lines {
            policy.audit(
                request.operation.action,
                request.room,
                by: request.identity,
                operation: request.auditedOperation
            )
        }
    }

    /// Records an admitted write that the room's owner has refused.
    func audit(_ request: AccessRequest, conflict: String) {
        guard context.namespaces[context.namespaces.row(of: request.room)].isAudited else { return }
        context.configuration.audit?.note(
            request.identity,
            request.room,
            operation: request.auditedOperation,
            conflict: conflict
        )
    }

    @discardableResult
    func record(_ reason: PolicyRefusal, of request: AccessRequest) -> RoomRefusal {
        let (action, operation) = (request.operation.action, request.auditedOperation)
        let error = policy.refuse(action, request.room, to: request.identity, because: reason, operation: operation)
        return RoomRefusal(error, .forbidden)
    }

    // MARK: Hooks

    /// The caller of an HTTP request that has no session.
    func caller(_ client: AdmittedClient, _ request: HTTPRequest, transport: String) -> HookCaller {
        let id = client.id.isEmpty ? clientIDs.nextUUID() : client.id
        request.client?.id = id
        let headers = headers(of: request.head)
        return HookCaller(identity: client.identity, client: id, transport: transport, format: .json, headers: headers)
    }

    /// The headers to keep for later calls of hooks.
    func headers(of head: HTTPRequestHead) -> ForwardedHeaders.List {
        backends.needHeaders ? context.configuration.forwardedHeaders.select(from: head) : []
    }

    /// Screens a request to read, and asks the subscribe hook if necessary. The grant is nil if the client needs none.
    /// `done` is called once. Without a hook, that happens before the method returns.
    func consult(
        about request: AccessRequest,
        data: ArraySlice<UInt8> = [],
        for caller: @autoclosure () -> HookCaller,
        _ done: @escaping (Result<RoomGrant?, RoomRefusal>) -> Void
    ) {
        let hook: HookEndpoint?
        do { hook = try screen(request) } catch { return done(.failure(error)) }
        guard let hook else { return done(.success(nil)) }
        var data = data
        if case .prefix = request.operation, data.isEmpty { data = ArraySlice(#"{"vencejo.prefix":true}"#.utf8) }
        backends.call(hook, HookRequest(caller: caller(), room: request.room, data: data)) { [self] answer in
            done(Result { () throws(RoomRefusal) -> RoomGrant? in try grant(in: answer, to: request) })
        }
    }

    /// The same for many requests, as long as they are `wanted`. A call's timeout includes its wait for a connection to
    /// the backend, so only `max_queue` of them wait at a time.
    func consult(
        aboutEach requests: [AccessRequest],
        for caller: HookCaller,
        while wanted: @escaping () -> Bool,
        each: @escaping (RoomName, Result<RoomGrant?, RoomRefusal>) -> Void,
        then done: @escaping () -> Void
    ) {
        var (unasked, pending, isAsking) = (requests[...], 0, false)
        func askMore() {
            guard !isAsking else { return }
            isAsking = true
            while wanted(), pending < context.configuration.maxQueue, let request = unasked.popFirst() {
                pending += 1
                consult(about: request, for: caller) { result in
                    pending -= 1
                    each(request.room, result)
                    askMore()
                }
            }
            isAsking = false
            if pending == 0, wanted() { done() }
        }
        askMore()
    }

    private func grant(in answer: HookBackends.Answer, to request: AccessRequest) throws(RoomRefusal) -> RoomGrant {
        let result = try accepted(answer, to: request)
        try checkCredentials(of: request)
        guard !result.isExpired, result.end ?? .max > context.wall else {
            record(.expired, of: request)
            throw RoomRefusal(.expired, .forbidden)
        }
        return RoomGrant(details: result.details, end: result.end, source: .hook)
    }

    /// A message as the publish hook has left it, and its request with that approval.
    typealias Reviewed = (message: PublishRequest, request: AccessRequest)

    /// Shows the publish hook one message of a screened request. `done` is called once, asynchronously.
    func review(
        _ message: PublishRequest,
        of request: AccessRequest,
        at hook: HookEndpoint,
        for caller: HookCaller,
        _ done: @escaping (Result<Reviewed, RoomRefusal>) -> Void
    ) {
        var question = HookRequest(caller: caller, room: request.room, data: message.data)
        question.key = message.key ?? []
        question.isRemoval = message.isRemoval
        question.target = message.target
        question.trace = traceTags(of: message)
        backends.call(hook, question) { [self] answer in
            done(Result { () throws(RoomRefusal) -> Reviewed in try revise(message, of: request, by: answer) })
        }
    }

    private func revise(_ message: PublishRequest, of request: AccessRequest, by answer: HookBackends.Answer)
        throws(RoomRefusal) -> Reviewed
    {
        let result = try accepted(answer, to: request)
        var (message, request) = (message, request)
        if let data = result.data {
            try checkSize(data.count, of: request, context.namespaces[context.namespaces.row(of: request.room)])
            (message.data, message.isBinary) = (data[...], !data.withUnsafeBytes(PayloadForm.isJSON))
        }
        let isChange = message.target != nil
        if let tags = isChange ? result.newTags : result.tags, message.target?.kind != .remove {
            message.target?.replacesTags = true
            let trace = traceTags(of: message)
            message.tags = tags[...]
            message.tags = trace.added(to: message, context.configuration)
        }
        if !result.idempotencyKey.isEmpty { message.idempotencyKey = result.idempotencyKey[...] }
        if !result.key.isEmpty, message.key != nil { message.key = result.key }
        if result.skipsHistory || result.version > 0 {
            message.extras.skipsHistory = result.skipsHistory
            (message.extras.version, message.extras.versionEpoch) = (result.version, result.versionEpoch[...])
            // Only the SDKs' new messages can have these.
            if let error = policy.refusal(
                ofExtrasIn: message,
                isPossible: request.takesExtras && !isChange && message.key == nil
            ) {
                context.recordRefusal(
                    .backend,
                    "the result of a hook is \(error.message)",
                    client: request.identity.logName
                )
                throw RoomRefusal(error, .badRequest)
            }
        }
        request.progress.approvals += 1
        return (message, request)
    }

    private func traceTags(of message: PublishRequest) -> TraceTags {
        context.configuration.passesTraces ? TraceTags(tags: message.tags) : TraceTags()
    }

    private func accepted(_ answer: HookBackends.Answer, to request: AccessRequest) throws(RoomRefusal) -> HookResult {
        switch answer {
        case .failure(let refusal):
            if refusal.isOutage {
                context.diagnostics.traceRefusal(of: request.identity, in: request.room, refusal.cause)
            } else {
                record(.hook, of: request)
            }
            throw RoomRefusal(refusal)
        case .success(let result):
            guard !result.unsupported.isEmpty else { return result }
            let error = PublishRequest.refusal(of: result.unsupported)
            let client = request.identity.logName
            context.recordRefusal(.backend, "the result of a hook is \(error.message)", client: client)
            throw RoomRefusal(error, .badRequest)
        }
    }
}
