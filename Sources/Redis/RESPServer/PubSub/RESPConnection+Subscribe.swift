import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// SUBSCRIBE, UNSUBSCRIBE and their variants for shard channels and patterns.
extension RESPConnection {
    // MARK: Subscribing

    /// Messages are held back until all acknowledgements are written, so that none precedes its channel's
    /// acknowledgement.
    func subscribe(_ arguments: [[UInt8]], _ kind: Subscriptions.Kind) {
        let names = Array(arguments.dropFirst())
        if let error = kind == .pattern ? patternsError(names) : channelsError(names, kind) { return fail(error) }
        let acknowledgements = Acknowledgements(kind, names, first: pipeline.reserveRequests(names.count)) {
            hasBroker && !subscriptions.contains(kind, $0)
        }
        pipeline.wait(for: .acknowledgements(acknowledgements))
        holdMessages()
        acknowledge(acknowledgements)
    }

    /// The events of the Sentinel listener come from the shard itself.
    private var hasBroker: Bool { listenerRole.kind != .sentinel }

    private func patternsError(_ names: [[UInt8]]) -> String? {
        if let error = countError(names.count) { return error }
        guard names.contains(where: { $0.count > settings.channelBytes }) else { return nil }
        return "ERR pattern too long: at most \(settings.channelBytes) bytes"
    }

    private func channelsError(_ names: [[UInt8]], _ kind: Subscriptions.Kind) -> String? {
        for name in names {
            if let error = channelError(name, kind) { return error }
        }
        if kind == .shard, listenerRole.kind == .cluster, let first = names.first {
            let slot = HashSlot.slot(of: first)
            if names.contains(where: { HashSlot.slot(of: $0) != slot }) { return ListenerRole.crossSlot }
        }
        return countError(names.count)
    }

    private func channelError(_ name: [UInt8], _ kind: Subscriptions.Kind) -> String? {
        if name.isEmpty || name.count > settings.channelBytes {
            return "ERR invalid channel: its name has 1 to \(settings.channelBytes) bytes"
        }
        if ChannelName.isReserved(name) { return "ERR invalid channel: the name is reserved" }
        guard kind == .channel else { return nil }
        return settings.channelNames.properName(of: name).map {
            "ERR invalid channel: the room for broadcasts is the channel \(String(decoding: $0, as: UTF8.self))"
        }
    }

    private func countError(_ count: Int) -> String? {
        guard subscriptions.count + count > settings.subscriptions else { return nil }
        return "ERR too many subscriptions: at most \(settings.subscriptions)"
    }

    /// Writes the next acknowledgements, up to the first that is not ready.
    private func acknowledge(_ acknowledgements: Acknowledgements) {
        let kind = acknowledgements.kind
        while true {
            switch acknowledgements.next() {
            case .ask(let requests): ask(requests, of: acknowledgements)
            case .acknowledge(let name):
                remember(kind, name)
                writeAcknowledgement(kind, name, isSubscribing: true)
            case .refuse(let error): reply.error(error)
            case .wait: return
            case .finish: return completePushes()
            }
        }
    }

    private func ask(_ requests: [Acknowledgements.Request], of acknowledgements: Acknowledgements) {
        let kind = acknowledgements.kind
        var patterns = subscriptions.count(of: .pattern)
        for request in requests {
            if kind != .shard { audit(request.name, isPattern: kind == .pattern) }
            if kind != .pattern {
                join(room(kind, request.name), request: request.number)
            } else if let error = subscribe(toPattern: request.name, request: request.number, held: patterns) {
                acknowledgements.answer(request.number, error: error)
                shard.metrics.patternsRefused &+= 1
            } else {
                patterns += 1
            }
        }
        shard.noteBrokerCall()
    }

    /// Returns an error if there are too many distinct patterns. The connection already has `held` of them.
    private func subscribe(toPattern name: [UInt8], request: UInt64, held: Int) -> String? {
        guard shard.node.patterns.add(name, limit: settings.patternsPerNode) else {
            return "ERR too many different patterns on this node: raise resp.max_patterns_per_node"
        }
        if held < settings.patternsPerConnection, shard.broker.subscribePattern(token(request), pattern: Glob(name)) {
            return nil
        }
        shard.node.patterns.remove(name)
        return "ERR too many different patterns on this node: raise resp.max_patterns, which is 1000 by default"
    }

    private func unsubscribe(fromPattern name: [UInt8]) {
        shard.node.patterns.remove(name)
        shard.broker.unsubscribePattern(Glob(name))
    }

    private func room(_ kind: Subscriptions.Kind, _ name: [UInt8]) -> RoomName {
        shard.room(kind == .shard ? .shard : .channel, name)
    }

    private func join(_ room: RoomName, request: UInt64, timeout: SubscribeOptions.Timeout = .usual) {
        let options = SubscribeOptions(isCounted: true, timeout: timeout)
        shard.broker.subscribe(token(request), room: room, options: options)
    }

    func subscribed(_ request: UInt64, _ room: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        var error: String?
        if case .failure(let failure) = result, failure != .alreadySubscribed {
            error = RESPConnection.channelErrorText(of: failure)
        }
        guard case .acknowledgements(let acknowledgements) = pipeline.awaited, acknowledgements.kind != .pattern,
            acknowledgements.answer(request, error: error)
        else { return }
        // The subscription may have taken effect despite the error, and would then leak.
        if error != nil { _ = shard.broker.unsubscribe(session, room: room) }
        acknowledge(acknowledgements)
    }

