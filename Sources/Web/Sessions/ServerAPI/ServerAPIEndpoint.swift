import Access
import ClientProtocol
import HTTP
import Primitives

/// Handles one request to `/api` or `/api/METHOD`.
struct ServerAPIEndpoint {
    static var routes: [HTTPRoute] {
        ServerMethod.allCases.map { method in
            HTTPRoute("/api/" + method.rawValue, methods: "POST") { ServerAPIEndpoint($0, method).start() }
        } + [HTTPRoute("/api", methods: "POST") { ServerAPIEndpoint($0, nil).start() }]
    }

    private let request: HTTPRequest
    /// Nil if the body names it.
    private let method: ServerMethod?
    private let key: BackendKey?

    private init(_ request: HTTPRequest, _ method: ServerMethod?) {
        self.request = request
        self.method = method
        key = request.verifyAPIKey()
    }

    private var edge: ClientEdge { request.edge }
    private var hasKey: Bool { key != nil }

    private func start() {
        guard request.head.isChunked || request.head.contentLength != nil else {
            return request.refuse(.lengthRequired, "Content-Length is missing")
        }
        guard hasKey || admitsWithoutKey() else { return }
        if let body = request.readBody(limit: edge.configuration.httpBody, orLater: take) { take(body) }
    }

    /// Returns false after refusing the request.
    private func admitsWithoutKey() -> Bool {
        let isKeyless = edge.apiKeys.isEmpty || edge.configuration.admitsKeylessCalls && APIKey(request.head) == nil
        guard isKeyless, request.isFromLoopback else {
            let reason =
                isKeyless
                ? "without auth.api_key the server API answers on loopback only"
                : "a valid key is needed, in X-API-Key or as Authorization: apikey"
            request.refuse(.unauthorized, reason, headers: [("WWW-Authenticate", "apikey")], as: .credentials)
            return false
        }
        // A local load balancer that blocks `/api/` still forwards `/api`, and all its clients appear to come from
        // loopback.
        if method == nil {
            request.refuse(.unauthorized, "/api needs auth.api_key; without it, use /api/publish", as: .credentials)
        }
        return method != nil
    }

    private func take(_ body: ArraySlice<UInt8>) {
        guard let method, isFromJavaLibrary, let javacent = JavacentDialect(method, body: Array(body)) else {
            // A closure with a single reference needs no allocation.
            return call(body, ServerAPIResponder(request: request)) { [request] in
                ServerAPIResponder(request: request).answer($0)
            }
        }
        let responder = ServerAPIResponder(request: request, javacent: javacent)
        call(javacent.body[...], responder, then: responder.answer)
    }

    private var isFromJavaLibrary: Bool {
        guard let userAgent = request.head.fields.first("user-agent") else { return false }
        return JavacentDialect.matches(userAgent: userAgent, contentType: request.head.fields.first("content-type"))
    }

    private func call(
        _ body: ArraySlice<UInt8>,
        _ responder: ServerAPIResponder,
        then done: @escaping (ServerCalls.Outcome) -> Void
    ) {
        do throws(BodyRefusal) {
            let call = try decode(body)
            guard method == .publish || !responder.refusesInvalidCommand(in: call) else { return }
            request.call(call, by: identity, then: done)
        } catch {
            // Centrifugo also answers invalid JSON with an HTTP status.
            responder.refuseInvalid(error.error, inBody: error.isJSON && responder.wantsErrorsInBody)
        }
    }

    private func decode(_ body: ArraySlice<UInt8>) throws(BodyRefusal) -> ServerCall {
        guard let method else { return try ServerAPI.decodeNamed(body, limits: edge.protocolLimits) }
        if method == .publish, request.head.rawQuery != nil, let publish = try binaryPublish(of: body) {
            return .publish(publish)
        }
        return try ServerAPI.decode(method, body, limits: edge.protocolLimits)
    }

    private var identity: Identity {
        let edge = edge
        var identity = Identity(key: key)
        if !hasKey || edge.configuration.isAudited || edge.namespaces.haveRates || edge.diagnostics.publishes != nil {
            identity.address = request.clientAddress
        }
        return identity
    }

    /// Reads `/api/publish?channel=…`, whose body is the payload itself. Returns nil for any other request.
    @inline(never) private func binaryPublish(of body: ArraySlice<UInt8>) throws(BodyRefusal) -> PublishRequest? {
        let head = request.head
        guard let channel = try? head.queryValue("channel"),
            let type = head.fields.text("content-type").flatMap({ BinaryType($0) })
        else { return nil }
        let key = head.fields.first("idempotency-key") ?? []
        return try type.publish(body, to: channel[...], idempotencyKey: key, limits: edge.protocolLimits)
    }
}
