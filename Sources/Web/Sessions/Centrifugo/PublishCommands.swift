import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The command `publish`, and the RPCs that do the same with more fields.
struct PublishCommands: CommandHandler {
    /// How a publish is answered. It travels in the request's number, above the command's id.
    enum Reply {
        case command
        /// `vencejo.publish`.
        case call
        /// `vencejo.map_publish` or `vencejo.map_remove`, and what it means if its condition is not met.
        case tableCall(UnmetCondition)

        private static let shift: UInt64 = 35

        fileprivate init(of number: UInt64) {
            let tag = number >> Reply.shift
            self = UnmetCondition(rawValue: tag &- 2).map(Reply.tableCall) ?? (tag == 0 ? .command : .call)
        }

        fileprivate var tag: UInt64 {
            switch self {
            case .command: 0
            case .call: 1 << Reply.shift
            case .tableCall(let condition): (2 + condition.rawValue) << Reply.shift
            }
        }
    }

    let session: CentrifugoSession

    func publish(_ id: UInt32, _ request: PublishRequest, mode: TableCall.KeyMode = .any, reply form: Reply = .command)
    {
        let token = token(of: id, reply: form)
        // Only a request that may have to be changed is copied.
        guard request.mayHaveOptions || edge.correctsPayloads else { return admit(id, request, mode, token) }
        do { admit(id, try prepared(request), mode, token) } catch { reply(id, error) }
    }

    func token(of id: UInt32, reply form: Reply) -> RequestToken {
        RequestToken(session: session.id, command: UInt64(id) | form.tag)
    }

    private func admit(_ id: UInt32, _ request: PublishRequest, _ mode: TableCall.KeyMode, _ token: RequestToken) {
        guard session.gate.mayAskHook(toPublishIn: RoomName(request.channel)) else {
            do { accept(id, request, try session.gate.admit(publishing: request), mode, token) } catch {
                reply(id, error.error)
            }
            return
        }
        askHook(id, request, mode, token)
    }

    @inline(never)
    private func askHook(_ id: UInt32, _ request: PublishRequest, _ mode: TableCall.KeyMode, _ token: RequestToken) {
        session.gate.publish(request) { decision in
            switch decision {
            case .success(let admitted): accept(id, admitted.message, admitted.pass, mode, token)
            case .failure(let refusal): reply(id, refusal.error)
            }
        }
    }

    private func accept(
        _ id: UInt32,
        _ request: PublishRequest,
        _ pass: RoomPass,
        _ mode: TableCall.KeyMode,
        _ token: RequestToken
    ) {
        do throws(ClientError) {
            try submit(request, pass, mode, token)
            session.asked()
        } catch {
            reply(id, error)
        }
    }

    /// Gives the request the form that the publish hook should see.
    @inline(never)
    private func prepared(_ request: PublishRequest) throws(ClientError) -> PublishRequest {
        var request = request
        guard request.unsupported.isEmpty else {
            throw PublishRequest.refusal(of: request.unsupported.map(\.description))
        }
        let (extras, excluded) = (request.extras, ExclusionTag.client(in: request.tags))
        guard extras.user.isEmpty, !extras.skipsHistory, extras.version == 0 else {
            throw ClientError(code: 103, message: "permission denied: only backends set user, skip_history or version")
        }
        guard excluded == nil, extras.excludedClient.isEmpty || session.has(id: extras.excludedClient) else {
            throw ClientError(
                code: 103,
                message: "permission denied: a client can only exclude itself, by exclude_client"
            )
        }
        if let error = edge.policy.refusal(ofExtrasIn: request) { throw error }
        // Otherwise a user could undo what a moderator or the publish hook has tagged.
        guard request.target?.replacesTags != true || identity.isBackend else {
            throw ChangeRefusal.tagsFromClient.clientError()
        }
        session.gate.attribution.correct(&request, client: session.connectionID)
        if request.key != nil, let rules = tableRules(of: request) { request.key = try rowKey(of: request, rules) }
        return request
    }

    private func submit(_ request: PublishRequest, _ pass: RoomPass, _ mode: TableCall.KeyMode, _ token: RequestToken)
        throws(ClientError)
    {
        if let target = request.target { return change(target, by: request, pass, token) }
        if request.key != nil, let rules = tableRules(of: request) {
            return try change(row: request, rules, pass, mode, token)
        }
        if request.hasExtras { return publishWithExtras(request, pass, token) }
        let attribution = session.gate.attribution
        edge.rooms.publish(
            token,
            pass,
            body: attribution.encodedBody(of: request, from: session),
            producer: request.producerStamp,
            idempotencyKey: request.idempotencyKey,
            author: edge.policy.author(attribution.identity, of: request)
        )
    }

