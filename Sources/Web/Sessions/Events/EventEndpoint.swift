import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// Handles one request for `/sse`. All rooms are authorized before the stream starts, so that a refusal is a status.
struct EventEndpoint {
    private static let transport = Framing.Layout.verbatim.transportName

    static var route: HTTPRoute {
        let cache = EventStamp.Cache()
        // After a redirect to another host, a browser hides the page's origin, and `auth.origins` would refuse it.
        let kind = HTTPRoute.Kind.sessionWithoutRedirects { $0.refuseAdmission() }
        let route = HTTPRoute("/sse", methods: "GET", kind) { EventEndpoint($0, cache)?.open() }
        route.answerRefusal = { request, status, reason in
            answerRefusal(request, status) {
                EventEncoder.appendDisconnect(Disconnect(code: UInt16(status.rawValue), reason: reason), to: &$0)
            }
        }
        return route
    }

    /// `EventSource` gives up for good after any status but 200. So a temporary refusal is a stream that ends
    /// immediately, and says when to try again.
    static func answerRefusal(_ request: HTTPRequest, _ status: HTTPStatus, lastEvent: (inout [UInt8]) -> Void)
        -> (type: String, body: [UInt8])?
    {
        guard status == .serviceUnavailable || status == .tooManyRequests,
            request.head.fields.hasToken("text/event-stream", in: "accept")
        else { return nil }
        let edge = request.edge
        var body: [UInt8] = []
        let delay = edge.isDraining ? EventSession.reconnectDelay(edge) : 1000 * edge.admission.retryAfter()
        EventEncoder.appendRetry(milliseconds: delay, to: &body)
        lastEvent(&body)
        return (HTTPStreamTransport.eventStreamType, body)
    }

    private let request: HTTPRequest
    private let cache: EventStamp.Cache
    /// The rooms in the URL.
    private let named: [RoomName]
    /// Its prefixes, each with a final `*`.
    private let prefixes: [RoomName]
    private let lastEventID: ArraySlice<UInt8>
    private let filter: TagFilter.Requested?
    private let isFolded: Bool
    private let filtersChanges: Bool

    /// Returns nil after refusing a request with invalid parameters.
    private init?(_ request: HTTPRequest, _ cache: EventStamp.Cache) {
        self.request = request
        self.cache = cache
        let head = request.head
        do throws(HTTPError) {
            var seen: Set<RoomName> = []
            named = try head.queryValues("room").map { RoomName($0) }.filter { seen.insert($0).inserted }
            prefixes = try head.queryValues("prefix").map { RoomName(prefix: $0) }.filter { seen.insert($0).inserted }
            let original = ArraySlice(try head.queryValue("last_event_id") ?? [])
            lastEventID = try request.lastEventID() ?? original
            let text = try head.queryValue("tf") ?? []
            filter = text.isEmpty ? nil : TagFilter.read(text[...], as: .json)
            guard let isFolded = try head.queryFlag("folded") else {
                request.refuse(.badRequest, "folded must be true or false")
                return nil
            }
            guard let filtersChanges = try head.queryFlag("filter_changes"), isFolded || !filtersChanges else {
                request.refuse(.badRequest, "filter_changes must be true or false, and needs folded=true")
                return nil
            }
            self.isFolded = isFolded
            self.filtersChanges = filtersChanges
        } catch {
            request.refuse(error.status, error.reason)
            return nil
        }
    }

    private var edge: ClientEdge { request.edge }

