import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import HTTP
import HTTPClient
import Hubs
import Logging
import NodeKit
import NodeSettings
import Primitives
import Rooms
import Sessions

/// The webhooks, the feeds and the lifecycle stream whose rooms belong to one shard. Confined to the shard's loop.
final class ShardForwarders {
    private final class Entry {
        let forwarder: RoomForwarder
        let watch: PrefixWatch?
        let subject: String
        /// Nil unless it is a webhook.
        var definition: WebhookDefinition?
        var feed: ClusterConfiguration.Feed?
        var backlogLine = LogThrottle()
        /// Nil unless it sends the channel events of a Pusher app.
        var occupancy: PusherOccupancy?

        init(_ forwarder: RoomForwarder, _ watch: PrefixWatch?, _ subject: String) {
            self.forwarder = forwarder
            self.watch = watch
            self.subject = subject
        }
    }

    private let broker: Broker
    private let gateway: GatewayShard
    private let events: EventLog
    private let logger: Logger
    private let httpOptions: HTTPClient.Options
    private let backlogLimit: UInt64
    private var entries: [Entry] = []
    private var nextBacklogCheck = Instant.zero
    /// Including those that a reload has replaced, until their last requests are answered.
    private var streams: [(receiver: StreamReceiver, feed: ClusterConfiguration.Feed?)] = []

    init(
        _ configuration: ClusterConfiguration,
        _ broker: Broker,
        _ gateway: GatewayShard,
        _ events: EventLog,
        _ logger: Logger
    ) {
        self.broker = broker
        self.gateway = gateway
        self.events = events
        self.logger = logger
        httpOptions = configuration.httpClientOptions
        backlogLimit = UInt64(configuration.limits.webhookBacklog)
        let lifecycle = configuration.lifecycle
        if !lifecycle.stream.isEmpty, isHere(RoomName(lifecycle.room)) {
            let receiver = StreamReceiver(
                .lifecycle(stream: lifecycle.stream, length: lifecycle.streamLength),
                broker,
                gateway.loop
            )
            streams.append((receiver, nil))
            // Webhook names cannot contain spaces, so this name is unique.
            var settings = RoomForwarder.Settings(name: "lifecycle stream", room: RoomName(lifecycle.room))
            settings.backlogLimit = backlogLimit
            entries.append(makeEntry(settings, receiver, prefix: "", as: "the lifecycle stream"))
        }
        adopt(WebhookDefinition.all(in: configuration))
        adopt(configuration.feeds)
    }

    /// - Parameter room: nil for the rooms of a prefix.
    private func isHere(_ room: RoomName?) -> Bool {
        guard let room else { return broker.settings.hub.map.hasRooms(on: broker.settings.shard) }
        return broker.settings.hub.map.shard(of: broker.partition(of: room)) == broker.settings.shard
    }

    /// Starts, changes and stops webhooks. One that keeps its rooms is not interrupted.
    func adopt(_ webhooks: [WebhookDefinition]) {
        let wanted = webhooks.filter { isHere($0.room) }
        let byName = Dictionary(uniqueKeysWithValues: wanted.map { ($0.hook.name, $0) })
        var running: [String: Entry] = [:]
        entries.removeAll { entry in
            guard let old = entry.definition else { return false }
            guard byName[old.hook.name]?.hasSameRooms(as: old) == true else {
                close(entry)
                return true
            }
            running[old.hook.name] = entry
            return false
        }
        for definition in wanted where running[definition.hook.name]?.definition != definition {
            install(definition, in: running[definition.hook.name])
        }
    }

    /// Starts and stops feeds. One that has changed starts again from its cursors.
    func adopt(_ feeds: [ClusterConfiguration.Feed]) {
        for entry in entries where entry.feed.map(feeds.contains) == false { close(entry) }
        entries.removeAll { $0.feed.map(feeds.contains) == false }
        streams.removeAll { $0.receiver.isIdle && $0.feed.map(feeds.contains) == false }
        for feed in feeds where !entries.contains(where: { $0.feed == feed }) {
            let room = feed.room.isEmpty ? nil : RoomName(feed.room)
            guard isHere(room) else { continue }
            var settings = RoomForwarder.Settings(name: feed.name, room: room)
            settings.backlogLimit = backlogLimit
            let receiver = StreamReceiver(.feed(feed), broker, gateway.loop)
            streams.append((receiver, feed))
            entries.append(makeEntry(settings, receiver, prefix: feed.roomPrefix, as: "the " + feed.name))
            entries.last?.feed = feed
        }
    }

