import Access
import ClientProtocol
import HTTP
import Hubs
import JSON
import Primitives
import Rooms
import WebSocket

/// A session of the Centrifugo client protocol, JSON or Protobuf. It handles `connect` and server-side subscriptions,
/// and passes the other commands to its `CommandHandler`s.
final class CentrifugoSession: ClientSession, SessionProtocol {
    private enum State {
        /// Only a connect command is accepted, until the deadline.
        case new(deadline: Instant)
        /// The connect command was refused. The client may send another one until the deadline. Other commands were
        /// pipelined with the refused one, and are ignored.
        case refused(deadline: Instant)
        /// Waiting for the authorizer to identify the client.
        case asking(deadline: Instant)
        /// The rooms of the connect command are being joined.
        case connecting(PendingConnect)
        case connected
    }

    /// Tags the request numbers of the connect command's rooms, which contain the room's index. The client's own
    /// subscribes have the id of their command as their number.
    private static let connectTag: UInt64 = 1 << 32

    /// What the connect command needs from the upgrade.
    private struct Upgrade: SparseValue {
        /// Kept if the authorizer may still have to identify the client.
        var request: HTTPRequestHead?
        /// Why the token in the request, such as a cookie, is no longer valid.
        var outdated: TokenRefusal?
        /// Data for the connect reply.
        var greeting: [UInt8] = []
        /// Covers `request`.
        var lease: LargeInputs.Lease?

        static var blank: Upgrade { Upgrade() }
        var isBlank: Bool { request == nil && outdated == nil && greeting.isEmpty }
    }

    /// What an idle WebSocket does not need.
    private final class Occasional {
        var state = State.connected
        @Sparse var upgrade: Upgrade
        /// The rest of a frame whose commands wait until replies have been sent.
        var pausedFrame: PausedFrame?
        var emulationKey: [UInt8]?
        // The handlers with state are created on first use.
        var consumers: ConsumerCommands?
        var queries: RoomQueries?
        var maps: MapSubscriptions?
        var filters: FilteredSubscriptions?

        var isBlank: Bool {
            guard case .connected = state else { return false }
            return pausedFrame == nil && $upgrade == nil && emulationKey == nil && consumers == nil && queries == nil
                && maps == nil && filters == nil
        }
    }

    /// The unread commands of a frame.
    private struct Frame {
        var decoder: ClientFrameDecoder
        let receivedAt: Instant
        /// Set if the frame is larger than one command may be.
        var lease: LargeInputs.Lease?
    }

    private final class PausedFrame {
        var frame: Frame

        init(_ frame: Frame) { self.frame = frame }
    }

    private static let connectsMax: UInt8 = 3
    /// How many commands of a large frame are handled before the shard's other work gets its turn.
    private static let commandsPerTick = 256
    /// A shard that is behind refuses the subscribes that have waited for this long. If it served them too late, SDKs
    /// would drop their connections, and begin again with all their rooms.
    private static let longestWait = Interval.seconds(2)

    private var connects: UInt8 = 0
    private let randomID: (high: UInt64, low: UInt64)
    override var connectionID: [UInt8] { extras.assignedID ?? edge.clientIDs.connectionID(randomID.high, randomID.low) }
    override func withConnectionID(_ body: (UnsafeRawBufferPointer) -> Void) {
        guard let assigned = extras.assignedID else {
            return edge.clientIDs.withConnectionID(randomID.high, randomID.low, body)
        }
        assigned.withUnsafeBytes(body)
    }
    /// The secret with which the client of an HTTP stream sends its commands. Nil for a WebSocket.
    var emulationKey: [UInt8]? { occasional?.emulationKey }
    /// Nil while it is blank.
    private var occasional: Occasional?
    private var state: State {
        get { occasional?.state ?? .connected }
        set { changeOccasional { $0.state = newValue } }
    }