    func patternSubscribed(_ request: UInt64, _ pattern: Glob) {
        guard case .acknowledgements(let acknowledgements) = pipeline.awaited, acknowledgements.kind == .pattern,
            acknowledgements.answer(request)
        else { return }
        // Messages arrive from here on. They are held back.
        shard.patterns.add(pattern, session.slot)
        remember(.pattern, pattern.pattern)
        acknowledge(acknowledgements)
    }

    /// Acknowledgements are pushes, which CLIENT REPLY does not suppress.
    private func completePushes() {
        if mixedTransaction == nil {
            reply.buffer.withUnsafeBytes(emit)
            reply.rollBack(to: 0)
        }
        completeCommand()
    }

    private func writeAcknowledgement(_ kind: Subscriptions.Kind, _ name: [UInt8]?, isSubscribing: Bool) {
        reply.push(3)
        reply.bulk(kind.word(isSubscribing: isSubscribing))
        if let name { reply.bulk(name) } else { reply.null() }
        reply.integer(subscriptions.acknowledgedCount(of: kind))
    }

    private func remember(_ kind: Subscriptions.Kind, _ name: [UInt8]) {
        guard subscriptions.insert(kind, name) else { return }
        if subscriptions.count == 1 { shard.metrics.subscribers += 1 }
        if hasBroker { shard.node.subscribed(kind, name) }
    }

    /// Subscribes again after the broker has ended a subscription. If the room's history was reset, messages in between
    /// are lost, as when a client reconnects to Redis.
    func resubscribe(_ room: RoomName) {
        let channel = shard.channel(room)
        guard subscriptions.contains(Subscriptions.Kind(channel.kind), channel.name) else { return }
        // No reply could tell the client of a failure.
        join(room, request: 0, timeout: .endless)
        shard.noteBrokerCall()
    }

    // MARK: Unsubscribing

    func unsubscribe(_ arguments: [[UInt8]], _ kind: Subscriptions.Kind) {
        let names = arguments.count > 1 ? arguments.dropFirst() : subscriptions.names(of: kind)[...]
        if names.isEmpty { writeAcknowledgement(kind, nil, isSubscribing: false) }
        leave(kind, names, acknowledges: true, then: completePushes)
    }

    /// For RESET.
    func unsubscribeAll(then done: @escaping () -> Void) {
        forgetPatterns()
        leave(.channel, subscriptions.names(of: .channel)[...], acknowledges: false) {
            self.leave(.shard, self.subscriptions.names(of: .shard)[...], acknowledges: false, then: done)
        }
    }

    /// Unsubscribes from at most `Acknowledgements.window` channels per tick, to keep the turns of the loop short.
    private func leave(
        _ kind: Subscriptions.Kind,
        _ names: ArraySlice<[UInt8]>,
        acknowledges: Bool,
        then done: @escaping () -> Void
    ) {
        let step = names.prefix(kind == .pattern ? names.count : Acknowledgements.window)
        for name in step {
            forget(kind, name)
            if acknowledges { writeAcknowledgement(kind, name, isSubscribing: false) }
        }
        let rest = names.dropFirst(step.count)
        guard !rest.isEmpty else { return done() }
        pipeline.wait(for: .tick { self.leave(kind, rest, acknowledges: acknowledges, then: done) })
        shard.awaitTick(self)
    }

    private func forget(_ kind: Subscriptions.Kind, _ name: [UInt8]) {
        guard subscriptions.remove(kind, name) else { return }
        if !isSubscriber { shard.metrics.subscribers -= 1 }
        guard hasBroker else { return }
        shard.node.unsubscribed(kind, name)
        if kind == .pattern {
            shard.patterns.remove(Glob(name), session.slot)
            unsubscribe(fromPattern: name)
        } else {
            _ = shard.broker.unsubscribe(session, room: room(kind, name))
        }
        shard.noteBrokerCall()
    }

    /// Called when the connection closes. The hub removes the session from its rooms incrementally.
    func forgetSubscriptions() {
        forgetPatterns()
        guard isSubscriber else { return }
        for kind in [Subscriptions.Kind.channel, .shard] where hasBroker {
            for name in subscriptions.unorderedNames(of: kind) { shard.node.unsubscribed(kind, name) }
        }
        subscriptions = Subscriptions()
        shard.metrics.subscribers -= 1
    }

    private func forgetPatterns() {
        for name in subscriptions.names(of: .pattern) { forget(.pattern, name) }
        // The broker counts a pattern as soon as it is asked for it, even if it has not confirmed it yet.
        if case .acknowledgements(let acknowledgements) = pipeline.awaited, acknowledgements.kind == .pattern {
            for name in acknowledgements.unconfirmed { unsubscribe(fromPattern: name) }
        }
    }

    // MARK: The Sentinel listener

    /// Delivers an event of the Sentinel listener, without the broker.
    func deliverLocally(channel: [UInt8], payload: [UInt8]) {
        if subscriptions.contains(.channel, channel) {
            let entry = RESPEdge.Channel(room: RoomName(channel), name: channel, kind: .channel)
            emit(PushMessage(channel: entry, payload: payload[...]).bytes(as: pushStyle))
        }
        for pattern in subscriptions.names(of: .pattern) where Glob(pattern).matches(channel) {
            let message = PushMessage(pattern: pattern, name: channel[...], payload: payload[...])
            emit(message.bytes(as: pushStyle))
        }
    }
}