    @inline(never)
    private func publishWithExtras(_ request: PublishRequest, _ pass: RoomPass, _ token: RequestToken) {
        let command = request.command(
            from: session.gate.sender(of: request),
            by: edge.policy.author(identity, of: request)
        )
        edge.rooms.publish(token, pass, command, skipsHistory: request.extras.skipsHistory)
    }

    @inline(never)
    private func change(_ target: ChangeTarget, by request: PublishRequest, _ pass: RoomPass, _ token: RequestToken) {
        let (sender, author) = (session.gate.sender(of: request), edge.policy.knownAuthor(identity))
        edge.rooms.change(token, pass, request.command(changing: target, from: sender, by: author))
    }

    // MARK: Keyed rooms

    @inline(never)
    private func change(
        row request: PublishRequest,
        _ rules: TableRules,
        _ pass: RoomPass,
        _ mode: TableCall.KeyMode,
        _ token: RequestToken
    ) throws(ClientError) {
        // The client may have been unsubscribed while the hook was deciding.
        let key = try rowKey(of: request, rules)
        var command = request.change(key, mode, rules, from: session.gate.sender(of: request))
        if rules.clientKey == .client, let row = joinedRow(pass.room) { session.memberships[row].stay.insert(.keyed) }
        // Only backends may keep a key for longer than the namespace says.
        if rules.timeToLive > 0, request.timeToLive > rules.timeToLive { command.terms?.timeToLive = rules.timeToLive }
        command.author = edge.policy.author(identity, of: request)
        edge.rooms.change(token, pass, command)
    }

    private func tableRules(of request: PublishRequest) -> TableRules? {
        edge.namespaces.table(edge.namespaces.row(of: RoomName(request.channel)))
    }

    private func joinedRow(_ room: RoomName) -> Int? {
        session.row(of: room).flatMap { session.memberships[$0].room >= 0 ? $0 : nil }
    }

    private func rowKey(of request: PublishRequest, _ rules: TableRules) throws(ClientError) -> [UInt8] {
        // Removing a missing key consumes no sequence number, which would leave a gap in the producer's sequence.
        guard !request.isRemoval || request.producer == nil else {
            throw ClientError(code: 107, message: "a removal takes an idempotency key, but no producer")
        }
        switch rules.clientKey {
        case .any:
            guard let key = request.key, !key.isEmpty else { throw ClientError(code: 107, message: "key is missing") }
            return key
        case .client:
            // Otherwise nothing would remove the key.
            guard joinedRow(RoomName(request.channel)) != nil else {
                throw ClientError(code: 103, message: "subscribe to the room before you set your key")
            }
            return session.connectionID
        case .user:
            guard identity.isGuest else { return identity.user }
            edge.policy.deny(.publish, RoomName(request.channel), to: identity, because: .anonymousPublish)
            throw ClientError(code: 103, message: "permission denied: keys here are user names, so this needs a token")
        }
    }

    // MARK: Replies

    func published(_ number: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        let id = UInt32(truncatingIfNeeded: number)
        switch result {
        case .success(let outcome): answer(id, outcome, as: Reply(of: number))
        case .failure(let error): reply(id, error.clientError)
        }
    }

    private func answer(_ id: UInt32, _ outcome: PublishOutcome, as form: Reply) {
        if case .marked(let marker) = outcome {
            let result = ServerResult.marked(epoch: marker.epoch, offset: marker.offset)
            return send { ReplyEncoder.appendRPC(id: id, result, as: format, to: &$0) }
        }
        guard let (position, isDuplicate) = outcome.accepted else { return reply(id, outcome.clientError) }
        let (epoch, offset) = (position?.epoch, position?.offset ?? 0)
        send { out in
            if case .command = form {
                ReplyEncoder.appendPublish(
                    id: id,
                    epoch: epoch,
                    offset: offset,
                    isDuplicate: isDuplicate,
                    as: format,
                    to: &out
                )
            } else if case .tableCall(let condition) = form, let result = TableResult(outcome, unmet: condition) {
                ReplyEncoder.appendRPC(id: id, .table(.mapPublish, result), as: format, to: &out)
            } else {
                let result = ServerResult.publish(epoch: epoch, offset: offset, isDuplicate: isDuplicate)
                ReplyEncoder.appendRPC(id: id, result, as: format, to: &out)
            }
        }
    }
}
