import Access
import ClientProtocol
import Primitives
import Rooms

/// Passes a session's requests through the `RoomGate`, and keeps their order in each room while a hook decides.
///
/// Waiting requests count towards `max_queue`. `done` is not called if the session has ended in the meantime, or if
/// the backend answers with a disconnect.
struct SessionGate {
    typealias Done<Value> = (Result<Value, RoomRefusal>) -> Void

    /// What the gate keeps in each session.
    struct State: SparseValue {
        fileprivate var headers: ForwardedHeaders.List
        fileprivate var pending = PendingRooms()
        /// The remaining allowance of the namespaces' publish rates.
        fileprivate var allowance = PublishAllowance()

        init(headers: ForwardedHeaders.List = []) { self.headers = headers }

        static var blank: State { State() }
        var isBlank: Bool { headers.isEmpty && pending.isEmpty && allowance.isUnused }
    }

    private let session: ClientSession
    private var edge: ClientEdge { session.edge }

    init(_ session: ClientSession) { self.session = session }

    /// Adds the headers that an SDK has sent in its connect command.
    func addHeaders(of command: ConnectRequest) {
        guard edge.backends.needHeaders else { return }
        session.extras.gate.headers.insert(contentsOf: edge.configuration.forwardedHeaders.select(from: command), at: 0)
    }

    func caller(as identity: Identity? = nil, withHeaders: Bool = true) -> HookCaller {
        HookCaller(
            identity: identity ?? session.identity,
            client: session.dialect.connectionID,
            transport: session.form.framing.transportName,
            format: session.format,
            headers: withHeaders ? session.extras.gate.headers : []
        )
    }

    // MARK: Decisions

    /// Decides on a subscription. Pass the grant to `ClientSession.admit`.
    func subscribe(to room: RoomName, data: ArraySlice<UInt8> = [], _ done: @escaping Done<RoomGrant?>) {
        decide(in: room, done) { edge.gate.read(room, data: data, by: caller(), $0) }
    }

    /// Decides on a read of history or presence, which a grant for a current subscription to the room covers too.
    func query(_ action: Action, in room: RoomName, data: ArraySlice<UInt8> = [], _ done: @escaping Done<RoomGrant?>) {
        decide(in: room, done) { answer in
            guard !hasGrant(for: room) else { return answer(.success(nil)) }
            edge.gate.read(room, action, data: data, by: caller(), answer)
        }
    }

    /// Decides on a publish, and returns what to publish.
    func publish(_ request: PublishRequest, _ done: @escaping Done<PublishRequest>) {
        let room = RoomName(request.channel)
        decide(in: room, done) { answer in
            withAllowance { edge.gate.publish(request, by: caller(as: publisher(in: room)), &$0, answer) }
        }
    }

    /// True if a decision may have to wait for a backend. Otherwise the following two methods decide the
    /// same as `subscribe` and `publish`, without the cost of a callback.
    var mayAskHook: Bool { edge.namespaces.haveHooks }

    func subscribeRefusal(in room: RoomName) -> ClientError? { edge.policy.readRefusal(of: room, by: session.identity) }

    func publishRefusal(of request: PublishRequest) -> ClientError? {
        let (room, bytes, isKeyed) = (RoomName(request.channel), request.data.count, request.key != nil)
        return withAllowance {
            edge.policy.publishRefusal(of: room, bytes: bytes, isKeyed: isKeyed, by: publisher(in: room), &$0)?.error
        }
    }

    private func publisher(in room: RoomName) -> Identity {
        let isGranted = session.memberships.contains { $0.mayPublish && $0.name == room }
        return isGranted ? session.identity.asPublisher : session.identity
    }

    /// Passes a copy of the allowance, so that `body` is free to use the session's state.
    private func withAllowance<Value>(_ body: (inout PublishAllowance) -> Value) -> Value {
        var allowance = session.extras.hasGateState ? session.extras.gate.allowance : PublishAllowance()
        allowance.canPause = true
        let result = body(&allowance)
        if let admission = allowance.admission.take() { edge.throttle.apply(admission, to: session) }
        if !allowance.isUnused { session.extras.gate.allowance = allowance }
        return result
    }

    /// Returns why an action is refused that is only subject to the rate limits of publishes.
    func rateRefusal(in room: RoomName) -> ClientError? {
        let namespace = edge.namespaces.row(of: room)
        return edge.policy.rateRefusal(
            in: room,
            namespace: namespace,
            by: session.identity,
            &session.extras.gate.allowance
        )
    }

    /// A subscription token, the subscribe hook or the server API has admitted the client to the room.
    func hasGrant(for room: RoomName) -> Bool {
        session.memberships.contains { $0.hasToken && $0.name == room && !$0.followsRoster }
    }

    /// Checks a membership again, after the client's permissions have changed.
    func stillAllows(_ membership: ClientSession.Membership) -> Bool {
        if membership.hasToken, !membership.isGrantedByHook { return true }
        let (room, action) = (membership.guardedRoom, membership.followsRoster ? Action.presence : .read)
        if membership.followsRoster, hasGrant(for: room) { return true }
        guard let reason = edge.policy.decide(action, in: room, by: session.identity),
            reason != .hook || !membership.isGrantedByHook
        else { return true }
        edge.policy.refuse(action, room, to: session.identity, because: reason)
        return false
    }

    /// Ends the member lists that only the client's former subscription to the room allowed. Its SDK asks for them
    /// again, which succeeds if it is back in the room by then.
    func grantEnded(for room: RoomName) {
        for list in session.memberships where list.followsRoster && list.guardedRoom == room && !stillAllows(list) {
            session.dialect.expel(from: list.name, .insufficientState)
        }
    }

    // MARK: Order

    func isWaiting(in room: RoomName) -> Bool { session.extras.gate.pending.isBlocked(room) }
    var isWaiting: Bool { session.extras.hasGateState && !session.extras.gate.pending.isEmpty }

    /// Runs a command immediately, or after the session's earlier ones in the room if those are waiting for a hook.
    func inOrder(_ room: RoomName, _ command: @escaping () -> Void) {
        guard isWaiting(in: room) else { return command() }
        session.extras.gate.pending.append(command, in: room)
        session.asked()
    }

    @inline(__always)
    private func decide<Value>(
        in room: RoomName,
        _ done: @escaping Done<Value>,
        ask: @escaping (@escaping Done<Value>) -> Void
    ) {
        guard mayAskHook else { return ask(done) }
        inOrder(room) {
            var isAsking = true
            var immediate: Result<Value, RoomRefusal>?
            ask { if isAsking { immediate = $0 } else { finish(in: room, $0, done) } }
            isAsking = false
            if let immediate { return done(immediate) }
            session.extras.gate.pending.block(room)
            session.asked()
        }
    }

    private func finish<Value>(in room: RoomName, _ result: Result<Value, RoomRefusal>, _ done: Done<Value>) {
        guard !session.hasEnded else { return }
        if case .failure(let refusal) = result, let disconnect = refusal.disconnect { return session.close(disconnect) }
        session.extras.gate.pending.unblock(room)
        done(result)
        session.answered()
        while !session.hasEnded, let command = session.extras.gate.pending.next(in: room) {
            command()
            session.answered()
        }
    }
}
