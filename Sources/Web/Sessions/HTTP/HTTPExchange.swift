import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import WebSocket

/// The HTTP requests of one connection: any number of calls of the server API, or an upgrade to a WebSocket.
final class HTTPExchange {
    private enum Phase {
        /// Waits for the head of a request. `isFirst` means that nothing was received yet, `isResting` that the last
        /// request is finished.
        case head(isFirst: Bool, isResting: Bool)
        /// Waits for the body of a call.
        case body(HTTPBodyReader)
        /// Waits for the broker's answer. Nothing is read in the meantime.
        case answering
    }

    private static let centrifugoPath = "/connection/websocket"
    private static let plainPath = "/ws"
    private static let apiPath = "/api"
    private static let apiPaths = ServerMethod.allCases.map { (method: $0, path: "/api/" + $0.rawValue) }

    private unowned let connection: ClientConnection
    private let edge: ClientEdge
    private var phase = Phase.head(isFirst: true, isResting: false)
    /// Why the token in the upgrade request is no longer valid. The client may still send a new one.
    private var outdated: TokenRefusal?
    private var parser: HTTPRequestParser
    /// When the current request, or the pause between two requests, must be over.
    private var deadline: Instant
    /// The session at the broker for this connection's calls.
    private(set) var session: SessionID?
    private var calls: ServerCalls

    /// The connection has ended. An answer that comes later has no effect.
    private var isOver = false

    // State of the current request.
    private var head: HTTPRequestHead?
    /// Nil if the body names it.
    private var method: ServerMethod?
    /// The request had the API key.
    private var isTrusted = false
    /// The address of the client whose body is being read, if it is audited or has no key.
    private var sender = ""
    private var responseForm = ResponseForm()

    init(_ connection: ClientConnection) {
        self.connection = connection
        edge = connection.edge
        calls = ServerCalls(edge)
        parser = HTTPRequestParser(byteLimit: edge.configuration.httpHead)
        deadline = edge.now + edge.configuration.handshakeTimeout
        edge.timers.arm(connection, at: deadline)
    }

    var isAnswering: Bool { if case .answering = phase { true } else { false } }

    /// True if there is no current request.
    var isIdle: Bool {
        if case .head(let isFirst, let isResting) = phase { isFirst || isResting } else { false }
    }

    /// The connection ends, or becomes a WebSocket.
    func end() {
        isOver = true
        guard let session else { return }
        self.session = nil
        edge.sessions.closeAPISession(session)
    }

    /// Does the work that is due, and returns when to call it again.
    func onTimer() -> Instant {
        if isAnswering { return .distantFuture }
        if deadline > edge.now { return deadline }
        // A client that has sent nothing (a browser's spare connection, or a load balancer's probe) gets no response.
        // It would take that for the answer to its first request.
        if isIdle { connection.end(waitsForPeer: false) } else { refuse(.requestTimeout, "the request took too long") }
        return .distantFuture
    }

    // MARK: Requests

    /// Handles the next part of a request at the start of `raw`, and returns its size. Returns nil if more data is
    /// needed, or if an answer has to be sent first.
    func take(_ raw: UnsafeRawBufferPointer) -> Int? {
        switch phase {
        case .head: return raw.isEmpty ? nil : takeHead(raw)
        case .body(var reader):
            // Drops the reference to the reader, so that its buffer grows in place.
            phase = .answering
            return takeBody(raw, &reader)
        case .answering: return nil
        }
    }

    private func takeHead(_ raw: UnsafeRawBufferPointer) -> Int? {
        // Old clients send an extra line break after a body (RFC 9112, 2.2).
        if raw[0] == UInt8(ascii: "\r") {
            guard raw.count > 1 else { return nil }
            if raw[1] == UInt8(ascii: "\n") { return 2 }
        }
        if case .head(_, isResting: true) = phase {
            deadline = edge.now + edge.configuration.handshakeTimeout
            edge.timers.arm(connection, at: deadline)
        }
        phase = .head(isFirst: false, isResting: false)
        do throws(HTTPError) {
            guard let head = try parser.parse(raw) else { return nil }
            responseForm = ResponseForm(head)
            route(head)
            return head.byteCount
        } catch {
            refuse(error.status, error.reason)
            return raw.count
        }
    }

