import Access
import ClientProtocol
import DequeModule
import HTTP
import Hubs
import Primitives
import Rooms

/// Collects the live messages of rooms for operators, who poll for them. A watch subscribes at the broker, but is no
/// client: it is in no list of connections or members, and causes no lifecycle events.
///
/// Confined to the edge's thread.
package final class RoomWatches {
    /// What has happened since the previous poll.
    package struct Page: Sendable {
        /// Once this is true, every later message is either in a page or counted as `missed`.
        package let isSubscribed: Bool
        package let publications: [OutgoingPublication]
        /// The messages before `publications` that did not fit.
        package let missed: Int
    }

    package enum Failure: Error, Equatable, Sendable {
        /// The watch has expired, was stopped, or cannot continue without a hole. A new one may succeed.
        case ended
        case refused(status: UInt16, reason: String)
    }

    private final class Watch {
        let room: RoomName
        let reader: String
        let session: SessionID
        var expiry: Instant
        var start: Result<Hubs.SubscribeResult, RequestError>?
        var publications: Deque<Publication> = []
        var bytes = 0
        var missed = 0

        init(_ room: RoomName, reader: String, session: SessionID, expiry: Instant) {
            self.room = room
            self.reader = reader
            self.session = session
            self.expiry = expiry
        }

        var subscription: Hubs.SubscribeResult? { try? start?.get() }

        /// Keeps the newest messages, and always the last one.
        func add(_ publication: Publication) {
            publications.append(publication)
            bytes += publication.body.count
            while publications.count > RoomWatches.messagesMax || bytes > RoomWatches.bytesMax && publications.count > 1
            {
                bytes -= publications.removeFirst().body.count
                missed += 1
            }
        }
    }

    private static let watchesMax = 32
    private static let messagesMax = 100
    private static let bytesMax = 1 << 20
    /// A watch ends unless it is polled this often.
    private static let lease = Interval.seconds(10)

    private let context: EdgeContext
    private let gate: RoomGate
    private var watches: [UInt64: Watch] = [:]

    init(context: EdgeContext, gate: RoomGate) {
        self.context = context
        self.gate = gate
    }

    var isEmpty: Bool { watches.isEmpty }

    // MARK: Operators

    /// Starts to watch a room with the rights of a backend.
    ///
    /// - Parameter reader: what the audit log calls the operator. Nobody else can poll the watch.
    package func start(_ id: UInt64, _ room: RoomName, for reader: String, at address: String) throws(Failure) {
        context.readClocks()
        let limit = context.configuration.roomNameBytes
        guard ClientAdmission.isName(room.bytes, limit: limit) else {
            throw .refused(status: 400, reason: "room must be a name of 1 to \(limit) bytes without control characters")
        }
        guard watches.count < RoomWatches.watchesMax else {
            throw .refused(status: 429, reason: "\(watches.count) watches are running: close a room's page")
        }
        var identity = Identity(key: BackendKey(name: reader, secret: Array(String(id).utf8)))
        identity.address = address
        let pass: RoomPass
        do { pass = try gate.admit(AccessRequest(identity, .read, in: room)) } catch {
            throw .refused(status: error.status.rawValue, reason: error.error.message)
        }
        guard let session = context.broker.openSession() else {
            throw .refused(status: 503, reason: "the node is full or starting: ask another one")
        }
        watches[id] = Watch(room, reader: reader, session: session, expiry: context.now + RoomWatches.lease)
        context.rooms.subscribe(RequestToken(session: session, command: 1), pass, options: SubscribeOptions())
        context.noteBrokerCall()
    }

    /// Takes what a watch has collected, and renews or ends it.
    package func poll(_ id: UInt64, _ room: RoomName, for reader: String, stops: Bool) throws(Failure) -> Page {
        context.readClocks()
        guard let watch = watches[id], watch.room == room, watch.reader == reader else { throw .ended }
        if case .failure(let error)? = watch.start {
            end(id)
            throw .refused(status: 503, reason: error.clientError.message)
        }
        if stops { end(id) }
        let isStored = watch.subscription?.isStored == true
        let page = Page(
            isSubscribed: watch.start != nil,
            publications: watch.publications.map { OutgoingPublication($0, isStored: isStored) },
            missed: watch.missed
        )
        (watch.publications, watch.bytes, watch.missed) = ([], 0, 0)
        watch.expiry = context.now + RoomWatches.lease
        return page
    }

    private func end(_ id: UInt64) {
        guard let watch = watches.removeValue(forKey: id) else { return }
        context.broker.closeSession(watch.session)
        context.noteBrokerCall()
    }

    // MARK: The broker

    func tick() {
        for (id, watch) in watches where watch.expiry <= context.now { end(id) }
    }

    /// Ignores the directives of other sessions.
    func handle(_ directive: EdgeDirective) {
        for (id, watch) in watches {
            switch directive {
            case .subscribed(let token, _, let result) where token.session == watch.session: watch.start = result
            case .broadcast(let room, let publication) where room == watch.subscription?.room:
                guard context.broker.liveSubscribers(of: room).contains(watch.session.slot) else { continue }
                collect([publication], in: watch)
            case .publications(watch.session, _, let publications): collect(publications, in: watch)
            case .dropped(watch.session, _, let count): watch.missed += count
            case .gap(watch.session, _, _), .resubscribe(watch.session, _): end(id)
            default: break
            }
        }
    }

    private func collect(_ publications: [Publication], in watch: Watch) {
        for publication in publications where !publication.isWithheld(at: context.wall) { watch.add(publication) }
    }
}
