import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import HTTP
import HTTPClient
import Hubs
import Keys
import Logging
import NodeKit
import NodeSettings
import Primitives
import RESP
import Rooms
import Sessions

/// The webhooks and the lifecycle stream whose rooms belong to one shard. Confined to the shard's loop.
final class ShardForwarders {
    private final class Entry {
        let forwarder: RoomForwarder
        let watch: PrefixWatch?
        let subject: String
        /// Nil for the lifecycle stream.
        var definition: WebhookDefinition?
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
    private var stream: StreamReceiver?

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
            let receiver = StreamReceiver(lifecycle.stream, length: lifecycle.streamLength, broker, gateway.loop)
            stream = receiver
            // Webhook names cannot contain spaces, so this name is unique.
            var settings = RoomForwarder.Settings(name: "lifecycle stream", room: RoomName(lifecycle.room))
            settings.backlogLimit = backlogLimit
            entries.append(makeEntry(settings, receiver, prefix: "", as: "the lifecycle stream"))
        }
        adopt(WebhookDefinition.all(in: configuration))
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
                entry.forwarder.close()
                if let watch = entry.watch { broker.unwatch(watch) }
                return true
            }
            running[old.hook.name] = entry
            return false
        }
        for definition in wanted where running[definition.hook.name]?.definition != definition {
            install(definition, in: running[definition.hook.name])
        }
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
        stream?.handle(directives)
        for entry in entries { entry.forwarder.handle(directives) }
    }
}

/// Adds events to a Redis stream. An entry's id is made of its message's time and offset, so the stream rejects a
/// retried event and stores each one once.
private final class StreamReceiver: EventReceiver {
    private let key: [UInt8]
    private let length: Int
    private let broker: Broker
    private let shard: Shard
    private var waiting: [SessionID: (ForwardFailure?) -> Void] = [:]

    init(_ key: String, length: Int, _ broker: Broker, _ shard: Shard) {
        self.key = Array(key.utf8)
        self.length = length
        self.broker = broker
        self.shard = shard
    }

    func send(_ events: [ForwardedEvent], _ done: @escaping (ForwardFailure?) -> Void) {
        guard let session = broker.hub.openSession() else {
            return done(ForwardFailure("the node has reached its session limit"))
        }
        waiting[session] = done
        let commands = events.map { event in
            let words = ["MAXLEN", "~", "\(length)", "\(event.timestamp)-\(event.offset)", "event"]
            return (database: 0, arguments: [Array("XADD".utf8), key] + words.map { Array($0.utf8) } + [event.json])
        }
        var batch = KeyBatch(kind: .commands)
        // If memory is short, a transaction is refused as a whole, and leaves no hole.
        batch.items = [.transaction(watches: [], commands: commands)]
        let partition = KeyShare.partition(ofSlot: HashSlot.slot(of: key), broker.keyPartitions)
        let token = RequestToken(session: session, command: 0)
        broker.execute(token, keyPartition: partition, batch: batch.encoded(), isReadOnly: false)
        shard.setNeeds(.step)
    }

    func handle(_ directives: [EdgeDirective]) {
        guard !waiting.isEmpty else { return }
        for case .keys(let token, let result) in directives {
            guard let done = waiting.removeValue(forKey: token.session) else { continue }
            broker.hub.closeSession(token.session)
            done(StreamReceiver.failure(in: result).map { ForwardFailure($0) })
        }
    }

    private static func failure(in result: Result<KeyOutcome, RequestError>) -> String? {
        guard case .success(.replied(let bytes)) = result else { return "Redis keys cannot be written: \(result)" }
        var parser = RESPReplyParser()
        var position = 0
        let reply = bytes.withUnsafeBytes { try? parser.next($0, from: &position) }
        let errors = (reply?.elements ?? reply.map { [$0] } ?? []).compactMap(\.errorText)
        return errors.first { !$0.hasPrefix("ERR The ID specified in XADD is equal or smaller") }
    }
}