    private func route(_ head: HTTPRequestHead) {
        self.head = head
        let isCentrifugo = head.isPath(HTTPExchange.centrifugoPath)
        let isUpgrade = isCentrifugo || head.isPath(HTTPExchange.plainPath)
        // Checked first, so that one address cannot exhaust the node's rate limit or keep it busy verifying tokens.
        if isUpgrade, edge.configuration.addressQuota?.takeUpgrade(from: clientAddress(head), at: edge.now) == false {
            return refuseSurplus("this address connects too often")
        }
        // During a drain, connections that were accepted earlier may still publish.
        let isRefused =
            connection.admission == .refused || isUpgrade && (edge.isDraining || !edge.admission.takeUpgrade())
        if isRefused || connection.admission == .redirected {
            // A redirect reveals an internal address of the cluster, so it is only sent if `redirectAbove` is set.
            // Centrifugo's SDKs cannot follow redirects. They treat a 503 as a lost connection and reconnect, and a
            // load balancer then chooses another node.
            let isFollowed = edge.configuration.redirectAbove > 0 && !(isRefused && isCentrifugo)
            if isFollowed, let target = edge.admission.redirectTarget() { return redirect(head, to: target) }
            if isRefused { return refuseAdmission() }
        }
        guard admitsPage(head) else {
            let origin = head.fields.text("origin") ?? "this origin"
            return refuse(
                .forbidden,
                "this origin is not allowed: auth.origins does not list it",
                as: .origin,
                because: "auth.origins does not list \(origin.prefix(255)), the origin of its page"
            )
        }
        if head.method == .options { return answerOptions(head) }
        if isUpgrade { return upgrade(head) }
        method = HTTPExchange.method(of: head)
        guard method != nil || head.isPath(HTTPExchange.apiPath) else {
            let paths = HTTPExchange.apiPaths.map(\.path).joined(separator: ", ")
            return refuse(.notFound, "no such path: the endpoints are /connection/websocket, /ws and POST \(paths)")
        }
        beginCall(head)
    }

    private static func method(of head: HTTPRequestHead) -> ServerMethod? {
        apiPaths.first { head.isPath($0.path) }?.method
    }

    /// Returns whether the web page that sent the request, if any, may use this node. This also protects nodes that
    /// only listen on loopback: a browser on the same machine can reach them, and it runs other people's pages.
    private func admitsPage(_ head: HTTPRequestHead) -> Bool {
        guard let origin = head.fields.first("origin") else { return true }
        guard head.fields.count(of: "origin") == 1, edge.configuration.origins.allows(origin) else {
            return false
        }
        responseForm.origin = String(decoding: origin, as: UTF8.self)
        return true
    }

    /// Responds with the methods that a path allows. Browsers ask for them before they send JSON (CORS), and load
    /// balancers use `OPTIONS /` as a health check.
    private func answerOptions(_ head: HTTPRequestHead) {
        let methods: String
        if HTTPExchange.method(of: head) != nil || head.isPath(HTTPExchange.apiPath) {
            methods = "POST, OPTIONS"
        } else if head.isPath(HTTPExchange.centrifugoPath) || head.isPath(HTTPExchange.plainPath) {
            methods = "GET, HEAD, OPTIONS"
        } else if head.isPath("*") || head.isPath("/") {
            methods = "GET, HEAD, POST, OPTIONS"
        } else {
            return refuse(.notFound, "no such path")
        }
        var headers = [(name: "Allow", value: methods)]
        if responseForm.origin != nil, head.fields.first("access-control-request-method") != nil {
            headers.append(("Access-Control-Allow-Methods", methods))
            if let wanted = head.fields.text("access-control-request-headers") {
                headers.append(("Access-Control-Allow-Headers", wanted))
            }
            headers.append(("Access-Control-Max-Age", "600"))
        }
        // The body is not read, so the rest of the connection could not be parsed.
        if head.hasBody { responseForm.keepsAlive = false }
        respond(.noContent, headers: headers, body: [])
    }

