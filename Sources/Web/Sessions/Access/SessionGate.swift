import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Passes a session's requests through the `RoomGate`, and keeps their order in each room while a hook decides.
///
/// Waiting requests count towards `max_queue`. `done` is not called if the session has ended in the meantime, or if
/// the backend answers with a disconnect.
struct SessionGate {
    typealias Done<Value> = (Result<Value, RoomRefusal>) -> Void

    /// `limits.rooms_per_connection` applies to each kind by itself.
    enum RoomKind {
        /// The client has asked for the room.
        case chosen
        /// Its token or a backend has.
        case given
    }

    /// SDKs drop their connection if a subscribe takes 5 s, and then send all of them again.
    static let longestBacklog = Interval.seconds(3)

    /// What the gate keeps in each session.
    struct State: SparseValue {
        fileprivate var headers: ForwardedHeaders.List
        fileprivate(set) var pending = PendingRooms()
        /// The remaining allowance of the namespaces' publish rates.
        fileprivate(set) var allowance = PublishAllowance()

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
            client: session.connectionID,
            transport: session.form.framing.transportName,
            format: session.format,
            headers: withHeaders ? session.extras.gate.headers : []
        )
    }

    // MARK: Decisions

    /// True if a decision may have to wait for a backend. Otherwise `screenSubscription` and `admit(publishing:)` do
    /// the same as `subscribe` and `publish`, without the cost of a callback.
    var mayAskHook: Bool { edge.namespaces.haveHooks || isWaiting }

    /// The same for a publish in this room.
    func mayAskHook(toPublishIn room: RoomName) -> Bool { edge.namespaces.hasPublishHook(room) || isWaiting }

    /// Obtains the grant that a subscription needs, if any. Pass it to `ClientSession.admit`, and then call `join`.
    func subscribe(to room: RoomName, data: ArraySlice<UInt8> = [], _ done: @escaping Done<RoomGrant?>) {
        decide(in: room, isRead: true, done) { consult(about: .subscribe(session.connection), in: room, data, $0) }
    }

    func screenSubscription(to room: RoomName) throws(RoomRefusal) {
        try edge.gate.screen(request(.subscribe(session.connection), in: room, grant: nil))
    }

    /// Obtains the grant that a prefix, or a read of history or presence needs, if any. Pass it to `admit`.
    func query(
        _ operation: AccessRequest.Operation,
        in room: RoomName,
        data: ArraySlice<UInt8> = [],
        _ done: @escaping Done<RoomGrant?>
    ) {
        decide(in: room, isRead: true, done) { consult(about: operation, in: room, data, $0) }
    }

    private func consult(
        about operation: AccessRequest.Operation,
        in room: RoomName,
        _ data: ArraySlice<UInt8>,
        _ done: @escaping Done<RoomGrant?>
    ) {
        edge.gate.consult(about: request(operation, in: room, grant: nil), data: data, for: caller()) { result in
            guard !session.hasEnded, case .success(let grant?) = result else { return done(result) }
            do throws(RoomRefusal) {
                // The client may have sent a token with fewer permissions in the meantime.
                try edge.gate.screen(request(operation, in: room, grant: grant.terms))
            } catch {
                return done(.failure(error))
            }
            done(result)
        }
    }

    /// - Parameter kind: the request counts against `limits.rooms_per_connection`.
    func admit(
        _ operation: AccessRequest.Operation,
        in room: RoomName,
        grant: RoomGrant.Terms? = nil,
        adding kind: RoomKind? = nil
    ) throws(RoomRefusal) -> RoomPass {
        var request = request(operation, in: room, grant: grant)
        if let kind { request.heldRooms = heldRooms(kind, before: room) }
        var allowance = borrowAllowance()
        defer { restore(allowance) }
        return try edge.gate.admit(request, &allowance)
    }

    /// Refuses a client that may not choose another room.
    func checkRoomLimit(choosing room: RoomName) throws(RoomRefusal) {
        var request = request(.subscribe(session.connection), in: room, grant: nil)
        request.heldRooms = heldRooms(.chosen, before: room)
        try edge.gate.checkRoomLimit(for: request)
    }

    /// Nil if the room is within the limit anyway.
    private func heldRooms(_ kind: RoomKind, before room: RoomName) -> Int? {
        let count = session.memberships.count
        guard !edge.gate.allows(rooms: count + 1) else { return nil }
        let given = (0..<count).count { session.memberships[$0].isServerSide }
        guard kind == .given else { return count - given }
        let standard = edge.policy.standardRooms(of: session.identity)
        return standard.contains(room) ? nil : given - standard.count { session[$0]?.isServerSide == true }
    }

    func request(_ operation: AccessRequest.Operation, in room: RoomName, grant: RoomGrant.Terms?)
        -> AccessRequest
    {
        var request = AccessRequest(session.identity, operation, in: room)
        request.grant = grant
        request.isFromSession = true
        switch operation {
        // The grant for a current subscription covers these too.
        case .read, .presence:
            guard let held = heldGrant(for: room) else { break }
            request.grant = RoomGrant.Terms(source: held.source, filter: TagFilter.both(held.filter, grant?.filter))
        case .prefix(nil): request.grant = grant ?? edge.prefixes.grant(of: session, covering: room)
        default: break
        }
        return request
    }

    private func heldGrant(for room: RoomName) -> RoomGrant.Terms? {
        guard hasGrant(for: room) else { return edge.prefixes.grant(of: session, covering: room) }
        return RoomGrant.Terms(source: .token, filter: session[room]?.grant?.filter)
    }

    /// A subscription token or a hook has set a filter for one of the session's rooms or prefixes.
    var hasFilteredGrants: Bool { session.memberships.contains { $0.grant?.filter != nil } }

    /// See `RoomGate.pass`. The filter of her own subscription to the room applies too.
    func pass(for room: RoomName, under prefix: RoomName, grant: RoomGrant.Terms?) -> RoomPass? {
        let own = session.row(of: room).flatMap { session.memberships.read($0) { $0.serverFilter } }
        return edge.gate.pass(for: room, under: prefix, session.identity, grant: grant)?.narrowed(by: own)
    }

    /// Decides on a publish, and returns what to publish, which the backend may have changed.
    func publish(_ message: PublishRequest, _ done: @escaping Done<(message: PublishRequest, pass: RoomPass)>) {
        decide(in: RoomName(message.channel), isRead: false, done) { answer in
            var (request, allowance) = (request(publishing: message), borrowAllowance())
            request.takesExtras = session is CentrifugoSession
            do throws(RoomRefusal) {
                try edge.gate.refuseImitation(of: message, by: session.identity)
                let hook: HookEndpoint?
                do {
                    defer { restore(allowance) }
                    hook = try edge.gate.screen(&request, &allowance)
                }
                guard let hook else { return answer(.success((message, try edge.gate.admit(request)))) }
                edge.gate.review(message, of: request, at: hook, for: caller()) { result in
                    guard !session.hasEnded else { return }
                    do throws(RoomRefusal) {
                        var reviewed = try result.get()
                        reviewed.request.identity = session.identity
                        reviewed.request.mayPublish = mayPublish(in: reviewed.request.room)
                        answer(.success((reviewed.message, try edge.gate.admit(reviewed.request))))
                    } catch {
                        answer(.failure(error))
                    }
                }
            } catch {
                answer(.failure(error))
            }
        }
    }

    func admit(publishing message: borrowing PublishRequest) throws(RoomRefusal) -> RoomPass {
        let request = request(publishing: message)
        try edge.gate.refuseImitation(of: message, by: request.identity)
        var allowance = borrowAllowance()
        defer { restore(allowance) }
        return try edge.gate.admit(request, &allowance)
    }

    @inline(__always)
    private func request(publishing message: borrowing PublishRequest) -> AccessRequest {
        var request = AccessRequest(session.identity, publishing: message)
        request.mayPublish = mayPublish(in: request.room)
        request.isFromSession = true
        return request
    }

    var attribution: Attribution { Attribution(identity: session.identity, edge: edge) }

    /// The sender of a message from this client.
    func sender(of message: PublishRequest) -> MessageBody.Sender? {
        attribution.sender(of: message, client: session.connectionID, roomInfo: info(in: message.channel))
    }

    /// The client's info in a room.
    func info(in room: ArraySlice<UInt8>) -> [UInt8] {
        session.row(of: RoomName(room)).map { session.memberships.read($0) { $0.info } } ?? []
    }

    private func mayPublish(in room: RoomName) -> Bool {
        session.row(of: room).map { session.memberships.read($0) { $0.mayPublish } } ?? false
    }

    /// Returns a copy of the allowance, so that the gate is free to use the session's state.
    @inline(__always)
    private func borrowAllowance() -> PublishAllowance {
        var allowance = session.extras.allowance ?? PublishAllowance()
        allowance.isOfSession = true
        (allowance.admission, allowance.hasGrown) = (nil, false)
        return allowance
    }

    @inline(__always)
    private func restore(_ allowance: PublishAllowance) {
        if let admission = allowance.admission { edge.throttle.apply(admission, to: session) }
        if allowance.hasGrown { session.extras.gate.allowance = allowance }
    }

    /// A subscription token, the subscribe hook or the server API has admitted the client to the room.
    func hasGrant(for room: RoomName) -> Bool {
        session[room].map { $0.hasToken && !$0.followsMembers && !$0.isPrefix } ?? false
    }

    /// Applies the session's new credentials to its permit and its subscriptions.
    func credentialsChanged() {
        // The client is already connected, so it stays even if a new role is at its limit.
        _ = session.connection.acquirePermit(of: session.identity)
        for membership in session.memberships where !stillAllows(membership) {
            session.dialect?.expel(from: membership.name, .server)
        }
        for membership in session.memberships where membership.sharesCursor(as: session.identity) {
            if edge.policy.refusal(of: .shareCursor, in: membership.name, by: session.identity) != nil {
                session.dialect?.expel(from: membership.name, .server)
            }
        }
        filtersChanged()
    }

    /// Renews the subscriptions whose filters the server has changed. What a prefix shows may have changed too.
    func filtersChanged() {
        for membership in session.memberships where !membership.followsMembers && !session.hasEnded {
            if membership.isPrefix {
                edge.prefixes.announceMissed(to: session, under: membership.name)
            } else if membership.serverFilter != filter(in: membership.name, grant: membership.grant) {
                // Only an SDK can subscribe again without reconnecting.
                guard session is CentrifugoSession, !membership.isServerSide else {
                    return session.close(.insufficientState)
                }
                session.dialect?.expel(from: membership.name, .insufficientState)
            }
        }
    }

    /// The server's filter for a subscription with this grant.
    func filter(in room: RoomName, grant: RoomGrant.Terms?) -> TagFilter? {
        TagFilter.both(session.identity.filter(in: room), grant?.filter)
    }

    /// Checks a membership again, after the client's permissions have changed.
    private func stillAllows(_ membership: ClientSession.Membership) -> Bool {
        if membership.isPrefix || membership.hasToken && !membership.isGrantedByHook { return true }
        let (room, action) = (membership.guardedRoom, membership.followsMembers ? Action.presence : .read)
        if membership.followsMembers, hasGrant(for: room) { return true }
        guard let reason = edge.policy.decide(action, in: room, by: session.identity),
            reason != .hook || !membership.isGrantedByHook
        else { return true }
        edge.policy.refuse(action, room, to: session.identity, because: reason)
        return false
    }

    /// Ends the member lists that only the client's former subscription to the room allowed. Its SDK asks for them
    /// again, which succeeds if it is back in the room by then.
    func grantEnded(for room: RoomName) {
        for list in session.memberships where list.followsMembers && list.guardedRoom == room && !stillAllows(list) {
            session.dialect?.expel(from: list.name, .insufficientState)
        }
    }

    // MARK: Order

    func isWaiting(in room: RoomName) -> Bool { session.extras.gate.pending.isBlocked(room) }
    var isWaiting: Bool { session.extras.hasPendingRooms }

    /// The session's input has waited for the subscribe hook for so long that further subscribes would time out. An
    /// SDK repeats those that are refused for now, and keeps the others.
    var isOverdue: Bool {
        isWaiting && session.extras.gate.pending.fullSince.map { $0 + SessionGate.longestBacklog <= edge.now } == true
    }

    func awaitsAccess(to room: RoomName) -> Bool { isWaiting && session.extras.gate.pending.awaitsAccess(to: room) }

    /// Overrules the hook that is deciding whether the client may read the room. Returns false if none is.
    func withdraw(from room: RoomName) -> Bool {
        guard awaitsAccess(to: room) else { return false }
        session.extras.gate.pending.withdraw(from: room)
        return true
    }

    /// Runs a command immediately, or after the session's earlier ones in the room if those are waiting for a hook.
    func inOrder(_ room: RoomName, _ command: @escaping () -> Void) {
        guard isWaiting(in: room) else { return command() }
        session.extras.gate.pending.append(command, in: room)
        session.asked()
    }

    @inline(__always)
    private func decide<Value>(
        in room: RoomName,
        isRead: Bool,
        _ done: @escaping Done<Value>,
        ask: @escaping (@escaping Done<Value>) -> Void
    ) {
        if mayAskHook { wait(in: room, isRead: isRead, done, for: ask) } else { ask(done) }
    }

    /// Holds back the session's later commands in the room until `ask` has answered.
    func wait<Value>(
        in room: RoomName,
        isRead: Bool = true,
        _ done: @escaping Done<Value>,
        for ask: @escaping (@escaping Done<Value>) -> Void
    ) {
        inOrder(room) {
            var isAsking = true
            var immediate: Result<Value, RoomRefusal>?
            ask { if isAsking { immediate = $0 } else { finish(in: room, $0, done) } }
            isAsking = false
            if let immediate { return done(immediate) }
            session.extras.gate.pending.block(room, isRead: isRead)
            session.asked()
            if isRead, session.asksTooMuch { session.extras.gate.pending.noteFull(at: edge.now) }
        }
    }

    private func finish<Value>(in room: RoomName, _ result: Result<Value, RoomRefusal>, _ done: Done<Value>) {
        guard !session.hasEnded else { return }
        if case .failure(let refusal) = result, let disconnect = refusal.disconnect { return session.close(disconnect) }
        let isWithdrawn = session.extras.gate.pending.isWithdrawn(from: room)
        session.extras.gate.pending.unblock(room)
        done(isWithdrawn ? .failure(.withdrawn) : result)
        session.answered()
        while !session.hasEnded, let command = session.extras.gate.pending.next(in: room) {
            command()
            session.answered()
        }
    }
}
