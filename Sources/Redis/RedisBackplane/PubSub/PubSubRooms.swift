import Hubs
import Primitives
import RESP
import Rooms

/// Serves best-effort rooms from Pub/Sub channels, and falls back to local delivery while Redis is unavailable.
final class PubSubRooms {
    struct Registration: Hashable {
        let hub: Int
        let room: RoomName
    }

    private let context: BackplaneContext
    private var subscriptions = SubscriptionRegistry()
    /// Used for the rooms on Redis Cluster.
    private let shardSubscriptions: ShardSubscriptions
    /// One pattern subscription covers all rooms. False if the settings or the server do not allow it.
    private var usesPattern: Bool
    /// The hubs with subscribers, for each room.
    private var interest: [RoomName: [Int]] = [:]
    /// Registrations that are waiting for Redis to confirm the subscription, by channel.
    private var unconfirmed: [[UInt8]: [(hub: Int, room: RoomName)]] = [:]
    /// Registrations that are waiting for `resume`, with the messages that have arrived meanwhile.
    private var held: [Registration: [Publication]] = [:]
    /// Above `queueBytes`, a registration that gets another message is resumed.
    private var heldBytes = 0
    private var queue: PublishQueue
    /// Nothing is published before this time, because the server was busy.
    private var pausedUntil = Instant.zero

    init(_ context: BackplaneContext, probeChannel: [UInt8], shardSubscriptions: ShardSubscriptions) {
        self.context = context
        self.shardSubscriptions = shardSubscriptions
        let settings = context.settings
        queue = PublishQueue(limit: settings.queueCount, byteLimit: settings.queueBytes, window: settings.window)
        usesPattern = settings.usesPattern && !context.isCluster
        _ = subscriptions.want(.channel, probeChannel)
        if usesPattern {
            _ = subscriptions.want(.channel, context.names.prefix)
            _ = subscriptions.want(.pattern, context.names.pattern)
        }
    }

    /// Redis has confirmed every subscription.
    var isSubscribed: Bool { subscriptions.isComplete }
    var count: Int { interest.count }
    /// In no particular order.
    var rooms: [RoomName] { Array(interest.keys) }

    func holds(_ room: RoomName) -> Bool { interest[room] != nil }
    func hubs(in room: RoomName) -> [Int] { interest[room] ?? [] }

    // MARK: Time and the link

    func tick() {
        deliverLocally(queue.expired(at: context.now))
        flush()
    }

    func onConnected() {
        for command in subscriptions.restore() { context.sendOnSubscriber(command) }
    }

    func onLinkLost() {
        let retries = context.settings.retryOnTimeout && !context.isCluster
        if retries { context.counters.retried += UInt64(queue.sentCount) }
        let unanswered = queue.lost(retry: retries)
        // A frozen master publishes these when it wakes up, and the cluster bus carries them to its successor's
        // subscribers. Any other delivery would make that a duplicate.
        if !context.isCluster { deliverLocally(unanswered) }
        if context.link.isFallback { deliverLocally(queue.drain()) }
        pausedUntil = .zero
    }

    // MARK: Subscriptions

    func register(hub: Int, for room: RoomName) {
        let owned = room.compacted()
        if listen(hub: hub, to: owned) || !context.isUp { return confirmRegistration(hub: hub, for: owned) }
        unconfirmed[context.names.channel(of: owned), default: []].append((hub, owned))
    }

    /// Starts a registration, but keeps its confirmation and the room's messages from the hub.
    func hold(_ registration: Registration) {
        listen(hub: registration.hub, to: registration.room)
        if held[registration] == nil { held[registration] = [] }
    }

    /// Does nothing if the hub has left the room, or the room has moved to another server.
    func resume(_ registration: Registration) {
        guard let publications = stopHolding(registration) else { return }
        let (hub, room) = (registration.hub, registration.room)
        register(hub: hub, for: room)
        if !publications.isEmpty { context.notify(hub, .publications(room, epoch: 0, publications)) }
    }

    @discardableResult
    private func stopHolding(_ registration: Registration) -> [Publication]? {
        let publications = held.removeValue(forKey: registration)
        for publication in publications ?? [] { heldBytes -= publication.body.count }
        assert(!held.isEmpty || heldBytes == 0)
        return publications
    }