    // MARK: The server API

    private func beginCall(_ head: HTTPRequestHead) {
        let limit = edge.configuration.httpBody
        guard head.method == .post else {
            return refuse(.methodNotAllowed, "POST only", headers: [("Allow", "POST, OPTIONS")])
        }
        guard head.isChunked || head.contentLength != nil else {
            return refuse(.lengthRequired, "Content-Length is missing")
        }
        guard head.contentLength ?? 0 <= limit else {
            return refuse(.contentTooLarge, HTTPError.bodyTooLarge(limit: limit).reason)
        }
        guard head.fields.list("content-encoding").allSatisfy({ $0.elementsEqual("identity".utf8) }) else {
            return refuse(
                .unsupportedMediaType,
                "compressed bodies are not supported",
                headers: [("Accept-Encoding", "identity")]
            )
        }
        guard isAuthorized(head) else {
            let reason =
                edge.configuration.apiKey.isEmpty
                ? "without auth.api_key the server API answers on loopback only"
                : "a valid key is needed, in X-API-Key or as Authorization: apikey"
            return refuse(.unauthorized, reason, headers: [("WWW-Authenticate", "apikey")], as: .credentials)
        }
        // A local load balancer that blocks `/api/` still forwards `/api`, and all its clients appear to come from
        // loopback.
        guard method != nil || isTrusted else {
            return refuse(.unauthorized, "/api needs auth.api_key; without it, use /api/publish", as: .credentials)
        }
        let isCentrifugo = edge.configuration.apiErrorsInBody || HTTPExchange.key(head)?.isCentrifugo == true
        responseForm.hasErrorsInBody = isCentrifugo && head.fields.text("x-centrifugo-error-mode") != "transport"
        if head.expectsContinue {
            connection.stream.write(Array("HTTP/1.1 100 Continue\r\n\r\n".utf8))
            connection.stream.flush()
        }
        if !isTrusted || edge.configuration.audit != nil || edge.configuration.denials != nil {
            sender = clientAddress(head)
        }
        phase = .body(HTTPBodyReader(head, limit: limit))
    }

    private func clientAddress(_ head: HTTPRequestHead) -> String {
        let peer = connection.stream.peerAddress
        let forwarded = head.fields.list("x-forwarded-for").map { String(decoding: $0, as: UTF8.self) }
        guard !forwarded.isEmpty else { return peer }
        return ClientAddress.find(peer, forwarded, proxies: edge.configuration.trustedProxies) ?? peer
    }

    /// Returns the request's API key. Only programs written for Centrifugo send it in `Authorization`.
    private static func key(_ head: HTTPRequestHead) -> (value: ArraySlice<UInt8>, isCentrifugo: Bool)? {
        if let own = head.fields.first("x-api-key"), !own.isEmpty { return (own, false) }
        return head.credentials("apikey").map { ($0, true) }
    }

    private func isAuthorized(_ head: HTTPRequestHead) -> Bool {
        let key = edge.configuration.apiKey
        isTrusted = false
        if key.isEmpty { return connection.stream.isFromLoopback }
        guard let given = HTTPExchange.key(head)?.value else { return false }
        isTrusted = HTTPExchange.isEqual(given, key)
        return isTrusted
    }

    /// Compares the keys in constant time, so that the duration does not reveal where they differ.
    private static func isEqual(_ given: ArraySlice<UInt8>, _ wanted: [UInt8]) -> Bool {
        var difference: UInt8 = given.count == wanted.count ? 0 : 1
        for (index, byte) in given.enumerated() { difference |= byte ^ wanted[index % wanted.count] }
        return difference == 0
    }

    /// Reads the available part of the request's body. Returns the number of bytes consumed, or nil if there were none.
    private func takeBody(_ raw: UnsafeRawBufferPointer, _ reader: inout HTTPBodyReader) -> Int? {
        var consumed = 0
        do throws(HTTPError) {
            guard let body = try reader.read(raw, consumed: &consumed) else {
                connection.stream.bytesNeeded = reader.bytesNeeded
                phase = .body(reader)
                return consumed > 0 ? consumed : nil
            }
            call(body)
            return consumed
        } catch {
            refuse(error.status, error.reason)
            return raw.count
        }
    }

