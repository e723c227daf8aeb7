import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The command `subscribe`, and the results of subscriptions, which the connect reply has too.
struct SubscribeCommands: CommandHandler {
    let session: CentrifugoSession

    func start(_ id: UInt32, _ request: SubscribeRequest) {
        guard request.unsupported.isEmpty else {
            return reply(id, PublishRequest.refusal(of: request.unsupported.map(\.description)))
        }
        guard !request.data.isEmpty else { return screen(id, request) }
        // Options may come in the data, which SDKs pass on.
        var request = request
        do throws(BodyRefusal) {
            if let wanted = try AcknowledgementRequest(inData: request.data, limits: edge.protocolLimits) {
                request.acknowledgement = wanted
                session.tagsAttempts = true
            }
        } catch {
            return reply(id, ClientError(code: error.error.code, message: "vencejo.ack: " + error.message))
        }
        request.readOptionsFromData()
        screen(id, request)
    }

    /// Checks the request's options, and whether the client may read the room.
    private func screen(_ id: UInt32, _ request: SubscribeRequest) {
        let room = RoomName(request.channel)
        if room.endsInStar || request.isPrefix == true, PrefixCommands(session: session).handles(id, request) { return }
        if let error = refusal(ofOptionsIn: request) { return reply(id, error) }
        guard edge.throttle.admitsSubscribe(to: room) else {
            return reply(id, edge.policy.shed(.read, room, of: identity))
        }
        var token: RoomGrant?
        do throws(TokenRefusal) {
            if !request.token.isEmpty {
                token = try TokenCommands(session: session).grant(of: request.token, for: room)
            }
        } catch {
            return reply(id, error.subscriptionError)
        }
        guard request.map.kind == .none else { return session.maps.step(id, request, token: token) }
        guard token == nil else { return subscribe(id, request, grant: token) }
        if session.gate.mayAskHook { return askHook(id, request) }
        // A client that is refused must keep its filters and its server-side subscription.
        if request.filter != nil || session.hasUsedFilters || session.row(of: room) != nil {
            do { try session.gate.screenSubscription(to: room) } catch { return reply(id, error.error) }
            return subscribe(id, request, grant: nil)
        }
        var options = options(for: request)
        let membership = membership(id, request, grant: nil, &options)
        do { try session.tryToJoin(membership, &options) } catch { reply(id, error.error) }
    }

    /// Not inlined, or every subscribe would copy its request for the closure.
    @inline(never)
    private func askHook(_ id: UInt32, _ request: SubscribeRequest) {
        guard !session.gate.isOverdue else { return reply(id, .overdueSubscribe) }
        session.gate.subscribe(to: RoomName(request.channel), data: request.data) { decision in
            switch decision {
            case .success(let grant): subscribe(id, request, grant: grant)
            case .failure(let refusal): reply(id, refusal.error)
            }
        }
    }

    private func refusal(ofOptionsIn request: SubscribeRequest) -> ClientError? {
        if let error = filterRefusal(of: request) { return error }
        if request.isFolded, request.acknowledgement != nil || request.map.kind != .none {
            return ClientError(code: 108, message: "a folded subscription can be neither a consumer nor a map")
        }
        if request.filtersChanges, !request.isFolded {
            return ClientError(code: 108, message: "vencejo.filter_changes needs vencejo.folded")
        }
        guard let wanted = request.acknowledgement else { return nil }
        return session.consumers.refusal(of: wanted, in: RoomName(request.channel))
    }

    private func filterRefusal(of request: SubscribeRequest) -> ClientError? {
        guard let filter = request.filter else { return nil }
        if case .failure(let error) = filter { return error }
        if request.acknowledgement != nil { return .filteredConsumer }
        if request.map.kind != .none { return request.map.kind == .keys ? nil : .unfilterable("in a list of members") }
        return edge.namespaces[edge.namespaces.row(of: RoomName(request.channel))].filterRefusal
    }

