import DequeModule
import Hubs
import Primitives
import RESP
import Rooms

/// What all parts of the backplane share: the settings, the clock, the state of the link, and the output.
///
/// The parts send their commands through the context, which records the purpose of each one so that `Backplane` can
/// route the reply.
final class BackplaneContext {
    /// How long to back off after a transient error or a redirect.
    static let busyPause = Interval.milliseconds(50)

    private(set) var settings: BackplaneSettings
    let names: RedisNames
    var output: [BackplaneDirective] = []
    var counters = BackplaneCounters()
    var health = WriteHealth()
    /// Only `LinkMonitor` changes it.
    var link: LinkState
    /// The hash tag that puts a key on this server. Empty if any key will do, and nil if no tag is known.
    var localTag: String?
    /// The streams that are on this server although their slots are not yet. Commands for them need `ASKING`.
    var importedStreams: Set<[UInt8]> = []
    private(set) var now: Instant
    private(set) var wall: Timestamp

    // The purposes of the commands in flight. A dedicated connection replies in order.
    private var publisherReplies: Deque<PublisherPurpose> = []
    private var writerReplies: Deque<WriterPurpose> = []
    private var poolRequests: [UInt64: PoolPurpose] = [:]
    private var nextPoolRequest: UInt64 = 1
    private var referrals: [Referral] = []
    private var nextRefusalEvent = Instant.zero

    init(settings: BackplaneSettings, now: Instant, wall: Timestamp) {
        self.settings = settings
        self.now = now
        self.wall = wall
        names = RedisNames(settings)
        localTag = settings.topology == .cluster ? nil : ""
        link = LinkState(
            retries: settings.retryAttempts,
            base: settings.retryBase,
            ceiling: settings.retryCeiling,
            seed: settings.seed
        )
    }

    var isUp: Bool { link.phase == .up }
    var isConnected: Bool { link.phase == .restoring || isUp }
    var isCluster: Bool { settings.topology == .cluster }
    var storesMessages: Bool { settings.namespaces.policies.contains { $0.deliveryClass.isLogged } }

    func follow(_ namespaces: NamespaceTable) { settings.namespaces = namespaces }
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
        output.append(.event(event))
    }

    func notify(_ hub: Int, _ message: consuming HubMessage) { output.append(.hub(hub, message)) }

    func disconnect(_ reason: String) { output.append(.disconnect(reason)) }

    /// Disconnects after a `NOPERM` error. Lists the channels, because Redis before 7.2 does not say which was denied.
    func disconnect(channelDenied error: String) {
        disconnect(
            "\(error) (the channels are \(settings.prefix), \(settings.prefix):<room> and "
                + "\(settings.prefix)~probe~\(settings.node): ACL rule &\(settings.prefix)*)"
        )
    }

    // MARK: Redis Cluster

    func refer(_ referral: Referral) { referrals.append(referral) }

    func takeReferrals() -> [Referral] {
        defer { referrals = [] }
        return referrals
    }

    /// Reports the first redirect among the replies to the router. Returns false if there is none.
    ///
    /// - Parameter room: given if all the commands were for its stream.
    func followRedirect(in replies: [RESPValue]?, for room: RoomName? = nil) -> Bool {
        guard isCluster, let reply = replies?.first(where: \.isRedirect) else { return false }
        refer(.redirect(reply, room))
        return true
    }

    private func needsAsking(_ command: RESPCommand) -> Bool {
        !importedStreams.isEmpty && command.routingKey.map { importedStreams.contains(Array($0)) } == true
    }

    private func prepared(_ command: RESPCommand) -> RESPCommand { needsAsking(command) ? command.asking : command }

    /// An `ASKING` before `MULTI` covers the whole transaction.
    func prepared(transaction commands: [RESPCommand]) -> [RESPCommand] {
        commands.contains(where: needsAsking) ? [commands[0].asking] + commands.dropFirst() : commands
    }

    // MARK: Commands

    func sendOnPublisher(_ command: RESPCommand, for purpose: PublisherPurpose) {
        publisherReplies.append(purpose)
        output.append(.send(.publisher, prepared(command), extraTimeout: .zero))
    }

    func sendOnWriter(_ command: RESPCommand, for purpose: WriterPurpose, extraTimeout: Interval = .zero) {
        writerReplies.append(purpose)
        output.append(.send(.writer, prepared(command), extraTimeout: extraTimeout))
    }

    func sendOnSubscriber(_ command: RESPCommand) {
        output.append(.send(.subscriber, prepared(command), extraTimeout: .zero))
    }

    func sendOnReader(_ index: Int, _ command: RESPCommand, extraTimeout: Interval = .zero) {
        output.append(.send(.reader(index), prepared(command), extraTimeout: extraTimeout))
    }

    /// Like `sendOnPool`, but each command follows its key to whichever server of a cluster has it.
    func sendByKey(_ commands: [RESPCommand], for purpose: PoolPurpose) {
        if isCluster { refer(.request(addPoolRequest(purpose), commands)) } else { sendOnPool(commands, for: purpose) }
    }

    func sendOnPool(_ commands: [RESPCommand], for purpose: PoolPurpose) {
        output.append(.pool(addPoolRequest(purpose), commands.map(prepared)))
    }

    func startTransaction(_ commands: [RESPCommand], for purpose: PoolPurpose) {
        output.append(.transact(addPoolRequest(purpose), commands.map(prepared)))
    }

    private func addPoolRequest(_ purpose: PoolPurpose) -> UInt64 {
        let id = nextPoolRequest
        nextPoolRequest += 1
        poolRequests[id] = purpose
        return id
    }

    // MARK: Replies

    /// Ignores the reads that may go on for long, and change no messages or cursors.
    var hasPoolRequests: Bool {
        poolRequests.values.contains {
            switch $0 {
            case .scan, .renewal(_, .scan), .newest, .streamEnds: false
            default: true
            }
        }
    }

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
    case receipt(RestoreCheck.Receipt)
    case clusterNodes
    case configEpoch(sentAt: Instant)
    /// The reply only matters if it is a redirect.
    case redirectable(RESPCommand)
    case ignored
}

/// Why a command was sent on the writer connection.
enum WriterPurpose {
    case append(Append)
    /// A write that makes the next WAIT cover the original of this duplicate.
    case barrier(Append)
    case wait
    case ignored
}

/// Why commands were sent on a pooled connection.
enum PoolPurpose {
    case open(RoomName)
    case idempotencyCheck(Append)
    case duplicateSearch(Append)
    case fetch(StreamFetcher.Attempt, StreamLineage?)
    case renewal(RoomName, EpochRenewal.Continuation)
    /// Reads the oldest message of each of these rooms.
    case oldest([RoomName])
    /// Reads a page of the oldest messages of the first of these rooms. The others are trimmed afterwards.
    case expired(ArraySlice<RoomName>)
    case scan(StreamScan.Step)
    /// Reads the newest stored message of each of these best-effort rooms.
    case newest([RoomName])
    /// The same for the rooms that hubs are registering.
    case streamEnds
    case cursors([RoomName])
    case registration
    case channelListing
    case evictionPolicy
    case ignored
}

extension RESPValue {
    /// The command was not executed, but may be soon: a script is blocking the server, a cluster is failing over, or
    /// the keys are migrating.
    var isTransient: Bool {
        errorText.map { ["BUSY ", "CLUSTERDOWN ", "TRYAGAIN "].contains(where: $0.hasPrefix) } ?? false
    }
}

extension RequestError {
    /// Clients see the text, so the details, which contain addresses, are left to `/health/redis`.
    package static let redisUnavailable = RequestError.refusedByRedis("it is unavailable")
}
