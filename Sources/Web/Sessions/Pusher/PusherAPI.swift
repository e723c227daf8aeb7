import Access
import ClientProtocol
import HTTP
import JSON
import Rooms

/// One request to Pusher's HTTP API. It is translated into calls of the server API, and so shares their limits.
final class PusherAPI {
    private let request: HTTPRequest
    private let app: PusherApp
    private let query: PusherSignedRequest
    /// The users of a presence channel, while its pages are being read.
    private var users: Set<[UInt8]> = []
    private var unreached: [String] = []

    private init(_ request: HTTPRequest, _ app: PusherApp, _ query: PusherSignedRequest) {
        self.request = request
        self.app = app
        self.query = query
    }

    static func routes(to apps: [PusherApp]) -> [HTTPRoute] {
        let byID = Dictionary(uniqueKeysWithValues: apps.map { (ArraySlice($0.settings.id.utf8), $0) })
        let standard = HTTPRoute(prefix: "/apps/", methods: "GET, POST") { request in
            let path = request.head.rawPath.split(separator: UInt8(ascii: "/")).dropFirst()
            guard let app = byID[path.first ?? []] else {
                return request.refuse(.notFound, "no [[pusher_app]] has this id")
            }
            accept(request, to: app, Array(path.dropFirst()))
        }
        // Pusher's Python library leaves the app out of the path of `terminate_connections`.
        let users = HTTPRoute(prefix: "/users/", methods: "POST") { request in
            let key = (try? request.head.queryValue("auth_key")) ?? []
            guard let app = apps.first(where: { $0.settings.key.utf8.elementsEqual(key) }) else {
                return request.refuse(.unauthorized, "no [[pusher_app]] has this auth_key", as: .credentials)
            }
            accept(request, to: app, request.head.rawPath.split(separator: UInt8(ascii: "/")))
        }
        return [standard, users]
    }

    private static func accept(_ request: HTTPRequest, to app: PusherApp, _ path: [ArraySlice<UInt8>]) {
        do throws(PusherError) {
            let api = PusherAPI(request, app, try PusherSignedRequest(request.head, to: app, at: request.edge.wall))
            request.readBody(limit: request.edge.configuration.httpBody) { api.serve(path, $0) }
        } catch {
            refuse(request, to: app, error)
        }
    }

    private static func refuse(_ request: HTTPRequest, to app: PusherApp, _ error: PusherError) {
        // The error for a wrong signature quotes the request, which does not belong in the log.
        let cause = "Pusher app \(app.settings.id): \(error.code == nil ? error.message : "invalid signature")"
        request.refuse(.unauthorized, error.message, as: .credentials, because: cause)
    }

    private func serve(_ path: [ArraySlice<UInt8>], _ body: [UInt8]) {
        do throws(PusherError) {
            try query.verify(body: body)
        } catch {
            return PusherAPI.refuse(request, to: app, error)
        }
        do throws(PusherError) { try dispatch(path, body) } catch { fail(.badRequest, error.message) }
    }

    private func dispatch(_ path: [ArraySlice<UInt8>], _ body: [UInt8]) throws(PusherError) {
        let pattern = path.enumerated().map { $0 == 1 ? "*" : String(decoding: $1, as: UTF8.self) }
        let name = path.count > 1 ? try PusherSignedRequest.decoded(path[1], plusIsSpace: false) : []
        let attributes = try PusherChannelInfo.attributes([query["info"] ?? []])
        switch (request.head.method, pattern.joined(separator: "/")) {
        case (.post, "events"): try trigger(PusherTrigger.decode(event: body), respond: PusherResponse.channels)
        case (.post, "batch_events"): try trigger(PusherTrigger.decode(batch: body), respond: PusherResponse.batch)
        case (.post, "users/*/terminate_connections"): try terminate(user: name)
        case (.get, "channels"): try listChannels(startingWith: query["filter_by_prefix"] ?? [], attributes)
        case (.get, "channels/*"):
            let channel = try PusherChannel(name)
            if attributes.contains(.userCount) { try expectPresence(channel) }
            let info = PusherChannelInfo(channel, attributes.union([.occupied]))
            count([info]) { [self] in respond($0[0].json) }
        case (.get, "channels/*/users"):
            let channel = try PusherChannel(name)
            try expectPresence(channel)
            listUsers(in: app.room(of: channel), from: 0)
        default:
            fail(
                .notFound,
                "there are POST events, batch_events and users/ID/terminate_connections, and GET channels, "
                    + "channels/NAME and channels/NAME/users"
            )
        }
    }