    private func open() {
        let (bytes, count) = (edge.configuration.roomNameBytes, edge.configuration.roomsPerConnection)
        guard named.allSatisfy({ $0.count > 0 && ClientAdmission.isName($0.bytes, limit: bytes) }) else {
            return request.refuse(.badRequest, "room must be a name of 1 to \(bytes) bytes without control characters")
        }
        if let problem = prefixProblem { return request.refuse(.badRequest, problem) }
        guard edge.gate.allows(rooms: named.count + prefixes.count) else {
            return request.refuse(.badRequest, "a stream has at most \(count) rooms (limits.rooms_per_connection)")
        }
        ClientAdmission(request, transport: EventEndpoint.transport).admit { client in
            let rooms = named.isEmpty && prefixes.isEmpty ? edge.policy.serverRooms(of: client.identity) : named
            guard !rooms.isEmpty || !prefixes.isEmpty else {
                return request.refuse(.badRequest, "room is missing, as in /sse?room=news")
            }
            if let error = filterRefusal(in: rooms) { return request.refuse(.badRequest, error.message) }
            if isFolded, !edge.broker.acceptsEdits {
                return request.refuse(.badRequest, RequestError.editsUnsupported.clientError.message)
            }
            if isFolded, let room = rooms.first(where: { edge.broker.policy(for: $0).edits == nil }) {
                return request.refuse(.badRequest, "\(room): \(ChangeRefusal.notEditable.clientError().message)")
            }
            guard let positions = EventPositions(rooms, areNamed: !named.isEmpty, after: lastEventID) else {
                return request.refuse(.badRequest, "Last-Event-ID must be the id of an event of these rooms, or 0")
            }
            let caller = edge.gate.caller(client, request, transport: EventEndpoint.transport)
            request.wantedRooms = named + prefixes
            authorize(caller) { grants in
                guard !edge.isDraining else { return request.refuseAdmission() }
                let type = HTTPStreamTransport.eventStreamType
                guard let link = HTTPStreamTransport.accept(request, as: .verbatim, type: type) else { return }
                let wanted = try? filter?.get()
                let session: EventSession
                if wanted != nil || client.identity.hasFilters
                    || grants.values.contains(where: { $0.details.filter != nil })
                {
                    let filtered = FilteredEventSession(link, client, id: caller.client, positions, cache)
                    filtered.filter = wanted.map { SubscriptionFilter(tags: $0, coversChanges: filtersChanges) }
                    session = filtered
                } else {
                    session = EventSession(link, client, id: caller.client, positions, cache)
                }
                session.isFolded = isFolded
                link.start(session)
                session.begin(rooms, grants: grants, areServerSide: named.isEmpty)
                session.follow(prefixes, grants: grants, filter: wanted)
                if request.wantedRooms.count < named.count + prefixes.count {
                    for room in named + prefixes where !request.wantedRooms.contains(room) {
                        _ = session.dismiss(from: room)
                    }
                }
                link.connection.updateReading()
            }
        }
    }

    private var prefixProblem: String? {
        if let room = named.first(where: edge.namespaces.looksLikePrefix) {
            return "room=\(room) would be the one room of that name. "
                + "For all rooms that begin like it, use prefix=\(room.withoutStar)"
        }
        let bytes = edge.configuration.roomNameBytes
        for prefix in prefixes
        where prefix.count < 2 || prefix.withoutStar.endsInStar || !ClientAdmission.isName(prefix.bytes, limit: bytes) {
            return "prefix must be the beginning of rooms' names, without a *, as in /sse?prefix=chat:"
        }
        return isFolded && named.isEmpty && !prefixes.isEmpty ? "a prefix has no position, so it cannot be folded" : nil
    }

    private func filterRefusal(in rooms: [RoomName]) -> ClientError? {
        guard let filter else { return nil }
        if case .failure(let error) = filter { return error }
        return rooms.compactMap { edge.namespaces[edge.namespaces.row(of: $0)].filterRefusal }.first
    }

    /// Calls `done` if the client may read all rooms that it has named, and otherwise refuses the request.
    private func authorize(_ caller: HookCaller, _ done: @escaping ([RoomName: RoomGrant]) -> Void) {
        var grants: [RoomName: RoomGrant] = [:]
        let requests =
            named.map { AccessRequest(caller.identity, .subscribe(request.connection), in: $0) }
            + prefixes.map { AccessRequest(caller.identity, .prefix(request.connection), in: $0) }
        edge.gate.consult(aboutEach: requests, for: caller, while: { request.isOpen }) { room, result in
            switch result {
            case .success(let grant): grants[room] = grant
            case .failure(let refusal):
                request.refuse(refusal.status, "\(room): \(refusal.error.message)", headers: refusal.headers)
            }
        } then: {
            done(grants)
        }
    }
}
