import Access
import ClientProtocol
import HTTP
import Hubs
import JSON
import Primitives
import Rooms

/// A session of Pusher's protocol 7. Backends cannot subscribe it, as clients ignore channels they have not asked for.
final class PusherSession: ClientSession, SessionProtocol {
    private struct Subscription {
        /// Between the first and the last stage, a stored room is paused, so that no event overtakes the confirmation.
        enum Stage: Equatable {
            case joining
            /// The last publication of a cache channel is a client event or a change, so earlier ones are read.
            case searchingCache(request: UInt64, pagesLeft: Int)
            /// Waits for the members of a presence channel.
            case listing
            case confirmed
        }

        let channel: PusherChannel
        let member: PusherUser?
        var stage = Stage.joining
        /// Set while the room is paused.
        var deadline = Instant.distantFuture
        var cached: Publication?
    }

    private static let confirmationTimeout = Interval.seconds(20)
    /// How far back a cache channel looks for the backend's last event. Behind more client events, it is a miss.
    private static let cacheSearch = (pages: 10, pageSize: 100)

    let socketID: [UInt8]
    private(set) var app: PusherApp
    /// Backends sign the socket id, so no signature is older than this.
    private let openedAt: Timestamp
    private var user: PusherUser?
    /// Nil if the app's public channels need no login.
    private var login: PusherLogin?
    /// The name that the client had before its current one, from a presence channel or its login.
    private var formerName: [UInt8] = []
    private var subscriptions: [RoomName: Subscription] = [:]
    private var clientEventsFullAt: UInt64 = 0
    /// The client's SDK has no listener for `pusher:subscription_error`.
    var needsPlainErrors = false

    init(
        _ link: SessionLink,
        _ client: AdmittedClient,
        _ encoding: PusherEncoding,
        of app: PusherApp,
        socketID: [UInt8],
        login: PusherLogin?
    ) {
        self.app = app
        self.login = login
        openedAt = link.connection.edge.wall
        self.socketID = socketID
        super.init(link, client, encoding)
    }

    func begin() {
        edge.dispatcher.pusherSockets.add(socketID, at: id.slot)
        arrive()
        beginHeartbeat()
        send(message: PusherMessage.established(socketID: socketID))
    }

    private var webhook: PusherWebhookFeed? { PusherWebhookFeed(app, socketID: socketID, edge.context) }

    /// Continues with the app's reloaded settings, which must have the same rooms.
    func adopt(_ reloaded: PusherApp) {
        let former = exchange(&app, with: reloaded)
        guard former.settings.webhookEvents != app.settings.webhookEvents else { return }
        let ending = PusherWebhookFeed(former, socketID: socketID, edge.context)
        for membership in memberships {
            guard let subscription = subscriptions[membership.name], subscription.stage == .confirmed else { continue }
            ending?.report(subscription.channel, as: subscription.member, isEnd: true, unlessWantedBy: app)
            webhook?.report(subscription.channel, as: subscription.member, isEnd: false, unlessWantedBy: former)
        }
    }

    // MARK: Messages

    override func receive(_ message: ArraySlice<UInt8>, isBinary: Bool) {
        heartbeat.noteAlive()
        do throws(PusherError) {
            switch try PusherCommand(decoding: Array(message)) {
            case .subscribe(let name, let auth, let channelData): subscribe(to: name, auth, channelData)
            case .unsubscribe(let channel):
                let room = app.room(of: channel)
                gate.inOrder(room) { [self] in unsubscribe(from: room) }
            case .signIn(let auth, let userData): try signIn(auth, userData)
            case .clientEvent(let name, let channel, let data): try trigger(name, in: channel, data)
            case .ping: send(message: PusherMessage.pong)
            case .pong: break
            }
        } catch {
            noteError(error.message)
            send(message: PusherMessage.error(error))
        }
    }

