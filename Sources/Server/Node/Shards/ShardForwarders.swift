import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import HTTP
import Hubs
import Keys
import Logging
import Primitives
import RESP
import Rooms
import Sessions

/// The webhooks and the lifecycle stream whose rooms belong to one shard. Confined to the shard's loop.
final class ShardForwarders {
    private let broker: Broker
    private let logger: Logger
    private var forwarders:
        [(forwarder: RoomForwarder, watch: PrefixWatch?, subject: String, backlogLine: LogThrottle)] = []
    private var nextBacklogCheck = Instant.zero
    private var stream: StreamReceiver?

    /// Returns nil if the shard has none.
    init?(
        _ configuration: ClusterConfiguration,
        _ broker: Broker,
        _ gateway: GatewayShard,
        _ events: EventLog,
        _ logger: Logger
    ) {
        self.broker = broker
        self.logger = logger
        func isHere(_ room: RoomName) -> Bool {
            broker.settings.hub.map.shard(of: broker.partition(of: room)) == broker.settings.shard
        }
        func add(
            _ settings: RoomForwarder.Settings,
            _ receiver: any EventReceiver,
            prefix: String = "",
            as subject: String
        ) {
            var line = LogThrottle()
            var settings = settings
            settings.backlogLimit = UInt64(configuration.limits.webhookBacklog)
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
            let forwarder = RoomForwarder(settings, gateway.edge, receiver, progress: progress) { reason in
                guard let unwritten = line.take(at: MonotonicClock.now()) else { return }
                events.append(kind: "webhook", "\(subject) has failed: \(reason)")
                logger.warning(
                    "\(subject) has failed",
                    metadata: ["reason": "\(reason)", "since_last": "\(unwritten)"]
                )
            }
            forwarder.erasedMessages = { broker.erased(in: $0) }
            forwarders.append((forwarder, watch, subject, LogThrottle()))
        }
        let hasRooms = broker.settings.hub.map.hasRooms(on: broker.settings.shard)
        for hook in configuration.allWebhooks {
            let room = configuration.room(of: hook).map { RoomName($0) }
            let keys = configuration.signingKeys(of: hook)
            let pusher = configuration.pusherFormat(of: hook)
            guard room.map(isHere) ?? hasRooms, let url = HTTPURL(hook.url), !keys.isEmpty || pusher != nil else {
                continue
            }
            var requests = Webhook.Settings(name: hook.name, keys: keys, timeout: hook.timeout)
            requests.headers = hook.headers.map { ($0.name, $0.value.text) }
            requests.permanentStatuses = hook.giveUpOn
            requests.pusher = pusher
            requests.mayNeedSingleSignature = pusher == nil && configuration.signsTwice(hook)
            do {
                let receiver = try Webhook(url, requests, options: configuration.httpClientOptions, on: gateway.loop)
                var settings = RoomForwarder.Settings(
                    name: hook.name,
                    room: room,
                    events: hook.events,
                    attempts: hook.maxAttempts
                )
                settings.batchSize = hook.batchSize
                if let pusher { settings.filter = { pusher.event(for: Array($0)) != nil } }
                add(settings, receiver, prefix: hook.roomPrefix, as: "webhook \(hook.name)")
            } catch {
                logger.error("webhook \(hook.name) is not sent from this node", metadata: ["reason": "\(error)"])
            }
        }
        let lifecycle = configuration.lifecycle
        if !lifecycle.stream.isEmpty, isHere(RoomName(lifecycle.room)) {
            let receiver = StreamReceiver(lifecycle.stream, length: lifecycle.streamLength, broker, gateway.loop)
            stream = receiver
            // Webhook names cannot contain spaces, so this name is unique.
            add(.init(name: "lifecycle stream", room: RoomName(lifecycle.room)), receiver, as: "the lifecycle stream")
        }
        if forwarders.isEmpty { return nil }
    }

    func tick() {
        for (forwarder, watch, _, _) in forwarders {
            for room in watch?.takeRooms() ?? [] { forwarder.wake(room) }
            forwarder.tick(isOwner: broker.hub.acceptsOperations && broker.owns(forwarder.homeRoom))
        }
        let now = MonotonicClock.now()
        guard now >= nextBacklogCheck else { return }
        nextBacklogCheck = now + .seconds(1)
        for index in forwarders.indices { checkBacklog(index, at: now) }
    }

    private func checkBacklog(_ index: Int, at now: Instant) {
        let (forwarder, _, subject, _) = forwarders[index]
        let consumer = forwarder.settings.consumer
        let backlog = forwarder.checkBacklog { room in
            let state = broker.owns(room) ? broker.partitionState(broker.partition(of: room)) : nil
            return state?.backlog(of: consumer, in: room) ?? ConsumerBacklog()
        }
        guard let backlog, forwarders[index].backlogLine.take(at: now) != nil else { return }
        logger.warning(
            "\(subject) is falling behind, and will lose its oldest events at limits.webhook_backlog",
            metadata: [
                "undelivered": "\(backlog.messages)", "bytes": "\(backlog.bytes)",
                "limit": "\(forwarder.settings.backlogLimit)",
            ]
        )
    }

    func handle(_ directives: [EdgeDirective]) {
        stream?.handle(directives)
        for (forwarder, _, _, _) in forwarders { forwarder.handle(directives) }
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
        var (parser, position) = (RESPReplyParser(), 0)
        let reply = bytes.withUnsafeBytes { try? parser.next($0, from: &position) }
        let errors = (reply?.elements ?? reply.map { [$0] } ?? []).compactMap(\.errorText)
        return errors.first { !$0.hasPrefix("ERR The ID specified in XADD is equal or smaller") }
    }
}
