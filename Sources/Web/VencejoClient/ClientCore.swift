import Channels
import ClientProtocol
import Glibc
import JSON
import NIOCore
import NIOPosix
import Primitives
import SystemOpenSSL
import WebSocket

/// The state of a client: its connection, its pending requests and its subscriptions. Confined to its event loop.
/// `VencejoClient` is the public interface.
final class ClientCore: @unchecked Sendable {
    private struct Pending {
        var message: [UInt8]
        /// The request may be sent again on another connection. This holds for reads, and for publishes with an
        /// idempotency key.
        var isRepeatable: Bool
        var deadline: NIODeadline
        var finish: (Result<ServerMessage.Reply, ClientFailure>) -> Void
    }

    private final class Subscription {
        let room: String
        var options: SubscriptionOptions
        let events: AsyncStream<ClientEvent>.Continuation
        var position: RoomPosition?
        var isActive = false

        init(room: String, options: SubscriptionOptions, events: AsyncStream<ClientEvent>.Continuation) {
            self.room = room
            self.options = options
            self.events = events
            if case .after(let position) = options.start { self.position = position }
        }

        func isStale(_ message: ReceivedMessage) -> Bool {
            guard let limit = options.maxAgeMilliseconds, options.acknowledgement == nil, message.time > 0 else {
                return false
            }
            return max(ClientCore.wallTime, message.time) - message.time > limit
        }
    }

    private static let redirectLimit = 5

    let loop: any EventLoop
    private let urls: [NodeURL]
    private let settings: ClientSettings
    private var link: ClientLink?
    private var isConnected = false
    private var isClosed = false
    private var plan: ReconnectPlan
    private let token: ClientToken
    /// The redirects of the current attempt to connect, and whether it has fetched a token.
    private var attempt = (redirects: 0, hasNewToken: false)
    /// When the link must have answered the connect command.
    private var handshakeDeadline = NIODeadline.distantFuture
    private let startedAt = ClientCore.uptime
    private var nextID: UInt32 = 1
    private var connectID: UInt32 = 0
    private var pending: [UInt32: Pending] = [:]
    private var subscriptions: [Subscription] = []
    private var connecting: [(Result<Void, ClientFailure>) -> Void] = []
    private var window: DuplicateWindow
    private var watchdog: RepeatedTask?
    private var lastHeard = NIODeadline.now()
    private var pingInterval: TimeAmount = .seconds(25)

    init(urls: [NodeURL], settings: ClientSettings, loop: any EventLoop) {
        self.urls = urls
        self.settings = settings
        self.loop = loop
        window = settings.duplicateWindow
        plan = ReconnectPlan(nodes: urls.count, backoff: settings.backoffMilliseconds)
        token = ClientToken(settings, loop: loop)
    }

    var duplicates: UInt64 { window.duplicates }

    /// In milliseconds.
    private static var uptime: Int64 { Int64(NIODeadline.now().uptimeNanoseconds / 1_000_000) }

    static var wallTime: Timestamp {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return Timestamp(time.tv_sec * 1000 + time.tv_nsec / 1_000_000)
    }

    // MARK: Connection

    /// Connects for the first time. Each URL is tried once, unless a node asks for a retry within the connect
    /// timeout.
    func start(_ done: @escaping (Result<Void, ClientFailure>) -> Void) {
        connecting.append(done)
        let period = TimeAmount.milliseconds(500)
        watchdog = loop.scheduleRepeatedTask(initialDelay: period, delay: period) { [weak self] _ in
            self?.checkTimes()
        }
        dial()
    }

    private func dial() {
        guard !isClosed else { return }
        attempt = (redirects: 0, hasNewToken: token.needsRefresh)
        guard attempt.hasNewToken else { return open(urls[plan.node]) }
        token.refresh { [self] failure in
            guard let failure else { return open(urls[plan.node]) }
            token.expire()
            attemptFailed(failure)
        }
    }

    /// Resolves the name first, so that a slow lookup does not use up the connect timeout.
    private func open(_ url: NodeURL) {
        ResolvedHost.lookUp(url.host, on: loop).whenComplete { result in
            switch result {
            case .success(let host): self.open(url, at: host)
            case .failure(let error): self.attemptFailed(.unreachable(String(describing: error)))
            }
        }
    }