    /// Leaves out what follows the first sentence or a colon, which may quote the client.
    private func noteError(_ message: String) {
        edge.diagnostics.answered(
            self,
            with: "Pusher app \(app.settings.id): \(message.prefix { $0 != ":" && $0 != "." })"
        )
    }

    private func send(message: [UInt8]) { send(expecting: message.count) { $0.writeRaw(message) } }

    private func verify(_ auth: [UInt8], of parts: [[UInt8]]) throws(PusherError) {
        do throws(PusherError) {
            try app.verify(auth, of: [socketID] + parts)
        } catch {
            edge.context.recordRefusal(.credentials, "Pusher app \(app.settings.id): invalid signature", client: name)
            throw error
        }
    }

    private func signIn(_ auth: [UInt8], _ userData: [UInt8]) throws(PusherError) {
        try verify(auth, of: [Array(":user:".utf8), userData])
        let signed = try PusherUser(userData: userData)
        guard user == nil || user?.id == signed.id else {
            throw PusherError("this connection is signed in as another user; reconnect to change")
        }
        var claims = TokenClaims()
        claims.user = app.qualified(user: signed.id)
        claims.info = signed.info
        claims.issued = openedAt
        // Subscriptions that the login has allowed must not outlive it.
        claims.end = identity.end
        guard mayBecome(Identity(claims)) else { return }
        if user == nil, identity.isAuthenticated { formerName = identity.user }
        authenticate(claims)
        user = signed
        login = nil
        send(message: PusherMessage.signedIn(userData: userData))
    }

    // MARK: Names

    /// Counts the connection for a user. Returns false after closing it, with a code that makes the client return.
    private func mayBecome(_ named: Identity) -> Bool {
        if edge.authenticator.isRevoked(named) {
            // With a new socket id, the backend has to sign again.
            close(Disconnect(.overCapacity, TokenRefusal.revoked.text))
        } else if !connection.acquirePermit(of: named) {
            close(Disconnect(code: Disconnect.tooManyRequests.code, reason: "this user has too many connections"))
        }
        return !hasEnded
    }

    /// Adopts the identity from the handshake, unless the client has signed in since.
    func loggedIn(_ claims: TokenClaims) {
        guard !hasEnded, user == nil else { return }
        let known = identity.user
        var named = Identity(claims)
        if claims.user.isEmpty, !known.isEmpty { named.vouch(for: known, since: openedAt) }
        guard mayBecome(named) else { return }
        authenticate(claims)
        if named.user == claims.user { formerName = known } else { vouch(for: known, since: openedAt) }
    }

    /// Echo does not sign in, so a Laravel backend knows its users' connections only by their presence channels. The
    /// first of these names counts for limits. Returns false after closing the session.
    private func adopt(_ member: PusherUser) -> Bool {
        guard user == nil else { return true }
        var named = identity
        named.vouch(for: app.qualified(user: member.id), since: openedAt)
        guard identity.user.isEmpty || edge.authenticator.isRevoked(named) else { return true }
        guard mayBecome(named) else { return false }
        vouch(for: named.user, since: openedAt)
        return true
    }

    override var connectionID: [UInt8] { socketID }
    override var aliases: [[UInt8]] {
        let members = user == nil ? subscriptions.values.compactMap(\.member) : []
        return members.map { app.qualified(user: $0.id) } + (formerName.isEmpty ? [] : [formerName])
    }

    // MARK: Client events

    private func trigger(_ name: [UInt8], in channel: PusherChannel, _ data: [UInt8]) throws(PusherError) {
        let room = app.room(of: channel)
        guard app.settings.allowsClientEvents else { throw .rejected("this app has client_events = false") }
        guard channel.kind == .private || channel.kind == .presence else {
            throw .rejected("it needs a presence channel, or a private one that is not encrypted")
        }
        guard let subscription = subscriptions[room] else { throw .rejected("not subscribed to \(channel)") }
        guard app.settings.clientEventRate?.take(&clientEventsFullAt, now: edge.now) ?? true else {
            edge.policy.deny(.publish, room, to: identity, because: .publishRate)
            throw .rejected("the app's client_event_rate is exceeded")
        }
        let event = PusherEvent(name: name, excluding: socketID, isFromClient: true, user: subscription.member?.id)
        var request = event.request(toPublish: data, in: room.bytes)
        if app.settings.sharesRooms { gate.attribution.correctPayload(of: &request) }
        gate.publish(request) { [self] result in
            switch result {
            case .success(let admitted): publish(admitted.message, admitted.pass, as: event, in: channel)
            case .failure(let refusal): send(message: PusherMessage.error(.rejected(refusal.error.message)))
            }
        }
    }

