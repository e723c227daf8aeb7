import Access
import ClientProtocol
import DequeModule
import Hubs
import Primitives
import Rooms

/// The commands `history`, `presence` and `presence_stats`, reads of a table's pages, and unread counts.
///
/// One reply can fill half of the connection's queue, and a client may request dozens at once. A reply that does not
/// fit is discarded, and its command runs again when the client has read the earlier ones. So a slow client gets all
/// its replies, but cannot make the node hold them.
final class RoomQueries: CommandHandler {
    private struct Query {
        enum Subject {
            case history(HistoryRequest)
            /// Without a page, only the counts.
            case presence(RoomName, PageRequest?)
            /// With the client's own filter.
            case table(TableQuery, RoomGrant?, TagFilter?)
            case unread(UnreadRequest)
        }

        let id: UInt32
        var subject: Subject
        /// For a table: the client's filter and the server's together.
        var filter: TagFilter?
        /// The pages that have had nothing for the client: where the next one begins, and the position of the first.
        var skipped: (key: [UInt8], position: Position)?
    }

    unowned let session: CentrifugoSession
    private var inFlight: [UInt64: Query] = [:]
    /// With the sizes of their discarded replies. They count towards `max_queue`.
    private var postponed: Deque<(query: Query, bytes: Int)> = []

    init(_ session: CentrifugoSession) { self.session = session }

    private var replyBytes: Int { edge.queueBytes / 2 }

    // MARK: Commands

    func history(_ id: UInt32, _ request: HistoryRequest) {
        start(Query(id: id, subject: .history(request)), .read, in: RoomName(request.channel))
    }

    /// - Parameter page: nil asks for the counts.
    func presence(_ id: UInt32, _ room: RoomName, _ page: PageRequest?) {
        start(Query(id: id, subject: .presence(room, page)), .presence, in: room)
    }

    /// - Parameter grant: that of the subscription which the page belongs to.
    func table(_ id: UInt32, _ query: TableQuery, grant: RoomGrant?, filter: TagFilter?) {
        start(Query(id: id, subject: .table(query, grant, filter)), .read, in: query.room, grant: grant)
    }

    /// A session's calls take turns, because each may gather thousands of rooms from all partitions.
    func unread(_ id: UInt32, _ request: UnreadRequest) {
        let query = Query(id: id, subject: .unread(request))
        session.asked()
        guard !inFlight.values.contains(where: { if case .unread = $0.subject { true } else { false } }) else {
            return postponed.append((query, replyBytes))
        }
        let token = RequestToken(session: session.id, command: edge.nextRequestNumber())
        inFlight[token.command] = query
        MarkerCalls(session: session).count(request, token) { [self, session] result in
            guard !session.hasEnded else { return }
            if let (_, counts) = finish(token.command, result) {
                answer(query, bytes: replyBytes) { ReplyEncoder.appendRPC(id: id, counts, as: format, to: &$0) }
            }
            session.answered()
        }
    }

    private func start(_ query: Query, _ operation: AccessRequest.Operation, in room: RoomName) {
        session.gate.query(operation, in: room) { [self] decision in
            switch decision {
            case .success(let grant): start(query, operation, in: room, grant: grant)
            case .failure(let refusal): reply(query.id, refusal.error)
            }
        }
    }

    private func start(_ query: Query, _ operation: AccessRequest.Operation, in room: RoomName, grant: RoomGrant?) {
        let pass: RoomPass
        do { pass = try session.gate.admit(operation, in: room, grant: grant?.terms) } catch {
            return reply(query.id, error.error)
        }
        let token = RequestToken(session: session.id, command: edge.nextRequestNumber())
        var query = query
        switch query.subject {
        case .history(var request):
            if pass.filter != request.serverFilter {
                request.serverFilter = pass.filter
                query.subject = .history(request)
            }
            if let error = edge.requestHistory(request, pass, token) { return reply(query.id, error) }
        case .presence(_, let page):
            let members = page.map { PresenceQuery(room, $0, bytes: replyBytes) }
            edge.rooms.presence(token, pass, query: members ?? PresenceQuery(room: room))
        case .table(let rows, _, let filter):
            query.filter = TagFilter.both(pass.filter, filter)
            let further = query.skipped.map { TableQuery(room: room, after: $0.key, limit: .max) }
            edge.rooms.table(token, pass, query: further ?? rows)
        case .unread: preconditionFailure("it has many rooms")
        }
        inFlight[token.command] = query
        session.asked()
    }