    private func close(_ entry: Entry) {
        entry.forwarder.close()
        if let watch = entry.watch { broker.unwatch(watch) }
    }

    /// - Parameter entry: nil for a new webhook.
    private func install(_ definition: WebhookDefinition, in entry: Entry?) {
        let subject = "webhook \(definition.hook.name)"
        do {
            guard let url = HTTPURL(definition.hook.url) else { return }
            let receiver = try Webhook(url, definition.requests, options: httpOptions, on: gateway.loop)
            var settings = definition.forwarding
            settings.backlogLimit = backlogLimit
            var occupancy = entry?.occupancy
            if let app = definition.pusher?.occupancyApp, let room = definition.room {
                let table = { [broker] in broker.lifecycleTable(of: room) }
                let events = occupancy ?? PusherOccupancy(app, room: room, gateway.edge, table: table)
                events.app = app
                events.configure(&settings)
                occupancy = events
            }
            if let entry {
                entry.forwarder.adopt(settings, receiver)
                entry.definition = definition
            } else {
                entries.append(makeEntry(settings, receiver, prefix: definition.hook.roomPrefix, as: subject))
                entries.last?.definition = definition
                entries.last?.occupancy = occupancy
            }
        } catch {
            logger.error("\(subject) is not sent from this node", metadata: ["reason": "\(error)"])
        }
    }

    private func makeEntry(
        _ settings: RoomForwarder.Settings,
        _ receiver: any EventReceiver,
        prefix: String,
        as subject: String
    ) -> Entry {
        var line = LogThrottle()
        var watch: PrefixWatch?
        if settings.room == nil {
            watch = broker.watch(
                prefix: prefix,
                excluded: RoomForwarder.deadLetterPrefix,
                consumer: settings.consumer,
                backlogLimit: settings.backlogLimit
            )
        }
        let progress: RoomForwarder.Progress = { [watch] in watch?.progress(in: $0) }
        let forwarder = RoomForwarder(settings, gateway.edge, receiver, progress: progress) { [events, logger] reason in
            guard let unwritten = line.take(at: MonotonicClock.now()) else { return }
            events.append(kind: "webhook", "\(subject) has failed: \(reason)")
            logger.warning("\(subject) has failed", metadata: ["reason": "\(reason)", "since_last": "\(unwritten)"])
        }
        forwarder.erasedMessages = { [broker] in broker.erased(in: $0) }
        return Entry(forwarder, watch, subject)
    }

    /// - Parameter isIsolated: webhooks do not start. Their events wait in their rooms.
    func tick(isIsolated: Bool) {
        guard !entries.isEmpty else { return }
        for entry in entries {
            for room in entry.watch?.takeRooms() ?? [] { entry.forwarder.wake(room) }
            if isIsolated, entry.definition != nil { continue }
            let isOwner = broker.hub.acceptsOperations && broker.owns(entry.forwarder.homeRoom)
            if let occupancy = entry.occupancy {
                occupancy.tick(entry.forwarder, isOwner: isOwner)
            } else {
                entry.forwarder.tick(isOwner: isOwner)
            }
        }
        let now = MonotonicClock.now()
        guard now >= nextBacklogCheck else { return }
        nextBacklogCheck = now + .seconds(1)
        for entry in entries { checkBacklog(of: entry, at: now) }
    }

    private func checkBacklog(of entry: Entry, at now: Instant) {
        let consumer = entry.forwarder.settings.consumer
        let backlog = entry.forwarder.checkBacklog { room in
            let state = broker.owns(room) ? broker.partitionState(broker.partition(of: room)) : nil
            return state?.backlog(of: consumer, in: room) ?? ConsumerBacklog()
        }
        guard let backlog, entry.backlogLine.take(at: now) != nil else { return }
        logger.warning(
            "\(entry.subject) is falling behind, and will lose its oldest events at limits.webhook_backlog",
            metadata: ["undelivered": "\(backlog.messages)", "bytes": "\(backlog.bytes)", "limit": "\(backlogLimit)"]
        )
    }

    func handle(_ directives: [EdgeDirective]) {
        for stream in streams { stream.receiver.handle(directives) }
        for entry in entries { entry.forwarder.handle(directives) }
    }
}