    private func publish(_ request: PublishRequest, _ pass: RoomPass, as event: PusherEvent, in channel: PusherChannel)
    {
        var request = request
        request.tags = event.tags(adding: request.tags)[...]
        let sender: MessageBody.Sender? = sender(of: request)
        let token = RequestToken(session: id, command: edge.nextRequestNumber())
        edge.rooms.publish(
            token,
            pass,
            body: request.encodedBody(from: sender, in: &edge.bodies),
            producer: nil,
            idempotencyKey: request.idempotencyKey,
            author: edge.policy.author(identity, of: request)
        )
        asked()
        guard let webhook, webhook.wants(.clientEvent) else { return }
        let event = PusherWebhookEvent(clientEvent: event, data: PayloadForm.asJSON(request.data), in: channel)
        guard edge.broker.acceptsOrigins else { return webhook.write(event, from: sender) }
        let copy = ClientEventCopies.Copy(feed: webhook, event: event, sender: sender, room: pass.room, time: edge.wall)
        edge.clientEventCopies.add(copy, until: token)
    }

    /// Pusher clients learn the sender from the tags. Rooms that are not shared only need the name, for erasure.
    private func sender(of request: PublishRequest) -> MessageBody.Sender? {
        if app.settings.sharesRooms { return gate.sender(of: request) }
        guard edge.broker.acceptsEdits, let sender = gate.sender(of: request), !sender.user.isEmpty else { return nil }
        return MessageBody.Sender(user: sender.user, client: sender.client, info: [])
    }

    override func published(_ number: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        switch result {
        case .success(let outcome) where outcome.accepted != nil: break
        case .success(let outcome): send(message: PusherMessage.error(.rejected(outcome.clientError.message)))
        case .failure(let error): send(message: PusherMessage.error(.rejected(error.clientError.message)))
        }
    }

    // MARK: Subscribing

    private func subscribe(to name: [UInt8], _ auth: [UInt8], _ channelData: [UInt8]?) {
        let subscription: Subscription
        do throws(PusherError) {
            subscription = try authorized(PusherChannel(name), auth, channelData)
        } catch {
            return refuse(name, error.code == .unauthorized ? .unauthorized : .badRequest, error.message)
        }
        let room = app.room(of: subscription.channel)
        guard subscription.channel.kind == .public, app.settings.sharesRooms else {
            return gate.inOrder(room) { [self] in
                start(subscription, in: room) { ($0.hasToken, $0.details.mayPublish) = (true, true) }
            }
        }
        guard let login else { return subscribe(subscription, inShared: room) }
        let proceed: SessionGate.Done<Void> = { [self] result in
            guard !hasEnded else { return }
            if case .failure(let refusal) = result, user == nil { return refuse(subscription, refusal) }
            subscribe(subscription, inShared: room)
        }
        gate.wait(in: room, proceed) { [self] in login.admit(self, $0) }
    }

    private func subscribe(_ subscription: Subscription, inShared room: RoomName) {
        gate.subscribe(to: room) { [self] result in
            switch result {
            case .success(let grant): start(subscription, in: room) { admit(&$0, by: grant) }
            case .failure(let refusal): refuse(subscription, refusal, ": see the namespace of the shared room \(room)")
            }
        }
    }

