import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// Serves `unread` and `mark_read`, for sessions and for the server API. The callers take them through the gate.
final class UnreadCalls {
    typealias Done = (Result<ServerResult, ClientError>) -> Void

    private let context: EdgeContext
    private var inFlight: [RequestToken: (Result<UnreadPage, ClientError>) -> Void] = [:]

    init(context: EdgeContext) { self.context = context }

    /// Why the node cannot serve these calls at all.
    var refusal: ClientError? { context.refusal(ofManyRooms: "read markers") }

    private func keepsMarkers(_ room: RoomName) -> Bool {
        context.namespaces[context.namespaces.row(of: room)].keepsReadMarkers
    }

    /// Answered by `.published`.
    func mark(_ request: MarkRequest, _ pass: RoomPass, for user: UserKey, _ token: RequestToken) throws(ClientError) {
        if let refusal { throw refusal }
        guard keepsMarkers(pass.room) else { throw MarkRefusal.notKept.clientError }
        let position = Position(epoch: request.epoch.expected, offset: request.offset ?? .max)
        context.rooms.markRead(token, pass, for: user, upTo: position)
    }

    /// Counts in the request's named rooms. One that `admit` refuses gets a row with that error.
    ///
    /// - Parameter reader: see `RoomPasses`.
    func count(
        _ request: UnreadRequest,
        of user: UserKey,
        _ token: RequestToken,
        reader: Identity?,
        admit: (RoomName) throws(RoomRefusal) -> RoomPass,
        then done: @escaping Done
    ) {
        let (rooms, namespaces) = (request.channels.map { RoomName($0) }, context.namespaces)
        let passes = RoomPasses(rooms, in: namespaces, for: reader, where: \.keepsReadMarkers) {
            (room) throws(RoomRefusal) in
            let pass = try admit(room)
            guard keepsMarkers(room) else { throw RoomRefusal(MarkRefusal.notKept.clientError, .badRequest) }
            return pass
        }
        let byTags = request.filter != nil || !passes.filters.isEmpty
        inFlight[token] = { result in
            done(result.flatMap { UnreadCalls.rows(of: $0, passes, namespaces, request.filter, byTags: byTags) })
        }
        context.rooms.unread(token, of: user, in: passes, byTags: byTags)
    }

    private static func rows(
        of page: UnreadPage,
        _ passes: RoomPasses,
        _ namespaces: NamespaceIndex,
        _ filter: TagFilter?,
        byTags: Bool
    ) -> Result<ServerResult, ClientError> {
        guard page.counts.count == passes.rooms.count - passes.errors.count,
            page.byTags.count == (byTags ? page.counts.count : 0)
        else { return .failure(.internalError) }
        var (tally, list, next) = (UnreadTally(namespaces), UnreadList(expecting: passes.rooms.count), 0)
        for place in passes.rooms.indices {
            guard let namespace = passes.namespaces[place] else {
                list.append(passes.errors[place] ?? .internalError, of: passes.rooms[place].bytes)
                continue
            }
            var row = tally.row(page.counts[next], in: namespace)
            if byTags { tally.narrow(&row, to: TagFilter.both(passes.filters[place], filter), page.byTags[next]) }
            list.append(row, of: passes.rooms[place].bytes)
            next += 1
        }
        return .success(list.finish(cursor: nil))
    }

    /// Counts in the rooms under the request's prefix. Those without a pass are left out, because even their names may
    /// be secret.
    func count(
        _ request: UnreadRequest,
        under prefix: RoomPass,
        of user: UserKey,
        mayBeFiltered: Bool,
        _ token: RequestToken,
        reader: @escaping () -> Identity?,
        pass: @escaping (RoomName) -> RoomPass?,
        then done: @escaping Done
    ) {
        let byTags = mayBeFiltered || request.filter != nil
        inFlight[token] = { [context] result in
            done(
                result.flatMap { page in
                    let namespaces = context.namespaces
                    let passes = RoomPasses(page.names, in: namespaces, for: reader(), where: \.allowsPrefixes) {
                        pass($0)
                    }
                    return UnreadCalls.listing(of: page, passes, namespaces, request.filter)
                }
            )
        }
        context.rooms.unread(token, of: user, under: prefix, after: RoomName(Array(request.cursor)), byTags: byTags)
    }

    private static func listing(
        of page: UnreadPage,
        _ passes: RoomPasses,
        _ namespaces: NamespaceIndex,
        _ filter: TagFilter?
    )
        -> Result<ServerResult, ClientError>
    {
        let byTags = filter != nil || !passes.filters.isEmpty
        // She may have got a filter in the meantime.
        guard !byTags || page.byTags.count == page.counts.count else { return .failure(RequestError.busy.clientError) }
        var (tally, list) = (
            UnreadTally(namespaces), UnreadList(expecting: min(page.counts.count, UnreadQuery.roomsMax))
        )
        var (last, hasMore): (Int?, Bool) = (nil, page.isCut)
        for place in page.names.indices {
            guard let namespace = passes.namespaces[place] else { continue }
            guard list.count < UnreadQuery.roomsMax else {
                hasMore = true
                break
            }
            var row = tally.row(page.counts[place], in: namespace)
            if byTags { tally.narrow(&row, to: TagFilter.both(passes.filters[place], filter), page.byTags[place]) }
            list.append(row, of: page.names[place].bytes)
            last = place
        }
        guard hasMore else { return .success(list.finish(cursor: nil)) }
        return last.map { .success(list.finish(cursor: page.names[$0].bytes)) } ?? .failure(.tooManyHiddenRooms)
    }

    /// Returns false if the reply is not for one of these calls.
    func finish(_ token: RequestToken, with result: Result<ChannelReply, RequestError>) -> Bool {
        guard !inFlight.isEmpty, let done = inFlight.removeValue(forKey: token) else { return false }
        switch result {
        case .success(.unread(let page)): done(.success(page))
        case .success: done(.failure(.internalError))
        // The error for a timeout says that the outcome is unknown, which makes no sense for a read.
        case .failure(let error): done(.failure((error == .timeout ? .busy : error).clientError))
        }
        return true
    }
}

extension MarkRefusal {
    var clientError: ClientError {
        switch self {
        case .notKept:
            ClientError(code: 108, message: "the room has no read markers: its namespace needs read_markers = true")
        case .wrongEpoch:
            ClientError(code: 112, message: "the room has another epoch: call unread for its position")
        case .beyondEnd: ClientError(code: 107, message: "the room has no message with this offset yet")
        case .full:
            ClientError(code: 107, message: "limit reached: a room has at most \(ReadRoom.markersMax) read markers")
        }
    }
}

extension ClientError {
    static let namelessReader = ClientError(
        code: 103,
        message: "permission denied: read markers belong to users, so this needs a token with a sub"
    )

    /// A cursor would have to name one of them.
    fileprivate static let tooManyHiddenRooms = ClientError(
        code: 107,
        message:
            "the prefix has too many rooms that this client may not read: use a longer prefix, or name the channels"
    )
}
