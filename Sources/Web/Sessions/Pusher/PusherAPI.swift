import Access
import ClientProtocol
import HTTP
import JSON
import Rooms

/// One request to Pusher's HTTP API. It is translated into calls of the server API, and so shares their limits.
final class PusherAPI {
    /// Each pattern makes all nodes scan their connections.
    private static let cheapPatterns = 4

    private let request: HTTPRequest
    private let app: PusherApp
    private let query: PusherSignedRequest
    /// The users of a presence channel, while its pages are being read.
    private var users: Set<[UInt8]> = []
    private var unreached: Set<String> = []

    private init(_ request: HTTPRequest, _ app: PusherApp, _ query: PusherSignedRequest) {
        self.request = request
        self.app = app
        self.query = query
    }

    static func routes(to apps: [PusherApp], under prefix: String) -> [HTTPRoute] {
        let byID = Dictionary(uniqueKeysWithValues: apps.map { (ArraySlice($0.settings.id.utf8), $0) })
        let standard = HTTPRoute(prefix: prefix + "/apps/", methods: "GET, POST") { request in
            let path = request.head.rawPath.dropFirst(prefix.utf8.count)
            let segments = path.split(separator: UInt8(ascii: "/")).dropFirst()
            guard let app = byID[segments.first ?? []] else {
                return request.refuse(.notFound, "no [[pusher_app]] has this id")
            }
            accept(request, to: app, under: prefix, Array(segments.dropFirst()))
        }
        // Pusher's Python library leaves the app out of the path of `terminate_connections`.
        let users = HTTPRoute(prefix: prefix + "/users/", methods: "POST") { request in
            let key = (try? request.head.queryValue("auth_key")) ?? []
            guard let app = apps.first(where: { $0.settings.key.utf8.elementsEqual(key) }) else {
                return request.refuse(.unauthorized, "no [[pusher_app]] has this auth_key", as: .credentials)
            }
            let path = request.head.rawPath.dropFirst(prefix.utf8.count)
            accept(request, to: app, under: prefix, path.split(separator: UInt8(ascii: "/")))
        }
        return [standard, users]
    }

    private static func accept(
        _ request: HTTPRequest,
        to app: PusherApp,
        under prefix: String,
        _ path: [ArraySlice<UInt8>]
    ) {
        do throws(PusherError) {
            let query = try PusherSignedRequest(request.head, to: app, under: prefix, at: request.edge.wall)
            let api = PusherAPI(request, app, query)
            request.readBody(limit: request.edge.configuration.httpBody) { api.serve(path, $0) }
        } catch {
            refuse(request, to: app, error)
        }
    }

    private static func refuse(_ request: HTTPRequest, to app: PusherApp, _ error: PusherError) {
        // The error for a wrong signature quotes the request, which does not belong in the log.
        let cause = "Pusher app \(app.settings.id): \(error.code == nil ? error.message : "invalid signature")"
        if error.code != nil { request.edge.metrics.countAPIKey(isValid: false) }
        request.refuse(.unauthorized, error.message, as: .credentials, because: cause)
    }

    private func serve(_ path: [ArraySlice<UInt8>], _ body: [UInt8]) {
        do throws(PusherError) {
            try query.verify(body: body)
        } catch {
            return PusherAPI.refuse(request, to: app, error)
        }
        request.edge.metrics.countAPIKey(isValid: true)
        do throws(PusherError) { try dispatch(path, body) } catch { fail(.badRequest, error.message) }
    }