    private func expectPresence(_ channel: PusherChannel?) throws(PusherError) {
        guard channel?.kind == .presence else {
            throw PusherError(
                "only presence channels have users: the name or filter_by_prefix must begin with presence-"
            )
        }
        guard app.settings.hasPresence else { throw PusherError("Redis mode has no presence") }
    }

    // MARK: Events

    private typealias Encoder = ([PusherChannelInfo]) -> [UInt8]

    private func trigger(_ triggers: [PusherTrigger], respond encode: @escaping Encoder) throws(PusherError) {
        let edge = request.edge
        var calls: [ServerCall] = []
        var batches: [Int32: (room: RoomName, count: Int)] = [:]
        // One bad event fails the request before any is published.
        for trigger in triggers {
            try app.expectRoom(of: trigger.channel, toFit: edge.configuration.roomNameBytes)
            let room = app.room(of: trigger.channel)
            let namespace = edge.namespaces.row(of: room)
            batches[namespace, default: (room, 0)].count += 1
            let limit = edge.namespaces[namespace].maxMessageSize
            guard trigger.data.count <= limit else {
                edge.policy.deny(.publish, room, to: backend, because: .messageSize)
                return fail(.contentTooLarge, "the event has \(trigger.data.count) bytes, and the limit is \(limit)")
            }
            calls.append(.publish(trigger.event.request(toPublish: trigger.data, in: room.bytes)))
        }
        for batch in batches.values where batch.count > 1 {
            do { try edge.gate.checkBurst(of: batch.count, in: batch.room, by: backend) } catch {
                return fail(error.status, error.error.message)
            }
        }
        let channels = triggers.map { PusherChannelInfo($0.channel, $0.attributes) }
        let wantsInfo = channels.contains { !$0.attributes.isEmpty }
        // The counts come first, so that their failure cannot make a backend repeat events that were published.
        count(channels) { [self] counted in
            run(calls) { [self] _ in respond(wantsInfo ? encode(counted) : PusherResponse.empty) }
        }
    }

    private func terminate(user id: [UInt8]) throws(PusherError) {
        guard PusherUser.isID(id[...]), String(validating: id, as: UTF8.self) != nil else {
            throw PusherError("no user can have this id")
        }
        askNodes(.disconnect, "user", app.qualified(user: id)) { [self] _ in
            respond(PusherResponse.empty)
        }
    }

    // MARK: Channels

    private func listChannels(startingWith prefix: [UInt8], _ attributes: Set<PusherChannelInfo.Attribute>)
        throws(PusherError)
    {
        if attributes.contains(.userCount) { try expectPresence(try? PusherChannel(prefix)) }
        countSubscriptions(startingWith: prefix) { [self] counts in
            var channels: [PusherChannelInfo] = []
            for (channel, count) in counts where channel.kind != .user && channel.name.starts(with: prefix) {
                channels.append(PusherChannelInfo(channel, attributes, subscriptions: count))
            }
            channels.sort { $0.channel.name.lexicographicallyPrecedes($1.channel.name) }
            countUsers(channels) { [self] in respond(PusherResponse.channels($0)) }
        }
    }

    /// Fills in the counts that were requested.
    private func count(_ channels: [PusherChannelInfo], then done: @escaping ([PusherChannelInfo]) -> Void) {
        let names = channels.filter(\.needsSubscriptions).map(\.channel.name)
        guard var common = names.first else { return countUsers(channels, then: done) }
        for name in names { common = zip(common, name).prefix { $0 == $1 }.map(\.0) }
        countSubscriptions(startingWith: common) { [self] counts in
            let counted = channels.map {
                PusherChannelInfo($0.channel, $0.attributes, subscriptions: counts[$0.channel] ?? 0)
            }
            countUsers(counted, then: done)
        }
    }