    /// Pusher's clients never repeat a subscription that has failed, so a temporary refusal makes them reconnect.
    private func refuse(_ subscription: Subscription, _ refusal: RoomRefusal, _ hint: String = "") {
        guard !refusal.error.isTemporary else {
            return close(Disconnect(.overCapacity, "a subscription cannot be authorized now"))
        }
        refuse(subscription.channel.name, refusal.status, refusal.error.message + hint)
    }

    private func authorized(_ channel: PusherChannel, _ auth: [UInt8], _ channelData: [UInt8]?) throws(PusherError)
        -> Subscription
    {
        try app.expectRoom(of: channel, toFit: edge.configuration.roomNameBytes)
        switch channel.kind {
        case .public: break
        case .user:
            guard user.map(channel.belongs) == true else {
                throw PusherError("sign in as this user", code: .unauthorized)
            }
        case .private, .encrypted, .presence: try verify(auth, of: [channel.name, channelData].compactMap { $0 })
        }
        guard channel.kind == .presence else { return Subscription(channel: channel, member: nil) }
        guard app.settings.hasPresence else { throw PusherError("Redis mode has no presence") }
        if let channelData { return Subscription(channel: channel, member: try PusherUser(channelData: channelData)) }
        guard let user else { throw PusherError("a presence channel needs channel_data, or a user who has signed in") }
        return Subscription(channel: channel, member: user)
    }

    private func refuse(_ channel: [UInt8], _ status: HTTPStatus, _ reason: String) {
        noteError(reason)
        send(message: PusherMessage.subscriptionError(reason, status: Int(status.rawValue), in: channel))
        guard needsPlainErrors else { return }
        let text = "subscription to \(String(decoding: channel, as: UTF8.self)) failed: \(reason)"
        send(message: PusherMessage.error(PusherError(text)))
    }

    private func start(_ subscription: Subscription, in room: RoomName, granting: (inout Membership) -> Void) {
        let channel = subscription.channel
        if let known = subscriptions[room] {
            guard known.stage == .confirmed else { return }
            guard known.member == nil else { return edge.pusherPresence.listAgain(room, for: self) }
            return send(message: PusherMessage.subscribed(to: channel))
        }
        if let member = subscription.member, !adopt(member) { return }
        subscriptions[room] = subscription
        var membership = membership(room, for: edge.nextRequestNumber(), isServerSide: false)
        granting(&membership)
        // Pusher's clients never repeat a subscription that has failed, so it waits out a failover.
        var options = SubscribeOptions(timeout: .endless)
        options.latestOnly = channel.isCached
        join(membership, options)
    }

    func joined(_ number: UInt64, _ room: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        guard let subscription = subscriptions[room] else { preconditionFailure("each room has a subscription") }
        switch result {
        case .success(let success):
            guard let membership = enter(room, success) else { return }
            guard subscription.stage == .confirmed else { return prepare(subscription, in: room, success) }
            if let member = subscription.member {
                edge.pusherPresence.enter(self, subscription.channel, room, as: member)
            } else {
                register(membership, in: subscription.channel)
            }
            announceGap(before: success, in: room)
            edge.dispatcher.deliver(batch: success.publications, room: success.room, to: self)
        case .failure(let error):
            failed(toJoin: room)
            unsubscribe(from: room)
            guard error != .tooManySubscriptions else {
                let reason = "too many channels: see limits.rooms_per_connection"
                return refuse(subscription.channel.name, .tooManyRequests, reason)
            }
            refuse(subscription, RoomRefusal(error.clientError, ServerCalls.Failure(error.clientError).status))
        }
    }

    /// Makes the session known to the owner of a channel other than a presence channel, if anybody needs that.
    private func register(_ membership: Membership, in channel: PusherChannel) {
        edge.presence.enter(self, membership)
        guard app.settings.announcesCounts, channel.kind != .user, !hasEnded else { return }
        edge.pusherCounts.enter(self, channel, membership)
    }