    /// Like `register`, but the hub gets no confirmation. Returns whether Redis already sends the room's messages.
    @discardableResult
    func listen(hub: Int, to room: RoomName) -> Bool {
        if interest[room]?.contains(hub) != true { interest[room, default: []].append(hub) }
        return usesPattern || subscribe(to: context.names.channel(of: room))
    }

    /// Returns whether Redis has already confirmed the subscription.
    private func subscribe(to channel: [UInt8]) -> Bool {
        if context.isCluster {
            shardSubscriptions.want(channel)
            return shardSubscriptions.isConfirmed(channel)
        }
        if let command = subscriptions.want(.channel, channel), context.isConnected {
            context.sendOnSubscriber(command)
        }
        return subscriptions.isAcknowledged(.channel, channel)
    }

    func unregister(hub: Int, from room: RoomName) {
        guard var hubs = interest[room] else { return }
        stopHolding(Registration(hub: hub, room: room))
        hubs.removeAll { $0 == hub }
        interest[room] = hubs.isEmpty ? nil : hubs
        guard hubs.isEmpty, !usesPattern else { return }
        let channel = context.names.channel(of: room)
        unconfirmed[channel] = nil
        if context.isCluster { return shardSubscriptions.drop(channel) }
        if let command = subscriptions.drop(.channel, channel), context.isConnected {
            context.sendOnSubscriber(command)
        }
    }

    /// Handles the confirmation of a subscription. Returns false if none was expected.
    func onSubscribed(_ kind: SubscriptionRegistry.Kind, _ name: [UInt8]) -> Bool {
        guard subscriptions.acknowledged(kind, name) else { return false }
        confirmRegistrations(on: name)
        return true
    }

    /// Handles an error on the subscriber connection, which may also be the reply to a keepalive PING. Returns true if
    /// the pattern subscription was replaced with one subscription per room.
    func onSubscriberError(_ error: String) -> Bool {
        // A server that cannot save or is running a script rejects PING, but its subscriptions still work.
        if subscriptions.isComplete || error.hasPrefix("MISCONF") { return false }
        guard error.hasPrefix("NOPERM") else {
            context.disconnect("the subscription was refused: \(error)")
            return false
        }
        // Channels are subscribed to first. The ACL rule `&chat_system*` allows them but not the pattern, because Redis
        // compares patterns literally.
        let names = context.names
        guard usesPattern, subscriptions.isAcknowledged(.channel, names.prefix) else {
            context.disconnect(channelDenied: error)
            return false
        }
        let pattern = String(decoding: names.pattern, as: UTF8.self)
        context.emit(.refused("PSUBSCRIBE \(pattern): subscribing to each room instead (ACL rule &\(pattern))"))
        usesPattern = false
        _ = subscriptions.drop(.pattern, names.pattern)
        let channels = interest.keys.map { names.channel(of: $0) }.sorted { $0.lexicographicallyPrecedes($1) }
        for channel in channels {
            if let command = subscriptions.want(.channel, channel) { context.sendOnSubscriber(command) }
        }
        return true
    }

    /// Stops waiting for Redis to confirm subscriptions. Their rooms are served locally until the link is back.
    func confirmAllRegistrations() {
        let channels = unconfirmed.keys.sorted { $0.lexicographicallyPrecedes($1) }
        for channel in channels { confirmRegistrations(on: channel) }
    }

    func confirmRegistrations(on channel: [UInt8]) {
        for (hub, room) in unconfirmed.removeValue(forKey: channel) ?? [] { confirmRegistration(hub: hub, for: room) }
    }

    private func confirmRegistration(hub: Int, for room: RoomName) {
        context.notify(hub, .registered(room, head: RoomHead(epoch: 0, first: 1, next: 1), live: true))
    }

    // MARK: Moving between servers