    private func open(_ url: NodeURL, at host: ResolvedHost) {
        guard !isClosed else { return }
        let maxMessageSize = settings.maxMessageSize
        let token = token.value
        let context: TLSContext?
        do throws(OpenSSLError) {
            context = url.usesTLS ? try TLSContext() : nil
        } catch {
            return attemptFailed(.unreachable("\(error)"))
        }
        ClientBootstrap(group: loop)
            .resolver(host)
            .connectTimeout(.milliseconds(settings.connectMilliseconds))
            .channelOption(.socketOption(.so_reuseaddr), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let link = ClientLink(url: url, token: token, maxMessageSize: maxMessageSize, owner: self)
                    if let context {
                        try channel.pipeline.syncOperations.addHandler(TLSHandler(connecting: context, to: url.host))
                    }
                    try channel.pipeline.syncOperations.addHandler(link)
                }
            }
            .connect(host: url.host, port: url.port)
            .whenFailure { error in self.attemptFailed(.unreachable(String(describing: error))) }
    }

    /// A host with several addresses may have several links, but only one of them connects.
    func linkConnected(_ link: ClientLink) {
        guard !isClosed, self.link == nil else { return link.close(.normal) }
        self.link = link
        handshakeDeadline = .now() + .milliseconds(max(settings.connectMilliseconds, settings.requestMilliseconds))
    }

    private func attemptFailed(_ failure: ClientFailure, _ advice: ClientLink.Advice = .init()) {
        link = nil
        if isClosed { return }
        if let url = advice.redirect, attempt.redirects < ClientCore.redirectLimit {
            attempt.redirects += 1
            let wait = min(Int64(advice.retryAfter?.milliseconds ?? 0), settings.connectMilliseconds)
            loop.assumeIsolated().scheduleTask(in: .milliseconds(wait)) { [weak self] in self?.open(url) }
            return
        }
        if advice.needsToken, token.canRefresh {
            token.expire()
            if !attempt.hasNewToken { return dial() }
        }
        let now = ClientCore.uptime
        plan.failed(retryAfter: advice.retryAfter, now: now)
        let isExhausted =
            plan.hasTriedAll && !plan.expectsRetry(before: startedAt + settings.connectMilliseconds, now: now)
        if !connecting.isEmpty, isExhausted || !settings.reconnects {
            let waiting = connecting
            connecting = []
            isClosed = true
            watchdog?.cancel()
            for done in waiting { done(.failure(failure)) }
            return
        }
        retry()
    }

    private func retry() {
        guard settings.reconnects else { return shutDown(.connectionLost) }
        let wait = Int64.random(in: plan.advance(now: ClientCore.uptime))
        loop.assumeIsolated().scheduleTask(in: .milliseconds(wait)) { [weak self] in self?.dial() }
    }

    func linkOpened(_ link: ClientLink) {
        lastHeard = .now()
        connectID = nextRequestID()
        var message = #"{"id":\#(connectID),"connect":{"name":\#(json: settings.name)"#
        if let token = token.value { message += #","token":\#(json: token)"# }
        link.send(text: Array("\(message)}}".utf8))
    }

    func linkClosed(_ ended: ClientLink, code: UInt16, reason: String, _ failure: ClientFailure?) {
        guard ended === link else { return }
        link = nil
        let wasConnected = isConnected
        isConnected = false
        if isClosed { return }
        let terminal = !Disconnect(code: code, reason: "").reconnects
        for subscription in subscriptions {
            subscription.isActive = false
            yield(subscription, .disconnected(code: code, reconnects: settings.reconnects && !terminal))
        }
        let isExplained = code != CloseCode.abnormal.rawValue && code != CloseCode.noStatus.rawValue
        let loss: ClientFailure = isExplained ? .disconnected(code: code, reason: reason) : .connectionLost
        let unread = code == CloseCode.messageTooBig.rawValue ? firstUnread() : nil
        for id in pending.keys.sorted() where terminal || pending[id]?.isRepeatable == false {
            let isUnread = unread.map { id >= $0 } ?? false
            let answer = isUnread ? ClientFailure.refused(code: code, reason: reason) : loss
            pending.removeValue(forKey: id)?.finish(.failure(answer))
        }
        if terminal { return shutDown(failure ?? loss) }
        if code == Disconnect.expired.code { token.expire() }
        if wasConnected {
            retry()
        } else {
            let words = reason.isEmpty ? "" : " (\(reason))"
            attemptFailed(failure ?? .unreachable("closed with \(code)\(words) before it was usable"), ended.advice)
        }
    }

    /// Returns the first request that the server has certainly not read, after it has refused a message because of its
    /// size. The server reads requests in order and stops at the first one that is too large. The largest pending
    /// request is either this one or a later one.
    private func firstUnread() -> UInt32? {
        pending.max { ($0.value.message.count, $1.key) < ($1.value.message.count, $0.key) }?.key
    }

    private func connected(_ reply: ServerMessage.Reply) {
        isConnected = true
        plan.connected()
        token.accepted(for: reply.timeToLive)
        if reply.pingInterval > 0 { pingInterval = .seconds(Int64(clamping: reply.pingInterval)) }
        let waiting = connecting
        connecting = []
        for done in waiting { done(.success(())) }
        // The pending requests are sent first. Subscribes are new requests, which are sent when they are made.
        for id in pending.keys.sorted() {
            if let request = pending[id] { link?.send(text: request.message) }
        }
        for subscription in subscriptions { sendSubscribe(subscription) }
    }

    private func checkTimes() {
        let now = NIODeadline.now()
        for id in pending.keys.sorted() {
            if let request = pending[id], request.deadline < now {
                pending.removeValue(forKey: id)?.finish(.failure(.timeout))
            }
        }
        // The server sends a ping per interval. If nothing arrives for that time and ten more seconds, the connection
        // counts as dead.
        if isConnected, now - lastHeard > pingInterval + .seconds(10) { link?.close(.init(3012)) }
        if !isConnected, handshakeDeadline < now { link?.giveUp(.unreachable("no answer to the handshake")) }
        if isConnected, token.needsRefresh { refreshToken() }
    }

    private func refreshToken() {
        token.refresh { [self] failure in
            guard failure == nil, isConnected, let value = token.value else { return }
            request(Array(#""refresh":{"token":\#(json: value)}}"#.utf8), isRepeatable: false) { [token] result in
                if case .success(let reply) = result {
                    token.accepted(for: reply.timeToLive)
                } else {
                    token.retryLater()
                }
            }
        }
    }

    func close() { shutDown(nil) }

    private func shutDown(_ failure: ClientFailure?) {
        guard !isClosed else { return }
        isClosed = true
        isConnected = false
        watchdog?.cancel()
        for subscription in subscriptions {
            subscription.events.yield(.ended(failure))
            subscription.events.finish()
        }
        subscriptions = []
        let requests = pending
        pending = [:]
        for id in requests.keys.sorted() { requests[id]?.finish(.failure(failure ?? .closed)) }
        for done in connecting { done(.failure(failure ?? .closed)) }
        connecting = []
        link?.close(.normal)
    }

    // MARK: Requests

    private func nextRequestID() -> UInt32 {
        defer { nextID = nextID == .max ? 1 : nextID + 1 }
        return nextID
    }

    /// Sends `{"id":n,` followed by `rest`, which contains the method and the closing brace.
    func request(
        _ rest: [UInt8],
        isRepeatable: Bool,
        _ finish: @escaping (Result<ServerMessage.Reply, ClientFailure>) -> Void
    ) {
        guard !isClosed else { return finish(.failure(.closed)) }
        guard pending.count < settings.requestsInFlight else { return finish(.failure(.tooManyRequests)) }
        guard isConnected || isRepeatable else { return finish(.failure(.connectionLost)) }
        let id = nextRequestID()
        let message = Array("{\"id\":\(id),".utf8) + rest
        pending[id] = Pending(
            message: message,
            isRepeatable: isRepeatable,
            deadline: .now() + .milliseconds(settings.requestMilliseconds),
            finish: finish
        )
        if isConnected { link?.send(text: message) }
    }

    // MARK: Subscriptions

    func subscribe(_ room: String, _ options: SubscriptionOptions, _ events: AsyncStream<ClientEvent>.Continuation) {
        guard !isClosed, !subscriptions.contains(where: { $0.room == room }) else {
            let failure =
                isClosed ? ClientFailure.closed : .server(code: 105, message: "already subscribed", isTemporary: false)
            events.yield(.ended(failure))
            return events.finish()
        }
        let subscription = Subscription(room: room, options: options, events: events)
        subscriptions.append(subscription)
        if isConnected { sendSubscribe(subscription) }
    }

    func unsubscribe(_ room: String) {
        guard let row = subscriptions.firstIndex(where: { $0.room == room }) else { return }
        subscriptions.remove(at: row).events.finish()
        unsubscribeOnly(room)
    }

    private func sendSubscribe(_ subscription: Subscription) {
        var rest = #""subscribe":{"channel":\#(json: subscription.room)"#
        if let position = subscription.position {
            rest += #","recover":true,"offset":\#(position.offset),"epoch":"\#(EpochText.of(position.epoch))""#
        } else if subscription.options.start == .beginning {
            rest += #","recover":true"#
        }
        if let acknowledgement = subscription.options.acknowledgement {
            rest += #","ack":{"window":\#(acknowledgement.window),"cursor":\#(json: acknowledgement.cursor)}"#
        }
        request(Array("\(rest)}}".utf8), isRepeatable: false) { [weak self, weak subscription] result in
            guard let self, let subscription else { return }
            self.subscribed(subscription, result)
        }
    }

    private func subscribed(_ subscription: Subscription, _ result: Result<ServerMessage.Reply, ClientFailure>) {
        guard subscriptions.contains(where: { $0 === subscription }) else { return }
        switch result {
        case .success(let reply):
            subscription.isActive = true
            let epoch = reply.isPositioned ? reply.epoch : nil
            // The position before the recovered messages. Each of them then advances it.
            let start = reply.publications.first.map { $0.offset - min(1, $0.offset) } ?? reply.offset
            subscription.position = epoch.map { RoomPosition(epoch: $0, offset: start) }
            yield(
                subscription,
                .subscribed(
                    position: subscription.position,
                    wasRecovering: reply.wasRecovering,
                    recovered: reply.recovered
                )
            )
            for publication in reply.publications { deliver(publication, to: subscription) }
            if let epoch { subscription.position = RoomPosition(epoch: epoch, offset: reply.offset) }
        case .failure(.connectionLost), .failure(.disconnected), .failure(.refused): break
        case .failure(let failure):
            if case .server(_, _, true) = failure {
                // The error is temporary, for example because the room's owner is being elected. Tries again soon, as
                // long as the connection is open.
                loop.assumeIsolated().scheduleTask(in: .milliseconds(.random(in: 100...500))) { [weak self] in
                    guard let self, self.isConnected, !subscription.isActive,
                        self.subscriptions.contains(where: { $0 === subscription })
                    else { return }
                    self.sendSubscribe(subscription)
                }
                return
            }
            end(subscription, failure)
        }
    }

    private func end(_ subscription: Subscription, _ failure: ClientFailure?) {
        subscriptions.removeAll { $0 === subscription }
        subscription.events.yield(.ended(failure))
        subscription.events.finish()
    }

    private func yield(_ subscription: Subscription, _ event: ClientEvent) {
        if case .dropped = subscription.events.yield(event) {
            // The reader is too far behind. No messages may be skipped silently, so the stream ends. The reader can
            // subscribe again after its last position.
            subscriptions.removeAll { $0 === subscription }
            subscription.events.finish()
            unsubscribeOnly(subscription.room)
        }
    }

    private func unsubscribeOnly(_ room: String) {
        guard isConnected else { return }
        request(Array(#""unsubscribe":{"channel":\#(json: room)}}"#.utf8), isRepeatable: false) { _ in }
    }

    private func deliver(_ publication: ServerMessage.Publication, to subscription: Subscription) {
        let isNew = window.isNew(
            publication.id.isEmpty ? [] : Array(subscription.room.utf8) + [0] + publication.id,
            now: Instant(nanoseconds: UInt64(NIODeadline.now().uptimeNanoseconds))
        )
        let message = ReceivedMessage(publication, room: subscription.room, epoch: subscription.position?.epoch ?? 0)
        if publication.offset > 0, let position = subscription.position, publication.offset > position.offset {
            subscription.position = RoomPosition(epoch: position.epoch, offset: publication.offset)
        }
        if isNew { yield(subscription, subscription.isStale(message) ? .dropped(count: 1) : .message(message)) }
    }

    // MARK: Input

    func received(_ frame: [UInt8], from source: ClientLink) {
        guard source === link else { return }
        lastHeard = .now()
        let messages: [ServerMessage.Content]
        do throws(JSONError) {
            messages = try ServerMessage.decode(frame)
        } catch {
            return source.close(.invalidPayload)
        }
        for message in messages { handle(message, from: source) }
    }

    private func handle(_ message: ServerMessage.Content, from source: ClientLink) {
        switch message {
        case .ping: source.send(text: Array("{}".utf8))
        case .reply(let id, let answer):
            let id = UInt32(clamping: id)
            let result = answer.mapError {
                ClientFailure.server(code: $0.code, message: $0.message, isTemporary: $0.isTemporary)
            }
            if id == connectID, !isConnected {
                switch result {
                case .success(let reply): connected(reply)
                case .failure(.server(let code, let message, true)):
                    source.giveUp(.unreachable("error \(code): \(message)"))
                case .failure(.server(ClientError.tokenExpired.code, let message, _)) where token.canRefresh:
                    source.giveUp(
                        .server(code: ClientError.tokenExpired.code, message: message, isTemporary: false),
                        needsToken: true
                    )
                case .failure(let failure): shutDown(failure)
                }
                return
            }
            pending.removeValue(forKey: id)?.finish(result)
        case .push(let channel, let push):
            let room = String(decoding: channel, as: UTF8.self)
            guard let subscription = subscriptions.first(where: { $0.room == room }) else { return }
            switch push {
            case .publication(let publication): deliver(publication, to: subscription)
            case .gap(let from, let to, let reason):
                yield(subscription, .gap(from: from, to: to, reason: reason))
                if let position = subscription.position, to > position.offset {
                    subscription.position = RoomPosition(epoch: position.epoch, offset: to)
                }
            case .dropped(let count): yield(subscription, .dropped(count: count))
            case .unsubscribe(let code):
                subscription.isActive = false
                if code >= 2500 { sendSubscribe(subscription) } else { end(subscription, nil) }
            case .other: break
            }
        }
    }
}