    private func call(_ body: [UInt8]) {
        let call: ServerCall
        do throws(BodyRefusal) {
            if let method {
                call = try ServerAPI.decode(method, body[...], limits: edge.protocolLimits)
            } else {
                call = try ServerAPI.decodeNamed(body[...], limits: edge.protocolLimits)
            }
        } catch {
            // Centrifugo also answers invalid JSON with an HTTP status.
            if !error.isJSON { responseForm.hasErrorsInBody = false }
            return answer(.badRequest, error.error)
        }
        var identity = Identity(isBackend: isTrusted)
        identity.address = sender
        if session == nil { session = edge.sessions.openAPISession(for: self) }
        guard let session else { return answer(.serviceUnavailable, .tooManyRequests) }
        phase = .answering
        if let outcome = calls.begin(call, by: identity, in: session) { answer(outcome) }
    }

    /// The broker has answered.
    func take(_ reply: ServerCalls.Answer, to number: UInt64) {
        if isAnswering, let outcome = calls.take(reply, to: number) { answer(outcome) }
    }

    private func answer(_ outcome: ServerCalls.Outcome) {
        switch outcome {
        case .success(let result):
            var body: [UInt8] = []
            ServerAPI.append(result, to: &body)
            respond(.ok, body: body)
        case .failure(let failure): answer(failure.status, failure.error)
        }
    }

    /// Answers a call that was refused. The connection stays open.
    private func answer(_ status: HTTPStatus, _ error: ClientError) {
        edge.metrics.refusedByStatus[status.rawValue, default: 0] += 1
        var body: [UInt8] = []
        ServerAPI.appendError(error, to: &body)
        let headers = status == .tooManyRequests ? [(name: "Retry-After", value: "1")] : []
        respond(responseForm.hasErrorsInBody ? .ok : status, headers: headers, body: body)
    }

    // MARK: Responses

    /// Refuses a request, and closes the connection after the response.
    ///
    /// - Parameters:
    ///   - refusal: the category for logs and metrics. Nil for a normal event, which is not logged.
    ///   - cause: the explanation for the log. Defaults to `reason`.
    func refuse(
        _ status: HTTPStatus,
        _ reason: String,
        headers: [(name: String, value: String)] = [],
        as refusal: ClientRefusal? = .request,
        because cause: String? = nil
    ) {
        edge.metrics.refusedByStatus[status.rawValue, default: 0] += 1
        if let refusal {
            edge.context.recordRefusal(
                refusal,
                "refused with status \(status.rawValue), \(cause ?? reason)",
                client: head.map(clientAddress) ?? connection.stream.peerAddress
            )
        }
        var body: [UInt8] = []
        ServerAPI.appendError(ClientError(code: UInt32(status.rawValue), message: reason), to: &body)
        responseForm.keepsAlive = false
        respond(status, headers: headers, body: body)
    }

    private func refuseAdmission() {
        refuse(
            .serviceUnavailable,
            edge.isDraining
                ? "the node is draining" : "the node is at its limit of connections, or of new ones per second",
            headers: [("Retry-After", String(edge.admission.retryAfter()))],
            as: edge.isDraining ? nil : .limit
        )
    }

    private func refuseSurplus(_ reason: String, user: [UInt8] = []) {
        refuse(
            .tooManyRequests,
            reason,
            headers: [("Retry-After", String(edge.admission.retryAfter()))],
            as: .limit,
            because: user.isEmpty ? nil : "\(reason): \(String(decoding: user, as: UTF8.self))"
        )
    }