    override func presenceChanged(in membership: Membership) {
        guard let subscription = subscriptions[membership.name], subscription.stage == .confirmed else { return }
        if subscription.member == nil { edge.presence.update(self, membership, canWatch: false) }
    }

    private func prepare(_ subscription: Subscription, in room: RoomName, _ start: Hubs.SubscribeResult) {
        let last = start.publications.last
        let isChange = last.map { MessageBody.isChange($0.body) } == true
        let mustSearch = subscription.channel.isCached && (last?.isCacheable == false || isChange && isEditable(room))
        if subscription.member != nil || mustSearch {
            if start.isStored { edge.broker.pause(id, start.room, nextOffset: (last?.offset ?? start.offset) + 1) }
            subscriptions[room]?.deadline = edge.now + PusherSession.confirmationTimeout
            edge.timers.arm(connection, at: deadline)
        }
        guard mustSearch, let last else { return confirm(room, cached: last) }
        // The marker of an erasure has the offset of its message.
        searchCache(of: room, before: last.offset + (isChange ? 1 : 0), pagesLeft: PusherSession.cacheSearch.pages)
    }

    private func isEditable(_ room: RoomName) -> Bool {
        edge.broker.acceptsEdits && edge.broker.policy(for: room).edits != nil
    }

    private func searchCache(of room: RoomName, before offset: UInt64, pagesLeft: Int) {
        let token = RequestToken(session: id, command: edge.nextRequestNumber())
        subscriptions[room]?.stage = .searchingCache(request: token.command, pagesLeft: pagesLeft - 1)
        let end = Position(epoch: 0, offset: offset)
        let pass = RoomPass(exempt: .followUp, room)
        let limit = PusherSession.cacheSearch.pageSize
        if isEditable(room) {
            edge.rooms.foldedHistory(token, pass, since: end, limit: limit, reverse: true)
        } else {
            edge.rooms.history(token, pass, since: end, limit: limit, reverse: true)
        }
        asked()
    }

    override func historyAnswered(_ number: UInt64, _ result: Result<HistoryResult, RequestError>) {
        for (room, subscription) in subscriptions {
            guard case .searchingCache(number, let pagesLeft) = subscription.stage else { continue }
            let page = (try? result.get().publications) ?? []
            let found = page.first(where: \.isCacheable)
            guard found == nil, pagesLeft > 0, let oldest = page.last else { return confirm(room, cached: found) }
            return searchCache(of: room, before: oldest.offset, pagesLeft: pagesLeft)
        }
    }

    /// Returns what a cache channel serves if its search ends at this publication. Nil is a miss.
    private func cachedEvent(_ found: Publication, in room: RoomName) -> Publication? {
        guard MessageBody.isChange(found.body) else { return found }
        guard let change = EncodedPublication.decode(found).change, change.kind == .folded else { return nil }
        // A change keeps a message beyond its retention, so a later event may have expired before it.
        let retention = edge.broker.policy(for: room).retentionMilliseconds
        guard retention == 0 || edge.wall - min(edge.wall, found.timestamp) <= retention else { return nil }
        // At the message's own offset, the dispatcher would reuse its frames for the original.
        return Publication(offset: change.version(at: found.offset), timestamp: found.timestamp, body: found.body)
    }

    private func confirm(_ room: RoomName, cached: Publication?) {
        guard let subscription = subscriptions[room] else { return }
        let event = cached.flatMap { cachedEvent($0, in: room) }
        subscriptions[room]?.cached = event
        if let member = subscription.member {
            subscriptions[room]?.stage = .listing
            return edge.pusherPresence.enter(self, subscription.channel, room, as: member)
        }
        sendRequested { $0.writeRaw(PusherMessage.subscribed(to: subscription.channel)) }
        wasConfirmed(in: room)
    }