    init(_ link: SessionLink, _ client: AdmittedClient, format: ClientFormat, emulationKey: [UInt8]? = nil) {
        let edge = link.connection.edge
        let deadline = edge.now + edge.configuration.handshakeTimeout
        randomID = (edge.context.loop.randomNumber(), edge.context.loop.randomNumber())
        super.init(link, client, CentrifugoEncoding(format, for: link.request.head))
        let upgrade = Upgrade(
            request: client.claims == nil && edge.authorizer != nil ? link.request.head : nil,
            outdated: client.outdated,
            greeting: client.claims?.data ?? [],
            lease: link.request.lease
        )
        changeOccasional { ($0.state, $0.emulationKey, $0.upgrade) = (.new(deadline: deadline), emulationKey, upgrade) }
        edge.timers.arm(connection, at: min(deadline, connection.idleDeadline))
    }

    @inline(__always)
    private func changeOccasional<Value>(_ change: (Occasional) -> Value) -> Value {
        let opened = occasional ?? Occasional()
        occasional = opened
        defer { if opened.isBlank { occasional = nil } }
        return change(opened)
    }

    override func pageWasLeft() { occasional?.consumers?.endAll(isNavigating: true) }

    override func excuseAttempt(in room: HubRoomID) { occasional?.consumers?.endWithoutFailure(in: room) }

    override func ended() {
        guard let occasional else { return }
        occasional.pausedFrame = nil
        occasional.consumers?.endAll()
        state = .connected
    }

    override var idleCode: UInt16? { form.framing.isUnidirectional ? nil : 3000 }
    /// Every subscription to a stored room is confirmed as recoverable, whether or not the client asked for that.
    override var resumesByPosition: Bool { true }
    override var dialect: (any SessionProtocol)? { self }

    func sendPing() {
        send(expecting: 2) { PushEncoder.appendPing(as: format, to: &$0) }
        occasional?.filters?.renewAging()
    }

    override func announceCapacity() { send { PushEncoder.appendDrain(as: format, to: &$0) } }

    override func willClose(_ disconnect: Disconnect) -> Disconnect {
        if disconnect == farewell { occasional?.consumers?.endAllWithoutFailures() }
        if !form.framing.isWebSocket { send { PushEncoder.appendDisconnect(disconnect, as: format, to: &$0) } }
        return disconnect
    }

    // MARK: Commands

    var subscribes: SubscribeCommands { SubscribeCommands(session: self) }
    var publishes: PublishCommands { PublishCommands(session: self) }
    var consumers: ConsumerCommands { changeOccasional { handler(&$0.consumers, ConsumerCommands.init) } }
    var queries: RoomQueries { changeOccasional { handler(&$0.queries, RoomQueries.init) } }
    var maps: MapSubscriptions { changeOccasional { handler(&$0.maps, MapSubscriptions.init) } }
    var filters: FilteredSubscriptions { changeOccasional { handler(&$0.filters, FilteredSubscriptions.init) } }
    var hasUsedFilters: Bool { occasional?.filters != nil }
    private var tokens: TokenCommands { TokenCommands(session: self) }

    private func handler<Handler>(_ stored: inout Handler?, _ make: (CentrifugoSession) -> Handler) -> Handler {
        let handler = stored ?? make(self)
        stored = handler
        return handler
    }

    private var isConnecting: Bool {
        switch state {
        case .asking, .connecting: true
        case .new, .refused, .connected: false
        }
    }

    override var isBusy: Bool {
        // Server-side subscriptions do not count, because their owners may be unavailable for a long time.
        isConnecting || memberships.contains { $0.pending != nil && !$0.isServerSide }
    }

    override var hasPausedInput: Bool { occasional?.pausedFrame != nil }

    override func resumePausedWork() {
        occasional?.queries?.resume()
        guard hasPausedInput, !isConnecting, mayRequest, let paused = changeOccasional({ $0.pausedFrame.take() }) else {
            return
        }
        handle(&paused.frame)
    }

    override var batchesCommands: Bool { true }