    /// Subscribes a client that may read the room.
    func subscribe(_ id: UInt32, _ request: SubscribeRequest, grant: RoomGrant?) {
        let name = RoomName(request.channel)
        guard request.acknowledgement == nil || session.gate.filter(in: name, grant: grant?.terms) == nil else {
            return reply(id, .filteredConsumer)
        }
        var options = options(for: request)
        var stay = ClientSession.Membership.Stay.none
        if let row = session.row(of: name) {
            guard session.memberships[row].isServerSide else { return reply(id, .alreadySubscribed) }
            do { stay = try session.takeOver(row) } catch { return reply(id, error.error) }
            options.takesOver = true
        }
        if case .success(let tags)? = request.filter {
            let filter = SubscriptionFilter(tags: tags, coversChanges: request.filtersChanges)
            session.filters.prepare(filter, in: name, &options)
        } else if session.hasUsedFilters {
            session.filters.prepare(nil, in: name, &options)
        }
        var membership = membership(id, request, grant: grant, &options)
        membership.stay = stay
        session.join(membership, options)
    }

    private func options(for request: SubscribeRequest) -> SubscribeOptions {
        var options = SubscribeOptions(request)
        options.timeout = .brief
        if request.isFolded { options.fold() }
        return options
    }

    private func membership(
        _ id: UInt32,
        _ request: SubscribeRequest,
        grant: RoomGrant?,
        _ options: inout SubscribeOptions
    )
        -> ClientSession.Membership
    {
        var membership = session.membership(RoomName(request.channel), for: UInt64(id), isServerSide: false)
        session.admit(&membership, by: grant)
        membership.map = request.map.kind
        apply(request, to: &membership, &options)
        return membership
    }

    /// Subscribes the client to a room that the server has chosen.
    ///
    /// - Parameter known: what the client has said about the room in its connect command.
    func join(_ name: RoomName, known: SubscribeRequest? = nil, for number: UInt64) {
        var membership = session.membership(name, for: number, isServerSide: true)
        var options = SubscribeOptions()
        if let known {
            options = SubscribeOptions(known)
            apply(known, to: &membership, &options)
        }
        options.timeout = .endless
        session.join(membership, options)
    }

    private func apply(
        _ request: SubscribeRequest,
        to membership: inout ClientSession.Membership,
        _ options: inout SubscribeOptions
    ) {
        let isServerSide = membership.isServerSide
        membership.recovers = request.recover
        membership.rejectsUnrecovered = request.rejectsUnrecovered || membership.map == .keys
        membership.wantsJoinLeave = request.wantsJoinLeave
        if options.isFolded { membership.isFolded = true }
        if let wanted = request.acknowledgement,
            !isServerSide
                || session.consumers.refusal(of: wanted, in: membership.name) == nil
                    && identity.filter(in: membership.name) == nil
        {
            let most = edge.configuration.ackWindow
            let window = wanted.window == 0 ? most : min(wanted.window, most)
            options.ackWindow = window
            options.maxAttempts = session.consumers.redeliveryRules(of: membership)?.lastAttempt ?? .max
            options.author = edge.policy.cursorAuthor(identity)
            let isOwn = identity.isAuthenticated && !wanted.isShared && !wanted.cursor.isEmpty
            options.consumer = ConsumerName.make(wanted.cursor, of: isOwn ? identity.user : [])
            membership.ackWindow = window
            membership.cursor = Array(wanted.cursor)
            membership.sharesCursor = wanted.isShared
        }
        // The deltas of a map would be by key, a consumer gets messages again, and folded ones are not in the log.
        if request.wantsDeltas, !isServerSide, membership.map == .none, membership.ackWindow == nil,
            !options.isFolded
        {
            membership.wantsDeltas = edge.namespaces[membership.namespace].hasDeltas
        }
    }