    /// The result may include further channels of the app.
    private func countSubscriptions(startingWith prefix: [UInt8], then done: @escaping ([PusherChannel: Int]) -> Void) {
        // Other bytes could have a meaning in a pattern.
        let literal = app.settings.roomPrefix + prefix.prefix(while: PusherChannel.isNameByte)
        let pattern = Array(literal.prefix(request.edge.configuration.roomNameBytes - 1)) + [UInt8(ascii: "*")]
        askNodes(.channels, "pattern", pattern) { [app] report in
            var counts: [PusherChannel: Int] = [:]
            for (room, count) in report.rooms {
                if let channel = app.channel(of: RoomName(room)) { counts[channel] = count }
            }
            done(counts)
        }
    }

    private func countUsers(_ channels: [PusherChannelInfo], then done: @escaping ([PusherChannelInfo]) -> Void) {
        let indices = channels.indices.filter { channels[$0].needsUsers }
        run(indices.map { .presenceStats(channel: app.room(of: channels[$0].channel).bytes) }) { results in
            var counted = channels
            for case (let index, .presenceStats(_, let users)) in zip(indices, results) { counted[index].users = users }
            done(counted)
        }
    }

    private func listUsers(in room: RoomName, from cursor: UInt64) {
        var page = PageRequest()
        page.cursor = cursor
        run([.presence(channel: room.bytes, page)]) { [self] results in
            guard case .presence(let members, let next) = results[0] else { preconditionFailure("not a page") }
            for member in members where !member.user.isEmpty { users.insert(Array(member.user)) }
            if let next { return listUsers(in: room, from: next) }
            respond(PusherResponse.users(users.sorted { $0.lexicographicallyPrecedes($1) }))
        }
    }

    // MARK: The server API

    private var backend: Identity {
        var identity = Identity(isBackend: true)
        identity.address = request.clientAddress
        return identity
    }

    /// Starts the calls in order. If one fails, its error is the response and `done` is not called.
    private func run(_ calls: [ServerCall], then done: @escaping ([ServerResult]) -> Void) {
        guard !calls.isEmpty else { return done([]) }
        request.call(.batch(calls, isParallel: true), by: backend) { [self] outcome in
            switch outcome {
            case .success(.batch(let outcomes)):
                let results = outcomes.compactMap { try? $0.get() }
                for case (let index, .failure(let error)) in outcomes.enumerated() {
                    let scope =
                        results.isEmpty ? "" : "\(results.count) of \(calls.count) succeeded; at index \(index): "
                    return fail(ServerCalls.Failure(error).status, scope + error.message)
                }
                done(results)
            case .success: preconditionFailure("a batch has the result of a batch")
            case .failure(let failure): fail(failure.status, failure.error.message)
            }
        }
    }

    private func askNodes(
        _ method: ServerMethod,
        _ field: String,
        _ value: [UInt8],
        then done: @escaping (SessionReport) -> Void
    ) {
        var body = Array(#"{"\#(field)":"#.utf8)
        JSONWriter.append(text: value[...], to: &body)
        body.append(UInt8(ascii: "}"))
        guard let call = try? SessionCall(method, body[...], limits: request.edge.protocolLimits) else {
            return fail(.badRequest, "the \(field) is too long")
        }
        run([.sessions(call)]) { [self] results in
            guard case .sessions(_, let report) = results[0] else { preconditionFailure("not a report") }
            unreached = report.unreached
            done(report)
        }
    }

    /// A node that is down must not make the API fail on the others, so the response only names it.
    private func respond(_ body: [UInt8]) {
        request.respond(.ok, body: PusherResponse.naming(unreached: unreached, in: body))
    }

    private func fail(_ status: HTTPStatus, _ message: String) {
        let headers: HTTPHeaders = status == .tooManyRequests ? [("Retry-After", "1")] : []
        request.reject(status, headers: headers, body: PusherResponse.error(message))
    }
}