    override func receive(_ payload: ArraySlice<UInt8>, isBinary: Bool) {
        guard isBinary == (format == .protobuf) else { return close(.inappropriateProtocol) }
        var frame = Frame(decoder: .init(payload, format: format, limits: edge.protocolLimits), receivedAt: edge.now)
        let excess = payload.count - edge.configuration.maxSize
        guard excess <= 0 || edge.largeInputs.cover(excess, of: connection, by: &frame.lease) else {
            return close(.largeInput)
        }
        handle(&frame)
    }

    /// Handles the commands of a frame until too many wait for their replies, and keeps the rest. Commands after the
    /// connect command wait for its reply, because that has to be the first one.
    private func handle(_ frame: inout Frame) {
        var share = frame.lease == nil ? Int.max : CentrifugoSession.commandsPerTick
        while !hasEnded {
            guard mayRequest, !isConnecting, share > 0 else {
                guard !frame.decoder.isAtEnd else { return }
                if share == 0 { edge.deferred.resumeAtNextTick(self) }
                return changeOccasional { $0.pausedFrame = PausedFrame(frame) }
            }
            share -= 1
            do throws(ClientFrameError) {
                var command = ClientCommand.blank
                guard try frame.decoder.next(into: &command) else { return }
                handle(command, before: frame)
                if frame.decoder.isAtEnd { return }
            } catch {
                guard case .tooLarge(let limit) = error else { return close(.badRequest) }
                return close(Disconnect(.messageTooBig(length: UInt64(limit + 1), limit: limit)))
            }
        }
    }

    private func handle(_ command: ClientCommand, before rest: borrowing Frame) {
        if case .pong = command.method { return heartbeat.noteAlive() }
        let id = command.id
        if case .connect(let request) = command.method { return connect(id, request, before: copy rest) }
        if case .invalid(let error) = command.method { return reply(id, error) }
        if case .refused = state { return }
        guard case .connected = state else { return close(.badRequest) }
        if case .subscribe = command.method {
            let waited = edge.now - rest.receivedAt
            if edge.deferred.isBehind, waited > CentrifugoSession.longestWait {
                return reply(id, RequestError.busy.clientError)
            }
            // A page that timed out would start again with its first room, and might never reach the last one.
            if rest.lease != nil, waited >= SessionGate.longestBacklog { return reply(id, .overdueSubscribe) }
        }
        guard gate.isWaiting, let channel = command.channel else { return run(command) }
        gate.inOrder(RoomName(channel)) { [self] in run(command) }
    }

    private func run(_ command: ClientCommand) {
        let id = command.id
        switch command.method {
        case .subscribe(let request): subscribes.start(id, request)
        case .unsubscribe(let channel):
            leave(RoomName(channel))
            send { ReplyEncoder.appendUnsubscribe(id: id, as: format, to: &$0) }
        case .publish: publishes.publish(id, command.publish)
        case .history(let request): queries.history(id, request)
        case .acknowledge(let channel, let position):
            do { try consumers.acknowledge(RoomName(channel), position) } catch { return reply(id, error) }
            send { ReplyEncoder.appendAcknowledge(id: id, offset: position.offset, as: format, to: &$0) }
        case .refuse(let channel, let position, let reason):
            do { try consumers.refuse(RoomName(channel), position, because: reason) } catch { return reply(id, error) }
            send { ReplyEncoder.appendRefusal(id: id, as: format, to: &$0) }
        case .presence(let channel, let page): queries.presence(id, RoomName(channel), page)
        case .presenceStats(let channel): queries.presence(id, RoomName(channel), nil)
        case .rpc(let method, let data): ProcedureCalls(session: self).call(id, method, data)
        case .refresh where edge.configuration.tokens == nil, .subRefresh where edge.configuration.tokens == nil:
            reply(id, .notAvailable)
        case .refresh(let token): tokens.refresh(id, token)
        case .subRefresh(let channel, let token): tokens.refresh(id, RoomName(channel), token)
        case .send: reply(id, ClientError(code: 108, message: "not available: use rpc instead of send"))
        case .ping: send { ReplyEncoder.appendPing(id: id, as: format, to: &$0) }
        case .pong, .connect, .invalid: break
        }
    }

