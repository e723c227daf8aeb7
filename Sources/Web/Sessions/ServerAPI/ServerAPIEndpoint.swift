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
        let isKeyless = edge.apiKeys.isEmpty || edge.configuration.admitsKeylessCalls && APIKey(request.head) == nil
        guard hasKey || isKeyless && request.connection.stream.isFromLoopback else {
            let reason =
                isKeyless
                ? "without auth.api_key the server API answers on loopback only"
                : "a valid key is needed, in X-API-Key or as Authorization: apikey"
            return request.refuse(.unauthorized, reason, headers: [("WWW-Authenticate", "apikey")], as: .credentials)
        }
        // A local load balancer that blocks `/api/` still forwards `/api`, and all its clients appear to come from
        // loopback.
        guard method != nil || hasKey else {
            let reason = "/api needs auth.api_key; without it, use /api/publish"
            return request.refuse(.unauthorized, reason, as: .credentials)
        }
        if let body = request.readBody(limit: edge.configuration.httpBody, orLater: take) { take(body) }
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
        let edge = edge
        let call: ServerCall
        do throws(BodyRefusal) {
            if method == .publish, request.head.rawQuery != nil, let publish = try binaryPublish(of: body) {
                call = .publish(publish)
            } else if let method {
                call = try ServerAPI.decode(method, body, limits: edge.protocolLimits)
            } else {
                call = try ServerAPI.decodeNamed(body, limits: edge.protocolLimits)
            }
        } catch {
            // Centrifugo also answers invalid JSON with an HTTP status.
            return responder.refuseInvalid(error.error, inBody: error.isJSON && responder.wantsErrorsInBody)
        }
        // A backend that relies on the status must notice a malformed command, and be able to resend the whole batch.
        if case .batch(let calls, _) = call, !responder.wantsErrorsInBody {
            for case .invalid(let error) in calls { return responder.refuseInvalid(error, inBody: false) }
        }
        var identity = Identity(key: key)
        let isAudited = edge.configuration.audit != nil || edge.configuration.denials != nil
        if !hasKey || isAudited || edge.namespaces.haveRates || edge.diagnostics.publishes != nil {
            identity.address = request.clientAddress
        }
        request.call(call, by: identity, then: done)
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