    func release(into handover: inout Handover, _ placement: (RoomName) -> Handover.Placement) {
        let leaving = interest.filter { placement($0.key) != .here }
        for (room, hubs) in leaving.sorted(by: { $0.key.bytes.lexicographicallyPrecedes($1.key.bytes) }) {
            let channel = context.names.channel(of: room)
            // The server cancels the subscription after its last message.
            guard placement(room) == .elsewhere || !shardSubscriptions.isConfirmed(channel) else {
                handover.isComplete = false
                continue
            }
            var waiting = (unconfirmed[channel] ?? []).map(\.hub)
            waiting += hubs.filter { held[Registration(hub: $0, room: room)] != nil }
            handover.channels.append(Handover.Channel(room: room, hubs: hubs, unconfirmed: waiting))
            for hub in hubs { unregister(hub: hub, from: room) }
        }
        guard let items = queue.take(where: { placement($0) != .here }) else { return handover.isComplete = false }
        handover.publishes = items
        if !items.isEmpty { pausedUntil = .zero }
    }

    func adopt(_ channel: Handover.Channel) {
        interest[channel.room] = channel.hubs
        shardSubscriptions.want(context.names.channel(of: channel.room))
        for hub in channel.unconfirmed where channel.hubs.contains(hub) { register(hub: hub, for: channel.room) }
    }

    // MARK: Publishing

    func publish(_ body: ArraySlice<UInt8>, to room: RoomName) {
        guard !context.link.isFallback else { return deliver(body, to: room, isLocal: true) }
        let owned = room.compacted()
        let item = PublishQueue.Item(
            room: owned,
            body: body,
            channel: context.names.channel(of: owned),
            payload: ChannelPayload.encode(body, policyTimeToLive: context.policy(for: owned).messageTimeToLive),
            expectsEcho: usesPattern || interest[owned] != nil,
            deadline: context.now + context.settings.socketTimeout
        )
        deliverLocally(queue.append(item))
        flush()
    }

    /// Sends as many queued messages as the window allows.
    func flush() {
        guard context.isUp, context.now >= pausedUntil else { return }
        while let item = queue.next() {
            context.counters.published += 1
            let verb: RESPArgument = context.isCluster ? "SPUBLISH" : "PUBLISH"
            let command = RESPCommand(verb, RESPArgument(item.channel), RESPArgument(item.payload))
            context.sendOnPublisher(command, for: .publish)
        }
    }

    func onPublishReply(_ value: RESPValue) {
        let isDeferred = value.isTransient || (value.isRedirect && context.followRedirect(in: [value]))
        queue.answered(again: isDeferred)
        if isDeferred {
            pausedUntil = context.now + BackplaneContext.busyPause
        } else if let error = value.errorText {
            // No message would reach anybody, including this node's own subscribers.
            if error.hasPrefix("NOPERM") { return context.disconnect(channelDenied: error) }
            context.emit(.refused(error))
        }
        flush()
    }

    // MARK: Delivery

    func onMessage(channel: [UInt8], payload: [UInt8]) {
        context.counters.received += 1
        queue.received(channel: channel, payload: payload)
        guard let room = context.names.room(of: channel) else { return }
        let policy = context.policy(for: room)
        // A room that has just become stored keeps its channel until its hubs have changed over.
        guard interest[room] != nil else {
            guard policy.deliveryClass.isLogged else { return }
            context.counters.unplaced += 1
            if context.counters.unplaced <= 10 { context.emit(.unplaced(room.description)) }
            return
        }
        let body = ChannelPayload.decode(payload, policyTimeToLive: policy.messageTimeToLive)
        deliver(body[...], to: room, isLocal: false)
    }

    private func deliverLocally(_ items: [PublishQueue.Item]) {
        for item in items { deliver(item.body, to: item.room, isLocal: true) }
    }

    private func deliver(_ body: ArraySlice<UInt8>, to room: RoomName, isLocal: Bool) {
        if isLocal { context.counters.localBroadcasts += 1 }
        guard let hubs = interest[room] else { return }
        context.counters.broadcasts += 1
        let publication = Publication(offset: 0, timestamp: context.wall, body: body)
        for hub in hubs {
            if !held.isEmpty, held[Registration(hub: hub, room: room)]?.append(publication) != nil {
                heldBytes += body.count
                if heldBytes > context.settings.queueBytes { resume(Registration(hub: hub, room: room.compacted())) }
            } else {
                context.notify(hub, .publications(room.compacted(), epoch: 0, [publication]))
            }
        }
    }
}
