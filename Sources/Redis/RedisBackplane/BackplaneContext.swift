import DequeModule
import Hubs
import Primitives
import RESP
import Rooms

/// What all parts of the backplane share: the settings, the clock, the state of the link, and the outbox.
///
/// The parts send their commands through the context, which records the purpose of each one so that `Backplane` can
/// route the reply.
final class BackplaneContext {
    /// How long to back off after a `BUSY` reply, which means that a script is blocking the server.
    static let busyPause = Interval.milliseconds(50)

    let settings: BackplaneSettings
    let names: RedisNames
    var outbox: [BackplaneDirective] = []
    var counters = BackplaneCounters()
    var health = WriteHealth()
    /// Only `LinkMonitor` changes it.
    var link: LinkState
    private(set) var now: Instant
    private(set) var wall: Timestamp

    // The purposes of the commands in flight. A dedicated connection replies in order.
    private var publisherReplies: Deque<PublisherPurpose> = []
    private var writerReplies: Deque<WriterPurpose> = []
    private var poolRequests: [UInt64: PoolPurpose] = [:]
    private var nextPoolRequest: UInt64 = 1
    private var nextRefusalEvent = Instant.zero

    init(settings: BackplaneSettings, now: Instant, wall: Timestamp) {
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
    }

    var isUp: Bool { link.phase == .up }

    func policy(for room: RoomName) -> NamespacePolicy { settings.namespaces.policy(for: room) }

    func lifetime(of room: RoomName) -> StreamLifetime {
        StreamLifetime(key: names.stream(of: room), retention: policy(for: room).retentionMilliseconds)
    }

    func advance(now: Instant, wall: Timestamp) {
        self.now = max(self.now, now)
        self.wall = wall
    }

    // MARK: Directives

    /// Reports an event. Any publish can be refused, so refusals are rate-limited to one per second.
    func emit(_ event: BackplaneEvent) {
        if case .refused = event {
            guard now >= nextRefusalEvent else { return }
            nextRefusalEvent = now + .seconds(1)
        }
        outbox.append(.event(event))
    }

    func notify(_ hub: Int, _ message: consuming HubMessage) { outbox.append(.hub(hub, message)) }

    func disconnect(_ reason: String) { outbox.append(.disconnect(reason)) }

    /// Disconnects after a `NOPERM` error. Lists the channels, because Redis before 7.2 does not say which was denied.
    func disconnect(channelDenied error: String) {
        disconnect(
            "\(error) (the channels are \(settings.prefix), \(settings.prefix):<room> and "
                + "\(settings.prefix)~probe~\(settings.node): ACL rule &\(settings.prefix)*)"
        )
    }

    // MARK: Commands

    func sendOnPublisher(_ command: RESPCommand, for purpose: PublisherPurpose) {
        publisherReplies.append(purpose)
        outbox.append(.send(.publisher, command, extraTimeout: .zero))
    }

    func sendOnWriter(_ command: RESPCommand, for purpose: WriterPurpose, extraTimeout: Interval = .zero) {
        writerReplies.append(purpose)
        outbox.append(.send(.writer, command, extraTimeout: extraTimeout))
    }

    func sendOnSubscriber(_ command: RESPCommand) { outbox.append(.send(.subscriber, command, extraTimeout: .zero)) }

    func sendOnPool(_ commands: [RESPCommand], for purpose: PoolPurpose) {
        outbox.append(.pool(addPoolRequest(purpose), commands))
    }

    func startTransaction(_ commands: [RESPCommand], for purpose: PoolPurpose) {
        outbox.append(.transact(addPoolRequest(purpose), commands))
    }

    private func addPoolRequest(_ purpose: PoolPurpose) -> UInt64 {
        let id = nextPoolRequest
        nextPoolRequest += 1
        poolRequests[id] = purpose
        return id
    }

    // MARK: Replies

    /// Ignores the scan, which may take long and changes no messages or cursors.
    var hasPoolRequests: Bool { poolRequests.values.contains { if case .scan = $0 { false } else { true } } }

    func poolPurpose(of id: UInt64) -> PoolPurpose? { poolRequests[id] }
    func takePoolPurpose(of id: UInt64) -> PoolPurpose? { poolRequests.removeValue(forKey: id) }
    func takePublisherPurpose() -> PublisherPurpose? { publisherReplies.popFirst() }
    func takeWriterPurpose() -> WriterPurpose? { writerReplies.popFirst() }

    /// Forgets the commands in flight on the dedicated connections, and returns the appends among them. Pool requests
    /// outlive the link.
    func abandonCommandsInFlight() -> [Append] {
        var appends: [Append] = []
        for case .append(let append) in publisherReplies { appends.append(append) }
        for case .append(let append) in writerReplies { appends.append(append) }
        for case .barrier(let append) in writerReplies { appends.append(append) }
        publisherReplies.removeAll()
        writerReplies.removeAll()
        return appends
    }
}

/// Why a command was sent on the publisher connection.
enum PublisherPurpose {
    case publish
    case probe
    case append(Append)
    case idempotencyCheck(Append)
    case history(HistoryMonitor.Query)
    case historyPoll
    case ignored
}

/// Why a command was sent on the writer connection.
enum WriterPurpose {
    case append(Append)
    /// A write that makes the next WAIT cover the original of this duplicate.
    case barrier(Append)
    case wait
}

/// Why commands were sent on a pooled connection.
enum PoolPurpose {
    case open(RoomName)
    case duplicateSearch(Append)
    case fetch(StreamFetcher.Attempt, StreamLineage?)
    case renewal(RoomName, EpochRenewal.Continuation)
    /// Reads the oldest message of each of these rooms.
    case oldest([RoomName])
    /// Reads a page of the oldest messages of the first of these rooms. The others are trimmed afterwards.
    case expired(ArraySlice<RoomName>)
    case scan(ExpiryScan.Step)
    case cursors
    case registration
    case channelListing
    case evictionPolicy
    case ignored
}

extension RESPValue {
    /// A script has blocked the server for longer than `busy-reply-threshold`, so the command was not executed.
    var isBusy: Bool { errorText?.hasPrefix("BUSY ") == true }
}

extension RequestError {
    /// Clients see the text, so the details, which contain addresses, are left to `/health/redis`.
    package static let redisUnavailable = RequestError.refusedByRedis("it is unavailable")
}
