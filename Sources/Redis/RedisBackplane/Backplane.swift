import DequeModule
import Hubs
import Primitives
import RESP
import Rooms

/// The backplane of a node in Redis mode, without I/O. For the hubs of the node's shards, it takes the place of the
/// owners of all rooms, and uses Redis to do their work.
///
/// Best-effort rooms are Pub/Sub channels. Guaranteed and retained rooms are streams (see `StreamPosition`). Hubs send
/// the same `RoomRequest`s as to the relays of a cluster, so the code for subscriptions, windows, named consumers,
/// pauses and gaps is the same in every mode.
///
/// Inputs are methods, and `outbox` holds the work for the caller, in order. Confined to one thread.
package final class Backplane {
    package var outbox: [BackplaneDirective] = []
    package let settings: BackplaneSettings
    package internal(set) var counters = BackplaneCounters()
    package internal(set) var link: LinkState
    /// The time from publishing a probe to receiving it. Nil before the first one.
    package private(set) var probeLatency: Interval?
    /// Peers that are up, but not registered in this Redis.
    package private(set) var foreignPeers: [String] = []
    /// Peers that were found missing once. They may have started just before.
    private var missingPeers: [String] = []

    let names: RedisNames
    var now: Instant
    var wall: Timestamp
    private var table = SubscriptionTable()
    /// One pattern subscription covers all rooms. False if the settings or the server do not allow it.
    private var hearsAll: Bool
    private var queue: PublishQueue
    /// The hubs with subscribers, for each best-effort room.
    private var interest: [RoomName: [Int]] = [:]
    /// Best-effort rooms whose subscription is not confirmed yet, by channel.
    private var awaited: [[UInt8]: [(hub: Int, room: RoomName)]] = [:]

    // Streams.
    var rooms: [StreamRoom?] = []
    var freeRooms: [Int] = []
    var roomIndex: [RoomName: Int] = [:]
    var readers: [StreamReader]
    /// The number of unanswered appends in all rooms.
    var pendingAppends = 0
    var cursors = CursorBatch()
    var nextCursorFlush = Instant.zero
    var nextSweep = Instant.zero
    /// Streams are being searched for messages that are too old.
    var isTrimming = false
    var awaitsReplicas: [Append] = []
    var hasUnwaitedAppends = false
    var isWaitingForReplicas = false

    // The server's history (see `Backplane+History`).
    var history = ServerHistory()
    /// The history of the current link's server is known.
    var hasHistory = false
    /// Former histories that the current one continues without losses.
    var continued: Set<String> = []
    var lastHistory: (history: ServerHistory, server: String)?
    /// The address of the server, and what the former server says about its own history.
    var server = ""
    var witness: ServerHistory?
    /// The answers to `askHistory` so far.
    var answers: (info: String, isLogged: Bool)?
    var isWatching = false
    var nextWatch = Instant.zero

    // The purposes of unanswered commands, in order for each connection.
    var publisherReplies: Deque<PublisherPurpose> = []
    var writerReplies: Deque<WriterPurpose> = []
    var poolRequests: [UInt64: PoolPurpose] = [:]
    private var nextPoolRequest: UInt64 = 1

    private var restoringSince = Instant.zero
    private var probeSent: (number: UInt64, at: Instant)?
    private var probeNumber: UInt64 = 0
    private var nextProbe = Instant.zero
    private var nextRegistration = Instant.zero
    private var nextRefusal = Instant.zero
    /// Nothing is published before this time, because the server was busy.
    private var nextPublish = Instant.zero
    private var breakerState = CircuitBreaker.State.closed
    var lastRefusal: (reason: String, at: Instant)?
    /// The server of this link was asked whether it evicts keys.
    private var knowsEviction = false

    enum PublisherPurpose {
        case publish
        case probe
        case append(Append)
        case check(Append)
        case server, logging, replication
        case watch
        case ignored

        /// Asked once when the link is established.
        var isAboutServer: Bool {
            switch self {
            case .server, .logging, .replication: true
            default: false
            }
        }
    }

    enum WriterPurpose {
        case append(Append)
        case wait
    }

    enum PoolPurpose {
        case open(RoomName)
        case search(Append)
        case fetch(hub: Int, RoomRequest.Fetch, StreamLineage?, tries: Int)
        case renew(RoomName, Renewal)
        /// The oldest message of each of these rooms.
        case oldest([RoomName])
        /// The oldest messages of the first of these rooms. The others come after it.
        case expired(ArraySlice<RoomName>)
        case registration
        case eviction
        case ignored
    }

    package init(settings: BackplaneSettings, now: Instant, wall: Timestamp) {
        self.settings = settings
        self.now = now
        self.wall = wall
        names = RedisNames(prefix: settings.prefix, broadcastRoom: settings.broadcastRoom)
        link = LinkState(
            retries: settings.retryAttempts,
            base: settings.retryBase,
            ceiling: settings.retryCeiling,
            seed: settings.seed
        )
        queue = PublishQueue(limit: settings.queueCount, byteLimit: settings.queueBytes, window: settings.window)
        hearsAll = settings.usesPattern
        readers = (0..<max(1, settings.readers)).map { _ in StreamReader() }
        _ = table.want(.channel, names.probe(of: settings.node))
        if settings.usesPattern {
            _ = table.want(.channel, names.prefix)
            _ = table.want(.pattern, names.pattern)
        }
    }

    var isUp: Bool { link.phase == .up }

    /// Why Redis has refused the last guaranteed message. Nil if it has taken it, and after a minute without messages:
    /// a node that gets none because it is said to be ill would otherwise stay ill.
    package var refusal: String? { lastRefusal.flatMap { now - $0.at < .seconds(60) ? $0.reason : nil } }

    /// Reports an event. Refusals can occur with every publish, so only one per second is reported.
    func emit(_ event: BackplaneEvent) {
        if case .refused = event {
            guard now >= nextRefusal else { return }
            nextRefusal = now + .seconds(1)
        }
        outbox.append(.event(event))
    }

    func pool(_ purpose: PoolPurpose, _ commands: [RESPCommand]) { outbox.append(.pool(number(purpose), commands)) }

    /// Returns the id for a request to the pool.
    func number(_ purpose: PoolPurpose) -> UInt64 {
        let id = nextPoolRequest
        nextPoolRequest += 1
        poolRequests[id] = purpose
        return id
    }

    func publish(_ purpose: PublisherPurpose, _ command: RESPCommand) {
        publisherReplies.append(purpose)
        outbox.append(.send(.publisher, command, extraTimeout: .zero))
    }

    // MARK: Time

    /// Advances the clock. Call it before each batch of inputs.
    package func advance(now: Instant, wall: Timestamp) {
        self.now = max(self.now, now)
        self.wall = wall
    }

    /// Does the periodic work. Call it about every 10 ms.
    package func tick() {
        if link.begin(at: now) { outbox.append(.connect) }
        noteBreaker()
        if link.phase == .restoring, now - restoringSince > settings.socketTimeout {
            outbox.append(.disconnect("subscriptions were not confirmed in time"))
        }
        for item in queue.expired(at: now) { deliverLocally(item) }
        flushQueue()
        if isUp { tickProbe() }
        if isUp { watchHistory() }
        if isUp, now >= nextRegistration { register() }
        tickStreams()
    }

    private func tickProbe() {
        if let probe = probeSent, now - probe.at > settings.socketTimeout {
            probeSent = nil
            return outbox.append(.disconnect("what is published is not received"))
        }
        guard now >= nextProbe, probeSent == nil else { return }
        nextProbe = now + settings.probeInterval
        probeNumber += 1
        probeSent = (probeNumber, now)
        publish(
            .probe,
            RESPCommand("PUBLISH", RESPArgument(names.probe(of: settings.node)), RESPArgument(probeNumber))
        )
    }

    // MARK: Link

    /// All dedicated connections are established, and their handshakes are done.
    ///
    /// - Parameters:
    ///   - clients: the ids of the readers' connections at the server.
    ///   - server: the server's address.
    ///   - witness: the history that the former server reports, if this is another server and the former one answers.
    package func onConnected(readers clients: [Int64], server: String = "", witness: ServerHistory? = nil) {
        self.server = server
        self.witness = witness
        knowsEviction = false
        hasHistory = false
        for (index, client) in clients.enumerated() where index < readers.count { readers[index].client = client }
        link.connected()
        restoringSince = now
        for command in table.restore() { outbox.append(.send(.subscriber, command, extraTimeout: .zero)) }
        askHistory()
    }

    func restoredIfComplete() {
        guard link.phase == .restoring, table.isComplete, hasHistory else { return }
        let wasFallback = link.isFallback
        link.restored()
        noteBreaker()
        emit(.up(attempts: link.attempts))
        if wasFallback { emit(.recovered) }
        probeSent = nil
        nextProbe = now
        nextRegistration = now
        flushQueue()
        restoreStreams()
    }

    /// The link is lost, or could not be established. Its connections give no more answers.
    package func onLinkLost(_ reason: String) {
        let wasUp = isUp
        let wasFallback = link.isFallback
        link.failed(at: now, reason)
        noteBreaker()
        if wasUp { emit(.lost(reason)) }
        if !wasFallback, link.isFallback { emit(.fallback(reason)) }
        probeSent = nil
        counters.retried += settings.retryOnTimeout ? UInt64(queue.sentCount) : 0
        for item in queue.lost(retry: settings.retryOnTimeout) { deliverLocally(item) }
        if link.isFallback {
            for item in queue.drain() { deliverLocally(item) }
        }
        loseStreams()
        publisherReplies.removeAll()
        writerReplies.removeAll()
        answers = nil
        isWatching = false
        nextPublish = .zero
        answerAwaited()
    }

    /// A successor of the server is known, so the next attempt need not wait.
    package func onSuccessor() { link.hurry(at: now) }

    private func noteBreaker() {
        guard link.breaker.state != breakerState else { return }
        breakerState = link.breaker.state
        emit(.breaker(breakerState))
    }

    /// Rooms that wait for their subscription are served locally in the meantime.
    private func answerAwaited() {
        let waiting = awaited.keys.sorted { $0.lexicographicallyPrecedes($1) }
        for channel in waiting { confirm(channel) }
    }

    private func confirm(_ channel: [UInt8]) {
        for (hub, room) in awaited.removeValue(forKey: channel) ?? [] { answerBestEffort(hub, room) }
    }

    // MARK: Hubs

    /// Handles a hub's request to the owner of a room.
    package func receive(_ request: RoomRequest) {
        switch request {
        case .announce(_, let room, let body): announce(room, body)
        case .publish(let hub, let token, _, let command, let deadline, _): append(hub, token, command, deadline)
        case .register(let hub, _, let room, _):
            if isStored(room) { registerStream(hub, room) } else { registerChannel(hub, room) }
        case .unregister(let hub, _, let room, _):
            if isStored(room) { unregisterStream(hub, room) } else { unregisterChannel(hub, room) }
        case .fetch(let hub, let fetch): self.fetch(hub, fetch)
        case .acknowledge(_, let update, let isUrgent): acknowledge(update, isUrgent: isUrgent)
        // There are no subscriber counts in Redis mode, and no shim: Redis clients use Redis itself.
        case .subscriberCount, .patterns, .announceCounted, .channelQuery: break
        // Redis mode has neither presence nor a lifecycle room.
        case .presence, .lifecycle: break
        }
    }

    func policy(_ room: RoomName) -> NamespacePolicy { settings.namespaces.policy(for: room) }
    private func isStored(_ room: RoomName) -> Bool { policy(room).deliveryClass.isLogged }

    private func registerChannel(_ hub: Int, _ room: RoomName) {
        let owned = room.compacted()
        if interest[owned]?.contains(hub) != true { interest[owned, default: []].append(hub) }
        if !hearsAll {
            let channel = names.channel(of: owned)
            if let command = table.want(.channel, channel), link.phase == .restoring || isUp {
                outbox.append(.send(.subscriber, command, extraTimeout: .zero))
            }
            if isUp, !table.isAcknowledged(.channel, channel) {
                awaited[channel, default: []].append((hub, owned))
                return
            }
        }
        answerBestEffort(hub, owned)
    }

    private func answerBestEffort(_ hub: Int, _ room: RoomName) {
        outbox.append(.hub(hub, .registered(room, head: RoomHead(epoch: 0, first: 1, next: 1), live: true)))
    }

    private func unregisterChannel(_ hub: Int, _ room: RoomName) {
        guard var hubs = interest[room] else { return }
        hubs.removeAll { $0 == hub }
        interest[room] = hubs.isEmpty ? nil : hubs
        guard hubs.isEmpty, !hearsAll else { return }
        let channel = names.channel(of: room)
        awaited[channel] = nil
        if let command = table.drop(.channel, channel), link.phase == .restoring || isUp {
            outbox.append(.send(.subscriber, command, extraTimeout: .zero))
        }
    }

    // MARK: Pub/Sub

    private func announce(_ room: RoomName, _ body: ArraySlice<UInt8>) {
        guard !link.isFallback else { return deliver(room, body, isLocal: true) }
        let owned = room.compacted()
        let item = PublishQueue.Item(
            room: owned,
            body: body,
            channel: names.channel(of: owned),
            payload: ChannelPayload.encode(body, policyTimeToLive: policy(owned).messageTimeToLive),
            expectsEcho: hearsAll || interest[owned] != nil,
            deadline: now + settings.socketTimeout
        )
        for item in queue.append(item) { deliverLocally(item) }
        flushQueue()
    }

    private func flushQueue() {
        guard isUp, now >= nextPublish else { return }
        while let item = queue.next() {
            counters.published += 1
            publish(.publish, RESPCommand("PUBLISH", RESPArgument(item.channel), RESPArgument(item.payload)))
        }
    }

    private func deliverLocally(_ item: PublishQueue.Item) { deliver(item.room, item.body, isLocal: true) }

    private func deliver(_ room: RoomName, _ body: ArraySlice<UInt8>, isLocal: Bool) {
        if isLocal { counters.localBroadcasts += 1 }
        guard let hubs = interest[room] else { return }
        counters.broadcasts += 1
        let publication = Publication(offset: 0, timestamp: wall, body: body)
        for hub in hubs { outbox.append(.hub(hub, .publications(room.compacted(), epoch: 0, [publication]))) }
    }

    /// Handles a message on the subscriber connection: a publication, or the confirmation of a subscription. The format
    /// is the same in RESP2 and RESP3.
    package func onSubscriber(_ value: RESPValue) {
        guard let parts = value.elements, let kind = parts.first?.text else {
            if let error = value.errorText { refusedSubscription(error) }
            return
        }
        switch kind {
        case "message" where parts.count == 3: heard(parts[1].bytes ?? [], parts[2].bytes ?? [])
        case "pmessage" where parts.count == 4: heard(parts[2].bytes ?? [], parts[3].bytes ?? [])
        case "subscribe", "psubscribe":
            guard parts.count == 3, let name = parts[1].bytes else { return }
            guard table.acknowledged(kind == "subscribe" ? .channel : .pattern, name) else { return }
            confirm(name)
            restoredIfComplete()
        default: break
        }
    }

    /// Handles an error on the subscriber connection. It may also be the answer to a PING that keeps the connection
    /// alive.
    private func refusedSubscription(_ error: String) {
        // A server that cannot save or runs a script answers a PING with an error, but its subscriptions still work.
        if table.isComplete || error.hasPrefix("MISCONF") { return }
        guard error.hasPrefix("NOPERM") else {
            return outbox.append(.disconnect("the subscription is refused: \(error)"))
        }
        // Channels are subscribed first. The ACL rule `&chat_system*` allows them, but not the pattern, because Redis
        // compares patterns literally.
        guard hearsAll, table.isAcknowledged(.channel, names.prefix) else {
            return outbox.append(.disconnect(explained(error)))
        }
        let pattern = String(decoding: names.pattern, as: UTF8.self)
        emit(.refused("PSUBSCRIBE \(pattern): every room is subscribed by itself (ACL rule &\(pattern))"))
        hearsAll = false
        _ = table.drop(.pattern, names.pattern)
        let channels = interest.keys.map { names.channel(of: $0) }.sorted { $0.lexicographicallyPrecedes($1) }
        for channel in channels {
            guard let command = table.want(.channel, channel) else { continue }
            outbox.append(.send(.subscriber, command, extraTimeout: .zero))
        }
        restoredIfComplete()
    }

    /// Adds the names of the channels, because Redis before 7.2 does not say which one it refuses.
    private func explained(_ error: String) -> String {
        "\(error) (the channels are \(settings.prefix), \(settings.prefix):<room> and "
            + "\(settings.prefix)~probe~\(settings.node): ACL rule &\(settings.prefix)*)"
    }

    private func heard(_ channel: [UInt8], _ payload: [UInt8]) {
        if channel == names.probe(of: settings.node) {
            if payload.first == RedisNames.callMark { return outbox.append(.call(payload)) }
            // Ignores probes of another node with the same name, and of this node before a restart.
            guard let probe = probeSent, RESPValue.bulk(payload).number == Int64(probe.number) else { return }
            probeLatency = now - probe.at
            probeSent = nil
            return
        }
        counters.received += 1
        queue.heard(channel: channel, payload: payload)
        guard let room = names.room(of: channel) else { return }
        let policy = policy(room)
        guard !policy.deliveryClass.isLogged else {
            counters.unplaced += 1
            if counters.unplaced <= 10 { emit(.unplaced(room.description)) }
            return
        }
        guard interest[room] != nil else { return }
        deliver(
            room,
            ChannelPayload.decode(payload, policyTimeToLive: policy.messageTimeToLive)[...],
            isLocal: false
        )
    }

    // MARK: Replies

    /// Handles the answer to the oldest unanswered command of a dedicated connection.
    package func onReply(_ connection: BackplaneConnection, _ value: RESPValue) {
        if let error = value.errorText, Backplane.isFatal(error) {
            return outbox.append(.disconnect(error))
        }
        switch connection {
        case .publisher:
            guard let purpose = publisherReplies.popFirst() else { return }
            if value.isBusy, purpose.isAboutServer {
                // The server's history must be known before anything is read from it.
                return outbox.append(.disconnect(value.errorText ?? ""))
            }
            switch purpose {
            case .publish: published(value)
            case .probe: probed(value)
            case .server: answers?.info += value.text ?? ""
            case .logging: answers?.isLogged = ServerHistory.isLogged(value)
            case .replication:
                answers?.info += value.text ?? ""
                learned()
            case .watch: watched(value)
            case .append(let append): appended(append, value)
            case .check(let append): checked(append, value)
            case .ignored: break
            }
        case .writer:
            guard let purpose = writerReplies.popFirst() else { return }
            switch purpose {
            case .append(let append): appended(append, value)
            case .wait: waited(value)
            }
        case .reader(let index): onEntries(index, value)
        case .subscriber: onSubscriber(value)
        }
    }

    /// This server cannot be used: it is not a master, is still loading, or refuses the login.
    private static func isFatal(_ error: String) -> Bool {
        ["READONLY", "LOADING", "NOAUTH", "MASTERDOWN", "UNBLOCKED"].contains { error.hasPrefix($0) }
    }

    /// How long to wait before the next publish while the server runs a script.
    static let busyPause = Interval.milliseconds(50)

    private func published(_ value: RESPValue) {
        queue.answered(again: value.isBusy)
        if value.isBusy { nextPublish = now + Backplane.busyPause }
        if let error = value.errorText, !value.isBusy {
            // No message would reach anybody, including this node's own subscribers.
            if error.hasPrefix("NOPERM") { return outbox.append(.disconnect(explained(error))) }
            emit(.refused(error))
        }
        flushQueue()
    }

    private func probed(_ value: RESPValue) {
        guard let error = value.errorText else { return }
        if error.hasPrefix("NOPERM") { return outbox.append(.disconnect(explained(error))) }
        // The probe was not published, so it says nothing about the link.
        probeSent = nil
    }

    /// Handles the pool's answer: one value per command, or nil if the request failed.
    package func onPoolReply(_ id: UInt64, _ values: [RESPValue]?) {
        guard let purpose = poolRequests.removeValue(forKey: id) else { return }
        if let error = values?.lazy.compactMap(\.errorText).first(where: Backplane.isFatal), isUp {
            outbox.append(.disconnect(error))
        }
        switch purpose {
        case .open(let room): opened(room, values)
        case .search(let append): searched(append, values)
        case .fetch(let hub, let fetch, let lineage, let tries): fetched(hub, fetch, lineage, tries: tries, values)
        case .renew(let room, let renewal): renewed(room, renewal, values)
        case .oldest(let rooms): foundOldest(rooms, values)
        case .expired(let rooms): foundExpired(rooms, values)
        case .registration: registered(values)
        case .eviction: learned(eviction: values?.first)
        case .ignored: break
        }
    }

    // MARK: Peers

    /// Registers this node with a key that expires. A peer that is up but has no such key uses another Redis.
    private func register() {
        nextRegistration = now + .seconds(5)
        var commands = [
            RESPCommand("SET", RESPArgument(names.node(settings.node)), RESPArgument(wall), "PX", "20000")
        ]
        if !settings.peers.isEmpty {
            commands.append(RESPCommand(["MGET"] + settings.peers.map { RESPArgument(names.node($0)) }))
        }
        pool(.registration, commands)
    }

    /// Redis must not take rooms for a cache.
    private func learned(eviction value: RESPValue?) {
        guard let policy = value?.member("maxmemory-policy")?.text, policy != "noeviction",
            value?.member("maxmemory")?.text != "0"
        else { return }
        emit(.evicts(policy))
    }

    private func registered(_ values: [RESPValue]?) {
        if !knowsEviction {
            knowsEviction = true
            pool(.eviction, [RESPCommand("CONFIG", "GET", "maxmemory*")])
        }
        guard let rows = values?.last?.elements, rows.count == settings.peers.count else { return }
        for (peer, row) in zip(settings.peers, rows) {
            if row == .null {
                outbox.append(.probePeer(peer))
            } else {
                missingPeers.removeAll { $0 == peer }
                foreignPeers.removeAll { $0 == peer }
            }
        }
    }

    /// Handles the result of `.probePeer`: whether the gateway of an unregistered peer answers.
    package func onPeerProbed(_ peer: String, answers: Bool) {
        if !answers {
            missingPeers.removeAll { $0 == peer }
            foreignPeers.removeAll { $0 == peer }
        } else if !missingPeers.contains(peer) {
            missingPeers.append(peer)
        } else if !foreignPeers.contains(peer) {
            foreignPeers.append(peer)
            emit(.foreignPeer(peer))
        }
    }
}