    /// Repeats the postponed commands whose replies fit now.
    func resume() {
        guard inFlight.isEmpty else { return }
        var reserved = 0
        while let (query, bytes) = postponed.first, session.hasSpace(forReplyOf: reserved + bytes),
            reserved < replyBytes
        {
            postponed.removeFirst()
            reserved += bytes
            // The client's permissions may have changed while it was waiting.
            switch query.subject {
            case .history(let request): history(query.id, request)
            case .presence(let room, let page): presence(query.id, room, page)
            case .table(let rows, let grant, let filter): table(query.id, rows, grant: grant, filter: filter)
            case .unread(let request): unread(query.id, request)
            }
            session.answered()
        }
    }

    // MARK: Replies

    func historyAnswered(_ number: UInt64, _ result: Result<Hubs.HistoryResult, RequestError>) {
        guard let (query, page) = finish(number, result.mapError(\.clientError)) else { return }
        guard case .history(let request) = query.subject else { return reply(query.id, .internalError) }
        let selected = request.select(from: page)
        var bytes = 0
        // The client can continue after the last publication.
        let fitting: ArraySlice<Publication> = selected.prefix {
            guard bytes == 0 || bytes + $0.body.count <= replyBytes else { return false }
            bytes += $0.body.count + 128
            return true
        }
        answer(query, bytes: bytes) { out in
            let isEditable = edge.namespaces[edge.namespaces.row(of: RoomName(request.channel))].settings.isEditable
            let encoding = encoding
            let publications = fitting.map { publication in
                var outgoing = OutgoingPublication(publication, epoch: page.epoch)
                if isEditable { outgoing.keepBytesExact(of: publication) }
                return encoding.tagged(outgoing)
            }
            let next = request.next(after: fitting, of: page, isCut: fitting.count < selected.count)
            if request.isCall {
                var whole = ServerResult.history(publications, epoch: page.epoch, offset: page.offset)
                if let next {
                    whole = .partialHistory(publications, epoch: page.epoch, offset: page.offset, next: next)
                }
                return ReplyEncoder.appendRPC(id: query.id, whole, as: format, to: &out)
            }
            ReplyEncoder.appendHistory(
                id: query.id,
                publications,
                epoch: page.epoch,
                offset: page.offset,
                next: next,
                as: format,
                to: &out
            )
        }
    }

    func presenceAnswered(_ number: UInt64, _ result: Result<PresencePage, PresenceError>) {
        guard let (query, page) = finish(number, result.mapError(\.clientError)) else { return }
        let id = query.id
        if case .presence(_, nil) = query.subject {
            return send {
                ReplyEncoder.appendPresenceStats(id: id, clients: page.clients, users: page.users, as: format, to: &$0)
            }
        }
        let members = edge.pages.result(page, as: format)
        answer(query, bytes: members.count) {
            ReplyEncoder.appendPresence(id: id, encoded: members, as: format, to: &$0)
        }
    }

    func tableWasRead(_ number: UInt64, _ result: Result<ChannelReply, RequestError>) {
        // The error for a timeout says that the outcome is unknown, which makes no sense for a read. Without an owner,
        // the read would have failed earlier.
        let result = result.mapError { ($0 == .timeout ? RequestError.busy : $0).clientError }
        guard let (query, found) = finish(number, result) else { return }
        guard case .table(var page) = found, case .table(let asked, let grant, _) = query.subject else {
            return reply(query.id, .internalError)
        }
        if let filter = query.filter {
            page.position = query.skipped?.position ?? page.position
            guard page.select(for: asked, by: filter) else {
                var query = query
                query.skipped = page.next.map { ($0, page.position) }
                return start(query, .read, in: asked.room, grant: grant)
            }
            session.maps.noteRows(in: page, of: asked)
        }
        let rows = edge.pages.result(page, of: .keys, as: format)
        answer(query, bytes: rows.count) {
            ReplyEncoder.appendSubscribe(id: query.id, encoded: rows, as: format, to: &$0)
        }
    }

    /// Returns nil after sending an error to the client.
    private func finish<Page>(_ number: UInt64, _ result: Result<Page, ClientError>) -> (Query, Page)? {
        guard let query = inFlight.removeValue(forKey: number) else { return nil }
        if inFlight.isEmpty {
            inFlight = [:]
            if !postponed.isEmpty { edge.deferred.resume(session) }
        }
        do throws(ClientError) {
            return (query, try result.get())
        } catch {
            reply(query.id, error)
            return nil
        }
    }

    private func answer(_ query: Query, bytes: Int, _ body: (inout ByteWriter) -> Void) {
        guard !session.hasSpace(forReplyOf: bytes) else { return session.sendRequested(expecting: bytes + 32, body) }
        postponed.append((query, bytes))
        session.asked()
    }
}
