import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Map subscriptions (see `MapRequest`), to keyed rooms and to the members of rooms.
///
/// The session keeps nothing between two pages. For a keyed room, the last step is an ordinary subscription that
/// continues from the position of the first page.
extension CentrifugoSession {
    /// A reply is never dropped, so it has to fit into the queue. An SDK with six tables asks for six pages at once, so
    /// each further outstanding request gets a smaller share.
    private var pageBytes: Int {
        max(1024, (edge.configuration.queueBytes / 2 - waitingBytes) >> (outstanding == 0 ? 0 : outstanding + 1))
    }

    private func query(_ room: RoomName, _ request: MapRequest) -> TableQuery {
        let limit = request.limit > 0 ? Int(request.limit) : .max
        return TableQuery(room: room, after: request.after, limit: limit, bytes: pageBytes)
    }

    private func send(_ page: TablePage, of kind: MapRequest.Kind, to id: UInt32) {
        let result = edge.pages.result(page, of: kind, as: format)
        send(expecting: result.count + 32) {
            ReplyEncoder.appendSubscribe(id: id, encoded: result, as: format, to: &$0)
        }
    }

    // MARK: Keyed rooms

    /// Handles a step of a client that may read the room. Returns false if it is the last one, which subscribes.
    func readTable(_ id: UInt32, _ request: SubscribeRequest) -> Bool {
        let room = RoomName(request.channel)
        if !edge.policy.isKeyed(room) {
            reply(id, .notKeyed)
        } else if request.map.phase == .state {
            edge.policy.audit(.read, room, by: identity)
            edge.broker.table(RequestToken(session: self.id, command: UInt64(id)), query: query(room, request.map))
            asked()
        } else if request.position.epoch == .none {
            reply(id, .unrecoverablePosition)
        } else {
            return false
        }
        return true
    }

    func tableWasRead(_ number: UInt64, _ result: Result<ChannelReply, RequestError>) {
        switch result {
        case .success(.table(let page)): send(page, of: .keys, to: UInt32(number))
        case .success: reply(UInt32(number), .internalError)
        // The error for a timeout says that the outcome is unknown, which makes no sense for a read.
        case .failure(let error): reply(UInt32(number), (error == .timeout ? .noQuorum : error).clientError)
        }
    }

    func publishKey(_ token: RequestToken, _ request: PublishRequest, from sender: MessageBody.Sender?) {
        let (id, room) = (UInt32(truncatingIfNeeded: token.command), RoomName(request.channel))
        let rules = edge.namespaces.table(edge.namespaces.row(of: room)) ?? TableRules()
        var key = request.key ?? []
        switch rules.clientKey {
        case .any: break
        case .client:
            // Otherwise nothing would remove the key.
            guard let row = memberships.firstIndex(where: { $0.name == room && $0.room >= 0 }) else {
                return reply(id, ClientError(code: 103, message: "subscribe to the room before you set your key"))
            }
            (key, memberships[row].stay) = (clientID, .keyed)
        case .user:
            guard identity.isAuthenticated, !identity.user.isEmpty else {
                edge.policy.deny(.publish, room, to: identity, because: .anonymousPublish)
                return reply(id, .permissionDenied)
            }
            key = identity.user
        }
        guard !key.isEmpty else { return reply(id, ClientError(code: 107, message: "key is missing")) }
        // Removing a missing key consumes no sequence number, which would leave a gap in the producer's sequence.
        guard !request.isRemoval || request.producer == nil else {
            return reply(id, ClientError(code: 107, message: "a removal takes an idempotency key, but no producer"))
        }
        // Only backends may keep a key for longer than the namespace says.
        var command = request.change(key, .any, rules, from: sender)
        if rules.timeToLive > 0, request.timeToLive > rules.timeToLive { command.terms?.timeToLive = rules.timeToLive }
        command.author = edge.policy.author(identity, of: request)
        edge.broker.change(token, command)
        asked()
    }

    // MARK: Members

    func followRoster(_ id: UInt32, _ request: SubscribeRequest) {
        let (channel, kind) = (RoomName(request.channel), request.map.kind)
        guard let room = RosterMap.room(of: channel, kind) else {
            let message = "the channel must be the room's name after \"\(RosterMap.prefix(of: kind))\""
            return reply(id, ClientError(code: 102, message: message))
        }
        var token: TokenClaims?
        do throws(TokenRefusal) {
            if !request.token.isEmpty { token = try claims(of: request.token, for: channel) }
        } catch {
            return reply(id, error.subscriptionError)
        }
        if let refusal = edge.policy.presenceRefusal(of: room, by: identity, hasToken: token != nil) {
            return reply(id, refusal)
        }
        guard !memberships.contains(where: { $0.name == channel }) else { return reply(id, .alreadySubscribed) }
        guard clientSideRooms < edge.configuration.roomsPerConnection else {
            return reply(id, RequestError.tooManySubscriptions.clientError)
        }
        guard request.map.phase == .state else { return catchUp(id, request, token) }
        guard let map = edge.rosterMaps.findOrCreate(channel, kind, of: room) else {
            return reply(id, .tooManyRequests)
        }
        guard !map.isComplete else { return sendPage(id, request.map, of: map) }
        // SDKs drop the connection after 5 s.
        map.waiters.append(.init(session: self.id, id: id, request: request.map, deadline: edge.now + .seconds(3)))
        asked()
    }

