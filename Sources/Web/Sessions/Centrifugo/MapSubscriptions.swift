import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Map subscriptions (see `MapRequest`), to keyed rooms and to the members of rooms.
///
/// The client carries the position from one step to the next. For a keyed room, the last step is an ordinary
/// subscription that continues from the position of the first page.
final class MapSubscriptions: CommandHandler {
    /// How long the subscribe hook's consent lasts for the following steps.
    private static let grantLifetime = Interval.seconds(60)

    unowned let session: CentrifugoSession
    /// SDKs send a subscription's `data` only in its first step, so the hook cannot decide on the others.
    private var grants: [RoomName: (grant: RoomGrant, kind: MapRequest.Kind, deadline: Instant)] = [:]
    /// The keys that a client with a filter has read of each table, until it subscribes. A row that stops matching is
    /// removed only for those who have it.
    private var rowsRead: [RoomName: (keys: Set<[UInt8]>, deadline: Instant)] = [:]

    init(_ session: CentrifugoSession) { self.session = session }

    /// - Parameter token: the grant of the request's token, if it has one.
    func step(_ id: UInt32, _ request: SubscribeRequest, token: RoomGrant?) {
        let (channel, kind) = (RoomName(request.channel), request.map.kind)
        guard let room = kind == .keys ? channel : RosterMap.room(of: channel, kind) else {
            let message = "the channel must be the room's name after \"\(RosterMap.prefix(of: kind))\""
            return reply(id, ClientError(code: 102, message: message))
        }
        let proceed = { [self] (grant: RoomGrant?) in
            if kind == .keys { readTable(id, request, grant) } else { followRoster(id, request, of: room, grant) }
        }
        if let grant = token ?? keptGrant(for: request) { return proceed(grant) }
        let decided: SessionGate.Done<RoomGrant?> = { [self] decision in
            switch decision {
            case .success(let grant):
                if let grant { keep(grant, for: channel, kind) }
                proceed(grant)
            case .failure(let refusal):
                // centrifuge-js drops an expired token, but only fetches a new one when it starts from the first page.
                let mayGetToken = request.recover && request.map.phase != .state && !refusal.error.isTemporary
                reply(id, mayGetToken ? .unrecoverablePosition : refusal.error)
            }
        }
        guard kind == .keys else { return session.gate.query(.presence, in: room, data: request.data, decided) }
        session.gate.subscribe(to: room, data: request.data, decided)
    }

    private func keep(_ grant: RoomGrant, for channel: RoomName, _ kind: MapRequest.Kind) {
        grants = grants.filter { edge.now < $0.value.deadline }
        guard edge.gate.allows(rooms: grants.count + 1) else { return }
        grants[channel.compacted()] = (grant, kind, edge.now + MapSubscriptions.grantLifetime)
    }

    private func keptGrant(for request: SubscribeRequest) -> RoomGrant? {
        let channel = RoomName(request.channel)
        if request.map.phase == .state, request.map.after.isEmpty { forgetGrant(for: channel) }
        guard let (grant, kind, deadline) = grants[channel], kind == request.map.kind, edge.now < deadline,
            edge.wall < grant.end ?? .max
        else { return nil }
        return grant
    }

    /// The next step has to pass the hook again.
    func forgetGrant(for channel: RoomName) { grants[channel] = nil }

    /// An SDK with six tables asks for six pages at once, so each further outstanding request gets a smaller share of
    /// the queue.
    private var pageBytes: Int {
        let others = Int(session.outstanding)
        return max(1024, (edge.queueBytes / 2 - session.waitingBytes) >> (others == 0 ? 0 : others + 1))
    }

    private func query(_ room: RoomName, _ request: MapRequest) -> TableQuery {
        let limit = request.limit > 0 ? Int(request.limit) : .max
        return TableQuery(room: room, after: request.after, limit: limit, bytes: pageBytes)
    }

    // MARK: Keyed rooms

