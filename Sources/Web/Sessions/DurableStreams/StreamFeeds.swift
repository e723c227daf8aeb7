import DequeModule
import Hubs
import Primitives
import Rooms

/// The streams that are in use on one shard, and their live readers. Passes the broker's directives to the feeds.
final class StreamFeeds {
    private static let tickInterval = Interval.milliseconds(250)

    let members: StreamMembers
    private let context: EdgeContext
    private var byRoom: [RoomName: StreamFeed] = [:]
    private var bySession: [SessionID: StreamFeed] = [:]
    private var liveReaders: [ObjectIdentifier: StreamReader] = [:]
    /// Writers of large batches. Each tick continues the first one.
    private var postponed: Deque<StreamWriter> = []
    private var nextTick = Instant.zero

    init(context: EdgeContext) {
        self.context = context
        members = StreamMembers(context: context)
    }

    var isEmpty: Bool { byRoom.isEmpty && members.isEmpty }
    subscript(room: RoomName) -> StreamFeed? { byRoom[room] }

    /// Returns the room's feed, which is closed as soon as it has nothing to do. Nil if the shard has no capacity.
    func open(_ room: RoomName) -> StreamFeed? {
        if let known = byRoom[room] { return known }
        guard let session = context.broker.openSession() else { return nil }
        let feed = StreamFeed(room, session: session, context: context)
        (byRoom[room], bySession[session]) = (feed, feed)
        return feed
    }

    private func closeIfIdle(_ feed: StreamFeed) {
        guard feed.isIdle else { return }
        byRoom[feed.room] = nil
        bySession[feed.session] = nil
        feed.close()
    }

    func postpone(_ writer: StreamWriter) { postponed.append(writer) }

    func tick() {
        if let writer = postponed.popFirst(), writer.checkSomeMessages() { postponed.prepend(writer) }
        guard !isEmpty, context.now >= nextTick else { return }
        nextTick = context.now + StreamFeeds.tickInterval
        members.tick()
        for feed in Array(byRoom.values) {
            feed.tick()
            closeIfIdle(feed)
        }
    }

    /// Ignores the directives of other sessions.
    func handle(_ directive: EdgeDirective) {
        func update(_ session: SessionID, _ change: (StreamFeed) -> Void) {
            guard let feed = bySession[session] else { return }
            change(feed)
            closeIfIdle(feed)
        }
        if !members.isEmpty { members.handle(directive) }
        switch directive {
        case .broadcast(let room, _): byRoom[context.broker.roomName(of: room)]?.wake()
        case .publications(let session, _, _), .gap(let session, _, _): bySession[session]?.wake()
        case .subscribed(let token, _, .success): bySession[token.session]?.wake()
        case .subscribed(let token, _, .failure): bySession[token.session]?.lostSubscription()
        case .resubscribe(let session, _): bySession[session]?.lostSubscription()
        case .stranded(let session, _): bySession[session]?.windUpReaders()
        case .history(let token, _, let result): update(token.session) { $0.wasRead(token.command, result) }
        case .published(let token, let result): update(token.session) { $0.published(token.command, result) }
        default: break
        }
    }

    // MARK: Live readers

    var readers: [StreamReader] { Array(liveReaders.values) }

    func add(_ reader: StreamReader) { liveReaders[ObjectIdentifier(reader)] = reader }

    func remove(_ reader: StreamReader) {
        liveReaders[ObjectIdentifier(reader)] = nil
        byRoom[reader.room]?.unpark(reader)
    }
}