    /// Sends the client to another node. Centrifugo clients get a WebSocket that is closed immediately, with a code
    /// that makes them reconnect.
    private func redirect(_ head: HTTPRequestHead, to target: RedirectTargets.Target) {
        edge.metrics.redirects += 1
        if head.isPath(HTTPExchange.centrifugoPath) { return upgrade(head, only: .forceReconnect) }
        // Client libraries expect the scheme that they have used for the request.
        var location = head.isPath(HTTPExchange.plainPath) ? "ws" : "http"
        if connection.stream.isEncrypted { location += "s" }
        location += "://\(target.address)"
        location += String(decoding: head.rawPath, as: UTF8.self)
        if let query = head.rawQuery { location += "?" + String(decoding: query, as: UTF8.self) }
        refuse(
            .temporaryRedirect,
            "\(target.name) has capacity",
            headers: [("Location", location), ("Retry-After", "1")],
            as: nil
        )
    }

    private func respond(_ status: HTTPStatus, headers: [(name: String, value: String)] = [], body: [UInt8]) {
        let keepAlive = responseForm.keepsAlive && !edge.isDraining && !connection.stream.hasEnded
        var all = [(name: "Date", value: edge.date.text(at: edge.wall / 1000))]
        if !body.isEmpty { all.append(("Content-Type", "application/json")) }
        if keepAlive, responseForm.isHTTP10 { all.append(("Connection", "keep-alive")) }
        if let origin = responseForm.origin { all += [("Access-Control-Allow-Origin", origin), ("Vary", "Origin")] }
        var out: [UInt8] = []
        HTTPResponse.append(
            status,
            headers: all + headers,
            body: body[...],
            keepAlive: keepAlive,
            omitsBody: responseForm.omitsBody,
            to: &out
        )
        responseForm = ResponseForm()
        head = nil
        write(out)
        connection.stream.flush()
        // The connection must not be closed immediately: a client that is still sending would not get the response.
        guard keepAlive else { return connection.end(waitsForPeer: true) }
        // The pause between two requests may be longer than a request.
        phase = .head(isFirst: false, isResting: true)
        parser = HTTPRequestParser(byteLimit: edge.configuration.httpHead)
        connection.rest()
        deadline = connection.idleDeadline
        edge.timers.arm(connection, at: deadline)
        connection.updateReading()
    }

    private func write(_ bytes: [UInt8]) {
        edge.metrics.bytesOut &+= UInt64(bytes.count)
        connection.stream.write(bytes)
    }

    // MARK: Upgrade