    /// The client has been sent `subscription_succeeded`.
    func wasConfirmed(in room: RoomName) {
        guard let subscription = subscriptions[room], let membership = self[room] else { return }
        let channel = subscription.channel
        subscriptions[room] = Subscription(channel: channel, member: subscription.member, stage: .confirmed)
        if subscription.member == nil { register(membership, in: channel) }
        webhook?.report(channel, as: subscription.member, isEnd: false)
        if let cached = subscription.cached, !cached.isWithheld(at: edge.wall) {
            // It is the channel's state, so the connection that it excluded gets it too.
            edge.dispatcher.deliver(cached, room: membership.room, to: self)
        } else if channel.isCached {
            sendRequested { $0.writeRaw(PusherMessage.cacheMiss(in: channel)) }
            webhook?.write(PusherWebhookEvent(.cacheMiss, in: channel))
        }
        if subscription.deadline < .distantFuture { resumeRooms() }
    }

    /// The hub resumes all rooms of a session together. If backpressure has paused one, its end resumes them.
    private func resumeRooms() {
        guard !hasEnded, deadline == .distantFuture, !memberships.contains(where: { isPaused($0.room) }) else { return }
        edge.broker.sessionWritable(id)
        edge.noteBrokerCall()
    }

    override var deadline: Instant { subscriptions.values.lazy.map(\.deadline).min() ?? .distantFuture }

    override func deadlineIsOver() {
        close(Disconnect(code: Disconnect.serverError.code, reason: "the owner of a channel has not answered"))
    }

    // MARK: Unsubscribing

    private func unsubscribe(from room: RoomName) {
        guard let subscription = subscriptions.removeValue(forKey: room) else { return }
        leave(room)
        edge.pusherPresence.leave(self, room)
        edge.pusherCounts.leave(id, room)
        if subscription.stage == .confirmed {
            webhook?.report(subscription.channel, as: subscription.member, isEnd: true)
        }
        resumeRooms()
    }

    func dismiss(from room: RoomName) -> Bool {
        guard let channel = subscriptions[room]?.channel else { return false }
        unsubscribe(from: room)
        refuse(channel.name, .forbidden, "the server has ended the subscription")
        return true
    }

    /// The client only subscribes again when it reconnects.
    func expel(from room: RoomName, _ reason: UnsubscribeCode) {
        if reason.resubscribes { close(.expired) } else { _ = dismiss(from: room) }
    }

    /// The protocol has no positions, so the server joins the room again.
    func lost(_ membership: Membership) {
        guard subscriptions[membership.name]?.stage == .confirmed else {
            return close(.forceReconnect)
        }
        var renewed = membership
        renewed.pending = edge.nextRequestNumber()
        renewed.stay = .none
        join(renewed, SubscribeOptions(timeout: .endless))
    }

    // MARK: Closing

    override var dialect: (any SessionProtocol)? { self }
    override var idleCode: UInt16? { PusherError.Code.inactive.rawValue }

    func sendPing() { send(reply: WebSocketTransport.ping) }

    /// Clients of protocol 6 and earlier ignore the close code, and only act on this message.
    override func willClose(_ disconnect: Disconnect) -> Disconnect {
        let translated = disconnect.forPusher
        let code = PusherError.Code(rawValue: translated.code)
        send(message: PusherMessage.error(PusherError(translated.reason, code: code)))
        return translated
    }

    override func ended() {
        edge.dispatcher.pusherSockets.remove(socketID)
        for room in subscriptions.keys {
            edge.pusherPresence.leave(self, room)
            edge.pusherCounts.leave(id, room)
        }
        if let webhook {
            edge.broker.perform(.departures) { [subscriptions] _ in
                for ended in subscriptions.values { webhook.report(ended.channel, as: ended.member, isEnd: true) }
                return PusherWebhookFeed.visitCost * subscriptions.count
            }
        }
        subscriptions = [:]
        login = nil
    }
}

extension PusherError {
    fileprivate static func rejected(_ reason: String) -> PusherError {
        PusherError("client event rejected: \(reason)", code: .clientEventRejected)
    }
}

extension Publication {
    fileprivate var isCacheable: Bool { PusherEvent(in: self)?.isFromClient != true }
}
