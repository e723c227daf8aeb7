import Hubs
import Primitives
import RESP
import Rooms

/// A node's backplane on one Redis master, without I/O. To the hubs of the node's shards it acts as the owner of the
/// rooms that `BackplaneRouter` gives it, and it keeps them in Redis.
///
/// Best-effort rooms are Pub/Sub channels. Guaranteed and retained rooms are streams (see `StreamPosition`). Hubs send
/// the same `RoomRequest`s as to the relays of a cluster, so the code for subscriptions, windows, named consumers,
/// pauses and gaps is the same in every mode.
///
/// This type routes requests and replies to its parts, and sequences the steps that involve several of them. No part
/// calls back into it. Inputs are methods, and `output` holds the work for the caller, in order. Confined to one
/// thread.
package final class Backplane {
    private let context: BackplaneContext
    private let linkMonitor: LinkMonitor
    private let peers: PeerRegistry
    private let shardSubscriptions: ShardSubscriptions
    private let pubSub: PubSubRooms
    private let missed: MissedMessageScan
    private let streamEnds: StreamEndLookup
    private let history: HistoryMonitor
    private let renewal: EpochRenewal
    private let streams: StreamRegistry
    private let tail: any StreamTail
    private let readers: StreamReaders
    private let retention: StreamRetention
    private let appender: StreamAppender
    private let fetcher: StreamFetcher
    private let cursors: CursorWriter
    private let scan: StreamScan
    private let calls: CallChannel
    private var nextSweep = Instant.zero
    /// A fatal error has left its command unanswered, so later replies would be matched to the wrong commands.
    private var isDisconnecting = false

    package init(settings: BackplaneSettings, now: Instant, wall: Timestamp) {
        context = BackplaneContext(settings: settings, now: now, wall: wall)
        linkMonitor = LinkMonitor(context)
        calls = CallChannel(context)
        peers = PeerRegistry(context)
        shardSubscriptions = ShardSubscriptions(context)
        pubSub = PubSubRooms(context, probeChannel: linkMonitor.probeChannel, shardSubscriptions: shardSubscriptions)
        missed = MissedMessageScan(context, pubSub: pubSub)
        streamEnds = StreamEndLookup(context, pubSub: pubSub, scan: missed)
        history = HistoryMonitor(context)
        renewal = EpochRenewal(context, history: history)
        streams = StreamRegistry(context)
        tail =
            context.isCluster
            ? SignalledTail(context, rooms: streams, subscriptions: shardSubscriptions)
            : BlockingTail(context, rooms: streams)
        readers = StreamReaders(context, rooms: streams, tail: tail)
        retention = StreamRetention(context, rooms: streams)
        appender = StreamAppender(context, rooms: streams, retention: retention)
        fetcher = StreamFetcher(context, rooms: streams, renewal: renewal)
        cursors = CursorWriter(context)
        scan = StreamScan(context, history: history, renewal: renewal)
    }

    package var output: [BackplaneDirective] {
        get { context.output }
        _modify { yield &context.output }
    }

    package var settings: BackplaneSettings { context.settings }
    package var counters: BackplaneCounters { context.counters }
    package var link: LinkState { context.link }
    /// The time from publishing a probe to receiving it. Nil before the first one.
    package var probeLatency: Interval? { linkMonitor.probeLatency }
    /// Peers that are up, but not registered in this Redis.
    package var foreignPeers: [String] { peers.foreignPeers }
    /// Other deployments that use the same server and prefix.
    package var otherDeployments: [String] { peers.otherDeployments }
    /// Why Redis cannot store guaranteed messages although it is reachable, or nil if no reason is known.
    package var refusal: String? { context.health.problem(at: context.now) }

    // MARK: Time

    /// Advances the clock. Call it before each batch of inputs.
    package func advance(now: Instant, wall: Timestamp) { context.advance(now: now, wall: wall) }

    /// Does the periodic work. Call it about every 10 ms.
    package func tick() {
        linkMonitor.tick()
        pubSub.tick()
        missed.tick()
        history.tick()
        streamEnds.advance()
        shardSubscriptions.tick()
        if context.isUp {
            linkMonitor.probeIfDue()
            history.pollIfDue()
            peers.registerIfDue()
            peers.listChannelsIfDue()
        }
        cursors.flushIfDue()
        tail.tick()
        if context.now >= nextSweep { sweepStreams() }
    }

    private func sweepStreams() {
        nextSweep = context.now + .milliseconds(100)
        retention.trimIfDue()
        scan.advance()
        streams.sweep { room in
            if room.state == .closed, room.isNeeded { streams.open(room) }
            if context.isUp, room.isBeingRead { retention.refreshExpiry(of: room) }
            appender.sweep(room)
        }
    }

    /// Sends the signals and the WAIT for all recent appends. Call it at the end of each turn.
    package func settle() {
        appender.signalReaders()
        appender.waitForReplicas()
    }

    /// Flushes the consumers' cursors. Returns true once Redis has replied to everything that concerns stored rooms.
    package func settleStreams() -> Bool {
        cursors.flush()
        return appender.isIdle && cursors.isIdle && !context.hasPoolRequests
    }

    // MARK: Link

    /// All dedicated connections are established, and their handshakes are done.
    ///
    /// - Parameters:
    ///   - server: the server's address.
    ///   - witness: the history that the previous server reports, if the server has changed and the old one responds.
    package func onConnected(server: String = "", witness: ServerHistory? = nil) {
        isDisconnecting = false
        scan.onConnected()
        linkMonitor.onConnected()
        calls.subscribe()
        pubSub.onConnected()
        shardSubscriptions.restore()
        history.onConnected(to: server, witness: witness)
    }

    private func finishRestoringIfReady() {
        guard context.link.phase == .restoring, pubSub.isSubscribed, shardSubscriptions.isSettled, history.isKnown
        else { return }
        linkMonitor.onRestored()
        peers.onRestored()
        pubSub.flush()
        missed.start()
        streamEnds.forgetDenial()
        streams.reopenAll()
    }

    /// The link was lost, or could not be established. No more replies arrive on its connections.
    package func onLinkLost(_ reason: String) {
        linkMonitor.onLinkLost(reason)
        pubSub.onLinkLost()
        streams.closeAll()
        appender.onLinkLost(inFlight: context.abandonCommandsInFlight())
        tail.onLinkLost()
        shardSubscriptions.onLinkLost()
        history.onLinkLost()
        pubSub.confirmAllRegistrations()
        streamEnds.advance()
    }

    /// A new master is known, so the next connection attempt need not wait.
    package func onSuccessor() { linkMonitor.skipBackoff() }

    /// Handles the result of `.probePeer`: whether the gateway of an unregistered peer responds.
    package func onPeerProbed(_ peer: String, answers: Bool) { peers.onProbed(peer, isUp: answers) }

    // MARK: Hubs

    /// Handles a hub's request to the owner of a room.
    package func receive(_ request: RoomRequest) {
        switch request {
        case .announce(_, let room, let body): pubSub.publish(body, to: room)
        case .publish(let hub, let token, _, let command, let deadline, _):
            appender.append(command, hub: hub, token: token, deadline: deadline)
        case .register(let hub, _, let room, _, let isStoredForHub):
            if isStoredForHub || settings.stores(room) {
                readers.register(hub: hub, for: room)
            } else {
                streamEnds.register(hub: hub, for: room)
            }
        case .unregister(let hub, _, let room, _):
            // The room may have had another class when it was registered.
            readers.unregister(hub: hub, from: room)
            pubSub.unregister(hub: hub, from: room)
        case .fetch(let hub, let fetch): fetcher.fetch(fetch, for: hub)
        case .acknowledge(_, let update, let isUrgent):
            streams[update.room]?.retention.noteCursor()
            cursors.record(update, isUrgent: isUrgent)
        case .saveCursors(let hub, _, _, let token): cursors.save(hub: hub, token: token)
        // Redis mode has no subscriber counts and no RESP server: Redis clients connect to Redis itself.
        case .subscriberCount, .patterns, .announceCounted, .offer, .listen, .channelQuery: break
        // Redis mode has neither presence nor a lifecycle room.
        case .presence, .lifecycle: break
        }
    }

    // MARK: Router

    var roomCount: UInt64 { UInt64(streams.count + pubSub.count) }

    /// The server is unreachable or does not answer. The first connection attempts do not count.
    var isCutOff: Bool { context.isUp ? history.isPollOverdue : link.hasBeenUp || link.isFallback }

    func holds(_ room: RoomName, _ medium: RoomMedium) -> Bool {
        medium == .stream ? streams[room] != nil : pubSub.holds(room)
    }

    func publish(_ body: ArraySlice<UInt8>, to room: RoomName) { pubSub.publish(body, to: room) }
    func resume(_ attempt: StreamFetcher.Attempt) { fetcher.start(attempt) }
    func takeReferrals() -> [Referral] { context.takeReferrals() }

    func follow(_ namespaces: NamespaceTable) {
        context.follow(namespaces)
        missed.start()
        streamEnds.forgetDenial()
    }

    /// The hubs that subscribe to each stream.
    var streamSubscribers: [(room: RoomName, hubs: [Int])] {
        streams.slots.compactMap { room in room.map { ($0.name, $0.subscribers.all) } }
    }

    /// A hub keeps reading the stream of a room that is no longer stored for a while (see `DeliveryClassChanges`).
    /// Meanwhile, it needs the room's channel too.
    func updateChannel(of room: RoomName, forStreamReader hub: Int) {
        guard !settings.stores(room) else { return pubSub.unregister(hub: hub, from: room) }
        pubSub.listen(hub: hub, to: room)
    }

    /// The slot's keys are migrating from another master, or have done so.
    func noteMigration(of slot: Int, from source: Backplane, at now: Instant) {
        history.noteMigration(of: slot, from: source.history, at: now)
        scan.requestPass()
    }

    func use(localTag: String?) { context.localTag = localTag }

    func setImporting(_ room: RoomName, _ isImporting: Bool) {
        let key = context.names.stream(of: room)
        if isImporting { context.importedStreams.insert(key) } else { context.importedStreams.remove(key) }
    }

    /// Gives up the rooms that belong on other servers, unless they are waiting for replies.
    func release(_ placement: (RoomName, RoomMedium) -> Handover.Placement) -> Handover {
        var handover = Handover()
        for case let room? in streams.slots where placement(room.name, .stream) != .here {
            guard !room.appends.isAwaitingReply else {
                handover.isComplete = false
                continue
            }
            tail.forget(room)
            appender.onReleased(room)
            streams.remove(room)
            handover.streams.append(room)
        }
        pubSub.release(into: &handover) { placement($0, .channel) }
        cursors.release(into: &handover) { placement($0, .stream) }
        finishRestoringIfReady()
        return handover
    }

    func adopt(_ room: StreamRoom) {
        room.close(until: .zero)
        room.retention.invalidateExpiry()
        room.appends.onServerChanged()
        streams.insert(room)
        appender.onAdopted(room)
        if room.isNeeded { streams.open(room) }
    }

    func adopt(_ channel: Handover.Channel) {
        pubSub.adopt(channel)
        missed.add(channel.room)
    }

    func adopt(_ update: CursorUpdate) { cursors.record(update, isUrgent: true) }

    // MARK: Replies

    /// Handles a message on the subscriber connection: a publication, or the confirmation of a subscription. The format
    /// is the same in RESP2 and RESP3.
    package func onSubscriber(_ value: RESPValue) {
        guard let parts = value.elements, let kind = parts.first?.text else {
            guard let error = value.errorText, !calls.takeDenial(error) else { return }
            if context.isCluster, pubSub.isSubscribed {
                shardSubscriptions.onError(value)
                finishRestoringIfReady()
            } else if pubSub.onSubscriberError(error) {
                finishRestoringIfReady()
            }
            return
        }
        switch kind {
        case "message" where parts.count == 3: onMessage(channel: parts[1].bytes ?? [], payload: parts[2].bytes ?? [])
        case "pmessage" where parts.count == 4: onMessage(channel: parts[2].bytes ?? [], payload: parts[3].bytes ?? [])
        case "subscribe", "psubscribe":
            guard parts.count == 3, let name = parts[1].bytes else { return }
            if name == calls.name { return calls.onSubscribed() }
            if pubSub.onSubscribed(kind == "subscribe" ? .channel : .pattern, name) { finishRestoringIfReady() }
        case "smessage" where parts.count == 3:
            let channel = parts[1].bytes ?? []
            let payload = parts[2].bytes ?? []
            // A signal can arrive after its stream has lost its last subscriber.
            guard !tail.onSignal(channel), !payload.isEmpty || context.names.room(ofStream: channel) == nil else {
                return
            }
            pubSub.onMessage(channel: channel, payload: payload)
        case "ssubscribe" where parts.count == 3:
            guard let channel = parts[1].bytes, shardSubscriptions.onSubscribed(channel) else { return }
            // Signals may have been missed until now.
            _ = tail.onSignal(channel)
            pubSub.confirmRegistrations(on: channel)
            finishRestoringIfReady()
        case "sunsubscribe" where parts.count == 3: shardSubscriptions.onUnsubscribed(parts[1].bytes ?? [])
        default: break
        }
    }

    private func onMessage(channel: [UInt8], payload: [UInt8]) {
        if channel == calls.name {
            context.output.append(.call(payload, isScoped: true))
        } else if channel != linkMonitor.probeChannel {
            pubSub.onMessage(channel: channel, payload: payload)
        } else if payload.first == RedisNames.callMark {
            context.output.append(.call(payload, isScoped: false))
        } else {
            linkMonitor.onProbeReceived(payload)
        }
    }

    /// Handles the reply to the oldest command in flight on a dedicated connection.
    package func onReply(_ connection: BackplaneConnection, _ value: RESPValue) {
        guard !isDisconnecting else { return }
        if let error = value.errorText, Backplane.isFatal(error) {
            isDisconnecting = true
            return context.disconnect(error)
        }
        switch connection {
        case .publisher:
            switch context.takePublisherPurpose() {
            case .publish: pubSub.onPublishReply(value)
            case .probe: linkMonitor.onProbeReply(value)
            case .history(let query):
                let former = history.id
                guard history.onReply(to: query, value) else { return }
                if history.id != former { scan.requestPass() }
                if context.isUp { streams.reopenAll() } else { finishRestoringIfReady() }
            case .historyPoll: history.onPollReply(value)
            case .receipt(let receipt): history.onWritten(receipt, value)
            case .clusterNodes: history.onClusterNodes(value)
            case .configEpoch(let sentAt):
                guard history.onConfigEpoch(value, sentAt: sentAt) else { return }
                scan.requestPass()
                if context.isUp { streams.reopenAll() }
            case .append(let append): appender.onAppendReply(value, for: append)
            case .idempotencyCheck(let append): appender.onCheckReply(value, for: append)
            case .redirectable(let command): if value.isRedirect { context.sendByKey([command], for: .ignored) }
            case .ignored, nil: break
            }
        case .writer:
            switch context.takeWriterPurpose() {
            case .append(let append): appender.onAppendReply(value, for: append)
            case .barrier(let append): appender.onBarrierReply(value, for: append)
            case .wait: appender.onWaitReply(value)
            case .ignored, nil: break
            }
        case .reader(let index): readers.onReply(reader: index, value)
        case .subscriber: onSubscriber(value)
        }
    }

    /// Handles the reply to a pool request: one value per command, or nil if the request failed.
    package func onPoolReply(_ id: UInt64, _ values: [RESPValue]?) {
        guard let purpose = context.takePoolPurpose(of: id) else { return }
        if let error = values?.lazy.compactMap(\.errorText).first(where: Backplane.isFatal), context.isUp {
            context.disconnect(error)
        }
        onReply(for: purpose, values)
    }

    /// The same for `Referral.request`. Its errors may come from any server, so they say nothing about the link.
    func onRoutedReply(_ id: UInt64, _ values: [RESPValue]?) {
        if let purpose = context.takePoolPurpose(of: id) { onReply(for: purpose, values) }
    }

    private func onReply(for purpose: PoolPurpose, _ values: [RESPValue]?) {
        switch purpose {
        case .idempotencyCheck(let append): appender.onCheckReply(values?.first, for: append)
        case .open(let room): onOpened(room, values)
        case .duplicateSearch(let append): appender.onSearchReply(values, for: append)
        case .fetch(let attempt, let lineage): fetcher.onReply(to: attempt, lineage: lineage, values)
        case .renewal(let room, .open): onRenewed(room, values)
        case .renewal(_, .fetch(let attempt)): fetcher.onRenewed(attempt, values)
        case .renewal(_, .scan): scan.onRenewed()
        case .oldest(let rooms): retention.onOldestEntries(of: rooms, values)
        case .expired(let rooms): retention.onPage(ofFirst: rooms, values)
        case .scan(let step): scan.onReply(to: step, values)
        case .newest(let rooms): missed.onNewestEntries(of: rooms, values)
        case .streamEnds: streamEnds.onReply(values)
        case .cursors(let rooms): cursors.onReply(for: rooms, values)
        case .channelListing: peers.onChannelsListed(values?.first)
        case .registration:
            linkMonitor.checkEvictionPolicyOnce()
            peers.onRegistered(values)
        case .evictionPolicy: linkMonitor.onEvictionPolicy(values ?? [])
        case .ignored: break
        }
    }

    /// Returns the remaining commands of a transaction, to be sent on the same connection.
    package func onTransaction(_ id: UInt64, _ values: [RESPValue]) -> [RESPCommand] {
        if case .cursors(let rooms)? = context.poolPurpose(of: id) { return cursors.transaction(for: rooms, values) }
        guard case .renewal(let name, let continuation)? = context.poolPurpose(of: id), values.count == 3 else {
            return [RESPCommand("UNWATCH")]
        }
        // The stream has moved on or expired, and the scan must not create it.
        if case .scan = continuation, EpochRenewal.isMissing(values) { return [RESPCommand("UNWATCH")] }
        let room: StreamRoom? = if case .open = continuation { streams[name] } else { nil }
        return context.prepared(transaction: renewal.transaction(for: name, replies: values, room: room))
    }

    /// Whether the error makes the server unusable: it is not a master, is still loading, or requires a login.
    private static func isFatal(_ error: String) -> Bool {
        ["READONLY", "LOADING", "NOAUTH", "MASTERDOWN", "UNBLOCKED"].contains { error.hasPrefix($0) }
    }

    // MARK: Opening streams

    private func onOpened(_ name: RoomName, _ values: [RESPValue]?) {
        guard let room = streams[name], room.state == .opening else { return }
        guard !EpochRenewal.isMissing(values) else { return renewal.start(for: name, then: .open) }
        guard let values, values.count >= 3, let stream = StreamHead(groups: values[1], stream: values[2]) else {
            return failOpening(room, replies: values)
        }
        // The room stays in the `opening` state until the renewal has finished.
        guard !renewal.isNeeded(for: stream, of: name, room: room) else { return renewal.start(for: name, then: .open) }
        if let update = renewal.stampUpdate(for: stream, of: name) { context.sendOnPool([update], for: .ignored) }
        let lastEpoch = room.epoch
        room.finishOpening(stream, at: context.now)
        retention.onOpened(room, stream)
        readers.onOpened(room, stream, lastEpoch: lastEpoch)
        appender.flush(room)
    }

    private func failOpening(_ room: StreamRoom, replies: [RESPValue]?) {
        guard let error = streams.failOpening(room, replies: replies), WriteHealth.isLasting(error) else { return }
        appender.onOpeningRefused(room, reason: error)
    }

    private func onRenewed(_ name: RoomName, _ values: [RESPValue]?) {
        guard let room = streams[name], room.state == .opening else { return }
        // EXEC returns null if the stream has changed in the meantime, perhaps because another node has renewed it.
        if values?.last == .null { return streams.reopen(room) }
        let results = values?.last?.elements ?? []
        guard results.count >= 2, results.allSatisfy({ $0.errorText == nil }) else {
            return failOpening(room, replies: values.map { $0 + results })
        }
        onOpened(name, [.null] + results.suffix(2))
    }
}
