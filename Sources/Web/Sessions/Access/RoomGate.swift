import Access
import ClientProtocol
import Primitives
import Rooms
import WebSocket

/// Decides whether a client may read a room or publish to it, whatever its protocol: first by permissions and limits,
/// and then by asking the backend if the room's namespace has a hook.
///
/// `done` is always called once. Without a hook, that happens before the method returns.
struct RoomGate {
    private let context: EdgeContext
    private let policy: AccessPolicy
    private let backends: HookBackends
    private let clientIDs: ClientIDs

    init(context: EdgeContext, policy: AccessPolicy, backends: HookBackends, clientIDs: ClientIDs) {
        self.context = context
        self.policy = policy
        self.backends = backends
        self.clientIDs = clientIDs
    }

    /// The caller of an HTTP request that has no session.
    func caller(_ client: AdmittedClient, _ head: HTTPRequestHead, transport: String) -> HookCaller {
        HookCaller(
            identity: client.identity,
            client: client.id.isEmpty ? clientIDs.nextUUID() : client.id,
            transport: transport,
            format: .json,
            headers: headers(of: head)
        )
    }

    /// The headers to keep for later calls of hooks.
    func headers(of head: HTTPRequestHead) -> ForwardedHeaders.List {
        backends.needHeaders ? context.configuration.forwardedHeaders.select(from: head) : []
    }

    /// Decides on a subscription, or a read of a room's history, table or presence. The grant is nil if the client's
    /// permissions suffice.
    func read(
        _ room: RoomName,
        _ action: Action = .read,
        data: ArraySlice<UInt8> = [],
        by caller: HookCaller,
        _ done: @escaping (Result<RoomGrant?, RoomRefusal>) -> Void
    ) {
        let identity = caller.identity
        guard let reason = policy.decide(action, in: room, by: identity) else { return done(.success(nil)) }
        guard reason == .hook, let hook = context.namespaces.hooks(of: room)?.subscribe else {
            return done(.failure(RoomRefusal(policy.refuse(action, room, to: identity, because: reason), .forbidden)))
        }
        backends.call(hook, HookRequest(caller: caller, room: room, data: data)) { answer in
            switch accepted(answer, action, room, identity) {
            case .failure(let refusal): done(.failure(refusal))
            case .success(let result) where result.end ?? .max <= context.wall:
                done(.failure(RoomRefusal(.expired, .forbidden)))
            case .success(let result):
                done(.success(RoomGrant(details: result.details, end: result.end, source: .hook)))
            }
        }
    }

    /// Decides on a publish, and returns what to publish, which the backend may have changed.
    func publish(
        _ request: PublishRequest,
        by caller: HookCaller,
        _ allowance: inout PublishAllowance,
        _ done: @escaping (Result<PublishRequest, RoomRefusal>) -> Void
    ) {
        let (room, identity) = (RoomName(request.channel), caller.identity)
        let hook = identity.isBackend ? nil : context.namespaces.hooks(of: room)?.publish
        let refusal = policy.publishRefusal(
            of: room,
            bytes: request.data.count,
            isKeyed: request.key != nil,
            by: identity,
            beforeHook: hook != nil,
            &allowance
        )
        if let refusal { return done(.failure(RoomRefusal(refusal.error, refusal.status))) }
        guard let hook else { return done(.success(request)) }
        var question = HookRequest(caller: caller, room: room, data: request.data)
        (question.key, question.isRemoval) = (request.key ?? [], request.isRemoval)
        backends.call(hook, question) { answer in
            done(accepted(answer, .publish, room, identity).flatMap { revise(request, by: $0, for: identity) })
        }
    }

    private func accepted(
        _ answer: HookBackends.Answer,
        _ action: Action,
        _ room: RoomName,
        _ identity: Identity
    ) -> Result<HookResult, RoomRefusal> {
        switch answer {
        case .failure(let refusal):
            if refusal.isOutage {
                context.diagnostics.traceRefusal(of: identity, in: room, refusal.cause)
            } else {
                policy.refuse(action, room, to: identity, because: .hook)
            }
            return .failure(RoomRefusal(refusal))
        case .success(let result):
            guard let error = policy.refusal(ofUnsupported: result.unsupported, in: room) else {
                return .success(result)
            }
            context.recordRefusal(.backend, "the result of a hook is \(error.message)", client: identity.logName)
            return .failure(RoomRefusal(error, .badRequest))
        }
    }

    private func revise(
        _ request: PublishRequest,
        by result: HookResult,
        for identity: Identity
    ) -> Result<PublishRequest, RoomRefusal> {
        var request = request
        let room = RoomName(request.channel)
        if let data = result.data {
            if let error = policy.sizeRefusal(of: data.count, in: room, by: identity) {
                return .failure(RoomRefusal(error, .contentTooLarge))
            }
            (request.data, request.isBinary) = (data[...], !data.withUnsafeBytes(PayloadForm.isJSON))
        }
        if let tags = result.tags { request.tags = tags[...] }
        if !result.idempotencyKey.isEmpty { request.idempotencyKey = result.idempotencyKey[...] }
        if !result.key.isEmpty, request.key != nil { request.key = result.key }
        policy.audit(.publish, room, by: identity)
        return .success(request)
    }
}

/// A permission for one room, beyond those that the client has anyway.
struct RoomGrant {
    enum Source {
        /// A subscription token, which is valid whatever the namespace says.
        case token
        /// The subscribe hook, which is asked only about clients that the namespace's rules admit.
        case hook
    }

    var details = RoomDetails()
    /// When it expires, in milliseconds since 1970. Nil: never.
    var end: Timestamp?
    let source: Source
}

/// Why a client may not read a room or publish to it, in the terms of each kind of protocol.
struct RoomRefusal: Error {
    let error: ClientError
    let status: HTTPStatus
    /// The backend wants the client's session closed.
    private(set) var disconnect: Disconnect?

    init(_ error: ClientError, _ status: HTTPStatus) {
        self.error = error
        self.status = status
    }

    fileprivate init(_ refusal: ConnectRefusal) {
        switch refusal.answer {
        case .error(let error): self.init(error, error.isTemporary ? .serviceUnavailable : .forbidden)
        case .disconnect(let disconnect):
            self.init(ClientError(code: ClientError.permissionDenied.code, message: disconnect.reason), .forbidden)
            self.disconnect = disconnect
        }
    }
}