    /// Accepts or refuses a WebSocket. With `farewell`, the WebSocket is accepted and closed immediately. `known` holds
    /// the claims that the authorizer returned.
    private func upgrade(_ head: HTTPRequestHead, only farewell: Disconnect? = nil, as known: TokenClaims? = nil) {
        let request: UpgradeRequest
        do throws(HandshakeRefusal) {
            request = try Handshake.evaluate(head)
        } catch {
            return refuse(error.status, error.reason, headers: error.headers)
        }
        let configuration = edge.configuration
        let hasTokens = configuration.tokens != nil
        guard configuration.allowsAnonymous || configuration.knowsUsers else {
            return refuseToken("anonymous clients are not allowed, and this server has no keys for tokens")
        }
        let isPlain = head.isPath(HTTPExchange.plainPath)
        var subprotocols = request.subprotocols
        var subprotocol: String?
        if hasTokens, let token = subprotocols.first(where: { $0.hasPrefix(HTTPExchange.tokenPrefix) }) {
            subprotocols.removeAll { $0.hasPrefix(HTTPExchange.tokenPrefix) }
            // Browsers want an answer with one of the subprotocols that they have offered.
            subprotocol = isPlain ? subprotocols.first ?? token : token
        }
        if !isPlain, !subprotocols.isEmpty {
            let known = ["centrifuge-json", "centrifuge-protobuf"]
            subprotocol = subprotocols.first(where: known.contains)
            guard subprotocol != nil else {
                return refuse(.badRequest, "subprotocols: " + known.joined(separator: ", ") + ", or none")
            }
        }
        let deflateAnswer = edge.inflater == nil ? nil : request.deflateAnswer
        let user: [UInt8]
        let room: [UInt8]
        let token: ArraySlice<UInt8>?
        do throws(HTTPError) {
            token = hasTokens ? try self.token(head, request) : nil
            // With authentication configured, the name that a client claims is ignored.
            user = configuration.knowsUsers ? [] : try head.queryValue("user") ?? []
            room = isPlain ? try head.queryValue("room") ?? [] : []
        } catch {
            return refuse(error.status, error.reason)
        }
        guard isName(user, limit: configuration.roomNameBytes - 1), isName(room, limit: configuration.roomNameBytes)
        else {
            return refuse(.badRequest, "user and room must be names without control characters")
        }
        var claims = token == nil && farewell == nil ? known ?? proxied(head) : nil
        // SDKs send more details, and possibly a token, in their connect command.
        let mustShow = isPlain || configuration.needsTokenAtUpgrade
        if claims == nil, token == nil, farewell == nil, mustShow, let authorizer = edge.authorizer {
            return ask(authorizer, head)
        }
        do throws(TokenRefusal) {
            if claims == nil, farewell == nil { claims = try self.claims(of: token, mayFollow: !isPlain) }
        } catch {
            if error.remedy == .retryLater { return refuse(.serviceUnavailable, error.text, as: .credentials) }
            return refuseToken(error.text)
        }
        if farewell == nil, configuration.quota != nil || configuration.clusterQuota != nil {
            let forwarded = head.fields.list("x-forwarded-for").map { String(decoding: $0, as: UTF8.self) }
            guard connection.acquirePermit(forwarded: forwarded) else {
                return refuseSurplus("this address has too many connections")
            }
            let identity = claims.map(Identity.init) ?? Identity(user: user)
            // An SDK without a token may still send one later.
            let mayChange = !isPlain && claims == nil && user.isEmpty
            guard mayChange || connection.acquirePermit(of: identity) else {
                return refuseSurplus("this user or its role has too many connections", user: identity.user)
            }
        }
        var out: [UInt8] = []
        Handshake.appendAccept(
            request,
            subprotocol: subprotocol,
            headers: deflateAnswer.map { [("Sec-WebSocket-Extensions", $0)] } ?? [],
            sha1: { edge.context.loop.sha1($0) },
            to: &out
        )
        if let farewell {
            FrameWriter.appendClose(CloseCode(farewell.code), reason: farewell.reason, to: &out)
            write(out)
            return connection.end(waitsForPeer: true)
        }
        guard let opened = session ?? edge.broker.openSession() else { return refuseAdmission() }
        if let session {
            self.session = nil
            edge.sessions.detachAPICaller(from: session)
        }
        write(out)
        connection.stream.flush()
        var identity = Identity(user: user)
        identity.address = clientAddress(head)
        var form = isPlain ? PublicationForm.plain : subprotocol == "centrifuge-protobuf" ? .protobuf : .json
        if deflateAnswer != nil { form = form.deflated }
        if isPlain {
            let session = PlainSession(connection, opened, identity, form)
            if let claims { session.authenticate(claims) }
            connection.upgrade(to: session)
            session.begin(room: room)
        } else {
            let session = CentrifugoSession(connection, opened, identity, form)
            if let claims { session.authenticate(claims) } else { session.request = edge.authorizer.map { _ in head } }
            session.outdated = outdated
            session.greeting = claims?.data ?? []
            connection.upgrade(to: session)
        }
    }

    /// Has the authorizer identify the client, then accepts or refuses the WebSocket.
    private func ask(_ authorizer: any ClientAuthorizer, _ head: HTTPRequestHead) {
        phase = .answering
        let client = UnknownClient(id: edge.clientIDs.nextUUID(), head: head)
        edge.authenticator.identify(client, using: authorizer) { [weak self] answer in
            guard let self, !isOver else { return }
            let connection = connection
            switch answer {
            // A drain started in the meantime, and would miss this client.
            case .success where edge.isDraining: refuseAdmission()
            case .success(let claims): upgrade(head, as: claims)
            case .failure(let refusal):
                let answer: (mayReturn: Bool, reason: String) =
                    switch refusal.answer {
                    case .error(let error): (error.isTemporary, "\(error.message) (\(error.code))")
                    case .disconnect(let disconnect): (disconnect.reconnects, disconnect.reason)
                    }
                let status: HTTPStatus = answer.mayReturn ? .serviceUnavailable : .forbidden
                refuse(status, answer.reason, as: .backend, because: refusal.cause)
            }
            connection.updateReading()
            edge.finishInput()
        }
    }