    func reply(_ id: UInt32, _ error: ClientError) {
        // SDKs refresh their tokens after these.
        if error != .tokenExpired, error != .expired { edge.diagnostics.answered(self, with: error.message) }
        guard !form.framing.isUnidirectional else { return close(Disconnect(replacing: error)) }
        send { ReplyEncoder.appendError(id: id, error, as: format, to: &$0) }
    }

    // MARK: Connect

    override var deadline: Instant {
        switch state {
        case .new(let deadline), .refused(let deadline), .asking(let deadline): deadline
        case .connecting(let connecting): connecting.deadline
        case .connected: occasional?.consumers?.nextRedelivery ?? .distantFuture
        }
    }

    override func deadlineIsOver() {
        switch state {
        case .new, .refused, .asking: close(.stale)
        // After the connect command, the server is responsible for any delay.
        case .connecting: finishConnect()
        case .connected: occasional?.consumers?.redeliver()
        }
    }

    private func connect(_ id: UInt32, _ request: ConnectRequest, before rest: Frame) {
        let deadline: Instant
        switch state {
        case .new(let end), .refused(let end): deadline = end
        case .asking, .connecting, .connected: return close(.badRequest)
        }
        // Attempts are limited, because each may call the backend.
        connects += 1
        guard connects <= CentrifugoSession.connectsMax else { return close(.tooManyRequests) }
        if request.token.isEmpty, let authorizer = edge.authorizer, let head = occasional?.upgrade.request {
            state = .asking(deadline: deadline)
            let client = UnknownClient(
                id: connectionID,
                head: head,
                transport: form.framing.transportName,
                format: format,
                command: request
            )
            return edge.authenticator.identify(client, using: authorizer) { [weak self] answer in
                self?.identified(answer, id, request, before: rest, deadline)
            }
        }
        if request.token.isEmpty, !identity.isAuthenticated, let outdated = occasional?.upgrade.outdated {
            // The page may have a new cookie when it reconnects.
            return close(outdated.disconnect)
        }
        do throws(TokenRefusal) {
            if !request.token.isEmpty {
                authenticate(try edge.authenticator.claims(of: request.token))
            } else if !identity.isAuthenticated, !edge.configuration.allowsAnonymous {
                throw TokenRefusal(.malformed, "a token is needed")
            }
        } catch {
            state = .refused(deadline: deadline)
            if form.framing.isUnidirectional { close(error.disconnect) } else { reply(id, error.connectError) }
            switch error.remedy {
            case .nothing: close(error.disconnect)
            case .newToken: break
            case .retryLater: edge.context.recordRefusal(.credentials, error.text, client: name)
            }
            return
        }
        welcome(id, request, before: rest, occasional?.upgrade.greeting ?? [])
    }

    /// Joins the server-side rooms, once the client is identified.
    private func welcome(
        _ id: UInt32,
        _ request: ConnectRequest,
        before rest: Frame,
        _ data: [UInt8]
    ) {
        occasional?.upgrade = .blank
        gate.addHeaders(of: request)
        guard connection.acquirePermit(of: identity) else {
            // SDKs retry after this code. A dead connection of the user may still be counted.
            return close(Disconnect(code: 3013, reason: "this user or its role has too many connections"))
        }
        arrive()
        var given = edge.policy.serverRooms(of: identity)
        if given.count > 2 || given.contains(where: { rest.decoder.mayMention($0.bytes) }) {
            given.removeAll(where: subscriptions(in: rest.decoder).contains)
        }
        let connecting = PendingConnect(id, request, joining: given, data: data, deadline: edge.now + .seconds(1))
        state = .connecting(connecting)
        guard !connecting.rooms.isEmpty else { return finishConnect() }
        hold()
        for (row, room) in connecting.rooms.enumerated() {
            subscribes.join(room.name, known: room.known, for: CentrifugoSession.connectTag | UInt64(row))
        }
        edge.timers.arm(connection, at: connecting.deadline)
    }

