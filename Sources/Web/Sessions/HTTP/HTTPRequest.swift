import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms
import Tracing

package typealias HTTPHeaders = [(name: String, value: String)]

/// One HTTP request as its handler sees it.
///
/// The handler answers it once, immediately or later, or hands the connection over to a session. Until then, the
/// connection reads no further request. An answer has no effect if the connection has ended in the meantime.
final class HTTPRequest {
    typealias BodyHandler = (ArraySlice<UInt8>) -> Void

    let head: HTTPRequestHead
    let connection: ClientConnection
    let receivedAt: Instant
    /// The origin of the page that sent the request. Nil if there is none, or if it is not allowed.
    let origin: String?
    var answerRefusal: HTTPRoute.RefusalAnswer?
    /// Set while the request of an identified client can still be stopped, so that revocations reach it.
    var client: AdmittedClient?
    /// A write waits for the publish hook, so nothing of it is stored yet.
    var awaitsHook = false
    /// The rooms that a stream waits to be admitted to. A backend's `unsubscribe` takes them away.
    var wantedRooms: [RoomName] = []
    /// Whoever keeps a large head beyond the request keeps this too.
    var lease: LargeInputs.Lease?
    private let exchange: HTTPExchange

    init(_ head: consuming HTTPRequestHead, on connection: ClientConnection, _ exchange: HTTPExchange) {
        if let page = head.fields.only("origin"), connection.edge.configuration.origins.allows(page) {
            origin = String(decoding: page, as: UTF8.self)
        } else {
            origin = nil
        }
        self.head = head
        self.connection = connection
        self.exchange = exchange
        receivedAt = connection.edge.now
    }

    var edge: ClientEdge { connection.edge }
    /// The client still waits for the answer.
    var isOpen: Bool { exchange.request === self }

    // MARK: The client

    var isFromLoopback: Bool { exchange.isFromLoopback }
    var isFromTrustedProxy: Bool { ClientAddress.isProxy(exchange.peer, among: edge.configuration.trustedProxies) }

    /// The client that a trusted proxy reports.
    private var forwardedClient: String? {
        var hops = head.fields.list("x-forwarded-for")
        if hops.isEmpty { hops = head.fields.list("x-real-ip") }
        guard !hops.isEmpty else { return nil }
        let texts = hops.map { String(decoding: $0, as: UTF8.self) }
        return ClientAddress.find(behind: exchange.peer, texts, proxies: edge.configuration.trustedProxies)
    }

    /// The address of the client, or of a proxy that does not report it.
    var clientAddress: String { forwardedClient ?? exchange.peerAddress }

    /// The same as a number. Nil if it is no IP address.
    var clientIP: IPAddress? {
        guard let forwardedClient else { return exchange.peer }
        return IPAddress(forwardedClient)
    }

    /// The scheme and host that the client has used, as a trusted proxy reports them. Empty for all other peers, which
    /// therefore get relative URLs.
    var baseURL: String {
        guard isFromTrustedProxy, let host = head.fields.list("x-forwarded-host").last ?? head.fields.first("host")
        else { return "" }
        let isEncrypted = connection.stream.isEncrypted || head.fields.hasToken("https", in: "x-forwarded-proto")
        return (isEncrypted ? "https://" : "http://") + String(decoding: host, as: UTF8.self)
    }

    /// Returns the API key that the request presents, if it is valid, and counts the outcome.
    func verifyAPIKey() -> BackendKey? {
        guard !edge.apiKeys.isEmpty, let given = APIKey(head) else { return nil }
        let key = edge.apiKeys.first { $0.matches(given.value) }
        edge.metrics.countAPIKey(isValid: key != nil)
        return key
    }

    /// Returns whether `If-None-Match` names the entity tag. Proxies that compress a response make its tag weak.
    func hasCached(_ entityTag: String) -> Bool {
        head.fields.list("if-none-match").contains {
            $0.dropFirst($0.starts(with: "W/".utf8) ? 2 : 0).elementsEqual(entityTag.utf8)
        }
    }

    /// The id of the last event that a reconnecting `EventSource` has seen. It is newer than any position in the URL,
    /// which stays the same. Polyfills add it as a parameter instead of a header.
    func lastEventID() throws(HTTPError) -> ArraySlice<UInt8>? {
        if let header = head.fields.first("last-event-id"), !header.isEmpty { return header }
        // Pages that build the URL themselves write these before their first event.
        let absent = ["", "null", "undefined"]
        return try head.queryValues("lastEventId").last { id in !absent.contains { id.elementsEqual($0.utf8) } }?[...]
    }

    // MARK: Work

    /// Returns the body if it has arrived with the head. Otherwise passes it to `later`, or refuses the request if the
    /// body is too large, compressed or malformed. The closure `later` is only allocated if it is needed.
    ///
    /// - Parameter unleased: what a body has beyond this size is charged to the edge's `LargeInputs`.
    func readBody(limit: Int, unleased: Int = .max, orLater later: @autoclosure () -> BodyHandler)
        -> ArraySlice<UInt8>?
    {
        guard isOpen, admitsBody(limit: limit) else { return nil }
        guard let body = head.shortBody else {
            exchange.awaitBody(of: head, limit: limit, unleased: unleased, then: later())
            return nil
        }
        return isOpen && exchange.acceptBody(count: body.count, unleased: unleased) ? body : nil
    }