    private func dispatch(_ path: [ArraySlice<UInt8>], _ body: [UInt8]) throws(PusherError) {
        let pattern = path.enumerated().map { $0 == 1 ? "*" : String(decoding: $1, as: UTF8.self) }
        let name = path.count > 1 ? Array(try PusherSignedRequest.decoded(path[1], plusIsSpace: false)) : []
        let attributes = try PusherChannelInfo.attributes([query["info"] ?? []])
        switch (request.head.method, pattern.joined(separator: "/")) {
        case (.post, "events"): try trigger(PusherTrigger.decode(event: body), respond: PusherResponse.channels)
        case (.post, "batch_events"): try trigger(PusherTrigger.decode(batch: body), respond: PusherResponse.batch)
        case (.post, "users/*/terminate_connections"): try terminate(user: name)
        case (.get, "channels"): try listChannels(startingWith: query["filter_by_prefix"] ?? [], attributes)
        case (.get, "channels/*"):
            let channel = try PusherChannel(name)
            let info = PusherChannelInfo(channel, attributes.union([.occupied]))
            if info.needsUsers { try expectPresence(channel) }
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

    private func expectPresence(_ channel: PusherChannel) throws(PusherError) {
        guard channel.kind == .presence else {
            throw PusherError("only presence channels have users: the name must begin with presence-")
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
        guard let call = sessionCall(.disconnect, "user", app.qualified(user: id)) else {
            throw PusherError("the user is too long")
        }
        run([call]) { [self] _ in
            guard !unreached.isEmpty else { return respond(PusherResponse.empty) }
            let nodes = unreached.sorted().joined(separator: ", ")
            fail(.serviceUnavailable, "the user may still be connected to \(nodes), which did not answer: try again")
        }
    }

    // MARK: Channels

    private func listChannels(startingWith prefix: [UInt8], _ attributes: Set<PusherChannelInfo.Attribute>)
        throws(PusherError)
    {
        if attributes.contains(.userCount), let channel = try? PusherChannel(prefix), channel.kind == .presence {
            try expectPresence(channel)
        }
        run(searches(for: [pattern(startingWith: prefix)])) { [self] results in
            var channels: [PusherChannelInfo] = []
            for (channel, count) in subscriptions(in: results)
            where channel.kind != .user && channel.name.starts(with: prefix) {
                channels.append(PusherChannelInfo(channel, attributes, subscriptions: count))
            }
            channels.sort { $0.channel.name.lexicographicallyPrecedes($1.channel.name) }
            countUsers(channels) { [self] in respond(PusherResponse.channels($0)) }
        }
    }

    /// Fills in the counts that were requested.
    private func count(_ channels: [PusherChannelInfo], then done: @escaping ([PusherChannelInfo]) -> Void) {
        func fillIn(_ results: [ServerResult]) {
            let counts = subscriptions(in: results)
            let counted = channels.map {
                PusherChannelInfo($0.channel, $0.attributes, subscriptions: counts[$0.channel] ?? 0)
            }
            countUsers(counted, then: done)
        }
        let names = channels.filter(\.needsSubscriptions).map(\.channel.name)
        let rooms: [[UInt8]] = names.map { app.settings.roomPrefix + $0 }
        let exact = searches(for: ChannelPattern.covering(rooms, bytes: request.edge.configuration.roomNameBytes))
        guard exact.count > PusherAPI.cheapPatterns, var common = names.first else { return run(exact, then: fillIn) }
        // One scan for their common prefix costs less, but fails if too many other channels have it.
        for name in names { common = zip(common, name).prefix { $0 == $1 }.map(\.0) }
        let rough = searches(for: [pattern(startingWith: common)])
        request.call(.batch(rough, isParallel: true), by: backend) { [self] outcome in
            guard case .success(.batch(let outcomes)) = outcome, case .success(let result)? = outcomes.first else {
                return run(exact, then: fillIn)
            }
            noteUnreached(in: [result])
            fillIn([result])
        }
    }

    /// It may match further channels of the app.
    private func pattern(startingWith prefix: [UInt8]) -> [UInt8] {
        // Other bytes could have a meaning in a pattern.
        let literal = app.settings.roomPrefix + prefix.prefix(while: PusherChannel.isNameByte)
        return Array(literal.prefix(request.edge.configuration.roomNameBytes - 1)) + [UInt8(ascii: "*")]
    }

    private func searches(for patterns: [[UInt8]]) -> [ServerCall] {
        patterns.map { sessionCall(.channels, "pattern", $0) ?? .invalid(.internalError) }
    }

    private func subscriptions(in results: [ServerResult]) -> [PusherChannel: Int] {
        var counts: [PusherChannel: Int] = [:]
        for case .sessions(_, let report) in results {
            for (room, count) in report.rooms {
                if let channel = app.channel(of: RoomName(room)) { counts[channel] = count }
            }
        }
        return counts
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
                noteUnreached(in: results)
                done(results)
            case .success: preconditionFailure("a batch has the result of a batch")
            case .failure(let failure): fail(failure.status, failure.error.message)
            }
        }
    }

    /// Returns a call that goes to all nodes, or nil if the value is not allowed.
    private func sessionCall(_ method: ServerMethod, _ field: String, _ value: [UInt8]) -> ServerCall? {
        var body = Array(#"{"\#(field)":"#.utf8)
        JSONWriter.append(text: value[...], to: &body)
        body.append(UInt8(ascii: "}"))
        guard let call = try? SessionCall(method, body[...], limits: request.edge.protocolLimits) else { return nil }
        return .sessions(call)
    }

    private func noteUnreached(in results: [ServerResult]) {
        for case .sessions(_, let report) in results { unreached.formUnion(report.unreached) }
    }

    /// A node that is down must not make a query fail on the others, so the response only names it.
    private func respond(_ body: [UInt8]) {
        request.respond(.ok, body: PusherResponse.naming(unreached: Array(unreached), in: body))
    }

    private func fail(_ status: HTTPStatus, _ message: String) {
        let headers: HTTPHeaders = status == .tooManyRequests ? [("Retry-After", "1")] : []
        request.reject(status, headers: headers, body: PusherResponse.error(message))
    }
}