    func joined(_ id: UInt32, _ name: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        switch result {
        case .success(let success):
            guard let membership = session.enter(name, success) else { return }
            var (answer, rest) = describe(success, to: membership)
            if membership.rejectsUnrecovered, !usesCache(membership), success.isStored, answer.wasRecovering,
                !answer.recovered
            {
                session.leave(name)
                return reply(id, .unrecoverablePosition)
            }
            if session.hasUsedFilters, !session.filters.begin(in: name, success) {
                session.leave(name)
                return reply(id, .tooManyFilters)
            }
            if membership.map == .keys { session.maps.passRows(of: name, to: success.room) }
            if membership.wantsDeltas, let row = session.row(of: name) {
                // Missed publications follow the reply, so that they are deltas too.
                session.memberships[row].wantsDeltas = false
                answer.hasDeltas = true
                DeltaStamp.begin(in: success.room, for: session)
            } else {
                fill(&answer, from: &rest, room: success.room)
                // The server's filter has hidden the latest message.
                if rest.isEmpty, answer.publications.isEmpty, !success.publications.isEmpty, usesCache(membership) {
                    answer.recovered = false
                }
            }
            if membership.map == .keys {
                // The SDK only passes the table that it has read to the application if `recovered` is false.
                answer.recovered = membership.recovers
                answer.wasRecovering = membership.recovers
                answer.map = MapResult(.keys, .live)
            }
            if let gap = success.gap {
                session.send(gap, name.bytes, epoch: success.epoch)
                session.edge.diagnostics.missed(gap, of: membership, for: session)
            }
            let bytes = answer.publications.indices.reduce(120) { $0 + answer.publications[$1].data.count + 80 }
            session.sendRequested(expecting: bytes) {
                ReplyEncoder.appendSubscribe(id: id, answer, as: format, to: &$0)
            }
            session.dataWasSent(of: name, inMembership: membership.hasData)
            session.appear(in: name)
            if !rest.isEmpty { session.deliver(rest, room: success.room) }
        case .failure(let error):
            session.failed(toJoin: name)
            reply(id, error.clientError)
        }
    }

    /// With cache recovery, `recovered` only says whether the client has the latest message.
    private func usesCache(_ membership: ClientSession.Membership) -> Bool {
        edge.namespaces[membership.namespace].recovery != .stream && membership.ackWindow == nil
            && membership.map == .none
    }

    /// Returns the protocol's result, and the publications that follow it.
    @inline(__always)
    func describe(
        _ success: Hubs.SubscribeResult,
        to membership: ClientSession.Membership
    ) -> (ClientProtocol.SubscribeResult, ArraySlice<Publication>) {
        var result = ClientProtocol.SubscribeResult()
        if let window = membership.ackWindow {
            result.acknowledgement = AcknowledgementGrant(
                cursor: membership.cursor[...],
                window: window,
                offset: (success.publications.first?.offset ?? success.offset + 1) - 1
            )
        }
        if membership.hasData { result.data = session.encoded(membership.details.data) }
        if membership.tokenEnd != nil { result.timeToLive = session.expiry.timeToLive(of: membership) }
        result.expires = result.timeToLive > 0
        result.wasRecovering = success.wasRecovering || membership.recovers
        if success.isStored {
            // A client without a position that gets the room from its first message on has not missed anything either.
            let isWhole = membership.recovers && success.gap == nil && success.offset == 0
            result.recovered = success.recovered || isWhole && !usesCache(membership)
            result.recoverable = true
            result.positioned = true
            result.epoch = success.epoch
            result.offset = success.offset
        }
        return (result, success.publications[...])
    }

    /// Moves missed publications into the result, but only if they continue the client's position without a gap.
    /// Otherwise SDKs skip those of a server-side room, and still keep the new offset. Publications that would fill the
    /// queue stay out too, since a reply is never dropped. The rest follows as normal publications.
    ///
    /// - Parameter used: what other rooms have put into the same reply.
    /// - Returns: what this room has put into it.
    @discardableResult
    func fill(
        _ result: inout ClientProtocol.SubscribeResult,
        from rest: inout ArraySlice<Publication>,
        room: HubRoomID,
        after used: Int = 0
    ) -> Int {
        guard result.recovered, !rest.isEmpty else { return 0 }
        let (queue, encoding) = (edge.queueBytes, encoding)
        let allowed = min(queue / 4, queue / 2 - session.waitingBytes - used)
        var budget = allowed
        result.publications.reserveCapacity(min(rest.count, max(0, budget) / 128))
        while let next = rest.first, next.body.count + 128 <= budget {
            rest.removeFirst()
            result.offset = next.offset
            guard let next = edge.dispatcher.offer(next, room: room, to: session) else { continue }
            budget -= next.body.count + 128
            guard var outgoing = edge.dispatcher.outgoing(next, room: room, for: session) else { continue }
            outgoing.attempt = session.attempt(at: next.offset, in: room)
            result.publications.append(encoding.tagged(outgoing, withAttempt: session.tagsAttempts))
        }
        return allowed - budget
    }
}

extension ClientError {
    static let overdueSubscribe = ClientError(
        code: 111,
        message: "busy: earlier subscriptions of this connection have taken too long, try again",
        isTemporary: true
    )
}