    /// Returns the user whom a trusted proxy names.
    private func proxied(_ head: HTTPRequestHead) -> TokenClaims? {
        let configuration = edge.configuration
        guard !configuration.userHeader.isEmpty, head.fields.count(of: configuration.userHeader) == 1,
            let user = head.fields.first(configuration.userHeader), !user.isEmpty,
            isName(Array(user), limit: configuration.roomNameBytes - 1),
            let peer = IPAddress(connection.stream.peerAddress),
            configuration.trustedProxies.contains(where: { $0.contains(peer) })
        else { return nil }
        var claims = TokenClaims()
        claims.user = Array(user)
        claims.issued = edge.wall
        return claims
    }

    /// Returns the claims of the token in an upgrade request. Nil if the client can proceed without one.
    ///
    /// - Parameter mayFollow: the protocol lets the client send a token after the upgrade.
    private func claims(of token: ArraySlice<UInt8>?, mayFollow: Bool) throws(TokenRefusal) -> TokenClaims? {
        let configuration = edge.configuration
        // An authorizer can still identify an SDK client later.
        let isNeeded =
            mayFollow
            ? configuration.needsTokenAtUpgrade && edge.authorizer == nil
            : configuration.needsTokenAtUpgrade || !configuration.allowsAnonymous
        guard let token else {
            guard !isNeeded else {
                throw TokenRefusal(.malformed, "a token is needed: clients without one are not allowed")
            }
            return nil
        }
        do throws(TokenRefusal) {
            return try edge.authenticator.claims(of: token)
        } catch {
            // An old cookie must not keep an SDK from sending a new token.
            guard error.remedy == .newToken, mayFollow, !isNeeded else { throw error }
            outdated = error
            return nil
        }
    }

    private func refuseToken(_ reason: String) {
        refuse(.unauthorized, reason, headers: [("WWW-Authenticate", "Bearer")], as: .credentials)
    }

    /// The prefix of a subprotocol that carries a token.
    private static let tokenPrefix = "token."

    /// Returns the token in the request. Programs send it in `Authorization`. Browsers cannot do this for a WebSocket,
    /// so pages offer it as a subprotocol, or have it in a cookie. A token in the URL ends up in proxy logs.
    private func token(_ head: HTTPRequestHead, _ request: UpgradeRequest) throws(HTTPError) -> ArraySlice<UInt8>? {
        if let token = head.credentials("bearer") { return token }
        if let offered = request.subprotocols.first(where: { $0.hasPrefix(HTTPExchange.tokenPrefix) }) {
            return Array(offered.utf8)[HTTPExchange.tokenPrefix.utf8.count...]
        }
        let cookie = edge.configuration.tokenCookie + [UInt8(ascii: "=")]
        if cookie.count > 1 {
            for pair in head.fields.first("cookie")?.split(separator: UInt8(ascii: ";")) ?? [] {
                let pair = pair.drop { $0 == UInt8(ascii: " ") }
                guard pair.starts(with: cookie) else { continue }
                let token = pair.dropFirst(cookie.count)
                // A stale cookie must not keep the authorizer or a trusted proxy from identifying the client.
                return (edge.authorizer != nil || proxied(head) != nil) && isStale(token) ? nil : token
            }
        }
        return try head.queryValue("token").map { $0[...] }
    }

    private func isStale(_ token: ArraySlice<UInt8>) -> Bool {
        do throws(TokenRefusal) {
            _ = try edge.authenticator.check(token)
            return false
        } catch {
            return error.remedy != .nothing
        }
    }

    private func isName(_ bytes: [UInt8], limit: Int) -> Bool {
        bytes.count <= limit && !bytes.contains { $0 < 0x20 || $0 == 0x7F }
    }
}