    /// The same for a handler that takes the body in one way, immediately or later.
    func readBody(limit: Int, unleased: Int = .max, then done: @escaping ([UInt8]) -> Void) {
        if let body = readBody(limit: limit, unleased: unleased, orLater: { done(Array($0)) }) { done(Array(body)) }
    }

    /// Returns false after refusing the request. Otherwise asks for the body, if the client waits for that.
    private func admitsBody(limit: Int) -> Bool {
        guard head.contentLength ?? 0 <= limit else {
            refuse(.contentTooLarge, HTTPError.bodyTooLarge(limit: limit).reason)
            return false
        }
        guard head.fields.list("content-encoding").allSatisfy({ Octet.equals($0, "identity") }) else {
            let reason = "compressed bodies are not supported"
            refuse(.unsupportedMediaType, reason, headers: [("Accept-Encoding", "identity")])
            return false
        }
        if head.expectsContinue, head.hasBody { exchange.send(Array("HTTP/1.1 100 Continue\r\n\r\n".utf8)) }
        return true
    }

    /// Carries out a call of the server API. One call runs at a time.
    func call(_ call: ServerCall, by identity: Identity, then done: @escaping (ServerCalls.Outcome) -> Void) {
        guard isOpen else { return }
        guard let tags = traceTags else { return exchange.call(call, by: identity, then: done) }
        exchange.call(call.replacingTags { tags.added(to: $0, edge.configuration) }, by: identity, then: done)
    }

    /// Writes `responseHead` without flushing it, and returns the broker's id for the session that takes over the
    /// connection. Returns nil after refusing the request if the shard has no capacity.
    func handOver(_ responseHead: [UInt8]) -> SessionID? {
        guard isOpen else { return nil }
        let session = exchange.handOver(responseHead)
        if session == nil { refuseAdmission() }
        return session
    }

    /// Lasts as long as the connection.
    var allowance: PublishAllowance {
        get { exchange.allowance }
        _modify { yield &exchange.allowance }
    }

    /// Passes the connection's timer and events to the handler until the request is answered.
    func hold(by handler: any HeldRequest) { if isOpen { exchange.hold(by: handler) } else { handler.released() } }

    var isHeld: Bool { isOpen && exchange.holder != nil }

    /// Ends the request of a revoked user.
    func revoke() { if isHeld { exchange.holder?.expel() } else { refuseToken(TokenRefusal.revoked.text) } }

    /// Sends a part of a response that the handler writes itself, and that ends with the connection.
    func send(_ bytes: [UInt8]) { if isOpen { exchange.send(bytes) } }

    // MARK: Responses

    /// Returns the head of a response with status 200, whose body the handler writes itself.
    func responseHead(with headers: HTTPHeaders) -> [UInt8] {
        var out = ByteWriter()
        exchange.writeStartOfResponse(.ok, to: self, &out)
        out.writeFields(headers)
        out.writeLiteral("\r\n")
        return out.take()
    }

    /// - Parameter type: the content type, unless that is JSON. It is only sent with a body.
    func respond(_ status: HTTPStatus, headers: HTTPHeaders = [], type: String? = nil, body: [UInt8] = []) {
        body.withUnsafeBytes { respond(status, headers: headers, type: type, lent: $0) }
    }

    /// The same without an array, as for the bytes of a `ByteWriter`. A short response allocates nothing.
    func respond(
        _ status: HTTPStatus,
        headers: HTTPHeaders = [],
        type: String? = nil,
        lent body: UnsafeRawBufferPointer
    ) {
        if isOpen { exchange.respond(status, headers: headers, type: type, body: body) }
    }

    /// Responds with an error of the endpoint's protocol, and counts it. The connection stays open.
    func reject(_ status: HTTPStatus, headers: HTTPHeaders = [], type: String? = nil, body: [UInt8]) {
        guard isOpen else { return }
        edge.metrics.refusedByStatus[status.rawValue, default: 0] += 1
        respond(status, headers: headers, type: type, body: body)
    }

    /// Refuses the request, and closes the connection after the response.
    ///
    /// - Parameters:
    ///   - refusal: the category for logs and metrics. Nil for a normal event, which is not logged.
    ///   - cause: the explanation for the log. Defaults to `reason`.
    func refuse(
        _ status: HTTPStatus,
        _ reason: String,
        headers: HTTPHeaders = [],
        as refusal: ClientRefusal? = .request,
        because cause: String? = nil
    ) {
        if isOpen { exchange.refuse(status, reason, headers: headers, as: refusal, because: cause) }
    }

    func refuseAdmission() {
        let unavailability = edge.admission.unavailability(acceptedAt: connection.acceptedAt)
        let limit =
            edge.admission.lacksMemory
            ? Growth.connection.refusalText : "the node is at its limit of connections, or of new ones per second"
        refuse(
            .serviceUnavailable,
            unavailability ?? limit,
            headers: [("Retry-After", String(edge.admission.retryAfter()))],
            as: unavailability == nil ? .limit : nil
        )
    }

    func refuseSurplus(_ reason: String, user: [UInt8] = []) {
        refuse(
            .tooManyRequests,
            reason,
            headers: [("Retry-After", String(edge.admission.retryAfter()))],
            as: .limit,
            because: user.isEmpty ? nil : "\(reason): \(String(decoding: user, as: UTF8.self))"
        )
    }

    func refuseToken(_ reason: String) {
        refuse(.unauthorized, reason, headers: [("WWW-Authenticate", "Bearer")], as: .credentials)
    }
}