    /// Returns the rooms to which the client itself subscribes in the rest of the frame. centrifuge-js sends all its
    /// subscribes together with the connect command. If it also had a server-side subscription to such a room, it would
    /// get every message twice after a reconnect.
    private func subscriptions(in rest: ClientFrameDecoder) -> Set<RoomName> {
        var rest = rest
        var rooms: Set<RoomName> = []
        // The bound is several times the number of rooms that the client may have.
        for _ in 0..<edge.protocolLimits.positions {
            guard !rest.isAtEnd, let command = try? rest.next() else { break }
            if case .subscribe(let request) = command.method { rooms.insert(RoomName(request.channel)) }
        }
        return rooms
    }

    /// Handles the authorizer's response.
    private func identified(
        _ answer: Result<TokenClaims, ConnectRefusal>,
        _ id: UInt32,
        _ request: ConnectRequest,
        before rest: Frame,
        _ deadline: Instant
    ) {
        guard !hasEnded, case .asking = state else { return }
        switch answer {
        case .success(let claims):
            authenticate(claims)
            welcome(id, request, before: rest, claims.data)
        case .failure(let refusal):
            edge.context.recordRefusal(.backend, refusal.cause, client: name)
            switch refusal.answer {
            case .disconnect(let disconnect): close(disconnect)
            case .error(let error):
                state = .refused(deadline: deadline)
                reply(id, error)
                if hasPausedInput { edge.deferred.resume(self) }
            }
        }
        connection.updateReading()
        edge.finishInput()
    }

    /// Replies to the connect command, even if some of its rooms have not been joined yet.
    private func finishConnect() {
        guard case .connecting(let connecting) = state else { return }
        state = .connected
        var result = ConnectResult()
        result.client = connectionID[...]
        result.data = encoded(connecting.data)
        result.session = (emulationKey ?? edge.clientIDs.nextUUID())[...]
        result.version = edge.version[...]
        result.node = edge.nodeName[...]
        result.expectsPong = !form.framing.isUnidirectional
        // The protocol has whole seconds. Clients wait for this interval plus ten seconds. Pings may come earlier,
        // because of the settings of a room's namespace, but never later.
        result.pingInterval = UInt32(clamping: max(1, (edge.configuration.pingInterval.milliseconds + 999) / 1000))
        if connecting.canRefresh { result.timeToLive = expiry.timeToLive() }
        result.expires = result.timeToLive > 0
        result.subscriptions.reserveCapacity(connecting.rooms.count)
        for room in connecting.rooms {
            result.subscriptions.append(.init(channel: room.name.bytes, result: room.result ?? promise(room)))
        }
        releaseIfUnused()
        sendRequested(expecting: 240) { ReplyEncoder.appendConnect(id: connecting.id, result, as: format, to: &$0) }
        for room in connecting.rooms { dataWasSent(of: room.name) }
        for missed in connecting.gaps { send(missed.gap, missed.room.bytes, epoch: missed.epoch) }
        release()
        guard !hasEnded else { return }
        for room in connecting.rooms { appear(in: room.name) }
        if hasPausedInput { edge.deferred.resume(self) }
        beginHeartbeat()
        edge.timers.arm(connection, at: deadline)
    }

    /// Returns an application's data as the client's format needs it.
    func encoded(_ data: [UInt8]) -> ArraySlice<UInt8> {
        data.isEmpty || format == .protobuf ? data[...] : PayloadForm.asJSON(data[...])
    }

    /// The connect reply's entry for a room whose owner has not answered yet. It says that the client is subscribed,
    /// and that it continues from its position if it has named one.
    private func promise(_ room: PendingConnect.Room) -> ClientProtocol.SubscribeResult {
        var result = ClientProtocol.SubscribeResult()
        result.data = encoded(identity.details[room.name]?.data ?? [])
        guard let known = room.known, known.recover, case .epoch(let epoch) = known.position.epoch,
            let row = row(of: room.name)
        else { return result }
        memberships[row].isPromised = true
        result.recoverable = true
        result.positioned = true
        result.epoch = epoch
        result.offset = known.position.offset
        result.wasRecovering = true
        result.recovered = true
        return result
    }