    private func readTable(_ id: UInt32, _ request: SubscribeRequest, _ grant: RoomGrant?) {
        let room = RoomName(request.channel)
        let filter = try? request.filter?.get()
        let isFiltered = filter != nil || session.gate.filter(in: room, grant: grant?.terms) != nil
        if !edge.policy.isKeyed(room) {
            reply(id, .notKeyed)
        } else if request.map.phase == .state {
            session.queries.table(id, query(room, request.map), grant: grant, filter: filter)
        } else if request.position.epoch == .none || isFiltered && rowsRead[room] == nil {
            // After a reconnect, the node does not know the client's rows. The SDK reads the table again.
            reply(id, .unrecoverablePosition)
        } else {
            forgetGrant(for: room)
            session.subscribes.subscribe(id, request, grant: grant)
        }
    }

    func noteRows(in page: TablePage, of query: TableQuery) {
        if query.key.isEmpty {
            rowsRead = rowsRead.filter { edge.now < $0.value.deadline && $0.key != query.room }
            if edge.gate.allows(rooms: rowsRead.count + 1) { rowsRead[query.room] = ([], .zero) }
        }
        rowsRead[query.room]?.keys.formUnion(
            page.publications.compactMap { MessageBody.key(of: $0.body).map(Array.init) }
        )
        rowsRead[query.room]?.deadline = edge.now + MapSubscriptions.grantLifetime
    }

    /// Call it once the filters of a keyed room's subscription are in place.
    func passRows(of name: RoomName, to room: HubRoomID) {
        guard let rows = rowsRead.removeValue(forKey: name) else { return }
        edge.dispatcher.audiences[room]?.note(rows: rows.keys, of: session.id.slot)
    }

    // MARK: Members

    private func followRoster(_ id: UInt32, _ request: SubscribeRequest, of room: RoomName, _ grant: RoomGrant?) {
        let (channel, kind) = (RoomName(request.channel), request.map.kind)
        guard session.row(of: channel) == nil else { return reply(id, .alreadySubscribed) }
        let pass: RoomPass
        do { pass = try session.gate.admit(.presence, in: room, grant: grant?.terms, adding: .chosen) } catch {
            return reply(id, error.error)
        }
        guard request.map.phase == .state else { return catchUp(id, request, grant) }
        guard let map = edge.rosterMaps.findOrCreate(channel, kind, pass) else {
            return reply(id, .tooManyRequests)
        }
        guard !map.isComplete else { return sendPage(id, request.map, of: map) }
        // SDKs drop the connection after 5 s.
        map.waiters.append(.init(session: session.id, id: id, request: request.map, deadline: edge.now + .seconds(3)))
        session.asked()
    }

    func sendPage(_ id: UInt32, _ request: MapRequest, of map: RosterMap) {
        let query = query(map.channel, request)
        session.asked()
        edge.broker.perform(.replies) { [self, session] _ in
            guard !session.hasEnded else { return 0 }
            let page = map.page(query, at: edge.now)
            let rows = edge.pages.result(page, of: map.kind, as: format)
            session.sendRequested(expecting: rows.count + 32) {
                ReplyEncoder.appendSubscribe(id: id, encoded: rows, as: format, to: &$0)
            }
            session.answered()
            edge.context.loop.needsFlush()
            return WorkBudget.units(replying: page.publications)
        }
    }

    /// Sends the changes since the client's first page, and subscribes it if that was all of them.
    private func catchUp(_ id: UInt32, _ request: SubscribeRequest, _ grant: RoomGrant?) {
        guard let map = edge.rosterMaps[RoomName(request.channel)], case .epoch(let epoch) = request.position.epoch,
            let changes = map.changes(
                after: Position(epoch: epoch, offset: request.position.offset),
                bytes: pageBytes,
                at: edge.now
            )
        else { return reply(id, .unrecoverablePosition) }
        var result = ClientProtocol.SubscribeResult()
        result.publications = changes.map { OutgoingPublication($0, isStored: false) }
        if let last = changes.last, last.offset < map.position.offset {
            result.epoch = epoch
            result.offset = last.offset
            result.map = MapResult(map.kind, .stream)
        } else {
            var membership = session.membership(map.channel, for: 0, isServerSide: false)
            membership.pending = nil
            membership.map = map.kind
            session.admit(&membership, by: grant)
            forgetGrant(for: map.channel)
            session.add(membership)
            map.followers.insert(session.id)
            result.timeToLive = session.expiry.timeToLive(of: membership)
            result.expires = result.timeToLive > 0
            result.map = MapResult(map.kind, .live)
        }
        session.sendRequested { ReplyEncoder.appendSubscribe(id: id, result, as: format, to: &$0) }
    }
}