    func sendPage(_ id: UInt32, _ request: MapRequest, of map: RosterMap) {
        let query = query(map.channel, request)
        asked()
        edge.broker.perform(.replies) { [self] _ in
            guard !hasEnded else { return 0 }
            let page = map.page(query, at: edge.now)
            send(page, of: map.kind, to: id)
            answered()
            edge.context.loop.needsFlush()
            return WorkBudget.units(replying: page.publications)
        }
    }

    /// Sends the changes since the client's first page, and subscribes it if that was all of them.
    private func catchUp(_ id: UInt32, _ request: SubscribeRequest, _ token: TokenClaims?) {
        guard let map = edge.rosterMaps[RoomName(request.channel)], case .epoch(let epoch) = request.position.epoch,
            let changes = map.changes(
                after: Position(epoch: epoch, offset: request.position.offset),
                bytes: pageBytes,
                at: edge.now
            )
        else { return reply(id, .unrecoverablePosition) }
        var result = ClientProtocol.SubscribeResult()
        result.publications = changes.map { EncodedPublication.outgoing($0, isStored: false, id: []) }
        if let last = changes.last, last.offset < map.position.offset {
            (result.epoch, result.offset, result.map) = (epoch, last.offset, MapResult(map.kind, .stream))
        } else {
            var membership = membership(map.channel, for: 0, isServerSide: false)
            (membership.pending, membership.map) = (nil, map.kind)
            if let token { admit(&membership, by: token) }
            memberships.append(membership)
            map.followers.insert(self.id)
            result.timeToLive = edge.authenticator.timeToLive(until: membership.tokenEnd)
            (result.expires, result.map) = (result.timeToLive > 0, MapResult(map.kind, .live))
        }
        send { ReplyEncoder.appendSubscribe(id: id, result, as: format, to: &$0) }
    }

    /// The call `vencejo.presence`. It counts as a publication, because it may be pushed to everyone in the room.
    func describeMember(_ id: UInt32, body: ArraySlice<UInt8>) {
        do throws(BodyRefusal) {
            let (channel, data) = try ServerAPI.decodeMemberData(body, limits: edge.protocolLimits)
            let room = RoomName(channel)
            let limit = Int(edge.namespaces[edge.namespaces.row(of: room)].presence.dataBytes)
            guard limit > 0 else {
                return reply(id, ClientError(code: 108, message: "the room's namespace needs presence_data"))
            }
            guard data.count <= limit else { return reply(id, RequestError.messageTooLarge(limit: limit).clientError) }
            if let refusal = rateRefusal(in: room) { return reply(id, refusal) }
            guard edge.broker.describe(self.id, room: room, by: data) else {
                return reply(id, ClientError(code: 103, message: "subscribe to the room first"))
            }
            edge.calledBroker()
            send { ReplyEncoder.appendRPC(id: id, data: [], as: format, to: &$0) }
        } catch {
            reply(id, error.error)
        }
    }
}

extension ClientError {
    static let notKeyed = ClientError(code: 108, message: "the room has no keys: its namespace needs keyed = true")
}

extension PublishRequest {
    /// Converts a request for the broker.
    func change(
        _ key: [UInt8],
        _ mode: TableCall.KeyMode,
        _ rules: TableRules,
        from sender: MessageBody.Sender?
    ) -> PublishCommand {
        let body =
            isRemoval
            ? MessageBody(removing: key, sender: sender).encoded()
            : MessageBody(payload: data, isJSON: !isBinary, tags: tags, sender: sender, key: key).encoded()
        var terms = TableTerms(timeToLive: timeToLive > 0 ? timeToLive : rules.timeToLive, keysMax: rules.keysMax)
        if isRemoval || mode == .ifExists { terms.conditions = [.present(key)] }
        if mode == .ifNew { terms.conditions = [.absent(key)] }
        return PublishCommand(
            room: RoomName(channel),
            producer: producerStamp,
            idempotencyKey: idempotencyKey,
            body: body[...],
            terms: terms
        )
    }
}

extension [Publication] {
    /// Omits changes that are superseded by a later change to the same row key.
    var coalesced: [Publication] {
        var seen: Set<ArraySlice<UInt8>> = []
        return reversed().filter { MessageBody.key(of: $0.body).map { seen.insert($0).inserted } ?? true }.reversed()
    }
}