    /// The broker has answered for a room of the connect command.
    private func connectRoomAnswered(
        _ row: Int,
        _ name: RoomName,
        _ result: Result<Hubs.SubscribeResult, RequestError>
    ) {
        switch result {
        case .success(let success):
            guard case .connecting(let connecting) = state else { return joinedLate(name, success) }
            guard let membership = enter(name, success) else { return }
            var (answer, rest) = subscribes.describe(success, to: membership)
            let bytes = subscribes.fill(&answer, from: &rest, room: success.room, after: connecting.recoveredBytes)
            connecting.answer(row, with: answer, recovering: bytes)
            // These are held back until the reply has been sent.
            deliver(rest, room: success.room)
            if let gap = success.gap { connecting.gaps.append((gap, name, success.epoch)) }
            if connecting.isComplete { finishConnect() }
        case .failure(.namespaceFull): close(Disconnect(code: 3013, reason: "a namespace has too many connections"))
        case .failure:
            // If a room is missing, its messages would be lost unnoticed. So the connection fails, and the client
            // reconnects.
            if case .connecting(let connecting) = state {
                state = .connected
                release()
                reply(connecting.id, .internalError)
            }
            close(.serverError)
        }
    }

    /// The room was joined after the connect reply.
    private func joinedLate(_ name: RoomName, _ success: Hubs.SubscribeResult) {
        guard let membership = enter(name, success) else { return }
        // The reply promised that no messages are missing. The client has to reconnect from its position, and is then
        // told about the gap.
        if membership.isPromised, !success.recovered { return close(.insufficientState) }
        if success.isStored, !membership.isPromised {
            sendRequested {
                PushEncoder.appendSubscribe(
                    channel: name.bytes,
                    recoverable: true,
                    positioned: true,
                    epoch: success.epoch,
                    offset: success.offset,
                    as: format,
                    to: &$0
                )
            }
            if let gap = success.gap { send(gap, name.bytes, epoch: success.epoch) }
        }
        deliver(success.publications[...], room: success.room)
        appear(in: name)
    }

    // MARK: Subscribe

    func joined(_ number: UInt64, _ name: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        if number == CentrifugoSession.givenNumber { return joinedForBackend(name, result) }
        if number & CentrifugoSession.connectTag != 0 {
            return connectRoomAnswered(Int(number ^ CentrifugoSession.connectTag), name, result)
        }
        subscribes.joined(UInt32(number), name, result)
    }

    /// Registers the client's presence. Call it after confirming the subscription, because joins and leaves must not
    /// arrive before that.
    func appear(in name: RoomName) {
        guard edge.namespaces.haveMembers, let membership = self[name], membership.room >= 0 else { return }
        edge.presence.enter(self, membership, canWatch: true)
    }

    override func presenceChanged(in membership: Membership) {
        if case .connected = state { edge.presence.update(self, membership, canWatch: true) }
    }

    func attempt(at offset: UInt64, in room: HubRoomID) -> UInt64 {
        occasional?.consumers?.attempt(at: offset, in: room) ?? 0
    }

    override func entered(_ membership: Membership, _ success: Hubs.SubscribeResult) {
        if membership.ackWindow != nil { consumers.beginRedelivery(membership, success) }
        if membership.serverFilter != nil { _ = filters }
    }

    override func prefixBegan(_ number: UInt64, _ membership: Membership) {
        PrefixCommands(session: self).confirm(UInt32(number), membership)
    }

    override func left(_ room: HubRoomID) { occasional?.consumers?.endRedelivery(in: room) }

    override func willDeliver(_ offset: UInt64, in room: HubRoomID, isStale: Bool) -> UInt64 {
        occasional?.consumers?.watch(offset, in: room, isStale: isStale) ?? 0
    }

    override func gaveUp(_ number: UInt64) {
        // Only the client's own commands are answered. The error is temporary, as it may have subscribed again by now.
        if let id = UInt32(exactly: number) { reply(id, .unsubscribedTooSoon) }
    }

    func lost(_ membership: Membership) {
        if membership.isServerSide {
            // Clients do not renew server-side subscriptions. Without a position, the server can do it.
            if case .connected = state, membership.room >= 0, edge.dispatcher.rooms[membership.room]?.isStored == false
            {
                var options = SubscribeOptions()
                options.timeout = .endless
                var renewed = membership
                renewed.pending = CentrifugoSession.connectTag
                renewed.isPromised = false
                return join(renewed, options)
            }
            // The client has to reconnect with its positions.
            return close(.insufficientState)
        }
        sendRequested {
            PushEncoder.appendUnsubscribe(channel: membership.name.bytes, .insufficientState, as: format, to: &$0)
        }
    }

    // MARK: Backend calls

    /// The request number of a subscription that a backend or a refreshed token has requested.
    static let givenNumber: UInt64 = 1 << 33

    /// The broker has answered for such a subscription.
    private func joinedForBackend(_ name: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        switch result {
        case .success(let success):
            guard let membership = enter(name, success) else { return }
            sendRequested {
                PushEncoder.appendSubscribe(
                    channel: name.bytes,
                    recoverable: success.isStored,
                    positioned: success.isStored,
                    epoch: success.isStored ? success.epoch : nil,
                    offset: success.offset,
                    data: encoded(membership.details.data),
                    as: format,
                    to: &$0
                )
            }
            dataWasSent(of: name)
            if let gap = success.gap { send(gap, name.bytes, epoch: success.epoch) }
            deliver(success.publications[...], room: success.room)
            appear(in: name)
        case .failure(let error):
            failed(toJoin: name)
            edge.context.recordRefusal(
                .limit,
                "not in \(name.description): \(error.clientError.message)",
                client: self.name
            )
        }
    }

    /// Returns whether pushes may be sent. A connect reply that waits for owners is sent first.
    private func completeConnect() -> Bool {
        finishConnect()
        if case .connected = state { return !hasEnded } else { return false }
    }

    override func receive(_ subscription: ServerSubscription) -> Bool {
        guard completeConnect() else { return false }
        return join(by: subscription, for: CentrifugoSession.givenNumber)
    }

    func dismiss(from room: RoomName) -> Bool {
        occasional?.maps?.forgetGrant(for: room)
        guard row(of: room) != nil, completeConnect() else { return false }
        expel(from: room, .server)
        return true
    }

    func expel(from room: RoomName, _ reason: UnsubscribeCode) {
        leave(room)
        sendRequested { PushEncoder.appendUnsubscribe(channel: room.bytes, reason, as: format, to: &$0) }
    }

    // MARK: Losses

    func send(_ gap: Gap, _ channel: ArraySlice<UInt8>, epoch: UInt64) {
        send(requested: form.frame(MessageLoss(gap, in: channel, epoch: epoch)))
    }

    // MARK: Broker replies

    override func published(_ number: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard number & ConsumerCommands.requestTag == 0 else { return consumers.deadLetterWasPublished(number, result) }
        publishes.published(number, result)
    }

    override func historyAnswered(_ number: UInt64, _ result: Result<Hubs.HistoryResult, RequestError>) {
        guard number & ConsumerCommands.requestTag == 0 else { return consumers.overdueMessageWasRead(number, result) }
        queries.historyAnswered(number, result)
    }

    override func presenceAnswered(_ number: UInt64, _ result: Result<PresencePage, PresenceError>) {
        queries.presenceAnswered(number, result)
    }

    override func tableWasRead(_ number: UInt64, _ result: Result<ChannelReply, RequestError>) {
        queries.tableWasRead(number, result)
    }
}
